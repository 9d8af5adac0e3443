//! The protocol by which the initial members, or *founders*, agree on a new cluster.
//!
//! An operator may bootstrap a founder again after it has lost its disk, and it then looks like a new
//! one. If a majority of such nodes could simply start Raft, they would outvote the node that has
//! the data. A cluster is therefore identified by its founders' disks:
//!
//! 1. Each founder syncs a random ID for its disk.
//! 2. Once it has heard the disk IDs of all founders, it syncs that list. A disk records only one
//!    list, ever.
//! 3. It starts Raft once every founder has reported the same list, or once a member reports that
//!    it has started with it. From then on, it rejects any other disk in a founder's place.
//!
//! A cluster thus exists only if every disk in its list has recorded that list. Two clusters can't
//! share a disk, so a second one can only form after every founder has lost its disk. Reports may
//! be lost, delayed or reordered, because a recorded list never changes.
//!
//! For example, disks A, B and C have founded a cluster. Node 1 is down, and nodes 2 and 3 return
//! with the empty disks D and E. They wait for node 1, which has recorded A, B and C, and so will
//! never confirm A, D and E.
//!
//! The price is that a first start needs every founder, and that the operator has to start over
//! if a disk is lost halfway. No data exists at that point.

#[cfg(test)]
mod tests;

use squall_system::{NodeId, NodeSet};

use super::{Obstacle, Report, Reports};
use crate::cluster_id::Founders;

/// A founder's next action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Sync this list, and then include it in every report.
    Record(Founders),
    /// Sync the cluster ID of the recorded list, and start Raft.
    Start(Founders),
    /// Ask the peers again.
    Wait(Obstacle),
}

/// Returns the next action of founder `id`, whose durable state is `own`.
pub(super) fn next_step(id: NodeId, own: &Report, peers: &Reports) -> Step {
    // A member that has started knows that all founders confirmed its list, even if some of them
    // have since been lost.
    if let Some(founders) = &own.founders {
        let cluster_id = founders.cluster_id();
        if peers.values().any(|report| report.cluster_id == Some(cluster_id)) {
            return Step::Start(founders.clone());
        }
    }
    if let Some((&peer, _)) = peers.iter().find(|(_, report)| report.cluster_id.is_some()) {
        return Step::Wait(Obstacle::OtherCluster(peer));
    }

    // Collect every founder's report. A list can't be taken back, so don't record one while the
    // founders' flags disagree.
    let mut reports = Vec::new();
    let mut absent = NodeSet::EMPTY;
    for founder in 1..=own.founder_count {
        let report = if founder == id { Some(own) } else { peers.get(&founder) };
        match report {
            None => absent.insert(founder),
            Some(report) if report.founder_count != own.founder_count => {
                return Step::Wait(Obstacle::OtherFlags(founder));
            }
            Some(report) => reports.push(report),
        }
    }
    if !absent.is_empty() {
        return Step::Wait(Obstacle::AbsentFounders(absent));
    }

    // Start only if every disk in the list has recorded it.
    let founders = Founders(reports.iter().map(|report| report.disk).collect());
    let mut unconfirmed = NodeSet::EMPTY;
    for (founder, report) in (1..).zip(reports) {
        match &report.founders {
            None => unconfirmed.insert(founder),
            Some(recorded) if *recorded == founders => {}
            Some(_) => return Step::Wait(Obstacle::ReplacedDisk),
        }
    }

    if unconfirmed.contains(id) {
        Step::Record(founders)
    } else if unconfirmed.is_empty() {
        Step::Start(founders)
    } else {
        Step::Wait(Obstacle::AbsentFounders(unconfirmed))
    }
}
