//! Tests for the read freshness, lease and read quorum checks.

use squall_system::{Note, ReadPath};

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
fn a_read_holds_what_was_committed_when_it_was_asked() {
    let stale = "read-freshness/stale";
    for path in [ReadPath::ReadIndex, ReadPath::FollowerReadIndex, ReadPath::Lease, ReadPath::Log] {
        committed().ask(2, 1).answer(2, 1, path, 2).holds();
        committed().ask(2, 1).answer(2, 1, path, 1).breaks(stale);
    }
    committed().ask(2, 1).answer(2, 1, ReadPath::Local, 1).holds();
    committed().ask(2, 1).answer(2, 1, ReadPath::Session, 1).holds();
}

#[test]
fn a_read_may_miss_what_is_committed_while_it_waits() {
    let path = ReadPath::ReadIndex;
    let mut run = committed();
    run.ask(2, 1).append(1, 3, 1).commit(1, 3).answer(2, 1, path, 2).holds();
    // After a retry to the same node, the response may still be to the first request.
    let mut run = committed();
    run.ask(2, 1).append(1, 3, 1).commit(1, 3).ask(2, 1).answer(2, 1, path, 2).holds();
    // A retry to a different node is measured from when that node received it.
    let mut run = committed();
    run.ask(1, 1).append(1, 3, 1).commit(1, 3).ask(2, 1).answer(2, 1, path, 2);
    run.breaks("read-freshness/stale");
    // The client's next operation is measured from its own request.
    let mut run = committed();
    run.ask(2, 1).append(1, 3, 1).commit(1, 3).ask(2, 2).answer(2, 2, path, 2);
    run.breaks("read-freshness/stale");
    // A late response to an abandoned operation is not checked.
    let mut run = committed();
    run.ask(2, 1).append(1, 3, 1).commit(1, 3).ask(2, 2).answer(2, 1, path, 1).holds();
}

#[test]
fn nobody_leads_a_later_term_while_a_leader_reads_by_its_lease() {
    let read = |run: &mut Run| {
        run.ask(1, 1).answer(1, 1, ReadPath::Lease, 2);
    };
    let mut run = committed();
    read(&mut run);
    run.lead(2, 2).holds();
    let mut run = committed();
    read(run.lead(2, 2));
    run.breaks("lease/deposed");
    // The lease only has to be valid when the request arrives, even if the response is delayed.
    committed().ask(1, 1).lead(2, 2).answer(1, 1, ReadPath::Lease, 2).holds();
    // The lease check doesn't apply to ReadIndex reads.
    committed().lead(2, 2).ask(1, 1).answer(1, 1, ReadPath::ReadIndex, 2).holds();
    // n1 has been reelected in an even later term.
    let mut run = committed();
    read(run.lead(2, 2).lead(1, 3));
    run.holds();
    let other = Note::Role { role: squall_system::Role::Candidate, term: 2, leader: 0 };
    let mut run = committed();
    read(run.say(2, other));
    run.holds();
}

#[test]
fn a_majority_confirms_a_leader_after_it_was_asked() {
    let unconfirmed = "read-quorum/unconfirmed";
    let path = ReadPath::ReadIndex;
    let leader = || {
        let mut run = committed();
        run.conf(1, 1, &[1, 2, 3], &[]);
        run
    };
    leader().ask(1, 1).beat(1, 2).answer(1, 1, path, 2).holds();
    leader().ask(1, 1).answer(1, 1, path, 2).breaks(unconfirmed);
    // Messages from before the request, and messages from non-voters, don't count as confirmation.
    leader().beat(1, 2).ask(1, 1).answer(1, 1, path, 2).breaks(unconfirmed);
    leader().ask(1, 1).beat(1, 4).answer(1, 1, path, 2).breaks(unconfirmed);
    // Other read paths are not checked.
    leader().ask(1, 1).answer(1, 1, ReadPath::Local, 2).holds();
    leader().ask(1, 1).answer(1, 1, ReadPath::FollowerReadIndex, 2).holds();
}

#[test]
fn both_halves_of_a_joint_configuration_confirm_a_read() {
    let path = ReadPath::ReadIndex;
    let joint = || {
        let mut run = committed();
        run.conf(1, 2, &[1, 4, 5], &[1, 2, 3]).ask(1, 1).beat(1, 4);
        run
    };
    joint().beat(1, 2).answer(1, 1, path, 2).holds();
    joint().answer(1, 1, path, 2).breaks("read-quorum/unconfirmed");
    // The configuration changed during the read, so it is unclear which quorum applies.
    joint().conf(1, 3, &[1, 4, 5], &[]).answer(1, 1, path, 2).holds();
}
