//! Tests that the built-in scenarios detect every injected bug within its seed limit, and that one
//! of the expected checks reports it. Also verifies the explanation of each failure.

use std::cell::LazyCell;
use std::path::Path;

use squall::InjectedBug;
use squall_bugs::InjectionPoint;
use squall_history::HistoryBuilder;
use squall_history::linearizability::SearchLimits;
use squall_report::why::{ExplainTarget, explain_failure};
use squall_scenario::{Plan, Scenario};
use squall_trace::{Event, EventKind, Verdict};
use squall_verifier as explanations;

fn scenario(name: &str) -> Scenario {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios");
    let file = format!("{name}.toml");
    let text = std::fs::read_to_string(root.join(&file)).expect("cannot read the scenario");
    let mut scenario = squall_scenario::parse_scenario(&file, &text, &[])
        .unwrap_or_else(|p| panic!("{}", p.render(false)));
    scenario.add_declared_options(&squall_node::Config::SUPPORT, &[]);
    scenario
}

/// Runs one seed and returns the signatures of its violations.
fn signatures(scenario: &Scenario, seed: u64) -> Vec<String> {
    signatures_of(squall_bugs::examine(&squall_simulator::build_plan(scenario, seed)).verdict)
}

fn signatures_of(verdict: Verdict) -> Vec<String> {
    match verdict {
        Verdict::Fail(violations) => {
            violations.iter().map(|found| found.signature.to_string()).collect()
        }
        _ => Vec::new(),
    }
}

/// Examines one seed. Returns the plan that has produced the result, its events and its signatures.
fn observe(scenario: &Scenario, seed: u64) -> (Plan, Vec<Event>, Vec<String>) {
    let plan = squall_simulator::build_plan(scenario, seed);
    let mut traces = Vec::new();
    let result = squall_simulator::examine(&plan, |plan| {
        let mut events = Vec::new();
        let report = squall_bugs::run(plan, &mut |event| events.push(event.clone()));
        traces.push((report.hash, events));
        report
    });

    let (_, events) = traces.into_iter().find(|(hash, _)| *hash == result.report.hash).unwrap();
    (result.plan.into_owned(), events, signatures_of(result.report.verdict))
}

/// Runs one seed, verifies the explanation of each violation, and returns their signatures.
fn explained_signatures(scenario: &Scenario, seed: u64) -> Vec<String> {
    let (plan, events, signatures) = observe(scenario, seed);
    if let Err(error) = explanations::verify_violations(&events) {
        panic!("{:?}, seed {seed} of {}: {error}", scenario.injected_bug, scenario.name);
    }
    if !signatures.is_empty() {
        assert_eq!(checked_signatures(&plan, &events), signatures, "{:?}", scenario.injected_bug);
    }
    signatures
}

/// Checks the events of a run again after a round trip through JSON, as `squall check` does.
fn checked_signatures(plan: &Plan, events: &[Event]) -> Vec<String> {
    let mut history = HistoryBuilder::default();
    events
        .iter()
        .for_each(|event| squall_trace::client_history::add_to_history(&mut history, event));
    let read =
        &mut events.iter().filter_map(|event| squall_trace::parse_line(&event.to_json()).unwrap());
    let limits = SearchLimits::new(plan.scenario.limits.check_max);
    let found = squall_simulator::check_events(plan, read, &history.finish(), limits);
    found.iter().map(|found| found.signature.to_string()).collect()
}

/// The file with a run that detects each bug, as lines of `BUG SCENARIO SEED`. It only saves the
/// search for these runs. Set `SQUALL_RECORD=1` to update it.
const DETECTIONS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/detections.txt");

/// Returns `true` if one of the checks that are expected to detect `bug` fails in this run.
fn detects(bug: &InjectedBug<InjectionPoint>, scenario: &Scenario, seed: u64) -> bool {
    let is_expected =
        |found: &[String]| found.iter().any(|one| bug.is_expected_signature(&one.parse().unwrap()));
    let mut stopping = scenario.clone();
    stopping.limits.stop_on_violation = true;
    let first = explained_signatures(&stopping, seed);
    is_expected(&first) || !first.is_empty() && is_expected(&explained_signatures(scenario, seed))
}

/// Returns the line of [`DETECTIONS`] for a run that detects `bug` within its seed limit. If the
/// `recorded` run no longer does, searches the scenario that targets the bug, and then `swarm`.
fn find_detection(bug: &InjectedBug<InjectionPoint>, recorded: &str) -> Option<String> {
    let line = |name: &str, seed: u64| format!("{} {name} {seed}", bug.id);
    let with_bug = |name| Scenario { injected_bug: Some(bug.id.to_owned()), ..scenario(name) };
    for is_searching in [false, true] {
        for name in [bug.scenario, "swarm"] {
            let is_recorded = |seed| recorded.lines().any(|known| known == line(name, seed));
            let mut seeds = (0..bug.max_seeds).filter(|seed| is_searching || is_recorded(*seed));
            let scenario = LazyCell::new(|| with_bug(name));
            if let Some(seed) = seeds.find(|seed| detects(bug, &scenario, *seed)) {
                return Some(line(name, seed));
            }
        }
    }
    None
}

#[test]
fn every_bug_is_detected_within_its_seed_limit() {
    let recorded = std::fs::read_to_string(DETECTIONS).expect("cannot read the recorded runs");
    let mut lines = String::new();
    let mut missed = Vec::new();
    for bug in squall_bugs::all().filter(|bug| !bug.only_slows_recovery()) {
        match find_detection(bug, &recorded) {
            Some(line) => lines += &format!("{line}\n"),
            None => missed.push(bug.id),
        }
    }
    assert!(missed.is_empty(), "not detected within their seed limits: {missed:?}");
    if std::env::var_os("SQUALL_RECORD").is_some() {
        std::fs::write(DETECTIONS, lines).expect("cannot write the recorded runs");
    }
}

/// Runs the scenario that targets a bug, and returns the events of the first run that detects it.
fn failing_run(id: &str) -> Vec<Event> {
    let bug = squall_bugs::all().find(|bug| bug.id == id).expect("the bug exists");
    let mut scenario = Scenario { injected_bug: Some(id.to_owned()), ..scenario(bug.scenario) };
    scenario.limits.stop_on_violation = true;
    let run = |seed| {
        let (_, events, found) = observe(&scenario, seed);
        found
            .first()
            .is_some_and(|signature| bug.is_expected_signature(&signature.parse().unwrap()))
            .then_some(events)
    };
    (0..bug.max_seeds).find_map(run).expect("the bug is detected")
}

#[test]
fn leak_is_not_explained_as_a_stall() {
    let events = failing_run("answered-requests-kept");
    let explanation = explanations::verify_violations(&events).unwrap().remove(0);
    let text = explanation.render(Some(8));
    assert!(explanation.clues.is_empty() && !text.contains("Last changes"), "{text}");
}

#[test]
fn lease_reads_are_not_a_bug_without_clock_errors() {
    let injected_bug = Some("lease-read-drift".to_owned());
    let scenario = Scenario { injected_bug, ..scenario("crashes") };
    for seed in 0..3 {
        assert_eq!(signatures(&scenario, seed), [""; 0], "seed {seed}");
    }
}

#[test]
fn explanations_name_the_faulty_step_and_stay_true_with_fewer_raft_events() {
    let cases: [(&str, &[&str]); 1] = [("snapshot-before-apply", &["StateDiverged", "StatesTied"])];
    for (bug, claims) in cases {
        let events = failing_run(bug);
        let explanation = explanations::verify_violations(&events).unwrap().remove(0);
        let found = explanation.clues.iter().find(|fact| claims.contains(&fact.claim.name()));
        let mut fact =
            found.unwrap_or_else(|| panic!("{bug}: {}", explanation.render(Some(8)))).clone();

        // The verifier rejects the same claim about another step.
        let same_kind = |event: &&Event| {
            let step = &events[fact.step as usize].kind;
            (event.kind.name(), event.kind.subject().node) == (step.name(), fact.node)
        };
        let other = events.iter().filter(same_kind).find(|event| event.seq != fact.step);
        let start = events.iter().find(|event| event.kind.subject().node == fact.node);
        fact.step = other.or(start).expect("the node has started").seq;
        fact.evidence = vec![fact.step];
        assert!(!explanations::fact_holds(&events, events.len() as u64, &fact), "{fact:?}");

        // Whatever the system doesn't report, the remaining facts are true of the complete run.
        for hidden in
            ["raft.", "raft.role", "raft.append", "raft.persisted", "raft.commit", "raft.conf"]
        {
            let hide = |event: &Event| match event.kind {
                EventKind::Raft { node, .. } if event.kind.name().starts_with(hidden) => Event {
                    kind: EventKind::Timer { node, timer: "hidden".into() },
                    ..event.clone()
                },
                EventKind::Start { node, incarnation, .. } => {
                    let reports = squall_system::RaftEventKinds::NONE;
                    Event { kind: EventKind::Start { node, incarnation, reports }, ..event.clone() }
                }
                _ => event.clone(),
            };
            let partial: Vec<Event> = events.iter().map(hide).collect();
            for fact in explain_failure(&partial, &ExplainTarget::Violation(None)).unwrap().facts()
            {
                assert!(
                    explanations::fact_holds(&events, events.len() as u64, fact),
                    "{bug} without {hidden}: {fact}"
                );
            }
        }
    }
}

#[test]
fn slow_recovery_bugs_have_a_seed_that_only_exceeds_the_recovery_bound() {
    for bug in squall_bugs::all().filter(|bug| bug.only_slows_recovery()) {
        let without_bug = scenario(bug.scenario);
        let with_bug = Scenario { injected_bug: Some(bug.id.to_owned()), ..without_bug.clone() };

        let mut runs = (0..bug.max_seeds).map(|seed| (seed, signatures(&with_bug, seed)));
        let (seed, found) = runs.find(|(_, found)| !found.is_empty()).expect(bug.id);
        assert_eq!(found, ["recovery/slow"], "{}, seed {seed}", bug.id);
        assert_eq!(signatures(&without_bug, seed), [""; 0], "seed {seed} without {}", bug.id);
    }
}

#[test]
fn identity_filter_preserves_the_trace() {
    for name in ["swarm", "disk-storm", "membership-storm"] {
        let scenario = scenario(name);
        for seed in 0..5 {
            let plan = squall_simulator::build_plan(&scenario, seed);
            let bare = squall_bugs::run(&plan, &mut |_| {});
            let wrapped = squall_bugs::run_with_injection(
                InjectionPoint::Scenario(|_| {}),
                &plan,
                &mut |_| {},
            );
            assert_eq!((bare.hash, bare.events), (wrapped.hash, wrapped.events), "{name} {seed}");
        }
    }
}

#[test]
fn scenario_key_injects_the_bug() {
    let without_bug = scenario("crashes");
    let with_bug = Scenario { injected_bug: Some("no-fsync".to_owned()), ..without_bug.clone() };
    assert_eq!(signatures(&without_bug, 1), Vec::<String>::new());
    assert_ne!(signatures(&with_bug, 1), Vec::<String>::new());
}

#[test]
fn unknown_bug_is_rejected_with_a_suggestion() {
    let error = squall_bugs::built_in_node().injected_bug("no-fsink").unwrap_err().to_string();
    assert_eq!(error, "unknown bug `no-fsink`; did you mean `no-fsync`?");
}

#[test]
fn protocol_bugs_fail_at_the_faulty_step_without_any_fault() {
    for (bug, rule) in [
        ("send-before-persist-votes", "spec/candidacy-not-durable"),
        ("send-before-persist-appends", "spec/ack-not-durable"),
        ("vote-not-persisted", "spec/sync-skipped"),
        ("apply-before-commit", "spec/commit-unjustified"),
    ] {
        let mut steady = Scenario { injected_bug: Some(bug.to_owned()), ..scenario("steady") };
        steady.limits.stop_on_violation = true;
        assert_eq!(explained_signatures(&steady, 0).first().map(String::as_str), Some(rule));
    }
}

/// Runs the scenario that targets `bug` until the bug has changed the traces of `runs` seeds, and
/// returns the number of those runs in which an expected check fails.
fn detections_in_affected_runs(bug: &InjectedBug<InjectionPoint>, runs: usize) -> usize {
    let mut without_bug = scenario(bug.scenario);
    without_bug.limits.stop_on_violation = true;
    let with_bug = Scenario { injected_bug: Some(bug.id.to_owned()), ..without_bug.clone() };
    let run = |scenario, seed| squall_bugs::examine(&squall_simulator::build_plan(scenario, seed));
    let affected = (0..1_000).filter_map(|seed| {
        let report = run(&with_bug, seed);
        let control = run(&without_bug, seed);
        assert_eq!(control.verdict.signature(), None, "{}, seed {seed}", bug.scenario);
        (report.hash != control.hash).then(|| report.verdict.signature())
    });
    affected
        .take(runs)
        .flatten()
        .filter(|signature| bug.is_expected_signature(&signature.parse().unwrap()))
        .count()
}

#[test]
#[ignore = "takes several minutes"]
fn nightly_protocol_bugs_fail_in_half_of_the_runs_that_they_affect() {
    const RUNS: usize = 40;
    let breaks_rule = |bug: &&InjectedBug<InjectionPoint>| {
        // `lease-read-drift` changes every read, but breaks no rule unless a lease has expired.
        bug.expected[0].starts_with("spec") && bug.id != "lease-read-drift"
    };
    let mut rare = Vec::new();
    for bug in squall_bugs::all().filter(breaks_rule) {
        let detections = detections_in_affected_runs(bug, RUNS);
        println!("{}: {detections} of {RUNS} in {}", bug.id, bug.scenario);
        rare.extend((detections < RUNS / 2).then_some(bug.id));
    }
    assert!(rare.is_empty(), "detected in less than half of the affected runs: {rare:?}");
}

#[test]
fn damage_is_detected_without_the_specification() {
    for (bug, name, check) in [
        ("send-before-persist", "steady", "commit-quorum/not-durable"),
        ("no-fsync", "crashes", "sut/halt"),
    ] {
        let mut scenario = Scenario { injected_bug: Some(bug.to_owned()), ..scenario(name) };
        scenario.system_options.set("check-spec", squall_system::options::OptionValue::Flag(false));
        scenario.limits.stop_on_violation = true;
        let found = signatures(&scenario, 1);
        assert!(found.first().is_some_and(|first| first.starts_with(check)), "{bug}: {found:?}");
    }
}

#[test]
fn chunked_snapshots_fit_in_small_frames() {
    let mut faulty = scenario("snapshot-storm");
    faulty.injected_bug = Some("snapshot-above-frame".to_owned());
    faulty
        .system_options
        .set("snapshot-chunk-bytes", squall_system::options::OptionValue::Int(1_000));
    let mut sent = 0;
    for seed in 0..10 {
        let report = squall_bugs::run(&squall_simulator::build_plan(&faulty, seed), &mut |event| {
            sent += u64::from(matches!(
                event.kind,
                squall_trace::EventKind::Raft {
                    raft_event: squall_system::RaftEvent::SnapshotInstalled { .. },
                    ..
                }
            ));
        });
        assert_eq!(report.verdict, Verdict::Pass, "seed {seed}");
    }
    assert!(sent > 10, "only {sent} snapshots were installed");
}

#[test]
fn expected_signatures_exist() {
    let known: Vec<String> =
        squall_simulator::all_signatures().map(|(signature, _)| signature.to_string()).collect();
    for bug in squall_bugs::all().filter(|bug| !bug.only_slows_recovery()) {
        for expected in bug.expected.chunks(1) {
            let single = InjectedBug { expected, ..*bug };
            let exists = known
                .iter()
                .any(|signature| single.is_expected_signature(&signature.parse().unwrap()))
                || known.iter().any(|signature| expected[0].starts_with(&format!("{signature}#")));
            assert!(exists, "{} expects {expected:?}", bug.id);
        }
    }
}

#[test]
fn public_api_runs_the_same_events_as_the_engine() {
    let simulation = squall::Simulation::new(squall_bugs::built_in_node(), "network-storm");
    let report = simulation.inject_bug("wrong-crc-accepted").run(1).unwrap();
    let plan = squall_simulator::build_plan(report.scenario(), 1);
    assert_eq!(report.hash(), squall_bugs::examine(&plan).hash);
}
