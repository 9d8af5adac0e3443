//! Building blocks for turning a Raft library into a system under test.
//!
//! Most Raft libraries implement only the consensus algorithm. A complete node also needs a durable
//! log, a state machine, client sessions and request tracking. This crate provides those parts, so
//! that an adapter only has to pass inputs to the library and act on its output.
//!
//! Start with [`Replica`], which combines them and reports the Raft events that the checkers need:
//!
//! ```text
//!   Input --> adapter --> Raft library
//!                |             |  new term, vote, entries, commit index
//!                |             v
//!                +--------> Replica --> Wal           --> file effects
//!                  requests        \--> ReplicatedState --> replies
//! ```
//!
//! The parts can also be used separately:
//!
//! * [`replicated_state`]: the replicated state, made of a [`kv`] store and a [`session`] table, and driven
//!   by [`command`]s. [`snapshot_stream`] serializes it incrementally, and [`state_machine`] lets you plug
//!   in your own state machine.
//! * [`wal`]: a single-file write-ahead log, built on the checksummed records of [`frame`].

pub mod codec;
pub mod command;
mod cow_map;
pub mod frame;
pub mod kv;
#[cfg(feature = "slog")]
mod logging;
pub mod replica;
pub mod replicated_state;
pub mod session;
pub mod snapshot_stream;
mod state;
pub mod state_machine;
pub mod wal;

#[cfg(feature = "slog")]
pub use logging::logger;
pub use replica::{ClusterConfig, RaftState, Replica};
pub use wal::{DurableState, Snapshot, Wal, WalEntry};
