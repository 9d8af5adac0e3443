//! Forces a new membership when a quorum is permanently lost, like etcd's `--force-new-cluster` and
//! hashicorp/raft's `RecoverCluster`.
//!
//! While the override is active, the library counts votes and commits among the forced members
//! only, and the membership in the log is tracked separately. The leader appends one change at a
//! time until the two agree: it leaves any joint configuration, adds the forced members, and removes
//! all others. The override ends once they agree and the log holds no further change, since an
//! uncommitted change from before the disaster would otherwise bring the lost members back.
//!
//! This voids every guarantee that relies on a quorum. Entries that only the lost members held are
//! gone, and if a majority of the old members is still running, there are two clusters. The
//! override therefore lasts for one start: a node that restarts early uses the logged membership.

use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, ConfState, Entry, EntryType};
use raft::storage::MemStorage;
use squall_system::{ConfChange, ConfTransition, NodeId, NodeSet};

use super::RaftNode;
use crate::conf::{ChangeContext, conf_change};

impl RaftNode {
    /// Returns whether the membership is being overridden for disaster recovery. The override ends
    /// when the membership in the log matches it.
    #[must_use]
    pub fn is_membership_forced(&self) -> bool {
        !self.config.forced_members.is_empty()
    }

    /// Makes the Raft library use the forced membership, and ends the override once the membership
    /// in the log matches it.
    pub(super) fn force_members(&mut self) {
        if !self.is_membership_forced() {
            return;
        }
        self.override_quorum(self.config.forced_members);

        let last_index = self.raw.raft.raft_log.last_index();
        let mut unapplied =
            (self.applied + 1..=last_index).map(|index| self.raw.store().entry_at(index));
        let is_normal = |entry: &Entry| entry.get_entry_type() == EntryType::EntryNormal;
        if self.next_forced_change().is_none()
            && unapplied.all(|entry| entry.is_some_and(is_normal))
        {
            self.config.forced_members = NodeSet::EMPTY;
        }
    }

    /// Returns the membership that the log defines after `change`, or `None` if the change is
    /// invalid.
    ///
    /// The node's own Raft instance holds the forced membership, so this applies the change to a
    /// temporary instance.
    pub(super) fn logged_members_after(
        &self,
        context: Option<ChangeContext>,
        change: &ConfChangeV2,
    ) -> Option<ConfState> {
        let storage = MemStorage::new();
        storage.wl().set_conf_state(self.conf.state.clone());
        let logger = squall_kit::logger();
        let mut scratch = raft::Raft::new(&raft::Config::new(self.id), storage, &logger)
            .expect("the applied configuration is valid");

        if self.conf.is_empty()
            && let Some(context) = context
        {
            context.restore_members(&mut scratch);
        }
        scratch.apply_conf_change(change).ok()
    }

    /// If this node is the leader, appends the next change that brings the membership in the log
    /// closer to the forced membership.
    pub(super) fn log_forced_members(&mut self) {
        self.force_members();
        if !self.is_membership_forced() || !self.is_leader() || self.raw.raft.has_pending_conf() {
            return;
        }
        let Some(change) = self.next_forced_change() else { return };

        let voters = self.conf.voters;
        let learners = self.conf.learners;
        let context = ChangeContext { id: self.proposals.next_id(), voters, learners };
        // Append directly: the library would validate a proposal against the forced members, and
        // so refuse to leave a joint configuration.
        let mut entry = Entry::default();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.data = change.write_to_bytes().expect("a change can be encoded").into();
        entry.context = context.encode().into();

        let raft = &mut self.raw.raft;
        // If the leader has too many uncommitted bytes, the next tick tries again.
        if raft.append_entry(&mut [entry]) {
            raft.pending_conf_index = raft.raft_log.last_index();
            raft.bcast_append();
        }
    }

    /// Returns the next change that moves the membership in the log toward the forced (disaster
    /// recovery) membership, or `None` if they already match.
    fn next_forced_change(&self) -> Option<ConfChangeV2> {
        if self.conf.is_joint() {
            // An empty change leaves the joint configuration.
            return Some(ConfChangeV2::default());
        }

        let step =
            steps_to(self.config.forced_members, self.conf.voters, self.conf.learners).next()?;
        Some(conf_change(&[step], ConfTransition::Auto))
    }

    /// Makes `forced` the library's only voters, without changing the log.
    fn override_quorum(&mut self, forced: NodeSet) {
        let mut state = self.raw.raft.prs().conf().to_conf_state();
        if !state.voters_outgoing.is_empty() {
            let left = self.raw.apply_conf_change(&ConfChangeV2::default());
            state = left.expect("a joint configuration can be left");
        }

        let set = |ids: &[NodeId]| ids.iter().copied().collect::<NodeSet>();
        for step in steps_to(forced, set(&state.voters), set(&state.learners)) {
            let change = conf_change(&[step], ConfTransition::Auto);
            self.raw.apply_conf_change(&change).expect("every step leaves at least one voter");
        }
    }
}

/// Returns the single-node changes that make `forced` the only members, additions first.
fn steps_to(
    forced: NodeSet,
    voters: NodeSet,
    learners: NodeSet,
) -> impl Iterator<Item = ConfChange> {
    let additions = forced.difference(voters).iter().map(ConfChange::AddVoter);
    additions.chain(voters.union(learners).difference(forced).iter().map(ConfChange::Remove))
}
