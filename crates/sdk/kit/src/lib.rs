//! What a node is built from, beside its Raft library.
//!
//! An adapter of a library is glue: it hands inputs to the library and does what the library asks. The
//! rest is the same for every Raft, and is here:
//!
//! * [`codec`], [`command`], [`kv`], [`session`], [`machine`]: the replicated key-value store, with
//!   sessions that make retries take effect once. [`stream`]: its state in pieces.
//! * [`state_machine`]: the trait of that store, and of any other replicated state.
//! * [`frame`]: records in a file, each in its place.
//! * [`fs`]: the node's disk in the shape of `std::fs`, for storage engines that others wrote.
//! * [`journal`]: term, vote and log of a node on its disk.
//! * [`replica`]: all of that together, with the notes that checks are fed by. This is what an adapter
//!   holds beside the library.
//! * [`releases`]: two releases of a program in one cluster.
//! * [`runtime`]: tasks, sleeps and channels, for programs that are async.
//!
//! **Not done here:** Raft.

pub mod codec;
pub mod command;
pub mod frame;
pub mod fs;
pub mod journal;
pub mod kv;
pub mod machine;
mod pages;
pub mod releases;
pub mod replica;
pub mod runtime;
pub mod session;
mod state;
pub mod state_machine;
pub mod stream;

pub use journal::{Entry, Journal, Recovered, Snapshot};
pub use replica::{Members, RaftState, Replica};
