//! Reruns a plan in a fresh process to detect nondeterminism.
//!
//! A new process has a different heap layout and different hash seeds, so it exposes dependencies
//! that a second run in the same process could miss. The child is this same binary, started as
//! `squall __hash`. It reads a trace header from stdin, which fully determines the run, and prints
//! the trace hash or the events. It exits when its stdin is closed, so it can't outlive the parent.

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

/// Runs the plan described by `header` in a fresh process and returns its trace hash.
pub(crate) fn hash(header: &Header) -> Result<u64, CommandError> {
    let text = answer(start(header, &[])?)?;
    u64::from_str_radix(text.trim(), 16).map_err(unusable)
}

fn answer((child, _lifeline): (Child, ChildStdin)) -> Result<String, CommandError> {
    let output = child.wait_with_output().map_err(unusable)?;
    if !output.status.success() {
        return Err(CommandError::environment(format!(
            "the child process failed with {}",
            output.status
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The details of a failure, as reported by a fresh process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Rerun {
    /// The trace hash.
    pub(crate) hash: u64,
    /// The simulated time of the failure.
    pub(crate) at: Nanos,
    /// The cause of the failure, split into lines.
    pub(crate) explanation: Vec<String>,
}

impl Rerun {
    /// Runs the plan in the current process and collects the details.
    pub(crate) fn of(plan: &Plan) -> Self {
        let (report, explanation) = run_and_explain(|observer| program::run(plan, observer));
        let at = match &report.verdict {
            Verdict::Fail(violations) => failure_time(&violations[0], report.at),
            Verdict::Pass | Verdict::Unknown(_) => report.at,
        };
        Rerun { hash: report.hash, at, explanation }
    }
}

/// Runs the plan described by `header` in a fresh process and returns the details of its failure.
pub(crate) fn rerun(header: &Header) -> Result<Rerun, CommandError> {
    let text = answer(start(header, &["--explain"])?)?;
    serde_json::from_str(&text).map_err(unusable)
}

/// Runs the plan both here and in a fresh process, and returns the first event that differs, if
/// any.
pub(crate) fn difference(plan: &Plan, header: &Header) -> Result<Option<Difference>, CommandError> {
    let (mut child, _lifeline) = start(header, &["--trace"])?;
    let stdout = child.stdout.take().expect("stdout was piped");
    let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
    let (_, difference) = record::compared(plan, &mut lines, &mut |_| {});
    // The child may be blocked writing events that are no longer needed.
    drop(lines);
    let _ = child.kill();
    child.wait().map_err(unusable)?;
    Ok(difference)
}

/// Spawns the child and sends it the header. The child exits when the returned stdin is dropped.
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
    let mut stdin = child.stdin.take().expect("stdin was piped");
    stdin.write_all(line.as_bytes()).map_err(unusable)?;
    Ok((child, stdin))
}

fn unusable(error: impl std::fmt::Display) -> CommandError {
    CommandError::environment(format!(
        "cannot verify the run in a fresh process: {error}; pass --no-verify to skip this \
             step"
    ))
}
