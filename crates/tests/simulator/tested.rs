//! Tests that a run correctly reports which checks it tested. Covers both the built-in node and
//! a node that emits almost no Raft events.

use std::cell::Cell;

use squall_bugs::{InjectionPoint, NodeEffect};
use squall_scenario::Scenario;
use squall_system::{Output, RaftEvent, Refusal, Reply, Response};
use squall_trace::{CheckId, Inconclusive, InconclusiveCause, Verdict};

/// Suppresses all Raft events except role changes.
const NO_NOTES: InjectionPoint = InjectionPoint::Effects(|_, effects| {
    effects.retain(|effect| match effect {
        NodeEffect::RaftEvent(raft_event) => matches!(raft_event, RaftEvent::Role { .. }),
        _ => true,
    });
});

fn report(text: &str, bug: Option<InjectionPoint>) -> squall_simulator::RunReport {
    let text = format!("about = \"a test\"\n{text}");
    let scenario: Scenario = squall_scenario::parse_scenario("test.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    let plan = squall_simulator::build_plan(&scenario, 1);
    match bug {
        None => squall_bugs::examine(&plan),
        Some(bug) => squall_bugs::run_with_injection(bug, &plan, &mut |_| {}),
    }
}

fn idle(report: &squall_simulator::RunReport) -> Vec<&'static str> {
    report.tested.iter().filter(|(_, fed)| !fed).map(|(check, _)| *check).collect()
}

#[test]
fn faults_test_checks_that_fault_free_run_does_not() {
    let quiet = report("[limits]\nduration = \"2s\"", None);
    let waits = ["config-safety", "log-persistence", "lease", "admin-responses"];
    assert_eq!(quiet.verdict, Verdict::Pass);
    assert!(waits.iter().all(|check| idle(&quiet).contains(check)), "{:?}", idle(&quiet));
    assert!(!idle(&quiet).contains(&"linearizable"), "{:?}", idle(&quiet));
    let chaos = report(
        "[cluster]\nspares = 1\n[workload]\nread = \"lease\"\n[node]\nsnapshot-every = 50\n\
         [[fault]]\ncrash = { at = \"1s\", for = \"1s\", target = \"all\" }\n\
         [[fault]]\nreconfigure = { at = \"3s\", for = \"3s\", add = [\"n6\"] }",
        None,
    );
    assert_eq!((&chaos.verdict, idle(&chaos)), (&Verdict::Pass, Vec::new()));
}

#[test]
fn truncated_run_does_not_test_liveness() {
    let is_idle =
        |limits: &str| idle(&report(&format!("[limits]\n{limits}"), None)).contains(&"liveness");
    assert!(!is_idle("duration = \"1s\""));
    // The run hits its event limit before healing.
    assert!(is_idle("duration = \"1s\"\nevents-max = 500"));
}

#[test]
fn truncated_run_gives_that_as_the_reason_for_its_untested_checks() {
    let report = report("[limits]\nduration = \"1s\"\nevents-max = 500\nidle = true", None);
    let untested: Vec<_> = report.untested_checks().collect();
    for check in ["durability", "liveness", "resources", "member-agreement"] {
        assert!(untested.contains(&(check, "the run ended early")), "{check}: {untested:?}");
    }
    assert!(untested.contains(&("lease", "nothing to check")), "{untested:?}");
}

#[test]
fn node_without_raft_events_is_checked_by_history() {
    let mute = report("[limits]\nduration = \"2s\"", Some(NO_NOTES));
    let idle = idle(&mute);
    for check in ["vote-persistence", "log-matching", "commit-quorum", "convergence"] {
        assert!(idle.contains(&check), "{check}: {idle:?}");
    }
    assert!(!idle.contains(&"linearizable") && !idle.contains(&"durability"), "{idle:?}");
}

#[test]
fn run_that_tests_nothing_is_inconclusive() {
    let text =
        "node.check-spec = false\n[workload]\nmix = { get = 1 }\n[limits]\nduration = \"2s\"";
    let Verdict::Inconclusive(Inconclusive { cause: InconclusiveCause::NothingTested, reason }) =
        report(text, Some(NO_NOTES)).verdict
    else {
        panic!("a run that only reads an empty store should be inconclusive");
    };
    assert!(reason.starts_with("the run tested nothing"), "{reason}");
    assert_eq!(report(text, None).verdict, Verdict::Pass);
}

#[test]
fn refused_reads_test_nothing() {
    let unreadable = InjectionPoint::Effects(|_, effects| {
        effects.retain(|effect| !matches!(effect, NodeEffect::RaftEvent(_)));
        for effect in effects {
            if let NodeEffect::Reply { reply, .. } = effect
                && matches!(reply, Reply::Ok { response: Response::Output(Output::Value(_)), .. })
            {
                *reply = Reply::Failed(Refusal::TooLarge);
            }
        }
    });
    let text =
        "node.check-spec = false\nworkload.mix = { get = 1, put = 1 }\nlimits.duration = '1s'";
    let report = report(text, Some(unreadable));
    assert_eq!(report.verdict.signature().as_deref(), Some("liveness/no-read"));
    assert!(idle(&report).contains(&"linearizable"), "{:?}", idle(&report));
}

#[test]
fn permanent_refusal_leaves_an_earlier_attempt_unknown() {
    thread_local!(static IS_RETRY: Cell<bool> = const { Cell::new(false) });
    let conceal_then_refuse = InjectionPoint::Effects(|_, effects| {
        for effect in effects {
            if let NodeEffect::Reply { reply, .. } = effect
                && matches!(reply, Reply::Ok { response: Response::Output(Output::Done), .. })
            {
                *reply = match IS_RETRY.replace(!IS_RETRY.get()) {
                    false => Reply::Unknown("concealed"),
                    true => Reply::Failed(Refusal::TooLarge),
                };
            }
        }
    });
    let text = "cluster.clients = 1\nworkload.mix = { get = 1, put = 1 }\nlimits.duration = '1s'";
    let report = report(text, Some(conceal_then_refuse));

    let violations = report.verdict.violations();
    assert!(report.counters.invoked > 20, "{:?}", report.counters);
    assert_eq!(report.counters.failed, 0);
    assert!(!violations.iter().any(|found| found.is_from(CheckId::Linearizable)), "{violations:?}");
}

#[test]
fn state_checks_need_digests() {
    let no_digests = InjectionPoint::Effects(|_, effects| {
        for effect in effects {
            if let NodeEffect::RaftEvent(
                RaftEvent::Apply { digest, .. }
                | RaftEvent::SnapshotTaken { digest, .. }
                | RaftEvent::SnapshotInstalled { digest, .. },
            ) = effect
            {
                *digest = None;
            }
        }
    });
    let text = "node.snapshot-every = 20\nlimits.duration = '1s'";
    for check in ["snapshot-prefix", "convergence"] {
        assert!(!idle(&report(text, None)).contains(&check), "{check}");
        assert!(idle(&report(text, Some(no_digests))).contains(&check), "{check}");
    }
}
