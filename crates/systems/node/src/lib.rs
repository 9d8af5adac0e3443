//! The program under test: a replicated key-value store on the `raft` crate's `RawNode`.
//!
//! It is the store that etcd's `raftexample` describes, with what a program of this kind needs
//! to be right: a write-ahead log and snapshots that survive crashes at any effect, writes
//! acknowledged when applied, linearizable reads, client sessions, joint consensus. It does no
//! IO: [`RaftNode`] takes one input at a time and returns an ordered list of effects.
//!
//! * [`config`]: how a node is set up; [`semantics`]: what it means by "done".
//! * [`store`]: the durable memory; the library's `Storage`.
//! * The replicated state machine and the frames of the log are in the crate `kit`.
//! * [`Replicated`]: the same node with a [`StateMachine`] of your own.
//! * `format`: the older form of commands and states, which a node can write and always reads.
//! * `conf`, `election_timeout`, `lease`, `message`, `proposals`, `reads`, `transfer`,
//!   `deliveries`: one concern of a node each, without the library or with little of it.
//! * `pieces`, `taking`, `sending`, `receiving`: snapshots of large states, piece by piece.
//! * `raft_node`, `boot`, `request`, `read_rounds`, `change`, `ready`, `persist`, `apply`, `snapshots`,
//!   `notes`, `ticks`, `lifecycle`: the node, in the order in which a request passes through it.
//!
//! **Not done here:** encoding of frames, scheduling, judging; see `sim`, `testbed`, `checker`.

pub mod config;
pub mod semantics;
pub mod store;

mod asked_reads;
mod conf;
mod deliveries;
mod election_timeout;
mod format;
mod lease;
mod message;
mod proposals;
mod reads;
mod transfer;
mod unsaved;

mod apply;
mod boot;
mod change;
mod forced;
mod lifecycle;
mod notes;
mod persist;
mod pieces;
mod raft_node;
mod read_rounds;
mod ready;
mod receiving;
mod replicated;
mod request;
mod sending;
mod snapshots;
mod taking;
mod ticks;

pub use config::Config;
pub use pieces::BACKGROUND;
pub use raft_node::RaftNode;
pub use replicated::Replicated;
pub use semantics::Semantics;
pub use squall_kit::state_machine::{Records, StateMachine};
