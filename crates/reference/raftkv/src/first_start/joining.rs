//! The rule by which a node with `--join` may start Raft.
//!
//! An added member that loses its disk must be recognized when it returns on an empty one. Its disk
//! ID is written to the log, but it can vote and acknowledge entries before a given peer has applied
//! that record. So before it starts, a majority of the other voters must each have synced its disk
//! ID. A voter does so for only one disk per node, and any two majorities overlap, so a second disk
//! can't collect another majority.
//!
//! For example, node 4 joins nodes 1 to 3, and is registered by nodes 1 and 2. It then loses its
//! disk. Node 3 may register the new one, but either of the others rejects it.
//!
//! If the other voters are even in number, a majority of them is more than Raft needs. For example,
//! node 3 can't join nodes 1 and 2 while node 2 is down. Waiting is the only safe choice, because
//! node 2 may return, and may have been serving with an earlier disk of node 3.

use squall_system::{NodeId, NodeSet};

use super::{Obstacle, Reports};

/// Returns the reason why node `id` can't start yet, if there is one.
///
/// `registered` has the reports of the members that have registered this node's disk.
pub(super) fn obstacle(id: NodeId, registered: &Reports) -> Option<Obstacle> {
    let memberships = registered.values().filter_map(|report| report.membership);
    let newest = memberships.max_by_key(|membership| membership.applied);
    let Some(newest) = newest.filter(|newest| newest.contains(id)) else {
        return Some(Obstacle::NotAdded);
    };

    let mut voters = newest.voters();
    voters.remove(id);
    let registered: NodeSet = registered.keys().copied().collect();
    if voters.has_majority_in(registered) {
        return None;
    }
    Some(Obstacle::AbsentVoters(voters.difference(registered)))
}

#[cfg(test)]
mod tests {
    use squall_system::RaftStatus;

    use super::*;
    use crate::report::{Membership, Report};

    /// Returns the report of a member that has applied a membership of nodes 1 to `voters`.
    fn report(applied: u64, voters: u64) -> Report {
        let status = RaftStatus { applied, voters: NodeSet::first_n(voters), ..Default::default() };
        let membership = Some(Membership::from(status));
        Report { disk: 1, cluster_id: None, founders: None, founder_count: 0, membership }
    }

    fn obstacle_of_fourth<const N: usize>(reports: [(NodeId, Report); N]) -> Option<Obstacle> {
        obstacle(4, &Reports::from(reports))
    }

    #[test]
    fn node_needs_a_majority_of_the_other_voters() {
        let absent = Obstacle::AbsentVoters(NodeSet::from_iter([2, 3]));
        assert_eq!(obstacle_of_fourth([(1, report(9, 4))]), Some(absent));
        assert_eq!(obstacle_of_fourth([(1, report(9, 4)), (3, report(9, 4))]), None);
    }

    #[test]
    fn half_of_the_other_voters_is_not_enough() {
        let reports = Reports::from([(1, report(9, 3))]);
        assert_eq!(obstacle(3, &reports), Some(Obstacle::AbsentVoters(NodeSet::from_iter([2]))));
    }

    #[test]
    fn newest_membership_decides() {
        assert_eq!(obstacle_of_fourth([]), Some(Obstacle::NotAdded));
        assert_eq!(obstacle_of_fourth([(1, report(8, 3)), (2, report(9, 4))]), None);

        let removed = obstacle_of_fourth([(1, report(10, 3)), (2, report(9, 4))]);
        assert_eq!(removed, Some(Obstacle::NotAdded));
    }
}
