//! Renders a sweep summary as Markdown for a CI job summary: failures and how to reproduce them,
//! coverage, and the faults that correlate with failures.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use squall_trace::text::format_time;

use crate::format::{format_count, format_thousands};
use crate::record::CounterDistribution;
use crate::summary::{FAILURE_TIME_BUCKET_MILLIS, FailureGroup, SweepSummary, SweepVerdict};
use crate::tables;
use crate::tables::{CoverageRow, format_percent};
use crate::text::reproduce_lines;

/// The size limit of the report. GitHub rejects a job summary larger than 1 MiB.
const MAX_BYTES: usize = 900 << 10;

/// Maximum number of signatures shown in detail.
const MAX_DETAILS: usize = 10;

/// Width of the longest histogram bar, in characters.
const HISTOGRAM_WIDTH: u64 = 40;

/// Maximum number of rows in the correlation table.
const MAX_CORRELATIONS: usize = 20;

/// Width of a full coverage bar, in characters.
const COVERAGE_BAR_WIDTH: u64 = 10;

/// A function that appends one section of the report.
pub(crate) type SectionRenderer = fn(&mut String, &SweepSummary);

/// The sections that also appear at the end of the HTML report.
pub(crate) const NOTES: &[SectionRenderer] =
    &[outages, counters, notes_heading, self_checks, unexercised, environment];

/// Renders the summary as GitHub-flavored Markdown, truncated to fit in a job summary.
#[must_use]
pub fn render_markdown(summary: &SweepSummary) -> String {
    let mut text = String::new();
    verdict(&mut text, summary);
    signatures(&mut text, summary);
    nondeterminism(&mut text, summary);
    coverage(&mut text, summary);
    unexercised(&mut text, summary);
    coverage_by_fault(&mut text, summary);
    correlations(&mut text, summary);
    failure_times(&mut text, summary);
    unknowns(&mut text, summary);
    recoveries(&mut text, summary);
    outages(&mut text, summary);
    counters(&mut text, summary);
    reproduce_commands(&mut text, summary);
    environment(&mut text, summary);
    truncate(text)
}

/// Appends the checks that no run exercised, and the faults and operations that the system doesn't
/// support.
pub(crate) fn unexercised(text: &mut String, summary: &SweepSummary) {
    let (unexpected, exempted) = tables::unexercised_check_lists(summary);
    if !unexpected.is_empty() {
        text.push_str(&format!("\nNot exercised: {}.\n", unexpected.join(", ")));
    }
    for (check, reason) in exempted {
        text.push_str(&format!("\nExempt: {check}: {}\n", escape_cell(reason)));
    }
    for message in tables::skipped_reasons(summary) {
        text.push_str(&format!("\nSkipped: {}\n", escape_cell(&message)));
    }
    for message in summary.scenarios.iter().filter_map(|one| one.ineffective_faults_message()) {
        text.push_str(&format!("\nFaults: {}\n", escape_cell(&message)));
    }
}

/// Appends the recovery time limits that were exceeded.
fn slow_recoveries(text: &mut String, summary: &SweepSummary) {
    for scenario in &summary.scenarios {
        let rerun = scenario.rerun.as_deref().unwrap_or_default();
        for message in &scenario.slow {
            text.push_str(&format!(
                "\n**{}: slow recovery: {message}**. Reproduce the slowest run with \
                     `{rerun}`\n",
                scenario.name
            ));
        }
    }
}

fn notes_heading(text: &mut String, _: &SweepSummary) {
    text.push_str("\n### Notes\n\n");
}

pub(crate) fn verdict_word(verdict: SweepVerdict) -> &'static str {
    match verdict {
        SweepVerdict::Nondeterminism => "NONDETERMINISTIC",
        SweepVerdict::Failure => "FAIL",
        SweepVerdict::Incomplete => "INCOMPLETE",
        SweepVerdict::Unknown => "UNKNOWN",
        SweepVerdict::Vacuous => "VACUOUS",
        SweepVerdict::Nothing => "NOTHING RUN",
        SweepVerdict::Pass => "PASS",
    }
}

fn verdict(text: &mut String, summary: &SweepSummary) {
    let word = verdict_word(summary.conclusion);
    let signatures = match summary.failures().count() {
        0 => String::new(),
        1 => " 1 signature ·".to_owned(),
        n => format!(" {n} signatures ·"),
    };
    let scenarios = match &summary.scenarios[..] {
        [one] => one.name.clone(),
        many => format!("{} scenarios", many.len()),
    };
    let SweepSummary { squall, build, system, system_version, .. } = summary;
    let missing = summary.missed_coverage().len();
    let missing = match missing {
        0 => String::new(),
        n => format!(" **required coverage points missed: {n}** ·"),
    };
    text.push_str(&format!(
        "## squall sweep: {word}\n\n**{word}** ·{signatures}{missing} {} of {}: {} \
             passed, {} failed{}, {} unknown · {scenarios} · squall {squall} ({build}) · \
             {system} {system_version}\n\n",
        format_thousands(summary.run),
        format_count(summary.planned, "run", "runs"),
        format_thousands(summary.pass),
        format_thousands(summary.fail),
        crate::text::expected_suffix(summary),
        format_thousands(summary.unknown),
    ));
    self_checks(text, summary);
    problems(text, summary);
}

/// Appends the sweep-level problems that affect the verdict, as opposed to failures of individual
/// runs.
pub(crate) fn alerts(text: &mut String, summary: &SweepSummary) {
    if summary.canary.as_ref().is_some_and(|canary| !canary.caught) {
        self_checks(text, summary);
    }
    problems(text, summary);
}

/// Appends the results of the sweep's self-tests: the determinism check, and the canary scenario
/// that must fail.
fn self_checks(text: &mut String, summary: &SweepSummary) {
    match &summary.canary {
        Some(canary) if canary.caught => {
            write!(
                text,
                "The canary scenario failed as expected: `{}` in {}. ",
                canary.sig, canary.scenario
            )
        }
        Some(canary) => write!(
            text,
            "**The canary scenario did not fail**: {} has a known bug, but passed all {} seeds. ",
            canary.scenario, canary.seeds
        ),
        None => write!(text, "No canary scenario was run. "),
    }
    .expect("writing to a String cannot fail");
    let repeated = match summary.differed {
        0 => "all identical".to_owned(),
        n => format!("**{} differed**", format_thousands(n)),
    };
    text.push_str(&format!(
        "{} repeated to check determinism, {repeated}.\n",
        format_count(summary.repeated, "run was", "runs were")
    ));
}

fn problems(text: &mut String, summary: &SweepSummary) {
    slow_recoveries(text, summary);
    for (_, message) in summary.missed_expected_failures() {
        text.push_str(&format!("\n**Expected failure not found**: {}.\n", escape_cell(message)));
    }
    for scenario in &summary.scenarios {
        if let Some(message) = scenario.undetected_bug_message() {
            text.push_str(&format!("\n**Bug not detected**: {}.\n", escape_cell(&message)));
        }
        for message in &scenario.unchecked {
            let message = escape_cell(&format!("{}: {message}", scenario.name));
            text.push_str(&format!("\n**Recovery bound not checked**: {message}.\n"));
        }
    }
    if let Some(stopped) = &summary.stopped {
        text.push_str(&format!("\nStopped early: {}.\n", escape_cell(stopped)));
    }
    if let Some(resume) = &summary.chunks.resume {
        let missing = summary.chunks.planned - summary.chunks.found;
        let planned = summary.chunks.planned;
        text.push_str(&format!("\n{missing} of {planned} chunks are missing:\n\n"));
        code_block(text, "sh", resume);
    }
}

fn signatures(text: &mut String, summary: &SweepSummary) {
    if summary.signatures.is_empty() {
        return;
    }
    text.push_str("\n### Failures\n\n");
    text.push_str(
        "| signature | seeds | share | scenarios | earliest failure | seed of earliest |\n",
    );
    text.push_str("|---|---:|---:|---|---:|---:|\n");
    for signature in &summary.signatures {
        let scenarios: Vec<&str> = signature.scenarios.keys().map(String::as_str).collect();
        let expected = if signature.expected { " (expected)" } else { "" };
        text.push_str(&format!(
            "| `{}`{expected} | {} | {} | {} | {} | {} |\n",
            signature.sig,
            format_thousands(signature.seeds),
            format_percent((signature.seeds, summary.run)),
            scenarios.join(", "),
            signature
                .t
                .map_or("?".to_owned(), |t| format!("sim {}", squall_trace::text::format_time(t))),
            signature.earliest.seed,
        ));
    }
    for signature in summary.signatures.iter().take(MAX_DETAILS) {
        details(text, signature);
    }
}

/// Appends a collapsible section that describes the earliest failure with this signature.
fn details(text: &mut String, signature: &FailureGroup) {
    let mut lines = vec![signature.message.clone()];
    if !signature.explanation.is_empty() {
        lines.push(String::new());
        lines.extend(signature.explanation.iter().map(|line| format!("  {line}")));
    }
    lines.push(String::new());
    lines.push(signature.reproduce.clone());
    text.push_str(&format!(
        "\n<details open><summary><code>{}</code> · {} · seed {}</summary>\n\n",
        signature.sig, signature.earliest.scenario, signature.earliest.seed
    ));
    code_block(text, "text", &lines.join("\n"));
    text.push_str("\n</details>\n");
}

pub(crate) fn nondeterminism(text: &mut String, summary: &SweepSummary) {
    if summary.nondeterminism.is_empty() {
        return;
    }
    text.push_str("\n### Nondeterminism\n\n");
    for one in &summary.nondeterminism {
        let run = &one.run;
        let message = escape_cell(&one.message);
        text.push_str(&format!("- {} seed {}: {message}\n", run.scenario, run.seed));
        if let Some(diverged) = &one.diverged {
            let line = |line: &Option<String>| line.clone().unwrap_or("(end of trace)".into());
            let at = squall_trace::text::format_time(diverged.t);
            let lines = format!(
                "event {} (sim {at})\nfirst   {}\nsecond  {}",
                diverged.seq,
                line(&diverged.first),
                line(&diverged.second)
            );
            text.push('\n');
            code_block(text, "text", &lines);
        }
    }
}

/// Appends a histogram of the simulated time to failure for each signature.
fn failure_times(text: &mut String, summary: &SweepSummary) {
    let timed: Vec<&FailureGroup> =
        summary.signatures.iter().filter(|signature| !signature.times.is_empty()).collect();
    if timed.is_empty() {
        return;
    }
    text.push_str("\n### Simulated time to failure\n");
    for signature in timed.into_iter().take(MAX_DETAILS) {
        let max = signature.times.values().copied().max().unwrap_or(0);
        let mut lines = String::new();
        for (millis, seeds) in &signature.times {
            let from = squall_trace::text::format_time(millis * 1_000_000);
            let to =
                squall_trace::text::format_time((millis + FAILURE_TIME_BUCKET_MILLIS) * 1_000_000);
            let bar = tables::render_bar(*seeds, max, HISTOGRAM_WIDTH);
            lines.push_str(&format!("{from:>8}-{to:<8} {:>7}  {bar}\n", format_thousands(*seeds)));
        }
        text.push_str(&format!("\n`{}`\n\n", signature.sig));
        code_block(text, "text", lines.trim_end());
    }
}

pub(crate) fn unknowns(text: &mut String, summary: &SweepSummary) {
    if summary.unknowns.is_empty() {
        return;
    }
    text.push_str("\n### Inconclusive runs\n\n| runs | reason | example |\n|---:|---|---|\n");
    for unknown in &summary.unknowns {
        let (seeds, reason) = (format_thousands(unknown.seeds), escape_cell(&unknown.reason));
        text.push_str(&format!("| {seeds} | {reason} | `{}` |\n", escape_cell(&unknown.reproduce)));
    }
}

fn reproduce_commands(text: &mut String, summary: &SweepSummary) {
    let commands = reproduce_lines(summary);
    if !commands.is_empty() {
        text.push_str("\n### Reproduce\n\n");
        code_block(text, "sh", &commands.join("\n"));
    }
}

fn environment(text: &mut String, summary: &SweepSummary) {
    let seeds = summary.seeds;
    let set: Vec<String> = summary
        .set
        .iter()
        .map(|(key, value)| format!(" · `--set {key}={}`", escape_cell(value)))
        .collect();
    text.push_str(&format!(
        "\nSeeds {seeds}{} · plan `{}` · digest `{}`\n",
        set.concat(),
        summary.plan,
        summary.digest
    ));
}

/// Appends a fenced code block. Fences inside `content` are replaced, so that they can't close it.
fn code_block(text: &mut String, language: &str, content: &str) {
    let content = content.replace("```", "'''");
    text.push_str(&format!("```{language}\n{content}\n```\n"));
}

/// Truncates a report that exceeds the size limit.
fn truncate(mut text: String) -> String {
    if text.len() > MAX_BYTES {
        let end = (0..=MAX_BYTES).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
        text.truncate(end);
        text.push_str("\n```\n\nThe report exceeds GitHub's size limit and was truncated.\n");
    }
    text
}

/// Escapes text for a table cell, so that it can't end the cell or be interpreted as HTML.
fn escape_cell(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    line.replace('&', "&amp;").replace('<', "&lt;").replace('|', "\\|").replace('`', "'")
}

/// Appends the table of coverage points, starting with the required ones that were not reached.
fn coverage(text: &mut String, summary: &SweepSummary) {
    let rows = tables::coverage_rows(summary);
    let (shown, never): (Vec<CoverageRow>, Vec<CoverageRow>) =
        rows.into_iter().partition(|row| row.seeds > 0 || !row.required_by.is_empty());
    if shown.is_empty() {
        return;
    }
    text.push_str("\n### Coverage\n\n");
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
            tables::format_required_by(summary, row),
            format_thousands(row.seeds),
            format_percent((row.seeds, summary.run)),
            tables::render_bar(row.seeds, summary.run, COVERAGE_BAR_WIDTH),
            format_thousands(row.hits),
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
    for growth in tables::coverage_growth_messages(summary) {
        text.push_str(&format!("\nGrowth: {growth}.\n"));
    }
}

/// Appends a table of how many seeds reached each coverage point while each kind of fault was
/// active.
fn coverage_by_fault(text: &mut String, summary: &SweepSummary) {
    let matrix = tables::coverage_by_fault(summary);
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
    let order = tables::coverage_rows(summary);
    for row in order.iter().filter_map(|row| matrix.get_key_value(&*row.name)) {
        let (point, seeds) = row;
        text.push_str(&format!("| `{point}` |"));
        for fault in &faults {
            match seeds.get(fault) {
                Some(seeds) => write!(text, " {} |", format_thousands(*seeds)),
                None => write!(text, " · |"),
            }
            .expect("writing to a String cannot fail");
        }
        text.push('\n');
    }
}

/// Appends a table of the random choices, such as enabled faults, that correlate with failures.
fn correlations(text: &mut String, summary: &SweepSummary) {
    let found = tables::knob_correlations(summary);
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
            format!(
                "{} ({}/{})",
                format_percent((part, whole)),
                format_thousands(part),
                format_thousands(whole)
            )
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
fn recoveries(text: &mut String, summary: &SweepSummary) {
    let each = summary.scenarios.iter();
    let rows: Vec<_> = each.filter_map(|one| Some((&one.name, one.recovery.as_ref()?))).collect();
    if rows.is_empty() {
        return;
    }
    text.push_str("\n### Simulated time to recover\n\n");
    text.push_str(
        "The time for which clients waited for a healthy quorum after a failover or after the \
             quorum had returned.\n\n",
    );
    text.push_str("| scenario | recoveries | p50 | p99 | max |\n|---|---:|---:|---:|---:|\n");
    for (name, found) in rows {
        let (p50, p99, max) =
            (format_time(found.p50), format_time(found.p99), format_time(found.max));
        let count = format_thousands(found.count);
        text.push_str(&format!("| {name} | {count} | {p50} | {p99} | {max} |\n"));
    }
}

/// Appends the longest client-visible outages, and the reasons why the liveness check was sometimes
/// suspended.
fn outages(text: &mut String, summary: &SweepSummary) {
    let lines = tables::availability(summary);
    if !lines.is_empty() {
        text.push_str("\n### Outages while a quorum was running and connected\n\n");
        text.extend(lines.iter().map(|line| format!("* {}\n", escape_cell(line))));
    }
}

/// Appends the minimum, mean and maximum of each per-run counter.
fn counters(text: &mut String, summary: &SweepSummary) {
    let mut sums: BTreeMap<&str, CounterDistribution> = BTreeMap::new();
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
        let (min, mean, max) =
            (format_thousands(spread.least), format_thousands(mean), format_thousands(spread.most));
        text.push_str(&format!("| {name} | {min} | {mean} | {max} |\n"));
    }
    text.push_str("\n</details>\n");
}
