//! Worker processes, and the pool of them that runs the chunks of a sweep.
//!
//! A worker runs seeds for a sweep, repeats a run to verify it in a fresh process, or performs a
//! command such as `run` or `shrink`. It speaks the [`protocol`], and watches its own calls into
//! nodes: if one exceeds the hang limit, it exits, and its parent diagnoses that like any other
//! [`Death`].
//!
//! A [`WorkerPool`] hands out the seeds of a sweep. If a worker dies, the seeds of its chunk are rerun
//! one per process to find the culprit. A crash record on disk does the same for crashes that take
//! down the whole sweep.
//!
//! Results never depend on which worker ran a chunk. The only violations that this module creates
//! itself describe how a process ended.

// This module manages real processes, threads, files and timeouts. None of them affect a
// simulation's events.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

pub mod crash_record;
pub mod death;
pub mod pool;
pub mod protocol;
mod usage;
pub mod worker;

use std::io;
use std::process::Command;
use std::time::Duration;

pub use crash_record::CrashRecord;
pub use death::Death;
pub use pool::{PoolEvent, WorkerPool};
pub use usage::WorkerUsage;

/// The way to start a particular binary as a worker.
#[derive(Clone, Copy, Debug)]
pub struct WorkerLauncher {
    /// Creates the command that starts the binary. The worker's arguments are appended to it.
    pub command: fn() -> io::Result<Command>,
    /// The wall-clock time after which a worker gives up on a call into a node.
    pub hang_limit: Duration,
}
