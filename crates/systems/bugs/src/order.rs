//! Bugs in the order of writes, fsyncs, messages and replies. Raft requires persistent state to be
//! "updated on stable storage before responding to RPCs" (*Raft, figure 2*).

use raft::eraftpb::MessageType;
use squall_system::{Boot, Halt, MessageKind, Nanos, NodeId, Note, System};

use crate::Plant;
use crate::planted::{Effect, Effects, Filter, Input};
use squall::InjectedBug;
use squall_node::{Config, RaftNode};

/// The messages that must wait until the term and vote are durable.
const VOTES: &[MessageKind] = &[MessageKind::Vote, MessageKind::VoteResponse];
const APPENDS: &[MessageKind] = &[MessageKind::AppendResponse];

pub(crate) static FLAWS: &[InjectedBug<Plant>] = &[
    InjectedBug {
        id: "send-before-persist",
        about: "messages leave before the state that they promise is durable",
        origin: "Raft's first rule; raft-rs has persisted_messages for it",
        trigger: "power is lost between a message and its sync",
        expected: &["commit-quorum", "durability", "vote-kept", "log-kept", "election-safety"],
        scenario: "crashes",
        max_seeds: 5,
        injection: Plant::Effects(|_, effects| send_first(&MessageKind::ALL, effects)),
    },
    InjectedBug {
        id: "send-before-persist-votes",
        about: "votes leave before they are durable",
        origin: "Raft's first rule, for votes alone; Raft figure 2, RequestVote",
        trigger: "power is lost between a vote and its sync, and the node votes again",
        expected: &["vote-kept", "election-safety", "leader-completeness"],
        scenario: "crashes",
        max_seeds: 100,
        injection: Plant::Effects(|_, effects| send_first(VOTES, effects)),
    },
    InjectedBug {
        id: "send-before-persist-appends",
        about: "entries are acknowledged to the leader before they are durable",
        origin: "Raft's first rule, for entries alone; Raft figure 2, AppendEntries",
        trigger: "power is lost between the acknowledgement and its sync",
        expected: &["commit-quorum", "durability", "log-kept", "leader-completeness"],
        scenario: "crashes",
        max_seeds: 5,
        injection: Plant::Effects(|_, effects| send_first(APPENDS, effects)),
    },
    InjectedBug {
        id: "send-before-completion",
        about: "with `async-persist`, a write counts as durable when it is handed to the disk",
        origin: "a trap of asynchronous storage: etcd's AsyncStorageWrites, on_persist_ready of \
                 raft-rs",
        trigger: "power is lost between a submission and its end",
        expected: &["commit-quorum", "durability", "vote-kept", "log-kept", "election-safety"],
        scenario: "crashes",
        max_seeds: 5,
        injection: Plant::Filter(|| Box::<EarlyCompletion>::default()),
    },
    InjectedBug {
        id: "no-fsync",
        about: "no file is ever synced",
        origin: "raft-java never syncs its log",
        trigger: "power is lost",
        expected: &["durability", "vote-kept", "log-kept", "election-safety", "sut"],
        scenario: "crashes",
        max_seeds: 5,
        injection: Plant::Effects(|_, effects| effects.retain(|effect| !is_sync(effect))),
    },
    InjectedBug {
        id: "vote-not-persisted",
        about: "a candidate does not sync its new term and the vote for itself",
        origin: "raft-java #57",
        trigger: "a candidate loses power, restarts and votes for another node",
        expected: &["vote-kept", "term-monotonic", "election-safety", "sut"],
        scenario: "crashes",
        max_seeds: 50,
        injection: Plant::Filter(|| Box::<OwnVote>::default()),
    },
    InjectedBug {
        id: "entries-not-synced",
        about: "the log is synced only when the term or the vote changes",
        origin: "raft-rs #128, #372",
        trigger: "power is lost",
        expected: &["durability", "log-kept", "leader-completeness", "sut"],
        scenario: "crashes",
        max_seeds: 5,
        injection: Plant::Filter(|| Box::<HardStateOnly>::default()),
    },
    InjectedBug {
        id: "apply-before-commit",
        about: "a follower commits every entry as soon as it appends it",
        origin: "etcd raftexample before a31f9a8af (2016)",
        trigger: "a leader fails and leaves entries that were not committed",
        expected: &["commit-quorum", "state-machine-safety", "leader-completeness", "linearizable"],
        scenario: "partitions",
        max_seeds: 5,
        injection: Plant::Input(|_, input| commit_at_once(input)),
    },
    InjectedBug {
        id: "single-voter-early-ack",
        about: "the only voter of a cluster acknowledges writes before it syncs them",
        origin: "etcd #14370",
        trigger: "a cluster of one loses power",
        expected: &["durability", "linearizable", "admin-answers"],
        scenario: "single-node",
        max_seeds: 50,
        injection: Plant::Filter(|| Box::<EarlyAnswers>::default()),
    },
    InjectedBug {
        id: "blocked-ready-loop",
        about: "a node does not process what the Raft library has ready until a client sends a \
                request",
        origin: "etcd raftexample before b7cf2385e",
        trigger: "there is no leader, or no client sends a request",
        expected: &["liveness"],
        scenario: "steady",
        max_seeds: 5,
        injection: Plant::Filter(|| Box::<AwaitsRequest>::default()),
    },
];

/// Moves the effects that match `is_early` ahead of the first disk effect.
pub(crate) fn move_first(effects: &mut Vec<Effect>, is_early: impl Fn(&Effect) -> bool) {
    if let Some(first) = effects.iter().position(Effect::is_disk) {
        let (early, late): (Vec<_>, Vec<_>) = effects.drain(first..).partition(is_early);
        effects.extend(early);
        effects.extend(late);
    }
}

/// Moves messages of the given kinds ahead of all disk effects.
fn send_first(kinds: &[MessageKind], effects: &mut Vec<Effect>) {
    move_first(effects, |effect| match effect {
        Effect::Send { message, .. } => kinds.contains(&RaftNode::summary(message).kind),
        _ => false,
    });
}

fn is_sync(effect: &Effect) -> bool {
    matches!(effect, Effect::Sync { .. } | Effect::SyncDir { .. })
}

/// Raises the commit index of an incoming append to cover all of its entries.
fn commit_at_once(input: &mut Input) {
    if let Input::Message { message, .. } = input
        && message.get_msg_type() == MessageType::MsgAppend
        && let Some(last) = message.entries.last().map(|entry| entry.index)
    {
        message.commit = last.max(message.commit);
    }
}

/// Removes the fsyncs of WAL files.
fn without_log_syncs(effects: &mut Vec<Effect>) {
    effects.retain(|effect| match effect {
        Effect::Sync { path } => !path.starts_with("wal/"),
        _ => true,
    });
}

/// Enables asynchronous persistence, and reports each write as complete as soon as it is submitted.
#[derive(Default)]
struct EarlyCompletion {
    /// The token of the last submission that was reported as complete.
    last: u64,
}

impl Filter for EarlyCompletion {
    fn boot(&mut self, config: &Config, boot: Boot, effects: &Effects) -> Result<RaftNode, Halt> {
        RaftNode::boot(&Config { async_persist: true, ..*config }, boot, effects)
    }

    fn flush(&mut self, node: &mut RaftNode, now: Nanos, effects: &Effects) {
        node.flush(now, effects);
        while let Some(token) = last_submission(effects).filter(|token| *token > self.last) {
            self.last = token;
            node.handle(now, Input::Completed { token, failure: None }, effects);
            node.flush(now, effects);
        }
    }
}

/// Returns the token of the most recent `Submit` effect in the queue.
fn last_submission(effects: &Effects) -> Option<u64> {
    let mut last = None;
    effects.rewrite(0, |list| {
        last = list.iter().rev().find_map(|effect| match effect {
            Effect::Submit { token, .. } => Some(*token),
            _ => None,
        });
        list
    });
    last
}

/// Skips the WAL fsync in any step in which the node votes for itself.
#[derive(Default)]
struct OwnVote {
    id: NodeId,
}

impl Filter for OwnVote {
    fn boot(&mut self, config: &Config, boot: Boot, effects: &Effects) -> Result<RaftNode, Halt> {
        self.id = boot.id;
        RaftNode::boot(config, boot, effects)
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<Effect>) {
        let is_own_vote = |effect: &Effect| match effect {
            Effect::Note(Note::Vote { candidate, .. }) => *candidate == self.id,
            _ => false,
        };
        if effects.iter().any(is_own_vote) {
            without_log_syncs(effects);
        }
    }
}

/// Skips the WAL fsync in any step that changes neither the term nor the vote.
#[derive(Default)]
struct HardStateOnly {
    synced: Option<(u64, NodeId)>,
}

impl Filter for HardStateOnly {
    fn rewrite(&mut self, node: &RaftNode, effects: &mut Vec<Effect>) {
        let view = node.view();
        let state = (view.term, view.vote);
        if self.synced.replace(state) == Some(state) {
            without_log_syncs(effects);
        }
    }
}

/// Moves client replies ahead of disk writes when the node is the only voter.
#[derive(Default)]
struct EarlyAnswers {
    id: NodeId,
}

impl Filter for EarlyAnswers {
    fn boot(&mut self, config: &Config, boot: Boot, effects: &Effects) -> Result<RaftNode, Halt> {
        self.id = boot.id;
        RaftNode::boot(config, boot, effects)
    }

    fn rewrite(&mut self, node: &RaftNode, effects: &mut Vec<Effect>) {
        let view = node.view();
        if view.voters.len() == 1 && view.voters.contains(self.id) && view.outgoing.is_empty() {
            move_first(effects, |effect| matches!(effect, Effect::Reply { .. }));
        }
    }
}

/// Flushes the node only in steps that include a client request.
#[derive(Default)]
struct AwaitsRequest {
    has_request: bool,
}

impl Filter for AwaitsRequest {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: Input, effects: &Effects) {
        self.has_request |= matches!(input, Input::Request { .. });
        node.handle(now, input, effects);
    }

    fn flush(&mut self, node: &mut RaftNode, now: Nanos, effects: &Effects) {
        if std::mem::take(&mut self.has_request) {
            node.flush(now, effects);
        }
    }
}
