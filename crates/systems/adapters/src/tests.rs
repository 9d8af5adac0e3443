//! Smoke tests of each adapter.

use crate::openraft::{self, Workarounds};
use crate::raft_rs::Habits;
use crate::{adapter, raft, systems};

/// The last system, `raft-consensus`, is excluded because it fails even without faults.
#[test]
fn every_library_serves_a_calm_cluster() {
    let mut systems = systems();
    systems.pop();
    for system in systems {
        squall::test(system, "steady", 5);
    }
}

/// An `openraft` leader resumes leading after a restart without an election, and the adapter must
/// report that.
#[test]
fn a_leader_that_starts_again_may_lead_on() {
    let careful = adapter::<openraft::Node, _>("openraft-0.9", "0.9.25", Workarounds::Answers);
    squall::test(careful, "single-node", 3);
}

#[test]
fn openraft_changes_its_members() {
    let careful = adapter::<openraft::Node, _>("openraft-0.9", "0.9.25", Workarounds::All);
    squall::test(careful, "grow-and-shrink", 2);
}

/// Lease reads involve no quorum round trip, and the checkers must not require one.
#[test]
fn leases_hold_in_a_calm_cluster() {
    squall::test(raft("raft-0.7-leases", Habits::Leases), "steady", 2);
}
