//! Replays a case and compares the verdict with the expected one.

use std::path::Path;

use serde_json::json;
use squall_scenario::{Case, CaseExpect};
use squall_testbed::RunReport;
use squall_trace::Verdict;

use super::{ReplayArgs, report_json};
use crate::cli::case::{self, CaseOutcome};
use crate::cli::exit;
use crate::cli::output::{self, Color, CommandError, Format, Style};

/// Runs a case and prints the result. A failure produces exit code 100 even if the case expects it.
pub(super) fn replay(args: &ReplayArgs, path: &Path, color: Color) -> Result<u8, CommandError> {
    let case = case::load(path, &[], color)?;
    args.announce(&case.scenario.name, case.seed, &case.title, color);
    let (outcome, report) = case::run(&case)?;
    let code = match (outcome, &report.verdict) {
        (CaseOutcome::AsExpected, Verdict::Fail(_)) => exit::FAIL,
        _ => outcome.exit_code(),
    };
    output::print_result(&match args.output.result.format {
        Format::Human => render_text(&case, outcome, &report, color.on_stdout()),
        Format::Json => json_line(&case, (code, outcome), &report, path),
    })?;
    Ok(code)
}

fn render_text(case: &Case, outcome: CaseOutcome, report: &RunReport, color: bool) -> String {
    let (expect, now) = (case::format_expectation(&case.expect), case::verdict_label(report));
    let moved = case::hash_change_note(case, report);
    let hash = squall_trace::format_hash(report.hash);
    let same = match (&case.recorded, moved.is_empty()) {
        (Some(_), true) => format!("same hash {hash}"),
        _ => format!("hash {hash}{moved}"),
    };
    let (word, style, text) = match (outcome, &case.expect) {
        (CaseOutcome::AsExpected, CaseExpect::Pass { .. }) => {
            ("PASS", Style::Success, format!("as expected, {same}"))
        }
        (CaseOutcome::AsExpected, CaseExpect::Fail { signature }) => {
            ("FAIL", Style::Failure, format!("{signature}  as expected, {same}"))
        }
        (CaseOutcome::NotReproduced, _) => {
            let text =
                format!("does not reproduce: expected {expect}, but the verdict is now {now}");
            ("GONE", Style::Warning, format!("{text}\n          {same}"))
        }
        (CaseOutcome::Failed, _) => {
            ("FAIL", Style::Failure, format!("{now}  expected pass, {same}"))
        }
        (CaseOutcome::Unknown, _) => {
            ("UNKNOWN", Style::Warning, format!("expected {expect}, {same}"))
        }
        (CaseOutcome::Nondeterministic, _) => {
            let text = format!("a fresh process produced different events; expected {expect}");
            ("NONDET", Style::Failure, text)
        }
    };
    format!("{}  {text}\n", output::label(word, style, color))
}

fn json_line(
    case: &Case,
    (code, outcome): (u8, CaseOutcome),
    report: &RunReport,
    path: &Path,
) -> String {
    let recorded = case.recorded.as_ref();
    let line = json!({
        "type": "replay",
        "v": "1.0",
        "squall": crate::VERSION,
        "case": path.display().to_string(),
        "scenario": case.scenario.name,
        "seed": case.seed,
        "exit": code,
        "outcome": outcome.name(),
        "expect": { "verdict": case.expect.name(), "sig": case.expect.signature() },
        "recorded": recorded.map(|r| json!({ "hash": r.hash, "events": r.events })),
        "now": report_json(report),
    });
    format!("{line}\n")
}
