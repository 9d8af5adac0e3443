//! A chunk in which a worker died: each of its seeds in a process of its own.
//!
//! A seed whose process ends itself twice (an abort, a segmentation fault) is a finding. A seed that
//! survives the second time is not to blame: the seeds before it are.
//!
//! An end that comes from outside is never a finding: a kill proves nothing about the seed. If it
//! happens each time, the run is inconclusive. The kernel ends a process that takes too much memory
//! in the same way, so that is inconclusive, too.

use std::io;
use std::process::ExitStatus;

use crate::record::RunRecord;
use crate::{ChunkRecord, Finding, FindingVerdict, SweepPlan, Work};

use crate::workers::WorkerProgram;
use crate::workers::journal::Journal;
use crate::workers::worker::{SharedChild, WorkerHandle, WorkerReply};

/// How often a process must die of a seed.
const DEATHS: usize = 2;

/// What the run of single seeds depends on.
pub struct Supervision<'a> {
    /// The journal of seeds that are under way.
    pub journal: &'a Journal,
    /// Whether the sweep is given up.
    pub stopped: &'a dyn Fn() -> bool,
    /// Whether a seed took too long and was ended for it.
    pub hung: &'a dyn Fn(u64) -> bool,
}

/// Runs the seeds of a chunk one by one, and reports each to `on_seed` when it begins. `None` if the
/// sweep is given up meanwhile.
///
/// # Errors
///
/// If no process can be started.
///
/// # Panics
///
/// If the chunk is not of the plan.
pub fn run(
    program: WorkerProgram,
    plan: &SweepPlan,
    chunk: u64,
    supervision: &Supervision<'_>,
    on_seed: &mut dyn FnMut(u64, SharedChild),
) -> io::Result<Option<ChunkRecord>> {
    let work = plan.work(chunk).expect("the chunk is in the plan");
    let (from, to) = plan.places(work);
    let mut record = plan.empty_record(chunk, from);
    for place in from..to {
        let seed = plan.seed(work, place);
        let result = match supervision.journal.begin_alone(chunk, place) {
            true => SeedResult::Ended(
                None,
                "the whole sweep was ended from outside each time it ran".to_owned(),
            ),
            false => run_seed(program, plan, chunk, place, supervision, on_seed)?,
        };
        match result {
            SeedResult::Record(part) => record.append(*part),
            SeedResult::Ended(sig, cause) => {
                record.push(ended(program, plan, chunk, seed, sig, &cause));
            }
            SeedResult::Stopped => return Ok(None),
        }
        supervision.journal.end_alone(chunk, place);
        if work == Work::Canary && record.failure().is_some() {
            break;
        }
    }
    Ok(Some(record))
}

/// How a seed ended that was run alone.
enum SeedResult {
    /// With a record.
    Record(Box<ChunkRecord>),
    /// Without one: the signature, if the seed is to blame, and the cause in words.
    Ended(Option<&'static str>, String),
    /// The sweep is given up.
    Stopped,
}

fn run_seed(
    program: WorkerProgram,
    plan: &SweepPlan,
    chunk: u64,
    place: u64,
    supervision: &Supervision<'_>,
    on_seed: &mut dyn FnMut(u64, SharedChild),
) -> io::Result<SeedResult> {
    let seed = plan.seed(plan.work(chunk).expect("the chunk is in the plan"), place);
    let mut deaths = 0;
    loop {
        if (supervision.stopped)() {
            return Ok(SeedResult::Stopped);
        }
        let mut worker = WorkerHandle::spawn(program, plan)?;
        let child = worker.child();
        let reply =
            worker.ask(chunk, (place, place + 1), &mut |seed| on_seed(seed, child.clone()))?;
        let status = match reply {
            WorkerReply::Record(part) => return Ok(SeedResult::Record(part)),
            WorkerReply::Died(_) if (supervision.stopped)() => return Ok(SeedResult::Stopped),
            WorkerReply::Died(_) if (supervision.hung)(seed) => {
                let cause = "it did not come to an end (see --wall-limit)".to_owned();
                return Ok(SeedResult::Ended(Some("sut/hung"), cause));
            }
            WorkerReply::Died(status) => status,
        };
        deaths += 1;
        if deaths == DEATHS {
            let cause = cause(status);
            return Ok(match is_from_outside(status) {
                true => SeedResult::Ended(
                    None,
                    format!("the process that ran it was ended from outside each time: {cause}"),
                ),
                false => SeedResult::Ended(
                    Some("sut/aborted"),
                    format!("the process that ran it died: {cause}"),
                ),
            });
        }
    }
}

/// A run that ended its process: a failure with this signature, or an unknown result.
fn ended(
    program: WorkerProgram,
    plan: &SweepPlan,
    chunk: u64,
    seed: u64,
    sig: Option<&str>,
    cause: &str,
) -> RunRecord {
    let work = plan.work(chunk).expect("the chunk is in the plan");
    let (planned, _) = plan.scenario_of(work);
    let scenario = planned.parse().expect("the plan was checked");
    let knobs = (program.knobs)(&scenario, seed);
    let verdict = if sig.is_some() { FindingVerdict::Fail } else { FindingVerdict::Unknown };
    let mut finding = Finding::new(chunk, &planned.name, seed, verdict, cause);
    sig.unwrap_or_default().clone_into(&mut finding.sig);
    finding.knobs.clone_from(&knobs);
    RunRecord { finding: Some(finding), ..RunRecord::new(seed, knobs) }
}

/// Whether a process was ended from outside: by a signal that no program raises by mistake (SIGHUP,
/// SIGINT, SIGQUIT, SIGKILL, SIGTERM).
fn is_from_outside(status: ExitStatus) -> bool {
    #[cfg(unix)]
    if let Some(signal) = std::os::unix::process::ExitStatusExt::signal(&status) {
        return matches!(signal, 1 | 2 | 3 | 9 | 15);
    }
    false
}

/// How a process died, in words.
fn cause(status: ExitStatus) -> String {
    #[cfg(unix)]
    if let Some(signal) = std::os::unix::process::ExitStatusExt::signal(&status) {
        return match signal {
            4 => "SIGILL".to_owned(),
            6 => "SIGABRT".to_owned(),
            7 | 10 => "SIGBUS".to_owned(),
            8 => "SIGFPE".to_owned(),
            9 => "SIGKILL, perhaps because memory ran out".to_owned(),
            11 => "SIGSEGV".to_owned(),
            24 => "SIGXCPU".to_owned(),
            31 => "SIGSYS".to_owned(),
            other => format!("signal {other}"),
        };
    }
    format!("{status}")
}
