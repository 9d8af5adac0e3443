//! Bugs in serving reads (*Raft §8; thesis §6.4*).

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use squall::InjectedBug;
use squall_node::{Config, RaftNode};
use squall_system::{
    MemoryUsage, Nanos, Op, ReadMode, Refusal, Reply, Request, RequestId, Role, System,
};

use crate::InjectionPoint;
use crate::filter::{EffectFilter, Effects, NodeEffect, NodeInput};

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "read-local",
        description: "every node serves reads from its own state, without a quorum check",
        origin: "etcd raftexample kvstore.Lookup; raft-java",
        trigger: "a node that is behind the leader serves a read",
        expected: &["linearizable", "read-freshness"],
        scenario: "partitions",
        max_seeds: 20,
        injection: InjectionPoint::Input(|_, input| force_read_mode(ReadMode::Local, input)),
    },
    InjectedBug {
        id: "read-local-leader",
        description: "a node that believes it is the leader serves reads locally, without a quorum check",
        origin: "etcd before 2.0 (Jepsen 2014); Consul's default mode",
        trigger: "a deposed leader hasn't yet noticed its successor",
        expected: &["linearizable", "read-freshness"],
        scenario: "partitions",
        max_seeds: 50,
        injection: InjectionPoint::Input(|node, input| {
            if node.raft_status().role == Role::Leader {
                force_read_mode(ReadMode::Local, input);
            }
        }),
    },
    InjectedBug {
        id: "read-ctx-reused",
        description: "ReadIndex request IDs start again at zero after each restart, and aren't unique \
             across nodes",
        origin: "a pitfall of raft-rs, whose ReadOnly::add_request ignores duplicate contexts; etcd \
             uses globally unique IDs",
        trigger: "a node sends a ReadIndex request, restarts, and then receives the response",
        expected: &["spec/read-unconfirmed", "read-freshness", "linearizable"],
        scenario: "follower-reads",
        max_seeds: 200,
        injection: InjectionPoint::Filter(|| Box::new(ReusesReadIds::default())),
    },
    InjectedBug {
        id: "read-never-retried",
        description: "a ReadIndex request is never retried and never times out",
        origin: "etcd #11483, raft-rs #569",
        trigger: "the leader changes during a read, or a message is lost",
        expected: &["liveness/no-answer"],
        scenario: "follower-reads",
        max_seeds: 20,
        injection: InjectionPoint::Filter(|| Box::new(NeverRetriesReads)),
    },
    InjectedBug {
        id: "learner-confirms-reads",
        description: "the leader counts learners toward the quorum that confirms a read",
        origin: "Raft thesis §4.2.1, which excludes learners from every majority",
        trigger: "a leader that can only reach learners serves a read",
        expected: &["spec/read-unconfirmed", "read-freshness", "linearizable"],
        scenario: "membership-storm",
        max_seeds: 100,
        injection: InjectionPoint::Input(count_learner_as_voter),
    },
    InjectedBug {
        id: "half-confirms-reads",
        description: "in a joint configuration, a read is confirmed by a majority of the new voters only",
        origin: "Raft section 6, which requires both majorities for every decision",
        trigger: "a leader that can't reach a majority of the old voters serves a read",
        expected: &["spec/read-unconfirmed", "read-freshness", "linearizable"],
        scenario: "membership-storm",
        max_seeds: 200,
        injection: InjectionPoint::Filter(|| Box::new(IgnoresOutgoingVoters)),
    },
    InjectedBug {
        id: "answered-requests-kept",
        description: "the table used to detect duplicate requests grows without bound",
        origin: "a common memory leak",
        trigger: "clients send enough requests",
        expected: &["liveness/backlog"],
        scenario: "steady",
        max_seeds: 5,
        injection: InjectionPoint::Filter(|| Box::<LeaksRequestIds>::default()),
    },
];

/// Returns the message if `input` is a heartbeat response that confirms leadership for a pending
/// read.
fn read_confirmation(input: &NodeInput) -> Option<&Message> {
    let NodeInput::Message { message, .. } = input else { return None };
    if message.get_msg_type() != MessageType::MsgHeartbeatResponse || message.context.is_empty() {
        return None;
    }
    Some(message)
}

/// Changes the sender of a learner's heartbeat response to a voter, so that it counts toward the
/// quorum for a read.
fn count_learner_as_voter(node: &RaftNode, input: &mut NodeInput) {
    let Some(sender) = read_confirmation(input).map(|message| message.from) else { return };
    let status = node.raft_status();
    let Some(position) = status.learners.iter().position(|id| id == sender) else { return };

    // Each learner stands in for a different follower, so that their responses add up.
    let mut followers = status.voters.iter().filter(|id| *id != status.leader);
    if let Some(voter) = followers.nth(position)
        && let NodeInput::Message { message, .. } = input
    {
        message.from = voter;
    }
}

/// A filter that confirms reads in a joint configuration without a majority of the old voters. It
/// counts each heartbeat response from a new voter as a response from every old voter too.
struct IgnoresOutgoingVoters;

impl EffectFilter for IgnoresOutgoingVoters {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        let status = node.raft_status();
        let old = status.outgoing.iter().filter(|id| *id != status.leader);
        if let Some(message) = read_confirmation(&input)
            && status.voters.contains(message.from)
        {
            for from in old {
                let copy = Box::new(Message { from, ..message.clone() });
                node.handle(now, NodeInput::Message { from, message: copy }, effects);
            }
        }

        node.handle(now, input, effects);
    }
}

/// A filter that leaks memory by retaining every request ID forever.
#[derive(Default)]
struct LeaksRequestIds(Vec<RequestId>);

impl EffectFilter for LeaksRequestIds {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        if let NodeInput::Request { id, .. } = &input {
            self.0.push(*id);
        }
        node.handle(now, input, effects);
    }

    fn memory_usage(&self, node: &RaftNode) -> Vec<MemoryUsage> {
        let mut usage = node.memory_usage();
        usage
            .push(MemoryUsage::per_request("request IDs retained for deduplication", self.0.len()));
        usage
    }
}

/// Forces a read request to use `mode`, regardless of what the client requested.
pub(crate) fn force_read_mode(mode: ReadMode, input: &mut NodeInput) {
    if let NodeInput::Request { request: Request::Op { op: Op::Get { .. }, read, .. }, .. } = input
    {
        *read = mode;
    }
}

/// The length of the prefix that makes a ReadIndex context unique across nodes and incarnations.
const PREFIX_BYTES: usize = 16;

/// A filter that makes ReadIndex request IDs repeat across nodes and restarts. It strips the unique
/// prefix from outgoing requests, and adds this incarnation's prefix to incoming responses.
#[derive(Default)]
struct ReusesReadIds {
    prefix: Bytes,
}

impl EffectFilter for ReusesReadIds {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, mut input: NodeInput, effects: &Effects) {
        if let NodeInput::Message { message, .. } = &mut input
            && message.get_msg_type() == MessageType::MsgReadIndexResp
            && let Some(entry) = message.entries.first_mut()
        {
            entry.data = [&self.prefix[..], &entry.data[..]].concat().into();
        }
        node.handle(now, input, effects);
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        for effect in effects {
            if let NodeEffect::Send { message, .. } = effect
                && message.get_msg_type() == MessageType::MsgReadIndex
                && let Some(entry) = message.entries.first_mut()
                && entry.data.len() > PREFIX_BYTES
            {
                self.prefix = entry.data.split_to(PREFIX_BYTES);
            }
        }
    }
}

/// Disables ReadIndex retries and suppresses read timeouts.
struct NeverRetriesReads;

impl EffectFilter for NeverRetriesReads {
    fn misconfigure(&self, config: &mut Config) {
        config.read_retry_ticks = u32::MAX;
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        effects.retain(|effect| {
            !matches!(effect, NodeEffect::Reply { reply: Reply::Failed(Refusal::ReadTimeout), .. })
        });
    }
}
