//! Connects a [raft-rs] application on [`tokio`](crate::tokio) to the simulator.
//!
//! The application keeps its own storage and `Ready` loop. It exchanges messages with [`send`] and
//! [`RaftMessage`], and calls the [`Observer`] from [`observe`] at a few points in the loop.
//! `squall init --in-process raft-rs` generates a complete example.
//!
//! This module works with either of the library's codecs, and doesn't enable one.
//!
//! [raft-rs]: https://docs.rs/raft

use squall_raft_rs::{Message, RAFT_EVENTS, RawNode, Storage};
use squall_system::{
    Capabilities, Contract, Halt, HaltReason, MessageKind, MessageSummary, RaftEvent,
    RaftEventKind, RaftEventKinds, RaftVariation, ReadMode, SettingsSupport, Support,
};
use squall_tokio::{BoxError, Node};

pub use squall_kit::logger;
pub use squall_raft_rs::{Observer, config, summarize};

/// The contract for a typical raft-rs application, which honors all node settings and serves reads
/// with ReadIndex.
///
/// It declares only put and get. Add any other supported features to its `capabilities`. An application
/// that uses the library's leases or priorities must also add the matching [`RaftVariation`].
pub const CONTRACT: Contract = Contract {
    capabilities: Capabilities { tolerates_partial_partitions: true, ..Capabilities::NONE },
    // Messages wait in a channel, and the observer only sees the library's state between its steps.
    variations: &[RaftVariation::DeferredSteps, RaftVariation::LateEvents],
    stops_on_disk_error: true,
    settings: SettingsSupport {
        read_mode: Support::Fixed(ReadMode::ReadIndex),
        ..SettingsSupport::ALL
    },
    raft_events: RAFT_EVENTS.union(RaftEventKinds::of(&[RaftEventKind::SnapshotSent])),
    ..squall_tokio::CONTRACT
};

/// A raft-rs message on the simulated network. Receive these with [`Node::messages`].
#[derive(Clone, Debug)]
pub struct RaftMessage(pub Message);

impl squall_tokio::Message for RaftMessage {
    fn summary(&self) -> MessageSummary {
        summarize(&self.0)
    }
}

/// Sends a raft-rs message from `node` to the node in the message's `to` field.
pub fn send(node: &Node, message: Message) {
    let to = message.to;
    if let MessageSummary { kind: MessageKind::Snapshot, index: Some(index), .. } =
        summarize(&message)
    {
        node.emit(RaftEvent::SnapshotSent { to, index });
    }
    node.send(to, RaftMessage(message));
}

/// Creates an observer for a new `RawNode`. The simulator gets the node's Raft events, status and
/// log from this observer.
///
/// `digest` is a hash of the state machine after the entry at `Config::applied`.
///
/// # Errors
///
/// Returns an error, and ends the run as a setup error, if the node already has an observer. Raft
/// events describe a single group.
pub fn observe<S: Storage>(
    node: &Node,
    raft: &RawNode<S>,
    digest: Option<u64>,
) -> Result<Observer, BoxError> {
    if node.has_entry_lookup() {
        let detail = "it created a second observer, but only one Raft group can be observed; see \
                      \"Test several Raft groups\" in the book (guide/several-groups.md)";
        node.halt(Halt { reason: HaltReason::Unsupported, detail: detail.to_owned() });
        return Err(detail.into());
    }

    let emitter = node.clone();
    let (observer, for_status) =
        squall_raft_rs::observe(raft, digest, move |event| emitter.emit(event));
    let for_entries = for_status.clone();
    node.set_status_fn(move || for_status.status());
    node.set_entry_lookup(move |index| for_entries.entry(index));
    Ok(observer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contract_is_stricter_than_the_default() {
        let Contract { variations, capabilities, .. } = CONTRACT;
        assert!(!variations.contains(&RaftVariation::UnclassifiedMessages));
        assert!(capabilities.tolerates_partial_partitions);
    }
}
