//! Tests of `squall sweep --known-failures`.

use std::fs;

use crate::sweep::{run, summary, sweep_dir};
use crate::test_dir::scenarios;

const SWEEP: &str = "sweep wrong.toml --seeds 0..12 --progress none";

/// An entry for every failure of `wrong.toml`, without evidence.
const ENTRY: &str = "[[failure]]
name = 'early-reply'
reason = 'It does not wait for a quorum.'
signatures = ['linearizable/*', 'durability/*', 'read-freshness/*']
";

/// Returns the entries that a sweep has printed, as a user would copy them.
pub(crate) fn pasted_entries(stdout: &str) -> String {
    let lines = stdout.lines().skip_while(|line| line.trim() != "[[failure]]");
    lines.take_while(|line| !line.is_empty()).map(|line| format!("{line}\n")).collect()
}

#[test]
fn printed_entries_make_the_sweep_pass() {
    let tmp = sweep_dir("pasted");
    let red = run(&tmp, &format!("{SWEEP} -v"));
    assert_eq!(red.code, 100, "{red:?}");
    assert!(red.stdout.contains("# Add `events`"), "{red:?}");
    tmp.write("known.toml", pasted_entries(&red.stdout));

    // A known failure doesn't stop the sweep early either.
    let green = run(&tmp, &format!("{SWEEP} --known-failures known.toml --max-fail 1"));
    assert!(green.code == 0 && green.stdout.contains("12 of 12 runs"), "{green:?}");
    assert!(green.stdout.contains("these entries hide any wrong data"), "{green:?}");
}

#[test]
fn entry_applies_only_to_runs_with_its_evidence() {
    let tmp = sweep_dir("evidence");
    let sweep = |filters: &str| {
        tmp.write("known.toml", format!("{ENTRY}{filters}"));
        let summary =
            summary(&run(&tmp, &format!("{SWEEP} --known-failures known.toml --format json")));
        [&summary["fail"], &summary["expected"]].map(|count| count.as_u64().unwrap())
    };

    let [new, failures] = sweep("");
    assert!(new == 0 && failures > 0);
    assert_eq!(sweep("events = ['k:node.start']"), [0, failures]);
    assert_eq!(sweep("events = ['k:node.start', 'k:fault.start pause']"), [failures, 0]);
    assert_eq!(sweep("absent = ['k:node.start']"), [failures, 0]);
}

#[test]
fn summary_counts_known_failures_and_lists_those_that_never_matched() {
    let tmp = sweep_dir("counted");
    let unused = "[[failure]]\nname = 'unused'\nreason = 'Fixed.'\nsignatures = ['sut/*']";
    tmp.write("known.toml", format!("{ENTRY}{unused}"));

    // A sweep in several jobs gets the list from its plan.
    run(&tmp, "sweep plan wrong.toml --seeds 0..12 --known-failures known.toml -o plan.json");
    run(&tmp, "sweep --plan plan.json --worker --out results");
    let runs = summary(&run(&tmp, "sweep merge results --format json"))["expected"].clone();

    let result = run(&tmp, "sweep merge results");
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains(&format!("known  early-reply ({runs} runs)")), "{result:?}");
    assert!(result.stdout.contains("never matched: unused\n"), "{result:?}");
}

#[test]
fn mistakes_in_the_list_are_reported_before_any_seed_runs() {
    let tmp = sweep_dir("invalid-list");
    for (list, expected) in [
        (ENTRY.replace("durability", "durabilty"), "known.toml:4: `durabilty/*` is not a known"),
        (format!("{ENTRY}events = ['k:nod']"), "known.toml:5:"),
    ] {
        tmp.write("known.toml", list);
        let result = run(&tmp, &format!("{SWEEP} --known-failures known.toml"));
        assert!(result.code == 2 && result.stderr.contains(expected), "{result:?}");
    }
}

#[test]
fn shipped_lists_are_valid() {
    let tmp = sweep_dir("shipped-lists");
    let lists = fs::read_dir(scenarios().join("../crates/third-party/servers/known-failures"));
    for list in lists.expect("the directory exists").flatten() {
        let list = list.path().display().to_string();
        let result = tmp.run(&["sweep", "plan", "short.toml", "--known-failures", &list]);
        assert_eq!(result.code, 0, "{result:?}");
    }
}
