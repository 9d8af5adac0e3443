//! The members of a cluster according to the configurations that its nodes have committed.
//!
//! An operator can force a set of voters to recover from the loss of a quorum. The forced voters
//! replace all reported configurations until the log has caught up with them.

use squall_system::{AdminRequest, NodeId, NodeSet, RaftEvent};
use squall_trace::{Event, EventKind, FaultKind};

use crate::configuration::{Configuration, InitialMembers};
use crate::per_node::PerNode;

/// Follows the reported and the forced configurations.
#[derive(Debug, Default)]
pub(super) struct ReportedMembers {
    /// The latest committed configuration that a node has reported, unless a forced one overrides it.
    committed: Option<Configuration>,
    /// The voters of the configurations that nodes have reported since that one, and that may not be
    /// committed.
    proposed_voters: NodeSet,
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
    /// The learners that the configurations have had before the first request.
    founding_learners: NodeSet,
    has_seen_request: bool,
}

impl ReportedMembers {
    pub(super) fn new(members: InitialMembers) -> Self {
        ReportedMembers {
            unlisted_voters: members.voters,
            unlisted_learners: members.learners,
            ..Self::default()
        }
    }

    #[inline]
    pub(super) fn committed(&self) -> Option<&Configuration> {
        self.committed.as_ref()
    }

    /// Returns the voters of the committed configuration and of any later one, if nodes report those.
    pub(super) fn possible_voters(&self) -> Option<NodeSet> {
        Some(self.committed?.all_voters().union(self.proposed_voters))
    }

    /// Returns the initial voters that a cluster which started without them has yet to add.
    pub(super) fn unlisted_voters(&self) -> NodeSet {
        if self.committed.is_some() { self.unlisted_voters } else { NodeSet::EMPTY }
    }

    pub(super) fn unlisted_learners(&self) -> NodeSet {
        self.unlisted_learners
    }

    pub(super) fn founding_learners(&self) -> NodeSet {
        self.founding_learners
    }

    /// Returns `true` if a forced membership change has replaced the configuration at `index`.
    pub(super) fn is_overridden(&self, index: Option<u64>) -> bool {
        self.forced_after.is_some() || index.unwrap_or(0) < self.valid_from
    }

    /// Follows the faults that force a membership, and the uncommitted configurations.
    #[inline(always)]
    pub(super) fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::AdminInvoke { admin, .. } => {
                if let AdminRequest::Reconfigure { changes, .. } = &**admin {
                    self.has_seen_request = true;
                    changes.iter().for_each(|change| self.unlisted_voters.remove(change.node()));
                }
            }
            EventKind::FaultStart { kind: FaultKind::Restart, detail, .. } => {
                for node in detail.nodes.iter() {
                    self.next_forced[node] = detail.forced_members().unwrap_or_default();
                }
            }
            EventKind::Raft {
                raft_event: RaftEvent::Conf { index, voters, learners, .. }, ..
            } => {
                if self.committed.is_some_and(|committed| *index > committed.index) {
                    self.proposed_voters = self.proposed_voters.union(*voters);
                }
                if !self.has_seen_request {
                    self.founding_learners = self.founding_learners.union(*learners);
                }
            }
            _ => {}
        }
    }

    fn list(&mut self, nodes: NodeSet) {
        self.unlisted_voters = self.unlisted_voters.difference(nodes);
        self.unlisted_learners = self.unlisted_learners.difference(nodes);
    }

    /// Processes the report of a committed configuration, in a cluster that has the `current` voters.
    /// Returns `true` if that configuration supersedes a membership that an operator had forced.
    pub(super) fn observe_committed(&mut self, reported: Configuration, current: NodeSet) -> bool {
        let Configuration { index: Some(index), voters, outgoing, .. } = reported else {
            return false;
        };
        self.list(reported.members());

        let ends_override = self
            .forced_after
            .is_some_and(|kept| index > kept && voters == current && outgoing.is_empty());
        if ends_override {
            self.forced_after = None;
            self.valid_from = index;
        } else if self.forced_after.is_some() {
            return false;
        }

        if self.committed.is_none_or(|committed| reported.index > committed.index) {
            self.committed = Some(reported);
            self.proposed_voters = NodeSet::EMPTY;
        }
        ends_override
    }

    /// Takes the set of voters that a starting node is forced to use. Returns `None` if there is no
    /// such set, or if it has already been forced to be the `current` one.
    pub(super) fn take_forced(&mut self, node: NodeId, current: NodeSet) -> Option<NodeSet> {
        let voters = std::mem::take(&mut self.next_forced[node]);
        let is_in_force = self.forced_after.is_some() && current == voters;
        (!voters.is_empty() && !is_in_force).then_some(voters)
    }

    /// Replaces the `current` configuration with forced `voters`, all of which hold the committed log up to
    /// the index `kept`.
    pub(super) fn force(&mut self, current: Configuration, voters: NodeSet, kept: u64) {
        self.list(NodeSet::ALL);

        // The reports stay valid if the surviving log already ends with these members.
        let index = current.index;
        let forced = Configuration { index, voters, ..Configuration::default() };
        if index > Some(kept) || current != forced {
            self.committed = None;
            self.forced_after = Some(kept);
        }
    }
}
