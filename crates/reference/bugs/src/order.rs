//! Bugs in the order of writes, fsyncs, messages and replies. Raft requires persistent state to be
//! "updated on stable storage before responding to RPCs" (*Raft, figure 2*).

use raft::eraftpb::MessageType;
use squall::InjectedBug;
use squall_node::{Config, RaftNode};
use squall_system::{MessageKind, Nanos, NodeId, RaftEvent, System};

use crate::InjectionPoint;
use crate::filter::{EffectFilter, Effects, NodeEffect, NodeInput};

/// The messages that must wait until the term and vote are durable.
const VOTES: &[MessageKind] = &[MessageKind::Vote, MessageKind::VoteResponse];
const APPENDS: &[MessageKind] = &[MessageKind::AppendResponse];

/// The checks that can catch a node that sends any message before its state is durable.
const SENT_BEFORE_DURABLE: &[&str] = &[
    "spec",
    "commit-quorum",
    "durability",
    "vote-persistence",
    "log-persistence",
    "election-safety",
];

/// The checks that can catch a node that goes on although a write never becomes durable.
pub(crate) const NEVER_DURABLE: &[&str] = &[
    "spec/sync-skipped",
    "durability",
    "vote-persistence",
    "log-persistence",
    "election-safety",
    "sut",
];

pub(crate) static BUGS: &[InjectedBug<InjectionPoint>] = &[
    InjectedBug {
        id: "send-before-persist",
        description: "messages are sent before the state that they depend on is durable",
        origin: "Raft figure 2; raft-rs provides persisted_messages to prevent this",
        trigger: "the power fails after a message is sent but before the fsync",
        expected: SENT_BEFORE_DURABLE,
        scenario: "crashes",
        max_seeds: 5,
        injection: InjectionPoint::Effects(|_, effects| {
            send_before_disk(&MessageKind::ALL, effects)
        }),
    },
    InjectedBug {
        id: "send-before-persist-votes",
        description: "votes are sent before they are durable",
        origin: "Raft figure 2, RequestVote",
        trigger: "the power fails after a vote is sent but before the fsync, and the node then votes \
             again",
        expected: &["spec", "vote-persistence", "election-safety", "leader-completeness"],
        scenario: "crashes",
        max_seeds: 100,
        injection: InjectionPoint::Effects(|_, effects| send_before_disk(VOTES, effects)),
    },
    InjectedBug {
        id: "send-before-persist-appends",
        description: "a follower acknowledges entries before they are durable",
        origin: "Raft figure 2, AppendEntries",
        trigger: "the power fails after the acknowledgment is sent but before the fsync",
        expected: &[
            "spec/ack-not-durable",
            "commit-quorum",
            "durability",
            "log-persistence",
            "leader-completeness",
        ],
        scenario: "crashes",
        max_seeds: 5,
        injection: InjectionPoint::Effects(|_, effects| send_before_disk(APPENDS, effects)),
    },
    InjectedBug {
        id: "send-before-completion",
        description: "`async-persist` is forced on, and a write is treated as durable as soon as it \
             is submitted",
        origin: "a pitfall of asynchronous storage, such as etcd's AsyncStorageWrites or \
             on_persist_ready in raft-rs",
        trigger: "the power fails before a submitted write completes",
        expected: SENT_BEFORE_DURABLE,
        scenario: "crashes",
        max_seeds: 5,
        injection: InjectionPoint::Filter(|| Box::<EarlyCompletion>::default()),
    },
    InjectedBug {
        id: "no-fsync",
        description: "the node never calls fsync",
        origin: "raft-java, which never syncs its log",
        trigger: "the power fails",
        expected: NEVER_DURABLE,
        scenario: "crashes",
        max_seeds: 5,
        injection: InjectionPoint::Effects(|_, effects| effects.retain(|effect| !is_sync(effect))),
    },
    InjectedBug {
        id: "vote-not-persisted",
        description: "a candidate doesn't fsync its new term and its vote for itself",
        origin: "raft-java #57",
        trigger: "a candidate loses power, restarts and votes for another node",
        expected: &[
            "spec/sync-skipped",
            "vote-persistence",
            "term-monotonic",
            "election-safety",
            "sut",
        ],
        scenario: "crashes",
        max_seeds: 50,
        injection: InjectionPoint::Effects(skip_own_vote_sync),
    },
    InjectedBug {
        id: "entries-not-synced",
        description: "the log is fsynced only when the term or vote changes",
        origin: "raft-rs #128, #372",
        trigger: "the power fails",
        expected: &[
            "spec/sync-skipped",
            "durability",
            "log-persistence",
            "leader-completeness",
            "sut",
        ],
        scenario: "crashes",
        max_seeds: 5,
        injection: InjectionPoint::Filter(|| Box::<SyncsHardStateOnly>::default()),
    },
    InjectedBug {
        id: "apply-before-commit",
        description: "a follower treats every entry as committed as soon as it is appended",
        origin: "etcd raftexample before a31f9a8af (2016)",
        trigger: "a leader fails while it has uncommitted entries",
        expected: &[
            "spec/commit-unjustified",
            "commit-quorum",
            "state-machine-safety",
            "leader-completeness",
            "linearizable",
        ],
        scenario: "partitions",
        max_seeds: 5,
        injection: InjectionPoint::Input(|_, input| commit_on_append(input)),
    },
    InjectedBug {
        id: "single-voter-early-ack",
        description: "in a single-voter cluster, writes are acknowledged before they are fsynced",
        origin: "etcd #14370",
        trigger: "a single-node cluster loses power",
        expected: &["durability", "linearizable", "admin-responses"],
        scenario: "single-node",
        max_seeds: 50,
        injection: InjectionPoint::Effects(reply_before_disk),
    },
    InjectedBug {
        id: "blocked-ready-loop",
        description: "the node processes the Raft library's pending work (`Ready`) only when a client \
             request arrives",
        origin: "etcd raftexample before b7cf2385e",
        trigger: "there is no leader, or no client is sending requests",
        expected: &["liveness"],
        scenario: "steady",
        max_seeds: 5,
        injection: InjectionPoint::Filter(|| Box::<FlushesOnlyOnRequest>::default()),
    },
];

/// Moves the effects that match `is_early` ahead of the first disk effect.
pub(crate) fn move_before_disk(
    effects: &mut Vec<NodeEffect>,
    is_early: impl Fn(&NodeEffect) -> bool,
) {
    if let Some(first) = effects.iter().position(NodeEffect::is_disk_effect) {
        let (early, late): (Vec<_>, Vec<_>) = effects.drain(first..).partition(is_early);
        effects.extend(early);
        effects.extend(late);
    }
}

/// Moves messages of the given kinds ahead of all disk effects.
fn send_before_disk(kinds: &[MessageKind], effects: &mut Vec<NodeEffect>) {
    move_before_disk(effects, |effect| match effect {
        NodeEffect::Send { message, .. } => kinds.contains(&RaftNode::summary(message).kind),
        _ => false,
    });
}

fn is_sync(effect: &NodeEffect) -> bool {
    matches!(effect, NodeEffect::Sync { .. } | NodeEffect::SyncDir { .. })
}

/// Raises the commit index of an incoming append to cover all of its entries.
fn commit_on_append(input: &mut NodeInput) {
    if let NodeInput::Message { message, .. } = input
        && message.get_msg_type() == MessageType::MsgAppend
        && let Some(last) = message.entries.last().map(|entry| entry.index)
    {
        message.commit = last.max(message.commit);
    }
}

/// Removes the fsyncs of WAL files.
fn remove_wal_syncs(effects: &mut Vec<NodeEffect>) {
    effects.retain(|effect| match effect {
        NodeEffect::Sync { path } => !path.starts_with("wal/"),
        _ => true,
    });
}

/// Enables asynchronous persistence, and reports each write as complete as soon as it is submitted.
#[derive(Default)]
struct EarlyCompletion {
    /// The token of the last asynchronous write that was reported to the node as complete.
    last: u64,
}

impl EffectFilter for EarlyCompletion {
    fn misconfigure(&self, config: &mut Config) {
        config.async_persist = true;
    }

    fn flush(&mut self, node: &mut RaftNode, now: Nanos, effects: &Effects) {
        node.flush(now, effects);
        while let Some(token) = last_submission(effects)
            && token > self.last
        {
            self.last = token;
            node.handle(now, NodeInput::Completed { token, failure: None }, effects);
            node.flush(now, effects);
        }
    }
}

/// Returns the token of the most recent `Submit` effect in the queue.
fn last_submission(effects: &Effects) -> Option<u64> {
    let mut last = None;
    effects.rewrite_from(0, |list| {
        last = list.iter().rev().find_map(|effect| match effect {
            NodeEffect::Submit { token, .. } => Some(*token),
            _ => None,
        });
        list
    });
    last
}

/// Skips the WAL fsync whenever the node votes for itself.
fn skip_own_vote_sync(node: &RaftNode, effects: &mut Vec<NodeEffect>) {
    let is_own_vote = |effect: &NodeEffect| match effect {
        NodeEffect::RaftEvent(RaftEvent::Vote { candidate, .. }) => *candidate == node.id(),
        _ => false,
    };
    if effects.iter().any(is_own_vote) {
        remove_wal_syncs(effects);
    }
}

/// A filter that skips the WAL fsync unless the term or the vote has changed.
#[derive(Default)]
struct SyncsHardStateOnly {
    synced: Option<(u64, NodeId)>,
}

impl EffectFilter for SyncsHardStateOnly {
    fn rewrite(&mut self, node: &RaftNode, effects: &mut Vec<NodeEffect>) {
        let status = node.raft_status();
        let state = (status.term, status.vote);
        if self.synced.replace(state) == Some(state) {
            remove_wal_syncs(effects);
        }
    }
}

/// Moves client replies ahead of disk writes when the node is the only voter.
fn reply_before_disk(node: &RaftNode, effects: &mut Vec<NodeEffect>) {
    let status = node.raft_status();
    if status.voters.len() == 1 && status.voters.contains(node.id()) && status.outgoing.is_empty() {
        move_before_disk(effects, |effect| matches!(effect, NodeEffect::Reply { .. }));
    }
}

/// A filter that lets the node process its Raft output only after it has received a client request.
#[derive(Default)]
struct FlushesOnlyOnRequest {
    has_request: bool,
}

impl EffectFilter for FlushesOnlyOnRequest {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        self.has_request |= matches!(input, NodeInput::Request { .. });
        node.handle(now, input, effects);
    }

    fn flush(&mut self, node: &mut RaftNode, now: Nanos, effects: &Effects) {
        if std::mem::take(&mut self.has_request) {
            node.flush(now, effects);
        }
    }
}
