//! Membership changes and leadership transfer.

use squall_system::{
    ConfChange, Effects, EntryKind, Nanos, NodeId, NodeSet, Note, ReadPath, Refusal, Reply,
    RequestId, Response, Timer,
};

use super::{RaftState, Replica};

const TRANSFER: Timer = Timer("transfer");
const TRANSFER_NANOS: Nanos = 1_000_000_000;

/// A cluster configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The voting members.
    pub voters: NodeSet,
    /// The previous voters during joint consensus; empty otherwise.
    pub outgoing: NodeSet,
    /// The non-voting members.
    pub learners: NodeSet,
}

impl Members {
    /// Returns the configuration that results from applying `changes`.
    ///
    /// # Errors
    ///
    /// Returns [`Refusal::InvalidChange`] if any change has no effect, or if no voters would
    /// remain.
    pub fn after(mut self, changes: &[ConfChange]) -> Result<Members, Refusal> {
        for change in changes {
            let before = self;
            self.voters.remove(change.node());
            self.learners.remove(change.node());
            match *change {
                ConfChange::AddVoter(id) => self.voters.insert(id),
                ConfChange::AddLearner(id) => self.learners.insert(id),
                ConfChange::Remove(_) => {}
            }
            if self == before {
                return Err(Refusal::InvalidChange);
            }
        }
        if self.voters.is_empty() { Err(Refusal::InvalidChange) } else { Ok(self) }
    }
}

/// The current configuration and the pending administrative requests.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub(super) members: Members,
    /// The index of the entry that introduced `members`, or 0 for the initial configuration.
    index: u64,
    /// The index of the entry that introduced the snapshot's configuration.
    pub(super) in_snapshot: u64,
    /// The index and request of a membership change that is committed but not yet acknowledged.
    change: Option<(u64, RequestId)>,
    /// The target, starting term and request of a pending leadership transfer.
    transfer: Option<(NodeId, u64, RequestId)>,
}

impl Replica {
    /// Returns the configuration that the library is currently using.
    #[must_use]
    pub fn members(&self) -> Members {
        self.cluster.members
    }

    /// Returns the index of the last configuration entry at or before `last`, or 0 if there is
    /// none.
    #[must_use]
    pub fn change_before(&self, last: u64) -> u64 {
        let log = &self.log[..(last - self.snapshot.index) as usize];
        let place = log.iter().rposition(|entry| entry.kind == EntryKind::Conf);
        place.map_or(self.cluster.in_snapshot, |place| self.snapshot.index + 1 + place as u64)
    }

    /// Records that the library switched to the configuration introduced by the entry at `index`.
    pub fn enter<M>(&mut self, index: u64, members: Members, effects: &Effects<M>) {
        if (index, members) != (self.cluster.index, self.cluster.members) {
            (self.cluster.index, self.cluster.members) = (index, members);
            self.note_members(effects);
            self.answer_change(effects);
        }
    }

    pub(super) fn note_members<M>(&self, effects: &Effects<M>) {
        let Members { voters, outgoing, learners } = self.cluster.members;
        if !voters.is_empty() {
            effects.note(Note::Conf { index: self.cluster.index, voters, outgoing, learners });
        }
    }

    /// Records that the membership change for `request` committed at `index`. The reply is sent
    /// once the final, non-joint configuration is applied.
    pub(super) fn changed(&mut self, index: u64, request: RequestId) {
        self.cluster.change = Some((index, request));
    }

    pub(super) fn answer_change<M>(&mut self, effects: &Effects<M>) {
        let Cluster { members, index, change, .. } = &mut self.cluster;
        let is_done = |(at, _): &mut (u64, RequestId)| {
            members.outgoing.is_empty() && (*at..=self.applied).contains(index)
        };
        if let Some((index, request)) = change.take_if(is_done) {
            effects.reply(request, done(index));
        }
    }

    /// Records the start of a leadership transfer. Replies to `request` when a leader of a later
    /// term is known, or after a timeout of one second.
    pub fn transfer<M>(&mut self, to: NodeId, request: RequestId, effects: &Effects<M>) {
        if to == self.id {
            return effects.reply(request, done(0));
        }
        if self.cluster.transfer.is_some() {
            return effects.reply(request, Reply::Failed(Refusal::ChangePending));
        }
        effects.note(Note::Transfer { to });
        effects.set_timer(TRANSFER, TRANSFER_NANOS, false);
        self.cluster.transfer = Some((to, self.raft_state.term, request));
    }

    /// Handles `timer` if it belongs to the replica. Returns false if the adapter must handle it.
    pub fn takes_timer<M>(&mut self, timer: Timer, effects: &Effects<M>) -> bool {
        if timer == TRANSFER {
            self.end_transfer(false, effects);
        }
        timer == TRANSFER
    }

    /// Resolves the pending administrative requests after a change of role, term or leader.
    pub(super) fn settle_changes<M>(&mut self, now: RaftState, effects: &Effects<M>) {
        if let Some((_, request)) = self.cluster.change.take() {
            effects.reply(request, Reply::Unknown("the node no longer leads"));
        }
        if let Some((to, term, _)) = self.cluster.transfer
            && now.term > term
            && now.leader != 0
        {
            self.end_transfer(now.leader == to, effects);
        }
    }

    fn end_transfer<M>(&mut self, moved: bool, effects: &Effects<M>) {
        let Some((to, _, request)) = self.cluster.transfer.take() else { return };
        effects.note(Note::TransferEnded { to, moved });
        let failed = Reply::Failed(Refusal::TransferFailed);
        effects.reply(request, if moved { done(0) } else { failed });
    }
}

fn done(index: u64) -> Reply {
    Reply::Ok { response: Response::Changed, index, path: ReadPath::Log }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_must_change_something_and_leave_a_voter() {
        let set = |ids: &[NodeId]| ids.iter().copied().collect::<NodeSet>();
        let now = Members { voters: set(&[1, 2]), learners: set(&[3]), ..Members::default() };
        let next = now.after(&[ConfChange::AddVoter(3), ConfChange::AddLearner(1)]);
        let expected = Members { voters: set(&[2, 3]), learners: set(&[1]), ..now };
        assert_eq!(next, Ok(expected));
        for change in [ConfChange::AddVoter(1), ConfChange::AddLearner(3), ConfChange::Remove(4)] {
            assert_eq!(now.after(&[change]), Err(Refusal::InvalidChange), "{change:?}");
        }
        let all = [ConfChange::Remove(1), ConfChange::Remove(2)];
        assert_eq!(now.after(&all), Err(Refusal::InvalidChange));
    }
}
