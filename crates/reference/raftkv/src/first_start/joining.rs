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

use squall_system::{NodeId, NodeSet};

use super::{Obstacle, Reports};

/// Returns the reason why node `id` can't start yet, if there is one.
///
/// `registered` has the reports of the members that have registered this node's disk. `listed` is
/// the nodes in `--cluster`, which are taken for the voters if no report includes a membership.
pub(super) fn obstacle(id: NodeId, listed: NodeSet, registered: &Reports) -> Option<Obstacle> {
    if registered.is_empty() {
        return Some(Obstacle::NotAdded);
    }

    let memberships = registered.values().filter_map(|report| report.membership);
    let mut voters = match memberships.max_by_key(|membership| membership.applied) {
        Some(newest) if !newest.contains(id) => return Some(Obstacle::NotAdded),
        Some(newest) => newest.voters(),
        None => listed,
    };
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
    use crate::first_start::{Membership, Report};

    /// Returns the report of a member that has applied a membership of nodes 1 to `voters`.
    fn report(applied: u64, voters: u64) -> Report {
        let status = RaftStatus { applied, voters: NodeSet::first_n(voters), ..Default::default() };
        let membership = Some(Membership::from(status));
        Report { disk: 1, cluster_id: None, founders: None, founder_count: 0, membership }
    }

    fn obstacle_of_fourth<const N: usize>(reports: [(NodeId, Report); N]) -> Option<Obstacle> {
        obstacle(4, NodeSet::first_n(4), &Reports::from(reports))
    }

    #[test]
    fn node_needs_a_majority_of_the_other_voters() {
        let absent = Obstacle::AbsentVoters(NodeSet::from_iter([2, 3]));
        assert_eq!(obstacle_of_fourth([(1, report(9, 4))]), Some(absent));
        assert_eq!(obstacle_of_fourth([(1, report(9, 4)), (3, report(9, 4))]), None);
    }

    #[test]
    fn newest_membership_decides() {
        assert_eq!(obstacle_of_fourth([]), Some(Obstacle::NotAdded));
        assert_eq!(obstacle_of_fourth([(1, report(8, 3)), (2, report(9, 4))]), None);

        let removed = obstacle_of_fourth([(1, report(10, 3)), (2, report(9, 4))]);
        assert_eq!(removed, Some(Obstacle::NotAdded));
    }

    #[test]
    fn flags_name_the_voters_if_no_member_does() {
        let silent = || Report { membership: None, ..report(0, 0) };
        assert!(obstacle_of_fourth([(1, silent())]).is_some());
        assert_eq!(obstacle_of_fourth([(1, silent()), (2, silent())]), None);
    }
}
