//! Tests for the commit quorum check.

use squall_system::RaftEvent;

use super::run::Run;

/// Returns a run in which `holders` have persisted one entry from term 1.
fn held(holders: &[u64]) -> Run {
    let mut run = Run::with_log();
    run.conf(1, 0, &[1, 2, 3], &[]).lead(1, 1);
    for &node in holders {
        run.append(node, 1, 1).sync(node, 1);
    }
    run
}

#[test]
fn committed_entry_must_be_durable_on_quorum() {
    let quorum = "commit-quorum/not-durable";
    held(&[1, 2]).commit(1, 1).assert_ok();
    held(&[1]).commit(1, 1).assert_violation(quorum);
    // An entry that is only in memory doesn't count.
    held(&[1]).append(2, 1, 1).commit(1, 1).assert_violation(quorum);
    // The quorum doesn't have to include the leader.
    held(&[2, 3]).append(1, 1, 1).sync(1, 0).commit(1, 1).assert_ok();
    // A crashed node still counts for the entries that it persisted, even while it is restarting.
    held(&[1, 2]).crash(2).commit(1, 1).assert_ok();
    held(&[1, 2]).crash(2).start(2).commit(1, 1).assert_ok();
    held(&[1, 2]).crash(2).start(2).recover(2, 1, 0).commit(1, 1).assert_violation(quorum);
}

#[test]
fn half_of_the_voters_are_enough_if_declared_and_no_change_is_under_way() {
    let held_by_two = |mut run: Run, voters: &[u64], outgoing: &[u64]| {
        run.conf(1, 0, voters, outgoing).lead(1, 1);
        run.append(1, 1, 1).sync(1, 1).append(2, 1, 1).sync(2, 1);
        run
    };
    let is_rejected = |run: &mut Run| {
        let mut violations = run.commit(1, 1).checker.violations().iter();
        let found = violations.find(|found| found.signature == "commit-quorum/not-durable");
        found.map(|found| found.message.contains("`half-quorum-commits`"))
    };
    let four = &[1, 2, 3, 4];

    assert_eq!(is_rejected(&mut held_by_two(Run::with_half_quorums(), four, &[])), None);
    assert_eq!(is_rejected(&mut held_by_two(Run::with_log(), four, &[])), Some(true));

    // No declaration allows these, so none is named.
    let mut five = held_by_two(Run::with_half_quorums(), &[1, 2, 3, 4, 5], &[]);
    assert_eq!(is_rejected(&mut five), Some(false));
    let mut joint = held_by_two(Run::with_half_quorums(), four, &[1, 2, 3]);
    assert_eq!(is_rejected(&mut joint), Some(false));

    let mut pending = held_by_two(Run::with_half_quorums(), four, &[]);
    let kind = squall_system::EntryKind::Conf;
    pending.report(1, squall_system::RaftEvent::Append { index: 2, term: 1, kind, digest: 7 });
    assert_eq!(is_rejected(&mut pending), Some(false));
}

#[test]
fn half_of_the_voters_are_not_enough_while_the_previous_voters_could_elect_a_leader() {
    let four = &[1, 2, 3, 4];

    // Index 1 has changed the members. n1 and n4 know of its commit, and have index 2.
    let changed = |mut run: Run, previous: &[u64]| {
        for node in 1..=5 {
            run.conf(node, 0, previous, &[]).append(node, 1, 1).sync(node, 1);
        }
        run.lead(1, 1).commit(1, 1).conf(1, 1, four, &[]).conf(4, 1, four, &[]);
        run.append(1, 2, 1).sync(1, 2).append(4, 2, 1).sync(4, 2);
        run
    };
    let rejection = |run: &mut Run, index| {
        let mut violations = run.commit(1, index).checker.violations().iter();
        let found = violations.find(|found| found.signature == "commit-quorum/not-durable");
        found.map(|found| found.message.clone())
    };

    let grown = || changed(Run::with_half_quorums(), &[1, 2, 3]);
    assert!(rejection(&mut grown(), 2).unwrap().contains("another configuration could elect"));
    assert!(rejection(grown().conf(2, 1, four, &[]), 2).is_some());
    assert!(rejection(grown().conf(2, 1, four, &[]).crash(3).start(3), 2).is_some());
    assert_eq!(rejection(grown().conf(2, 1, four, &[]).conf(3, 1, four, &[]), 2), None);

    let undeclared = rejection(&mut changed(Run::with_log(), &[1, 2, 3]), 2).unwrap();
    assert!(!undeclared.contains("safe"), "{undeclared}");

    // The removed n5 can win until one of its voters has a longer log.
    let shrunk = || {
        let mut run = changed(Run::with_half_quorums(), &[1, 2, 3, 4, 5]);
        run.conf(2, 1, four, &[]).conf(3, 1, four, &[]);
        run
    };
    assert!(rejection(&mut shrunk(), 2).is_some());

    let mut ahead = shrunk();
    ahead.append(2, 2, 1).sync(2, 2).append(1, 3, 1).sync(1, 3).append(4, 3, 1).sync(4, 3);
    assert_eq!(rejection(&mut ahead, 3), None);
}

#[test]
fn follower_may_report_a_commit_of_its_leaders_configuration_first() {
    let committed_by = |node| {
        let mut run = held(&[1, 2]);
        run.conf(2, 1, &[1, 2, 3, 4], &[]);
        if node == 1 {
            run.conf(3, 0, &[1, 2, 3], &[]).conf(1, 1, &[1, 2, 3, 4], &[]);
        }
        run.commit(node, 1);
        run
    };
    committed_by(2).assert_ok();
    committed_by(1).assert_violation("commit-quorum/not-durable");
}

#[test]
fn follower_must_not_commit_before_quorum() {
    let mut run = held(&[1]);
    run.conf(2, 0, &[1, 2, 3], &[]).append(2, 1, 1).sync(2, 0);
    run.commit(2, 1).assert_violation("commit-quorum/not-durable");
    let mut run = held(&[1, 2]);
    run.conf(3, 0, &[1, 2, 3], &[])
        .commit(1, 1)
        .append(3, 1, 1)
        .sync(3, 0)
        .commit(3, 1)
        .assert_ok();
}

const EARLIER_TERM: &str = "commit-quorum/earlier-term";

/// Returns a run in which n2 leads term 3, and `holders` have persisted its entry from term 1.
fn inherited(holders: &[u64]) -> Run {
    let mut run = held(holders);
    run.lead(2, 3).conf(2, 0, &[1, 2, 3], &[]);
    run
}

#[test]
fn old_entry_may_be_committed_once_every_voter_has_persisted_it() {
    inherited(&[1, 2, 3]).commit(2, 1).assert_ok();
    inherited(&[1, 2]).append(3, 1, 1).commit(2, 1).assert_violation(EARLIER_TERM);

    // Figure 8: n3 could still be elected, and replace the entry.
    inherited(&[1, 2]).append(3, 1, 2).sync(3, 1).commit(2, 1).assert_violation(EARLIER_TERM);

    // Both halves of a joint configuration count.
    let joint = |holders| {
        let mut run = inherited(holders);
        run.conf(2, 5, &[1, 2, 4], &[1, 2, 3]).commit(2, 1);
        run
    };
    joint(&[1, 2, 3, 4]).assert_ok();
    joint(&[1, 2, 3]).assert_violation(EARLIER_TERM);
    joint(&[1, 2, 4]).assert_violation(EARLIER_TERM);
}

#[test]
fn old_entry_is_unsafe_while_a_former_voter_has_a_conflicting_later_one() {
    inherited(&[1, 2, 3]).append(4, 1, 2).commit(2, 1).assert_violation(EARLIER_TERM);
    inherited(&[1, 2, 3]).append(4, 1, 1).append(4, 2, 2).commit(2, 1).assert_ok();
}

#[test]
fn leader_counts_replicas_only_for_own_term() {
    let with_own_entry = |holders: &[u64]| {
        let mut run = inherited(&[1, 2]);
        for &node in holders {
            run.append(node, 2, 3).sync(node, 2);
        }
        run
    };
    with_own_entry(&[1, 2]).commit(2, 2).assert_ok();
    with_own_entry(&[2]).commit(2, 1).assert_violation(EARLIER_TERM);
    // A leader may report each index on the way to its own entry.
    with_own_entry(&[1, 2]).commit(2, 1).commit(2, 2).assert_ok();
    // The rule doesn't apply to a node after it steps down.
    held(&[1, 2]).commit(1, 1).follow(1, 2).assert_ok();
}

#[test]
fn announced_commit_is_checked_when_its_sender_reports_it() {
    let announced = |holders| {
        let mut run = held(holders);
        run.announce_commit(1, 2, 1).conf(2, 0, &[1, 2, 3], &[]);
        run
    };
    announced(&[1, 2])
        .save_vote(1, 2, 2, 1)
        .save_vote(2, 2, 2, 1)
        .lead(2, 2)
        .commit(2, 1)
        .assert_ok();
    announced(&[2]).commit(2, 1).assert_ok();
    announced(&[2])
        .commit(2, 1)
        .append(1, 1, 1)
        .commit(1, 1)
        .assert_violation("commit-quorum/not-durable");
}

#[test]
fn recovered_commit_is_not_blamed_on_follower() {
    // The leader was a quorum by itself. It persisted its commit index but crashed before reporting
    // it.
    let alone = |commit| {
        let mut run = Run::with_log();
        run.lead(1, 1).append(1, 1, 1).sync(1, 1);
        run.crash(1).start(1).recover_committed(1, 1, 1, commit).append(1, 1, 1);
        run.conf(2, 1, &[1, 2], &[]).append(2, 1, 1).sync(2, 0).commit(2, 1);
        run
    };
    alone(1).assert_ok();
    alone(0).assert_violation("commit-quorum/not-durable");
}

#[test]
fn recovered_commit_is_capped_at_end_of_log() {
    let found = |commit| {
        let mut run = held(&[1, 2]);
        run.append(1, 2, 1).sync(1, 2).crash(2).start(2);
        run.recover_committed(2, 1, 0, commit).append(2, 1, 1).conf(2, 0, &[1, 2, 3], &[]);
        run.commit(1, 2);
        run
    };
    let quorum = "commit-quorum/not-durable";
    found(1).assert_violation(quorum);
    found(9).assert_violations(&["commit-monotonic/beyond-log", quorum]);
}

#[test]
fn truncated_or_replaced_entries_are_not_durable() {
    let quorum = "commit-quorum/not-durable";
    let long = || {
        let mut run = held(&[1, 2]);
        run.append(2, 2, 1).append(2, 3, 1).sync(2, 3).append(1, 2, 2).append(1, 3, 2).sync(1, 3);
        run.save_vote(1, 2, 1, 3).save_vote(2, 2, 1, 3).lead(1, 2);
        run
    };
    // n2 replaces its entries with the leader's, but only in memory.
    let cut = |run: &mut Run| {
        run.report(2, RaftEvent::Truncate { from: 2 }).append(2, 2, 2).append(2, 3, 2);
    };
    let mut run = long();
    cut(&mut run);
    run.commit(1, 3).assert_violation(quorum);
    let mut run = long();
    cut(&mut run);
    run.sync(2, 3).commit(1, 3).assert_ok();
    // A snapshot replaces n2's log, so n2 no longer has index 3.
    let mut run = long();
    run.report(2, RaftEvent::SnapshotInstalled { index: 2, term: Some(2), digest: Some(7) });
    run.commit(1, 3).assert_violation(quorum);
    // While n2 is restarting, its disk still has the entries from the old term.
    long().crash(2).start(2).commit(1, 3).assert_violation(quorum);
}

#[test]
fn entries_that_are_kept_after_a_snapshot_stay_durable() {
    let quorum = "commit-quorum/not-durable";
    let installed = |synced: u64| {
        let mut run = held(&[1, 2]);
        run.append(1, 2, 1).append(1, 3, 1).sync(1, 3);
        run.append(2, 2, 1).append(2, 3, 1).sync(2, synced);
        run.report(2, RaftEvent::SnapshotInstalled { index: 1, term: Some(1), digest: None });
        run
    };
    installed(3).append(2, 2, 1).append(2, 3, 1).commit(1, 3).assert_ok();
    installed(3).append(2, 2, 1).commit(1, 3).assert_violation(quorum);
    installed(2).append(2, 2, 1).append(2, 3, 1).commit(1, 3).assert_violation(quorum);

    // The node has discarded the entry, and later receives it again.
    installed(3).follow(2, 1).append(2, 2, 1).commit(1, 2).assert_violation(quorum);

    // Such an entry must also survive a restart, unlike one that the node has discarded.
    let restarted = |mut run: Run| {
        run.crash(2).start(2).recover(2, 1, 0).append(2, 1, 1).follow(2, 1);
        run
    };
    restarted(installed(3)).assert_ok();
    let mut run = installed(3);
    run.append(2, 2, 1);
    restarted(run).assert_violation("log-persistence/forgotten");

    // An entry of another term is a new one.
    let mut run = installed(3);
    run.follow(1, 2).report(1, RaftEvent::Truncate { from: 2 }).append(1, 2, 2).sync(1, 2);
    run.append(2, 2, 2).commit(1, 2).assert_violation(quorum);
}

#[test]
fn joint_commit_needs_quorum_of_both_voter_sets() {
    let committed = |holders: &[u64]| {
        let mut run = held(holders);
        run.conf(1, 5, &[1, 4, 5], &[1, 2, 3]).commit(1, 1);
        run
    };
    committed(&[1, 2, 4]).assert_ok();
    committed(&[1, 2]).assert_violation("commit-quorum/not-durable");
    committed(&[1, 4, 5]).assert_violation("commit-quorum/not-durable");
}

#[test]
fn entry_from_different_term_does_not_count() {
    let with = |term| {
        let mut run = held(&[1]);
        run.append(2, 1, term).sync(2, 1).commit(1, 1);
        run
    };
    with(1).assert_ok();
    with(2).assert_violation("commit-quorum/not-durable");
}

#[test]
fn system_without_persistence_reports_is_not_checked() {
    let mut run = Run::with_log();
    run.conf(1, 0, &[1, 2, 3], &[]).lead(1, 1).append(1, 1, 1).commit(1, 1).assert_ok();
}
