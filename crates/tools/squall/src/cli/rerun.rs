//! Reruns a plan in a fresh process to detect nondeterminism.
//!
//! A new process has a different heap layout and different hash seeds, so it exposes dependencies
//! that a second run in the same process could miss. The child is this same binary, started as
//! `squall __hash`. It reads a trace header from stdin, which fully determines the run, and prints
//! the trace hash or the events. It exits when its stdin is closed, so it can't outlive the parent.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Stdio};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use squall_scenario::Plan;
use squall_simulator::RunReport;
use squall_system::Nanos;
use squall_trace::{TraceHeader, Verdict, Violation};

use crate::cli::output::CommandError;
use crate::cli::record::TraceDifference;
use crate::cli::{record, registry, supervisor};
use crate::explanation::run_and_explain;

/// Runs the plan described by `header` in a fresh process and returns its trace hash.
pub(crate) fn hash_in_child(header: &TraceHeader) -> Result<u64, CommandError> {
    let text = wait_for_output(spawn_child(header, &[])?)?;
    u64::from_str_radix(text.trim(), 16).map_err(child_error)
}

fn wait_for_output((child, _lifeline): (Child, ChildStdin)) -> Result<String, CommandError> {
    let output = child.wait_with_output().map_err(child_error)?;
    if !output.status.success() {
        return Err(CommandError::environment(format!(
            "the child process failed with {}",
            output.status
        )));
    }
    // The result is the last line. Anything before it was printed by the system under test.
    Ok(String::from_utf8_lossy(&output.stdout).lines().last().unwrap_or_default().to_owned())
}

/// The details of a failure, obtained by rerunning it in a child process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Rerun {
    /// The trace hash.
    pub(crate) hash: u64,
    /// The simulated time of the failure.
    pub(crate) at: Nanos,
    /// The cause of the failure, split into lines.
    pub(crate) explanation: Vec<String>,
    /// The signature and message of each violation.
    pub(crate) violations: Vec<(String, String)>,
}

impl Rerun {
    /// Runs the plan in the current process, and returns its trace hash and the time and cause of
    /// its failure.
    pub(crate) fn run(plan: &Plan) -> Self {
        let (report, explanation) = run_and_explain(|observer| registry::run(plan, observer));
        let at = match &report.verdict {
            Verdict::Fail(violations) => failure_time(&violations[0], report.end_time),
            Verdict::Pass | Verdict::Unknown(_) => report.end_time,
        };
        Rerun { hash: report.hash, at, explanation, violations: violations(&report) }
    }
}

/// Returns the signature and message of each of a run's violations.
pub(crate) fn violations(report: &RunReport) -> Vec<(String, String)> {
    let Verdict::Fail(violations) = &report.verdict else { return Vec::new() };
    violations.iter().map(|found| (found.signature(), found.message.clone())).collect()
}

/// Returns the simulated time at which a violation occurred, or `end` if no time was recorded.
pub(crate) fn failure_time(violation: &Violation, end: Nanos) -> Nanos {
    if violation.at == 0 { end } else { violation.at }
}

/// Runs the plan described by `header` in a fresh process and returns the details of its failure.
pub(crate) fn rerun(header: &TraceHeader) -> Result<Rerun, CommandError> {
    ask_child(header, &["--explain"])
}

/// Runs `squall __hash` with `flags` on the plan described by `header`, and parses its JSON result.
pub(crate) fn ask_child<T: DeserializeOwned>(
    header: &TraceHeader,
    flags: &[&str],
) -> Result<T, CommandError> {
    serde_json::from_str(&wait_for_output(spawn_child(header, flags)?)?).map_err(child_error)
}

/// Runs the plan in both the current process and a child process, and returns the first event that
/// differs, if any.
pub(crate) fn first_difference_from_child(
    plan: &Plan,
    header: &TraceHeader,
) -> Result<Option<TraceDifference>, CommandError> {
    let (mut child, _lifeline) = spawn_child(header, &["--trace"])?;
    let stdout = child.stdout.take().expect("stdout was piped");
    let mut lines = BufReader::new(stdout)
        .lines()
        .map_while(Result::ok)
        // Skip anything that the system under test prints.
        .filter(|line| line.starts_with(r#"{"seq":"#));
    let (_, difference) = record::run_compared(plan, &mut lines);
    // The child may be blocked writing events that are no longer needed.
    drop(lines);
    let _ = child.kill();
    child.wait().map_err(child_error)?;
    Ok(difference)
}

/// Spawns the child and sends it the header. The child exits when the returned stdin is dropped.
fn spawn_child(header: &TraceHeader, flags: &[&str]) -> Result<(Child, ChildStdin), CommandError> {
    let mut child = supervisor::new_process()
        .map_err(child_error)?
        .arg("__hash")
        .args(flags)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(child_error)?;
    let mut line = String::new();
    header.write_json(&mut line);
    line.push('\n');
    let mut stdin = child.stdin.take().expect("stdin was piped");
    stdin.write_all(line.as_bytes()).map_err(child_error)?;
    Ok((child, stdin))
}

fn child_error(error: impl std::fmt::Display) -> CommandError {
    CommandError::environment(format!(
        "cannot verify the run in a fresh process: {error}; pass --no-verify to skip this \
             step"
    ))
}
