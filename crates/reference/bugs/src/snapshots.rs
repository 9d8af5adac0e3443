//! Bugs in writing, sending and installing snapshots (*Raft §7*).

use raft::eraftpb::{ConfState, MessageType};
use squall::InjectedBug;
use squall_node::RaftNode;
use squall_system::{Nanos, NodeSet, RaftEvent, System};

use crate::InjectionPoint;
use crate::filter::{EffectFilter, Effects, NodeEffect, NodeInput};

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "wal-mark-before-snap-file",
        description: "the log refers to a snapshot before the snapshot file is durable",
        origin: "etcd raftexample 74e020b71, fixed in 1302e1edb",
        trigger: "the power fails after the log record is written but before the snapshot file is \
             durable",
        expected: &["durability", "log-persistence", "sut"],
        scenario: "snapshot-storm",
        max_seeds: 200,
        injection: InjectionPoint::Options(|options| options.semantics.mark_before_snapshot = true),
    },
    InjectedBug {
        id: "hardstate-before-snapshot",
        description: "the hard state is written before the snapshot and the entries that it refers to",
        origin: "etcd raftexample 3152dc817 (2022); etcd #10219",
        trigger: "the power fails while the node is writing a snapshot, entries and its hard state",
        expected: &["durability", "log-persistence", "sut"],
        scenario: "snapshot-storm",
        max_seeds: 200,
        injection: InjectionPoint::Options(|options| options.semantics.hard_state_first = true),
    },
    InjectedBug {
        id: "rename-before-sync",
        description: "a snapshot file is renamed into place without an fsync of the file or its directory",
        origin: "ext4's zero-length files in 2009; All File Systems Are Not Created Equal, OSDI '14",
        trigger: "the power fails after a snapshot is taken",
        expected: &["durability", "log-persistence", "sut"],
        scenario: "snapshot-storm",
        max_seeds: 50,
        injection: InjectionPoint::Effects(|_, effects| {
            effects.retain(|effect| !is_snapshot_sync(effect))
        }),
    },
    InjectedBug {
        id: "stale-confstate",
        description: "a snapshot is sent with an outdated configuration",
        origin: "etcd raftexample before 793218ed2 and e8d06d8e4",
        trigger: "a node needs a snapshot after a membership change",
        expected: &["liveness", "election-safety", "config-safety", "snapshot-prefix"],
        scenario: "membership-storm",
        max_seeds: 50,
        injection: InjectionPoint::Filter(|| Box::<SendsStaleConfig>::default()),
    },
    InjectedBug {
        id: "two-snapshots-race",
        description: "receiving a snapshot deletes the older snapshot files before the new one has been \
             accepted",
        origin: "etcd #18055, #20133",
        trigger: "two snapshots arrive in quick succession, and the second is rejected as unnecessary",
        expected: &["durability", "log-persistence", "sut"],
        scenario: "snapshot-storm",
        max_seeds: 200,
        injection: InjectionPoint::Filter(|| Box::new(RemovesOlderSnapshots)),
    },
    InjectedBug {
        id: "snapshot-keeps-tail",
        description: "after installing a snapshot, a follower reports the rest of its old log as \
             matching the leader's",
        origin: "a common omission: not comparing the term at the snapshot's index (Raft section 7)",
        trigger: "a snapshot arrives at a node that has a longer, conflicting log",
        expected: &[
            "spec/ack-mismatch",
            "commit-quorum",
            "log-matching",
            "durability",
            "liveness",
            "sut",
        ],
        scenario: "conflicting-snapshots",
        max_seeds: 50,
        injection: InjectionPoint::Filter(|| Box::<KeepsTail>::default()),
    },
    InjectedBug {
        id: "snapshot-above-frame",
        description: "a snapshot that exceeds the transport's frame size is dropped, and the leader \
             retries forever",
        origin: "raftkv before it supported chunked snapshots (the limit was 256 MiB; here it is \
             1,500 bytes)",
        trigger: "a node needs a large snapshot",
        expected: &["liveness"],
        scenario: "snapshot-storm",
        max_seeds: 100,
        injection: InjectionPoint::Effects(|_, effects| {
            effects.retain(|effect| !exceeds_frame_size(effect))
        }),
    },
];

/// The transport's frame size in the `snapshot-above-frame` bug.
const FRAME_BYTES: usize = 1_500;

/// Returns whether an effect sends a snapshot that exceeds the simulated frame size.
fn exceeds_frame_size(effect: &NodeEffect) -> bool {
    match effect {
        NodeEffect::Send { message, .. } => message.get_snapshot().data.len() > FRAME_BYTES,
        _ => false,
    }
}

/// Returns whether an effect fsyncs a snapshot file or the snapshot directory.
fn is_snapshot_sync(effect: &NodeEffect) -> bool {
    match effect {
        NodeEffect::Sync { path } => path.ends_with(".tmp"),
        NodeEffect::SyncDir { dir } => &**dir == "snap",
        _ => false,
    }
}

/// The voters, outgoing voters and learners of a configuration.
type Members = (NodeSet, NodeSet, NodeSet);

/// Replaces the configuration in outgoing snapshots with the one from the last local snapshot.
#[derive(Default)]
struct SendsStaleConfig {
    current: Members,
    /// The cluster membership at the time of the last local snapshot, or at startup if no snapshot
    /// has been taken since.
    taken: Option<Members>,
}

impl EffectFilter for SendsStaleConfig {
    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        for effect in effects {
            match effect {
                NodeEffect::RaftEvent(RaftEvent::Conf { voters, outgoing, learners, .. }) => {
                    self.current = (*voters, *outgoing, *learners);
                    self.taken.get_or_insert(self.current);
                }
                NodeEffect::RaftEvent(RaftEvent::SnapshotTaken { .. }) => {
                    self.taken = Some(self.current)
                }
                NodeEffect::Send { message, .. }
                    if message.get_msg_type() == MessageType::MsgSnapshot =>
                {
                    if let Some((voters, outgoing, learners)) = self.taken
                        && outgoing.is_empty()
                    {
                        let members = ConfState::from((voters.iter(), learners.iter()));
                        message.mut_snapshot().mut_metadata().set_conf_state(members);
                    }
                }
                _ => {}
            }
        }
    }
}

/// A filter that makes a follower acknowledge a snapshot with the last index of its old log,
/// instead of the snapshot's index.
#[derive(Default)]
struct KeepsTail {
    /// The last index of the log that the node has reported.
    last_index: u64,
    /// The index of an installed snapshot and the last index of the log that it replaced, if the
    /// log was longer than the snapshot.
    longer: Option<(u64, u64)>,
}

impl EffectFilter for KeepsTail {
    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        for effect in effects {
            match effect {
                NodeEffect::RaftEvent(RaftEvent::Append { index, .. }) => self.last_index = *index,
                NodeEffect::RaftEvent(RaftEvent::SnapshotInstalled { index, .. }) => {
                    let last = std::mem::replace(&mut self.last_index, *index);
                    self.longer = if *index < last { Some((*index, last)) } else { None };
                }
                NodeEffect::Send { message, .. }
                    if message.get_msg_type() == MessageType::MsgAppendResponse =>
                {
                    if let Some((_, last)) = self.longer.take_if(|(at, _)| *at == message.index) {
                        message.index = last;
                    }
                }
                _ => {}
            }
        }
    }
}

/// Deletes older snapshot files as soon as a snapshot message arrives.
struct RemovesOlderSnapshots;

impl EffectFilter for RemovesOlderSnapshots {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        if let NodeInput::Message { message, .. } = &input
            && message.get_msg_type() == MessageType::MsgSnapshot
        {
            let metadata = message.get_snapshot().get_metadata();
            let arriving = format!("snap/{:016x}-{:016x}.snap", metadata.term, metadata.index);
            for path in effects.list("snap").unwrap_or_default() {
                if *path < *arriving {
                    effects.push(NodeEffect::Remove { path });
                }
            }
        }

        node.handle(now, input, effects);
    }
}
