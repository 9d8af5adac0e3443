//! Reruns in a fresh process, which verify that a run is deterministic.
//!
//! Process-wide state, such as the seeds of hash maps, is the same for all runs in one process, so
//! only another process can reveal a dependency on it. That process is a worker, as in a sweep. It
//! reads a [`Job`] and a trace header from stdin, writes its reply to stdout as JSON Lines, and
//! exits as soon as stdin is closed.

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use squall_simulator::RunReport;
use squall_system::Nanos;
use squall_trace::TraceReader;

use crate::cli::context::Context;
use crate::cli::execution::breakpoint::Breakpoint;
use crate::cli::execution::record::TraceDifference;
use crate::cli::execution::supervisor;
use crate::cli::exit;
use crate::cli::input::find;
use crate::cli::printing::output::{self, CommandError};
use crate::planned_run::PlannedRun;

/// A request to rerun one plan, which determines the reply.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Job {
    /// The run hash.
    Hash,
    /// A [`Rerun`].
    Explain,
    /// Every event.
    Events,
    /// The [`Breakpoint`] for the event with this sequence number, or an error message.
    Locate(u64),
}

/// The outcome of a run in a fresh process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Rerun {
    pub(crate) hash: u64,
    /// The virtual time of the first violation, or of the end of the run.
    pub(crate) at: Nanos,
    pub(crate) explanation: Vec<String>,
    /// The signature and message of each violation.
    pub(crate) violations: Vec<(String, String)>,
}

/// Returns the signature and message of each violation.
pub(crate) fn violations(report: &RunReport) -> Vec<(String, String)> {
    report
        .verdict
        .violations()
        .iter()
        .map(|found| (found.signature(), found.message.clone()))
        .collect()
}

/// Returns the virtual time of the first violation, or of the end of the run if that is unknown.
pub(crate) fn failure_time(report: &RunReport) -> Nanos {
    let first = report.verdict.violations().first();
    first.map(|found| found.at).filter(|at| *at > 0).unwrap_or(report.end_time)
}

/// Performs `job` in this process, for the plan whose trace header is on stdin.
pub(crate) fn serve(job: Job, context: &Context) -> Result<u8, CommandError> {
    let reader = TraceReader::new(BufReader::new(io::stdin())).map_err(CommandError::bad_input)?;
    let run = find::recorded_run(Path::new("stdin"), reader.header(), context)?;
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        std::process::exit(exit::ENVIRONMENT.into());
    });
    let reply = match job {
        Job::Hash => json!(run.report().hash),
        Job::Locate(seq) => json!(Breakpoint::locate(&run, seq)),
        Job::Explain => {
            let (report, explanation) = run.explain();
            let at = failure_time(&report);
            let violations = violations(&report);
            json!(Rerun { hash: report.hash, at, explanation, violations })
        }
        Job::Events => {
            let print = |event: &squall_trace::Event| {
                output::print_raw(&format!("\n{}\n", event.to_json()))
            };
            json!(run.observe(&mut |event| drop(print(event))).hash)
        }
    };
    // The system under test may have printed an incomplete line.
    output::print_raw(&format!("\n{reply}\n"))?;
    Ok(exit::PASS)
}

/// Starts a worker for `job`, passes the lines of its output to `read`, and then stops it.
fn with_worker<T>(
    job: Job,
    run: &PlannedRun,
    read: impl FnOnce(&mut dyn Iterator<Item = String>) -> T,
) -> io::Result<(T, std::process::ExitStatus)> {
    let mut command = supervisor::new_process()?;
    let mut child = command.arg("__worker").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut request = format!("{}\n", json!(job));
    run.header().write_json(&mut request);
    writeln!(child.stdin.as_mut().expect("stdin was piped"), "{request}")?;
    let lines = BufReader::new(child.stdout.take().expect("stdout was piped")).split(b'\n');
    let result =
        read(&mut lines.map_while(Result::ok).map(|line| String::from_utf8_lossy(&line).into()));
    // Waiting closes stdin.
    Ok((result, child.wait()?))
}

/// Performs `job` in a fresh process and returns the reply.
pub(crate) fn ask_child<T: DeserializeOwned>(
    run: &PlannedRun,
    job: Job,
) -> Result<T, CommandError> {
    let (reply, status) = with_worker(job, run, |lines| lines.last()).map_err(child_error)?;
    let failed = |_| child_error(format!("the child process failed with {status}"));
    serde_json::from_str(&reply.unwrap_or_default()).map_err(failed)
}

/// Returns the hash of the run in a fresh process.
pub(crate) fn hash_in_child(run: &PlannedRun) -> Result<u64, CommandError> {
    ask_child(run, Job::Hash)
}

/// Simulates `run` both here and in a fresh process, and returns the first difference.
pub(crate) fn first_difference_from_child(
    run: &PlannedRun,
) -> Result<Option<TraceDifference>, CommandError> {
    let compared = with_worker(Job::Events, run, |lines| {
        run.compare(&mut lines.filter_map(|line| squall_trace::parse_line(&line).ok()?)).1
    });
    Ok(compared.map_err(child_error)?.0.map(TraceDifference::from))
}

fn child_error(error: impl std::fmt::Display) -> CommandError {
    CommandError::environment(format!(
        "cannot verify the run in a fresh process: {error}; pass --no-verify to skip this \
             step"
    ))
}
