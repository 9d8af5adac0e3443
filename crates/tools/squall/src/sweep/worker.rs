//! A worker of a sweep: a process that runs seeds for [`squall_sweep::workers::worker`] and answers with records.
//!
//! The first line on stdin is the plan. Each further line is a chunk and the places of the seeds to
//! run of it. On stdout each seed is announced before it runs, and the record ends the answer. The
//! parent owns files, messages and the clock. If a worker dies, the others go on.

use std::cell::{LazyCell, RefCell};
use std::collections::BTreeSet;
use std::io::{self, BufRead, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

use squall_history::Violation;
use squall_scenario::Scenario;
use squall_sweep::record::RunRecord;
use squall_sweep::{
    ChunkRecord, Divergence, Finding, FindingVerdict, SituationHits, SweepPlan, Work,
};
use squall_testbed::Report;

use super::signals;
use super::worker_fault::WorkerFault;
use crate::output::CommandError;
use crate::record::Difference;
use crate::{exit, fresh, program, record, words};

/// Characters of a line of an event that are kept.
const LINE_MAX: usize = 300;

/// Answers until stdin is closed.
pub(crate) fn worker() -> Result<u8, CommandError> {
    signals::ignore().map_err(CommandError::environment)?;
    prefer_as_victim();
    std::panic::set_hook(Box::new(note_panic));
    let mut lines = io::stdin().lock().lines().map_while(Result::ok);
    let text =
        lines.next().ok_or_else(|| CommandError::bad_input("a plan is expected on stdin"))?;
    let plan = SweepPlan::read(&text).map_err(CommandError::bad_input)?;
    let scenario = |planned: &squall_sweep::PlannedScenario| {
        let scenario = planned.parse().map_err(CommandError::bad_input)?;
        program::check(&scenario)?;
        Ok::<Scenario, CommandError>(scenario)
    };
    plan.scenarios.iter().try_for_each(super::has_its_options)?;
    let worker = Worker {
        scenarios: plan.scenarios.iter().map(scenario).collect::<Result<_, _>>()?,
        canary: scenario(&plan.canary)?,
        fault: WorkerFault::read(plan.worker_fault.as_deref()).map_err(CommandError::bad_input)?,
        plan: &plan,
    };
    for line in lines {
        let numbers: Vec<u64> = line.split(' ').map_while(|word| word.parse().ok()).collect();
        let [chunk, from, to] = numbers[..] else {
            return Err(CommandError::bad_input(format!("`{line}` is not CHUNK FROM TO")));
        };
        match worker.answer(chunk, from, to) {
            Ok(record) => send(&record.write()),
            Err(stop) => send(&format!("stop {}\n", words::one_line(&stop.message))),
        }
    }
    Ok(exit::PASS)
}

/// Writes to the parent. Without a parent there is nothing left to do.
fn send(text: &str) {
    let mut stdout = io::stdout().lock();
    if stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()).is_err() {
        std::process::exit(i32::from(exit::ENVIRONMENT));
    }
}

/// When memory runs out, the kernel should end a worker, not the parent that keeps the records.
/// Linux only: elsewhere there is no such file.
fn prefer_as_victim() {
    let _ = std::fs::write("/proc/self/oom_score_adj", "500");
}

thread_local! {
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Keeps the message of a panic of the testbed. The testbed itself catches those of nodes.
fn note_panic(panic: &std::panic::PanicHookInfo<'_>) {
    let payload = panic.payload();
    let message = payload.downcast_ref::<&str>().map(ToString::to_string);
    let message = message.or_else(|| payload.downcast_ref::<String>().cloned()).unwrap_or_default();
    let place = panic.location().map(|at| format!("{}:{}", at.file(), at.line()));
    PANIC.set(format!("{} at {}", words::one_line(&message), place.unwrap_or_default()));
}

struct Worker<'a> {
    plan: &'a SweepPlan,
    scenarios: Vec<Scenario>,
    canary: Scenario,
    fault: WorkerFault,
}

impl Worker<'_> {
    /// Runs the seeds at some places of a chunk; of the canary, until one fails.
    fn answer(&self, chunk: u64, from: u64, to: u64) -> Result<ChunkRecord, CommandError> {
        let work = self.plan.work(chunk).ok_or_else(|| CommandError::bad_input("no such chunk"))?;
        let mut record = self.plan.empty_record(chunk, from);
        for place in from..to {
            let seed = self.plan.seed(work, place);
            send(&format!("seed {seed}\n"));
            record.push(match work {
                Work::Seeds { scenario, .. } => {
                    self.run(chunk, &self.scenarios[scenario], place, seed)?
                }
                Work::Canary => self.run_canary(chunk, seed),
            });
            if work == Work::Canary && record.failure().is_some() {
                break;
            }
        }
        Ok(record)
    }

    /// Runs a seed; if it fails, or is one of the sample, in a fresh process too.
    fn run(
        &self,
        chunk: u64,
        scenario: &Scenario,
        place: u64,
        seed: u64,
    ) -> Result<RunRecord, CommandError> {
        let plan = squall_testbed::plan(scenario, seed);
        let mut run = RunRecord::new(seed, squall_sweep::knobs(&plan));
        let done = catch_unwind(AssertUnwindSafe(|| {
            self.fault.strike(seed);
            program::run(&plan, &mut |_| {})
        }));
        let Ok(report) = done else {
            let mut panicked =
                Finding::new(chunk, &scenario.name, seed, FindingVerdict::Fail, &PANIC.take());
            "testbed/panicked".clone_into(&mut panicked.sig);
            panicked.knobs.clone_from(&run.knobs);
            run.finding = Some(panicked);
            return Ok(run);
        };
        let hash = self.fault.hash(seed, report.hash);
        let header = LazyCell::new(|| record::header(&plan, &self.plan.set));
        run.finding = finding(chunk, scenario, seed, &report);
        let mut again = None;
        match &mut run.finding {
            None if self.plan.verify.wants(place) => again = Some(fresh::hash(&header)?),
            Some(found) if found.verdict == FindingVerdict::Fail => {
                let rerun = fresh::rerun(&header)?;
                again = Some(rerun.hash);
                (found.t, found.story) = (Some(rerun.at), rerun.timeline);
                found.verified = Some(true);
            }
            _ => {}
        }
        run.twice = again.is_some();
        if again.is_some_and(|again| again != hash) {
            let message = "a fresh process ran other events";
            let verdict = FindingVerdict::Nondeterministic;
            run.finding = Some(Finding {
                verified: Some(false),
                diverged: fresh::difference(&plan, &header)?.map(divergence),
                ..Finding::new(chunk, &scenario.name, seed, verdict, message)
            });
        }
        if let Some(found) = &mut run.finding {
            found.hash = format!("{hash:016x}");
            found.knobs.clone_from(&run.knobs);
        }
        take_report(&mut run, hash, &report);
        Ok(run)
    }

    /// Runs a seed of the canary, with the node of this project: the canary tests the testbed,
    /// whatever the program under test is.
    fn run_canary(&self, chunk: u64, seed: u64) -> RunRecord {
        let report = squall_bugs::run(&squall_testbed::plan(&self.canary, seed), &mut |_| {});
        let mut run = RunRecord::new(seed, BTreeSet::new());
        run.finding = finding(chunk, &self.canary, seed, &report);
        take_report(&mut run, report.hash, &report);
        run
    }
}

/// What is written of a run that did not pass.
fn finding(chunk: u64, scenario: &Scenario, seed: u64, report: &Report) -> Option<Finding> {
    let new = |verdict, message: &str| Finding {
        t: Some(report.at),
        hash: format!("{:016x}", report.hash),
        ..Finding::new(chunk, &scenario.name, seed, verdict, message)
    };
    match &report.verdict {
        squall_trace::Verdict::Pass => None,
        squall_trace::Verdict::Unknown(why) => Some(new(FindingVerdict::Unknown, why)),
        squall_trace::Verdict::Fail(violations) => {
            let sig = violations[0].signature();
            let others = violations.iter().map(Violation::signature).filter(|other| *other != sig);
            let also = others.collect::<BTreeSet<_>>().into_iter().collect();
            let message = words::one_line(&violations[0].message);
            Some(Finding { also, sig, ..new(FindingVerdict::Fail, &message) })
        }
    }
}

/// Copies the numbers of a report.
fn take_report(run: &mut RunRecord, hash: u64, report: &Report) {
    run.hash = Some(hash);
    run.exercised.clone_from(&report.exercised);
    run.left_out = report.left_out.keys().map(|left| (left.what.clone(), left.why)).collect();
    run.situations = report
        .situations
        .iter()
        .map(|reached| SituationHits {
            name: reached.situation.name().to_owned(),
            hits: u64::from(reached.hits),
            faults: reached.faults.iter().map(|fault| fault.to_string()).collect(),
        })
        .collect();
    run.counters = report.counters.each();
    run.counters.push(("events", report.events));
    run.recoveries = report.recoveries.clone();
}

fn divergence(difference: Difference) -> Divergence {
    let cut = |line: Option<String>| line.map(|line| words::cut(&line, LINE_MAX));
    Divergence {
        seq: difference.seq,
        t: difference.at,
        first: cut(difference.now),
        second: cut(difference.recorded),
    }
}
