//! The `squall corpus verify` command.
//!
//! A case is accepted if its verdict is the expected one, even if its events have changed, so cases
//! survive changes to the system under test. A golden trace is accepted only if every event is
//! identical.

use std::path::Path;
use std::time::Instant;

use clap::Args as ClapArgs;
use serde_json::json;

use super::{Entry, entries};
use crate::cli::args::FormatArgs;
use crate::cli::case::{self, CaseOutcome};
use crate::cli::output::{self, Color, CommandError, Format, Style};
use crate::cli::{exit, program, progress, replay, words};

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
    now: String,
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
        return Err(CommandError { code: exit::NOTHING, message });
    }
    let mut outcomes = Vec::new();
    for (done, entry) in entries.iter().enumerate() {
        progress::VERIFIED.note(done as u64, entries.len() as u64);
        let verified = match entry {
            Entry::Case(path) => of_case(path, color)?,
            Entry::Trace(path) => of_trace(path)?,
        };
        outcomes.push(verified.outcome);
        let text = match args.result.format {
            Format::Human if args.quiet && verified.outcome == CaseOutcome::Held => continue,
            Format::Human => human(&verified, color.on_stdout()),
            Format::Json => json_line(&verified),
        };
        output::result(&text)?;
    }
    let code = worst(&outcomes);
    let held = outcomes.iter().filter(|outcome| **outcome == CaseOutcome::Held).count();
    let text = match args.result.format {
        Format::Human => format!(
            "{}  {held} of {} verified in {}\n",
            output::label("corpus", Style::Plain, color.on_stdout()),
            words::count(outcomes.len() as u64, "file", "files"),
            words::wall(started.elapsed()),
        ),
        Format::Json => {
            let line = json!({ "type": "corpus_end", "files": outcomes.len(), "held": held, "exit": code });
            format!("{line}\n")
        }
    };
    output::result(&text)?;
    Ok(code)
}

fn of_case(path: &Path, color: Color) -> Result<VerifiedFile, CommandError> {
    let case = case::load(path, &[], color)?;
    let (outcome, report) = case::run(&case)?;
    Ok(VerifiedFile {
        path: path.display().to_string(),
        expect: case::expectation(&case.expect),
        outcome,
        now: case::ending(&report),
        note: case::moved(&case, &report),
    })
}

fn of_trace(path: &Path) -> Result<VerifiedFile, CommandError> {
    let (code, now) = replay::again(path)?;
    let outcome = match code {
        exit::GONE => CaseOutcome::Gone,
        exit::NONDETERMINISM => CaseOutcome::Differs,
        _ => CaseOutcome::Held,
    };
    let expect = "the recorded events".to_owned();
    Ok(VerifiedFile { path: path.display().to_string(), expect, outcome, now, note: String::new() })
}

/// Returns the exit code of the most severe outcome.
fn worst(outcomes: &[CaseOutcome]) -> u8 {
    let order = [
        CaseOutcome::Differs,
        CaseOutcome::Failed,
        CaseOutcome::Gone,
        CaseOutcome::Unknown,
        CaseOutcome::Held,
    ];
    let worst = order.into_iter().find(|outcome| outcomes.contains(outcome));
    worst.map_or(exit::PASS, CaseOutcome::exit)
}

fn human(verified: &VerifiedFile, color: bool) -> String {
    let VerifiedFile { path, expect, outcome, now, note } = verified;
    let (label, style, what) = match outcome {
        CaseOutcome::Held => ("held", Style::Good, format!("{expect}{note}")),
        CaseOutcome::Gone => ("GONE", Style::Open, format!("expected {expect}, got {now}{note}")),
        CaseOutcome::Failed => ("FAIL", Style::Bad, format!("expected {expect}, got {now}{note}")),
        CaseOutcome::Unknown => {
            ("UNKNOWN", Style::Open, format!("expected {expect}, but the run was inconclusive"))
        }
        CaseOutcome::Differs => {
            ("NONDET", Style::Bad, format!("expected {expect}, but the events differ between runs"))
        }
    };
    let mut text = format!("{}  {path}  {what}\n", output::label(label, style, color));
    if *outcome != CaseOutcome::Held {
        let command = program::command();
        text.push_str(&format!("          {command} replay {}\n", words::quoted(path)));
    }
    text
}

fn json_line(verified: &VerifiedFile) -> String {
    let line = json!({
        "type": "verified",
        "path": verified.path,
        "expect": verified.expect,
        "now": verified.now,
        "outcome": verified.outcome.name(),
    });
    format!("{line}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_outcome_counts() {
        use CaseOutcome::{Differs, Failed, Gone, Held, Unknown};
        assert_eq!(worst(&[Held, Gone, Unknown]), exit::GONE);
        assert_eq!(worst(&[Gone, Failed, Held]), exit::FAIL);
        assert_eq!(worst(&[Failed, Differs]), exit::NONDETERMINISM);
        assert_eq!(worst(&[Held, Unknown]), exit::UNKNOWN);
        assert_eq!(worst(&[Held]), exit::PASS);
    }
}
