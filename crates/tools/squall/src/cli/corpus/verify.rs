//! The `squall corpus verify` command.
//!
//! A case is accepted if its verdict is the expected one, even if its events have changed, so cases
//! survive changes to the system under test. A golden trace is accepted only if every event is
//! identical.

use std::path::Path;
use std::time::Instant;

use clap::Args as ClapArgs;
use serde_json::json;

use super::{CorpusEntry, entries};
use crate::cli::args::FormatArgs;
use crate::cli::case::{self, CaseOutcome};
use crate::cli::output::{self, Color, CommandError, Format, Style};
use crate::cli::{exit, format, program, progress, replay};

/// Arguments of `squall corpus verify`.
#[derive(Debug, ClapArgs)]
pub(crate) struct CorpusVerifyArgs {
    #[command(flatten)]
    pub(crate) result: FormatArgs,
    /// Print only the unexpected results and the summary.
    #[arg(short, long)]
    pub(crate) quiet: bool,
}

/// The result of verifying one corpus file.
struct VerifiedFile {
    path: String,
    /// A description of the expected result.
    expect: String,
    outcome: CaseOutcome,
    /// The actual verdict or signature.
    actual: String,
    /// An optional remark appended to the human-readable line.
    note: String,
}

/// Runs every case, replays every golden trace, and returns the most severe exit code.
pub(crate) fn verify(
    args: &CorpusVerifyArgs,
    directory: &Path,
    color: Color,
) -> Result<u8, CommandError> {
    let started = Instant::now();
    let entries = entries(directory)?;
    if entries.is_empty() {
        let message = format!("error: no cases or traces found in {}", directory.display());
        return Err(CommandError { code: exit::NOTHING_TO_RUN, message });
    }
    let mut outcomes = Vec::new();
    for (done, entry) in entries.iter().enumerate() {
        progress::VERIFIED.set(done as u64, entries.len() as u64);
        let verified = match entry {
            CorpusEntry::Case(path) => verify_case(path, color)?,
            CorpusEntry::Trace(path) => verify_trace(path)?,
        };
        outcomes.push(verified.outcome);
        let text = match args.result.format {
            Format::Human if args.quiet && verified.outcome == CaseOutcome::AsExpected => continue,
            Format::Human => render_text(&verified, color.on_stdout()),
            Format::Json => json_line(&verified),
        };
        output::print_result(&text)?;
    }
    let code = worst_exit_code(&outcomes);
    let held = outcomes.iter().filter(|outcome| **outcome == CaseOutcome::AsExpected).count();
    let text = match args.result.format {
        Format::Human => format!(
            "{}  {held} of {} verified in {}\n",
            output::label("corpus", Style::Plain, color.on_stdout()),
            format::count(outcomes.len() as u64, "file", "files"),
            format::wall_time(started.elapsed()),
        ),
        Format::Json => {
            let line = json!({ "type": "corpus_end", "files": outcomes.len(), "held": held, "exit": code });
            format!("{line}\n")
        }
    };
    output::print_result(&text)?;
    Ok(code)
}

fn verify_case(path: &Path, color: Color) -> Result<VerifiedFile, CommandError> {
    let case = case::load(path, &[], color)?;
    let (outcome, report) = case::run(&case)?;
    Ok(VerifiedFile {
        path: path.display().to_string(),
        expect: case::format_expectation(&case.expect),
        outcome,
        actual: case::verdict_label(&report),
        note: case::hash_change_note(&case, &report),
    })
}

fn verify_trace(path: &Path) -> Result<VerifiedFile, CommandError> {
    let (code, now) = replay::replay_quietly(path)?;
    let outcome = match code {
        exit::NOT_REPRODUCED => CaseOutcome::NotReproduced,
        exit::NONDETERMINISM => CaseOutcome::Nondeterministic,
        _ => CaseOutcome::AsExpected,
    };
    let expect = "the recorded events".to_owned();
    Ok(VerifiedFile {
        path: path.display().to_string(),
        expect,
        outcome,
        actual: now,
        note: String::new(),
    })
}

/// Returns the exit code of the most severe outcome.
fn worst_exit_code(outcomes: &[CaseOutcome]) -> u8 {
    let order = [
        CaseOutcome::Nondeterministic,
        CaseOutcome::Failed,
        CaseOutcome::NotReproduced,
        CaseOutcome::Unknown,
        CaseOutcome::AsExpected,
    ];
    let worst = order.into_iter().find(|outcome| outcomes.contains(outcome));
    worst.map_or(exit::PASS, CaseOutcome::exit_code)
}

fn render_text(verified: &VerifiedFile, color: bool) -> String {
    let VerifiedFile { path, expect, outcome, actual: now, note } = verified;
    let (label, style, what) = match outcome {
        CaseOutcome::AsExpected => ("held", Style::Success, format!("{expect}{note}")),
        CaseOutcome::NotReproduced => {
            ("GONE", Style::Warning, format!("expected {expect}, got {now}{note}"))
        }
        CaseOutcome::Failed => {
            ("FAIL", Style::Failure, format!("expected {expect}, got {now}{note}"))
        }
        CaseOutcome::Unknown => {
            ("UNKNOWN", Style::Warning, format!("expected {expect}, but the run was inconclusive"))
        }
        CaseOutcome::Nondeterministic => (
            "NONDET",
            Style::Failure,
            format!("expected {expect}, but the events differ between runs"),
        ),
    };
    let mut text = format!("{}  {path}  {what}\n", output::label(label, style, color));
    if *outcome != CaseOutcome::AsExpected {
        let command = program::command();
        text.push_str(&format!("          {command} replay {}\n", format::shell_quote(path)));
    }
    text
}

fn json_line(verified: &VerifiedFile) -> String {
    let line = json!({
        "type": "verified",
        "path": verified.path,
        "expect": verified.expect,
        "now": verified.actual,
        "outcome": verified.outcome.name(),
    });
    format!("{line}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_severe_outcome_sets_exit_code() {
        use CaseOutcome::{AsExpected, Failed, Nondeterministic, NotReproduced, Unknown};
        assert_eq!(worst_exit_code(&[AsExpected, NotReproduced, Unknown]), exit::NOT_REPRODUCED);
        assert_eq!(worst_exit_code(&[NotReproduced, Failed, AsExpected]), exit::FAIL);
        assert_eq!(worst_exit_code(&[Failed, Nondeterministic]), exit::NONDETERMINISM);
        assert_eq!(worst_exit_code(&[AsExpected, Unknown]), exit::UNKNOWN);
        assert_eq!(worst_exit_code(&[AsExpected]), exit::PASS);
    }
}
