//! The checker's model of a node: its log, term, role and other state, reconstructed from its Raft
//! events.
//!
//! All invariants share this model, so that subtle updates, such as a snapshot replacing the whole
//! log, are implemented only once.

use squall_system::{NodeId, NodeSet, Note, Role, View};

use crate::configuration::Configuration;
use crate::findings::NodeNote;
use crate::log_view::LogView;

/// The sequence number of the event that last set each part of a node's state, or of its start
/// event if none has. Violations cite these as evidence.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Events {
    pub(crate) role: u64,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
    pub(crate) snapshot: u64,
    pub(crate) configuration: u64,
    /// `None` if the node has never started.
    pub(crate) durable: Option<u64>,
}

impl Events {
    fn observe(&mut self, event: NodeNote<'_>, recovers: bool) {
        let seq = event.seq;
        match event.note {
            Note::Recovered { .. } | Note::SnapshotInstalled { .. } => {
                (self.commit, self.applied, self.snapshot) = (seq, seq, seq);
                self.durable = Some(seq);
            }
            Note::Persisted { .. } | Note::Truncate { .. } => self.durable = Some(seq),
            Note::Append { .. } if recovers => self.durable = Some(seq),
            Note::Role { .. } => self.role = seq,
            Note::Commit { .. } => self.commit = seq,
            Note::Conf { .. } => self.configuration = seq,
            Note::Apply { .. } => self.applied = seq,
            Note::SnapshotTaken { .. } => self.snapshot = seq,
            _ => {}
        }
    }
}

/// The state of one node, according to its Raft events.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replica {
    /// The in-memory log.
    pub(crate) log: LogView,
    /// The log of the previous incarnation. It is kept from a restart until recovery is complete.
    pub(crate) last_life: LogView,
    pub(crate) term: u64,
    /// The candidate that the node voted for in `term`, or 0.
    vote: NodeId,
    /// The leader that the node knows of, or 0.
    leader: NodeId,
    pub(crate) role: Role,
    /// Whether the node is running.
    pub(crate) live: bool,
    /// The last index that was applied or restored from a snapshot.
    pub(crate) applied: u64,
    /// The digest of the state machine at `applied`, or 0 if none was reported.
    pub(crate) state: u64,
    pub(crate) commit: u64,
    /// The last index included in the node's latest snapshot.
    pub(crate) snapshot: u64,
    /// The node's configuration, or `None` until it reports one in this incarnation.
    pub(crate) configuration: Option<Configuration>,
    /// The last index of the current log that is durable. Entries that were truncated or replaced
    /// by a snapshot don't count, even if they are still on disk. The value survives a crash.
    pub(crate) durable: u64,
    /// Whether the node has ever reported an append. The next two fields are the same for persisted
    /// state and commits.
    pub(crate) tells_log: bool,
    pub(crate) tells_durable: bool,
    pub(crate) tells_commit: bool,
    /// Whether the node is still reporting the entries that it recovered.
    pub(crate) recovers: bool,
    /// Whether the node has reported `Recovered` in this incarnation.
    pub(crate) recovered: bool,
    /// Whether the node had any log entries, commits or applied state in an earlier incarnation.
    pub(crate) has_past: bool,
    /// The events that established the current state.
    pub(crate) since: Events,
}

impl Replica {
    /// Begins a new incarnation at the event `seq`, discarding all volatile state.
    pub(crate) fn start(&mut self, seq: u64) {
        // An interrupted recovery reported only part of the log, so keep the log from before it.
        let is_whole = !self.recovers && !self.log.is_blank();
        let old = if is_whole { &mut self.log } else { &mut self.last_life };
        let durable = self.since.durable.or(Some(seq));
        *self = Replica {
            live: true,
            since: Events {
                role: seq,
                commit: seq,
                applied: seq,
                snapshot: seq,
                configuration: seq,
                durable,
            },
            last_life: std::mem::take(old),
            log: LogView::new(seq),
            durable: self.durable,
            has_past: self.has_past || self.has_progress(),
            tells_log: self.tells_log,
            tells_durable: self.tells_durable,
            tells_commit: self.tells_commit,
            ..Replica::default()
        };
    }

    /// Returns `true` if the node has reported any log entries, commits or applied state in this
    /// incarnation.
    pub(crate) fn has_progress(&self) -> bool {
        !self.log.is_blank() || self.commit > 0 || self.applied > 0
    }

    /// Marks the node as down.
    pub(crate) fn stop(&mut self) {
        self.live = false;
    }

    /// Returns the node's status. The state digest is 0 if the node has never reported one.
    pub(crate) fn view(&self) -> View {
        let (voters, outgoing, learners) = match self.configuration {
            Some(configuration) => {
                (configuration.voters, configuration.outgoing, configuration.learners)
            }
            None => (NodeSet::EMPTY, NodeSet::EMPTY, NodeSet::EMPTY),
        };
        View {
            role: self.role,
            term: self.term,
            vote: self.vote,
            leader: self.leader,
            commit: self.commit,
            applied: self.applied,
            first_index: self.log.base_index() + 1,
            last_index: self.log.last_index(),
            digest: self.state,
            voters,
            outgoing,
            learners,
        }
    }

    /// Returns the log that is on disk up to [`Replica::durable`]. Between a restart and recovery,
    /// this is the log of the previous incarnation.
    pub(crate) fn log_on_disk(&self) -> &LogView {
        if self.log.is_blank() { &self.last_life } else { &self.log }
    }

    /// Returns `true` if `note` is the first event after the node's recovery events.
    pub(crate) fn has_recovered(&self, note: &Note) -> bool {
        self.recovers && !matches!(note, Note::Recovered { .. } | Note::Append { .. })
    }

    /// Advances to `term` if it is higher than the current one, which clears the vote.
    fn enter(&mut self, term: u64) {
        if term > self.term {
            (self.term, self.vote) = (term, 0);
        }
    }

    /// Updates the model with a Raft event from this node.
    pub(crate) fn observe(&mut self, event: NodeNote<'_>) {
        self.log.observe(event.seq, event.note);
        if self.has_recovered(event.note) {
            self.last_life = LogView::default();
        }
        let recovers = std::mem::take(&mut self.recovers);
        self.since.observe(event, recovers);
        match *event.note {
            Note::Recovered {
                term,
                vote,
                commit,
                first_index,
                snapshot_index,
                snapshot_digest,
                ..
            } => {
                (self.term, self.vote) = (term, vote);
                self.commit = commit;
                self.applied = snapshot_index;
                self.state = snapshot_digest;
                self.snapshot = snapshot_index;
                self.durable = snapshot_index.max(first_index.saturating_sub(1));
                (self.recovers, self.recovered) = (true, true);
            }
            Note::Append { index, .. } => {
                self.tells_log = true;
                if recovers {
                    self.durable = index;
                    self.recovers = true;
                }
            }
            Note::Truncate { from } => self.durable = self.durable.min(from.saturating_sub(1)),
            Note::Persisted { last_index, .. } => {
                self.durable = last_index;
                self.tells_durable = true;
            }
            Note::Role { role, term, leader } => {
                (self.role, self.leader) = (role, leader);
                self.enter(term);
            }
            Note::Vote { term, candidate } => {
                self.enter(term);
                self.vote = candidate;
            }
            Note::Commit { index } => {
                self.commit = self.commit.max(index);
                self.tells_commit = true;
            }
            Note::Conf { index, voters, outgoing, learners } => {
                self.configuration = Some(Configuration { index, voters, outgoing, learners });
            }
            Note::Apply { index, digest, .. } => {
                self.applied = index;
                self.state = digest;
            }
            Note::SnapshotInstalled { index, digest, .. } => {
                self.applied = index;
                self.state = digest;
                self.commit = self.commit.max(index);
                self.snapshot = index;
                self.durable = self.durable.min(index);
            }
            Note::SnapshotTaken { index, .. } => self.snapshot = self.snapshot.max(index),
            _ => {}
        }
    }
}
