//! Tests that the shrinker reduces failures caused by various injected bugs to a few faults and
//! operations.

use squall_scenario::{Plan, Scenario, Trigger, parse_scenario};
use squall_simulator::shrink::{DEFAULT_MAX_EVENTS, ShrinkResult, shrink};
use squall_trace::{Event, EventKind, NO_FAULT, Signature, Verdict};

/// Returns the built-in `swarm` scenario with the given bug injected.
fn swarm(bug: &str) -> Scenario {
    let text = include_str!("../../../scenarios/swarm.toml");
    let bug = ("inject-bug".to_owned(), bug.to_owned());
    // The specification would end most runs before any fault, leaving little to shrink.
    let late = ("node.check-spec".to_owned(), "false".to_owned());
    // A failure in the idle join needs the writes that prepare it, which are not the workload's.
    let no_join = ("limits.join".to_owned(), "never".to_owned());
    parse_scenario("swarm.toml", text, &[bug, late, no_join]).expect("valid built-in scenario")
}

/// Returns the plan and signature of each failing seed.
fn failures(scenario: &Scenario) -> impl Iterator<Item = (Plan, Signature)> {
    (0..1000).filter_map(|seed| {
        let plan = squall_simulator::build_plan(scenario, seed);
        let signature = squall_bugs::run(&plan, &mut |_| {}).verdict.signature()?;
        Some((plan, signature))
    })
}

fn failing(scenario: &Scenario) -> (Plan, Signature) {
    failures(scenario).next().expect("a seed fails")
}

/// Shrinks the first few `failures` until a result is good enough, and returns that.
///
/// The search is a heuristic, so it doesn't reach the smallest case from every run.
#[track_caller]
fn shrink_until(
    failures: impl Iterator<Item = (Plan, Signature)>,
    max_events: u64,
    is_good: impl Fn(&ShrinkResult) -> bool,
) -> ShrinkResult {
    let mut sizes = Vec::new();
    for (plan, signature) in failures.take(6) {
        let small = shrunk(&plan, &signature, max_events);
        if is_good(&small) {
            return small;
        }
        sizes.push(small.size);
    }
    panic!("no result is good enough: {sizes:?}");
}

fn shrunk(plan: &Plan, signature: &str, max_events: u64) -> ShrinkResult {
    shrink(plan, &signature.parse().unwrap(), max_events, &mut squall_bugs::run, &mut |_| true)
        .expect("the run fails")
}

#[test]
fn shrinks_failures_to_few_entries() {
    // Each bug, with the maximum numbers of faults, operations, nodes and events after shrinking.
    let cases = [
        ("send-before-persist", [2, 1, 3, 120]),
        ("blank-disk-accepted", [1, 1, 3, 100]),
        ("joiner-knows-nobody", [2, 1, 3, 150]),
    ];
    for (bug, [faults, operations, nodes, events]) in cases {
        let small = shrink_until(failures(&swarm(bug)), DEFAULT_MAX_EVENTS, |small| {
            let size = small.size[1];
            let has_few_entries = size.faults <= faults && size.operations <= operations;
            small.is_minimal && has_few_entries && size.nodes <= nodes && size.events <= events
        });
        let size = small.size[1];
        let signature = &small.signature;

        // The result reproduces the failure. Removing any one fault loses the failure or delays it.
        let run = |scenario: &Scenario| {
            let report = squall_bugs::run(
                &squall_simulator::build_plan(scenario, small.best.seed),
                &mut |_| {},
            );
            report.verdict.signature().filter(|_| report.events <= size.events)
        };
        assert_eq!(run(&small.best.scenario), Some(signature.clone()), "{bug}");
        for fault in 0..small.best.scenario.faults.len() {
            let mut without = small.best.scenario.clone();
            without.faults.remove(fault);
            assert_ne!(run(&without), Some(signature.clone()), "{bug} without fault {fault}");
        }
    }
}

/// The shrinker must not weaken the cluster or the network to the point where a correct system
/// fails.
#[test]
fn shrunk_runs_pass_without_the_bug() {
    let (plan, signature) = failing(&swarm("read-never-retried"));
    assert!(signature.starts_with("liveness/"), "{signature}");
    let small = shrunk(&plan, &signature, 250_000);
    for (signature, found) in small.other_failures.into_iter().chain([(signature, small.best)]) {
        let without_bug = squall_simulator::build_plan(
            &Scenario { injected_bug: None, ..found.scenario },
            found.seed,
        );
        assert_eq!(
            squall_bugs::run(&without_bug, &mut |_| {}).verdict.signature(),
            None,
            "{signature}"
        );
    }
}

#[test]
fn divergence_under_a_short_deadline_is_not_another_failure() {
    let (plan, signature) = failing(&swarm("read-never-retried"));

    // Imitate a server whose replica is still catching up when the short deadline passes.
    let mut has_diverged = false;
    let mut run = |candidate: &Plan, observer: &mut dyn FnMut(&Event)| {
        let mut report = squall_bugs::run(candidate, observer);
        if candidate.scenario.limits.recovery_deadline != plan.scenario.limits.recovery_deadline
            && let Verdict::Fail(violations) = &mut report.verdict
        {
            violations[0].signature = Signature::new("convergence", "diverged");
            has_diverged = true;
        }
        report
    };
    let small = shrink(&plan, &signature, u64::MAX, &mut run, &mut |now| now.pass != "deadlines");

    assert!(has_diverged);
    assert!(small.unwrap().other_failures.is_empty());
}

#[test]
fn generic_failure_shrinks_to_named_anomaly() {
    let text = include_str!("../../../scenarios/single-node.toml");
    let bug = ("inject-bug".to_owned(), "single-voter-early-ack".to_owned());
    let scenario =
        parse_scenario("single-node.toml", text, &[bug]).expect("valid built-in scenario");
    let unnamed = "linearizable/not-linearizable";
    let generic = failures(&scenario).filter(|(_, signature)| *signature == unnamed);
    let small = shrink_until(generic, 400_000, |small| small.size[1].operations <= 6);
    assert_ne!(small.signature, unnamed);
    assert!(
        small.signature.same_failure().matches(&unnamed.parse().unwrap()),
        "{}",
        small.signature
    );
}

#[test]
fn crash_at_a_count_gets_a_trigger_that_names_a_file() {
    let text = "about = 'x'\ninject-bug = 'entries-not-synced'\nnode.check-spec = false
        cluster = { nodes = 1, clients = 1 }\nlimits.duration = '600ms'
        fault = [{ crash = { at = '500ms', for = '1ms', node = 'n1', how = 'power', effect = 3, of = 'write', place = 'after' } }]";
    let scenario = parse_scenario("s.toml", text, &[]).expect("valid scenario");

    shrink_until(failures(&scenario), DEFAULT_MAX_EVENTS, |small| {
        let trigger = small.best.scenario.faults[0].when.as_ref().map(|when| &when.trigger);
        matches!(trigger, Some(Trigger::Event(query)) if query.as_str().contains("wal/"))
    });
}

#[test]
fn first_attempt_removes_the_faults_that_began_after_the_violation() {
    let (plan, signature) = failing(&swarm("send-before-persist"));
    let small = shrink(&plan, &signature, u64::MAX, &mut squall_bugs::run, &mut |_| false).unwrap();
    assert!(small.runs <= 3 && small.size[1].faults < small.size[0].faults, "{:?}", small.size);

    let mut started = 0;
    let plan = squall_simulator::build_plan(&small.best.scenario, small.best.seed);
    squall_bugs::run(&plan, &mut |event| {
        started += u64::from(
            matches!(event.kind, EventKind::FaultStart { fault, .. } if fault != NO_FAULT),
        );
    });
    assert_eq!(small.size[1].faults, started);
}

#[test]
fn cancellation_returns_best_so_far() {
    let (plan, signature) = failing(&swarm("send-before-persist"));
    let mut runs = 0;
    let mut best = None;
    let small = shrink(&plan, &signature, u64::MAX, &mut squall_bugs::run, &mut |progress| {
        runs = progress.runs;
        best = Some(progress.best.clone());
        runs < 5
    });
    let small = small.expect("the run fails");
    assert_eq!((runs, small.is_minimal), (5, false));
    assert_eq!(Some(small.best), best);
}

#[test]
fn event_limit_stops_the_search_at_the_same_point() {
    const MAX_EVENTS: u64 = 5_000;
    let (plan, signature) = failing(&swarm("send-before-persist"));
    let once = || {
        let small = shrunk(&plan, &signature, MAX_EVENTS);
        // The run that reaches the limit is allowed to finish, and may have 2,000 more events
        // than the best one. Naming the triggers gets a little extra.
        let expected = MAX_EVENTS..MAX_EVENTS + MAX_EVENTS / 32 + small.size[0].events + 2_000;
        assert!(!small.is_minimal && expected.contains(&small.events), "{}", small.events);
        (small.best, small.runs, small.size)
    };
    assert_eq!(once(), once());
}

#[test]
fn wrong_signature_is_rejected() {
    let (plan, _) = failing(&swarm("send-before-persist"));
    let refused = shrink(
        &plan,
        &Signature::new("liveness", "no-leader"),
        u64::MAX,
        &mut squall_bugs::run,
        &mut |_| true,
    );
    assert!(
        refused.is_err_and(|now| now.to_string().contains('/')),
        "the error should be the actual signature"
    );
}
