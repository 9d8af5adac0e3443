//! Renders a sweep summary as terminal text, ending with the commands that reproduce its failures.

use squall_trace::text::format_time;

use crate::format::{format_count, format_thousands, shell_quote, wrap_text};
use crate::plan::SweepPlan;
use crate::recovery::RecoveryStats;
use crate::summary::{SweepSummary, SweepVerdict};
use crate::tables::{self, CoverageRow};

/// The maximum number of reproduction commands to print.
const MAX_COMMANDS: usize = 10;

/// Maximum number of unreached coverage points to name.
const MAX_UNREACHED: usize = 5;

/// The column where text starts after a status label.
const TEXT_COLUMN: usize = 10;

/// Builds the shell command that runs one seed of a scenario with the given overrides.
#[must_use]
pub fn format_run_command(
    program: &str,
    scenario: &str,
    seed: u64,
    set: &[(String, String)],
) -> String {
    let mut command = format!("{program} run {} --seed {seed}", shell_quote(scenario));
    for (key, value) in set {
        let (flag, text) = match key.as_str() {
            "inject-bug" | "sut" => (key.as_str(), value.clone()),
            _ => ("set", format!("{key}={value}")),
        };
        command.push_str(&format!(" --{flag} {}", shell_quote(&text)));
    }
    command
}

/// Builds the shell command that reproduces one run of a plan.
#[must_use]
pub fn format_reproduce_command(plan: &SweepPlan, scenario: &str, seed: u64) -> String {
    let planned = plan.scenarios.iter().find(|planned| planned.name == scenario);
    let argument = planned.map_or(scenario, |planned| &planned.argument);
    format_run_command(&plan.program, argument, seed, &plan.set)
}

/// Renders the summary as plain text, wrapped to 80 columns.
#[must_use]
pub fn render_summary(summary: &SweepSummary) -> String {
    let runs = format!(
        "{} of {}: {} passed, {} failed{}, {} unknown; {} rerun to check determinism{}",
        format_thousands(summary.run),
        format_count(summary.planned, "run", "runs"),
        format_thousands(summary.pass),
        format_thousands(summary.fail),
        expected_suffix(summary),
        format_thousands(summary.unknown),
        format_thousands(summary.repeated),
        match summary.differed {
            0 if summary.repeated == 0 => String::new(),
            0 => ", all identical".to_owned(),
            differed => format!(", {} DIFFERED", format_thousands(differed)),
        },
    );
    let mut text = format!("   sweep  {}\n", wrap_text(&runs, TEXT_COLUMN, TEXT_COLUMN));
    write_canary(&mut text, summary);
    if let Some(stopped) = &summary.stopped {
        write_line(&mut text, " stopped", stopped);
    }
    write_recovery(&mut text, summary);
    write_availability(&mut text, summary);
    write_signatures(&mut text, summary);
    for (_, message) in summary.missed_expected_failures() {
        write_line(&mut text, "! missed", message);
    }
    write_coverage(&mut text, summary);
    write_unexercised(&mut text, summary);
    write_skipped(&mut text, summary);
    for message in summary.scenarios.iter().filter_map(|scenario| scenario.undetected_bug_message())
    {
        write_line(&mut text, "!    bug", &message);
    }
    write_unknowns(&mut text, summary);
    write_nondeterminism(&mut text, summary);
    write_missing(&mut text, summary);
    write_commands(&mut text, summary);
    text
}

/// Formats the number of expected failures as a suffix for the totals, or returns an empty string
/// if there were none.
pub(crate) fn expected_suffix(summary: &SweepSummary) -> String {
    match summary.expected {
        0 => String::new(),
        runs => format!(", {} failed as expected", format_thousands(runs)),
    }
}

/// Appends a wrapped line with an eight-column label.
fn write_line(text: &mut String, label: &str, message: &str) {
    text.push_str(&format!("{label:<8}  {}\n", wrap_text(message, TEXT_COLUMN, TEXT_COLUMN)));
}

fn write_canary(text: &mut String, summary: &SweepSummary) {
    let Some(canary) = &summary.canary else { return };
    let seeds = canary.seeds;
    let (label, message) = match canary.seed {
        Some(seed) => (
            "  canary",
            format!("caught the known bug in {}: {}, seed {seed}", canary.scenario, canary.sig),
        ),
        None => {
            let name = &canary.scenario;
            let what = format!("{name} has a known bug, but passed all {seeds} seeds");
            ("! canary", format!("{what}, so the sweep's passing results can't be trusted"))
        }
    };
    write_line(text, label, &message);
}

fn write_recovery(text: &mut String, summary: &SweepSummary) {
    if let Some(all) = RecoveryStats::from_summary(summary) {
        let (p50, p99, max) = (format_time(all.p50), format_time(all.p99), format_time(all.max));
        let count = format_count(all.count, "recovery", "recoveries");
        text.push_str(&format!("recovery  p50 {p50}  p99 {p99}  max {max}  ({count})\n"));
    }
    for scenario in &summary.scenarios {
        for message in &scenario.unchecked {
            write_line(text, "! bounds", &format!("{}: {message}", scenario.name));
        }
        for message in &scenario.slow {
            write_line(text, "!   slow", &format!("{}: {message}", scenario.name));
        }
        if let (Some(slowest), Some(rerun)) = (scenario.slowest, &scenario.rerun) {
            write_line(text, "", &format!("the slowest recovery took {}:", format_time(slowest.t)));
            text.push_str(&format!("          {rerun}\n"));
        }
    }
}

fn write_availability(text: &mut String, summary: &SweepSummary) {
    for (line, message) in crate::tables::availability(summary).iter().enumerate() {
        write_line(text, if line == 0 { "  outage" } else { "" }, message);
    }
}

fn write_signatures(text: &mut String, summary: &SweepSummary) {
    if summary.signatures.is_empty() {
        return;
    }
    let count = summary.failures().count();
    let noun = if count == 1 { "signature" } else { "signatures" };
    let expected = match summary.signatures.len() - count {
        0 => String::new(),
        expected => format!(", {expected} expected"),
    };
    text.push_str(&format!("\n  {count} failure {noun}{expected}\n"));
    for signature in &summary.signatures {
        let scenarios: Vec<&str> = signature.scenarios.keys().map(String::as_str).collect();
        let expected = if signature.expected { " (expected)" } else { "" };
        let of = format!("{}{expected}", scenarios.join(", "));
        let seeds = format_count(signature.seeds, "seed ", "seeds");
        let width = 45_usize.saturating_sub(signature.sig.len());
        text.push_str(&format!(
            "    {} {seeds:>width$}  {}\n",
            signature.sig,
            wrap_text(&of, 52, 52)
        ));
        let earliest = signature.t.map_or(String::new(), |t| {
            format!(", earliest at {} in seed {}", format_time(t), signature.earliest.seed)
        });
        text.push_str(&format!("      first in seed {}{earliest}\n", signature.first.seed));
    }
}

/// Appends the coverage table. It lists required and application-defined coverage points, with
/// missed requirements last. Other points are only counted.
fn write_coverage(text: &mut String, summary: &SweepSummary) {
    let rows = tables::coverage_rows(summary);
    let (required, others): (Vec<CoverageRow>, Vec<CoverageRow>) =
        rows.into_iter().partition(|row| !row.required_by.is_empty() || row.name.contains('/'));
    let reached = others.iter().filter(|row| row.seeds > 0).count();
    if summary.run == 0 || required.is_empty() && reached == 0 {
        return;
    }
    let head = "coverage points (seeds / hits)";
    let (head, rest) = match required.is_empty() {
        true => ("coverage points".to_owned(), ""),
        false => (format!("{head:<54}  required by"), "others: "),
    };
    text.push_str(&format!("\n  {head}\n"));
    let (missing, there): (Vec<&CoverageRow>, Vec<&CoverageRow>) =
        required.iter().partition(|row| !row.missing_in.is_empty());
    for row in there.into_iter().chain(missing) {
        let counts = format!("{} / {:>9}", format_thousands(row.seeds), format_thousands(row.hits));
        let by = tables::format_required_by(summary, row);
        let mark = if row.missing_in.is_empty() { ' ' } else { '!' };
        let by = wrap_text(&by, 58, 58);
        let width = 51_usize.saturating_sub(row.name.len());
        let line = format!("  {mark} {} {counts:>width$}  {by}", row.name);
        text.push_str(&format!("{}\n", line.trim_end()));
        if row.seeds == 0 && row.required_by.is_empty() {
            text.push_str("      not reached\n");
        }
        if !row.missing_in.is_empty() {
            let missing = format!("NOT REACHED in {}", row.missing_in.join(", "));
            text.push_str(&format!("      {}\n", wrap_text(&missing, 6, 6)));
        }
    }
    if required.iter().any(|row| !row.missing_in.is_empty()) {
        text.push_str("    hint: run more seeds, or pass `--no-require-coverage`\n");
    }
    let never: Vec<&str> = others
        .iter()
        .filter(|row| row.seeds == 0 && row.needs.is_none())
        .map(|row| &*row.name)
        .collect();
    let unreachable = others.len() - reached - never.len();
    text.push_str(&format!(
        "    {rest}{reached} reached, {unreachable} unreachable in this sweep\n"
    ));
    if !never.is_empty() {
        let names = never.iter().take(MAX_UNREACHED).copied().collect::<Vec<_>>().join(", ");
        let more = never.len().saturating_sub(MAX_UNREACHED);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let names = wrap_text(&format!("{names}{more}"), 19, 19);
        text.push_str(&format!("    never reached: {names}\n"));
    }
    for growth in tables::coverage_growth_messages(summary) {
        text.push_str(&format!("    {}\n", wrap_text(&format!("growth: {growth}"), 4, 12)));
    }
}

/// Appends the checks that no run exercised.
fn write_unexercised(text: &mut String, summary: &SweepSummary) {
    let (unexpected, exempted) = tables::unexercised_check_lists(summary);
    if !unexpected.is_empty() {
        text.push_str(&format!(
            "\n  not exercised: {}\n",
            wrap_text(&unexpected.join(", "), 17, 17)
        ));
    }
    for (check, reason) in exempted {
        let message = format!("exempt: {check}: {reason}");
        text.push_str(&format!("  {}\n", wrap_text(&message, 2, 4)));
    }
}

/// Appends the faults and operations that were skipped because the system doesn't support them, and
/// the kinds of fault that never had an effect.
fn write_skipped(text: &mut String, summary: &SweepSummary) {
    for (position, message) in tables::skipped_reasons(summary).iter().enumerate() {
        let head = if position == 0 { "\n" } else { "" };
        text.push_str(&format!("{head}   skipped: {}\n", wrap_text(message, 12, 12)));
    }
    for scenario in &summary.scenarios {
        if let Some(message) = scenario.ineffective_faults_message() {
            text.push('\n');
            write_line(
                text,
                if scenario.skipped_every_fault() { "! faults" } else { "  faults" },
                &message,
            );
        }
    }
}

fn write_unknowns(text: &mut String, summary: &SweepSummary) {
    for unknown in &summary.unknowns {
        text.push('\n');
        write_line(
            text,
            " unknown",
            &format!("{}: {}", format_thousands(unknown.seeds), unknown.reason),
        );
        text.push_str(&format!("          {}\n", unknown.reproduce));
    }
}

fn write_nondeterminism(text: &mut String, summary: &SweepSummary) {
    for found in &summary.nondeterminism {
        let (scenario, seed) = (&found.run.scenario, found.run.seed);
        text.push_str(&format!("\n  NONDET  {scenario} seed {seed}: {}\n", found.message));
        if let Some(diverged) = &found.diverged {
            let line = |line: &Option<String>| line.clone().unwrap_or("(end of trace)".into());
            let at = format_time(diverged.t);
            text.push_str(&format!("          diverged at event {} (sim {at})\n", diverged.seq));
            text.push_str(&format!("          first   {}\n", line(&diverged.first)));
            text.push_str(&format!("          second  {}\n", line(&diverged.second)));
        }
    }
}

fn write_missing(text: &mut String, summary: &SweepSummary) {
    let chunks = &summary.chunks;
    let Some(resume) = &chunks.resume else { return };
    let rows: Vec<String> = chunks
        .missing
        .iter()
        .map(|(first, last)| match first == last {
            true => format!("{first}"),
            false => format!("{first}-{last}"),
        })
        .collect();
    let missing = chunks.planned - chunks.found;
    text.push_str(&format!(
        "\n missing  {missing} of {} chunks: {}\n",
        chunks.planned,
        rows.join(" ")
    ));
    text.push_str(&format!("  resume  {resume}\n"));
}

fn write_commands(text: &mut String, summary: &SweepSummary) {
    for (position, command) in reproduce_lines(summary).into_iter().enumerate() {
        let head = if position == 0 { "\n  reproduce" } else { "           " };
        text.push_str(&format!("{head}  {command}\n"));
    }
}

/// Returns a command line that reproduces each unexpected failure signature and each
/// nondeterministic run.
pub(crate) fn reproduce_lines(summary: &SweepSummary) -> Vec<&str> {
    let bad = matches!(summary.conclusion, SweepVerdict::Nondeterminism | SweepVerdict::Failure);
    if !bad {
        return Vec::new();
    }
    let signatures = summary.failures().map(|signature| &signature.reproduce);
    let others = summary.nondeterminism.iter().map(|found| &found.reproduce);
    signatures.chain(others).take(MAX_COMMANDS).map(String::as_str).collect()
}
