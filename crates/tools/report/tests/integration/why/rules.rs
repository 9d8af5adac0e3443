//! Tests of the findings and the layout of explanations.

use squall_history::OpId;
use squall_report::why::Explanation;
use squall_system::{EffectKind, MessageKind, Op, RaftEvent, ReadPath, Role};
use squall_trace::{CrashKind, EventKind, Phase};

use crate::why::builder::TraceBuilder;

fn findings(explanation: &Explanation) -> Vec<String> {
    explanation.findings.iter().map(ToString::to_string).collect()
}

/// Returns a run in which n1 commits an entry that n2 has acknowledged. n2 reports its persisted
/// log as ending at `persisted`, or never reports it.
fn commit(persisted: Option<u64>) -> Explanation {
    let mut trace = TraceBuilder::cluster(3);
    trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
    trace.role(1, Role::Leader, 1);
    trace.role(2, Role::Follower, 1);
    trace.append(1, 1);
    let received = trace.deliver((1, 2), MessageKind::Append, 1, 0);
    trace.because(received);
    trace.append(2, 1);
    if let Some(last_index) = persisted {
        trace.persisted(1, 1, 1);
        trace.persisted(2, 1, last_index);
    }
    let received = trace.deliver((2, 1), MessageKind::AppendResponse, 1, 1);
    trace.because(received);
    trace.note(1, RaftEvent::Commit { index: 1 });
    trace.explain(&[])
}

#[test]
fn early_acknowledgment_is_blamed_on_the_follower() {
    let expected = "\
n2 acknowledged index 1 to n1 before it had persisted that entry.
  seq 19 0.019s n2  appends entry 1 (term 1, command)
  seq 21 0.021s n2  persists term 1, no vote, commit 0, log up to index 0
> seq 22 0.022s n2  sends AppendResp to n1: term 1, index 1

Causal chain:
  (2 more not shown)
  seq 22 0.022s n2  sends AppendResp to n1: term 1, index 1
  seq 23 0.023s n1  receives AppendResp from n2
  seq 24 0.024s n1  commits up to index 1";
    assert_eq!(commit(Some(0)).summary(80), expected);
}

#[test]
fn correct_or_unreported_persistence_is_not_blamed() {
    for explanation in [commit(Some(1)), commit(None)] {
        assert_eq!(explanation.findings, []);
        let text = explanation.render(8);
        for part in ["no cause", "Causal chain:", "n2  follower, term 1, last entry 1 (term 1)"] {
            assert!(text.contains(part), "{text}");
        }
    }
}

#[test]
fn leader_is_traced_to_a_node_that_voted_twice() {
    let mut trace = TraceBuilder::cluster(3);
    trace.deliver((2, 3), MessageKind::VoteResponse, 1, 0);
    trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
    trace.role(1, Role::Leader, 1);
    assert_eq!(findings(&trace.explain(&[])), ["n2 granted its vote in term 1 to both n3 and n1."]);
}

#[test]
fn vote_from_an_earlier_term_does_not_count() {
    let mut trace = TraceBuilder::cluster(3);
    trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
    trace.role(1, Role::Leader, 2);
    let found = findings(&trace.explain(&[]));
    assert!(
        found[0].starts_with("n1 became leader without a quorum of votes for term 2"),
        "{found:?}"
    );
}

#[test]
fn append_from_a_deposed_leader_is_blamed_on_the_follower() {
    let mut trace = TraceBuilder::cluster(3);
    trace.role(2, Role::Follower, 2);
    let received = trace.deliver((1, 2), MessageKind::Append, 1, 0);
    trace.because(received);
    trace.append(2, 1);
    let expected = "n2 appended entries that n1 sent in term 1, although it was already in term 2.";
    assert_eq!(findings(&trace.explain(&[])), [expected]);
}

#[test]
fn diverged_node_is_the_minority_even_if_it_applied_first() {
    let mut trace = TraceBuilder::cluster(3);
    for (node, index, digest) in [(3, 1, 7), (3, 2, 9), (1, 1, 5), (2, 1, 5), (2, 2, 6)] {
        trace.note(node, RaftEvent::Apply { index, term: Some(1), digest: Some(digest) });
    }
    let found = findings(&trace.explain(&[]));
    assert!(found[0].starts_with("n3 diverged at index 1,"), "{found:?}");
}

#[test]
fn system_without_raft_events_gets_only_observable_facts() {
    let (write, read) = (OpId { client: 1, number: 1 }, OpId { client: 1, number: 2 });
    let mut trace = TraceBuilder::default();
    trace.start(1, 0);
    trace.invoke(write, Op::Put { key: "x".into(), value: "1".into() }, 1);
    for (act, path) in
        [(EffectKind::Append, "wal"), (EffectKind::Sync, "wal"), (EffectKind::SyncDir, "")]
    {
        trace.disk(1, act, path);
    }
    trace.respond(write, 1, ReadPath::Log, 0);
    trace.add(EventKind::Phase { name: Phase::DurabilityCheck });
    trace.crash(1, CrashKind::Power);
    trace.start(1, 1);
    trace.invoke(read, Op::Get { key: "x".into() }, 1);
    trace.respond(read, 1, ReadPath::Log, 0);
    let explanation = trace.explain(&[write, read]);
    let claims: Vec<&str> = explanation.findings.iter().map(|fact| fact.claim.name()).collect();
    assert_eq!(claims, ["RestartedAfterWrite", "FinalPowerFailure"]);
    assert!(explanation.render(8).ends_with("Last reported states:\n  n1  running\n"));
}
