//! Tests for the read freshness, lease and read quorum checks.

use squall_system::{RaftEvent, ReadPath};

use super::run::Run;

/// Returns a run in which n1 and n2 have two entries, and the leader n1 has committed both.
fn committed() -> Run {
    let mut run = Run::new();
    for node in [1, 2] {
        run.append(node, 1, 1).append(node, 2, 1);
    }
    run.lead(1, 1).follow(2, 1).commit(1, 2);
    run
}

#[test]
fn read_reflects_commits_before_its_request() {
    let stale = "read-freshness/stale";
    for path in [ReadPath::ReadIndex, ReadPath::FollowerReadIndex, ReadPath::Lease, ReadPath::Log] {
        committed().request_read(2, 1).serve_read(2, 1, path, 2).assert_ok();
        committed().request_read(2, 1).serve_read(2, 1, path, 1).assert_violation(stale);
    }
    committed().request_read(2, 1).serve_read(2, 1, ReadPath::Local, 1).assert_ok();
    committed().request_read(2, 1).serve_read(2, 1, ReadPath::Session, 1).assert_ok();
}

#[test]
fn read_may_miss_commits_after_its_request() {
    let path = ReadPath::ReadIndex;
    let mut run = committed();
    run.request_read(2, 1).append(1, 3, 1).commit(1, 3).serve_read(2, 1, path, 2).assert_ok();
    // After a retry to the same node, the response may still be to the first request.
    let mut run = committed();
    run.request_read(2, 1)
        .append(1, 3, 1)
        .commit(1, 3)
        .request_read(2, 1)
        .serve_read(2, 1, path, 2)
        .assert_ok();
    // A retry to a different node is measured from when that node received it.
    let mut run = committed();
    run.request_read(1, 1)
        .append(1, 3, 1)
        .commit(1, 3)
        .request_read(2, 1)
        .serve_read(2, 1, path, 2);
    run.assert_violation("read-freshness/stale");
    // The client's next operation is measured from its own request.
    let mut run = committed();
    run.request_read(2, 1)
        .append(1, 3, 1)
        .commit(1, 3)
        .request_read(2, 2)
        .serve_read(2, 2, path, 2);
    run.assert_violation("read-freshness/stale");
    // A late response to an abandoned operation is not checked.
    let mut run = committed();
    run.request_read(2, 1)
        .append(1, 3, 1)
        .commit(1, 3)
        .request_read(2, 2)
        .serve_read(2, 1, path, 1)
        .assert_ok();
}

#[test]
fn lease_read_requires_no_newer_leader() {
    let read = |run: &mut Run| {
        run.request_read(1, 1).serve_read(1, 1, ReadPath::Lease, 2);
    };
    let mut run = committed();
    read(&mut run);
    run.lead(2, 2).assert_ok();
    let mut run = committed();
    read(run.lead(2, 2));
    run.assert_violation("lease/deposed");
    // The lease only has to be valid when the request arrives, even if the response is delayed.
    committed().request_read(1, 1).lead(2, 2).serve_read(1, 1, ReadPath::Lease, 2).assert_ok();
    // The lease check doesn't apply to ReadIndex reads.
    committed().lead(2, 2).request_read(1, 1).serve_read(1, 1, ReadPath::ReadIndex, 2).assert_ok();
    // n1 has been reelected in an even later term.
    let mut run = committed();
    read(run.lead(2, 2).lead(1, 3));
    run.assert_ok();
    let other = RaftEvent::Role { role: squall_system::Role::Candidate, term: 2, leader: 0 };
    let mut run = committed();
    read(run.report(2, other));
    run.assert_ok();
}

#[test]
fn read_of_an_unknown_request_tests_nothing() {
    for (number, is_tested) in [(1, true), (7, false)] {
        let mut run = committed();
        run.request_read(1, 1).serve_read(1, number, ReadPath::Lease, 2);
        assert_eq!(run.has_tested("read-freshness"), is_tested);
        assert_eq!(run.has_tested("lease"), is_tested);
    }
}
