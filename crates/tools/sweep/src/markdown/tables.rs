//! The tables in the Markdown report.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use squall_trace::text::time;

use crate::format::thousands;
use crate::record::Distribution;
use crate::summary::SweepSummary;
use crate::view::{self, CoverageRow, percent};

/// Maximum number of rows in the correlation table.
const MAX_CORRELATIONS: usize = 20;

/// Width of a full coverage bar, in characters.
const BAR: u64 = 10;

/// Escapes text for a table cell, so that it can't end the cell or be interpreted as HTML.
pub(super) fn escape_cell(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    line.replace('&', "&amp;").replace('<', "&lt;").replace('|', "\\|").replace('`', "'")
}

/// Appends the coverage table, with missed requirements first.
pub(super) fn coverage(text: &mut String, summary: &SweepSummary) {
    let rows = view::coverage_rows(summary);
    let (shown, never): (Vec<CoverageRow>, Vec<CoverageRow>) =
        rows.into_iter().partition(|row| row.seeds > 0 || !row.required_by.is_empty());
    if shown.is_empty() {
        return;
    }
    text.push_str("\n### Situations\n\n");
    text.push_str("| coverage point | required by | seeds | share | | hits | first reached |\n");
    text.push_str("|---|---|---:|---:|---|---:|---|\n");
    for row in &shown {
        let name = match row.missing_in.is_empty() {
            true => format!("`{}`", row.name),
            false => {
                format!("**NOT REACHED** in {}: `{}`", row.missing_in.join(", "), row.name)
            }
        };
        let first = row.first.as_ref();
        let first = first.map_or(String::new(), |at| format!("{} seed {}", at.scenario, at.seed));
        text.push_str(&format!(
            "| {name} | {} | {} | {} | {} | {} | {first} |\n",
            view::required_by(summary, row),
            thousands(row.seeds),
            percent((row.seeds, summary.run)),
            view::bar(row.seeds, summary.run, BAR),
            thousands(row.hits),
        ));
    }
    let name = |row: &CoverageRow| format!("`{}`", row.name);
    let possible: Vec<String> = never.iter().filter(|r| r.needs.is_none()).map(name).collect();
    if !possible.is_empty() {
        text.push_str(&format!("\nNever reached: {}.\n", possible.join(", ")));
    }
    let needs: Vec<String> = never
        .iter()
        .filter_map(|row| Some(format!("`{}` ({})", row.name, escape_cell(row.needs.as_ref()?))))
        .collect();
    if !needs.is_empty() {
        text.push_str(&format!("\nUnreachable in these scenarios: {}.\n", needs.join(", ")));
    }
}

/// Appends the table of coverage points by active fault.
pub(super) fn coverage_by_fault(text: &mut String, summary: &SweepSummary) {
    let matrix = view::coverage_by_fault(summary);
    let faults: BTreeSet<&str> = matrix.values().flat_map(|row| row.keys().copied()).collect();
    if faults.is_empty() {
        return;
    }
    text.push_str("\n### Coverage by fault\n\n");
    text.push_str(
        "The number of seeds that reached each coverage point while a fault of each kind was \
         active.\n\n| |",
    );
    for fault in &faults {
        text.push_str(&format!(" {fault} |"));
    }
    text.push_str("\n|---|");
    text.push_str(&"---:|".repeat(faults.len()));
    text.push('\n');
    let order = view::coverage_rows(summary);
    for row in order.iter().filter_map(|row| matrix.get_key_value(&*row.name)) {
        let (point, seeds) = row;
        text.push_str(&format!("| `{point}` |"));
        for fault in &faults {
            match seeds.get(fault) {
                Some(seeds) => write!(text, " {} |", thousands(*seeds)),
                None => write!(text, " · |"),
            }
            .expect("writing to a String cannot fail");
        }
        text.push('\n');
    }
}

/// Appends the table of knobs that correlate with failures.
pub(super) fn correlations(text: &mut String, summary: &SweepSummary) {
    let found = view::correlations(summary);
    if found.is_empty() {
        return;
    }
    text.push_str("\n### Failure correlations\n\n");
    text.push_str(
        "| signature | scenario | random choice | failure rate with it | failure rate without \
         it |\n",
    );
    text.push_str("|---|---|---|---:|---:|\n");
    for one in found.iter().take(MAX_CORRELATIONS) {
        let share = |(part, whole): (u64, u64)| {
            format!("{} ({}/{})", percent((part, whole)), thousands(part), thousands(whole))
        };
        text.push_str(&format!(
            "| `{}` | {} | {} | {} | {} |\n",
            one.sig,
            one.scenario,
            escape_cell(&one.knob),
            share(one.with),
            share(one.without),
        ));
    }
}

/// Appends the recovery time percentiles of each scenario.
pub(super) fn recoveries(text: &mut String, summary: &SweepSummary) {
    let each = summary.scenarios.iter();
    let rows: Vec<_> = each.filter_map(|one| Some((&one.name, one.recovery.as_ref()?))).collect();
    if rows.is_empty() {
        return;
    }
    text.push_str("\n### Simulated time to recover\n\n");
    text.push_str(
        "Measured from the moment when the cluster is able to make progress again until its \
             first response.\n\n",
    );
    text.push_str("| scenario | recoveries | p50 | p99 | max |\n|---|---:|---:|---:|---:|\n");
    for (name, found) in rows {
        let (p50, p99, max) = (time(found.p50), time(found.p99), time(found.max));
        let count = thousands(found.count);
        text.push_str(&format!("| {name} | {count} | {p50} | {p99} | {max} |\n"));
    }
}

/// Appends the minimum, mean and maximum of each per-run counter.
pub(super) fn counters(text: &mut String, summary: &SweepSummary) {
    let mut sums: BTreeMap<&str, Distribution> = BTreeMap::new();
    for (name, spread) in summary.scenarios.iter().flat_map(|scenario| &scenario.counters) {
        sums.entry(name).and_modify(|sum| sum.add(spread)).or_insert_with(|| spread.clone());
    }
    if sums.is_empty() {
        return;
    }
    text.push_str("\n<details><summary>Statistics per run</summary>\n\n");
    text.push_str("| | min | mean | max |\n|---|---:|---:|---:|\n");
    for (name, spread) in sums {
        let mean = spread.sum / summary.run.max(1);
        let (min, mean, max) = (thousands(spread.least), thousands(mean), thousands(spread.most));
        text.push_str(&format!("| {name} | {min} | {mean} | {max} |\n"));
    }
    text.push_str("\n</details>\n");
}
