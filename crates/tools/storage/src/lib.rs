//! Does a storage for a Raft library keep what its trait promises, on a disk that fails?
//!
//! A suite draws the calls that a node makes, cuts the power in and between them, and compares what the library
//! would read with a model. There is no cluster. `raft::check` takes a `raft::Storage`, and `openraft::check` a
//! `RaftLogStorage`; each has a feature of its name. A storage reaches the simulated disk through [`fs`], which
//! has the shape of `std::fs`, or pushes [`Effects`].
//!
//! **Invariant:** the same options and seed give the same calls and faults.
//!
//! **Not done here:** storages that use threads, timers or real files; the content of snapshots; members.

#![cfg(any(feature = "openraft", feature = "raft"))]

#[cfg(feature = "openraft")]
pub mod openraft;
#[cfg(feature = "raft")]
pub mod raft;

mod model;
mod run;

use std::fmt;

pub use squall_kit::fs;
pub use squall_sim::{DiskOptions, Ppm};
pub use squall_system::Effects;

/// Why a call of a storage failed. The suite then restarts the storage, as a node would.
pub type Error = Box<dyn std::error::Error>;

/// How long a run is, and what goes wrong in it.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Calls that are drawn.
    pub calls: u32,
    /// Chance that the power is cut inside a file operation, and that it is cut after a call.
    pub power_cut: Ppm,
    /// What a loss of power leaves, and how often operations fail. A restart after a failed operation keeps
    /// the cache of the operating system.
    pub disk: DiskOptions,
}

/// What happened in a run that passed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Restarts after a loss of power.
    pub power_cuts: u32,
    /// Restarts after a failed file operation.
    pub disk_errors: u32,
}

/// A promise that a storage broke.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The seed that shows it again.
    pub seed: u64,
    /// What was found, and what was expected.
    pub message: String,
    /// The calls and restarts that led to it.
    pub steps: Vec<String>,
}

impl Options {
    /// No faults and no restarts: for a storage in memory.
    #[must_use]
    pub fn calm() -> Self {
        Options { calls: 200, power_cut: 0, disk: DiskOptions::default() }
    }

    /// The power is cut in one operation of fifty.
    #[must_use]
    pub fn power_cuts() -> Self {
        Options { power_cut: 20_000, ..Options::calm() }
    }

    /// Operations also fail, and a sync that fails may drop its data (*Rebello et al., ATC '20*).
    #[must_use]
    pub fn failing_disk() -> Self {
        let (io_error, sync_drops, sync_keeps) = (5_000, 10_000, 10_000);
        let disk = DiskOptions { io_error, sync_drops, sync_keeps, ..DiskOptions::default() };
        Options { disk, ..Options::power_cuts() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "seed {}: {}\nafter\n  {}", self.seed, self.message, self.steps.join("\n  "))
    }
}

impl std::error::Error for Violation {}
