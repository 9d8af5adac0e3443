//! The wording with which the commands report a case, and the commands that they suggest next.

use std::path::Path;

use squall::Sut;
use squall::internal::guard::{self, Budget};
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::case_recording;
use squall::internal::verification::{CaseResult, FailedSeed, Outcome, OwnBug};
use squall_scenario::Case;
use squall_simulator::RunReport;
use squall_sweep::RunRecord;
use squall_sweep::format::TEXT_COLUMN;
use squall_sweep::text::SYMPTOM_HINT;

use super::DIVERGED_TRACE;
use crate::printing::{format, invocation};

/// Returns a warning if the new case at `path` is likely to be untested with the default budget. Any
/// further line of it is indented.
pub(crate) fn warn_if_too_rare(case: &Case, run: &PlannedRun, path: &Path) -> Option<String> {
    let rate = case.failure_rate.as_ref()?;
    let events = guard::format_event_count(Budget::new(run, None).needed_for(rate)?);
    if guard::is_usable(rate) {
        return Some(format!(
            "this bug is so rare that the case may be UNTESTED, unless you verify it with \
             --max-events {events}"
        ));
    }
    Some(format!(
        "too few other seeds have failed, so the case will be UNTESTED once its own seed passes. While \
         the bug is present, measure for longer, and then verify with the same limit:\n          \
         {} corpus add {} --max-events {events}",
        invocation::command_name(),
        format::quote_path(path),
    ))
}

/// Returns the lines that say why a case is [untested](squall_trace::TestVerdict::Untested).
pub(crate) fn describe_untested(case: &Case, result: &CaseResult) -> String {
    let headline = result.headline.clone().unwrap_or_default();
    if result.outcome != Outcome::TooFewSeeds {
        return headline;
    }

    let needed = case.failure_rate.as_ref().and_then(guard::needed_events);
    let limit = match needed.map(guard::format_event_count) {
        Some(events) => format!("--max-events {events} or more"),
        None => "a larger --max-events".to_owned(),
    };
    let remedy = match &case.failure_rate {
        Some(rate) if guard::is_usable(rate) => format!("verify it with {limit}"),
        _ if case.scenario.expect.must_fail => {
            format!("if the bug is still open, `corpus add` and then verify the case with {limit}")
        }
        _ => format!("put the bug back, and `corpus add` the case with {limit}"),
    };
    format!("{headline}; {remedy}")
}

/// Returns the command that reproduces the failure of another seed, or else the one that sweeps
/// the origin. `path` is the case's file.
pub(crate) fn next_command(result: &CaseResult, path: &Path) -> Option<String> {
    let program = invocation::command_name();
    let Some(failed) = &result.failed else { return result.sweep_command(&program) };

    // `run` can't select a scenario that is stored inside a case, but `replay` gets to the same seed.
    if failed.is_stored_in_case() {
        return Some(format!("{program} replay {}", format::quote_path(path)));
    }
    let file = path.to_string_lossy();
    let scenario = failed.scenario.as_deref().unwrap_or(&file);
    Some(invocation::reproduce_command(scenario, failed.run.plan.seed, &failed.run.overrides))
}

/// Returns the first line about a case that has [failed](squall_trace::TestVerdict::Fail).
pub(crate) fn describe_failure(result: &CaseResult) -> String {
    match &result.headline {
        Some(headline) => headline.clone(),
        None => format!("expected pass, got {}", verdict_label(result.decisive_report())),
    }
}

/// Returns the lines that say how to inspect or tolerate a different failure than the case's own
/// bug, if there is one. `record` is that of the failed run, which may have a saved `trace`. There
/// is no `case` if a trace is being replayed.
pub(crate) fn advise_on_other_failure(
    case: Option<&Case>,
    result: &CaseResult,
    record: &RunRecord,
    trace: Option<&str>,
) -> Option<Vec<String>> {
    let Outcome::OtherFailure(own_bug) = result.outcome else { return None };
    let command = match trace {
        Some(trace) => format!("{} inspect {trace} --why", invocation::command_name()),
        None => record.reproduce.clone()?,
    };

    let mut lines =
        vec!["To inspect the different failure, run:".to_owned(), format!("  {command}")];

    // An edit or an upgrade of Squall may have given the bug another signature or wording.
    if let Some(case) = case.filter(|_| own_bug != OwnBug::Occurs) {
        let is_replayed = result.failed.as_ref().is_some_and(FailedSeed::is_stored_in_case);
        let source = trace.unwrap_or(if is_replayed { DIVERGED_TRACE } else { "latest" });
        lines.push(
            "If it is this bug under a new name, run that, and replace the case with:".to_owned(),
        );
        let program = invocation::command_name();
        lines.push(format!(
            "  {program} corpus add {source} --expect {}",
            case.scenario.expect.verdict()
        ));

        for violation in result.decisive_report().verdict.violations() {
            let remarks = case.scenario.remarks_on(violation);
            lines.extend(squall_sweep::format_remarks(&remarks, TEXT_COLUMN));
        }
    }

    let entries = record.suggested_entries();
    if !entries.is_empty() {
        lines.push(
            "To tolerate it, add this to the case or to your --known-failures file:".to_owned(),
        );
        lines.extend(entries.iter().map(|line| format!("  {line}")));
    }
    if record.new_violations().any(|violation| violation.sig.is_symptom()) {
        let hint = squall_sweep::format::wrap_text(SYMPTOM_HINT, TEXT_COLUMN, TEXT_COLUMN);
        lines.extend(hint.lines().map(|line| line.trim_start().to_owned()));
    }
    Some(lines)
}

/// Returns the signature of a failed run, and `pass` or `inconclusive` otherwise.
pub(crate) fn verdict_label(report: &RunReport) -> String {
    report.verdict.signature().as_deref().unwrap_or(report.verdict.name()).to_owned()
}

/// Returns a further line of output if the trace hash differs from the one stored in the case, and
/// an empty string otherwise.
pub(crate) fn hash_change_note(case: &Case, sut: &Sut, report: &RunReport) -> String {
    let now = case_recording(sut, report.hash, report.events);
    let cause = match &case.recorded {
        Some(then) if then.system != now.system && then.hash != now.hash => {
            format!("the system changed from {} to {}", then.system, now.system)
        }
        Some(then) if then.hash != now.hash => {
            format!("the trace changed since squall {} recorded it", then.squall)
        }
        _ => return String::new(),
    };
    format!("\n          {cause}")
}
