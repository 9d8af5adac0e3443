//! Runs an unmodified server binary in the simulator, on x86-64 Linux.
//!
//! **This crate is internal to Squall.** Its API may change in any release; use the `squall` crate
//! instead.
//!
//! A [`Server`] is loaded from a short TOML description, which gives the command line and the HTTP
//! requests or the client program that perform operations. [`Server::try_out`] checks the
//! description, and [`Server::run`] runs a plan. Each node is a real process on the simulated
//! kernel of `squall-linux`, whose clock, network and disk are those of the simulator. The same seed
//! therefore gives the same run.
//!
//! This is not a security sandbox. Run only programs that you trust.

// This crate needs real processes and files. What the server observes is still deterministic.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]
#![cfg_attr(not(all(target_os = "linux", target_arch = "x86_64")), allow(dead_code))]

mod calibration;
mod config;
mod core_file;
mod cost;
mod description;
mod exec;
mod hints;
mod inputs;
mod layout;
mod monitor;
mod operations;
mod options;
mod raft_events;
mod relaxations;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod runner;
mod scenarios;
mod server;
mod stacks;
mod template;
#[cfg(all(test, target_os = "linux", target_arch = "x86_64"))]
mod tests;
mod trial;
#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
mod unavailable;

use std::path::PathBuf;

pub use core_file::{CoreError, CoreFile, CoreRequest};
pub use cost::{CallCount, Cost, ProgramCost};
pub use description::{description_schema, is_description};
pub use exec::{EXEC_PROGRAM, EXEC_RESPONSE_PAUSE, EXEC_RESPONSE_TIME, Exec, ExecOutput};
pub use monitor::{Monitor, RunStatus};
pub use options::KernelOptions;
pub use relaxations::RelaxingKey;
pub use scenarios::BasicTest;
pub use server::Server;
pub use trial::{TrialProgress, TrialRun};
#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
use unavailable as runner;

/// A commented description of etcd, to be adapted to another server.
pub const EXAMPLE: &str = include_str!("example.toml");

/// The `program` of the `log.line` events that are remarks of the simulated kernel.
pub const NOTE_PROGRAM: &str = "squall";

/// The reason for the verdict of a run that the trial has no need to finish.
const ENDED_EARLY: &str = "the trial has ended this run early";

/// An error indicating that a server cannot be tested.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The description cannot be read.
    #[error("cannot read {}: {error}", path.display())]
    Read {
        /// The path of the description.
        path: PathBuf,
        /// The error from the operating system.
        error: std::io::Error,
    },
    /// A core file cannot be written.
    #[error(transparent)]
    Core(CoreError),
    /// The command of an [`Exec`] is invalid.
    #[error("cannot run the command: {0}")]
    Exec(String),
    /// The trial's results in a trace are invalid.
    #[error("the recorded trial is invalid: {0}")]
    RecordedTrial(String),
    /// The description has mistakes.
    #[error("{}", .0.render(false))]
    Invalid(Box<squall_scenario::Diagnostics>),
    /// The server and its description don't work together, even without faults.
    #[error("the trial of {name} has failed: {problem}")]
    Trial {
        /// The server's name.
        name: String,
        /// The problem, and its evidence.
        problem: String,
        /// The run that has shown the problem.
        run: Box<TrialRun>,
    },
    /// A scenario needs something that the server doesn't have.
    #[error("{name} cannot run this scenario: {problem}")]
    Scenario {
        /// The server's name.
        name: String,
        /// The problem.
        problem: String,
    },
}
