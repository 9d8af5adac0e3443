//! Disaster recovery: forcing a new membership after a quorum is permanently lost. Compare etcd's
//! `--force-new-cluster` and hashicorp/raft's `RecoverCluster`.
//!
//! The log still contains the old configuration. Until it catches up, quorums are computed over the
//! forced members only, and their leader proposes the necessary membership changes one at a time.
//!
//! This gives up Raft's guarantees. Entries that only the other nodes had are lost, and if a
//! majority of the old members is still running, the cluster splits in two. The override therefore
//! lasts for one start only: a node that restarts before the log has caught up reverts to the old
//! configuration.
//!
//! A cluster in a joint configuration cannot be forced; the override is ignored.

use raft::eraftpb::{ConfChangeV2, ConfState};
use squall_system::{ConfChange, NodeId, NodeSet, Transition};

use super::RaftNode;
use crate::conf::{ChangeContext, conf_change};

impl RaftNode {
    /// Makes the library compute quorums over the forced members. Clears the override once the log
    /// matches it, or if the configuration is joint.
    pub(super) fn force_members(&mut self) {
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

    /// Temporarily restores the log's configuration in the library, so that a committed change can
    /// be applied to it.
    pub(super) fn count_as_logged(&mut self) {
        if !self.config.forced_members.is_empty() {
            self.count_among(self.conf.voters, self.conf.learners);
        }
    }

    /// On the leader, proposes the next change that moves the log toward the forced membership.
    pub(super) fn log_forced_members(&mut self) {
        let forced = self.config.forced_members;
        if forced.is_empty() || !self.leads() || self.raw.raft.has_pending_conf() {
            return;
        }
        let members = self.conf.voters.union(self.conf.learners);
        let newcomers = forced.difference(self.conf.voters).iter().map(ConfChange::AddVoter);
        let others = members.difference(forced).iter().map(ConfChange::Remove);
        let change = newcomers
            .chain(others)
            .next()
            .expect("the logged membership differs from the forced one");
        let (voters, learners) = (self.conf.voters, self.conf.learners);
        let context = ChangeContext { id: self.proposals.next_id(), voters, learners };
        // A rejected proposal is retried on the next tick.
        let _ = self
            .raw
            .propose_conf_change(context.encode(), conf_change(&[change], Transition::Auto));
    }

    /// Changes the library's configuration one node at a time, without writing to the log.
    fn count_among(&mut self, voters: NodeSet, learners: NodeSet) {
        let now: &ConfState = &self.raw.raft.prs().conf().to_conf_state();
        assert!(
            voters.intersection(learners).is_empty(),
            "voters {voters} and learners {learners} overlap"
        );
        let set = |ids: &[NodeId]| ids.iter().copied().collect::<NodeSet>();
        let (old_voters, old_learners) = (set(&now.voters), set(&now.learners));
        let new = voters.difference(old_voters).iter().map(ConfChange::AddVoter);
        let taught = learners.difference(old_learners).iter().map(ConfChange::AddLearner);
        let gone = old_voters.union(old_learners).difference(voters.union(learners));
        for step in new.chain(taught).chain(gone.iter().map(ConfChange::Remove)) {
            let change: ConfChangeV2 = conf_change(&[step], Transition::Auto);
            self.raw.apply_conf_change(&change).expect("every step leaves at least one voter");
        }
    }
}
