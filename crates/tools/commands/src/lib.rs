//! The `squall` command line, for any system under test.
//!
//! A binary that calls [`main`] gets every command, including `run`, `sweep`, `shrink`, `replay` and
//! `inspect`:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     squall_commands::main(squall::demo::sut())
//! }
//! ```
//!
//! Results go to stdout, and everything else goes to stderr. The book's page on stability says
//! which commands and formats a script can rely on.

// This crate runs outside the simulation, so it may use files, the environment and the real clock.
#![allow(clippy::disallowed_types, clippy::disallowed_methods, clippy::float_arithmetic)]

mod args;
mod commands;
mod context;
mod execution;
mod exit;
mod input;
mod printing;
mod storage;

use std::process::ExitCode;

use squall::Sut;

use input::registry::Systems;
use printing::invocation;

/// Runs the command line with the process's arguments, and returns the exit code.
///
/// `systems` is one [`Sut`] or a list of them. The first is the default, and `--sut NAME` selects
/// another. Some commands start the current executable again as a worker, so call this function
/// unconditionally from your `main`.
///
/// # Panics
///
/// Panics if `systems` is empty, or if two systems have the same name.
pub fn main(systems: impl Into<Vec<Sut>>) -> ExitCode {
    let args = commands::Args::from_process();
    let systems = Systems::new(systems.into(), args.hang_limit, args.color);
    if let Some(command) = systems.default_sut().command() {
        invocation::set_command_name(command);
    }
    commands::dispatch(args, systems)
}
