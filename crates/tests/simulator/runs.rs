//! Runs every built-in scenario on the built-in node, and checks the verdict, determinism and
//! fault activity.

use std::path::Path;

use squall_scenario::Scenario;
use squall_simulator::Counters;
use squall_trace::{Inconclusive, InconclusiveCause, SignaturePattern, Verdict};

/// Returns the built-in scenarios, followed by some that break Raft's assumptions on purpose.
#[expect(clippy::disallowed_methods, reason = "the test reads scenario files")]
pub(crate) fn scenarios() -> Vec<Scenario> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut scenarios = Vec::new();
    for dir in ["../../scenarios", "simulator/scenarios"] {
        let files = std::fs::read_dir(package.join(dir)).expect("the directory exists");
        let mut paths: Vec<_> =
            files.map(|file| file.expect("the directory is readable").path()).collect();
        paths.sort();
        for path in paths.iter().filter(|path| path.extension().is_some_and(|e| e == "toml")) {
            let text = std::fs::read_to_string(path).expect("the scenario file is readable");
            let name = path.file_name().expect("the path has a file name").to_string_lossy();
            let scenario = squall_scenario::parse_scenario(&name, &text, &[]);
            scenarios.push(scenario.unwrap_or_else(|p| panic!("{}", p.render(false))));
        }
    }
    assert!(scenarios.len() >= 7, "only {} scenarios were found", scenarios.len());
    scenarios
}

#[test]
fn every_scenario_has_expected_verdict() {
    for scenario in scenarios() {
        if scenario.expect.must_fail {
            fails(&scenario, &scenario.expect.signatures, 50);
            continue;
        }
        for seed in 1..=crate::scaled(1) {
            let report = squall_bugs::examine(&squall_simulator::build_plan(&scenario, seed));
            assert_eq!(report.verdict, Verdict::Pass, "{} seed {seed}", scenario.name);
        }
    }
}

/// Asserts that each signature appears within the first `within` seeds.
fn fails(scenario: &Scenario, signatures: &[SignaturePattern], within: u64) {
    let mut missing: Vec<_> = signatures.iter().collect();
    for seed in 0..within {
        let report = squall_bugs::examine(&squall_simulator::build_plan(scenario, seed));
        if let Verdict::Fail(violations) = report.verdict {
            missing
                .retain(|wanted| !violations.iter().any(|found| wanted.matches(&found.signature)));
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("{}: {missing:?} did not appear within {within} seeds", scenario.name);
}

#[test]
fn equal_plans_give_equal_traces() {
    for scenario in scenarios() {
        for seed in 0..crate::scaled(1) {
            let plan = squall_simulator::build_plan(&scenario, seed);
            let first = squall_bugs::examine(&plan);
            let second = squall_bugs::examine(&plan);
            assert_eq!(first.hash, second.hash, "{} seed {seed}", scenario.name);
            assert_eq!(first.events, second.events, "{} seed {seed}", scenario.name);
            assert_eq!(first.verdict, second.verdict, "{} seed {seed}", scenario.name);
        }
    }
}

#[test]
fn different_seeds_give_different_runs() {
    let chaos =
        scenarios().into_iter().find(|s| s.name == "chaos").expect("the `chaos` scenario exists");
    let hash = |seed| squall_bugs::examine(&squall_simulator::build_plan(&chaos, seed)).hash;
    assert_ne!(hash(1), hash(2));
}

#[test]
fn chaos_tests_every_counter() {
    let chaos =
        scenarios().into_iter().find(|s| s.name == "chaos").expect("the `chaos` scenario exists");
    let mut reached: Vec<(&str, u64)> = Counters::default().entries();
    let mut ok = Vec::new();
    let mut elections = Vec::new();
    for seed in 0..100 {
        let report = squall_bugs::examine(&squall_simulator::build_plan(&chaos, seed));
        for (total, (_, count)) in reached.iter_mut().zip(report.counters.entries()) {
            total.1 += count;
        }
        ok.push(report.counters.ok);
        elections.push(report.counters.elections.expect("the node reports its role"));
        // Torn writes are the rarest of the counted events.
        if seed >= 20 && reached.iter().any(|&(name, total)| name == "torn-writes" && total > 0) {
            break;
        }
    }
    // Disk faults are covered by other scenarios.
    reached.retain(|(name, _)| !name.starts_with("disk-"));
    let never: Vec<_> = reached.iter().filter(|(_, total)| *total == 0).collect();
    let rare_by_nature =
        ["promotions", "ops-failed", "halts", "slow-recoveries", "mostly-unsuccessful"];
    let of_other_scenarios =
        ["messages-corrupted", "messages-refused", "messages-overflowed", "large-values"];
    let of_other_systems =
        ["faults-unsupported", "faults-missed", "replacements", "upgrades", "rollbacks"];
    let not_missed = [&rare_by_nature[..], &of_other_scenarios, &of_other_systems].concat();
    assert!(never.iter().all(|(name, _)| not_missed.contains(name)), "never: {never:?}");
    ok.sort_unstable();
    elections.sort_unstable();
    let ok = ok[ok.len() / 2];
    let elections = elections[elections.len() / 2];
    assert!(ok >= 300, "a median seed completes {ok} operations");
    assert!(elections >= 3, "a median seed has {elections} elections");
}

#[test]
fn long_run_ends_some_time_after_its_first_violation() {
    let text = "about = 'a test'\ninject-bug = 'send-before-persist'\nlimits.duration = '10m'";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).unwrap();
    let report = squall_bugs::examine(&squall_simulator::build_plan(&scenario, 1));
    assert!(matches!(report.verdict, Verdict::Fail(_)), "{:?}", report.verdict);
    assert!((200_000..220_000).contains(&report.events), "{}", report.events);
}

#[test]
fn run_exceeding_limits_is_inconclusive() {
    let steady = scenarios().into_iter().find(|scenario| scenario.name == "steady");
    let steady = steady.expect("the `steady` scenario exists");
    let verdict = |change: &dyn Fn(&mut Scenario)| {
        let mut scenario = steady.clone();
        change(&mut scenario);
        let report = squall_bugs::examine(&squall_simulator::build_plan(&scenario, 1));
        (report.verdict, report.steps)
    };
    let (found, steps) = verdict(&|scenario| scenario.limits.steps_max = 5_000);
    let Verdict::Inconclusive(Inconclusive { cause: InconclusiveCause::RunLimit, reason }) = &found
    else {
        panic!("{found:?}")
    };
    assert!(
        reason.contains("limit of 5000 steps") && reason.contains("limits.steps-max"),
        "{reason}"
    );
    assert_eq!(steps, 5_001);
    let (found, _) = verdict(&|scenario| scenario.limits.events_max = 5_000);
    let Verdict::Inconclusive(Inconclusive { cause: InconclusiveCause::RunLimit, reason }) = &found
    else {
        panic!("{found:?}")
    };
    assert!(
        reason.contains("limit of 5000 events") && reason.contains("limits.events-max"),
        "{reason}"
    );
}
