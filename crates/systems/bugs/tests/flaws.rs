//! The testbed's own test: each flaw is found by the stock scenarios within its ceiling, by a check
//! that is expected to find it; and a filter that changes nothing is not noticed.

use std::path::Path;

use squall_bugs::{Flaw, Plant};
use squall_scenario::Scenario;
use squall_trace::{Histogram, Verdict};

#[expect(clippy::disallowed_methods, reason = "a test reads the file it is about")]
fn scenario(name: &str) -> Scenario {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../scenarios");
    let file = format!("{name}.toml");
    let text = std::fs::read_to_string(root.join(&file)).expect("the scenario is there");
    squall_scenario::parse_scenario(&file, &text, &[])
        .unwrap_or_else(|p| panic!("{}", p.render(false)))
}

/// The signatures of a run; empty if it passes.
fn signatures(scenario: &Scenario, seed: u64) -> Vec<String> {
    match squall_bugs::run(&squall_testbed::plan(scenario, seed), &mut |_| {}).verdict {
        Verdict::Fail(violations) => {
            violations.iter().map(squall_history::Violation::signature).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether a seed of `swarm` or of the flaw's own scenario below its ceiling finds it as expected;
/// or else what was found.
fn is_found(flaw: &Flaw) -> Result<(), String> {
    let stock = ["swarm", flaw.scenario]
        .map(|name| Scenario { flaw: Some(flaw.id.to_owned()), ..scenario(name) });
    let mut others = Vec::new();
    for seed in 0..flaw.ceiling {
        for scenario in &stock {
            let found = signatures(scenario, seed);
            if found.iter().any(|signature| flaw.expects(signature)) {
                return Ok(());
            }
            others.extend(found);
        }
    }
    others.sort();
    others.dedup();
    Err(format!("{} is not found within {} seeds; but {others:?}", flaw.id, flaw.ceiling))
}

#[test]
fn every_flaw_is_found_within_its_ceiling() {
    let flaws = squall_bugs::all().filter(|flaw| !flaw.only_slows());
    let missed: Vec<String> = flaws.filter_map(|flaw| is_found(flaw).err()).collect();
    assert!(missed.is_empty(), "{missed:#?}");
}

/// After how many seeds, all of which pass, recoveries break a bound of the scenario.
fn slow_after(scenario: &Scenario, seeds: u64) -> Option<u64> {
    let mut all = Histogram::default();
    (0..seeds).find(|&seed| {
        let report = squall_bugs::run(&squall_testbed::plan(scenario, seed), &mut |_| {});
        assert_eq!(report.verdict, Verdict::Pass, "{:?} seed {seed}", scenario.flaw);
        all.join(&report.recoveries);
        !squall_sweep::recovery::judge(scenario.recovery, &all).0.is_empty()
    })
}

#[test]
fn a_flaw_that_only_slows_breaks_the_bounds_of_recovery_and_nothing_else() {
    for flaw in squall_bugs::all().filter(|flaw| flaw.only_slows()) {
        let sound = scenario(flaw.scenario);
        let flawed = Scenario { flaw: Some(flaw.id.to_owned()), ..sound.clone() };
        let seeds = slow_after(&flawed, flaw.ceiling);
        assert!(seeds.is_some(), "{} is not found within {} seeds", flaw.id, flaw.ceiling);
        assert_eq!(slow_after(&sound, seeds.unwrap() + 1), None, "without {}", flaw.id);
    }
}

#[test]
fn a_filter_that_changes_nothing_leaves_the_run_as_it_is() {
    for name in ["swarm", "disk-storm", "membership-storm"] {
        let scenario = scenario(name);
        for seed in 0..5 {
            let plan = squall_testbed::plan(&scenario, seed);
            let bare = squall_bugs::run(&plan, &mut |_| {});
            let wrapped = squall_bugs::run_with(Plant::Scenario(|_| {}), &plan, &mut |_| {});
            assert_eq!((bare.hash, bare.events), (wrapped.hash, wrapped.events), "{name} {seed}");
        }
    }
}

#[test]
fn the_flaw_of_a_scenario_is_planted() {
    let sound = scenario("crashes");
    let flawed = Scenario { flaw: Some("no-fsync".to_owned()), ..sound.clone() };
    assert_eq!(signatures(&sound, 1), Vec::<String>::new());
    assert_ne!(signatures(&flawed, 1), Vec::<String>::new());
}

#[test]
fn a_flaw_that_is_not_there_is_said_to_be_none() {
    let odd = Scenario { flaw: Some("no-fsink".to_owned()), ..scenario("steady") };
    let error = squall_bugs::of(&odd).unwrap_err();
    assert_eq!(error, "no flaw `no-fsink`; there is one named `no-fsync`");
}

#[test]
fn an_answer_before_the_sync_is_found_without_a_single_crash() {
    let flaw = Some("send-before-persist".to_owned());
    let steady = Scenario { flaw, ..scenario("steady") };
    let early = "commit-quorum/not-durable";
    assert!(signatures(&steady, 0).iter().any(|signature| signature == early));
}

#[test]
fn frames_that_are_too_short_for_a_snapshot_take_its_pieces() {
    let mut storm = scenario("snapshot-storm");
    storm.flaw = Some("snapshot-above-frame".to_owned());
    storm.system_options.set("snapshot-piece-bytes", squall_system::options::Value::Int(1_000));
    let mut sent = 0;
    for seed in 0..40 {
        let report = squall_bugs::run(&squall_testbed::plan(&storm, seed), &mut |event| {
            sent += u64::from(matches!(
                event.kind,
                squall_trace::Kind::Note {
                    note: squall_system::Note::SnapshotInstalled { .. },
                    ..
                }
            ));
        });
        assert_eq!(report.verdict, Verdict::Pass, "seed {seed}");
    }
    assert!(sent > 40, "{sent} snapshots were installed");
}
