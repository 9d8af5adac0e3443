//! Tests of the statuses that the judge assigns, and of the verdicts that follow from them.

use squall_history::OpId;
use squall_scenario::judge::{MAX_SUBJECTS, decide};
use squall_scenario::{Judge, Scenario};
use squall_system::{NodeId, NodeSet};
use squall_trace::{
    Circumstance, Event, EventKind, FaultDetail, FaultId, FaultKind, Inconclusive,
    InconclusiveCause, ReplyKind, Signature, Status, Violation,
};

const SECOND: u64 = 1_000_000_000;
const READ: OpId = OpId { client: 1, number: 1 };

/// Returns a scenario that expects stalls, and whose only known failure has the given `evidence`.
fn scenario(evidence: &str) -> Scenario {
    let text = format!(
        "about = 'A test.'
         expect = {{ verdict = 'fail', signatures = ['liveness/*'] }}
         [[failure]]
         name = 'old'
         reason = 'Not fixed yet.'
         signatures = ['linearizable|sut/*']
         {evidence}"
    );
    squall_scenario::parse_scenario("s", &text, &[]).expect("the scenario is valid")
}

/// Returns a violation at 9 seconds.
fn violation(signature: &str, nodes: &[NodeId]) -> Violation {
    let violation = Violation::new(signature.parse::<Signature>().unwrap(), "");
    Violation { at: 9 * SECOND, core: vec![0], nodes: nodes.to_vec(), ..violation }
}

fn stale_read(key: &str) -> Violation {
    let violation = violation("linearizable/stale-read", &[]);
    Violation { key: Some(key.into()), message: key.into(), ops: vec![READ], ..violation }
}

/// Returns whether `violation` is known in a run in which n1 handles [`READ`] between the seconds 5
/// and 7. Each of the logged `lines` has a second, a node and a text.
fn is_known(violation: &Violation, evidence: &str, lines: &[(u64, NodeId, &str)]) -> bool {
    let request = READ.request_id(1);
    let mut events = vec![
        (5, EventKind::Request { node: 1, id: READ }),
        (7, EventKind::Reply { node: 1, request, result: ReplyKind::Ok, error: None }),
    ];
    for &(second, node, text) in lines {
        events.push((
            second,
            EventKind::Log { node, program: "".into(), text: text.into(), unusual: false },
        ));
    }
    events.sort_by_key(|(second, _)| *second);

    let scenario = scenario(evidence);
    let mut judge = Judge::new(&scenario);
    for (seq, (second, kind)) in (0..).zip(events) {
        judge.observe(&Event { seq, at: second * SECOND, cause: Event::NO_CAUSE, kind });
    }
    judge.status(violation).known_as().is_some()
}

#[test]
fn evidence_for_wrong_data_is_on_the_node_that_handles_a_cited_operation() {
    for (within, second, node, expected) in [
        ("", 6, 1, true),
        ("", 6, 2, false),
        ("", 4, 1, false),
        ("", 8, 1, false),
        ("within = '2s'", 3, 1, true),
        ("within = '2s'", 2, 1, false),
        ("within = '2s'", 3, 2, false),
    ] {
        let evidence = format!("events = ['k:log retrying']\n{within}");
        let found = is_known(&stale_read("x"), &evidence, &[(second, node, "retrying")]);
        assert_eq!(found, expected, "n{node} at {second}s {within}");
    }
}

#[test]
fn evidence_for_other_violations_is_on_one_of_their_nodes() {
    let evidence = "events = ['k:log retrying', 'k:log resumed']\nwithin = '5s'";
    for (nodes, second, node, expected) in [
        (&[2][..], 8, 2, true),
        (&[], 8, 2, true),
        (&[3], 8, 2, false),
        (&[2, 3], 8, 3, false),
        (&[2], 3, 2, false),
        (&[2], 10, 2, false),
    ] {
        let lines = [(6, 2, "retrying"), (second, node, "resumed")];
        let found = is_known(&violation("sut/halt", nodes), evidence, &lines);
        assert_eq!(found, expected, "{nodes:?}: n{node} at {second}s");
    }
}

#[test]
fn end_of_a_fault_is_on_the_nodes_that_it_struck() {
    let scenario = scenario("events = ['k:fault.end pause']");
    let mut judge = Judge::new(&scenario);
    let detail = Box::new(FaultDetail { nodes: NodeSet::first_n(1), ..FaultDetail::default() });
    for kind in [
        EventKind::FaultStart { fault: FaultId::numbered(1), kind: FaultKind::Pause, detail },
        EventKind::FaultEnd { fault: FaultId::numbered(1), kind: FaultKind::Pause },
    ] {
        judge.observe(&Event { seq: 0, at: SECOND, cause: Event::NO_CAUSE, kind });
    }

    assert_eq!(judge.status(&violation("sut/halt", &[1])).known_as(), Some("old"));
    assert_eq!(judge.status(&violation("sut/halt", &[2])), Status::New);
}

#[test]
fn earlier_and_absent_apply_to_every_node_up_to_the_violation() {
    for (second, has_occurred) in [(1, true), (10, false)] {
        let lines = [(second, 3, "corrupt")];
        assert_eq!(is_known(&stale_read("x"), "earlier = ['k:log']", &lines), has_occurred);
        assert_eq!(is_known(&stale_read("x"), "absent = ['k:log']", &lines), !has_occurred);
    }

    let without_events = Violation::new(Signature::new("sut", "aborted"), "");
    assert!(is_known(&without_events, "", &[]));
    assert!(!is_known(&without_events, "absent = ['k:log']", &[]));
}

#[test]
fn circumstance_is_not_matched_by_the_words_of_a_server() {
    let entry = "circumstance = 'damage'";
    let mut halt = violation("sut/halt#damage", &[1]);
    assert!(!is_known(&halt, entry, &[]));

    halt.circumstances.push(Circumstance::FirstStart);
    assert!(!is_known(&halt, entry, &[]));
    halt.circumstances.push(Circumstance::Damage);
    assert!(is_known(&halt, entry, &[]));
}

#[test]
fn new_violation_leads_the_verdict_however_many_known_ones_precede_it() {
    let mut violations: Vec<_> = (0..50).map(|n| stale_read(&format!("cached-{n}"))).collect();
    violations.extend([violation("liveness/no-leader", &[]), stale_read("x"), stale_read("x")]);

    let scenario = scenario("events = ['k:check.violation cached']");
    let verdict = decide(Judge::new(&scenario).judge(violations), Vec::new());
    let statuses: Vec<_> = verdict.violations().iter().map(|found| found.status.clone()).collect();
    assert_eq!(statuses[..2], [Status::New, Status::Expected]);
    assert_eq!(statuses[2..], vec![Status::Known("old".into()); MAX_SUBJECTS]);
}

#[test]
fn known_failure_does_not_hide_an_unfinished_check() {
    let known = Status::Known("old".into());
    for (status, cause, expected) in [
        (&known, InconclusiveCause::SearchLimit, "inconclusive"),
        (&known, InconclusiveCause::RunLimit, "inconclusive"),
        (&known, InconclusiveCause::Unsupported, "inconclusive"),
        (&known, InconclusiveCause::MissedStep, "fail"),
        (&Status::New, InconclusiveCause::SearchLimit, "fail"),
    ] {
        let violation = Violation { status: status.clone(), ..stale_read("x") };
        let verdict = decide(vec![violation], vec![Inconclusive::new(cause, "")]);
        assert_eq!(verdict.name(), expected, "{status:?}, {cause:?}");
    }
}
