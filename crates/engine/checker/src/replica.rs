//! What a node has reported of itself, folded: its log, term, role, and whether it runs.

use squall_system::{NodeId, NodeSet, Note, Role, View};

use crate::configuration::Configuration;
use crate::findings::NodeNote;
use crate::log_view::LogView;

/// The events since which a node has the role, the indexes and the configuration that it has: its
/// start, or those that reported them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Events {
    pub(crate) role: u64,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
    pub(crate) snapshot: u64,
    pub(crate) configuration: u64,
    /// `None` if it never started.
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

/// What a node has reported of itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replica {
    /// Its log, in memory.
    pub(crate) log: LogView,
    /// Its log when its last life ended, from a start until it has recovered.
    pub(crate) last_life: LogView,
    /// Its term.
    pub(crate) term: u64,
    /// The candidate that it voted for in that term; 0 for none.
    vote: NodeId,
    /// The leader that it knows; 0 for none.
    leader: NodeId,
    /// Its role.
    pub(crate) role: Role,
    /// Whether it runs.
    pub(crate) live: bool,
    /// The last index that it applied, or that its snapshot holds.
    pub(crate) applied: u64,
    /// The hash of its state there; 0 if it never reported one.
    pub(crate) state: u64,
    /// Its commit index.
    pub(crate) commit: u64,
    /// The last index that its newest snapshot holds.
    pub(crate) snapshot: u64,
    /// The configuration that it is in; `None` until it reports one in this life.
    pub(crate) configuration: Option<Configuration>,
    /// The last index of its log that is durable, of the log as it is: what was cut off or
    /// replaced by a snapshot does not count, though the disk may still hold it. Outlives the
    /// process.
    pub(crate) durable: u64,
    /// Whether it ever reported an entry, what is durable, and what is committed.
    pub(crate) tells_log: bool,
    pub(crate) tells_durable: bool,
    pub(crate) tells_commit: bool,
    /// Whether it still reports what it recovered.
    pub(crate) recovers: bool,
    /// Whether it has reported that, in this life.
    pub(crate) recovered: bool,
    /// Whether it reported how far it was in an earlier life.
    pub(crate) has_past: bool,
    /// Since when it is as it is.
    pub(crate) since: Events,
}

impl Replica {
    /// The node starts in the event `seq`: nothing is known of it until it has recovered.
    pub(crate) fn start(&mut self, seq: u64) {
        // A recovery that was cut short reported only a part of the log.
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

    /// Whether it has reported how far it is, in this life.
    pub(crate) fn has_progress(&self) -> bool {
        !self.log.is_blank() || self.commit > 0 || self.applied > 0
    }

    /// The node is no more.
    pub(crate) fn stop(&mut self) {
        self.live = false;
    }

    /// The node's view of itself, as far as its notes report it. The hash of its state is 0 if it
    /// never reported one.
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

    /// The log that its disk holds up to [`Replica::durable`]: while it is down, that of its last
    /// life.
    pub(crate) fn log_on_disk(&self) -> &LogView {
        if self.log.is_blank() { &self.last_life } else { &self.log }
    }

    /// Whether `note` is the first one after those that report what the node recovered.
    pub(crate) fn has_recovered(&self, note: &Note) -> bool {
        self.recovers && !matches!(note, Note::Recovered { .. } | Note::Append { .. })
    }

    /// The node is in a term: its vote in an older one is no more.
    fn enter(&mut self, term: u64) {
        if term > self.term {
            (self.term, self.vote) = (term, 0);
        }
    }

    /// Takes in a note.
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
