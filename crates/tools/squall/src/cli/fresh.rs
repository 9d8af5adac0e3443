//! The same plan in a fresh process: with another heap, another order of everything that has no
//! order. What differs there is non-determinism.
//!
//! The child is this program again (`squall __hash`). It reads the header of a trace on stdin,
//! which has all that a run depends on, and answers with a hash or with the lines of the events.
//! Its stdin stays open for as long as the answer is wanted: the child does not outlive us.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Stdio};

use serde::{Deserialize, Serialize};
use squall_scenario::Plan;
use squall_system::Nanos;
use squall_trace::{Header, Verdict};

use crate::cli::output::CommandError;
use crate::cli::program;
use crate::cli::record::{self, Difference};
use crate::cli::run::failure_time;
use crate::explanation::run_and_explain;

/// The hash of the run in a fresh process.
pub(crate) fn hash(header: &Header) -> Result<u64, CommandError> {
    let text = answer(start(header, &[])?)?;
    u64::from_str_radix(text.trim(), 16).map_err(unusable)
}

fn answer((child, _lifeline): (Child, ChildStdin)) -> Result<String, CommandError> {
    let output = child.wait_with_output().map_err(unusable)?;
    if !output.status.success() {
        return Err(CommandError::environment(format!(
            "the fresh process ended with {}",
            output.status
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A failure as a fresh process reports it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Rerun {
    /// The hash over all events.
    pub(crate) hash: u64,
    /// When it failed.
    pub(crate) at: Nanos,
    /// The cause of the failure, split into lines.
    pub(crate) explanation: Vec<String>,
}

impl Rerun {
    /// Runs the plan.
    pub(crate) fn of(plan: &Plan) -> Self {
        let (report, explanation) = run_and_explain(|observer| program::run(plan, observer));
        let at = match &report.verdict {
            Verdict::Fail(violations) => failure_time(&violations[0], report.at),
            Verdict::Pass | Verdict::Unknown(_) => report.at,
        };
        Rerun { hash: report.hash, at, explanation }
    }
}

/// Runs a plan in a fresh process.
pub(crate) fn rerun(header: &Header) -> Result<Rerun, CommandError> {
    let text = answer(start(header, &["--explain"])?)?;
    serde_json::from_str(&text).map_err(unusable)
}

/// Where a run in this process and one in a fresh process differ first, if they do.
pub(crate) fn difference(plan: &Plan, header: &Header) -> Result<Option<Difference>, CommandError> {
    let (mut child, _lifeline) = start(header, &["--trace"])?;
    let stdout = child.stdout.take().expect("stdout is a pipe");
    let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
    let (_, difference) = record::compared(plan, &mut lines, &mut |_| {});
    // It may be in the middle of a line that is not needed.
    drop(lines);
    let _ = child.kill();
    child.wait().map_err(unusable)?;
    Ok(difference)
}

/// Starts the child. It ends when its stdin is closed.
fn start(header: &Header, flags: &[&str]) -> Result<(Child, ChildStdin), CommandError> {
    let mut child = program::again()
        .map_err(unusable)?
        .arg("__hash")
        .args(flags)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(unusable)?;
    let mut line = String::new();
    header.write(&mut line);
    line.push('\n');
    let mut stdin = child.stdin.take().expect("stdin is a pipe");
    stdin.write_all(line.as_bytes()).map_err(unusable)?;
    Ok((child, stdin))
}

fn unusable(error: impl std::fmt::Display) -> CommandError {
    CommandError::environment(format!(
        "cannot verify in a fresh process: {error} (see --no-verify)"
    ))
}
