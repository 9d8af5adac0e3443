//! `squall`: arguments in, a verdict out. What passes or fails is decided in other crates; here are
//! files, processes, words and exit codes.
//!
//! The command line is a library so that it serves every system under test. An adapter implements
//! [`squall_system::System`] and is described by a [`Program`]. Then a binary of one line gives it to [`main`]
//! and has all commands, and a test of one line gives it to [`test`] (`examples/keeper` and
//! `tests/keeper.rs` are such).
//!
//! Stdout carries the result, stderr everything else. Human output may change at any time; flags,
//! exit codes, JSON and file formats may not.

// The command line lives outside the simulation: it opens files, starts a process to compare with,
// and measures wall time for people. None of it reaches an event.
#![allow(clippy::disallowed_types, clippy::disallowed_methods, clippy::float_arithmetic)]

mod args;
mod cargo_test;
mod case;
mod catalogue;
mod certify;
mod check;
mod completions;
mod corpus;
mod diff;
mod dispatch;
mod dry_run;
mod exit;
mod explain;
mod explore;
mod find;
mod fresh;
mod gauntlet;
mod hash;
mod init;
mod inspect;
mod interrupt;
mod keys;
mod output;
mod page;
mod program;
mod progress;
mod record;
mod replay;
mod run;
mod runs;
mod seed;
mod settings;
mod shrink;
mod stock;
mod sweep;
mod timeline;
mod torture;
mod words;

use std::process::ExitCode;

pub use cargo_test::test;
pub use program::Program;
/// What an adapter can be built from: a store, a durable log, files, tasks.
pub use squall_kit as kit;
pub use squall_scenario::Scenario;
/// What a system under test implements, and all that it needs for it.
pub use squall_system as system;

#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The version of `squall` and the revision of its source, such as `0.1.0+2f0c5e1a9d77`; see
/// `build/revision.rs`.
const VERSION: &str = env!("SQUALL_VERSION");

/// All that a build depends on: with the compiler, the machine and the git hash of
/// `Cargo.lock`.
const BUILD: &str = concat!(
    env!("SQUALL_VERSION"),
    "\nrustc ",
    env!("SQUALL_RUSTC"),
    ", ",
    env!("SQUALL_TARGET"),
    ", Cargo.lock ",
    env!("SQUALL_LOCK"),
);

/// The whole of `squall` for one system under test, or for an array of them, of which `--sut NAME`
/// chooses one: reads the arguments of the process, and returns its exit code. Without `--sut` the
/// first one is tested.
///
/// # Panics
///
/// If it is called twice in a process, without a system, or with two of the same name.
#[must_use]
pub fn main(systems: impl Into<Vec<Program>>) -> ExitCode {
    program::set(systems.into());
    match settings::parse() {
        Ok(args) => dispatch::dispatch(args),
        Err(code) => code,
    }
}
