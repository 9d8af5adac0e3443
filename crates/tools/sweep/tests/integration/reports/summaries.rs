//! Sample summaries for the report tests: one failing, one that misses required coverage, and one
//! passing.

use serde_json::json;
use squall_sweep::recovery::AvailabilityStats;
use squall_sweep::{RecoveryStats, SweepSummary};

/// Deserializes a summary, and marks the disk-related coverage points as unreachable in its
/// scenarios.
fn summary(value: serde_json::Value) -> SweepSummary {
    let mut summary: SweepSummary = serde_json::from_value(value).unwrap();
    let disks = ["halted-by-disk", "corruption-detected", "disk-full"];
    let needs = |name: &str| (name.to_owned(), "faults of disks".to_owned());
    for scenario in &mut summary.scenarios {
        scenario.unreachable = disks.iter().map(|name| needs(name)).collect();
    }
    summary.verdict = summary.conclude();
    summary.account = summary.compute_account();
    summary
}

fn scenario(name: &str, run: u64, fail: u64, inconclusive: u64) -> serde_json::Value {
    json!({
        "name": name, "argument": name, "fails": false,
        "run": run, "pass": run - fail - inconclusive, "fail": fail, "inconclusive": inconclusive,
        "digest": "00000000000000aa",
        "counters": { "elections": { "sum": 3 * run, "least": 1, "most": 9, "bits": { "2": run } } },
        "require": ["two-leaders-at-once", "joint-survives-leader"],
        "unreachable": {},
        "coverage": {
            "two-leaders-at-once": { "seeds": run / 2, "hits": run, "first": 7 },
            "joint-survives-leader": { "seeds": 2, "hits": 3, "first": 90 },
            "snapshot-lost": { "seeds": 1, "hits": 1, "first": 8 },
        },
        "checks": { "linearizable": run, "election-safety": 0, "lease": 0, "sut": run },
        "recovery": null, "expected": 0, "known": 0, "bounded": false,
        "availability": AvailabilityStats::default(),
    })
}

fn sweep(scenarios: &[serde_json::Value]) -> serde_json::Value {
    let sum = |key: &str| scenarios.iter().map(|s| s[key].as_u64().unwrap()).sum::<u64>();
    let run = sum("run");
    json!({
        "type": "summary", "v": "1.0", "manifest": "0123456789abcdef", "squall": "0.1.0",
        "build": "fedcba9876543210", "system": "raft-rs", "system_version": "0.7.0",
        "set": [["limits.duration", "20s"]], "seeds": { "first": 0, "end": 10_000 },
        "verdict": "pass",
        "chunks": { "planned": 201, "found": 201, "missing": [] },
        "planned": run, "run": run, "pass": sum("pass"), "fail": sum("fail"),
        "inconclusive": sum("inconclusive"), "repeated": 200, "differed": 0, "digest": "00000000000000bb",
        "signatures": [], "inconclusive_groups": [], "nondeterminism": [], "expected": 0, "known": 0,
        "known_failures": [], "program": "squall",
        "scenarios": scenarios,
    })
}

fn signature(sig: &str, seeds: u64, message: &str) -> serde_json::Value {
    let place = json!({ "seed": 2_417_721_923_u64, "scenario": "lease-read" });
    json!({
        "sig": sig, "seeds": seeds, "scenarios": { "lease-read": seeds }, "status": "new",
        "circumstances": [],
        "position": 0, "selector": sig, "trace": "traces/lease-read-2417739004.jsonl.zst",
        "earliest": { "seed": 2_417_739_004_u64, "scenario": "lease-read" },
        "examples": [place], "message": message,
        "messages": [{ "message": message, "runs": [place] }],
        "explanation": ["c3.1  put x 7   invoked 0.900s  ok 0.905s", "c2.1  get x     -> 3"],
        "reproduce": "squall run lease-read --seed 2417739004",
    })
}

/// Returns a summary with two failure signatures, one inconclusive run and a missed coverage
/// requirement.
pub(crate) fn failing() -> SweepSummary {
    let mut chaos = scenario("chaos", 10_000, 0, 1);
    chaos["coverage"].as_object_mut().unwrap().remove("joint-survives-leader");
    chaos["unreached"] = json!(["joint-survives-leader"]);
    let mut lease = scenario("lease-read", 10_000, 34, 0);
    let mut outages = squall_trace::Histogram::default();
    (1..=1_234).for_each(|outage| outages.add(outage * 400_000));
    lease["recovery"] = json!(RecoveryStats::from_histogram(&outages));
    let mut value = sweep(&[chaos, lease]);
    let hostile = "c2 read x and got `<img src=x>` | 3 at 1.500s ```";
    value["signatures"] = json!([
        signature("linearizable/stale-read", 31, hostile),
        signature("simulator/panicked", 3, "index out of bounds"),
    ]);
    value["inconclusive_groups"] = json!([{
        "reason": "the budget <img src=x> | was spent", "seeds": 1,
        "examples": [{ "seed": 41, "scenario": "chaos" }],
        "reproduce": "squall run chaos --seed 41 --set limits.duration=20s",
    }]);
    summary(value)
}

/// Returns a summary without failures, in which one scenario misses a required coverage point.
pub(crate) fn untested() -> SweepSummary {
    let mut chaos = scenario("chaos", 10_000, 0, 0);
    chaos["coverage"].as_object_mut().unwrap().remove("joint-survives-leader");
    chaos["unreached"] = json!(["joint-survives-leader"]);
    summary(sweep(&[chaos, scenario("lease-read", 10_000, 0, 0)]))
}

/// Returns a summary in which every run passes and all required coverage is reached.
pub(crate) fn passing() -> SweepSummary {
    summary(sweep(&[scenario("chaos", 10_000, 0, 0), scenario("lease-read", 10_000, 0, 0)]))
}
