//! The built-in node: a replicated key-value store built on the `raft` crate.
//!
//! **This crate is internal to Squall.** Its API may change in any release; use the `squall` crate
//! instead.
//!
//! The design follows etcd's `raftexample` and adds what a production system needs: a write-ahead
//! log and snapshots that survive a crash at any point, linearizable reads, client sessions, joint
//! consensus and leadership transfer. [`RaftNode`] implements [`squall_system::System`] and
//! performs no I/O, so the same code runs in the simulator and in the `raftkv` server.
//!
//! # Data flow
//!
//! ```text
//! request --> propose --> raft::RawNode <-- messages, ticks
//!                              |
//!                            Ready
//!                              |
//!           +------------------+-------------------+
//!           v                  v                   v
//!    Store (WAL, sync)    send messages    apply, reply to clients
//! ```
//!
//! # Main types
//!
//! * [`RaftNode`] drives the library. [`StateMachineNode`] is the same node with a custom
//!   [`StateMachine`].
//! * [`Config`] holds the node's settings. [`Semantics`] switches on the unsafe behaviors of other
//!   systems, for use as injected bugs.
//! * [`store::Store`] is the durable state: write-ahead log, snapshots and crash recovery.
//!
//! The state machine, client sessions and record framing come from `squall-kit`.

pub mod config;
pub mod semantics;
pub mod store;

mod chunked_snapshot;
mod conf;
mod format;
mod lease;
mod message;
mod proposals;
mod raft_node;
mod reads;
mod replicated;

pub use chunked_snapshot::BACKGROUND_TOKEN_BIT;
pub use config::Config;
pub use raft_node::RaftNode;
pub use replicated::StateMachineNode;
pub use semantics::Semantics;
pub use squall_kit::state_machine::{SnapshotRecords, StateMachine};
