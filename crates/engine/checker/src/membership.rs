//! The quorums that decide when a cluster must make progress.

use squall_system::NodeSet;

use crate::configuration::InitialMembers;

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
    /// The most voters that the service can do without, if it needs more than Raft's majority.
    pub max_unavailable: Option<u64>,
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
        let unavailable = voters.difference(nodes).len() as u64;

        voters.has_majority_in(nodes)
            && self.outgoing.has_majority_in(nodes)
            && self.max_unavailable.is_none_or(|max| unavailable <= max)
    }
}

impl From<InitialMembers> for Membership {
    fn from(InitialMembers { voters, learners }: InitialMembers) -> Self {
        Membership { voters, learners, ..Membership::default() }
    }
}
