//! The committed membership of the cluster, which determines the quorums for the liveness and
//! durability checks.
//!
//! There are three sources for it:
//!
//! * Normally, it is the latest committed configuration that any node has reported.
//! * If the system doesn't report configurations, it is derived from the membership requests and
//!   their responses. A request that has not been confirmed may take effect at any time, so the
//!   nodes that it affects are *uncertain*.
//! * An operator can force a set of voters to recover from the loss of a quorum. The forced voters
//!   replace all reported configurations until the log has caught up with them.

use squall_history::OpId;
use squall_system::{AdminRequest, ConfChange, NodeId, NodeSet, RaftEvent};
use squall_trace::FaultDetail;

use crate::configuration::{Configuration, InitialMembers};
use crate::per_node::PerNode;

/// The committed membership of the cluster, as inferred from the run's events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The nodes that are known to be voters.
    pub voters: NodeSet,
    /// The voters of the old configuration during joint consensus, and otherwise empty.
    pub outgoing: NodeSet,
    /// The nodes that are known to be learners.
    pub learners: NodeSet,
    /// The nodes that may or may not be voters, because the outcome of a membership change is
    /// unknown. Always empty for a system that reports its configurations.
    pub uncertain: NodeSet,
    /// The removed nodes that the cluster may have added back by itself, and that then count
    /// toward the size of a quorum. See [`SystemContract::auto_join`].
    ///
    /// [`SystemContract::auto_join`]: squall_trace::SystemContract::auto_join
    pub may_be_back: NodeSet,
}

impl Membership {
    /// Returns every node that is or may be a voter.
    #[must_use]
    pub fn possible_voters(&self) -> NodeSet {
        self.voters.union(self.outgoing).union(self.uncertain)
    }

    /// Returns `true` if `nodes` is a quorum, no matter which of the uncertain nodes are voters.
    #[must_use]
    pub fn is_quorum(&self, nodes: NodeSet) -> bool {
        // In the worst case, exactly the uncertain nodes outside `nodes` are voters.
        // A node that has been added back has also been switched off, so it never helps.
        let nodes = nodes.difference(self.may_be_back);
        let voters = self.voters.union(self.uncertain.difference(nodes)).union(self.may_be_back);
        voters.has_majority_in(nodes) && self.outgoing.has_majority_in(nodes)
    }
}

impl From<InitialMembers> for Membership {
    fn from(InitialMembers { voters, learners }: InitialMembers) -> Self {
        Membership { voters, learners, ..Membership::default() }
    }
}

/// Derives the [`Membership`] from a run's events.
#[derive(Debug, Default)]
pub(crate) struct MembershipTracker {
    configuration: Configuration,
    uncertain: NodeSet,
    /// Whether the cluster adds the nodes that it discovers, even those that have been removed.
    auto_join: bool,
    may_be_back: NodeSet,
    /// Whether the membership is taken from the configurations that nodes report. If false, it is
    /// inferred from membership change requests.
    is_reported: bool,
    /// The membership change requests that have not been confirmed yet. Only used if `is_reported`
    /// is false.
    requests: Vec<(OpId, Vec<ConfChange>)>,
    /// For each node, the voters that it will be forced to use at its next start. Empty if no
    /// forced membership change is pending for the node.
    next_forced: PerNode<NodeSet>,
    /// The last log index that was certain to survive the forced membership change, or `None` if no
    /// forced membership is overriding the log.
    forced_after: Option<u64>,
    /// The lowest log index at which reported configurations are valid. Configurations at lower
    /// indexes were superseded by a forced membership change.
    valid_from: u64,
    /// The initial voters that no committed configuration has had, and no request has named.
    unjoined: NodeSet,
}

impl MembershipTracker {
    pub(crate) fn new(members: InitialMembers) -> Self {
        let unjoined = members.voters;
        MembershipTracker { configuration: members.into(), unjoined, ..Self::default() }
    }

    /// Allows for a cluster that undoes a removal. For example, gossip takes a node that has just been
    /// switched off for alive, so a new leader may add it again.
    pub(crate) fn allow_auto_join(&mut self) {
        self.auto_join = true;
    }

    /// Returns the initial voters that a cluster which started without them has yet to add.
    pub(crate) fn unjoined(&self) -> NodeSet {
        if self.is_reported { self.unjoined } else { NodeSet::EMPTY }
    }

    /// Returns the latest committed configuration, excluding nodes whose membership change has an
    /// unknown outcome.
    pub(crate) fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    #[inline]
    pub(crate) fn membership(&self) -> Membership {
        let Configuration { voters, outgoing, learners, .. } = self.configuration;
        let may_be_back = self.may_be_back.difference(voters);
        Membership { voters, outgoing, learners, uncertain: self.uncertain, may_be_back }
    }

    /// Returns `true` if a forced membership change has replaced the configuration at `index`. A
    /// node that reports that configuration might not actually be using it.
    pub(crate) fn is_overridden(&self, index: Option<u64>) -> bool {
        self.forced_after.is_some() || index.unwrap_or(0) < self.valid_from
    }

    /// Processes the report of a committed configuration. Returns `true` if that configuration
    /// supersedes a membership that an operator had forced.
    pub(crate) fn observe_committed(&mut self, raft_event: &RaftEvent) -> bool {
        let RaftEvent::Conf { index: Some(index), voters, outgoing, learners } = *raft_event else {
            return false;
        };
        self.unjoined = self.unjoined.difference(voters.union(outgoing).union(learners));

        let ends_override = self.forced_after.is_some_and(|kept| {
            index > kept && voters == self.configuration.voters && outgoing.is_empty()
        });
        if ends_override {
            self.forced_after = None;
            self.valid_from = index;
        } else if self.forced_after.is_some() {
            return false;
        }

        let index = Some(index);
        if !self.is_reported || index > self.configuration.index {
            self.configuration = Configuration { index, voters, outgoing, learners };
            self.is_reported = true;
            self.uncertain = NodeSet::EMPTY;
        }
        ends_override
    }

    /// Records that an operator has requested a membership change or a leadership transfer.
    pub(crate) fn request(&mut self, id: OpId, request: &AdminRequest) {
        let AdminRequest::Reconfigure { changes, .. } = request else { return };
        changes.iter().for_each(|change| self.unjoined.remove(change.node()));
        if self.is_reported {
            return;
        }

        for change in changes {
            let node = change.node();
            if self.auto_join && matches!(change, ConfChange::Remove(_)) {
                self.may_be_back.insert(node);
            }

            let voters = &mut self.configuration.voters;
            if voters.contains(node) != matches!(change, ConfChange::AddVoter(_)) {
                voters.remove(node);
                self.uncertain.insert(node);
            }
        }
        self.requests.push((id, changes.clone()));
    }

    /// Records that the request `id` has succeeded.
    pub(crate) fn confirm(&mut self, id: OpId) {
        let Some(position) = self.requests.iter().position(|(known, _)| *known == id) else {
            return;
        };
        let (_, changes) = self.requests.swap_remove(position);
        if self.is_reported {
            return;
        }

        let Configuration { index, voters, learners, .. } = &mut self.configuration;
        // The true index is unknown. It only matters that this is not the initial configuration.
        *index = Some(1).max(*index);
        for change in changes {
            self.uncertain.remove(change.node());
            voters.remove(change.node());
            learners.remove(change.node());
            match change {
                ConfChange::AddVoter(node) => voters.insert(node),
                ConfChange::AddLearner(node) => learners.insert(node),
                ConfChange::Remove(_) => {}
            }
        }
    }

    /// Records the start of a `restart` fault, which may force a new set of voters on the nodes
    /// that it restarts.
    pub(crate) fn prepare_restart(&mut self, detail: &FaultDetail) {
        for node in detail.nodes.iter() {
            self.next_forced[node] = detail.forced_members().unwrap_or_default();
        }
    }

    /// Takes the set of voters that a starting node is forced to use. Returns `None` if there is no
    /// such set or it is already in effect.
    pub(crate) fn take_forced(&mut self, node: NodeId) -> Option<NodeSet> {
        let voters = std::mem::take(&mut self.next_forced[node]);
        let is_in_force = self.forced_after.is_some() && self.configuration.voters == voters;
        (!voters.is_empty() && !is_in_force).then_some(voters)
    }

    /// Forces `voters` to be the only members. `kept` is the index up to which all of them hold the
    /// committed log.
    pub(crate) fn force(&mut self, voters: NodeSet, kept: u64) {
        self.unjoined = NodeSet::EMPTY;
        self.may_be_back = NodeSet::EMPTY;
        let forced = Configuration { index: Some(kept.max(1)), voters, ..Configuration::default() };
        let index = self.configuration.index;
        if index > Some(kept) || self.configuration != (Configuration { index, ..forced }) {
            self.configuration = forced;
            self.forced_after = Some(kept);
            self.is_reported = false;
            self.uncertain = NodeSet::EMPTY;
        }
    }
}

#[cfg(test)]
mod tests {
    use squall_system::ConfTransition;

    use super::*;

    fn set(nodes: &[NodeId]) -> NodeSet {
        nodes.iter().copied().collect()
    }

    fn three() -> MembershipTracker {
        MembershipTracker::new(InitialMembers { voters: set(&[1, 2, 3]), learners: set(&[]) })
    }

    fn request(tracker: &mut MembershipTracker, number: u64, change: ConfChange) -> OpId {
        let id = OpId { client: 0, number };
        let transition = ConfTransition::Auto;
        tracker.request(id, &AdminRequest::Reconfigure { changes: vec![change], transition });
        id
    }

    fn report(tracker: &mut MembershipTracker, index: u64, voters: &[NodeId]) -> bool {
        let voters = set(voters);
        let none = NodeSet::EMPTY;
        let raft_event =
            RaftEvent::Conf { index: Some(index), voters, outgoing: none, learners: none };
        tracker.observe_committed(&raft_event)
    }

    #[test]
    fn founder_must_add_the_initial_voters_but_not_the_learners() {
        let members = InitialMembers { voters: set(&[1, 2, 3]), learners: set(&[4]) };
        let mut tracker = MembershipTracker::new(members);
        report(&mut tracker, 1, &[1]);
        assert_eq!(tracker.unjoined(), set(&[2, 3]));

        report(&mut tracker, 2, &[1, 2, 3]);
        assert_eq!(tracker.unjoined(), NodeSet::EMPTY);
    }

    #[test]
    fn removed_node_only_counts_toward_a_quorum_if_it_could_have_joined_again() {
        let is_quorum = |auto_join: bool, nodes: &[NodeId]| {
            let members = InitialMembers { voters: set(&[1, 2, 3, 4]), learners: set(&[]) };
            let mut tracker = MembershipTracker::new(members);
            if auto_join {
                tracker.allow_auto_join();
            }

            let removal = request(&mut tracker, 1, ConfChange::Remove(4));
            tracker.confirm(removal);
            tracker.membership().is_quorum(set(nodes))
        };
        assert!(is_quorum(false, &[1, 2]));
        assert!(!is_quorum(true, &[1, 2]));
        assert!(!is_quorum(true, &[1, 2, 4]), "n4 has been switched off");
        assert!(is_quorum(true, &[1, 2, 3]));
    }

    #[test]
    fn unconfirmed_change_requires_a_quorum_of_both_outcomes() {
        let mut tracker = three();
        let removal = request(&mut tracker, 1, ConfChange::Remove(3));
        assert!(tracker.membership().is_quorum(set(&[1, 2])));
        assert!(!tracker.membership().is_quorum(set(&[1, 3])), "n3 may have been removed");
        tracker.confirm(removal);
        let addition = request(&mut tracker, 2, ConfChange::AddVoter(4));
        assert!(!tracker.membership().is_quorum(set(&[1, 4])), "n4 may not have been added");
        tracker.confirm(addition);
        assert!(tracker.membership().is_quorum(set(&[1, 4])));
        assert_eq!(tracker.membership().possible_voters(), set(&[1, 2, 4]));
    }

    #[test]
    fn reported_configurations_take_precedence_over_requests() {
        let mut tracker = three();
        report(&mut tracker, 0, &[1, 2, 3]);
        let removal = request(&mut tracker, 1, ConfChange::Remove(3));
        tracker.confirm(removal);
        assert_eq!(tracker.membership().voters, set(&[1, 2, 3]));
    }

    #[test]
    fn forced_membership_lasts_until_the_log_matches_it() {
        let mut tracker = three();
        report(&mut tracker, 50, &[1, 2, 3, 4]);
        tracker.force(set(&[1]), 20);
        assert!(!report(&mut tracker, 5, &[1]), "this configuration is replayed from the old log");
        assert!(!report(&mut tracker, 22, &[1, 2]));
        assert_eq!(tracker.membership().voters, set(&[1]));
        assert!(report(&mut tracker, 23, &[1]));
        assert!(tracker.is_overridden(Some(22)) && !tracker.is_overridden(Some(23)));
        report(&mut tracker, 30, &[1, 5]);
        assert_eq!(tracker.membership().voters, set(&[1, 5]));
    }
}
