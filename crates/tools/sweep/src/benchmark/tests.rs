//! Tests of benchmark statistics and serialization.

use super::*;

/// Builds a row with one trial per element of `seeds`, at 1 ms per seed. A 0 is a trial that missed
/// the bug.
pub(crate) fn row(bug: &str, seeds: &[u64]) -> BugTrials {
    let trial = |(base, &seeds): (usize, &u64)| Trial {
        base: base as u64,
        seeds: if seeds == 0 { 50 } else { seeds },
        cpu_us: 1_000 * if seeds == 0 { 50 } else { seeds },
        found: (seeds > 0)
            .then(|| Detection { seed: seeds, sig: "durability/acked-write-lost".into() }),
    };
    BugTrials {
        flaw: bug.into(),
        scenario: "swarm".into(),
        expected: vec!["durability".into()],
        hunts: seeds.iter().enumerate().map(trial).collect(),
    }
}

pub(crate) fn table(rows: Vec<BugTrials>) -> BenchmarkResults {
    BenchmarkResults { squall: "0.1.0".into(), strategy: "stock".into(), seeds_max: None, rows }
}

#[test]
fn missed_trial_counts_as_infinite() {
    let row = row("no-fsync", &[3, 0, 7, 1, 0]);
    assert_eq!(row.detections(), 3);
    assert_eq!(row.seeds(), MedianRange { min: Some(1), median: Some(7), max: None });
    assert_eq!(row.cpu_us().median, Some(7_000));
    let mostly = self::row("x", &[3, 0, 0]);
    assert_eq!(mostly.seeds().median, None);
    assert!(table(vec![mostly]).fastest_rows().is_empty());
}

#[test]
fn fastest_row_has_lowest_median_cpu_time() {
    let mut other = row("a", &[2, 2, 2]);
    other.scenario = "crashes".into();
    let table = table(vec![row("a", &[9, 9, 9]), other, row("b", &[0])]);
    let best: Vec<_> = table.fastest_rows().iter().map(|row| row.scenario.as_str()).collect();
    assert_eq!(best, ["crashes"]);
    assert_eq!(table.undetected_bugs(), ["b"]);
    assert_eq!(BenchmarkResults::geometric_mean_us(table.fastest_rows().into_iter()), 2_000);
    assert_eq!(BenchmarkResults::geometric_mean_us([row("a", &[1]), row("b", &[4])].iter()), 2_000);
}

#[test]
fn signature_patterns_match_by_check_or_kind() {
    let expected = |list: &[&str], sig| {
        is_expected(&list.iter().map(ToString::to_string).collect::<Vec<_>>(), sig)
    };
    assert!(expected(&["linearizable"], "linearizable/stale-read"));
    assert!(expected(&["linearizable/*"], "linearizable/stale-read"));
    assert!(expected(&["x", "sut/panic"], "sut/panic"));
    assert!(expected(&["sut/halt"], "sut/halt#corrupt"));
    assert!(!expected(&["sut/halt"], "sut/halted"));
    assert!(!expected(&["linear"], "linearizable/stale-read"));
    assert!(!expected(&["sut/panic"], "sut/halted"));
    assert!(!expected(&[], "sut/halted"));
}

#[test]
fn unexpected_signature_is_reported() {
    let mut odd = row("a", &[1, 2]);
    odd.expected = vec!["election-safety".into()];
    assert_eq!(odd.expected_detections(), 0);
    assert_eq!(table(vec![odd.clone()]).misidentified_bugs(), ["a"]);
    assert!(table(vec![odd, row("a", &[1])]).misidentified_bugs().is_empty());
}

#[test]
fn results_round_trip_through_json() {
    let written = table(vec![row("a", &[1, 0]), row("b", &[])]);
    let text = written.to_json();
    assert_eq!(text.lines().filter(|line| line.starts_with("{\"flaw\"")).count(), 2);
    assert_eq!(BenchmarkResults::from_json(&text), Ok(written));
    assert!(BenchmarkResults::from_json("{").unwrap_err().contains("line 1"));
}
