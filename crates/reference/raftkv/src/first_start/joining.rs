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
//! A majority is more than Raft needs if the other voters are even in number, and one lost disk
//! would then block a cluster that has a quorum. So exactly half of them are enough, provided that
//! the other half can't admit a second disk. One voter of that half settles this in either of two
//! ways:
//!
//! * It has lost its own disk, and so will never register another.
//! * It is still joining too, and has registered this disk. For example, nodes 4 and 5 are added to
//!   nodes 1 to 3, and node 1 fails before they start. They register each other.
//!
//! A voter that is merely silent settles nothing, since it may be serving with an earlier disk.

use squall_system::{NodeId, NodeSet};

use super::{Obstacle, Reports};

/// Returns the reason why node `id` can't start yet, if there is one.
///
/// `registered` has the reports of the members that have registered this node's disk. `listed` is
/// the nodes in `--cluster`, which are taken for the voters if no report includes a membership.
/// `fellows` is the nodes that have registered the disk while they are still joining themselves.
pub(super) fn obstacle(
    id: NodeId,
    listed: NodeSet,
    registered: &Reports,
    fellows: NodeSet,
) -> Option<Obstacle> {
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

    let lost: NodeSet = registered.values().flat_map(|report| &report.lost).copied().collect();
    let registered: NodeSet = registered.keys().copied().collect();
    if voters.has_majority_in(registered) {
        return None;
    }

    let absent = voters.difference(registered);
    let has_half = 2 * absent.len() == voters.len();
    let tie_breakers = absent.intersection(lost.union(fellows));
    if has_half && !tie_breakers.is_empty() {
        return None;
    }
    Some(Obstacle::AbsentVoters(absent))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use squall_system::RaftStatus;

    use super::*;
    use crate::report::{Membership, Report};

    /// Returns the report of a member that has applied a membership of nodes 1 to `voters`.
    fn report(applied: u64, voters: u64) -> Report {
        let status = RaftStatus { applied, voters: NodeSet::first_n(voters), ..Default::default() };
        let membership = Some(Membership::from(status));
        Report {
            disk: 1,
            cluster_id: None,
            founders: None,
            founder_count: 0,
            membership,
            lost: BTreeSet::new(),
        }
    }

    fn obstacle_of_fourth<const N: usize>(reports: [(NodeId, Report); N]) -> Option<Obstacle> {
        obstacle(4, NodeSet::first_n(4), &Reports::from(reports), NodeSet::EMPTY)
    }

    #[test]
    fn node_needs_a_majority_of_the_other_voters() {
        let absent = Obstacle::AbsentVoters(NodeSet::from_iter([2, 3]));
        assert_eq!(obstacle_of_fourth([(1, report(9, 4))]), Some(absent));
        assert_eq!(obstacle_of_fourth([(1, report(9, 4)), (3, report(9, 4))]), None);
    }

    #[test]
    fn lost_or_joining_voter_only_breaks_a_tie() {
        // Node `voters` is joining. Node 1 reports `lost`.
        let may_start = |voters, registered: &[NodeId], lost: &[NodeId], fellows: &[NodeId]| {
            let mut reports: Reports =
                registered.iter().map(|&id| (id, report(9, voters))).collect();
            reports.get_mut(&1).unwrap().lost.extend(lost);
            let fellows = fellows.iter().copied().collect();
            obstacle(voters, NodeSet::first_n(voters), &reports, fellows).is_none()
        };

        assert!(!may_start(5, &[1, 2], &[], &[]));
        assert!(may_start(5, &[1, 2], &[3], &[]));
        assert!(may_start(5, &[1, 2], &[], &[4]));

        // Less than half is never enough.
        assert!(!may_start(5, &[1], &[2, 3], &[4]));
        assert!(!may_start(4, &[1], &[2], &[3]));

        // Only a voter of the other half counts.
        assert!(!may_start(5, &[1, 2], &[2, 6], &[7]));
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
