//! Client histories, and a linearizability checker for them.
//!
//! **This crate is internal to Squall.** Its API may change in any release; use the `squall` crate
//! instead.
//!
//! A [`History`] records the operations that clients performed on a system: when each was invoked,
//! when it returned, and with what [`Outcome`]. This crate decides whether a single, correct copy
//! of the data could have produced those results. It knows nothing about Raft or the simulator, and
//! uses no clock, files or threads, so it treats simulated and real histories alike.
//!
//! # Example
//!
//! A client reads a key after a write has completed, but doesn't see the write:
//!
//! ```
//! use squall_history::{DetailedVerdict, HistoryBuilder, OpId, Outcome, linearizable};
//! use squall_system::{Op, Output, ReadPath};
//!
//! let ok = |output| Outcome::Ok { output, path: ReadPath::Log, index: 0 };
//! let put = OpId { client: 1, number: 1 };
//! let get = OpId { client: 2, number: 1 };
//!
//! // The last two arguments are the event's sequence number and its time in nanoseconds.
//! let mut builder = HistoryBuilder::new();
//! builder.invoke(put, &Op::Put { key: "x".into(), value: "1".into() }, 1, 1_000);
//! builder.complete(put, &ok(Output::Done), 2, 2_000);
//! builder.invoke(get, &Op::Get { key: "x".into() }, 3, 3_000);
//! builder.complete(get, &ok(Output::Value(None)), 4, 4_000);
//!
//! let DetailedVerdict::No(proof) = linearizable(&builder.finish(), 100_000) else {
//!     panic!("the read is stale");
//! };
//! assert_eq!(proof.claim.kind().name(), "stale-read");
//! ```
//!
//! # Modules
//!
//! A history comes from one of two sources:
//!
//! * [`HistoryBuilder`] assembles it from live events.
//! * [`formats`] reads and writes Jepsen, Porcupine and Squall history files.
//!
//! [`linearizability`] checks the history, and explains a failure with a counterexample.

mod builder;
pub mod client;
pub mod display;
pub mod formats;
pub mod json;
pub mod line;
pub mod linearizability;
pub mod operation;

pub use builder::HistoryBuilder;
pub use client::ClientName;
pub use linearizability::{DetailedVerdict, linearizable};
pub use operation::{CowStr, History, OpId, Operation, Outcome, UNTIMED_FLAG};
