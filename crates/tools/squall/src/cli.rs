//! The `squall` command line, for any system under test.
//!
//! A binary that calls [`main`] gets every command, including `run`, `sweep`, `shrink`, `replay` and
//! `inspect`:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     squall::main(squall::demo::sut())
//! }
//! ```
//!
//! Results go to stdout, and everything else goes to stderr. The book's page on stability says
//! which commands and formats a script can rely on.

mod args;
mod commands;
mod context;
mod execution;
mod exit;
mod input;
mod printing;
mod storage;

use std::process::ExitCode;

use crate::Sut;
use input::registry::Systems;
use printing::invocation;

/// The output of `--version`: the Squall version, compiler, target and `Cargo.lock` hash. A seed is
/// only guaranteed to produce the same run if all of these match.
const BUILD: &str = concat!(
    env!("SQUALL_VERSION"),
    "\nrustc ",
    env!("SQUALL_RUSTC"),
    ", ",
    env!("SQUALL_TARGET"),
    ", Cargo.lock ",
    env!("SQUALL_LOCK"),
);

/// Runs the command line with the process's arguments, and returns the exit code.
///
/// `systems` is one [`Sut`] or a list of them. The first is the default, and `--sut NAME` selects
/// another. Some commands start the current executable again as a worker, so call this function
/// unconditionally from your `main`.
///
/// # Panics
///
/// Panics if `systems` is empty, or if two systems have the same name.
#[must_use]
pub fn main(systems: impl Into<Vec<Sut>>) -> ExitCode {
    let args = commands::Args::from_process();
    let systems = Systems::new(systems.into(), args.hang_limit);
    if let Some(command) = systems.default_sut().command() {
        invocation::set_command_name(command);
    }
    commands::dispatch(args, systems)
}
