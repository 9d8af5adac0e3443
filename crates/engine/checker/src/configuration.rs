//! Cluster configurations and their quorums (thesis §4.1-4.3).

use std::fmt::{self, Display, Formatter};

use squall_system::{NodeSet, Note};

use crate::findings::NodeNote;

/// The members of the cluster at the start of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Founding {
    /// The initial voters.
    pub voters: NodeSet,
    /// The initial learners, which replicate the log but don't vote.
    pub learners: NodeSet,
}

/// A cluster configuration, with the index of the log entry that created it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Configuration {
    /// The index of the configuration entry, or 0 for the initial configuration.
    pub(crate) index: u64,
    pub(crate) voters: NodeSet,
    /// The voters of the old configuration during joint consensus, and otherwise empty.
    pub(crate) outgoing: NodeSet,
    pub(crate) learners: NodeSet,
}

impl From<Founding> for Configuration {
    fn from(founding: Founding) -> Self {
        let Founding { voters, learners } = founding;
        Configuration { voters, learners, ..Configuration::default() }
    }
}

impl Configuration {
    /// Adopts the configuration that `event` reports if it has a higher index than this one.
    pub(crate) fn observe(&mut self, event: NodeNote<'_>) {
        let Note::Conf { index, voters, outgoing, learners } = *event.note else { return };
        if index > self.index {
            *self = Configuration { index, voters, outgoing, learners };
        }
    }

    /// Returns all voters, outgoing voters and learners.
    pub(crate) fn members(&self) -> NodeSet {
        self.voters.union(self.outgoing).union(self.learners)
    }

    /// Returns `true` if an entry that is stored on exactly the nodes in `holders` is safe from
    /// being lost.
    ///
    /// In the initial configuration, that requires a majority. After a membership change, it is
    /// enough that the other voters can't form a majority, because the entry may have been
    /// committed by an earlier, smaller configuration.
    pub(crate) fn keeps(&self, holders: NodeSet) -> bool {
        [self.voters, self.outgoing].into_iter().all(|voters| {
            let others = voters.difference(holders);
            voters.has_majority_in(holders) || self.index > 0 && others.len() < voters.majority()
        })
    }

    /// Returns `true` if `nodes` includes a majority of the voters and, in a joint configuration, a
    /// majority of the outgoing voters.
    pub(crate) fn has_quorum(&self, some: NodeSet) -> bool {
        self.voters.has_majority_in(some) && self.outgoing.has_majority_in(some)
    }
}

impl Display for Configuration {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.voters)?;
        if !self.outgoing.is_empty() {
            write!(f, " from {}", self.outgoing)?;
        }
        if !self.learners.is_empty() {
            write!(f, " with learners {}", self.learners)?;
        }
        Ok(())
    }
}
