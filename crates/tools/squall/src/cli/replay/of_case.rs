//! Replays a case and compares the verdict with the expected one.

use std::path::Path;

use serde_json::json;
use squall_scenario::{Case, CaseExpect};
use squall_testbed::Report;
use squall_trace::Verdict;

use super::{ReplayArgs, now};
use crate::cli::case::{self, CaseOutcome};
use crate::cli::exit;
use crate::cli::output::{self, Color, CommandError, Format, Style};

/// Runs a case and prints the result. A failure produces exit code 100 even if the case expects it.
pub(super) fn replay(args: &ReplayArgs, path: &Path, color: Color) -> Result<u8, CommandError> {
    let case = case::load(path, &[], color)?;
    args.announce(&case.scenario.name, case.seed, &case.title, color);
    let (outcome, report) = case::run(&case)?;
    let code = match (outcome, &report.verdict) {
        (CaseOutcome::Held, Verdict::Fail(_)) => exit::FAIL,
        _ => outcome.exit(),
    };
    output::result(&match args.output.result.format {
        Format::Human => human(&case, outcome, &report, color.on_stdout()),
        Format::Json => json_line(&case, (code, outcome), &report, path),
    })?;
    Ok(code)
}

fn human(case: &Case, outcome: CaseOutcome, report: &Report, color: bool) -> String {
    let (expect, now) = (case::expectation(&case.expect), case::ending(report));
    let moved = case::moved(case, report);
    let hash = squall_trace::hash_text(report.hash);
    let same = match (&case.recorded, moved.is_empty()) {
        (Some(_), true) => format!("same hash {hash}"),
        _ => format!("hash {hash}{moved}"),
    };
    let (word, style, text) = match (outcome, &case.expect) {
        (CaseOutcome::Held, CaseExpect::Pass { .. }) => {
            ("PASS", Style::Good, format!("as expected, {same}"))
        }
        (CaseOutcome::Held, CaseExpect::Fail { signature }) => {
            ("FAIL", Style::Bad, format!("{signature}  as expected, {same}"))
        }
        (CaseOutcome::Gone, _) => {
            let text =
                format!("does not reproduce: expected {expect}, but the verdict is now {now}");
            ("GONE", Style::Open, format!("{text}\n          {same}"))
        }
        (CaseOutcome::Failed, _) => ("FAIL", Style::Bad, format!("{now}  expected pass, {same}")),
        (CaseOutcome::Unknown, _) => ("UNKNOWN", Style::Open, format!("expected {expect}, {same}")),
        (CaseOutcome::Differs, _) => {
            let text = format!("a fresh process produced different events; expected {expect}");
            ("NONDET", Style::Bad, text)
        }
    };
    format!("{}  {text}\n", output::label(word, style, color))
}

fn json_line(
    case: &Case,
    (code, outcome): (u8, CaseOutcome),
    report: &Report,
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
        "now": now(report),
    });
    format!("{line}\n")
}
