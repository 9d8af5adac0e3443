//! Changes of the cluster: who its members are, and who leads it (*thesis §3.10, §4*).
//!
//! A library uses a configuration from the moment when its entry is in the log (*Raft §6*), or from when the
//! entry is applied. The adapter calls [`Replica::enter`] when its library does: before
//! [`Replica::commit`] in the first case, and after it in the second.

use squall_system::{
    ConfChange, Effects, EntryKind, Nanos, NodeId, NodeSet, Note, ReadPath, Refusal, Reply,
    RequestId, Response, Timer,
};

use super::{RaftState, Replica};

const TRANSFER: Timer = Timer("transfer");
/// After so long a transfer has failed.
const TRANSFER_NANOS: Nanos = 1_000_000_000;

/// The members of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Those who vote.
    pub voters: NodeSet,
    /// The voters of the configuration being left; empty unless joint.
    pub outgoing: NodeSet,
    /// Those who do not vote.
    pub learners: NodeSet,
}

impl Members {
    /// The members after `changes`.
    ///
    /// # Errors
    ///
    /// If one of them changes nothing, or if no voter remains.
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

/// What a node knows of its cluster, and who waits for a change of it.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub(super) members: Members,
    /// The entry that made them so; 0 for the founders.
    index: u64,
    /// The entry that made those in the snapshot.
    pub(super) in_snapshot: u64,
    /// A change that is committed, by the index of its entry.
    change: Option<(u64, RequestId)>,
    /// To whom the leadership goes, and since which term.
    transfer: Option<(NodeId, u64, RequestId)>,
}

impl Replica {
    /// The members that the library uses.
    #[must_use]
    pub fn members(&self) -> Members {
        self.cluster.members
    }

    /// The last entry up to `last` that changed the members; 0 for the founders.
    #[must_use]
    pub fn change_before(&self, last: u64) -> u64 {
        let log = &self.log[..(last - self.snapshot.index) as usize];
        let place = log.iter().rposition(|entry| entry.kind == EntryKind::Conf);
        place.map_or(self.cluster.in_snapshot, |place| self.snapshot.index + 1 + place as u64)
    }

    /// The library uses the members that the entry at `index` made.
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

    /// The change at `index`, for which a request waits, is committed. It is answered when it is in force,
    /// and no longer as a joint configuration.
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

    /// The library is about to hand the leadership over. The request is answered when another node leads.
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

    /// Whether a timer is the replica's own, which it has then dealt with.
    pub fn takes_timer<M>(&mut self, timer: Timer, effects: &Effects<M>) -> bool {
        if timer == TRANSFER {
            self.end_transfer(false, effects);
        }
        timer == TRANSFER
    }

    /// The role, the term or the leader has changed.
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
