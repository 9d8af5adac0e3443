//! Runs an application's [openraft] storage and state machine in the Squall simulator.
//!
//! Implement the `Application` trait of the module for your version of openraft, `v0_9` or `v0_10`.
//! It opens your `RaftLogStorage` and `RaftStateMachine`, and performs reads and writes. This crate
//! provides everything else:
//!
//! * the network, cluster bootstrap, membership changes and, with 0.10, leadership transfers;
//! * an openraft `Config` that reflects the scenario's node settings;
//! * Raft events for the invariant checks, which it derives from openraft's calls to your storage.
//!
//! Most users depend on the `squall` crate instead, and enable its `openraft` feature.
//! `squall init --in-process openraft` generates a complete example.
//!
//! # Terms and indexes
//!
//! Traces and violations use Squall's numbering, which differs from openraft's:
//!
//! * Log indexes start at 1, so entry 7 in a trace is openraft's entry 6.
//! * By default, openraft lets several nodes lead the same term in succession, and only the pair of
//!   term and node is unique. Term 3 with n2 as its candidate is shown as `3/n2`. With
//!   openraft's standard Raft leader IDs, terms are reported unchanged, and votes are not reported.
//!
//! [openraft]: https://docs.rs/openraft

#![cfg(any(feature = "v0-9", feature = "v0-10"))]
// The files in `shared` are compiled once for each version of openraft.
#![allow(clippy::duplicate_mod)]
#![allow(clippy::result_large_err, reason = "openraft's traits dictate the error type")]

mod calls;
mod envelope;
#[allow(dead_code, unreachable_pub, reason = "some parts are only for a real server")]
#[allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "as above")]
#[path = "observer/tracker.rs"]
mod observer;
mod settings;
#[cfg(test)]
mod tests;
mod tracker;
#[cfg(feature = "v0-10")]
pub mod v0_10;
#[cfg(feature = "v0-9")]
pub mod v0_9;
mod watched;

pub use settings::{LibraryOptions, Settings, Workarounds};
