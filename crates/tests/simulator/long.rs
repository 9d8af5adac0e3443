//! Tests that discarding old checker state bounds the memory use of a long run without changing its
//! verdict.

use std::cell::Cell;

use squall_bugs::{EffectFilter, Effects, InjectionPoint, NodeEffect, NodeInput};
use squall_checker::{Checker, InitialMembers};
use squall_history::HistoryBuilder;
use squall_history::linearizability::SearchLimits;
use squall_node::RaftNode;
use squall_scenario::Plan;
use squall_simulator::RunReport;
use squall_system::{Nanos, NodeSet, Output, RaftEvent, Reply, Response, System};
use squall_trace::{EventKind, RunHash, Verdict};

const SECOND: Nanos = 1_000_000_000;

const SCENARIO: &str = r#"
about = "Crashes for a long time."
cluster = { nodes = 3 }
node = { snapshot-every = 60, catch-up-entries = 10 }
limits = { duration = "150s" }
[workload]
pace = { closed = { think = "5ms" } }
mix = { get = 40, put = 25, cas = 15, append = 12, delete = 8 }
[[swarm]]
crash = { on = 1, every = "5s", for = ["50ms", "1s"], target = "any", how = "power" }
"#;

fn plan() -> Plan {
    squall_simulator::build_plan(
        &squall_scenario::parse_scenario("long.toml", SCENARIO, &[]).unwrap(),
        1,
    )
}

/// A filter that rewrites a node's effects between 90 s and 140 s, long after the checker has
/// started discarding old state.
struct Late(fn(&mut Vec<NodeEffect>), Nanos);

impl EffectFilter for Late {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        self.1 = now;
        node.handle(now, input, effects);
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        if (90 * SECOND..140 * SECOND).contains(&self.1) {
            self.0(effects);
        }
    }
}

/// Returns the run's report, and the verdict of a second checker that keeps all of its state.
fn run(filter: fn() -> Box<dyn EffectFilter>) -> (RunReport, Verdict) {
    let mut checker =
        Checker::new(InitialMembers { voters: NodeSet::first_n(3), learners: NodeSet::EMPTY });
    let (mut history, mut hash, mut events) = (HistoryBuilder::new(), RunHash::new(), 0);
    let report =
        squall_bugs::run_with_injection(InjectionPoint::Filter(filter), &plan(), &mut |event| {
            assert_eq!(event.seq, events);
            events += 1;
            hash.update(event);
            checker.observe(event);
            squall_trace::client_history::add_to_history(&mut history, event);
        });
    assert_eq!((report.hash, report.events), (hash.value(), events));
    let history = history.finish();
    assert!(report.history.as_ref().is_none_or(|kept| *kept == history));
    (report, checker.finish(&history, SearchLimits::new(5_000_000)))
}

fn assert_fails(report: &RunReport, check: &str) {
    let Verdict::Fail(found) = &report.verdict else { panic!("{:?}", report.verdict) };
    assert!(found[0].signature().starts_with(check) && found[0].at >= 90 * SECOND, "{found:?}");
    assert!(report.history.is_some());
}

fn wrong_read(effect: &mut NodeEffect) {
    if let NodeEffect::Reply { reply: Reply::Ok { response, .. }, .. } = effect
        && let Response::Output(Output::Value(value)) = response
    {
        *value = Some("never written".into());
    }
}

#[test]
fn passing_long_run_is_not_repeated() {
    let (report, whole) = run(|| Box::new(Late(|_| {}, 0)));
    assert_eq!((report.verdict, whole), (Verdict::Pass, Verdict::Pass));
    assert!(report.history.is_none());
}

#[test]
fn pruning_bounds_checker_memory() {
    let mut checker =
        Checker::new(InitialMembers { voters: NodeSet::first_n(3), learners: NodeSet::EMPTY });
    let mut history = HistoryBuilder::new();
    let report = squall_bugs::run(&plan(), &mut |event| {
        checker.observe(event);
        squall_trace::client_history::add_to_history(&mut history, event);
        if event.seq % 10_000 == 0 && event.at < 150 * SECOND {
            checker.prune_history(&mut history, SearchLimits::new(5_000_000), 1500);
        }
        assert!(
            checker.retained_index_count() < 3000 && history.retained_operation_count() < 4000,
            "at {}",
            event.at
        );
    });
    assert!(report.counters.ok > 12_000, "{}", report.counters.ok);
    assert_eq!(checker.finish(&history.finish(), SearchLimits::new(5_000_000)), Verdict::Pass);
}

#[test]
fn detects_wrong_read_after_pruning() {
    let (report, whole) = run(|| Box::new(Late(|all| all.iter_mut().for_each(wrong_read), 0)));
    assert_fails(&report, "linearizable/");
    assert_eq!(report.verdict, whole);
}

#[test]
fn detects_invariant_violation_after_pruning() {
    fn skip(effect: &mut NodeEffect) {
        if let NodeEffect::RaftEvent(RaftEvent::Apply { index, .. }) = effect {
            *index += 1;
        }
    }
    let (report, whole) = run(|| Box::new(Late(|all| all.iter_mut().for_each(skip), 0)));
    assert_fails(&report, "apply-order/");
    assert_eq!(report.verdict, whole);
}

#[test]
fn detects_stall_after_pruning() {
    let (report, _) = run(|| {
        Box::new(Late(|all| all.retain(|effect| !matches!(effect, NodeEffect::Reply { .. })), 0))
    });
    assert_fails(&report, "liveness/");
}

#[test]
fn diverging_rerun_is_inconclusive() {
    thread_local!(static IS_FIRST: Cell<bool> = const { Cell::new(true) });
    let bug = InjectionPoint::Filter(|| {
        Box::new(Late(|all| all.iter_mut().filter(|_| IS_FIRST.get()).for_each(wrong_read), 0))
    });
    let report = squall_bugs::run_with_injection(bug, &plan(), &mut |event| {
        if matches!(event.kind, EventKind::DiskContents { .. }) {
            IS_FIRST.set(false);
        }
    });
    let Verdict::Unknown(reason) = report.verdict else { panic!("{:?}", report.verdict) };
    assert!(reason.ends_with("the system is not deterministic"), "{reason}");
}
