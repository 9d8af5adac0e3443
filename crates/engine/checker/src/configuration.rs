//! Cluster configurations and their quorums (thesis §4.1-4.3).

use std::fmt;
use std::fmt::{Display, Formatter};

use squall_system::NodeSet;

/// The members of the cluster at the start of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InitialMembers {
    /// The initial voters.
    pub voters: NodeSet,
    /// The initial learners, which replicate the log but don't vote.
    pub learners: NodeSet,
}

/// A cluster configuration, with the index of the log entry that created it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// The index of the configuration entry, or 0 for the initial configuration. `None` if the
    /// node doesn't report it. The index of a committed configuration is always known.
    pub index: Option<u64>,
    /// The voters.
    pub voters: NodeSet,
    /// The voters of the old configuration during joint consensus, and otherwise empty.
    pub outgoing: NodeSet,
    /// The learners.
    pub learners: NodeSet,
}

impl From<InitialMembers> for Configuration {
    fn from(members: InitialMembers) -> Self {
        let InitialMembers { voters, learners } = members;
        Configuration { index: Some(0), voters, outgoing: NodeSet::EMPTY, learners }
    }
}

impl Configuration {
    /// Returns whether this is known to be the configuration with which the cluster started.
    pub(crate) fn is_initial(&self) -> bool {
        self.index == Some(0)
    }

    /// Returns the voters together with the outgoing voters.
    pub(crate) fn all_voters(&self) -> NodeSet {
        self.voters.union(self.outgoing)
    }

    /// Returns all voters, outgoing voters and learners.
    #[must_use]
    pub fn members(&self) -> NodeSet {
        self.all_voters().union(self.learners)
    }

    /// Returns `true` if an entry that is stored on exactly the nodes in `holders` is safe from
    /// being lost.
    ///
    /// In the initial configuration, that requires a majority. After a membership change, it is
    /// enough that the other voters can't form a quorum, because the entry may have been committed
    /// by an earlier configuration. In a joint configuration, either set of voters can prevent that.
    pub(crate) fn is_durable_on(&self, holders: NodeSet) -> bool {
        self.has_quorum(holders) || !self.is_initial() && self.meets_every_quorum(holders)
    }

    /// Returns `true` if the voters outside `nodes` can't form a quorum. Of an even number of voters,
    /// half are enough for that.
    pub(crate) fn meets_every_quorum(&self, nodes: NodeSet) -> bool {
        !self.has_quorum(self.all_voters().difference(nodes))
    }

    /// Returns `true` if `nodes` includes a majority of the voters and, in a joint configuration, a
    /// majority of the outgoing voters.
    #[must_use]
    pub fn has_quorum(&self, nodes: NodeSet) -> bool {
        self.voters.has_majority_in(nodes) && self.outgoing.has_majority_in(nodes)
    }
}

impl Display for Configuration {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "voters: {}", node_list(self.voters))?;
        if !self.outgoing.is_empty() {
            write!(f, "; outgoing voters: {}", node_list(self.outgoing))?;
        }
        if !self.learners.is_empty() {
            write!(f, "; learners: {}", node_list(self.learners))?;
        }
        Ok(())
    }
}

/// Formats `nodes` as `n1, n2` for a violation message.
pub(crate) fn node_list(nodes: NodeSet) -> String {
    if nodes.is_empty() {
        return "no node".to_owned();
    }
    nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>().join(", ")
}

/// Formats a set of voters like [`node_list`], but returns "no voter" if the set is empty.
pub(crate) fn voter_list(voters: NodeSet) -> String {
    if voters.is_empty() { "no voter".to_owned() } else { node_list(voters) }
}
