//! Bugs in applying committed entries and in the replicated state (*Raft §5.3 and §8; thesis
//! §6.3*).

use bytes::{Buf, Bytes};
use raft::eraftpb::MessageType;
use squall::InjectedBug;
use squall_node::RaftNode;
use squall_node::semantics::AckMode;

use crate::InjectionPoint;
use crate::filter::NodeInput;

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "ack-before-apply",
        description: "writes are acknowledged on commit, and reads are served without waiting for \
             committed entries to be applied",
        origin: "etcd raftexample before 2021; also a common mistake when entries are applied on a \
             separate thread",
        trigger: "there is a delay between committing an entry and applying it",
        expected: &["read-freshness", "linearizable"],
        scenario: "steady",
        max_seeds: 10,
        injection: InjectionPoint::Options(|options| {
            options.semantics.acknowledge = AckMode::Committed;
            options.semantics.apply_on_next_tick = true;
            options.semantics.read_before_applied = true;
        }),
    },
    InjectedBug {
        id: "read-before-applied",
        description: "a read is served as soon as its read index is confirmed, before that index has \
             been applied",
        origin: "a commonly omitted step of the ReadIndex protocol (Raft thesis §6.4, step 4)",
        trigger: "a lagging follower serves a read",
        expected: &["read-freshness", "linearizable"],
        scenario: "follower-reads",
        max_seeds: 30,
        injection: InjectionPoint::Options(|options| options.semantics.read_before_applied = true),
    },
    InjectedBug {
        id: "empty-entry-skipped",
        description: "entries with no data are skipped regardless of their type, so the cluster never \
             leaves a joint configuration",
        origin: "raft-rs, examples/five_mem_node",
        trigger: "a membership change uses joint consensus",
        expected: &["liveness", "config-safety"],
        scenario: "membership-storm",
        max_seeds: 20,
        injection: InjectionPoint::Options(|options| options.semantics.skip_empty = true),
    },
    InjectedBug {
        id: "session-not-in-snapshot",
        description: "installing a snapshot discards the client sessions",
        origin: "Raft thesis §6.3, which requires the session table to be part of the replicated \
             state",
        trigger: "a snapshot is installed",
        expected: &["snapshot-prefix", "state-machine-safety", "linearizable", "convergence"],
        scenario: "snapshot-storm",
        max_seeds: 10,
        injection: InjectionPoint::Input(strip_snapshot_sessions),
    },
];

/// Strips the client sessions from incoming snapshots. A snapshot consists of a configuration
/// index, a count-prefixed list of key-value pairs, and a count-prefixed list of sessions.
fn strip_snapshot_sessions(_: &RaftNode, input: &mut NodeInput) {
    if let NodeInput::Message { message, .. } = input
        && message.get_msg_type() == MessageType::MsgSnapshot
    {
        let data = message.get_snapshot().data.clone();
        if let Some(rest) = skip_key_values(data.clone()) {
            let mut state = data[..data.len() - rest.len()].to_vec();
            // The list of sessions is now just a count of zero.
            state.push(0);
            message.mut_snapshot().data = state.into();
        }
    }
}

/// Skips the configuration index and the key-value pairs, and returns the rest of the snapshot.
fn skip_key_values(mut state: Bytes) -> Option<Bytes> {
    read_varint(&mut state)?;
    for _ in 0..2 * read_varint(&mut state)? {
        let len = usize::try_from(read_varint(&mut state)?).ok()?;
        if len > state.len() {
            return None;
        }
        state.advance(len);
    }
    Some(state)
}

/// Reads a LEB128 varint from the front of `bytes`.
fn read_varint(bytes: &mut Bytes) -> Option<u64> {
    let (value, len) = squall_kit::codec::read_u64(bytes)?;
    bytes.advance(len);
    Some(value)
}
