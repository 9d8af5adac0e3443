//! Renders a sweep summary as terminal text, ending with its verdict.

use squall_system::Nanos;
use squall_trace::text::shell_quote;
use squall_trace::{Signature, TestVerdict};

use crate::account::describe_course;
use crate::format::{format_labeled, format_thousands, wrap_text};
use crate::manifest::SweepManifest;
use crate::problems::problems;
use crate::summary::SweepSummary;
use crate::tables::{self, CoverageRow};

/// The sentence that introduces the entries for the list of known failures.
pub(crate) const ENTRY_HINT: &str =
    "To tolerate a failure, add its entry to your --known-failures file:";

/// The sentence that takes the place of an entry for a symptom.
pub const SYMPTOM_HINT: &str = "Many bugs can cause the same stall, wrong data or broken rule, so \
    such a failure has no ready-made entry for --known-failures. Write one with evidence, as in \
    \"Tolerate known failures\" in the book (guide/known-failures.md).";

/// The width of the coverage table's first column, which holds a point's name and its counts.
const COUNTS_WIDTH: usize = 54;

/// Builds the shell command that runs one seed of a scenario with the given overrides.
#[must_use]
pub fn format_run_command(
    program: &str,
    scenario: &str,
    seed: u64,
    set: &[(String, String)],
) -> String {
    let flags = squall_trace::text::format_overrides(set);
    format!("{program} run {} --seed {seed}{flags}", shell_quote(scenario))
}

/// Builds the shell command that reproduces one run of a manifest.
#[must_use]
pub fn format_reproduce_command(manifest: &SweepManifest, scenario: &str, seed: u64) -> String {
    let planned = manifest.scenarios.iter().find(|planned| planned.name == scenario);
    let argument = planned.map_or(scenario, |planned| &planned.argument);
    format_run_command(&manifest.program, argument, seed, &manifest.set)
        + &format_known_failures_flag(manifest.known_failures.as_deref())
}

/// Returns the arguments to append to a command so that it uses the list of known failures at `path`.
#[must_use]
pub fn format_known_failures_flag(path: Option<&str>) -> String {
    path.map_or(String::new(), |path| format!(" --known-failures {}", shell_quote(path)))
}

/// Returns the command that explains a server's failure, if that is an exit or the death of a thread.
/// Only the user knows whether those are intended, and the explanation gives both readings.
#[must_use]
pub fn format_explain_command(program: &str, signature: &Signature) -> Option<String> {
    is_exit(signature).then(|| format!("{program} explain {}", shell_quote(signature)))
}

/// Returns whether a failure is an exit or the death of a thread, which a description can declare.
#[must_use]
pub fn is_exit(signature: &Signature) -> bool {
    matches!(&*signature.without_details(), "sut/halt" | "sut/panic")
}

/// Returns the lines that say how to repeat a stalled run with a much longer `deadline` than the one
/// that it has missed. `reproduce` is the command that repeats the run as it was.
#[must_use]
pub fn advise_longer_deadline(reproduce: &str, deadline: Nanos) -> [String; 3] {
    const FACTOR: u64 = 10;

    let longer = squall_scenario::format_duration(deadline.saturating_mul(FACTOR));
    [
        "To see whether the cluster is only slow, wait longer:".to_owned(),
        format!("  {reproduce} --set limits.recovery-deadline={longer}"),
        "A slow recovery may be a bug too; see `squall explain recovery-deadline`.".to_owned(),
    ]
}

/// Renders the summary as plain text, wrapped to 80 columns. The last line has the verdict, for
/// which the caller provides the `label`. Statistics are only included if `is_verbose` is set.
#[must_use]
pub fn render_summary(summary: &SweepSummary, label: &str, is_verbose: bool) -> String {
    let mut text = format_problems(summary, is_verbose);
    if is_verbose {
        text += &format_labeled(&tables::statistics(summary));
        text += &format_coverage(summary);
        text.push('\n');
    }

    let has_failed = matches!(summary.verdict, TestVerdict::Fail | TestVerdict::Nondeterministic);
    if let Some(extent) = tables::extent(summary).filter(|_| is_verbose || !has_failed) {
        text += &format_labeled(&[("ran", extent)]);
    }
    for line in describe_course(summary) {
        text += &match line {
            // A command must stay on one line, so that it can be copied.
            ("", command) => format!("          {command}\n"),
            line => format_labeled(&[line]),
        };
    }
    text += &format_labeled(&summary.account.lines(is_verbose, "-v"));
    text + &format_labeled(&[(label, format_totals(summary))])
}

/// Formats the number of runs with each result.
pub(crate) fn format_totals(summary: &SweepSummary) -> String {
    let totals = tables::totals(summary).into_iter();
    let totals = totals.map(|(runs, result, _)| format!("{} {result}", format_thousands(runs)));
    Vec::from_iter(totals).join(", ")
}

/// Formats every problem. Verbose output has all their details, and their entries for the list of
/// known failures.
fn format_problems(summary: &SweepSummary, is_verbose: bool) -> String {
    let mut problems = problems(summary);
    if problems.is_empty() {
        return String::new();
    }

    let mut text = String::new();
    for problem in &mut problems {
        if !is_verbose {
            problem.shorten();
        }

        let margin = if problem.is_nested { "      " } else { "  " };
        let column = margin.len() + 2;
        text += &format!("\n{margin}{}\n", wrap_text(&problem.title, margin.len(), margin.len()));
        for message in problem.messages() {
            text += &format!("{margin}  {}\n", wrap_text(message, column, column));
        }
        if let Some(count) = &problem.message_count {
            text += &format!("{margin}  (these runs have {count})\n");
        }
        text.extend(problem.lines.iter().map(|line| format!("{margin}  {line}\n")));
    }

    let entries = problems.iter().flat_map(|problem| &problem.entry);
    let entries: String = entries.map(|line| format!("    {line}\n")).collect();
    if !entries.is_empty() && is_verbose {
        text += &format!("\n  {ENTRY_HINT}\n{entries}");
    } else if !entries.is_empty() {
        text +=
            "\n  To tolerate a failure, copy its --known-failures entry from -v or the report.\n";
    }
    if is_verbose && summary.failures().any(|group| group.sig.is_symptom()) {
        text += &format!("\n  {}\n", wrap_text(SYMPTOM_HINT, 2, 2));
    }
    text + "\n"
}

/// Formats the coverage table. It lists required and application-defined coverage points, with
/// missed requirements last. Other points are only counted.
fn format_coverage(summary: &SweepSummary) -> String {
    let (mut listed, others): (Vec<CoverageRow>, Vec<CoverageRow>) = tables::coverage_rows(summary)
        .into_iter()
        .partition(|row| !row.required_by.is_empty() || row.name.contains('/'));
    listed.sort_by_key(|row| !row.missing_in.is_empty());

    let mut text =
        format!("\n  {:<COUNTS_WIDTH$}  required by\n", "coverage points (seeds / hits)");
    text.extend(listed.iter().map(|row| format_coverage_row(summary, row)));

    let reached = others.iter().filter(|row| row.seeds > 0).count();
    let never = others.iter().filter(|row| row.seeds == 0 && row.needs.is_none());
    let never: Vec<&str> = never.map(|row| &*row.name).collect();
    let unreachable = others.len() - reached - never.len();
    text += &format!("    others: {reached} reached, {unreachable} unreachable in this sweep\n");
    if !never.is_empty() {
        text += &format_labeled_line("    never reached: ", &never.join(", "));
    }

    text
}

/// Formats a row of the coverage table, followed by the scenarios that missed the point, if any.
fn format_coverage_row(summary: &SweepSummary, row: &CoverageRow) -> String {
    // The first column has a margin of two characters on each side.
    const REQUIRED_BY_COLUMN: usize = COUNTS_WIDTH + 4;

    let mark = if row.missing_in.is_empty() { ' ' } else { '!' };
    let name = format!("{mark} {} ", row.name);
    let counts = format!("{} / {:>9}", format_thousands(row.seeds), format_thousands(row.hits));
    let width = COUNTS_WIDTH.saturating_sub(name.len());
    let by = tables::format_required_by(summary, row);
    let by = wrap_text(&by, REQUIRED_BY_COLUMN, REQUIRED_BY_COLUMN);
    let mut text = format!("  {name}{counts:>width$}  {by}").trim_end().to_owned() + "\n";

    if !row.missing_in.is_empty() {
        let missing = format!("NOT REACHED in {}", row.missing_in.join(", "));
        text += &format_labeled_line("      ", &missing);
    }
    text
}

/// Formats `label` and `text` as a line, whose continuation lines are aligned with `text`.
fn format_labeled_line(label: &str, text: &str) -> String {
    format!("{label}{}\n", wrap_text(text, label.len(), label.len()))
}
