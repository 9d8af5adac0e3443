//! Changes that an administrator asks for: of the members, and of the leader.

use squall_system::{
    ConfChange, NodeId, NodeSet, Note, Refusal, Reply, RequestId, Response, Transition,
};

use crate::conf::{ChangeContext, conf_change};
use crate::raft_node::RaftNode;
use crate::request::ok;
use crate::store::Effects;
use crate::transfer::Transfer;
use squall_kit::command::ProposalId;

impl RaftNode {
    pub(crate) fn reconfigure(
        &mut self,
        request: RequestId,
        changes: &[ConfChange],
        transition: Transition,
        effects: &Effects,
    ) -> Result<(), Refusal> {
        if !self.leads() {
            return Err(self.not_leader());
        }
        if self.change_is_pending() {
            return Err(Refusal::ChangePending);
        }
        self.conf.check(changes)?;
        let id = self.proposals.next_id();
        let context = self.change_context(id);
        debug_assert!(
            ChangeContext::decode(&context.encode().into()) == Some(context),
            "{context:?} is another context when it is read"
        );
        let change = conf_change(changes, transition);
        if self.raw.propose_conf_change(context.encode(), change).is_err() {
            return Err(Refusal::Dropped);
        }
        effects.note(Note::Proposed { request, forwarded: false });
        let index = self.raw.raft.raft_log.last_index();
        let pending = self.raw.raft.pending_conf_index;
        assert!(pending == index, "the change at {index} is not pending, but that at {pending}");
        self.proposals.wait(id, request, index, self.proposal_deadline());
        Ok(())
    }

    /// Whether a change must wait for another one.
    fn change_is_pending(&mut self) -> bool {
        let raft = &mut self.raw.raft;
        if self.config.semantics.overlapping_changes {
            raft.pending_conf_index = 0;
        }
        raft.has_pending_conf() || self.conf.is_joint() || self.joint.is_some() || self.is_forcing()
    }

    fn change_context(&self, id: ProposalId) -> ChangeContext {
        let is_complete = !self.config.semantics.bare_changes;
        let included = |set| if is_complete { set } else { NodeSet::EMPTY };
        let (voters, learners) = (included(self.conf.voters), included(self.conf.learners));
        ChangeContext { id, voters, learners }
    }

    pub(crate) fn transfer(
        &mut self,
        request: RequestId,
        to: NodeId,
        effects: &Effects,
    ) -> Result<(), Refusal> {
        if !self.leads() {
            return Err(self.not_leader());
        }
        if self.transfer.is_some() {
            return Err(Refusal::ChangePending);
        }
        if !self.conf.voters.contains(to) {
            return Err(Refusal::InvalidChange);
        }
        if to == self.id {
            effects.reply(request, ok(Response::Changed, 0));
            return Ok(());
        }
        let term = self.raw.raft.term;
        let deadline = self.ticks + 2 * u64::from(self.config.election_ticks);
        self.transfer = Some(Transfer { request, to, term, deadline });
        self.lease.bar(term);
        effects.note(Note::Transfer { to });
        self.raw.transfer_leader(to);
        Ok(())
    }

    /// The voter that a leader should hand over to before it stops: among `candidates`, the one with the
    /// longest log. `None` if this node does not lead, or there is no such voter.
    #[must_use]
    pub fn successor(&self, candidates: squall_system::NodeSet) -> Option<NodeId> {
        let others = self.conf.voters.intersection(candidates).iter().filter(|&id| id != self.id);
        let matched = |id: &NodeId| self.raw.raft.prs().get(*id).map(|progress| progress.matched);
        others.max_by_key(matched).filter(|_| self.leads())
    }

    /// Answers a transfer that has ended, one way or the other.
    pub(crate) fn settle_transfer(&mut self, effects: &Effects) {
        let Some(transfer) = self.transfer else { return };
        let raft = &self.raw.raft;
        let Some(moved) = transfer.outcome(raft.term, raft.leader_id, self.ticks) else { return };
        self.transfer = None;
        let (id, to) = (self.id, transfer.to);
        assert!(!moved || !self.leads(), "n{id} leads, although its leadership moved to n{to}");
        effects.note(Note::TransferEnded { to: transfer.to, moved });
        let failed = Reply::Failed(Refusal::TransferFailed);
        effects.reply(transfer.request, if moved { ok(Response::Changed, 0) } else { failed });
    }
}
