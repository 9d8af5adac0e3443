//! The rule by which a member accepts or rejects a peer that has connected to it.
//!
//! A member can know a peer's disk in two ways. A *committed* disk ID is in the list of founders or
//! in the replicated store, so all members agree on it. A *registered* one only means that this
//! member has seen that disk try to [join](crate::first_start), and another may have won the
//! majority. A registration therefore keeps a second disk from joining, but never counts against a
//! node that has started.
//!
//! For example, node 4 joins through nodes 1 and 2. It is then bootstrapped in another directory by
//! mistake, and only node 3 registers that one. When node 4 returns on its real disk, node 3 must
//! accept it.

use serde::{Deserialize, Serialize};

use crate::cluster_id::ClusterId;
use crate::shared::ExpulsionReason;

/// A member's decision about a peer that has the right token and cluster name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Admission {
    Accepted,
    Expelled(ExpulsionReason),
    /// The two nodes have different cluster IDs.
    Foreign,
    /// One of the two nodes has no cluster ID yet.
    NotJoined,
}

/// A connecting peer's description of itself.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Caller {
    /// The random ID of the peer's data directory.
    pub(crate) disk: u64,
    /// The peer's cluster, or `None` during its first start.
    pub(crate) cluster_id: Option<ClusterId>,
    /// The cluster that the peer is joining, whose members are asked to register its disk.
    pub(crate) joining: Option<ClusterId>,
}

/// A member's records about one node ID.
#[derive(Clone, Copy)]
pub(crate) struct PeerRecords {
    pub(crate) committed_disk: Option<u64>,
    pub(crate) registered_disk: Option<u64>,
    pub(crate) is_removed: bool,
}

/// Decides whether a member of the cluster `ours` accepts `caller`.
pub(crate) fn decide(ours: ClusterId, caller: Caller, records: PeerRecords) -> Admission {
    // Node IDs mean nothing across clusters, so only a possible former member can be expelled. After
    // `--force-new-cluster`, such a member has another cluster ID, and is known by its disk.
    let is_foreign = caller.cluster_id.or(caller.joining).is_some_and(|theirs| theirs != ours);
    if is_foreign && records.committed_disk != Some(caller.disk) {
        return Admission::Foreign;
    }

    let expected_disk = match caller.cluster_id {
        Some(_) => records.committed_disk,
        None => records.committed_disk.or(records.registered_disk),
    };

    // A lost disk takes precedence over a removal, because the peer acts on a single report of it.
    if expected_disk.is_some_and(|disk| disk != caller.disk) {
        Admission::Expelled(ExpulsionReason::LostDisk)
    } else if records.is_removed {
        Admission::Expelled(ExpulsionReason::Removed)
    } else if is_foreign {
        Admission::Foreign
    } else if caller.cluster_id.is_none() {
        Admission::NotJoined
    } else {
        Admission::Accepted
    }
}
