//! Tests for the invariants. Each has a run that violates it and a similar run that doesn't.

mod run;

mod admin;
mod commits;
mod config_safety;
mod disks;
mod folds;
mod notes;
mod proofs;
mod reads;
mod retries;
mod states;

use run::Run;
use squall_history::History;
use squall_history::linearizability::Limits;
use squall_system::{DiskFault, HaltReason, MessageKind, Note, ReadPath};
use squall_trace::{Kind, PanicInfo, Phase};

#[test]
fn two_leaders_need_two_terms() {
    Run::new().lead(1, 2).lead(1, 2).lead(3, 3).holds();
    Run::new().lead(1, 2).lead(3, 2).lead(2, 2).breaks("election-safety/two-leaders-one-term");
}

#[test]
fn a_node_leads_a_term_once() {
    let twice = "election-safety/led-twice";
    Run::new().lead(1, 2).follow(1, 2).lead(1, 3).holds();
    Run::new().lead(1, 2).follow(1, 2).lead(1, 2).breaks(twice);
    // The node restarts after persisting the term.
    let mut run = Run::new();
    run.vote(1, 2, 1).vote(2, 2, 1).persist(1, 2, 1).lead(1, 2).crash(1).start(1);
    run.recover(1, 2, 1).lead(1, 2).breaks(twice);
    // The node restarts after revealing the term in a message.
    let mut run = Run::new();
    run.vote(1, 2, 1).send_vote(1, 2, 2).vote(2, 2, 1).lead(1, 2).crash(1).start(1);
    run.recover(1, 2, 1).lead(1, 2).breaks(twice);
    // The term was neither persisted nor revealed, so a sole voter may win it again.
    let mut run = Run::new();
    run.conf(1, 1, &[1, 2], &[]).conf(1, 2, &[1], &[]).vote(1, 2, 1).lead(1, 2);
    run.crash(1).start(1).recover(1, 1, 1).vote(1, 2, 1).lead(1, 2).holds();
}

/// Returns a run in which n1, the sole voter, elects itself in term 2 and loses power before
/// persisting that term.
fn led_and_lost(is_reported: bool) -> Run {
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
fn a_term_that_was_lost_before_anybody_knew_of_it_was_never_led() {
    // n2 doesn't know yet that it was removed, and n1 votes for it.
    let elect = |mut run: Run| {
        run.conf(2, 1, &[1], &[1, 2, 3]).vote(2, 2, 2).vote(1, 2, 2).lead(2, 2);
        run.append(2, 2, 2);
        run
    };
    elect(led_and_lost(false)).append_as(2, 3, 2, 7).append_as(1, 2, 2, 202).holds();
    elect(led_and_lost(true)).breaks("election-safety/two-leaders-one-term");
    // The forgotten leader doesn't need to have entries that term 1 commits later.
    led_and_lost(false).lead(2, 1).append(2, 2, 1).append(2, 3, 1).commit(2, 3).holds();
    // The forgotten leader doesn't invalidate the lease of term 1 either.
    let mut run = led_and_lost(false);
    run.lead(2, 1).ask(2, 1).answer(2, 1, ReadPath::Lease, 1).holds();
}

#[test]
fn a_leader_cuts_its_log_only_as_a_follower() {
    let cut = Note::Truncate { from: 1 };
    Run::new().lead(1, 2).append(1, 1, 2).follow(1, 3).say(1, cut).holds();
    Run::new().lead(1, 2).append(1, 1, 2).say(1, cut).breaks("leader-append-only/truncated");
}

#[test]
fn entries_of_one_index_and_term_are_the_same() {
    Run::new().append(1, 1, 1).append(2, 1, 1).append(1, 2, 1).append(2, 2, 2).holds();
    Run::new().append(1, 1, 1).append_as(2, 1, 1, 7).breaks("log-matching/diverged");
}

#[test]
fn an_entry_that_nobody_else_saw_and_a_crash_took_was_never() {
    let again = |run: &mut Run| {
        run.crash(1).start(1).recover(1, 1, 1);
        run.append_as(1, 1, 2, 7);
    };
    let mut run = Run::new();
    again(run.append(1, 1, 2));
    run.holds();
    // The entry had reached another node.
    let mut run = Run::new();
    again(run.append(1, 1, 2).append(2, 1, 2));
    run.breaks("log-matching/diverged");
    // The entry had been persisted.
    let durable = Note::Persisted { term: 1, vote: 1, commit: 0, last_index: 1 };
    let mut run = Run::new();
    again(run.append(1, 1, 2).say(1, durable));
    run.breaks_all(&["log-kept/changed", "log-matching/diverged"]);
    // The node didn't crash.
    Run::new().append(1, 1, 2).append_as(1, 1, 2, 7).breaks("log-matching/diverged");
}

#[test]
fn equal_entries_stand_behind_equal_logs() {
    let mut run = Run::new();
    run.append(1, 1, 1).append(1, 2, 3).append(2, 1, 2).append(2, 2, 3);
    run.breaks("log-matching/diverged");
    Run::new().append(1, 1, 1).append(1, 3, 1).breaks("log-matching/gap");
}

#[test]
fn the_terms_of_a_log_rise() {
    Run::new().append(1, 1, 2).append(1, 2, 2).append(1, 3, 3).holds();
    Run::new().append(1, 1, 2).append(1, 2, 1).breaks("log-matching/terms-fall");
    // The preceding term comes from a snapshot.
    let installed = Note::SnapshotInstalled { index: 4, term: 3, digest: 9 };
    Run::new().say(1, installed).append(1, 5, 2).breaks("log-matching/terms-fall");
}

#[test]
fn a_leader_holds_what_earlier_terms_committed() {
    let committed = || {
        let mut run = Run::new();
        run.lead(1, 1).append(1, 1, 1).append(2, 1, 1).append(1, 2, 1).commit(1, 1);
        run
    };
    committed().lead(2, 2).holds();
    committed().lead(3, 1 + 1).breaks("leader-completeness/missing-committed");
    committed().append(3, 1, 2).lead(3, 3).breaks("leader-completeness/missing-committed");
    // A commit in term 5 puts no requirement on a stale leader of term 4.
    Run::new().lead(1, 5).append(1, 1, 5).commit(1, 1).lead(3, 4).holds();
    let installed = Note::SnapshotInstalled { index: 1, term: 1, digest: 9 };
    committed().say(3, installed).lead(3, 2).holds();
}

#[test]
fn a_leader_holds_what_is_told_after_its_election_too() {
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
    elected(&[(1, 1), (2, 1)]).commit(1, 2).holds();
    elected(&[(1, 1)]).commit(1, 1).holds();
    elected(&[(1, 1)]).commit(1, 2).breaks(missing);
    elected(&[(1, 1), (2, 2)]).commit(1, 2).breaks(missing);
    // The check looks back from the last entry at election time, even if the leader has appended
    // more since.
    elected(&[(1, 1), (2, 2), (3, 2)]).append(3, 4, 3).commit(1, 2).breaks(missing);
    elected(&[(1, 1), (2, 1), (3, 2)]).append(3, 4, 3).commit(1, 2).holds();
    // Entries that the new leader appended after its election don't count.
    elected(&[(1, 1)]).append(3, 2, 3).commit(1, 2).breaks(missing);
    // The leader's snapshot covers the entry.
    let mut run = Run::new();
    run.lead(1, 1).append(1, 1, 1).append(2, 1, 1);
    run.say(3, Note::SnapshotInstalled { index: 1, term: 1, digest: 9 });
    run.lead(3, 3).commit(1, 1).holds();
    // A commit reported in a later term may have happened after the election.
    elected(&[(1, 1)]).follow(1, 4).commit(1, 2).holds();
}

#[test]
fn what_is_committed_is_in_the_log() {
    let beyond = "commit-monotonic/beyond-log";
    let entries = || {
        let mut run = Run::new();
        run.append(1, 1, 1).append(1, 2, 1);
        run
    };
    entries().commit(1, 2).holds();
    entries().commit(1, 3).breaks(beyond);
    let recovered = |commit| {
        let mut run = entries();
        run.crash(1).start(1).recover_committed(1, 1, 0, commit).append(1, 1, 1).append(1, 2, 1);
        run.follow(1, 1);
        run
    };
    recovered(2).holds();
    recovered(3).breaks(beyond);
    // A snapshot may cover the commit index, and a system that doesn't report its log is not
    // checked.
    let installed = Note::SnapshotInstalled { index: 3, term: 1, digest: 9 };
    entries().say(1, installed).commit(1, 3).holds();
    Run::new().commit(1, 3).holds();
}

#[test]
fn terms_rise() {
    Run::new().follow(1, 3).follow(1, 3).follow(1, 4).holds();
    Run::new().follow(1, 3).follow(1, 2).breaks("term-monotonic/went-back");
}

#[test]
fn only_a_durable_term_binds_over_a_restart() {
    Run::new().persist(1, 2, 0).follow(1, 3).crash(1).start(1).recover(1, 2, 0).holds();
    let mut run = Run::new();
    run.persist(1, 3, 0).crash(1).start(1).recover(1, 2, 0);
    run.breaks("term-monotonic/went-back");
}

#[test]
fn the_commit_index_rises_within_a_life() {
    let entries = || {
        let mut run = Run::new();
        run.append(1, 1, 1).append(1, 2, 1).commit(1, 2);
        run
    };
    entries().crash(1).start(1).recover(1, 1, 0).append(1, 1, 1).commit(1, 1).holds();
    entries().commit(1, 1).breaks("commit-monotonic/went-back");
    entries().append(1, 3, 1).say(1, Note::Truncate { from: 3 }).holds();
    let cut = Note::Truncate { from: 2 };
    entries().say(1, cut).breaks("commit-monotonic/truncated-committed");
    // Installing a snapshot advances the commit index.
    let installed = || {
        let mut run = entries();
        run.say(1, Note::SnapshotInstalled { index: 5, term: 1, digest: 9 }).append(1, 6, 1);
        run
    };
    installed().commit(1, 6).holds();
    installed().commit(1, 4).breaks("commit-monotonic/went-back");
    let cut = Note::Truncate { from: 5 };
    installed().say(1, cut).breaks("commit-monotonic/truncated-committed");
}

#[test]
fn a_vote_binds_when_others_may_know_of_it() {
    Run::new().vote(1, 2, 3).vote(1, 3, 2).holds();
    Run::new().vote(1, 2, 3).vote(1, 2, 2).breaks("vote-kept/changed");
    // The first vote was neither persisted nor sent.
    let mut run = Run::new();
    run.vote(1, 2, 3).crash(1).start(1).recover(1, 1, 0).vote(1, 2, 2).holds();
    let mut run = Run::new();
    run.vote(1, 2, 3).send_vote(1, 3, 2).crash(1).start(1).recover(1, 1, 0);
    run.breaks("vote-kept/forgotten");
    let mut run = Run::new();
    run.vote(1, 2, 3).persist(1, 2, 3).crash(1).start(1).recover(1, 2, 0);
    run.breaks("vote-kept/forgotten");
    let mut run = Run::new();
    run.vote(1, 2, 3).persist(1, 2, 3).crash(1).start(1).recover(1, 2, 3).vote(1, 2, 2);
    run.breaks("vote-kept/changed");
}

#[test]
fn nodes_converge() {
    let phase = || Kind::Phase { name: Phase::FinalReads };
    Run::new().apply(1, 1, 1, 5).apply(2, 1, 1, 5).apply(2, 2, 1, 6).event(phase()).holds();
    let mut run = Run::new();
    run.apply(1, 1, 1, 5).apply(2, 1, 1, 6).event(phase());
    let found: Vec<String> = run.judge.violations().iter().map(|v| v.signature()).collect();
    assert_eq!(found, ["state-machine-safety/apply-mismatch", "convergence/diverged"]);
}

#[test]
fn panics_and_unexpected_halts_are_findings() {
    let panic = PanicInfo { place: "raft_log.rs:7".into(), message: "out of range".into() };
    let panic = Kind::Panic { node: 1, panic: Box::new(panic) };
    Run::new().event(panic.clone()).event(panic).breaks("sut/panic#raft_log.rs:7");
    let halt = |reason| Kind::Halt { node: 1, reason, detail: "".into() };
    Run::new().event(halt(HaltReason::Corrupt)).breaks("sut/halt#corrupt");
    Run::new().event(halt(HaltReason::Inconsistent)).breaks("sut/halt#inconsistent");
    Run::new().event(halt(HaltReason::Library)).breaks("sut/halt#library");
    // After a fault has corrupted the disk, halting because of corruption is legitimate.
    let rot = Kind::DiskFault {
        node: 1,
        fault: 1,
        what: DiskFault::BitRot,
        path: "wal".into(),
        bytes: 1,
    };
    Run::new().event(rot.clone()).event(halt(HaltReason::Corrupt)).holds();
    Run::new().event(rot).event(halt(HaltReason::Library)).breaks("sut/halt#library");
    Run::new().event(halt(HaltReason::Stopped)).holds();
    Run::new().event(halt(HaltReason::DiskFailed)).event(halt(HaltReason::Removed)).holds();
}

#[test]
fn a_run_without_answers_is_unknown() {
    let verdict = Run::new().judge.finish(&History::default(), Limits::new(1000));
    assert_eq!(verdict.name(), "unknown");
}
