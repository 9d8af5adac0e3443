//! The committed membership of the cluster, which determines the quorums for the liveness and
//! durability checks.
//!
//! There are three sources for it:
//!
//! * For a library, it is the latest committed configuration that any node has reported.
//! * If the system doesn't report configurations, it is derived from the [requests](requested). The same
//!   goes for a black box, so that it has the same obligations with and without its events.
//! * An operator can force a set of voters to recover from the loss of a quorum. The forced voters
//!   replace all reported configurations until the log has caught up with them.

pub(crate) mod requested;

use squall_system::{AdminRequest, NodeId, NodeSet, RaftEvent};
use squall_trace::{Event, EventKind, FaultKind, SystemContract};

use crate::configuration::{Configuration, InitialMembers};
use crate::per_node::PerNode;
use requested::{Part, RequestedMembers};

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
    /// toward the size of a quorum.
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
    requested: RequestedMembers,
    /// The latest committed configuration that a node has reported, unless a forced one overrides it.
    reported: Option<Configuration>,
    /// The voters of the configurations that nodes have reported since that one, and that may not be
    /// committed.
    proposed_voters: NodeSet,
    is_black_box: bool,
    /// Whether the cluster adds the nodes that it discovers. For example, gossip takes a removed node
    /// that has just been switched off for alive, so a new leader may add it again.
    auto_join: bool,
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
    unlisted_voters: NodeSet,
    /// The initial learners that no committed configuration has had.
    unlisted_learners: NodeSet,
    /// The nodes of a server's tiers. They never vote, but may follow the log.
    tier_nodes: NodeSet,
}

impl MembershipTracker {
    pub(crate) fn new(members: InitialMembers) -> Self {
        let requested = RequestedMembers::new(members);
        MembershipTracker {
            requested,
            unlisted_voters: members.voters,
            unlisted_learners: members.learners,
            ..Self::default()
        }
    }

    pub(crate) fn adopt(&mut self, contract: &SystemContract) {
        self.is_black_box = contract.is_black_box;
        self.auto_join = contract.auto_join;
    }

    pub(crate) fn requested(&self) -> &RequestedMembers {
        &self.requested
    }

    /// Returns whether `node` belongs to a tier of a server, so that it can't be added or removed.
    pub(crate) fn is_in_tier(&self, node: NodeId) -> bool {
        self.tier_nodes.contains(node)
    }

    /// Returns the parts that `node` may have in a correct cluster.
    pub(crate) fn possible_parts(&self, node: NodeId) -> Vec<Part> {
        let mut parts = self.requested.possible_parts(node);

        // A cluster that starts as one node adds the other voters, but nobody asks it to add learners.
        if self.unlisted_learners.contains(node) && self.requested.confirmed_part(node).is_none() {
            parts.push(Part::Absent);
        }
        if self.tier_nodes.contains(node) {
            parts.push(Part::Learner);
        }
        parts
    }

    /// Returns whether the cluster adds the nodes that it discovers.
    pub(crate) fn has_auto_join(&self) -> bool {
        self.auto_join
    }

    /// Returns whether the cluster may add a removed node again, and no configuration would show that.
    pub(crate) fn may_undo_removals_unseen(&self) -> bool {
        self.auto_join && self.reported.is_none()
    }

    /// Returns the initial voters that a cluster which started without them has yet to add.
    pub(crate) fn unlisted_voters(&self) -> NodeSet {
        if self.reported.is_some() { self.unlisted_voters } else { NodeSet::EMPTY }
    }

    /// Returns the latest committed configuration, excluding nodes whose membership change has an
    /// unknown outcome.
    pub(crate) fn configuration(&self) -> &Configuration {
        self.reported.as_ref().unwrap_or(&self.requested.configuration)
    }

    /// Returns whether a request to remove `node` has taken effect, or still may.
    pub(crate) fn may_be_removed(&self, node: NodeId) -> bool {
        self.requested.removals.contains(node)
            && self.requested.possible_parts(node).contains(&Part::Absent)
    }

    /// Returns whether `node` is a learner, or may be a voter.
    pub(crate) fn may_be_member(&self, node: NodeId) -> bool {
        self.configuration().members().contains(node)
            || self.reported.is_none() && self.requested.uncertain.contains(node)
    }

    #[inline]
    pub(crate) fn membership(&self) -> Membership {
        if let Some(Configuration { voters, outgoing, learners, .. }) = self.reported
            && !self.is_black_box
        {
            return Membership { voters, outgoing, learners, ..Membership::default() };
        }

        let Configuration { voters, outgoing, learners, .. } = self.requested.configuration;
        let may_be_back = self.may_be_back().difference(voters);
        Membership { voters, outgoing, learners, uncertain: self.requested.uncertain, may_be_back }
    }

    /// Returns the removed nodes that the cluster may have added again. If it reports its configurations,
    /// those show whether it has.
    #[inline]
    fn may_be_back(&self) -> NodeSet {
        if !self.auto_join {
            return NodeSet::EMPTY;
        }
        match &self.reported {
            Some(reported) => {
                let voters = reported.all_voters().union(self.proposed_voters);
                self.requested.removals.intersection(voters)
            }
            None => self.requested.removals,
        }
    }

    /// Returns `true` if a forced membership change has replaced the configuration at `index`. A
    /// node that reports that configuration might not actually be using it.
    pub(crate) fn is_overridden(&self, index: Option<u64>) -> bool {
        self.forced_after.is_some() || index.unwrap_or(0) < self.valid_from
    }

    /// Follows the requests, the faults that force a membership, and the uncommitted configurations.
    #[inline(always)]
    pub(crate) fn observe(&mut self, event: &Event) {
        self.requested.observe(event);

        match &event.kind {
            EventKind::AdminInvoke { admin, .. } => {
                if let AdminRequest::Reconfigure { changes, .. } = &**admin {
                    changes.iter().for_each(|change| self.unlisted_voters.remove(change.node()));
                }
            }
            EventKind::Launch { node, tier, .. } if !tier.is_empty() => {
                self.tier_nodes.insert(*node)
            }
            EventKind::FaultStart { kind: FaultKind::Restart, detail, .. } => {
                for node in detail.nodes.iter() {
                    self.next_forced[node] = detail.forced_members().unwrap_or_default();
                }
            }
            EventKind::Raft { raft_event: RaftEvent::Conf { index, voters, .. }, .. }
                if *index > self.configuration().index =>
            {
                self.proposed_voters = self.proposed_voters.union(*voters);
            }
            _ => {}
        }
    }

    fn list(&mut self, nodes: NodeSet) {
        self.unlisted_voters = self.unlisted_voters.difference(nodes);
        self.unlisted_learners = self.unlisted_learners.difference(nodes);
    }

    /// Processes the report of a committed configuration. Returns `true` if that configuration
    /// supersedes a membership that an operator had forced.
    pub(crate) fn observe_committed(&mut self, raft_event: &RaftEvent) -> bool {
        let RaftEvent::Conf { index: Some(index), voters, outgoing, learners } = *raft_event else {
            return false;
        };
        let committed = Configuration { index: Some(index), voters, outgoing, learners };
        self.list(committed.members());

        let ends_override = self.forced_after.is_some_and(|kept| {
            index > kept && voters == self.configuration().voters && outgoing.is_empty()
        });
        if ends_override {
            self.forced_after = None;
            self.valid_from = index;
        } else if self.forced_after.is_some() {
            return false;
        }

        if self.reported.is_none_or(|reported| committed.index > reported.index) {
            self.reported = Some(committed);
            self.proposed_voters = NodeSet::EMPTY;
        }
        ends_override
    }

    /// Takes the set of voters that a starting node is forced to use. Returns `None` if there is no
    /// such set or it is already in effect.
    pub(crate) fn take_forced(&mut self, node: NodeId) -> Option<NodeSet> {
        let voters = std::mem::take(&mut self.next_forced[node]);
        let is_in_force = self.forced_after.is_some() && self.configuration().voters == voters;
        (!voters.is_empty() && !is_in_force).then_some(voters)
    }

    /// Forces `voters` to be the only members, in the event `seq`. `kept` is the index up to which all
    /// of them hold the committed log.
    pub(crate) fn force(&mut self, seq: u64, voters: NodeSet, kept: u64) {
        let forced = Configuration { index: Some(kept.max(1)), voters, ..Configuration::default() };
        let current = *self.configuration();
        self.requested.force(seq, forced);
        self.list(NodeSet::first_n(NodeSet::MAX));

        // The reports stay valid if the surviving log already ends with these members.
        let index = current.index;
        if index > Some(kept) || current != (Configuration { index, ..forced }) {
            self.reported = None;
            self.forced_after = Some(kept);
        }
    }
}

#[cfg(test)]
mod tests {
    use squall_history::OpId;
    use squall_system::{ConfChange, ConfTransition};

    use super::*;

    fn set(nodes: &[NodeId]) -> NodeSet {
        nodes.iter().copied().collect()
    }

    fn three() -> MembershipTracker {
        MembershipTracker::new(InitialMembers { voters: set(&[1, 2, 3]), learners: set(&[]) })
    }

    fn observe(tracker: &mut MembershipTracker, kind: EventKind) {
        tracker.observe(&Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind });
    }

    fn request(tracker: &mut MembershipTracker, number: u64, change: ConfChange) -> OpId {
        let id = OpId { client: 0, number };
        let admin =
            AdminRequest::Reconfigure { changes: vec![change], transition: ConfTransition::Auto };
        observe(tracker, EventKind::AdminInvoke { id, admin: Box::new(admin) });
        id
    }

    fn confirm(tracker: &mut MembershipTracker, id: OpId) {
        observe(tracker, EventKind::AdminDone { id });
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
        assert_eq!(tracker.unlisted_voters(), set(&[2, 3]));

        report(&mut tracker, 2, &[1, 2, 3]);
        assert_eq!(tracker.unlisted_voters(), NodeSet::EMPTY);
    }

    #[test]
    fn removed_node_only_counts_toward_a_quorum_if_it_could_have_joined_again() {
        let is_quorum = |auto_join: bool, nodes: &[NodeId]| {
            let members = InitialMembers { voters: set(&[1, 2, 3, 4]), learners: set(&[]) };
            let mut tracker = MembershipTracker::new(members);
            tracker.auto_join = auto_join;

            let removal = request(&mut tracker, 1, ConfChange::Remove(4));
            confirm(&mut tracker, removal);
            tracker.membership().is_quorum(set(nodes))
        };
        assert!(is_quorum(false, &[1, 2]));
        assert!(!is_quorum(true, &[1, 2]));
        assert!(!is_quorum(true, &[1, 2, 4]), "n4 has been switched off");
        assert!(is_quorum(true, &[1, 2, 3]));
    }

    #[test]
    fn reported_configurations_show_whether_a_removed_node_has_joined_again() {
        let members = InitialMembers { voters: set(&[1, 2, 3, 4]), learners: set(&[]) };
        let mut tracker = MembershipTracker::new(members);
        tracker.auto_join = true;
        tracker.is_black_box = true;
        let removal = request(&mut tracker, 1, ConfChange::Remove(4));
        confirm(&mut tracker, removal);
        report(&mut tracker, 5, &[1, 2, 3]);
        assert!(tracker.membership().is_quorum(set(&[1, 2])));

        // A leader uses a configuration before it is committed.
        let none = NodeSet::EMPTY;
        let raft_event = RaftEvent::Conf {
            index: Some(9),
            voters: members.voters,
            outgoing: none,
            learners: none,
        };
        observe(&mut tracker, EventKind::Raft { node: 1, raft_event });
        assert!(!tracker.membership().is_quorum(set(&[1, 2])));
    }

    #[test]
    fn unconfirmed_change_requires_a_quorum_of_both_outcomes() {
        let mut tracker = three();
        let removal = request(&mut tracker, 1, ConfChange::Remove(3));
        assert!(tracker.membership().is_quorum(set(&[1, 2])));
        assert!(!tracker.membership().is_quorum(set(&[1, 3])), "n3 may have been removed");
        confirm(&mut tracker, removal);
        let addition = request(&mut tracker, 2, ConfChange::AddVoter(4));
        assert!(!tracker.membership().is_quorum(set(&[1, 4])), "n4 may not have been added");
        confirm(&mut tracker, addition);
        assert!(tracker.membership().is_quorum(set(&[1, 4])));
        assert_eq!(tracker.membership().possible_voters(), set(&[1, 2, 4]));
    }

    #[test]
    fn reported_configurations_take_precedence_over_requests() {
        let mut tracker = three();
        report(&mut tracker, 0, &[1, 2, 3]);
        let removal = request(&mut tracker, 1, ConfChange::Remove(3));
        confirm(&mut tracker, removal);
        assert_eq!(tracker.membership().voters, set(&[1, 2, 3]));
    }

    #[test]
    fn forced_membership_lasts_until_the_log_matches_it() {
        let mut tracker = three();
        report(&mut tracker, 50, &[1, 2, 3, 4]);
        tracker.force(0, set(&[1]), 20);
        assert!(!report(&mut tracker, 5, &[1]), "this configuration is replayed from the old log");
        assert!(!report(&mut tracker, 22, &[1, 2]));
        assert_eq!(tracker.membership().voters, set(&[1]));
        assert!(report(&mut tracker, 23, &[1]));
        assert!(tracker.is_overridden(Some(22)) && !tracker.is_overridden(Some(23)));
        report(&mut tracker, 30, &[1, 5]);
        assert_eq!(tracker.membership().voters, set(&[1, 5]));
    }
}
