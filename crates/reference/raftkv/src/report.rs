//! The facts about a [first start](crate::first_start) that a node tells its peers and its operator.

use serde::{Deserialize, Serialize};
use squall_system::{NodeId, NodeSet, RaftStatus};

use crate::cluster_id::{ClusterId, Founders};

/// A node's description of its own data directory, which is part of every handshake.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The random ID of the directory.
    pub(crate) disk: u64,
    /// The node's cluster, or `None` during its first start.
    pub(crate) cluster_id: Option<ClusterId>,
    /// The list of founders that the directory has recorded.
    pub(crate) founders: Option<Founders>,
    /// The number of founders that the node expects, or 0 if it is joining.
    #[serde(default)]
    pub(crate) founder_count: u64,
    /// The members that the node knows.
    pub(crate) membership: Option<Membership>,
}

/// A cluster's members, as of a log index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Membership {
    pub(crate) applied: u64,
    voter_bits: u64,
    learner_bits: u64,
}

impl Membership {
    pub(crate) fn voters(self) -> NodeSet {
        NodeSet::from_bits(self.voter_bits)
    }

    pub(crate) fn contains(self, id: NodeId) -> bool {
        NodeSet::from_bits(self.voter_bits | self.learner_bits).contains(id)
    }
}

impl From<RaftStatus> for Membership {
    fn from(status: RaftStatus) -> Self {
        Membership {
            applied: status.applied,
            voter_bits: status.voters.bits(),
            learner_bits: status.learners.bits(),
        }
    }
}

/// The cluster of the first member that has connected to a joining node.
///
/// A joining node doesn't pick its cluster from `--cluster`, which might point to one that has
/// added another machine under the same node ID.
#[derive(Clone, Debug)]
pub(crate) struct Invitation {
    pub(crate) cluster_id: ClusterId,
    pub(crate) founders: Option<Founders>,
}

/// The reason why a node can't start Raft yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    /// The node has yet to hear from its peers.
    #[error("the node is starting")]
    Starting,
    /// These founders haven't answered, or haven't confirmed the list of founders.
    #[error("waiting for {0}: a first start needs every node in --cluster, so start them")]
    AbsentFounders(NodeSet),
    /// This peer expects another number of founders.
    #[error(
        "waiting for node {0}, which was started with --join or with another number \
         of nodes in --cluster; start all initial members with the same list"
    )]
    OtherFlags(NodeId),
    /// This peer belongs to a cluster that the node's disk has not founded.
    #[error(
        "waiting, because node {0} belongs to a cluster that was founded without this \
         data directory. If this node is new, add it with `raftkv conf add` and start it \
         with --join. If it has lost its disk, remove it and add it under a new id. If \
         the directory of node {0} is left over from an earlier cluster, move it away"
    )]
    OtherCluster(NodeId),
    /// No founder has started, and one has recorded a disk that no longer exists.
    #[error(
        "cannot found the cluster, because a data directory was replaced during the \
         first start. No node has any data yet, so stop all of them, empty their \
         directories, and bootstrap them again"
    )]
    ReplacedDisk,
    /// The node is joining, and no cluster is known to have added it.
    #[error(
        "waiting to be added to a cluster; run `raftkv conf add` with this node's id and \
         URL, and make sure that the members are running"
    )]
    NotAdded,
    /// The node is joining, and needs some of these voters to register its disk.
    #[error(
        "waiting for {0}: a new member needs a majority of the other voters, so \
         start them. If they are lost for good, remove them with `raftkv conf del`. If \
         the cluster has no quorum for that, run a survivor once with \
         --force-new-cluster, and add this node under a new id"
    )]
    AbsentVoters(NodeSet),
}
