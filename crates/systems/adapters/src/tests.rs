//! Smoke tests of each adapter.

use crate::openraft::{self, Workarounds};
use crate::raft_rs::DriverMode;
use crate::{adapter, raft, systems};

/// The last system, `raft-consensus`, is excluded because it fails even without faults.
#[test]
fn every_library_passes_without_faults() {
    let mut systems = systems();
    systems.pop();
    for system in systems {
        squall::test(system, "steady", 5);
    }
}

/// An `openraft` leader resumes leading after a restart without an election, and the adapter must
/// report that.
#[test]
fn openraft_leader_resumes_after_restart() {
    let system = adapter::<openraft::Node, _>("openraft-0.9", "0.9.25", Workarounds::Timeouts);
    squall::test(system, "single-node", 3);
}

#[test]
fn openraft_completes_membership_changes() {
    let system = adapter::<openraft::Node, _>("openraft-0.9", "0.9.25", Workarounds::All);
    squall::test(system, "grow-and-shrink", 2);
}

/// Lease reads involve no quorum round trip, and the checkers must not require one.
#[test]
fn lease_reads_pass_without_faults() {
    squall::test(raft("raft-0.7-leases", DriverMode::Leases), "steady", 2);
}
