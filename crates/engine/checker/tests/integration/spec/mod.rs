//! Tests for the rules of the `spec` check. Each rule has a script that violates it, and a similar
//! script that conforms.

mod cluster;

use cluster::{Cluster, STRICT, accept, ack, append, heartbeat, message, request};
use squall_history::Outcome;
use squall_system::MessageKind::{
    Append, AppendResponse, Heartbeat, HeartbeatResponse, Other, PreVote, PreVoteResponse,
    ReadIndex, ReadIndexResponse, Snapshot, TimeoutNow, Vote, VoteResponse,
};
use squall_system::Role::{Candidate, Follower, Leader, Learner, PreCandidate};
use squall_system::{
    Capabilities, Contract, EntryKind, MessageSummary, Op, RaftEvent, RaftVariation, ReadPath,
    RestartContract, SettingsSupport, Support,
};
use squall_trace::{FaultDetail, FaultKind};

fn fresh() -> Cluster {
    Cluster::new(&STRICT)
}

/// Returns a cluster in which n1 leads term 1 and has committed entry 1, which n2 has too.
fn led() -> Cluster {
    led_with(&STRICT)
}

fn led_with(contract: &Contract) -> Cluster {
    let mut cluster = Cluster::new(contract);
    cluster.elect(1, 1, 2).replicate(2, 1).commit(1, 1).conforms();
    cluster
}

fn allowing(variations: &'static [RaftVariation]) -> Contract {
    Contract { variations, ..STRICT }
}

#[test]
fn terms_come_from_messages() {
    led().deliver(1, 3, heartbeat(1, 0)).role(3, Follower, 1).conforms();
    led().deliver(1, 3, heartbeat(1, 0)).role(3, Follower, 2).breaks("term-unjustified");
    let pre_vote = request(PreVote, 1, (0, 0));
    fresh().deliver(1, 2, pre_vote).role(2, Follower, 1).breaks("term-unjustified");
}

#[test]
fn term_is_durable_before_the_node_accepts_an_append() {
    let mut cluster = led();
    cluster.deliver(1, 3, append(1, (0, 0), 1, 0)).role(3, Follower, 1);
    // A heartbeat response acknowledges no entries, so the term needn't be durable yet.
    cluster.send(3, 1, message(HeartbeatResponse, 1)).conforms();
    cluster.send(3, 1, accept(AppendResponse, 1)).breaks("term-not-durable");
}

#[test]
fn later_term_deposes_a_leader_by_its_next_turn() {
    let deposed = |contract: &Contract| {
        let mut cluster = led_with(contract);
        cluster.campaign(2, 2, 3).sync(2).deliver(2, 1, ack(2, 0));
        // This heartbeat may have been queued before the node handled the response.
        cluster.send(1, 3, heartbeat(1, 0)).conforms();
        cluster
    };
    deposed(&STRICT).tick(1).send(1, 3, heartbeat(1, 0)).breaks("term-ignored");
    deposed(&STRICT).role(1, Follower, 2).tick(1).send(1, 3, heartbeat(1, 0)).conforms();
    let lenient = allowing(&[RaftVariation::DeferredSteps]);
    deposed(&lenient).tick(1).send(1, 3, heartbeat(1, 0)).conforms();
}

#[test]
fn timers_may_overtake_a_message_with_a_later_term() {
    let mut cluster = led();
    cluster.campaign(2, 2, 3).sync(2).deliver(2, 1, ack(2, 0));
    for _ in 0..2 {
        cluster.tick(1).send(1, 2, heartbeat(1, 0)).send(1, 3, heartbeat(1, 0)).conforms();
    }
    // Messages are handled in order, so this turn shows that the first one was handled too.
    cluster.deliver(2, 1, ack(2, 0)).send(1, 3, heartbeat(1, 0));
    cluster.tick(1).send(1, 3, heartbeat(1, 0)).breaks("term-ignored");
}

#[test]
fn durable_state_has_been_synced() {
    led().offer(2, 2).claim_durable(2).breaks("sync-skipped");
    fresh().campaign(1, 1, 2).claim_durable(1).breaks("sync-skipped");
}

#[test]
fn sync_only_covers_the_writes_before_its_beginning() {
    led().offer(2, 2).begin_sync(2).sync(2).conforms();
    led().begin_sync(2).offer(2, 2).sync(2).breaks("sync-skipped");
    fresh().begin_sync(1).campaign(1, 1, 2).sync(1).breaks("sync-skipped");
}

#[test]
fn only_voters_campaign() {
    let pre_vote = request(PreVote, 1, (0, 0));
    fresh().role(4, PreCandidate, 0).send(4, 1, pre_vote).breaks("non-voter-campaigned");
    // The promotion is reported after the role, or the removal is not committed yet.
    fresh()
        .role(4, PreCandidate, 0)
        .configure(4, 1, &[1, 2, 3, 4], &[])
        .send(4, 1, pre_vote)
        .conforms();
    fresh().configure(3, 1, &[1, 2], &[]).role(3, PreCandidate, 0).send(3, 1, pre_vote).conforms();
}

#[test]
fn committed_change_is_adopted_before_campaigning() {
    let committed = || {
        let mut cluster = led();
        let change = RaftEvent::Append { index: 2, term: 1, kind: EntryKind::Conf, digest: 2 };
        cluster.report(1, change).sync(1).deliver(1, 2, append(1, (1, 1), 1, 1));
        cluster.report(2, change).sync(2).deliver(2, 1, ack(1, 2)).commit(1, 2);
        cluster.deliver(1, 2, heartbeat(1, 2)).commit(2, 2);
        cluster
    };
    committed().campaign(2, 2, 3).breaks("campaign-outdated");
    committed()
        .configure(2, 2, &[1, 2, 3, 4], &[])
        .wait(200)
        .tick(2)
        .role(2, PreCandidate, 1)
        .send(2, 3, request(PreVote, 2, (2, 1)))
        .conforms();
}

#[test]
fn follower_waits_for_its_election_timeout() {
    led().wait(100).tick(2).role(2, PreCandidate, 1).breaks("campaign-premature");
    led().wait(150).tick(2).role(2, PreCandidate, 1).conforms();
    led().drift(2).wait(100).tick(2).role(2, PreCandidate, 1).conforms();
    led().hand_over(2).role(2, Candidate, 2).conforms();
}

#[test]
fn election_follows_a_successful_pre_vote() {
    let message_of = |cluster: &Cluster| cluster.checker.violations()[0].message.to_string();
    let mut cluster = fresh();
    cluster.role(1, Candidate, 1).breaks("pre-vote-skipped");
    assert!(message_of(&cluster).contains("no pre-vote for that term from n2, n3 (voters"));
    Cluster::new(&allowing(&[RaftVariation::EarlyElections])).role(1, Candidate, 1).conforms();
    let mut cluster = fresh();
    cluster.role(1, PreCandidate, 0).deliver(1, 2, request(PreVote, 1, (0, 0)));
    cluster.deliver(2, 1, message(PreVoteResponse, 0).with_reject(true));
    cluster.role(1, Candidate, 1).breaks("pre-vote-skipped");
    fresh().campaign(1, 1, 4).breaks("pre-vote-skipped");
}

#[test]
fn candidate_needs_a_new_pre_vote_to_campaign_again() {
    // The vote is reported first, so the role event doesn't change the role or the term.
    stale_candidate().wait(200).tick(3).vote(3, 4, 3).breaks("pre-vote-skipped");
    let mut cluster = stale_candidate();
    cluster.wait(200).tick(3).role(3, PreCandidate, 2).deliver(3, 1, request(PreVote, 3, (2, 1)));
    cluster.deliver(1, 3, accept(PreVoteResponse, 3));
    cluster.vote(3, 3, 3).role(3, Candidate, 3).conforms();
}

#[test]
fn vote_request_states_a_durable_candidacy_and_the_last_entry() {
    let vote = request(Vote, 2, (1, 1));
    led().campaign(2, 2, 3).sync(2).send(2, 3, vote).conforms();
    led().campaign(2, 2, 3).sync(2).send(2, 3, vote.with_log_term(2)).breaks("vote-request-wrong");
    led().campaign(2, 2, 3).send(2, 3, vote).breaks("candidacy-not-durable");
    let early = allowing(&[RaftVariation::EarlyVoteRequests]);
    led_with(&early).campaign(2, 2, 3).send(2, 3, vote).conforms();
}

/// Returns a cluster in which n3, whose log is behind, has asked n2 for its vote in term 2.
fn stale_candidate() -> Cluster {
    let mut cluster = led();
    cluster.replicate(2, 2).deliver(1, 3, append(1, (0, 0), 1, 0)).role(3, Follower, 1);
    cluster.append(3, 1, 1).sync(3).deliver(3, 1, ack(1, 1));
    cluster.wait(200).tick(3).role(3, PreCandidate, 1).deliver(3, 1, request(PreVote, 2, (2, 1)));
    cluster.deliver(1, 3, accept(PreVoteResponse, 2));
    cluster.vote(3, 2, 3).role(3, Candidate, 2).sync(3).request_vote(3, 2, 2);
    cluster
}

#[test]
fn vote_goes_to_an_up_to_date_candidate_that_asked_for_it() {
    let grant = accept(VoteResponse, 2);
    stale_candidate().vote(2, 2, 3).sync(2).send(2, 3, grant).breaks("vote-for-stale-log");
    stale_candidate().send(2, 3, grant.with_reject(true)).conforms();
    stale_candidate().vote(2, 2, 1).sync(2).send(2, 1, grant).breaks("vote-unsolicited");
    led().campaign(3, 1, 2).breaks("vote-for-stale-log");
}

#[test]
fn follower_of_a_live_leader_votes_only_in_a_transfer() {
    let asked = |after| {
        let mut cluster = led();
        cluster.ping(3).wait(after).deliver(2, 3, request(PreVote, 2, (1, 1)));
        cluster.send(3, 2, accept(PreVoteResponse, 2));
        cluster
    };
    asked(100).breaks("vote-despite-leader");
    asked(150).conforms();
    let mut cluster = led();
    cluster.ping(3).hand_over(2).vote(2, 2, 2).role(2, Candidate, 2);
    cluster.sync(2).request_vote(2, 2, 3).vote(3, 2, 2).sync(3);
    cluster.send(3, 2, accept(VoteResponse, 2)).conforms();
}

#[test]
fn vote_is_durable_before_it_is_sent() {
    let sends_early = |contract: &Contract| {
        let mut cluster = Cluster::new(contract);
        cluster.campaign(1, 1, 2).sync(1).request_vote(1, 1, 2).vote(2, 1, 1);
        cluster.send(2, 1, accept(VoteResponse, 1));
        cluster
    };
    sends_early(&STRICT).breaks("vote-not-durable");
    sends_early(&allowing(&RaftVariation::ALL)).breaks("vote-not-durable");
    sends_early(&Contract { restart: RestartContract::Volatile, ..STRICT }).conforms();
    sends_early(&Contract { disabled_rules: &["spec/vote-not-durable"], ..STRICT }).conforms();
    let other = Contract { disabled_rules: &["spec/ack-not-durable"], ..STRICT };
    sends_early(&other).breaks("vote-not-durable");
}

#[test]
fn eligible_candidate_gets_the_vote() {
    let refusal = message(VoteResponse, 1).with_reject(true);
    let asked = |contract: &Contract| {
        let mut cluster = Cluster::new(contract);
        cluster.campaign(1, 1, 2).sync(1).request_vote(1, 1, 2);
        cluster
    };
    asked(&STRICT).send(2, 1, refusal).breaks("vote-refused");
    asked(&STRICT).vote(2, 1, 3).send(2, 1, refusal).conforms();
    asked(&allowing(&[RaftVariation::SelectiveVotes])).send(2, 1, refusal).conforms();
}

#[test]
fn refusal_may_answer_an_earlier_request_from_the_mailbox() {
    let refuses_in_term_2 = |has_answered: bool| {
        let mut cluster = fresh();
        cluster.campaign(1, 1, 2).sync(1).request_vote(1, 1, 2);
        if has_answered {
            cluster.vote(2, 1, 1).sync(2).send(2, 1, accept(VoteResponse, 1));
        }
        cluster.campaign(1, 2, 3).sync(1).request_vote(1, 2, 2);
        cluster.send(2, 1, message(VoteResponse, 2).with_reject(true));
        cluster
    };
    refuses_in_term_2(false).conforms();
    refuses_in_term_2(true).breaks("vote-refused");
}

#[test]
fn leader_has_received_votes_from_every_majority() {
    let candidate = || {
        let mut cluster = fresh();
        cluster.campaign(1, 1, 2).sync(1).request_vote(1, 1, 2).vote(2, 1, 1).sync(2);
        cluster
    };
    let grant = accept(VoteResponse, 1);
    candidate().send(2, 1, grant).role(1, Leader, 1).breaks("elected-without-quorum");
    let mut joint = candidate();
    joint.configure(1, 1, &[1, 2], &[1, 3, 4]).deliver(2, 1, grant);
    joint.role(1, Leader, 1).breaks("elected-without-quorum");
}

#[test]
fn opaque_message_counts_as_a_vote_only_if_its_sender_voted() {
    let elected = |candidate| {
        let mut cluster = Cluster::new(&allowing(&RaftVariation::ALL));
        cluster.role(1, Candidate, 1).vote(2, 1, candidate);
        cluster.deliver(2, 1, MessageSummary::new(Other)).role(1, Leader, 1);
        cluster
    };
    elected(1).conforms();
    elected(3).breaks("elected-without-quorum");
}

#[test]
fn opaque_message_counts_as_a_vote_that_replaces_one_lost_in_a_crash() {
    let mut cluster = Cluster::new(&allowing(&RaftVariation::ALL));
    cluster.role(1, Candidate, 1).vote(2, 1, 3).restart(2, 0, 0).vote(2, 1, 1);
    cluster.deliver(2, 1, MessageSummary::new(Other)).role(1, Leader, 1).conforms();
}

#[test]
fn isolated_leader_steps_down() {
    let rounds = |count, responder| {
        let mut cluster = led();
        cluster.deliver(1, 4, append(1, (0, 0), 1, 0)).role(4, Follower, 1).append(4, 1, 1);
        cluster.sync(4).deliver(4, 1, ack(1, 1));
        (0..count).for_each(|_| _ = cluster.tick(1).ping(responder));
        cluster
    };
    rounds(40, 4).breaks("quorum-unchecked");
    rounds(30, 4).conforms();
    rounds(40, 2).conforms();
}

#[test]
fn only_the_leader_replicates_and_only_its_own_log() {
    led().send(2, 3, append(1, (0, 0), 1, 0)).breaks("not-leader");
    led().send(1, 3, append(1, (0, 0), 2, 0)).breaks("replication-wrong");
    led().send(1, 3, request(Snapshot, 1, (1, 2))).breaks("replication-wrong");
    led().send(1, 3, request(Snapshot, 1, (1, 1))).conforms();
    led_with(&allowing(&[RaftVariation::LateEvents]))
        .send(1, 3, append(1, (0, 0), 2, 0))
        .conforms();
}

#[test]
fn responsive_follower_is_sent_the_entries_that_it_lacks() {
    let rounds = |cluster: &mut Cluster| (0..12).for_each(|_| _ = cluster.tick(1).ping(3));
    let mut cluster = led();
    rounds(&mut cluster);
    cluster.breaks("replication-stalled");
    // The leader is waiting for the outcome of a snapshot.
    let mut cluster = led();
    rounds(cluster.send(1, 3, request(Snapshot, 1, (1, 1))));
    cluster.conforms();
    // A stale rejection can make the leader send a snapshot that the follower doesn't need.
    let mut cluster = led();
    cluster.deliver(1, 3, append(1, (0, 0), 1, 0)).role(3, Follower, 1).append(3, 1, 1).sync(3);
    cluster.deliver(3, 1, ack(1, 1)).append(1, 2, 1);
    rounds(cluster.send(1, 3, request(Snapshot, 1, (1, 1))));
    cluster.conforms();
}

/// Returns a cluster in which n1 leads term 2, and n2 has entries 1 to 3 from term 1. n1 has
/// committed only entry 1, and has verified n2's log up to index 2.
fn reelected() -> Cluster {
    let mut cluster = led();
    cluster.replicate(2, 2).replicate(2, 3).role(1, Follower, 1).elect(1, 2, 2);
    cluster.deliver(1, 2, append(2, (1, 1), 1, 1));
    cluster
}

#[test]
fn ack_covers_a_verified_durable_prefix() {
    reelected().send(2, 1, ack(2, 2)).conforms();
    reelected().send(2, 1, ack(2, 3)).breaks("ack-unjustified");
    led().offer(2, 2).send(2, 1, ack(1, 2)).breaks("ack-not-durable");
    led().offer(2, 2).sync(2).send(2, 1, ack(1, 3)).breaks("ack-mismatch");
    let mut cluster = reelected();
    cluster.append(2, 4, 1).sync(2).append(1, 4, 2).deliver(1, 2, append(2, (4, 2), 0, 1));
    cluster.send(2, 1, ack(2, 4)).breaks("ack-mismatch");
}

#[test]
fn append_that_arrives_during_recovery_verifies_the_log() {
    let mut cluster = reelected();
    cluster.start(2).deliver(1, 2, append(2, (3, 1), 0, 1)).recover(2, 2, 1);
    cluster.append(2, 1, 1).append(2, 2, 1).append(2, 3, 1).role(2, Follower, 2).sync(2);
    cluster.send(2, 1, ack(2, 3)).conforms();
}

#[test]
fn first_append_after_recovery_verifies_nothing_if_it_is_rejected() {
    let mut cluster = reelected();
    cluster.restart(2, 2, 1).append(2, 1, 1).role(2, Follower, 2).sync(2);
    cluster.deliver(1, 2, append(2, (3, 1), 0, 1));
    cluster.send(2, 1, message(AppendResponse, 2).with_reject(true)).conforms();
    cluster.commit(2, 1).breaks("commit-unjustified");
}

#[test]
fn follower_keeps_the_entries_that_it_has_acknowledged() {
    let truncate = RaftEvent::Truncate { from: 3 };
    let response = message(HeartbeatResponse, 1);
    let mut cluster = led();
    cluster.replicate(2, 2).replicate(2, 3).report(2, truncate);
    cluster.send(2, 1, response).breaks("ack-revoked");
    // In a later term, only the new leader's log determines which entries must stay.
    reelected().report(2, truncate).send(2, 1, ack(2, 2)).breaks("truncation-unjustified");
}

#[test]
fn acknowledging_a_missing_entry_is_not_a_truncation() {
    let mut cluster = led();
    cluster.send(2, 1, ack(1, 9)).send(2, 1, message(HeartbeatResponse, 1)).breaks("ack-mismatch");
}

#[test]
fn snapshot_does_not_replace_a_longer_log() {
    let install = |index| RaftEvent::SnapshotInstalled { index, term: Some(1), digest: None };
    led().offer(2, 2).report(2, install(1)).breaks("snapshot-redundant");
    led().replicate(2, 2).commit(1, 2).report(1, install(1)).breaks("snapshot-redundant");
}

#[test]
fn installed_snapshot_was_received() {
    let install = RaftEvent::SnapshotInstalled { index: 1, term: Some(1), digest: None };
    fresh().report(3, install).breaks("snapshot-unjustified");
    led().report(3, install).breaks("snapshot-unjustified");
    led().deliver(1, 3, request(Snapshot, 1, (1, 1))).report(3, install).conforms();
}

#[test]
fn stream_may_have_carried_a_snapshot() {
    let installed_after = |name| {
        let mut cluster = led();
        cluster.deliver(1, 3, MessageSummary::new(Other).with_name(name));
        cluster.report(3, RaftEvent::SnapshotInstalled { index: 1, term: Some(1), digest: None });
        cluster
    };
    installed_after(MessageSummary::STREAM_DATA).conforms();
    installed_after("TcpSyn").breaks("snapshot-unjustified");
    assert!(last_message(&installed_after("Chunk")).contains("`unclassified-messages`"));
}

fn last_message(cluster: &Cluster) -> &str {
    let mut violations = cluster.checker.violations().iter();
    &violations.rfind(|found| found.signature.check_name() == "spec").unwrap().message
}

#[test]
fn violation_names_the_variation_that_would_allow_it() {
    let mut cluster = led();
    cluster.send(1, 3, heartbeat(1, 1)).breaks("heartbeat-overcommits");
    let advice = "; declaring `uncapped-heartbeats` allows this, which is safe if a follower";
    assert!(last_message(&cluster).contains(advice), "{}", last_message(&cluster));
}

#[test]
fn half_of_the_voters_may_commit_if_declared_but_not_during_a_change() {
    // The fourth voter joins at index 2, which three voters have. Only n1 and n2 have index 3.
    let grown = |contract: &Contract, commits_change: bool| {
        let mut cluster = led_with(contract);
        cluster.replicate(2, 2).deliver(1, 3, append(1, (0, 0), 2, 0)).role(3, Follower, 1);
        cluster.append(3, 1, 1).append(3, 2, 1).sync(3).deliver(3, 1, ack(1, 2));
        cluster.configure(1, 2, &[1, 2, 3, 4], &[]);
        if commits_change {
            cluster.commit(1, 2);
        }
        cluster.replicate(2, 3);
        cluster
    };
    let declared = allowing(&[RaftVariation::HalfQuorumCommits]);

    grown(&declared, true).commit(1, 3).conforms();
    grown(&declared, false).commit(1, 3).breaks("commit-unjustified");
    grown(&declared, true).append(1, 4, 1).sync(1).commit(1, 4).breaks("commit-unjustified");

    let mut undeclared = grown(&STRICT, true);
    undeclared.commit(1, 3).breaks("commit-unjustified");
    assert!(last_message(&undeclared).contains("`half-quorum-commits`"));
}

#[test]
fn leader_commits_what_a_quorum_acknowledged_in_its_term() {
    led().offer(2, 2).sync(2).send(2, 1, ack(1, 2)).commit(1, 2).breaks("commit-unjustified");
    reelected().commit(1, 3).breaks("commit-unjustified");
    // An acknowledgment without an index may cover anything.
    led().offer(2, 2).sync(2).deliver(2, 1, accept(AppendResponse, 1)).commit(1, 2).conforms();
}

#[test]
fn commit_index_of_a_deposed_leader_remains_valid() {
    let succeeded = || {
        let mut cluster = led();
        cluster.replicate(2, 2).replicate(2, 3).commit(1, 2).elect(2, 2, 3);
        cluster
    };
    let stale = append(1, (3, 1), 0, 2);
    succeeded().deliver(1, 2, stale).commit(2, 2).conforms();
    succeeded().deliver(1, 2, stale).commit(2, 3).breaks("commit-unjustified");
    // A follower must know that its log matches that of the current leader.
    let followed = |entries| {
        let mut cluster = succeeded();
        cluster.deliver(2, 3, append(2, (0, 0), entries, 0)).append(3, 1, 1).append(3, 2, 1);
        cluster.sync(3).deliver(1, 3, stale).commit(3, 2);
        cluster
    };
    followed(2).conforms();
    followed(1).breaks("commit-unjustified");
}

#[test]
fn follower_commits_what_is_declared_and_verified() {
    led().commit(2, 1).breaks("commit-unjustified");
    led().deliver(1, 2, heartbeat(1, 1)).commit(2, 1).conforms();
    let told = |summary| {
        let mut cluster = reelected();
        cluster.append(1, 4, 2).sync(1).deliver(1, 3, append(2, (0, 0), 4, 1)).role(3, Follower, 2);
        cluster.append(3, 1, 1).append(3, 2, 1).append(3, 3, 1).append(3, 4, 2).sync(3);
        cluster.deliver(3, 1, ack(2, 4)).commit(1, 4).deliver(1, 2, summary).commit(2, 3);
        cluster
    };
    told(append(2, (3, 1), 0, 4)).conforms();
    told(message(Append, 2)).conforms();
    told(append(2, (2, 1), 0, 4)).breaks("commit-unjustified");
    // The consistency check fails, because n2 lacks entry 4.
    told(append(2, (4, 2), 0, 4)).breaks("commit-unjustified");
}

#[test]
fn advertised_commit_index_is_committed_and_safe_for_the_recipient() {
    led().replicate(2, 2).send(1, 2, heartbeat(1, 2)).breaks("commit-overstated");
    led().replicate(2, 2).send(1, 3, request(Snapshot, 1, (2, 1))).breaks("commit-overstated");
    led().send(1, 3, heartbeat(1, 1)).breaks("heartbeat-overcommits");
    led_with(&allowing(&[RaftVariation::UncappedHeartbeats]))
        .send(1, 3, heartbeat(1, 1))
        .conforms();
}

#[test]
fn new_leader_commits_before_it_changes_the_voters() {
    reelected().append(1, 4, 2).configure(1, 4, &[1, 2], &[]).breaks("change-premature");
    reelected().append(1, 4, 2).configure(1, 4, &[1, 2], &[1, 2, 3]).conforms();
    led().append(1, 2, 1).configure(1, 2, &[1, 2], &[]).conforms();
}

#[test]
fn transfer_target_has_caught_up() {
    let transfer = |to| RaftEvent::Transfer { to };
    let timeout = message(TimeoutNow, 1);
    led().report(1, transfer(3)).send(1, 3, timeout).breaks("transfer-premature");
    led().report(1, transfer(2)).send(1, 2, timeout).conforms();
    led().send(1, 2, timeout).breaks("transfer-unrequested");
    let ended = RaftEvent::TransferEnded { to: 2, moved: false };
    led()
        .report(1, transfer(2))
        .report(1, ended)
        .send(1, 2, timeout)
        .breaks("transfer-unrequested");
}

#[test]
fn read_covers_the_inherited_entries() {
    let confirmed = || {
        let mut cluster = reelected();
        cluster.request_read(1).deliver(1, 2, heartbeat(2, 0));
        cluster.deliver(2, 1, message(HeartbeatResponse, 2));
        cluster
    };
    confirmed().serve_read(1, ReadPath::ReadIndex, 1).breaks("read-premature");
    confirmed().serve_read(1, ReadPath::ReadIndex, 3).conforms();
    confirmed().send(1, 2, message(ReadIndexResponse, 2).with_index(1)).breaks("read-premature");
}

#[test]
fn read_is_confirmed_by_a_round_that_began_after_it() {
    let path = ReadPath::ReadIndex;
    let response = message(HeartbeatResponse, 1);
    led().request_read(1).ping(2).serve_read(1, path, 1).conforms();
    led().request_read(1).serve_read(1, ReadPath::Local, 1).conforms();
    led().request_read(1).ping(4).serve_read(1, path, 1).breaks("read-unconfirmed");
    let mut early = led();
    early.deliver(1, 2, heartbeat(1, 0)).request_read(1).deliver(2, 1, response);
    early.serve_read(1, path, 1).breaks("read-unconfirmed");
    let mut joint = led();
    joint.configure(1, 1, &[1, 2], &[1, 3, 4]).request_read(1).ping(2);
    joint.serve_read(1, path, 1).breaks("read-unconfirmed");
}

#[test]
fn follower_read_is_confirmed_by_the_leaders_quorum() {
    let read = |contract: &Contract, confirmer| {
        let mut cluster = led_with(contract);
        cluster.request_read(2).deliver(2, 1, MessageSummary::new(ReadIndex)).ping(confirmer);
        cluster.deliver(1, 2, message(ReadIndexResponse, 1).with_index(1));
        cluster.serve_read(2, ReadPath::FollowerReadIndex, 1);
        cluster
    };
    read(&STRICT, 3).conforms();
    read(&STRICT, 4).breaks("read-unconfirmed");
    read(&allowing(&[RaftVariation::ExtendedLeases]), 4).conforms();
}

#[test]
fn lease_ends_with_the_election_timeout_or_a_transfer() {
    read_from_lease(led().wait(140)).conforms();
    read_from_lease(led().wait(160)).breaks("lease-expired");
    read_from_lease(led().hand_over(2)).breaks("lease-expired");
}

#[test]
fn expired_lease_cites_a_recent_clock_fault() {
    let cites_clock = |cluster: &mut Cluster| {
        read_from_lease(cluster.wait(160)).checker.violations()[0].message.contains("clock")
    };
    assert!(cites_clock(led().start_fault(1, FaultKind::Jump)));
    assert!(!cites_clock(led().start_fault(2, FaultKind::Jump)));
    let mut renewed = led();
    renewed.start_fault(1, FaultKind::Jump).wait(1).deliver(1, 2, heartbeat(1, 0));
    assert!(!cites_clock(renewed.deliver(2, 1, message(HeartbeatResponse, 1))));
}

fn read_from_lease(cluster: &mut Cluster) -> &mut Cluster {
    cluster.request_read(1).serve_read(1, ReadPath::Lease, 1)
}

#[test]
fn faulty_clock_does_not_extend_the_leaders_lease() {
    for fault in [FaultKind::Drift, FaultKind::Jump] {
        read_from_lease(led().start_fault(1, fault).wait(140)).conforms();
        read_from_lease(led().start_fault(1, fault).wait(160)).breaks("lease-expired");
        read_from_lease(led().start_fault(2, fault).wait(160)).breaks("lease-expired");
    }
}

#[test]
fn lease_may_last_longer_if_a_quorum_shares_the_clock_fault() {
    for fault in [FaultKind::Drift, FaultKind::Jump] {
        let shared = || {
            let mut cluster = led();
            cluster.start_fault(1, fault).start_fault(2, fault).wait(160);
            cluster
        };
        read_from_lease(&mut shared()).conforms();
        read_from_lease(shared().end_fault(fault).wait(1)).conforms();

        // The fault has no effect on a lease that is renewed afterward.
        let mut cluster = shared();
        cluster.end_fault(fault).wait(1);
        cluster.deliver(1, 2, heartbeat(1, 0)).deliver(2, 1, message(HeartbeatResponse, 1));
        read_from_lease(cluster.wait(160)).breaks("lease-expired");
    }
}

#[test]
fn requests_are_answered_once_the_disk_is_idle() {
    let busy = |cluster: &mut Cluster| {
        for _ in 0..8 {
            cluster.deliver(1, 4, heartbeat(1, 0)).send(4, 1, message(HeartbeatResponse, 1));
        }
    };
    let asked = || {
        let mut cluster = fresh();
        cluster.campaign(2, 1, 3).sync(2).request_vote(2, 1, 4).sync(4).elect(1, 1, 3);
        cluster
    };
    let mut ignored = asked();
    busy(&mut ignored);
    ignored.breaks("request-ignored");
    let mut answered = asked();
    busy(answered.vote(4, 1, 2).sync(4).send(4, 2, accept(VoteResponse, 1)));
    answered.conforms();
    let mut without_term = asked();
    busy(without_term.send(4, 2, squall_system::MessageSummary::new(VoteResponse)));
    without_term.conforms();
    let mut removed = asked();
    busy(removed.configure(4, 1, &[1, 3], &[]).deliver(2, 4, request(Vote, 1, (0, 0))));
    removed.conforms();
}

#[test]
fn follower_of_a_live_leader_may_ignore_requests_for_its_own_term() {
    for kind in [PreVote, Vote] {
        let mut cluster = fresh();
        cluster.campaign(3, 1, 2).sync(3).elect(1, 1, 2).ping(2);
        cluster.deliver(3, 2, request(kind, 1, (0, 0)));
        for _ in 0..8 {
            cluster.ping_without_sync(2);
        }
        cluster.conforms();
    }
}

#[test]
fn leader_may_ignore_a_pre_vote_request_for_its_own_term() {
    let mut cluster = led();
    cluster.deliver(3, 1, request(PreVote, 1, (0, 0))).elect(2, 2, 3);
    cluster.deliver(2, 1, heartbeat(2, 0)).role(1, Follower, 2).sync(1);
    for _ in 0..8 {
        cluster.deliver(2, 1, heartbeat(2, 0)).send(1, 2, message(HeartbeatResponse, 2));
    }
    cluster.conforms();
}

#[test]
fn follower_of_a_live_leader_may_ignore_candidates_without_check_quorum() {
    let settings = SettingsSupport { check_quorum: Support::Fixed(false), ..STRICT.settings };
    let ignored = |kind| {
        let mut cluster = led_with(&Contract { settings, ..STRICT });
        cluster.campaign(3, 2, 4).sync(3).deliver(3, 2, request(kind, 2, (0, 0)));
        for _ in 0..8 {
            cluster.ping_without_sync(2);
        }
        cluster.broken_rules().contains(&"request-ignored")
    };
    assert!(!ignored(Vote) && !ignored(PreVote));
}

#[test]
fn candidate_may_ignore_a_vote_request_after_starting_another_election() {
    let asked = |campaigns_again: bool| {
        let mut cluster = fresh();
        cluster.campaign(2, 1, 3).sync(2).campaign(1, 1, 3).sync(1);
        cluster.deliver(2, 1, request(Vote, 1, (0, 0)));
        if campaigns_again {
            cluster.wait(200).tick(1).vote(1, 2, 1).role(1, Candidate, 2).sync(1);
        }
        let term = 1 + u64::from(campaigns_again);
        for _ in 0..8 {
            cluster.deliver(3, 1, request(PreVote, 1, (0, 0)));
            cluster.send(1, 3, message(PreVoteResponse, term).with_reject(true));
        }
        cluster
    };
    asked(false).breaks("request-ignored");
    asked(true).conforms();
}

#[test]
fn granted_pre_vote_repeats_the_proposed_term() {
    let mut cluster = led();
    cluster.wait(200).deliver(3, 2, request(PreVote, 2, (1, 1)));
    cluster.send(2, 3, accept(PreVoteResponse, 1)).breaks("vote-unsolicited");
    let message = &cluster.checker.violations()[0].message;
    assert!(message.ends_with("with term 1, although n3 had proposed term 2"), "{message}");
}

#[test]
fn heartbeat_with_a_consistency_check_is_an_append() {
    let empty_append = |previous, commit| request(Heartbeat, 1, previous).with_commit(commit);
    let acknowledge = |index| accept(HeartbeatResponse, 1).with_index(index);
    // The acknowledgment of entry 2 is lost, but the response to the next heartbeat repeats it.
    let mut cluster = led();
    cluster.offer(2, 2).sync(2).deliver(1, 2, empty_append((2, 1), 1));
    cluster.deliver(2, 1, acknowledge(2)).commit(1, 2).conforms();

    let mut cluster = led();
    cluster.offer(2, 2).deliver(1, 2, empty_append((2, 1), 1));
    cluster.send(2, 1, acknowledge(2)).breaks("ack-not-durable");

    // The follower limits the commit index to the entry that the heartbeat refers to.
    let mut cluster = led();
    cluster.replicate(2, 2).commit(1, 2).send(1, 3, empty_append((1, 1), 2)).conforms();
}

#[test]
fn vote_is_kept_until_the_term_ends() {
    let persist = |term| {
        let mut cluster = fresh();
        cluster.campaign(3, 1, 2).sync(3).elect(1, 1, 2).ping(3);
        cluster.report(3, RaftEvent::Persisted { term, vote: 0, commit: 0, last_index: 0 });
        cluster
    };
    persist(1).breaks("vote-revoked");
    persist(2).conforms();
}

#[test]
fn configuration_is_reverted_with_its_entry() {
    let change = RaftEvent::Append { index: 2, term: 1, kind: EntryKind::Conf, digest: 2 };
    let truncated = || {
        let mut cluster = led();
        cluster.report(2, change).configure(2, 2, &[1, 2, 3, 4], &[]);
        cluster.report(2, RaftEvent::Truncate { from: 2 });
        cluster
    };
    truncated().ping(2).breaks("change-not-reverted");
    truncated().append(2, 2, 1).ping(2).breaks("change-not-reverted");
    truncated().configure(2, 0, &[1, 2, 3], &[]).ping(2).conforms();
    truncated().report(2, change).ping(2).conforms();
}

#[test]
fn leader_counts_itself_only_once_its_entry_is_durable() {
    let acknowledged = |followers: &[u64]| {
        let mut cluster = led();
        cluster.append(1, 2, 1);
        for &id in followers {
            cluster.deliver(1, id, append(1, (0, 0), 2, 1)).role(id, Follower, 1);
            cluster.append(id, 1, 1).append(id, 2, 1).sync(id).deliver(id, 1, ack(1, 2));
        }
        cluster
    };
    acknowledged(&[2]).commit(1, 2).breaks("commit-not-durable");
    acknowledged(&[2]).sync(1).commit(1, 2).conforms();
    acknowledged(&[2, 3]).commit(1, 2).conforms();
}

#[test]
fn read_request_may_be_forwarded_by_a_third_node() {
    // An earlier opaque message from the reader must not hide the forwarded request.
    for earlier in [HeartbeatResponse, Other] {
        let mut cluster = led_with(&allowing(&[RaftVariation::UnclassifiedMessages]));
        let read = MessageSummary::new(ReadIndex);
        cluster.deliver(2, 1, message(earlier, 1));
        cluster.request_read(2).deliver(2, 3, read).deliver(3, 1, read).ping(3);
        cluster.deliver(1, 2, message(ReadIndexResponse, 1).with_index(1));
        cluster.serve_read(2, ReadPath::FollowerReadIndex, 1).conforms();
    }
}

#[test]
fn forwarded_read_request_may_be_opaque_on_either_hop() {
    let read = MessageSummary::new(ReadIndex);
    let opaque = MessageSummary::new(Other);
    for (first, second) in [(read, opaque), (opaque, read)] {
        let mut cluster = led_with(&allowing(&[RaftVariation::UnclassifiedMessages]));
        cluster.request_read(2).deliver(2, 3, first).deliver(3, 1, second).ping(3);
        cluster.deliver(1, 2, message(ReadIndexResponse, 1).with_index(1));
        cluster.serve_read(2, ReadPath::FollowerReadIndex, 1).conforms();
    }
}

#[test]
fn proposed_write_is_refused_only_once_its_entry_cannot_commit() {
    let write = Op::Delete { key: "k".into() };
    let read = Op::Get { key: "k".into() };
    let failed = || Outcome::Failed("dropped".into());
    let proposed = |op: &Op, attempt| {
        let mut cluster = led();
        cluster.propose(op.clone(), attempt, 1).append(1, 2, 1);
        cluster
    };
    let overwritten = || {
        let mut cluster = proposed(&write, 1);
        cluster.elect(2, 2, 3).append(2, 2, 2).sync(2);
        cluster.deliver(2, 1, append(2, (1, 1), 1, 0)).role(1, Follower, 2);
        cluster.report(1, RaftEvent::Truncate { from: 2 }).append(1, 2, 2);
        cluster
    };
    proposed(&write, 1).respond(failed()).breaks("refusal-premature");
    proposed(&write, 1).respond(Outcome::Unknown("timeout".into())).conforms();
    proposed(&read, 1).respond(failed()).conforms();
    // The refusal answers a later attempt than the one that was proposed.
    proposed(&write, 2).respond(failed()).conforms();
    overwritten().respond(failed()).breaks("refusal-premature");
    let mut superseded = overwritten();
    superseded.sync(1).deliver(1, 2, ack(2, 2)).commit(2, 2).deliver(2, 1, heartbeat(2, 2));
    superseded.commit(1, 2).respond(failed()).conforms();
}

#[test]
fn lease_binds_a_follower_that_has_restarted_or_moved_to_a_later_term() {
    let restart: fn(&mut Cluster) = |cluster| _ = cluster.restart(3, 1, 0);
    let move_on: fn(&mut Cluster) = |cluster| {
        cluster.deliver(4, 3, message(AppendResponse, 2).with_reject(true)).role(3, Follower, 2);
    };
    for forget_leader in [restart, move_on] {
        let asked = |lease_reads, after| {
            let capabilities = Capabilities { lease_reads, ..STRICT.capabilities };
            let mut cluster = led_with(&Contract { capabilities, ..STRICT });
            forget_leader(cluster.ping(3));
            cluster.wait(after).deliver(2, 3, request(PreVote, 3, (1, 1)));
            cluster.send(3, 2, accept(PreVoteResponse, 3));
            cluster
        };
        asked(true, 100).breaks("vote-despite-leader");
        asked(true, 150).conforms();
        asked(false, 100).conforms();
    }
}

#[test]
fn with_leases_a_restarted_node_waits_an_election_timeout_before_voting() {
    let capabilities = Capabilities { lease_reads: true, ..STRICT.capabilities };
    let leases = Contract { capabilities, ..STRICT };
    let restarted = |contract: &Contract| {
        let mut cluster = led_with(contract);
        cluster.ping(3).wait(200).restart(3, 1, 0);
        cluster
    };
    let asked = |contract: &Contract, uptime| {
        let mut cluster = restarted(contract);
        cluster.wait(uptime).deliver(2, 3, request(PreVote, 2, (1, 1)));
        cluster.send(3, 2, accept(PreVoteResponse, 2));
        cluster
    };
    asked(&leases, 100).breaks("vote-after-restart");
    asked(&leases, 150).conforms();
    asked(&STRICT, 100).conforms();
    asked(&Contract { variations: &[RaftVariation::ExtendedLeases], ..leases }, 100).conforms();

    // A leader gives up its lease when it transfers leadership.
    let mut transfer = restarted(&leases);
    transfer.hand_over(2).vote(2, 2, 2).role(2, Candidate, 2).sync(2).request_vote(2, 2, 3);
    transfer.vote(3, 2, 2).sync(3).send(3, 2, accept(VoteResponse, 2)).conforms();

    // A node that has never had a leader can't have extended a lease.
    Cluster::new(&leases)
        .deliver(2, 3, request(PreVote, 1, (0, 0)))
        .send(3, 2, accept(PreVoteResponse, 1))
        .conforms();
}

#[test]
fn follower_names_only_an_elected_leader() {
    let follows = |leader, term| RaftEvent::Role { role: Follower, term, leader };
    led().ping(3).report(3, follows(1, 1)).conforms();
    led().ping(3).report(3, follows(2, 1)).breaks("leader-unjustified");
    let mut cluster = led();
    cluster.campaign(2, 2, 3).sync(2).request_vote(2, 2, 3);
    cluster.report(3, follows(1, 2)).breaks("leader-unjustified");
}

#[test]
fn voter_campaigns_within_two_election_timeouts() {
    led().ping(3).wait(300).tick(3).role(3, PreCandidate, 1).conforms();
    led().ping(3).wait(400).tick(3).role(3, PreCandidate, 1).breaks("campaign-overdue");
    led().ping(3).wait(400).ping(3).breaks("campaign-overdue");
    led().ping(3).wait(200).ping(3).wait(200).ping(3).conforms();
    led().ping(4).wait(400).ping(4).conforms();
    led_with(&allowing(&[RaftVariation::LateElections])).ping(3).wait(400).ping(3).conforms();
}

#[test]
fn follower_campaigns_by_requesting_pre_votes() {
    let mut cluster = led();
    cluster.ping(3).wait(200).tick(3).send(3, 2, request(PreVote, 2, (0, 0)));
    cluster.wait(200).ping(3).conforms();
}

#[test]
fn refused_request_does_not_reset_the_election_timer() {
    let answered = |reject| {
        let mut cluster = led();
        cluster.ping(3).wait(200).deliver(2, 3, request(PreVote, 2, (1, 1)));
        cluster.send(3, 2, message(PreVoteResponse, 2).with_reject(reject)).wait(200).ping(3);
        cluster
    };
    answered(true).breaks("campaign-overdue");
    answered(false).conforms();
}

#[test]
fn campaign_is_not_overdue_if_the_node_may_have_missed_ticks() {
    for fault in [FaultKind::Pause, FaultKind::TickStall] {
        let mut cluster = led();
        cluster.ping(3).start_fault(3, fault).wait(400).ping(3).wait(400).end_fault(fault);
        cluster.ping(3).conforms();
        cluster.wait(400).ping(3).breaks("campaign-overdue");
    }
    led().drift(3).ping(3).wait(400).ping(3).conforms();
    led().ping(3).wait(400).sync(3).ping(3).conforms();
    let mut busy = led();
    busy.ping(3).wait(400).deliver(1, 3, heartbeat(1, 0)).wait(50);
    busy.send(3, 1, message(HeartbeatResponse, 1)).conforms();
}

#[test]
fn campaign_is_never_overdue_on_a_slow_cpu() {
    let cluster = |bandwidth| Cluster::with_cpu_bandwidth(&STRICT, Some(bandwidth));
    cluster(1_000_000).elect(1, 1, 2).ping(3).wait(400).ping(3).conforms();
    cluster(1_000_000_000_000).elect(1, 1, 2).ping(3).wait(400).ping(3).breaks("campaign-overdue");
}

#[test]
fn learner_does_not_refuse_an_eligible_candidate() {
    let mut cluster = fresh();
    cluster.campaign(1, 1, 2).sync(1).request_vote(1, 1, 4).role(4, Learner, 1).sync(4);
    cluster.send(4, 1, message(VoteResponse, 1).with_reject(true)).breaks("vote-refused");
}

#[test]
fn follower_of_a_live_leader_answers_the_target_of_a_transfer() {
    let ignored = |cluster: &mut Cluster| {
        cluster.sync(2).deliver(2, 4, request(Vote, 2, (1, 1)));
        for _ in 0..8 {
            cluster.deliver(1, 4, heartbeat(1, 0)).send(4, 1, message(HeartbeatResponse, 1));
        }
    };
    let mut cluster = led();
    ignored(cluster.ping(4).hand_over(2).vote(2, 2, 2).role(2, Candidate, 2));
    cluster.breaks("request-ignored");
    let mut cluster = led();
    ignored(cluster.ping(4).campaign(2, 2, 3));
    cluster.conforms();
}

#[test]
fn leader_accepts_no_proposals_during_a_transfer() {
    let proposed = RaftEvent::Proposed { request: 1, forwarded: false };
    let ended = RaftEvent::TransferEnded { to: 2, moved: false };
    led().hand_over(2).wait(100).report(1, proposed).breaks("proposal-during-transfer");
    led().hand_over(2).wait(150).report(1, proposed).conforms();
    // The transfer began with its request, although the leader was slow to report it.
    led().request_admin(1).wait(50).hand_over(2).wait(100).report(1, proposed).conforms();
    led().hand_over(2).report(1, ended).report(1, proposed).conforms();
    led().hand_over(2).configure(1, 1, &[1, 3], &[]).report(1, proposed).conforms();
}

#[test]
fn leader_answers_confirmed_read_index_requests() {
    let asked = |round: fn(&mut Cluster) -> &mut Cluster| {
        let mut cluster = led();
        for _ in 0..20 {
            round(cluster.deliver(4, 1, MessageSummary::new(ReadIndex)).tick(1));
        }
        cluster
    };
    asked(|cluster| cluster.ping(2)).breaks("read-index-ignored");
    asked(|cluster| cluster.ping(2).send(1, 4, message(ReadIndexResponse, 1))).conforms();
    // The learner's responses don't confirm the leader.
    asked(|cluster| cluster.send(1, 4, append(1, (0, 0), 1, 0)).ping(4)).conforms();
}

/// Makes n3 start an election without a pre-vote.
fn skip_pre_vote(cluster: &mut Cluster) -> &mut Cluster {
    cluster.wait(200).tick(3).vote(3, 1, 3).role(3, Candidate, 1)
}

#[test]
fn restarted_node_is_held_to_the_settings_that_did_not_change() {
    let reconfigured = |detail| {
        let mut cluster = fresh();
        cluster.start_fault_with(3, FaultKind::Restart, detail);
        cluster
    };
    let setting = |name, value| FaultDetail::default().with_number(name, value);
    let flag = |name: &'static str, value| FaultDetail {
        settings: vec![(name.into(), squall_trace::FaultParameter::Flag(value))],
        ..FaultDetail::default()
    };
    let no_pre_vote = || flag("pre-vote", false);
    skip_pre_vote(reconfigured(no_pre_vote()).restart(3, 0, 0)).conforms();
    skip_pre_vote(reconfigured(setting("release", 1)).restart(3, 0, 0)).conforms();
    skip_pre_vote(reconfigured(setting("snapshot-every", 5)).restart(3, 0, 0))
        .breaks("pre-vote-skipped");

    // The new settings apply from the next start, until another restart fault replaces them.
    skip_pre_vote(&mut reconfigured(no_pre_vote())).breaks("pre-vote-skipped");
    skip_pre_vote(reconfigured(no_pre_vote()).restart(3, 0, 0).restart(3, 0, 0)).conforms();
    let mut reverted = reconfigured(no_pre_vote());
    reverted.restart(3, 0, 0).start_fault(3, FaultKind::Restart).restart(3, 0, 0);
    skip_pre_vote(&mut reverted).breaks("pre-vote-skipped");

    let campaigned_early = |detail| {
        let mut cluster = reconfigured(detail);
        cluster.restart(3, 0, 0).elect(1, 1, 2).ping(3).wait(100).tick(3).role(3, PreCandidate, 1);
        cluster
    };
    campaigned_early(setting("election-ticks", 10)).conforms();
    campaigned_early(setting("election-ticks", 15)).breaks("campaign-premature");
    campaigned_early(no_pre_vote()).breaks("campaign-premature");

    let voted_despite_leader = |check_quorum| {
        let mut cluster = reconfigured(flag("check-quorum", check_quorum));
        cluster.restart(3, 0, 0).elect(1, 1, 2).ping(3).deliver(2, 3, request(PreVote, 2, (0, 0)));
        cluster.send(3, 2, accept(PreVoteResponse, 2));
        cluster
    };
    voted_despite_leader(true).breaks("vote-despite-leader");
    voted_despite_leader(false).conforms();
}

#[test]
fn timeouts_are_checked_again_after_a_restart_with_an_accurate_clock() {
    let campaigned = |is_still_drifting: bool| {
        let mut cluster = led();
        cluster.drift(3);
        if !is_still_drifting {
            cluster.end_fault(FaultKind::Drift);
        }
        cluster.wait(1).restart(3, 0, 0).ping(3).wait(50).tick(3).role(3, PreCandidate, 1);
        cluster
    };
    campaigned(false).breaks("campaign-premature");
    campaigned(true).conforms();
}

/// Returns a cluster in which n3 leads term 2 with entries 1 and 2 of term 1, and has sent n4 a
/// heartbeat. n4 has entries 1 to 3 of term 1.
fn led_with_shorter_log() -> Cluster {
    let mut cluster = fresh();
    cluster.elect(1, 1, 2).replicate(4, 1).replicate(4, 2).replicate(4, 3);
    cluster.deliver(1, 3, append(1, (0, 0), 2, 0)).role(3, Follower, 1);
    cluster.append(3, 1, 1).append(3, 2, 1).sync(3).elect(3, 2, 2);
    cluster.deliver(3, 4, heartbeat(2, 0)).role(4, Learner, 2).sync(4).conforms();
    cluster
}

#[test]
fn follower_removes_only_entries_that_conflict_with_the_leader() {
    fn truncate(cluster: &mut Cluster, from: u64) -> &mut Cluster {
        cluster.report(4, RaftEvent::Truncate { from })
    }
    fn respond(cluster: &mut Cluster) -> &mut Cluster {
        cluster.send(4, 3, message(HeartbeatResponse, 2))
    }
    respond(truncate(&mut led_with_shorter_log(), 3)).conforms();
    respond(truncate(&mut led_with_shorter_log(), 2)).breaks("truncation-unjustified");

    // The node may rewrite entries, provided that it restores all those that match.
    let mut rewritten = led_with_shorter_log();
    respond(truncate(&mut rewritten, 1).append(4, 1, 1).append(4, 2, 1)).conforms();
    let mut incomplete = led_with_shorter_log();
    respond(truncate(&mut incomplete, 1).append(4, 1, 1)).breaks("truncation-unjustified");

    let mut replaced = led_with_shorter_log();
    replaced.deliver(3, 4, message(Snapshot, 2));
    respond(truncate(&mut replaced, 1)).conforms();
}

#[test]
fn truncation_may_be_caused_by_an_earlier_leader() {
    let mut cluster = led_with_shorter_log();
    cluster.elect(1, 3, 2).deliver(1, 4, heartbeat(3, 0)).role(4, Learner, 3).sync(4);
    cluster.report(4, RaftEvent::Truncate { from: 3 });
    cluster.send(4, 1, message(HeartbeatResponse, 3)).conforms();
}
