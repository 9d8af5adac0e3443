//! Tests of a scenario's assertions over events.

use squall_scenario::Scenario;
use squall_simulator::shrink::{ShrinkResult, shrink};
use squall_trace::{InconclusiveCause, Status, Verdict};

use crate::partial_reports::Reticent;
use crate::scripted::{Run, scenario};

const CRASH_LEADER: &str = "fault = [{ crash = { at = '500ms', for = '1s', target = 'leader' } }]";

/// Checks `assertion` on a run in which the leader crashes. Returns the failure signature, or the
/// name of the verdict if the run didn't fail.
fn outcome(assertion: &str) -> String {
    let verdict =
        Run::new(&format!("{CRASH_LEADER}\nassert = [{{ {assertion} }}]"), &[]).report.verdict;
    verdict.signature().as_deref().unwrap_or(verdict.name()).to_owned()
}

#[test]
fn bounds_apply_within_the_time_window() {
    let leader = r#"'k:raft.role "is leader"'"#;
    for (assertion, expected) in [
        ("never = LEADER, after = '500ms'", "assertion/too-many"),
        ("never = LEADER, after = '500ms', name = 'stable'", "assertion/too-many#stable"),
        ("never = 'k:node.crash', before = '500ms'", "pass"),
        ("never = 'k:node.crash', after = '501ms'", "pass"),
        ("eventually = 'k:node.crash', after = '500ms'", "pass"),
        ("eventually = 'k:node.crash', before = '500ms'", "assertion/too-few"),
        ("eventually = 'k:raft.snap-installed'", "assertion/too-few"),
        ("count = LEADER, at-least = 2, at-most = 2", "pass"),
        ("count = LEADER, at-most = 1", "assertion/too-many"),
        ("count = LEADER, at-least = 3", "assertion/too-few"),
    ] {
        assert_eq!(outcome(&assertion.replace("LEADER", leader)), expected, "{assertion}");
    }
}

#[test]
fn known_match_does_not_hide_a_later_one() {
    let text = format!(
        "{CRASH_LEADER}\nassert = [{{ never = 'k:raft.role \"is leader\"' }}]
        failure = [{{ name = 'first', reason = 'x', signatures = ['assertion/*'], events = ['t:0ms..500ms'], within = '1ms' }}]"
    );
    let verdict = Run::new(&text, &[]).report.verdict;
    let statuses = Vec::from_iter(verdict.violations().iter().map(|found| found.status.clone()));
    assert_eq!(statuses, [Status::New, Status::Known("first".to_owned())]);
}

#[test]
fn window_that_the_run_does_not_cover_is_inconclusive() {
    assert_eq!(outcome("never = 'k:node.halt', after = '60s'"), "inconclusive");
    assert_eq!(outcome("never = 'k:node.halt', before = '60s'"), "inconclusive");
    assert_eq!(outcome("eventually = 'k:node.halt', before = '60s'"), "inconclusive");
    assert_eq!(outcome("eventually = 'k:node.crash', before = '60s'"), "pass");
}

#[test]
fn filter_that_cannot_match_is_inconclusive() {
    let run = |filter: &str| Run::new(&format!("assert = [{{ never = '{filter}' }}]"), &[]);
    for (filter, reason) in [
        ("leadr", "check the spelling, and add a `k:` condition"),
        ("k:raft.role node:n4", "n4 does not exist"),
        ("client:c3", "c3 does not exist"),
        ("fault:f1", "fault f1 does not exist"),
        ("name:MsgApend", "did you mean `MsgAppend`?"),
        ("name:MsgHeartbeatResp", "did you mean `MsgHeartbeatResponse`?"),
        ("name:request_vote", "did you mean `MsgRequestVote`?"),
        ("k:op.ok term:>5", "none of the selected events has a term"),
        ("k:raft.role t:>1m", "before its `t:` range"),
    ] {
        let run = run(filter);
        assert!(run.inconclusive_reason().ends_with(reason), "{:?}", run.report.verdict);
    }
    for filter in [
        "k:raft.read lease",
        "k:raft.role term:>5",
        "k:msg.send type:Snapshot to:n3",
        "name:MsgSnapshot",
        "k:node.halt corrupt",
    ] {
        assert_eq!(run(filter).report.verdict, Verdict::Pass, "{filter}");
    }
}

#[test]
fn assertion_on_unreported_data_is_inconclusive() {
    for assertion in ["never = 'type:Vote'", "eventually = 'type:Vote'", "never = 'term:>0'"] {
        let plan = squall_simulator::build_plan(
            &scenario(&format!("assert = [{{ {assertion} }}]"), &[]),
            1,
        );
        let verdict = Reticent::run(&plan, &[]).verdict;
        let is_undecided = matches!(&verdict, Verdict::Inconclusive(why) if why.cause == InconclusiveCause::UndecidedAssertion && why.reason.contains("be checked"));
        assert!(is_undecided, "{assertion}: {verdict:?}");
    }
}

#[test]
fn violation_cites_the_offending_event_and_is_in_the_trace() {
    let run = Run::new(&format!("{CRASH_LEADER}\nassert = [{{ never = 'k:node.crash' }}]"), &[]);
    let crash = run.first("k:node.crash");
    let found = run.first("k:check.violation").kind.violation().unwrap();
    assert_eq!((found.at, &found.core[..]), (crash.at, &[crash.seq][..]));
    assert_eq!(run.report.verdict, Verdict::Fail(vec![found.clone()]));
}

/// A scenario in which n4 loses contact with the leader, n1, and starts campaigning. n1 still has a
/// quorum and should remain leader.
const LEADER_SHOULD_STAY: &str = "
    fault = [
      { transfer = { at = '400ms', to = 'n1' }, optional = true },
      { partition = { at = '600ms', for = '1s', pairs = [['n1', 'n4'], ['n3', 'n4']] } },
    ]
    swarm = [{ drift = { every = '200ms', for = '100ms', rate = '1ppm' } }]
    assert = [
      { never = 'k:raft.role \"is leader\"', after = '600ms', name = 'leader-stays' },
      { eventually = 'k:op.ok client:c2', after = '1s' },
    ]";

fn shrunk(scenario: &Scenario, signature: &str) -> ShrinkResult {
    let plan = squall_simulator::build_plan(scenario, 1);
    shrink(&plan, &signature.parse().unwrap(), u64::MAX, &mut squall_bugs::run, &mut |progress| {
        progress.runs < 25
    })
    .unwrap()
}

#[test]
fn shrunk_assertion_failure_passes_once_the_cause_is_fixed() {
    let fixed =
        scenario(LEADER_SHOULD_STAY, &[("cluster.nodes", "4"), ("limits.duration", "1600ms")]);
    assert_eq!(Run::of(&fixed).report.verdict, Verdict::Pass);
    let mut broken = fixed.clone();
    broken.node.pre_vote = false;
    broken.node.check_quorum = false;
    let best = shrunk(&broken, "assertion/too-many#leader-stays").best;
    assert_eq!(best.scenario.assertions, fixed.assertions[..1]);
    assert_eq!(best.scenario.cluster.nodes, 4);
    assert_eq!(best.scenario.faults, fixed.faults, "only the generated faults should be removed");
    let plan =
        squall_simulator::build_plan(&Scenario { node: fixed.node, ..best.scenario }, best.seed);
    assert_eq!(squall_bugs::examine(&plan).verdict, Verdict::Pass);
}

#[test]
fn missing_event_is_not_shrunk_to_an_empty_run() {
    let original =
        scenario(&format!("{CRASH_LEADER}\nassert = [{{ eventually = 'k:node.halt' }}]"), &[]);
    let result = shrunk(&original, "assertion/too-few");
    assert_eq!(result.size[0], result.size[1]);
    assert_eq!(result.best.scenario.faults, original.faults);
    assert!(result.is_minimal && result.restriction.is_some());
}
