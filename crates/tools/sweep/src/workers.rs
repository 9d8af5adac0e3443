//! Many seeds as processes: which worker runs which chunk, and what happens if one dies.
//!
//! * [`pool`]: worker processes and the threads that feed them.
//! * [`worker`]: one worker process, as its parent sees it.
//! * [`isolate`]: a chunk in which a worker died, one seed at a time.
//! * [`journal`]: what was under way when the whole sweep was killed.
//! * [`usage`]: what the workers cost.
//!
//! **Invariant:** no judgement on a run. The only findings made here are about how a process ended.
//! **Invariant:** which worker runs a chunk changes no result.

// Processes, threads, files and the wall clock are what this crate is for. None reaches an event.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

pub mod isolate;
pub mod journal;
pub mod pool;
pub mod usage;
pub mod worker;

use std::collections::BTreeSet;
use std::io;
use std::process::Command;

use squall_scenario::Scenario;

pub use journal::Journal;
pub use pool::{Busy, PoolEvent, WorkerPool};
pub use usage::Usage;

/// The program that the workers run.
#[derive(Clone, Copy, Debug)]
pub struct WorkerProgram {
    /// The command that starts a worker. It reads a plan and then chunks from stdin.
    pub command: fn() -> io::Result<Command>,
    /// The knobs that a seed draws: a run whose process died cannot report them.
    pub knobs: fn(&Scenario, u64) -> BTreeSet<String>,
}
