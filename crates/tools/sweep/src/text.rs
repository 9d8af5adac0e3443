//! Renders a sweep summary as terminal text, ending with its verdict.

use crate::caveats::{self, render_caveats, render_excuses};
use squall_trace::text::shell_quote;

use crate::format::{TEXT_COLUMN, format_count, format_thousands, wrap_text};
use crate::plan::SweepPlan;
use crate::problems::{Problem, problems};
use crate::summary::SweepSummary;
use crate::tables::{self, CoverageRow};

/// The number of lines that problems may take without `--verbose`. The first one is always shown.
const MAX_PROBLEM_LINES: usize = 12;

/// The sentence that introduces the entries for the list of known failures.
pub(crate) const ENTRY_HINT: &str =
    "To tolerate a failure, add its entry to your --known-failures file:";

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

/// Builds the shell command that reproduces one run of a plan.
#[must_use]
pub fn format_reproduce_command(plan: &SweepPlan, scenario: &str, seed: u64) -> String {
    let planned = plan.scenarios.iter().find(|planned| planned.name == scenario);
    let argument = planned.map_or(scenario, |planned| &planned.argument);
    format_run_command(&plan.program, argument, seed, &plan.set)
        + &format_known_failures_flag(plan.known_failures.as_deref())
}

/// Returns the arguments to append to a command so that it uses the list of known failures at `path`.
#[must_use]
pub fn format_known_failures_flag(path: Option<&str>) -> String {
    path.map_or(String::new(), |path| format!(" --known-failures {}", shell_quote(path)))
}

/// Renders the summary as plain text, wrapped to 80 columns. The last line has the verdict, for
/// which the caller provides the `label`. Statistics are only included if `is_verbose` is set.
///
/// `commands` are the suggested commands for examining the first problem, if its trace has been saved.
#[must_use]
pub fn render_summary(
    summary: &SweepSummary,
    label: &str,
    commands: &[String],
    is_verbose: bool,
) -> String {
    let mut text = String::new();
    if is_verbose {
        for (name, value) in tables::statistics(summary) {
            text += &format!("{name:>8}  {}\n", wrap_text(&value, TEXT_COLUMN, TEXT_COLUMN));
        }
        text += &format_coverage(summary);
    }

    let mut problems = problems(summary);
    if let Some(first) = problems.first_mut().filter(|first| first.is_failure) {
        first.lines.extend_from_slice(commands);
    }
    text += &format_problems(&problems, is_verbose);
    if !text.is_empty() {
        text.push('\n');
    }

    text += &caveats::render_health(&crate::health::describe(summary, is_verbose));
    let known = caveats::known_failures_of_sweep(summary);
    if !known.is_empty() {
        text += &format!("   known  {}\n", wrap_text(&known.join(", "), TEXT_COLUMN, TEXT_COLUMN));
    }
    text += &render_excuses(&caveats::excuses_of_sweep(summary));

    // These notes say what a pass is worth, so they are never shortened.
    text += &render_caveats(&caveats::of_server(summary), true);
    let untested = caveats::Caveat::list("never happened", &summary.never_happened);
    text += &render_caveats(untested.as_slice(), true);
    text += &render_caveats(&caveats::of_sweep(summary, is_verbose), is_verbose);
    text + &format!("{label}  {}\n", wrap_text(&format_totals(summary), TEXT_COLUMN, TEXT_COLUMN))
}

/// Formats the number of runs with each verdict.
pub(crate) fn format_totals(summary: &SweepSummary) -> String {
    let expected = match summary.expected {
        0 => String::new(),
        runs => format!(", {} failed as expected", format_thousands(runs)),
    };
    format!(
        "{} of {}: {} passed, {} failed{expected}, {} unknown",
        format_thousands(summary.run),
        format_count(summary.planned, "run", "runs"),
        format_thousands(summary.pass),
        format_thousands(summary.fail),
        format_thousands(summary.unknown),
    )
}

/// Formats as many problems as fit. Verbose output adds their entries for the list of known failures.
fn format_problems(problems: &[Problem], is_verbose: bool) -> String {
    let mut text = String::new();
    let mut shown = 0;
    for problem in problems {
        let title = wrap_text(&problem.title, 2, 4);
        let mut block = format!("\n  {title}\n    {}\n", wrap_text(&problem.message, 4, 4));
        block.extend(problem.lines.iter().map(|line| format!("    {line}\n")));

        let lines = text.lines().count() + block.lines().count();
        if shown > 0 && !is_verbose && lines > MAX_PROBLEM_LINES {
            break;
        }
        text += &block;
        shown += 1;
    }

    if shown < problems.len() {
        let more = format_count((problems.len() - shown) as u64, "more problem", "more problems");
        text += &format!("\n  -v and the HTML report list {more}\n");
    }

    let entries = problems[..shown].iter().flat_map(|problem| &problem.entry);
    let entries: String = entries.map(|line| format!("    {line}\n")).collect();
    if !entries.is_empty() && is_verbose {
        text += &format!("\n  {ENTRY_HINT}\n{entries}");
    } else if !entries.is_empty() {
        text +=
            "\n  To tolerate a failure, copy its --known-failures entry from -v or the report.\n";
    }
    text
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
