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
use crate::workers::worker::{SeedsOutcome, SharedChild, WorkerHandle};
use crate::workers::{Death, WorkerLauncher};
use crate::{ChunkRecord, ChunkSpec, RunRecord, SweepPlan};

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
    let (first, to) = plan.seed_index_range(work);
    let from = first + context.completed_seeds;
    let mut record = plan.empty_record(chunk, from);

    for index in from..to {
        let seed = plan.seed_at(work, index);
        let result = match context.journal.begin_isolated(chunk, index) {
            true => SeedResult::Died(
                None,
                "the sweep was killed by an external signal on every attempt to run this seed"
                    .to_owned(),
            ),
            false => run_seed(program, plan, chunk, index, context, on_seed)?,
        };
        match result {
            SeedResult::Record(part) => record.append(*part),
            SeedResult::Died(sig, cause) => {
                record.push_run(record_for_dead_process(plan, chunk, seed, sig, &cause));
            }
            SeedResult::Canceled => return Ok(None),
        }
        context.journal.end_isolated(chunk, index);

        let is_caught = work == ChunkSpec::Canary && record.first_failure().is_some();
        if is_caught || (context.is_out_of_time)(record.footer.run) {
            break;
        }
    }
    Ok(Some(record))
}

/// The result of running one seed in its own process.
enum SeedResult {
    /// The run completed normally.
    Record(Box<ChunkRecord>),
    /// The process died. Holds a failure signature (or `None` if the seed isn't to blame) and a
    /// description of the cause.
    Died(Option<Signature>, String),
    /// The sweep was canceled.
    Canceled,
}

fn run_seed(
    program: WorkerLauncher,
    plan: &SweepPlan,
    chunk: u64,
    index: u64,
    context: &IsolationContext<'_>,
    on_seed: &mut dyn FnMut(u64, SharedChild),
) -> io::Result<SeedResult> {
    let mut deaths = 0;
    loop {
        if (context.stopped)() {
            return Ok(SeedResult::Canceled);
        }

        let mut worker = WorkerHandle::for_sweep(program, plan)?;
        let child = worker.child();
        let seeds = SeedsRequest { chunk, from: index, to: index + 1, time_left: None };
        let reply = worker.run_seeds(seeds, &mut |seed| on_seed(seed, child.clone()), &drop)?;
        let death = match reply {
            SeedsOutcome::Record(part) => return Ok(SeedResult::Record(part)),
            SeedsOutcome::Died(_) if (context.stopped)() => return Ok(SeedResult::Canceled),
            SeedsOutcome::Died(death) => death,
        };

        deaths += 1;
        if deaths == MAX_ATTEMPTS || matches!(death, Death::Hung | Death::TimedOut) {
            return Ok(SeedResult::Died(death.signature(), death.describe(program.hang_limit)));
        }
    }
}

/// Builds the result for a run whose process died. The run is a failure if `sig` holds a signature,
/// and inconclusive otherwise.
fn record_for_dead_process(
    plan: &SweepPlan,
    chunk: u64,
    seed: u64,
    sig: Option<Signature>,
    cause: &str,
) -> RunTotals {
    let work = plan.chunk_spec(chunk).expect("the chunk is in the plan");
    let (planned, _) = plan.scenario_of_chunk(work);
    let scenario = planned.parse().expect("the plan was validated");

    let verdict = match sig {
        Some(signature) => {
            Verdict::Fail(Judge::new(&scenario).judge(vec![Violation::new(signature, cause)]))
        }
        None => Verdict::unknown(UnknownCause::RunLimit, cause),
    };
    RunTotals { seed, record: Some(RunRecord::new(&verdict)), ..RunTotals::default() }
}
