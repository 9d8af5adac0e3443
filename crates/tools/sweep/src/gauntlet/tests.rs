//! Tests of benchmark statistics and serialization.

use super::*;

/// Builds a row with one trial per element of `seeds`, at 1 ms per seed. A 0 is a trial that missed
/// the bug.
pub(crate) fn row(flaw: &str, seeds: &[u64]) -> FlawHunts {
    let hunt = |(base, &seeds): (usize, &u64)| Hunt {
        base: base as u64,
        seeds: if seeds == 0 { 50 } else { seeds },
        cpu_us: 1_000 * if seeds == 0 { 50 } else { seeds },
        found: (seeds > 0)
            .then(|| Found { seed: seeds, sig: "durability/acked-write-lost".into() }),
    };
    FlawHunts {
        flaw: flaw.into(),
        scenario: "swarm".into(),
        expected: vec!["durability".into()],
        hunts: seeds.iter().enumerate().map(hunt).collect(),
    }
}

pub(crate) fn table(rows: Vec<FlawHunts>) -> Table {
    Table { squall: "0.1.0".into(), strategy: "stock".into(), seeds_max: None, rows }
}

#[test]
fn a_hunt_in_vain_counts_as_endless() {
    let row = row("no-fsync", &[3, 0, 7, 1, 0]);
    assert_eq!(row.found(), 3);
    assert_eq!(row.seeds(), MedianRange { least: Some(1), median: Some(7), most: None });
    assert_eq!(row.cpu_us().median, Some(7_000));
    let mostly = self::row("x", &[3, 0, 0]);
    assert_eq!(mostly.seeds().median, None);
    assert!(table(vec![mostly]).best().is_empty());
}

#[test]
fn the_best_scenario_of_a_flaw_is_the_cheapest() {
    let mut other = row("a", &[2, 2, 2]);
    other.scenario = "crashes".into();
    let table = table(vec![row("a", &[9, 9, 9]), other, row("b", &[0])]);
    let best: Vec<_> = table.best().iter().map(|row| row.scenario.as_str()).collect();
    assert_eq!(best, ["crashes"]);
    assert_eq!(table.never_found(), ["b"]);
    assert_eq!(Table::geometric_mean_us(table.best().into_iter()), 2_000);
    assert_eq!(Table::geometric_mean_us([row("a", &[1]), row("b", &[4])].iter()), 2_000);
}

#[test]
fn signatures_are_expected_by_check_or_by_kind() {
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
fn a_flaw_that_is_found_under_another_name_is_told() {
    let mut odd = row("a", &[1, 2]);
    odd.expected = vec!["election-safety".into()];
    assert_eq!(odd.as_expected(), 0);
    assert_eq!(table(vec![odd.clone()]).never_as_expected(), ["a"]);
    assert!(table(vec![odd, row("a", &[1])]).never_as_expected().is_empty());
}

#[test]
fn a_table_is_read_as_it_was_written() {
    let written = table(vec![row("a", &[1, 0]), row("b", &[])]);
    let text = written.write();
    assert_eq!(text.lines().filter(|line| line.starts_with("{\"flaw\"")).count(), 2);
    assert_eq!(Table::read(&text), Ok(written));
    assert!(Table::read("{").unwrap_err().contains("line 1"));
}
