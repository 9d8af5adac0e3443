//! Bugs that waste the disk or the network, without ever giving a client a wrong result.

use std::collections::BTreeMap;

use raft::eraftpb::{Message, MessageType};
use squall::InjectedBug;
use squall_node::RaftNode;
use squall_system::{Effect, Nanos, NodeId, RaftEvent, System};

use crate::InjectionPoint;
use crate::filter::{EffectFilter, Effects, NodeEffect, NodeInput};

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "segments-kept-after-install",
        description: "a node that has installed a snapshot never deletes a log segment again",
        origin: "a common omission: the list of segments is not rebuilt when the log is replaced",
        trigger: "a node installs a snapshot, and then keeps running while its log grows",
        expected: &["resources/segments-kept"],
        scenario: "swarm",
        max_seeds: 500,
        injection: InjectionPoint::Filter(|| Box::<KeepsSegments>::default()),
    },
    InjectedBug {
        id: "snapshot-restarts-at-heartbeat",
        description: "the leader sends a snapshot again at every heartbeat, until it is acknowledged",
        origin: "a common omission: the leader doesn't track the snapshots in flight",
        trigger: "a snapshot takes several heartbeats to arrive",
        expected: &["resources/snapshot-restarted"],
        scenario: "swarm",
        max_seeds: 200,
        injection: InjectionPoint::Filter(|| Box::<RestartsSnapshots>::default()),
    },
];

/// Drops the deletions of log segments once the node has installed a snapshot.
#[derive(Default)]
struct KeepsSegments {
    has_installed: bool,
}

impl EffectFilter for KeepsSegments {
    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        effects.retain_mut(|effect| match effect {
            NodeEffect::RaftEvent(RaftEvent::SnapshotInstalled { .. }) => {
                self.has_installed = true;
                true
            }
            NodeEffect::Submit { effects, .. } if self.has_installed => {
                effects.retain(|effect| !deletes_segment(effect));
                true
            }
            effect => !(self.has_installed && deletes_segment(effect)),
        });
    }
}

fn deletes_segment<M>(effect: &Effect<M>) -> bool {
    matches!(effect, Effect::Remove { path } if path.ends_with(".wal"))
}

/// Repeats the first message of an unacknowledged snapshot with each heartbeat.
#[derive(Default)]
struct RestartsSnapshots {
    /// The first message of the snapshot in flight to each follower.
    in_flight: BTreeMap<NodeId, Box<Message>>,
}

impl EffectFilter for RestartsSnapshots {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        if let NodeInput::Message { message, .. } = &input
            && message.get_msg_type() == MessageType::MsgAppendResponse
        {
            self.in_flight.remove(&message.from);
        }
        node.handle(now, input, effects);
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        let mut repeated = Vec::new();
        for effect in effects.iter() {
            let NodeEffect::Send { to, message, .. } = effect else { continue };
            match message.get_msg_type() {
                MessageType::MsgSnapshot => {
                    self.in_flight.entry(*to).or_insert_with(|| message.clone());
                }
                MessageType::MsgHeartbeat => {
                    self.in_flight.retain(|_, snapshot| snapshot.term == message.term);
                    repeated.extend(self.in_flight.get(to).cloned());
                }
                _ => {}
            }
        }

        for message in repeated {
            let to = message.to;
            let index = message.get_snapshot().get_metadata().index;
            effects.push(NodeEffect::RaftEvent(RaftEvent::SnapshotSent { to, index }));
            effects.push(NodeEffect::Send { to, message, report: None });
        }
    }
}
