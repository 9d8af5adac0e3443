//! Tests that pruning bounds the memory of a long run without changing its verdict.

use std::cell::Cell;

use squall_bugs::{Effect, Effects, Filter, Input, Plant};
use squall_checker::{Founding, Judge};
use squall_history::HistoryBuilder;
use squall_history::linearizability::Limits;
use squall_node::RaftNode;
use squall_scenario::Plan;
use squall_system::{Nanos, NodeSet, Note, Output, Reply, Response, System};
use squall_testbed::Report;
use squall_trace::{Kind, RunHash, Verdict};

const SECOND: Nanos = 1_000_000_000;

const SCENARIO: &str = r#"
about = "Crashes for a long time."
cluster = { nodes = 3 }
node = { snapshot-every = 60, catch-up-entries = 10 }
limits = { storm = "150s" }
[workload]
pace = { closed = { think = "5ms" } }
mix = { get = 40, put = 25, cas = 15, append = 12, delete = 8 }
[[swarm]]
crash = { on = 1, every = "5s", for = ["50ms", "1s"], target = "any", how = "power" }
"#;

fn plan() -> Plan {
    squall_testbed::plan(&squall_scenario::parse_scenario("long.toml", SCENARIO, &[]).unwrap(), 1)
}

/// Rewrites a node's effects between 90 s and 110 s, well after pruning has started.
struct Late(fn(&mut Vec<Effect>), Nanos);

impl Filter for Late {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: Input, effects: &Effects) {
        self.1 = now;
        node.handle(now, input, effects);
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<Effect>) {
        if (90 * SECOND..110 * SECOND).contains(&self.1) {
            self.0(effects);
        }
    }
}

/// Returns the run's report, and the verdict of a separate checker that never prunes.
fn run(filter: fn() -> Box<dyn Filter>) -> (Report, Verdict) {
    let mut judge = Judge::new(Founding { voters: NodeSet::first(3), learners: NodeSet::EMPTY });
    let (mut history, mut hash, mut events) = (HistoryBuilder::new(), RunHash::new(), 0);
    let report = squall_bugs::run_with(Plant::Filter(filter), &plan(), &mut |event| {
        assert_eq!(event.seq, events);
        events += 1;
        hash.event(event);
        judge.observe(event);
        squall_trace::recorded::observe(&mut history, event);
    });
    assert_eq!((report.hash, report.events), (hash.value(), events));
    let history = history.finish();
    assert!(report.history.as_ref().is_none_or(|kept| *kept == history));
    (report, judge.finish(&history, Limits::new(5_000_000)))
}

fn assert_fails(report: &Report, check: &str) {
    let Verdict::Fail(found) = &report.verdict else { panic!("{:?}", report.verdict) };
    assert!(found[0].signature().starts_with(check) && found[0].at >= 90 * SECOND, "{found:?}");
    assert!(report.history.is_some());
}

fn wrong_read(effect: &mut Effect) {
    if let Effect::Reply { reply: Reply::Ok { response, .. }, .. } = effect
        && let Response::Output(Output::Value(value)) = response
    {
        *value = Some("never written".into());
    }
}

#[test]
fn a_long_run_that_passes_is_played_once() {
    let (report, whole) = run(|| Box::new(Late(|_| {}, 0)));
    assert_eq!((report.verdict, whole), (Verdict::Pass, Verdict::Pass));
    assert!(report.history.is_none());
}

#[test]
fn what_a_judge_holds_of_a_long_run_is_bounded() {
    let mut judge = Judge::new(Founding { voters: NodeSet::first(3), learners: NodeSet::EMPTY });
    let mut history = HistoryBuilder::new();
    let report = squall_bugs::run(&plan(), &mut |event| {
        judge.observe(event);
        squall_trace::recorded::observe(&mut history, event);
        if event.seq % 10_000 == 0 && event.at < 150 * SECOND {
            judge.fold(&mut history, Limits::new(5_000_000), 1500);
        }
        assert!(judge.retained() < 3000 && history.retained() < 4000, "at {}", event.at);
    });
    assert!(report.counters.ok > 12_000, "{}", report.counters.ok);
    assert_eq!(judge.finish(&history.finish(), Limits::new(5_000_000)), Verdict::Pass);
}

#[test]
fn a_late_wrong_read_is_explained() {
    let (report, whole) = run(|| Box::new(Late(|all| all.iter_mut().for_each(wrong_read), 0)));
    assert_fails(&report, "linearizable/");
    assert_eq!(report.verdict, whole);
}

#[test]
fn a_late_broken_invariant_is_explained() {
    fn skip(effect: &mut Effect) {
        if let Effect::Note(Note::Apply { index, .. }) = effect {
            *index += 1;
        }
    }
    let (report, whole) = run(|| Box::new(Late(|all| all.iter_mut().for_each(skip), 0)));
    assert_fails(&report, "apply-order/");
    assert_eq!(report.verdict, whole);
}

#[test]
fn late_silence_is_found() {
    let (report, _) = run(|| {
        Box::new(Late(|all| all.retain(|effect| !matches!(effect, Effect::Reply { .. })), 0))
    });
    assert_fails(&report, "liveness/");
}

#[test]
fn a_flaw_that_the_second_play_lacks_does_not_pass() {
    thread_local!(static IS_FIRST: Cell<bool> = const { Cell::new(true) });
    let plant = Plant::Filter(|| {
        Box::new(Late(|all| all.iter_mut().filter(|_| IS_FIRST.get()).for_each(wrong_read), 0))
    });
    let report = squall_bugs::run_with(plant, &plan(), &mut |event| {
        if matches!(event.kind, Kind::Autopsy { .. }) {
            IS_FIRST.set(false);
        }
    });
    let Verdict::Unknown(why) = report.verdict else { panic!("{:?}", report.verdict) };
    assert!(why.ends_with("the system is not deterministic"), "{why}");
}
