//! The requested membership of a cluster.
//!
//! Squall can't see a server's own configuration, so this follows the requests and procedures.

use std::collections::BTreeMap;

use squall_system::{ConfChange, NodeId, NodeSet};

use crate::operations::{ChangeKind, MemberChange};

/// The members of a cluster, and the nodes that enter or leave it in a special way.
#[derive(Default)]
pub(crate) struct Membership {
    members: NodeSet,
    /// The latest request to add each node as a learner or to promote it.
    learner_changes: BTreeMap<NodeId, ChangeKind>,
    retired: NodeSet,
    replacements: NodeSet,
    recovering: NodeSet,
}

impl Membership {
    pub(crate) fn new(members: NodeSet) -> Self {
        Membership { members, ..Membership::default() }
    }

    /// Returns the members, assuming that every requested change has been made.
    pub(crate) fn members(&self) -> NodeSet {
        self.members
    }

    /// Records a request, and returns the change that it means for the server. Returns `None` for
    /// the demotion of a voter.
    pub(crate) fn request_change(&mut self, change: ConfChange) -> Option<MemberChange> {
        // Adding a voter is a promotion if the node was added as a learner.
        let node = change.node();
        let latest = self.learner_changes.get(&node);
        let is_voter = self.members.contains(node) && latest != Some(&ChangeKind::AddLearner);
        let kind = match change {
            ConfChange::Remove(_) => ChangeKind::Remove,
            ConfChange::AddVoter(_) if latest.is_none() => ChangeKind::Add,
            ConfChange::AddVoter(_) => ChangeKind::Promote,
            ConfChange::AddLearner(_) if is_voter => return None,
            ConfChange::AddLearner(_) => ChangeKind::AddLearner,
        };

        if kind != ChangeKind::Remove {
            self.retired.remove(node);
        }

        // Assume that the server makes the change.
        match kind {
            ChangeKind::Remove => self.members.remove(node),
            ChangeKind::Add => self.members.insert(node),
            ChangeKind::AddLearner | ChangeKind::Promote => {
                self.members.insert(node);
                self.learner_changes.insert(node, kind);
            }
        }
        Some(MemberChange { node, kind })
    }

    /// Returns whether a node must stay off, because it has been removed and would join again by
    /// itself.
    pub(crate) fn is_retired(&self, node: NodeId) -> bool {
        self.retired.contains(node)
    }

    pub(crate) fn retire(&mut self, node: NodeId) {
        self.retired.insert(node);
    }

    /// Returns whether a node has lost a disk with which it had been ready.
    pub(crate) fn is_replacement(&self, node: NodeId) -> bool {
        self.replacements.contains(node)
    }

    /// Records that a node starts on an empty disk. It may take the address of a retired node.
    pub(crate) fn record_new_disk(&mut self, node: NodeId, had_been_ready: bool) {
        self.retired.remove(node);
        if had_been_ready {
            self.replacements.insert(node);
            self.learner_changes.remove(&node);
        }
    }

    /// Returns whether a node has been forced to be the only member, and has not worked since.
    pub(crate) fn is_recovering(&self, node: NodeId) -> bool {
        self.recovering.contains(node)
    }

    /// Makes `survivor` the only member.
    pub(crate) fn begin_recovery(&mut self, survivor: NodeId) {
        self.members = NodeSet::from_iter([survivor]);
        self.learner_changes.clear();
        self.recovering.insert(survivor);
    }

    pub(crate) fn end_recovery(&mut self, node: NodeId) {
        self.recovering.remove(node);
    }
}
