//! Tests for the invariants. Each has a run that violates it and a similar run that doesn't.

mod roster;
mod run;

mod admin;
mod commits;
mod config_safety;
mod disks;
mod elections;
mod event_order;
mod evidence;
mod halts;
mod members;
mod reads;
mod refusals;
mod retries;
mod states;

use run::Run;
use squall_history::History;
use squall_history::linearizability::SearchLimits;
use squall_system::{
    HaltReason, MessageKind, MessageSummary, RaftEvent, RaftEventKind, RaftEventKinds, ReadPath,
};
use squall_trace::{AppliedExemption, EventKind, Exemption, FaultId, MessageId, PanicInfo, Phase};

#[test]
fn at_most_one_leader_per_term() {
    Run::new().lead(1, 2).lead(1, 2).lead(3, 3).assert_ok();
    Run::new()
        .lead(1, 2)
        .lead(3, 2)
        .lead(2, 2)
        .assert_violation("election-safety/two-leaders-one-term");
}

#[test]
fn node_is_elected_at_most_once_per_term() {
    let twice = "election-safety/led-twice";
    Run::new().lead(1, 2).follow(1, 2).lead(1, 3).assert_ok();
    Run::new().lead(1, 2).follow(1, 2).lead(1, 2).assert_violation(twice);
    // The node restarts after persisting the term.
    let mut run = Run::new();
    run.vote(1, 2, 1).vote(2, 2, 1).persist(1, 2, 1).lead(1, 2).crash(1).start(1);
    run.recover(1, 2, 1).lead(1, 2).assert_violation(twice);
    // The node restarts after revealing the term in a message.
    let mut run = Run::new();
    run.vote(1, 2, 1).send_vote(1, 2, 2).vote(2, 2, 1).lead(1, 2).crash(1).start(1);
    run.recover(1, 2, 1).lead(1, 2).assert_violation(twice);
    // The term was neither persisted nor revealed, so a sole voter may win it again.
    let mut run = Run::new();
    run.conf(1, 1, &[1, 2], &[]).conf(1, 2, &[1], &[]).vote(1, 2, 1).lead(1, 2);
    run.crash(1).start(1).recover(1, 1, 1).vote(1, 2, 1).lead(1, 2).assert_ok();
}

/// Returns a run in which n1, the sole voter, elects itself in term 2 and loses power before
/// persisting that term. If `is_reported` is true, n1 first sends an append in that term.
fn sole_voter_loses_term(is_reported: bool) -> Run {
    let mut run = Run::new();
    run.append(1, 1, 1).append(2, 1, 1).append(3, 1, 1).sync(1, 1);
    run.conf(1, 1, &[1], &[1, 2, 3]).conf(1, 2, &[1], &[]);
    run.vote(1, 2, 1).lead(1, 2).append(1, 2, 2).append(1, 3, 2);
    if is_reported {
        run.send(1, 3, MessageKind::Append, 2);
    }
    run.crash(1).start(1).recover(1, 1, 0).append(1, 1, 1).follow(1, 1);
    run
}

#[test]
fn unpersisted_unrevealed_leadership_is_forgotten() {
    // n2 doesn't know yet that it was removed, and n1 votes for it.
    let elect = |mut run: Run| {
        run.conf(2, 1, &[1], &[1, 2, 3]).vote(2, 2, 2).vote(1, 2, 2).lead(2, 2);
        run.append(2, 2, 2);
        run
    };
    elect(sole_voter_loses_term(false)).append_as(2, 3, 2, 7).append_as(1, 2, 2, 202).assert_ok();
    elect(sole_voter_loses_term(true)).assert_violation("election-safety/two-leaders-one-term");
    // The forgotten leader doesn't need to have entries that term 1 commits later.
    sole_voter_loses_term(false)
        .lead(2, 1)
        .append(2, 2, 1)
        .append(2, 3, 1)
        .commit(2, 3)
        .assert_ok();
    // The forgotten leader doesn't invalidate the lease of term 1 either.
    let mut run = sole_voter_loses_term(false);
    run.lead(2, 1).request_read(2, 1).serve_read(2, 1, ReadPath::Lease, 1).assert_ok();
}

#[test]
fn leader_must_step_down_before_truncating() {
    let cut = RaftEvent::Truncate { from: 1 };
    Run::new().lead(1, 2).append(1, 1, 2).follow(1, 3).report(1, cut).assert_ok();
    Run::new()
        .lead(1, 2)
        .append(1, 1, 2)
        .report(1, cut)
        .assert_violation("leader-append-only/truncated");
}

#[test]
fn entries_with_same_index_and_term_are_equal() {
    Run::new().append(1, 1, 1).append(2, 1, 1).append(1, 2, 1).append(2, 2, 2).assert_ok();
    Run::new().append(1, 1, 1).append_as(2, 1, 1, 7).assert_violation("log-matching/diverged");
}

#[test]
fn unreplicated_entry_lost_in_crash_is_forgotten() {
    let again = |run: &mut Run| {
        run.crash(1).start(1).recover(1, 1, 1);
        run.append_as(1, 1, 2, 7);
    };
    let mut run = Run::new();
    again(run.append(1, 1, 2));
    run.assert_ok();
    // The entry had reached another node.
    let mut run = Run::new();
    again(run.append(1, 1, 2).append(2, 1, 2));
    run.assert_violation("log-matching/diverged");
    // The entry had been persisted.
    let durable = RaftEvent::Persisted { term: 1, vote: 1, commit: 0, last_index: 1 };
    let mut run = Run::new();
    again(run.append(1, 1, 2).report(1, durable));
    run.assert_violations(&["log-persistence/changed", "log-matching/diverged"]);
    // The node didn't crash.
    Run::new().append(1, 1, 2).append_as(1, 1, 2, 7).assert_violation("log-matching/diverged");
}

#[test]
fn matching_entries_have_matching_predecessors() {
    let mut run = Run::new();
    run.append(1, 1, 1).append(1, 2, 3).append(2, 1, 2).append(2, 2, 3);
    run.assert_violation("log-matching/diverged");
    Run::new().append(1, 1, 1).append(1, 3, 1).assert_violation("log-matching/gap");
}

#[test]
fn terms_in_log_never_decrease() {
    Run::new().append(1, 1, 2).append(1, 2, 2).append(1, 3, 3).assert_ok();
    Run::new().append(1, 1, 2).append(1, 2, 1).assert_violation("log-matching/term-decreased");
    // The preceding term comes from a snapshot.
    let installed = RaftEvent::SnapshotInstalled { index: 4, term: Some(3), digest: Some(9) };
    Run::new().report(1, installed).append(1, 5, 2).assert_violation("log-matching/term-decreased");
}

#[test]
fn leader_has_entries_committed_in_earlier_terms() {
    let committed = || {
        let mut run = Run::new();
        run.lead(1, 1).append(1, 1, 1).append(2, 1, 1).append(1, 2, 1).commit(1, 1);
        run
    };
    committed().lead(2, 2).assert_ok();
    committed().lead(3, 1 + 1).assert_violation("leader-completeness/missing-committed");
    committed()
        .append(3, 1, 2)
        .lead(3, 3)
        .assert_violation("leader-completeness/missing-committed");
    // A commit in term 5 puts no requirement on a stale leader of term 4.
    Run::new().lead(1, 5).append(1, 1, 5).commit(1, 1).lead(3, 4).assert_ok();
    let installed = RaftEvent::SnapshotInstalled { index: 1, term: Some(1), digest: Some(9) };
    committed().report(3, installed).lead(3, 2).assert_ok();
}

#[test]
fn missing_entry_is_described_in_the_order_of_the_commit_and_the_election() {
    let message = |run: &Run| run.checker.violations()[0].message.clone();

    let early = message(Run::new().lead(1, 1).append(1, 1, 1).commit(1, 1).lead(3, 2));
    assert!(early.starts_with("n3 became leader in term 2 without the committed"), "{early}");

    let late = message(Run::new().lead(1, 1).append(1, 1, 1).lead(3, 2).commit(1, 1));
    assert!(late.starts_with("n1 committed entry 1 (term 1) after n3 became leader"), "{late}");
}

#[test]
fn late_commit_is_checked_against_later_leaders() {
    let missing = "leader-completeness/missing-committed";
    // n1 reports a commit from term 1 only after n3 has become leader of term 3.
    let elected = |held: &[(u64, u64)]| {
        let mut run = Run::new();
        run.lead(1, 1).append(1, 1, 1).append(2, 1, 1).append(1, 2, 1).append(2, 2, 1);
        for &(index, term) in held {
            run.append(3, index, term);
        }
        run.lead(3, 3);
        run
    };
    elected(&[(1, 1), (2, 1)]).commit(1, 2).assert_ok();
    elected(&[(1, 1)]).commit(1, 1).assert_ok();
    elected(&[(1, 1)]).commit(1, 2).assert_violation(missing);
    elected(&[(1, 1), (2, 2)]).commit(1, 2).assert_violation(missing);
    // The check looks back from the last entry at election time, even if the leader has appended
    // more since.
    elected(&[(1, 1), (2, 2), (3, 2)]).append(3, 4, 3).commit(1, 2).assert_violation(missing);
    elected(&[(1, 1), (2, 1), (3, 2)]).append(3, 4, 3).commit(1, 2).assert_ok();
    // Entries that the new leader appended after its election don't count.
    elected(&[(1, 1)]).append(3, 2, 3).commit(1, 2).assert_violation(missing);
    // The leader's snapshot covers the entry.
    let mut run = Run::new();
    run.lead(1, 1).append(1, 1, 1).append(2, 1, 1);
    run.report(3, RaftEvent::SnapshotInstalled { index: 1, term: Some(1), digest: Some(9) });
    run.lead(3, 3).commit(1, 1).assert_ok();
    // A commit reported in a later term may have happened after the election.
    elected(&[(1, 1)]).follow(1, 4).commit(1, 2).assert_ok();
}

#[test]
fn commit_index_stays_within_log() {
    let beyond = "commit-monotonic/beyond-log";
    let entries = || {
        let mut run = Run::with_log();
        run.append(1, 1, 1).append(1, 2, 1);
        run
    };
    entries().commit(1, 2).assert_ok();
    entries().commit(1, 3).assert_violation(beyond);
    let recovered = |commit| {
        let mut run = entries();
        run.crash(1).start(1).recover_committed(1, 1, 0, commit).append(1, 1, 1).append(1, 2, 1);
        run.follow(1, 1);
        run
    };
    recovered(2).assert_ok();
    recovered(3).assert_violation(beyond);
    // A snapshot may cover the commit index, and a system that doesn't report its log is not
    // checked.
    let installed = RaftEvent::SnapshotInstalled { index: 3, term: Some(1), digest: Some(9) };
    entries().report(1, installed).commit(1, 3).assert_ok();
    Run::new().commit(1, 3).assert_ok();
}

#[test]
fn gap_in_applied_indexes_is_a_violation_only_if_snapshots_are_reported() {
    let gap = |mut run: Run| {
        run.apply(1, 1, 1, 1).apply(1, 3, 1, 3);
        run
    };
    gap(Run::new()).assert_violation("apply-order/gap");
    gap(Run::declaring(RaftEventKinds::NONE)).assert_ok();
    // A node that doesn't report its recovery may resume at any index.
    let snapshots = RaftEventKinds::of(&[RaftEventKind::SnapshotInstalled]);
    Run::declaring(snapshots).apply(1, 7, 1, 7).apply(1, 8, 1, 8).assert_ok();
    gap(Run::declaring(snapshots)).assert_violation("apply-order/gap");
}

#[test]
fn configurations_are_compared_only_if_they_are_known_to_be_committed() {
    // Either configuration may still be overwritten.
    Run::new().conf(1, 1, &[1, 2], &[]).conf(2, 1, &[2, 3], &[]).assert_ok();
    let mut run = Run::new();
    run.apply(1, 1, 1, 1).conf(1, 1, &[1, 2], &[]).apply(2, 1, 1, 1).conf(2, 1, &[2, 3], &[]);
    run.assert_violation("config-safety/diverged");
}

#[test]
fn vote_response_with_unreported_outcome_is_not_binding() {
    let summary = MessageSummary::new(MessageKind::VoteResponse).with_term(2);
    let message = MessageId { from: 1, to: 3, number: 1 };
    let mut run = Run::new();
    run.vote(1, 2, 3).event(EventKind::Send { message, summary, contents: None });
    run.crash(1).start(1).recover(1, 1, 0).assert_ok();
}

#[test]
fn term_never_decreases() {
    Run::new().follow(1, 3).follow(1, 3).follow(1, 4).assert_ok();
    Run::new().follow(1, 3).follow(1, 2).assert_violation("term-monotonic/decreased");
}

#[test]
fn only_persisted_term_must_survive_restart() {
    Run::new().persist(1, 2, 0).follow(1, 3).crash(1).start(1).recover(1, 2, 0).assert_ok();
    let mut run = Run::new();
    run.persist(1, 3, 0).crash(1).start(1).recover(1, 2, 0);
    run.assert_violation("term-monotonic/decreased");
}

#[test]
fn commit_index_never_decreases_within_incarnation() {
    let entries = || {
        let mut run = Run::new();
        run.append(1, 1, 1).append(1, 2, 1).commit(1, 2);
        run
    };
    entries().crash(1).start(1).recover(1, 1, 0).append(1, 1, 1).commit(1, 1).assert_ok();
    entries().commit(1, 1).assert_violation("commit-monotonic/decreased");
    entries().append(1, 3, 1).report(1, RaftEvent::Truncate { from: 3 }).assert_ok();
    let cut = RaftEvent::Truncate { from: 2 };
    entries().report(1, cut).assert_violation("commit-monotonic/truncated-committed");
    // Installing a snapshot advances the commit index.
    let installed = || {
        let mut run = entries();
        run.report(1, RaftEvent::SnapshotInstalled { index: 5, term: Some(1), digest: Some(9) })
            .append(1, 6, 1);
        run
    };
    installed().commit(1, 6).assert_ok();
    installed().commit(1, 4).assert_violation("commit-monotonic/decreased");
    let cut = RaftEvent::Truncate { from: 5 };
    installed().report(1, cut).assert_violation("commit-monotonic/truncated-committed");
}

#[test]
fn vote_is_binding_once_persisted_or_sent() {
    Run::new().vote(1, 2, 3).vote(1, 3, 2).assert_ok();
    Run::new().vote(1, 2, 3).vote(1, 2, 2).assert_violation("vote-persistence/changed");
    // The first vote was neither persisted nor sent.
    let mut run = Run::new();
    run.vote(1, 2, 3).crash(1).start(1).recover(1, 1, 0).vote(1, 2, 2).assert_ok();
    let mut run = Run::new();
    run.vote(1, 2, 3).send_vote(1, 3, 2).crash(1).start(1).recover(1, 1, 0);
    run.assert_violation("vote-persistence/forgotten");
    let mut run = Run::new();
    run.vote(1, 2, 3).persist(1, 2, 3).crash(1).start(1).recover(1, 2, 0);
    run.assert_violation("vote-persistence/forgotten");
    let mut run = Run::new();
    run.vote(1, 2, 3).persist(1, 2, 3).crash(1).start(1).recover(1, 2, 3).vote(1, 2, 2);
    run.assert_violation("vote-persistence/changed");
}

#[test]
fn replicas_must_converge_after_healing() {
    let phase = || EventKind::Phase { name: Phase::FinalReads };
    Run::new().apply(1, 1, 1, 5).apply(2, 1, 1, 5).apply(2, 2, 1, 6).event(phase()).assert_ok();
    let mut run = Run::new();
    run.apply(1, 1, 1, 5).apply(2, 1, 1, 6).event(phase());
    let found: Vec<String> =
        run.checker.violations().iter().map(|v| v.signature.to_string()).collect();
    assert_eq!(found, ["state-machine-safety/apply-mismatch", "convergence/diverged"]);
}

#[test]
fn digest_that_never_changes_compares_no_replicas() {
    for (second, is_compared) in [(6, true), (5, false)] {
        let mut run = Run::new();
        for node in [1, 2] {
            run.apply(node, 1, 1, 5).apply(node, 2, 1, second);
        }
        run.event(EventKind::Phase { name: Phase::FinalReads });
        assert_eq!(run.checker.has_compared_replicas(), is_compared);
    }
}

#[test]
fn panics_and_unexpected_halts_are_violations() {
    let panic = PanicInfo { place: "raft_log.rs:7".into(), message: "out of range".into() };
    let panic = EventKind::Panic { node: 1, panic: Box::new(panic) };
    Run::new().event(panic.clone()).event(panic).assert_violation("sut/panic#raft_log.rs:7");
    let halt = |reason| EventKind::Halt { node: 1, reason, detail: "".into() };
    Run::new().event(halt(HaltReason::Corrupt)).assert_violation("sut/halt#corrupt");
    Run::new().event(halt(HaltReason::Inconsistent)).assert_violation("sut/halt#inconsistent");
    Run::new().event(halt(HaltReason::Library)).assert_violation("sut/halt#library");

    // An exemption applies to one process of one node.
    let exempt = |node| EventKind::from(AppliedExemption::new(Exemption::DamagedExit, [node], ""));
    let start = EventKind::Start { node: 1, incarnation: 1, reports: Default::default() };
    let corrupt = || halt(HaltReason::Corrupt);
    Run::new().event(exempt(1)).event(corrupt()).assert_ok();
    let looping = halt(HaltReason::Hung);
    Run::new().event(exempt(1)).event(looping).assert_violation("sut/hung");
    Run::new().event(exempt(2)).event(corrupt()).assert_violation("sut/halt#corrupt");
    Run::new().event(exempt(1)).event(start).event(corrupt()).assert_violation("sut/halt#corrupt");
}

#[test]
fn halt_needs_an_event_that_supports_its_reason() {
    use squall_trace::{FaultDetail, FaultKind};

    let fault = |kind: FaultKind, how: &'static str, node| {
        let detail = Box::new(FaultDetail::for_nodes(how, [node].into_iter().collect()));
        EventKind::FaultStart { fault: FaultId::numbered(1), kind, detail }
    };
    for (reason, [cause, other]) in [
        (HaltReason::Stopped, [1, 2].map(|node| fault(FaultKind::Crash, "stop", node))),
        (
            HaltReason::DiskFailed,
            [1, 2].map(|node| AppliedExemption::new(Exemption::DiskErrorExit, [node], "").into()),
        ),
    ] {
        let halt = || EventKind::Halt { node: 1, reason, detail: "".into() };
        Run::new().event(cause).event(halt()).assert_ok();
        let signature = format!("sut/halt#{}", reason.name());
        Run::new().event(other).event(halt()).assert_violation(&signature);
    }

    // No other crash is a request to stop, and nor is a task that happens to have that name.
    for other in [fault(FaultKind::Crash, "kill", 1), fault(FaultKind::Task, "stop", 1)] {
        let halt = EventKind::Halt { node: 1, reason: HaltReason::Stopped, detail: "".into() };
        Run::new().event(other).event(halt).assert_violation("sut/halt#stopped");
    }
}

#[test]
fn added_node_and_node_of_a_role_may_not_leave_unasked() {
    use squall_system::{AdminRequest, ConfChange, ConfTransition};

    let halt = EventKind::Halt { node: 9, reason: HaltReason::Removed, detail: "".into() };
    Run::new().event(halt.clone()).assert_ok();

    let id = squall_history::OpId { client: 0, number: 1 };
    let changes = vec![ConfChange::AddVoter(9)];
    let admin = Box::new(AdminRequest::Reconfigure { changes, transition: ConfTransition::Auto });
    let mut checker = squall_checker::Checker::default();
    for (kind, may_leave) in
        [(EventKind::AdminInvoke { id, admin }, true), (EventKind::AdminDone { id }, false)]
    {
        checker.observe(&squall_trace::Event { seq: 0, at: 0, cause: 0, kind });
        assert_eq!(checker.exit_context(9).may_leave, may_leave);
    }
    checker.observe(&squall_trace::Event { seq: 0, at: 0, cause: 0, kind: halt.clone() });
    assert_eq!(checker.violations()[0].signature, "sut/halt#removed");

    let launch = EventKind::Launch {
        node: 9,
        tier: "proxy".into(),
        release: "".into(),
        command: Default::default(),
        environment: Default::default(),
        dumps_stacks: false,
    };
    Run::new().event(launch).event(halt).assert_violation("sut/halt#removed");
}

#[test]
fn run_without_successful_operation_is_inconclusive() {
    let verdict = Run::new().checker.finish(&History::default(), SearchLimits::new(1000));
    assert_eq!(verdict.name(), "inconclusive");
}
