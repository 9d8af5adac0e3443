//! Reruns the seeds of a chunk whose worker died, each in its own process, to find the responsible
//! seed.
//!
//! A seed that crashes its process twice, with an abort or a segmentation fault for example, is
//! reported as `sut/aborted`. A seed that succeeds on either attempt gets its normal result.
//!
//! A process that is killed from outside proves nothing about the seed. If that happens on the
//! final attempt, the run is inconclusive.

use squall_scenario::Judge;
use squall_trace::{Signature, UnknownCause, Verdict, Violation};
use std::io;

use crate::record::RunTotals;
use crate::workers::crash_record::CrashRecord;
use crate::workers::protocol::SeedsRequest;
use crate::workers::worker::{SharedChild, WorkerHandle};
use crate::workers::{Death, WorkerLauncher};
use crate::{ChunkRecord, ChunkSpec, PlannedScenario, RunRecord, SweepPlan};

/// The number of times a seed's process may die before the seed is no longer retried.
const MAX_ATTEMPTS: usize = 2;

/// The worker pool state that is needed to rerun seeds one per process.
pub struct IsolationContext<'a> {
    /// The persistent record of in-flight seeds, which survives a crash of the whole sweep.
    pub journal: &'a CrashRecord,
    /// The number of seeds to skip, because an earlier attempt at the chunk has completed them.
    pub completed_seeds: u64,
    /// Returns whether the sweep has been canceled.
    pub stopped: &'a dyn Fn() -> bool,
    /// Returns whether the time budget ends the chunk after this many of its seeds.
    pub is_out_of_time: &'a dyn Fn(u64) -> bool,
}

/// Runs each seed of a chunk in its own process, and calls `on_seed` as each one starts. Returns
/// `None` if the sweep is canceled.
///
/// # Errors
///
/// Fails if a worker can't be started or reports a fatal error.
///
/// # Panics
///
/// Panics if the chunk isn't in the plan.
pub fn run_seeds_in_isolation(
    program: WorkerLauncher,
    plan: &SweepPlan,
    chunk: u64,
    context: &IsolationContext<'_>,
    on_seed: &mut dyn FnMut(u64, SharedChild),
) -> io::Result<Option<ChunkRecord>> {
    let work = plan.chunk_spec(chunk).expect("the chunk is in the plan");
    let (planned, _) = plan.scenario_of_chunk(work);
    let (first, to) = plan.seed_index_range(work);
    let from = first + context.completed_seeds;
    let mut record = plan.empty_record(chunk, from);

    for index in from..to {
        let seed = plan.seed_at(work, index);
        if context.journal.begin_isolated(chunk, index) {
            let cause =
                "the sweep was killed by an external signal on every attempt to run this seed";
            record.push_run(record_for_dead_process(planned, seed, None, cause));
        } else {
            match run_seed(program, plan, chunk, index, context, on_seed)? {
                Some(Ok(part)) => record.append(part),
                Some(Err(death)) => {
                    let cause = death.describe(program.hang_limit);
                    let signature = death.signature();
                    record.push_run(record_for_dead_process(planned, seed, signature, &cause));
                }
                None => return Ok(None),
            }
        }
        context.journal.end_isolated(chunk, index);

        let is_caught = work == ChunkSpec::Canary && record.first_failure().is_some();
        if is_caught || (context.is_out_of_time)(record.footer.run) {
            break;
        }
    }
    Ok(Some(record))
}

/// Runs one seed in its own process, and returns its record or the death of its last attempt.
/// Returns `None` if the sweep is canceled.
fn run_seed(
    program: WorkerLauncher,
    plan: &SweepPlan,
    chunk: u64,
    index: u64,
    context: &IsolationContext<'_>,
    on_seed: &mut dyn FnMut(u64, SharedChild),
) -> io::Result<Option<Result<ChunkRecord, Death>>> {
    let mut deaths = 0;
    loop {
        if (context.stopped)() {
            return Ok(None);
        }

        let mut worker = WorkerHandle::for_sweep(program, plan)?;
        let child = worker.child();
        let seeds = SeedsRequest { chunk, from: index, to: index + 1, time_left: None };
        let reply = worker.run_seeds(seeds, &mut |seed| on_seed(seed, child.clone()), &drop)?;
        let death = match reply {
            Ok(part) => return Ok(Some(Ok(part))),
            Err(_) if (context.stopped)() => return Ok(None),
            Err(death) => death,
        };

        deaths += 1;
        if deaths == MAX_ATTEMPTS || matches!(death, Death::Hung | Death::TimedOut) {
            return Ok(Some(Err(death)));
        }
    }
}

/// Builds the result for a run whose process died. The run is a failure if `sig` holds a signature,
/// and inconclusive otherwise.
fn record_for_dead_process(
    planned: &PlannedScenario,
    seed: u64,
    sig: Option<Signature>,
    cause: &str,
) -> RunTotals {
    let scenario = planned.parse().expect("the plan was validated");

    let verdict = match sig {
        Some(signature) => {
            Verdict::Fail(Judge::new(&scenario).judge(vec![Violation::new(signature, cause)]))
        }
        None => Verdict::unknown(UnknownCause::RunLimit, cause),
    };
    RunTotals { seed, record: Some(RunRecord::new(&verdict)), ..RunTotals::default() }
}
