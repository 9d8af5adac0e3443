//! Runs chunks on a pool of worker processes, and handles workers that crash or hang.
//!
//! Each thread of a [`WorkerPool`] drives one long-lived child process. If a child dies, the seeds
//! of its chunk are rerun one per process to find the culprit. A crash record on disk does the same
//! for crashes that take down the whole sweep.
//!
//! Results never depend on which worker ran a chunk. The only findings that this module creates
//! itself describe how a process ended.

// This module manages real processes, threads, files and timeouts. None of them affect a
// simulation's events.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

pub mod crash_record;
pub mod isolate;
pub mod pool;
pub mod worker;

use std::collections::BTreeSet;
use std::io;
use std::process::Command;

use squall_scenario::Scenario;

pub use crash_record::CrashRecord;
pub use pool::WorkerUsage;
pub use pool::{PoolEvent, WorkerActivity, WorkerPool};

/// The callbacks that connect a worker pool to a particular binary.
#[derive(Clone, Copy, Debug)]
pub struct WorkerLauncher {
    /// Creates the command that starts the binary. The pool appends the `__worker` argument.
    pub command: fn() -> io::Result<Command>,
    /// Computes the labels for a seed's random choices. Used for runs whose process died before
    /// reporting them.
    pub knobs: fn(&Scenario, u64) -> BTreeSet<String>,
}
