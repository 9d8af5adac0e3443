//! Tests the exhaustive crash test: a correct node passes at every crash point, and crash-timing
//! bugs are found deterministically.
#![allow(clippy::disallowed_methods, reason = "this test reads a scenario")]

use std::collections::BTreeSet;
use std::path::Path;

use squall_scenario::Plan;
use squall_simulator::crash_test::{
    CrashTestOptions, CrashTestPlanError, CrashTestReport, crash_test, limit_plan_operations,
};

/// Builds a short plan from the `crash-points` scenario with the given overrides.
fn short(operations: usize, overrides: &[(&str, &str)]) -> Result<Plan, CrashTestPlanError> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios");
    let text =
        std::fs::read_to_string(root.join("crash-points.toml")).expect("the scenario file exists");
    let overrides: Vec<_> =
        overrides.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let scenario = squall_scenario::parse_scenario("crash-points.toml", &text, &overrides)
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    limit_plan_operations(
        &squall_simulator::build_plan(&scenario, 1),
        operations,
        &mut squall_bugs::run,
    )
}

fn covered(plan: &Plan, options: CrashTestOptions) -> CrashTestReport {
    crash_test(plan, options, &mut squall_bugs::run, &mut |_| true)
}

const OPTIONS: CrashTestOptions =
    CrashTestOptions { max_outcomes: 4, pairs: 0, downtime: 50_000_000, shard: (1, 1) };

#[test]
fn correct_node_survives_each_kind_of_crash_point() {
    let plan = short(24, &[]).expect("the run passes without crashes");
    let expected = ["append", "remove", "rename", "reply", "send", "set-timer", "sync", "sync-dir"];
    let mut missing = BTreeSet::from(expected);
    // `cargo xtask crash-test` covers every shard, and more seeds.
    for shard in 1..=7 {
        let found = covered(&plan, CrashTestOptions { pairs: 500, shard: (shard, 7), ..OPTIONS });
        assert!(found.failures.is_empty(), "{:?}", found.failures.keys());
        assert_eq!(found.inconclusive, (0, String::new()));
        assert!(found.points_covered() >= 500 && found.pairs >= 50, "{found:?}");
        missing.retain(|kind| !found.points.contains_key(kind));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no crash point of these kinds: {missing:?}");
}

/// The scenario has a scripted crash of its own. If the crash test mistook it for the crash that it
/// injected, it would never terminate.
#[test]
fn terminates_with_scripted_crash() {
    let crash =
        "[{ crash = { at = '250ms', node = 'n1', effect = 1, place = 'before', for = '20ms' } }]";
    let plan = short(4, &[("fault", crash)]).expect("the run passes without crashes");
    let mut runs = 0;
    let on_progress = &mut |_| {
        runs += 1;
        runs < 20_000
    };
    let options = CrashTestOptions { max_outcomes: 1, ..OPTIONS };
    assert!(!crash_test(&plan, options, &mut squall_bugs::run, on_progress).is_cancelled);
}

#[test]
fn shards_cover_all_crash_points() {
    let plan = short(3, &[]).expect("the run passes without crashes");
    let whole = covered(&plan, OPTIONS);
    let parts =
        [1, 2, 3].map(|part| covered(&plan, CrashTestOptions { shard: (part, 3), ..OPTIONS }));
    assert!(whole.points_covered() > 100);
    assert_eq!(
        parts.iter().map(CrashTestReport::points_covered).sum::<u64>(),
        whole.points_covered()
    );
    let effects = |node| parts.iter().map(|part| part.effects[&node]).max();
    assert!(whole.effects.iter().all(|(node, all)| effects(*node) == Some(*all)));
}

/// Each of these bugs only causes damage if a node crashes at a specific point.
#[test]
fn finds_crash_timing_bugs() {
    let no_leader = "vote-persistence/forgotten";
    for (id, signature) in [
        ("send-before-persist-votes", no_leader),
        ("vote-not-persisted", no_leader),
        ("torn-tail-fatal", "sut/halt#corrupt"),
        ("release-before-sync", "sut/halt#corrupt"),
        ("wal-mark-before-snap-file", "sut/halt#corrupt"),
        ("hardstate-before-snapshot", "sut/halt#corrupt"),
        ("restore-after-replay", "state-machine-safety/apply-mismatch"),
    ] {
        let plan = short(24, &[("inject-bug", id), ("node.check-spec", "false")])
            .unwrap_or_else(|error| panic!("{id}: {error:?}"));
        let mut found = BTreeSet::new();
        // Stop at the first shard that finds the bug.
        for part in 1..=16 {
            let part =
                covered(&plan, CrashTestOptions { max_outcomes: 2, shard: (part, 16), ..OPTIONS });
            found.extend(part.failures.into_keys());
            if found.contains(&signature.parse().unwrap()) {
                break;
            }
        }
        assert!(found.contains(&signature.parse().unwrap()), "{id}: {found:?}");
    }
}

#[test]
fn failing_or_idle_plan_is_rejected() {
    let fails = short(24, &[("inject-bug", "no-fsync")]);
    assert!(matches!(fails, Err(CrashTestPlanError::AlreadyFails(_))), "{fails:?}");
    assert_eq!(short(0, &[]), Err(CrashTestPlanError::NoOperations));
}

#[test]
fn nodes_that_join_later_are_crashed_too() {
    let join = "[{ reconfigure = { at = '600ms', add = ['n2'] } }]";
    let cluster = [("cluster.nodes", "1"), ("cluster.spares", "2"), ("fault", join)];
    let plan = short(1, &cluster).expect("the run passes without crashes");
    let found = covered(&plan, CrashTestOptions { max_outcomes: 1, shard: (1, 32), ..OPTIONS });
    // n3 never starts, so it has no effects to list.
    assert_eq!(found.effects.keys().copied().collect::<Vec<_>>(), [1, 2]);
    assert_eq!(found.idle_spares.iter().collect::<Vec<_>>(), [3]);
    assert!(found.failures.is_empty(), "{:?}", found.failures.keys());
}
