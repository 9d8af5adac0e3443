//! Members that an operator forces, because a quorum of the others is gone for good (etcd
//! `--force-new-cluster`, hashicorp/raft `RecoverCluster`).
//!
//! The log still names the old members. Until it names the forced ones, votes and commits are counted
//! among the forced ones alone, and their leader proposes the changes that lead there, one by one.
//!
//! **What this may break:** every promise that needs a quorum. What only the others held is lost, and if
//! one of them still runs and reaches a majority of the old members, there are two clusters. So it is for one
//! start: a node that starts again before the log names the new members counts the old ones.
//!
//! **Not done here:** a cluster within a joint configuration cannot be forced; its log decides.

use raft::eraftpb::{ConfChangeV2, ConfState};
use squall_system::{ConfChange, NodeId, NodeSet, Transition};

use crate::conf::{ChangeContext, conf_change};
use crate::raft_node::RaftNode;

impl RaftNode {
    /// Counts votes and commits among the forced members, unless the log already names just them.
    pub(crate) fn force_members(&mut self) {
        let forced = self.config.forced_members;
        if forced.is_empty() {
            return;
        }
        if self.conf.is_joint() || self.conf.voters == forced && self.conf.learners.is_empty() {
            self.config.forced_members = NodeSet::EMPTY;
            return;
        }
        self.count_among(forced, NodeSet::EMPTY);
    }

    /// Lets the library see the members that the log names, so that it can change them.
    pub(crate) fn count_as_logged(&mut self) {
        if !self.config.forced_members.is_empty() {
            self.count_among(self.conf.voters, self.conf.learners);
        }
    }

    /// A leader of forced members brings the log one step closer to them.
    pub(crate) fn log_forced_members(&mut self) {
        let forced = self.config.forced_members;
        if forced.is_empty() || !self.leads() || self.raw.raft.has_pending_conf() {
            return;
        }
        let members = self.conf.voters.union(self.conf.learners);
        let newcomers = forced.difference(self.conf.voters).iter().map(ConfChange::AddVoter);
        let others = members.difference(forced).iter().map(ConfChange::Remove);
        let change = newcomers.chain(others).next().expect("the log names other members");
        let (voters, learners) = (self.conf.voters, self.conf.learners);
        let context = ChangeContext { id: self.proposals.next_id(), voters, learners };
        // One that is refused is proposed again with the next tick.
        let _ = self
            .raw
            .propose_conf_change(context.encode(), conf_change(&[change], Transition::Auto));
    }

    /// Changes whom the library counts, step by step; the log does not change.
    fn count_among(&mut self, voters: NodeSet, learners: NodeSet) {
        let now: &ConfState = &self.raw.raft.prs().conf().to_conf_state();
        assert!(voters.intersection(learners).is_empty(), "{voters} vote, and {learners} learn");
        let set = |ids: &[NodeId]| ids.iter().copied().collect::<NodeSet>();
        let (old_voters, old_learners) = (set(&now.voters), set(&now.learners));
        let new = voters.difference(old_voters).iter().map(ConfChange::AddVoter);
        let taught = learners.difference(old_learners).iter().map(ConfChange::AddLearner);
        let gone = old_voters.union(old_learners).difference(voters.union(learners));
        for step in new.chain(taught).chain(gone.iter().map(ConfChange::Remove)) {
            let change: ConfChangeV2 = conf_change(&[step], Transition::Auto);
            self.raw.apply_conf_change(&change).expect("a voter remains after each step");
        }
    }
}
