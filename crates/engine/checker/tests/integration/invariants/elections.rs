//! Tests of the votes that a leader needs, and of the leaders that a restart may erase.

use squall_system::{NodeId, RaftEvent, RaftEventKind, RaftEventKinds, RestartContract, Role};
use squall_trace::{EventKind, SystemContract};

use super::run::Run;

const NOT_DURABLE: &str = "election-quorum/not-durable";

const KINDS: RaftEventKinds = RaftEventKinds::of(&[
    RaftEventKind::Recovered,
    RaftEventKind::Truncate,
    RaftEventKind::SnapshotInstalled,
    RaftEventKind::Append,
    RaftEventKind::Commit,
    RaftEventKind::Persisted,
]);

/// Returns a run in which n1 is a candidate in term 2, and `voters` have persisted their votes for it.
fn campaign(voters: &[NodeId]) -> Run {
    let mut run = Run::declaring(KINDS);
    run.conf(1, 0, &[1, 2, 3], &[]);
    run.report(1, RaftEvent::Role { role: Role::Candidate, term: 2, leader: 0 });
    for &voter in voters {
        run.persist(voter, 2, 1);
    }
    run
}

#[test]
fn leader_needs_a_quorum_of_persisted_votes() {
    campaign(&[1, 2]).lead(1, 2).assert_ok();
    campaign(&[2, 3]).lead(1, 2).assert_ok();
    campaign(&[]).lead(1, 2).assert_violation(NOT_DURABLE);
    campaign(&[2]).lead(1, 2).assert_violation(NOT_DURABLE);
    campaign(&[1]).vote(2, 2, 1).lead(1, 2).assert_violation(NOT_DURABLE);

    // The evidence is the last durable state of each missing voter, the voters and the election.
    let evidence = campaign(&[1]).persist(2, 2, 0).lead(1, 2).evidence();
    assert_eq!(evidence, (vec![1, 2, 3], vec![2, 3, 6, 7]));
}

#[test]
fn persisted_vote_must_be_for_this_leader_or_in_a_later_term() {
    campaign(&[1]).persist(2, 3, 0).lead(1, 2).assert_ok();
    for (term, vote) in [(1, 1), (2, 0), (2, 3)] {
        campaign(&[1]).persist(2, term, vote).lead(1, 2).assert_violation(NOT_DURABLE);
    }
}

#[test]
fn persisted_terms_suffice_only_if_the_system_reveals_no_votes() {
    let elected = |kinds: RaftEventKinds, peer_term: u64| {
        let mut run = Run::declaring(kinds);
        run.conf(1, 0, &[1, 2, 3], &[]).persist(1, 2, 0).persist(2, peer_term, 0).lead(1, 2);
        run
    };
    let votes = RaftEventKinds::of(&[RaftEventKind::Vote]);

    elected(KINDS.difference(votes), 2).assert_ok();
    elected(KINDS.difference(votes), 1).assert_violation(NOT_DURABLE);
    elected(KINDS.union(votes), 2).assert_violation(NOT_DURABLE);
}

#[test]
fn restarted_voter_counts_until_it_shows_that_it_has_no_vote() {
    let restarted = || {
        let mut run = campaign(&[1]);
        run.vote(2, 2, 1).crash(2).start(2);
        run
    };
    restarted().lead(1, 2).assert_ok();
    restarted().recover(2, 2, 1).lead(1, 2).assert_ok();
    restarted().recover(2, 2, 0).lead(1, 2).assert_violation(NOT_DURABLE);
}

#[test]
fn joint_election_needs_durable_votes_from_both_sets_of_voters() {
    let elected = |voters: &[NodeId]| {
        let mut run = Run::declaring(KINDS);
        run.conf(1, 5, &[1, 4, 5], &[1, 2, 3]);
        for &voter in voters {
            run.persist(voter, 2, 1);
        }
        run.lead(1, 2);
        run
    };
    elected(&[1, 2, 4]).assert_ok();
    elected(&[1, 2, 3]).assert_violation(NOT_DURABLE);
    elected(&[1, 4, 5]).assert_violation(NOT_DURABLE);
}

#[test]
fn late_report_of_an_election_is_judged_by_the_voters_of_its_campaign() {
    let grown = || {
        let mut run = campaign(&[1, 2]);
        run.conf(1, 5, &[1, 2, 3, 4], &[]);
        run
    };
    grown().lead(1, 2).assert_ok();

    // The next campaign needs three of the four voters.
    let mut run = grown();
    run.follow(1, 3).persist(1, 3, 1).persist(2, 3, 1).lead(1, 3).assert_violation(NOT_DURABLE);
}

#[test]
fn only_a_sole_voter_or_a_system_without_storage_needs_no_durable_vote() {
    Run::declaring(KINDS).conf(1, 0, &[1], &[]).lead(1, 1).assert_ok();
    Run::declaring(KINDS).conf(1, 0, &[1, 2], &[]).lead(1, 1).assert_violation(NOT_DURABLE);

    let mut volatile = Run::with_storage(KINDS, RestartContract::Volatile);
    volatile.conf(1, 0, &[1, 2, 3], &[]).lead(1, 1).assert_ok();
}

#[test]
fn leader_of_several_voters_is_never_forgotten() {
    let restarted = |voters: Option<&[NodeId]>| {
        let mut run = Run::with_log();
        if let Some(voters) = voters {
            run.conf(1, 0, voters, &[]);
        }
        run.lead(1, 2).crash(1).start(1);
        run
    };
    restarted(Some(&[1])).lead(2, 2).assert_ok();

    // Without a reported configuration, the three initial members are the voters.
    for voters in [Some(&[1, 2, 3][..]), None] {
        restarted(voters).lead(2, 2).assert_violation("election-safety/two-leaders-one-term");
        restarted(voters).lead(1, 2).assert_violation("election-safety/led-twice");

        // It also lacked an entry, which the previous leader commits late.
        let mut run = restarted(voters);
        run.lead(3, 1).append(3, 1, 1).commit(3, 1);
        run.assert_violation("leader-completeness/missing-committed");
    }
}

#[test]
fn founder_is_only_forgotten_until_it_has_followers() {
    let two_leaders = "election-safety/two-leaders-one-term";
    let founded = || {
        let mut run = Run::declaring(RaftEventKinds::NONE);
        let contract = SystemContract { has_operator: true, ..SystemContract::default() };
        run.event(EventKind::Contract { contract: Box::new(contract) }).lead(1, 2);
        run
    };
    let following = |leader| RaftEvent::Role { role: Role::Follower, term: 2, leader };

    founded().report(3, following(0)).crash(1).start(1).lead(2, 2).assert_ok();
    founded().report(3, following(1)).crash(1).start(1).lead(2, 2).assert_violation(two_leaders);
    founded()
        .event(EventKind::Formed {})
        .crash(1)
        .start(1)
        .lead(2, 2)
        .assert_violation(two_leaders);
}

#[test]
fn quorums_are_only_tested_by_a_leader_that_has_reported_its_voters() {
    for (reporter, is_tested) in [(1, true), (2, false)] {
        let mut run = Run::declaring(KINDS);
        run.conf(reporter, 0, &[1, 2, 3], &[]).persist(1, 2, 1).persist(2, 2, 1).lead(1, 2);
        for node in [1, 2] {
            run.append(node, 1, 2).save_vote(node, 2, 1, 1);
        }
        run.commit(1, 1).assert_ok();

        assert_eq!(run.has_tested("election-quorum"), is_tested);
        assert_eq!(run.has_tested("commit-quorum"), is_tested);
    }
}
