//! Crash tests for Raft log storage implementations.
//!
//! These suites test a storage implementation on its own, without a cluster. They generate the
//! calls that a Raft node would make, inject power failures and disk errors during and between
//! those calls, and compare what the storage returns with a model. The same options and seed always
//! produce the same calls and faults.
//!
//! * `raft::check` tests an implementation of `raft::Storage` (feature `raft`).
//! * `openraft::check` tests an implementation of openraft's `RaftLogStorage` (feature `openraft`).
//!
//! The storage must access the simulated disk through [`fs`], which mirrors `std::fs`, or by
//! pushing [`Effects`].
//!
//! # Limitations
//!
//! Implementations that use threads, timers or real files cannot be tested. Snapshot contents and
//! cluster membership are not checked.

#![cfg(any(feature = "openraft", feature = "raft"))]

#[cfg(feature = "openraft")]
pub mod openraft;
#[cfg(feature = "raft")]
pub mod raft;

mod model;
mod run;

use std::fmt;

pub use squall_environment::{DiskOptions, Ppm};
pub use squall_kit::fs;
pub use squall_system::Effects;

/// An error returned by the storage under test. If an injected disk fault caused the error, the
/// suite restarts the storage; otherwise the test fails.
pub type Error = Box<dyn std::error::Error>;

/// Options for a storage test: the number of calls to make and the faults to inject.
#[derive(Clone, Copy, Debug)]
pub struct StorageTestOptions {
    /// The number of write calls that the test makes to the storage implementation.
    pub calls: u32,
    /// The probability of a power failure during each file operation and after each call, in parts
    /// per million.
    pub power_failure: Ppm,
    /// The disk's crash behavior and error rates. The page cache survives a restart that follows a
    /// disk error.
    pub disk: DiskOptions,
}

/// The number of faults of each kind that the storage survived in a passing test.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCounts {
    /// The number of restarts after a power failure.
    pub power_failures: u32,
    /// The number of restarts after a disk error.
    pub disk_errors: u32,
}

/// A storage test failure: the implementation violated the contract of its Raft library's storage
/// trait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageViolation {
    /// The seed that reproduces the failure.
    pub seed: u64,
    /// A description of the observed and expected state.
    pub message: String,
    /// The calls and restarts that led to the failure, in order.
    pub steps: Vec<String>,
}

impl StorageTestOptions {
    /// Returns options with no faults and no restarts, suitable for in-memory storage.
    #[must_use]
    pub fn fault_free() -> Self {
        StorageTestOptions { calls: 200, power_failure: 0, disk: DiskOptions::default() }
    }

    /// Returns options that cause a power failure in 2% of operations.
    #[must_use]
    pub fn power_failures() -> Self {
        StorageTestOptions { power_failure: 20_000, ..StorageTestOptions::fault_free() }
    }

    /// Returns options with power failures, I/O errors, and failed fsyncs that may drop dirty data
    /// (*Rebello et al., ATC '20*).
    #[must_use]
    pub fn failing_disk() -> Self {
        let (io_error, sync_drops, sync_keeps) = (5_000, 10_000, 10_000);
        let disk = DiskOptions { io_error, sync_drops, sync_keeps, ..DiskOptions::default() };
        StorageTestOptions { disk, ..StorageTestOptions::power_failures() }
    }
}

impl fmt::Display for StorageViolation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "seed {}: {}\nsteps:\n  {}", self.seed, self.message, self.steps.join("\n  "))
    }
}

impl std::error::Error for StorageViolation {}
