//! The storm on real processes: the same scenarios, the same operations, the same judge, and
//! `raftkv`, or another program, instead of the simulator's nodes.
//!
//! ```text
//! plan ─┬─> nemesis ──kill, stop, start──> processes <──dial── proxies, one for each link
//!       │      └──────cut, hold, delay───────────────────────────┘
//!       └─> clients ───────HTTP──────────> processes
//!              └──> events ──> history ──> verdict
//! ```
//!
//! What is planned follows from scenario and seed: which operations, which faults, when. What
//! happens takes the time that it takes, so a seed does not bring back a run byte by byte. This is
//! not the tool that finds; it is the one that shows that what was found to hold in the simulator
//! holds outside.
//!
//! **Invariant:** every process and every directory that was made here has ended or is removed when [`run`]
//! returns or unwinds, unless the caller keeps the directory.

// This is the other side of the seam: clocks, threads, sockets and processes are the point.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod admin;
mod api;
mod client;
mod cluster;
mod credentials;
mod differences;
pub mod links;
mod nemesis;
mod ports;
mod process;
mod program;
pub mod proxy;
mod recorder;
mod run;
mod templates;

pub use credentials::HAS_TLS;
pub use differences::differences;
pub use program::{Interface, Program};
pub use run::{Error, Options, Report, run};
pub use templates::Templates;

const NOT_SETTLED: &str = "convergence/not-settled";
const FINAL_READ: &str = "liveness/final-read";
const FINAL_WRITE: &str = "liveness/final-write";
const EXIT: &str = "sut/exit";
const SHUT_DOWN: &str = "sut/shut-down";

/// The signatures that only real processes can fail with, each with its meaning.
pub const SIGNATURES: &[(&str, &str)] = &[
    (NOT_SETTLED, "after healing, the members did not agree in time"),
    (FINAL_READ, "after healing, a key could not be read"),
    (FINAL_WRITE, "after healing, a client could not complete a write"),
    (EXIT, "a process ended although it was not asked to"),
    (SHUT_DOWN, "a process did not end when it was asked to"),
];

/// A violation of one of these signatures, without a proof yet.
fn violation(signature: &'static str, message: String) -> squall_history::Violation {
    let (check, kind) = signature.split_once('/').expect("a check and a kind");
    let (check, kind) = (check.into(), kind.to_owned());
    squall_history::Violation { check, kind, message, ..squall_history::Violation::default() }
}
