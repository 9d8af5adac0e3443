//! Event reporting.

use raft::eraftpb::Entry;
use squall_system::{NodeId, Note, Role};

use crate::message;
use crate::raft_node::{Lifecycle, RaftNode};
use crate::store::Effects;

/// The state that has been reported as Raft events so far, used to report each change exactly once.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reported {
    pub(crate) role: (Role, u64, NodeId),
    pub(crate) vote: (u64, NodeId),
    pub(crate) commit: u64,
    pub(crate) last_index: u64,
}

impl RaftNode {
    /// Reports any change of role, term, leader or vote. Must be called after every call into the
    /// library, or an intermediate state could be missed.
    #[inline]
    pub(crate) fn observe(&mut self, effects: &Effects) {
        let raft = &self.raw.raft;
        if (self.role(), raft.term, raft.leader_id) != self.reported.role
            || (raft.term, raft.vote) != self.reported.vote
        {
            self.note_election(effects);
        }
    }

    #[cold]
    fn note_election(&mut self, effects: &Effects) {
        let role = (self.role(), self.raw.raft.term, self.raw.raft.leader_id);
        let raft = &self.raw.raft;
        let vote = (raft.term, raft.vote);
        if vote != self.reported.vote {
            let (term, candidate) = self.reported.vote;
            assert!(raft.term >= term, "the term fell from {term} to {}", raft.term);
            let is_first = raft.term > term || candidate == 0;
            assert!(is_first, "in term {term} n{candidate} had the vote, now n{}", raft.vote);
            self.reported.vote = vote;
            if raft.vote != 0 {
                effects.note(Note::Vote { term: raft.term, candidate: raft.vote });
            }
        }
        if role != self.reported.role {
            self.reported.role = role;
            let (role, term, leader) = role;
            let (leads, id) = (role == Role::Leader, self.id);
            assert!(leads == (leader == id), "n{id} is {role:?} in term {term}, n{leader} leads");
            assert!(!leads || raft.vote == id, "n{id} leads term {term}, its vote is for {vote:?}");
            effects.note(Note::Role { role, term, leader });
        }
    }

    /// Reports an increase of the commit index. Must be called after [`RaftNode::report_entries`],
    /// because the committed entries may be new.
    pub(crate) fn note_commit(&mut self, effects: &Effects) {
        let committed = self.raw.raft.raft_log.committed;
        let before = self.reported.commit;
        assert!(committed >= before, "the commit index fell from {before} to {committed}");
        if committed > self.reported.commit {
            self.reported.commit = committed;
            effects.note(Note::Commit { index: committed });
        }
    }

    /// Reports appended entries, preceded by a truncation if they overwrite existing ones.
    pub(crate) fn note_entries(&mut self, entries: &[Entry], effects: &Effects) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let Reported { commit, last_index: end, .. } = self.reported;
        assert!(first.index > commit, "entry {} replaces one up to commit {commit}", first.index);
        assert!(first.index <= end + 1, "entry {} leaves a gap after {end}", first.index);
        if first.index <= self.reported.last_index {
            self.unsaved.replace_from(first.index);
            effects.note(Note::Truncate { from: first.index });
        }
        entries.iter().for_each(|entry| effects.note(message::appended(entry)));
        self.reported.last_index = last.index;
    }

    /// Asserts that the library, the store, the state machine and the reported events agree. This
    /// holds at the end of every turn.
    pub(crate) fn assert_settled(&self) {
        let (log, store) = (&self.raw.raft.raft_log, self.raw.store());
        let (applied, committed, last) = (self.applied, log.committed, store.last_index());
        assert!(applied <= committed, "{applied} is applied, but only {committed} is committed");
        assert!(committed <= last, "{committed} is committed, but the log ends at {last}");
        let (taken, durable) = (log.applied, log.persisted);
        assert!(taken == applied, "{applied} is applied, the library counts {taken}");
        let is_saved = durable == last || !self.unsaved.is_empty();
        assert!(is_saved, "the log is saved up to {last}, the library counts {durable}");
        let Reported { commit, last_index, .. } = self.reported;
        assert!(commit == committed, "{committed} is committed, the notes say {commit}");
        assert!(last_index == last, "the log ends at {last}, the notes say {last_index}");
        let waiting = self.waiting.len() as u64;
        assert!(applied + waiting <= committed, "{waiting} entries wait after {applied}");
        let (noted, now) =
            ((self.reported.role.0, self.reported.vote), (self.role(), self.raw.raft.vote));
        assert!((noted.0, noted.1.1) == now, "role and vote are {now:?}, the notes say {noted:?}");
        let is_leaving = matches!(self.lifecycle, Lifecycle::Leaving { .. });
        assert!(!is_leaving || !self.conf.contains(self.id), "a member is about to leave");
        let next = self.proposals.first_appended();
        let is_answered = next.is_none_or(|index| index > applied);
        assert!(is_answered, "a request waits for entry {next:?}, but {applied} is applied");
        let is_awaited = self.joint.is_some();
        assert!(!is_awaited || self.conf.is_joint(), "a request waits for the end of no change");
    }
}
