//! Torture tests: runs a scenario against real server processes instead of simulated nodes.
//!
//! [`run_torture_test`] takes the same plan as the simulator, so the scenario and seed determine the same
//! operations and faults. It starts `raftkv`, or any HTTP key-value server described by a
//! [`ServerSpec`], and records a client history that the usual checkers can verify.
//!
//! ```text
//! plan ─┬─> nemesis ──kill, pause, start──> processes <──dial── proxies, one per link
//!       │      └──────partition, clog, delay──────────────────────┘
//!       └─> clients ───────HTTP───────────> processes
//!              └──> events ──> history ──> verdict
//! ```
//!
//! Timing depends on the operating system, so a seed does not reproduce a run exactly. The
//! simulator is the better tool for finding bugs; a torture test confirms that its results also
//! hold with real files, sockets and clocks. Not every simulated fault has a real counterpart, and
//! [`describe_limitations`] lists the ones that a plan would lose.
//!
//! Every process that [`run_torture_test`] starts has been terminated by the time it returns or unwinds.

// This crate runs outside the simulation, on real clocks, threads, sockets and processes.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod admin;
mod api;
mod binary;
mod client;
mod cluster;
mod credentials;
mod limitations;
pub mod links;
mod nemesis;
mod process;
pub mod proxy;
mod recorder;
mod run;
mod spec;

pub use binary::{ServerBinary, ServerInterface};
pub use credentials::HAS_TLS;
pub use limitations::{describe_limitations, inconclusive_reason};
pub use run::{TortureError, TortureOptions, TortureReport, run_torture_test};
pub use spec::ServerSpec;

const NOT_SETTLED: &str = "convergence/timeout";
const FINAL_READ: &str = "liveness/final-read";
const FINAL_WRITE: &str = "liveness/final-write";
const EXIT: &str = "sut/exit";
const SHUT_DOWN: &str = "sut/unclean-shutdown";

/// The violation signatures that are specific to torture tests, each with a description.
pub const SIGNATURES: &[(&str, &str)] = &[
    (NOT_SETTLED, "after all faults were healed, the members did not converge in time"),
    (FINAL_READ, "after all faults were healed, a key could not be read"),
    (FINAL_WRITE, "after all faults were healed, a client could not complete a write"),
    (EXIT, "a process exited unexpectedly"),
    (SHUT_DOWN, "a process did not shut down cleanly after SIGTERM"),
];

/// Creates a violation with the given signature and no supporting events.
fn violation(signature: &'static str, message: String) -> squall_trace::Violation {
    let (check, kind) = signature.split_once('/').expect("signatures have the form check/kind");
    let (check, kind) = (check.into(), kind.to_owned());
    squall_trace::Violation { check, kind, message, ..squall_trace::Violation::default() }
}
