//! Reruns in a fresh process, which verify that a run is deterministic.
//!
//! Process-wide state, such as the seeds of hash maps, is the same for all runs in one process, so
//! only another process can reveal a dependency on it. That process is a worker, as in a sweep.

use std::convert::Infallible;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording;
use squall_simulator::{RunReport, confirm_setup_error, first_divergence};
use squall_sweep::Divergence;
use squall_sweep::workers::Death;
use squall_sweep::workers::protocol::{Job, Reply, Request};
use squall_sweep::workers::worker::WorkerHandle;

use crate::context::Context;
use crate::execution::breakpoint::Breakpoint;
use crate::execution::record;
use crate::printing::output::CommandError;

/// Performs `job` in this process, which is the worker, and returns the answer. Earlier replies are
/// passed to `send`.
pub(crate) fn perform(job: Job, run: &PlannedRun, send: &dyn Fn(Reply)) -> Value {
    match job {
        Job::Hash => json!(confirm_setup_error(|| run.simulate_once(&mut |_| {})).hash()),
        Job::Locate(seq) => json!(Breakpoint::locate(run, seq)),
        Job::Explain => {
            let (report, explanation) = explain(run);
            json!(record::of_run(run, &report).with_explanation(explanation))
        }
        Job::Events => {
            let result = run.simulate_once(&mut |event| send(Reply::Event(event.to_json())));
            json!(result.hash())
        }
    }
}

/// Simulates `run` in this process, and returns its report with any lines that explain its failure.
pub(crate) fn explain(run: &PlannedRun) -> (RunReport, Vec<String>) {
    let Ok((report, explanation)) = run.clone().run_to_verdict_with(|run| {
        let explained = recording::run_and_explain(|observer| run.simulate_once(observer), &|_| {});
        Ok::<_, Infallible>(explained)
    });
    (report, explanation.lines())
}

fn start_worker(
    run: &PlannedRun,
    job: Job,
    context: &Context,
) -> Result<WorkerHandle, CommandError> {
    let mut worker = WorkerHandle::spawn(context.workers()).map_err(child_error)?;
    let mut header = String::new();
    run.header().write_json(&mut header);
    worker.send(&Request::Rerun { header, job });
    Ok(worker)
}

/// Performs `job` in a fresh process and returns the answer.
pub(crate) fn ask_child<T: DeserializeOwned>(
    run: &PlannedRun,
    job: Job,
    context: &Context,
) -> Result<T, CommandError> {
    let answer = answer_or_death(run, job, context)?;
    answer.map_err(|death| child_error(death.describe(context.hang_limit)))
}

/// Performs `job` in a fresh process, and returns its answer or the way in which it has died. If the
/// host kills the process, the job gets a second attempt.
pub(crate) fn answer_or_death<T: DeserializeOwned>(
    run: &PlannedRun,
    job: Job,
    context: &Context,
) -> Result<Result<T, Death>, CommandError> {
    let mut reply = start_worker(run, job, context)?.receive().map_err(child_error)?;
    if let Err(Death::Killed(_)) = reply {
        reply = start_worker(run, job, context)?.receive().map_err(child_error)?;
    }

    match reply {
        Ok(Reply::Answer(answer)) => serde_json::from_value(answer).map(Ok).map_err(child_error),
        Ok(_) => Err(child_error("the worker sent an invalid reply")),
        Err(death) => Ok(Err(death)),
    }
}

/// Returns the hash of one simulation of `run` in a fresh process.
pub(crate) fn hash_in_child(run: &PlannedRun, context: &Context) -> Result<u64, CommandError> {
    ask_child(run, Job::Hash, context)
}

/// Simulates `run` both here and in a fresh process, and returns the first difference.
pub(crate) fn first_difference_from_child(
    run: &PlannedRun,
    context: &Context,
) -> Result<Option<Divergence>, CommandError> {
    let mut worker = start_worker(run, Job::Events, context)?;
    let events = std::iter::from_fn(|| match worker.receive() {
        Ok(Ok(Reply::Event(line))) => squall_trace::parse_line(&line).ok()?,
        _ => None,
    });
    let (_, divergence) =
        first_divergence(&mut events.fuse(), |observer| run.simulate_once(observer));
    Ok(divergence.map(record::divergence))
}

fn child_error(error: impl std::fmt::Display) -> CommandError {
    CommandError::environment(format!(
        "cannot verify the run in a fresh process: {error}; pass --no-verify to skip this \
             step"
    ))
}
