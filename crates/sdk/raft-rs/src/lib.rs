//! Derives Squall's Raft events and message summaries from a [raft-rs] node.
//!
//! An application keeps its own `Ready` loop, and calls an [`Observer`] at a few points in it. The
//! same source file serves a simulation in the test's own process, through [`observe`], and a real
//! server, which has a copy of it.
//! [`summarize`] describes a message for traces and for faults that target one kind of message.
//!
//! This crate works with either of the library's codecs. Most users depend on the `squall` crate
//! instead, and enable its `raft-rs` feature. `squall init --in-process raft-rs` generates a complete example.
//!
//! [raft-rs]: https://docs.rs/raft

mod in_process;
mod observer;
mod summary;
#[cfg(test)]
mod tests;

pub use in_process::{observe, StatusHandle, RAFT_EVENTS};
pub use observer::{digest, tables, Observer, StateDigest};
pub use raft::eraftpb::Message;
pub use raft::{RawNode, Storage};
pub use summary::summarize;

use squall_system::{NodeId, PortableSettings};

/// Builds the raft-rs configuration for node `id` from a scenario's settings. The other fields
/// have the library's defaults.
///
/// The application must also tick the node every [`PortableSettings::tick`], and apply the snapshot
/// settings itself.
#[must_use]
pub fn config(id: NodeId, settings: &PortableSettings) -> raft::Config {
    raft::Config {
        election_tick: settings.election_ticks as usize,
        heartbeat_tick: settings.heartbeat_ticks as usize,
        pre_vote: settings.pre_vote,
        check_quorum: settings.check_quorum,
        ..raft::Config::new(id)
    }
}
