//! Runs the seeds of a sweep's chunks in a worker process, and summarizes their results.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{Command, abort};
use std::time::Instant;

use squall_scenario::Scenario;
use squall_simulator::RunReport;
use squall_sweep::caveats::WORKAROUNDS;
use squall_sweep::record::RunRecord;
use squall_sweep::workers::protocol::{Job, RunName, SeedsRequest};
use squall_sweep::{
    ChunkRecord, ChunkSpec, Divergence, FindingVerdict, PlannedScenario, SeedFinding, SweepPlan,
};
use squall_trace::{Signature, Status};

use crate::cli::context::Context;
use crate::cli::execution::record::TraceDifference;
use crate::cli::execution::rerun;
use crate::cli::input::find::{self, LoadedScenario};
use crate::cli::printing::format;
use crate::cli::printing::output::CommandError;
use crate::planned_run::PlannedRun;

/// Checks that the configuration of the system under test for a scenario hasn't changed since the
/// sweep plan was created.
pub(crate) fn check_same_options(
    planned: &PlannedScenario,
    loaded: &LoadedScenario,
) -> Result<(), CommandError> {
    let now = loaded.sut.config_text(&loaded.scenario);
    if now == planned.options {
        return Ok(());
    }

    Err(CommandError::bad_input(format!(
        "the system's options have changed since the plan was created: they were {} and are \
             now {now}; create a new plan, and make sure that the `Debug` output of the options \
             doesn't depend on addresses or hash map order",
        planned.options
    )))
}

thread_local! {
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Saves the message and location of a panic in Squall itself. Panics in the system under test are
/// caught by the simulator.
pub(crate) fn record_panic(panic: &std::panic::PanicHookInfo<'_>) {
    let payload = panic.payload();
    let message = payload.downcast_ref::<&str>().map(ToString::to_string);
    let message = message.or_else(|| payload.downcast_ref::<String>().cloned()).unwrap_or_default();

    let location = panic.location().map(|at| format!("{}:{}", at.file(), at.line()));
    PANIC.set(format!("{} at {}", format::one_line(&message), location.unwrap_or_default()));
}

/// A sweep plan whose scenarios are ready to run.
pub(crate) struct ChunkRunner<'a> {
    context: &'a Context,
    plan: SweepPlan,
    scenarios: Vec<LoadedScenario>,
    canary: LoadedScenario,
    fault: WorkerFault,
}

impl<'a> ChunkRunner<'a> {
    /// Loads a sweep plan from its JSON text.
    pub(crate) fn new(text: &str, context: &'a Context) -> Result<Self, CommandError> {
        let plan = SweepPlan::from_json(text).map_err(CommandError::bad_input)?;
        let load = |planned| {
            let loaded = find::planned_scenario(planned, &plan, context)?;
            check_same_options(planned, &loaded).map(|()| loaded)
        };

        Ok(ChunkRunner {
            context,
            scenarios: plan.scenarios.iter().map(load).collect::<Result<_, _>>()?,
            canary: find::planned_scenario(&plan.canary, &plan, context)?,
            fault: WorkerFault::parse(plan.worker_fault.as_deref())
                .map_err(CommandError::bad_input)?,
            plan,
        })
    }

    /// Runs the requested seeds, and passes each to `on_start` first. If the chunk is the sweep's
    /// self-test, which is expected to fail, stops at the first failure. The time limit counts
    /// from when the request was `received`.
    pub(crate) fn run_seeds(
        &self,
        seeds: SeedsRequest,
        received: Instant,
        on_start: &dyn Fn(RunName),
    ) -> Result<ChunkRecord, CommandError> {
        let SeedsRequest { chunk, from, to, time_left } = seeds;
        let work = self.plan.chunk_spec(chunk).ok_or_else(|| {
            CommandError::bad_input("the requested chunk of seeds is not part of the sweep plan")
        })?;

        let mut record = self.plan.empty_record(chunk, from);
        for index in from..to {
            let seed = self.plan.seed_at(work, index);
            let loaded = match work {
                ChunkSpec::Seeds { scenario, .. } => &self.scenarios[scenario],
                ChunkSpec::Canary => &self.canary,
            };

            on_start(RunName { scenario: loaded.scenario.name.clone(), seed });
            record.push_run(match work {
                ChunkSpec::Seeds { .. } => self.run(chunk, loaded, index, seed)?,
                ChunkSpec::Canary => self.run_canary(chunk, seed),
            });

            let is_caught = work == ChunkSpec::Canary && record.first_failure().is_some();
            if is_caught || time_left.is_some_and(|limit| received.elapsed() >= limit) {
                break;
            }
        }

        Ok(record)
    }

    /// Runs one seed, and reruns it in a fresh process to check determinism if `--verify` selects it.
    ///
    /// A new failure is rerun too, which also yields its explanation. For a separate program, that
    /// would take too long. Its only run is explained instead, and the parent process verifies the
    /// few runs whose traces it saves.
    fn run(
        &self,
        chunk: u64,
        loaded: &LoadedScenario,
        index: u64,
        seed: u64,
    ) -> Result<RunRecord, CommandError> {
        let scenario = &loaded.scenario;
        let planned = loaded.plan(seed, &self.plan.set);
        let mut run = RunRecord { seed, ..RunRecord::default() };

        let is_expensive = self.plan.tests_external_program();
        let done = catch_unwind(AssertUnwindSafe(|| {
            self.fault.trigger(seed);
            match is_expensive {
                true => planned.explain(),
                false => (planned.report(), Vec::new()),
            }
        }));
        let Ok((report, explanation)) = done else {
            let mut panicked =
                SeedFinding::new(chunk, &scenario.name, seed, FindingVerdict::Fail, &PANIC.take());
            panicked.sig = Some(Signature::new("simulator", "panicked"));
            run.finding = Some(panicked);
            return Ok(run);
        };
        crate::error::check_setup(&report)?;

        let hash = self.fault.hash(seed, report.hash);
        let found = finding(chunk, scenario, seed, &report);
        run.finding = found.map(|found| SeedFinding { explanation, ..found });

        run.repeated = match &run.finding {
            // An inconclusive run may have reached a limit on CPU time, which isn't repeatable.
            Some(found) if found.verdict == FindingVerdict::Unknown => false,
            Some(found) if !is_expensive && !found.is_tolerated() => true,
            _ => self.plan.verify.should_verify(index),
        };
        if run.repeated {
            run.finding = self.verify(chunk, scenario, &planned, hash, run.finding.take())?;
        }

        if let Some(found) = &mut run.finding {
            found.hash = format!("{hash:016x}");
        }
        copy_report(&mut run, hash, &report);
        let workarounds = planned.sut.active_workarounds(&planned.plan.scenario);
        run.skipped.extend(workarounds.into_iter().map(|key| (key.into(), WORKAROUNDS)));

        Ok(run)
    }

    /// Repeats a run in a fresh process, and returns the finding for both executions. The first
    /// had the given `hash` and the finding `first`.
    fn verify(
        &self,
        chunk: u64,
        scenario: &Scenario,
        planned: &PlannedRun,
        hash: u64,
        first: Option<SeedFinding>,
    ) -> Result<Option<SeedFinding>, CommandError> {
        let seed = planned.plan.seed;
        let again: rerun::Rerun = rerun::ask_child(planned, Job::Explain, self.context)?;
        let is_same = again.hash == hash;

        // A violation counts even if only one of the two runs has it.
        let second = failure(chunk, scenario, seed, &again.violations);
        let mut found = match first.or(second) {
            Some(found) => found,
            None if is_same => return Ok(None),
            None => {
                let message = "a fresh process produced different events";
                let verdict = FindingVerdict::Nondeterministic;
                SeedFinding::new(chunk, &scenario.name, seed, verdict, message)
            }
        };

        found.verified = Some(is_same);
        if is_same {
            found.t = Some(again.at);
            found.explanation = again.explanation;
        } else {
            let difference = rerun::first_difference_from_child(planned, self.context)?;
            found.diverged = difference.map(divergence);
        }

        Ok(Some(found))
    }

    /// Runs one seed of the canary, a scenario that must fail if the checks work.
    fn run_canary(&self, chunk: u64, seed: u64) -> RunRecord {
        let report = self.canary.plan(seed, &[]).report();
        let mut run = RunRecord { seed, ..RunRecord::default() };
        run.finding = finding(chunk, &self.canary.scenario, seed, &report);
        copy_report(&mut run, report.hash, &report);
        run
    }
}

/// Summarizes a failed or inconclusive run for the sweep's results. Returns `None` if the run
/// passed.
fn finding(chunk: u64, scenario: &Scenario, seed: u64, report: &RunReport) -> Option<SeedFinding> {
    let found = match &report.verdict {
        squall_trace::Verdict::Unknown(why) => {
            SeedFinding::new(chunk, &scenario.name, seed, FindingVerdict::Unknown, &why.reason)
        }
        _ => failure(chunk, scenario, seed, &rerun::violations(report))?,
    };
    let t = Some(rerun::failure_time(report));
    Some(SeedFinding { t, hash: format!("{:016x}", report.hash), ..found })
}

/// Summarizes a run with the given signatures, statuses and messages. Returns `None` if there are none.
fn failure(
    chunk: u64,
    scenario: &Scenario,
    seed: u64,
    violations: &[(Signature, Status, String)],
) -> Option<SeedFinding> {
    let (sig, status, message) = violations.first()?;
    let all = violations.iter().map(|(sig, status, _)| (sig.clone(), status.clone()));
    let mut also = BTreeSet::from_iter(all);
    also.remove(&(sig.clone(), status.clone()));

    let message = format::one_line(message);
    let found = SeedFinding::new(chunk, &scenario.name, seed, FindingVerdict::Fail, &message);
    Some(SeedFinding { sig: Some(sig.clone()), status: status.clone(), also, ..found })
}

/// Copies a report's hash, coverage and counters into a run record.
fn copy_report(run: &mut RunRecord, hash: u64, report: &RunReport) {
    run.hash = Some(hash);
    run.exercised.clone_from(&report.exercised);
    run.health.clone_from(&report.health);
    run.functions.clone_from(&report.reached_functions);
    run.faults.clone_from(&report.fault_kinds);
    run.skipped = report.unsupported.keys().map(|left| (left.item.clone(), left.reason)).collect();

    let built_in = report.coverage.iter().map(|hit| (hit.point.name().to_owned(), hit.hits));
    let points = built_in.chain(report.application_coverage.clone());
    run.coverage = points.map(|(name, hits)| (name, u64::from(hits))).collect();

    let unreported = squall_system::RaftEventKinds::ALL.difference(report.raft_events);
    run.unreported = unreported.iter().map(|kind| kind.name()).collect();
    run.counters = report.counters.entries();
    run.counters.push(("events", report.events));
    if !report.spins.is_empty() {
        run.counters.push(("long-spins", 1));
    }
    run.counters.extend(report.exemptions().into_keys().map(|exemption| (exemption.counter(), 1)));

    let availability = &report.availability;
    run.recoveries = availability.recoveries.clone();
    run.longest_read_outage = availability.longest_read_outage.map(|outage| outage.duration);
    run.longest_write_outage = availability.longest_write_outage.map(|outage| outage.duration);
}

fn divergence(difference: TraceDifference) -> Divergence {
    let [second, first] = difference.excerpts();
    Divergence {
        seq: difference.seq,
        t: difference.at,
        first: difference.now.map(|_| first),
        second: difference.recorded.map(|_| second),
    }
}

/// The value of `--worker-fault`, if given: a deliberate worker malfunction and the seed that
/// triggers it. Used to test the sweep's own error handling.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WorkerFault(Option<(WorkerFaultKind, u64)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WorkerFaultKind {
    /// The process aborts.
    Abort,
    /// The process receives SIGKILL, as it would from the OOM killer.
    Kill,
    /// The run blocks forever.
    Hang,
    /// Squall itself panics.
    Panic,
    /// The worker reports a different hash than a fresh process would.
    Differ,
}

impl WorkerFault {
    /// Parses the `HOW:SEED` value of `--worker-fault`.
    pub(crate) fn parse(text: Option<&str>) -> Result<Self, String> {
        let Some(text) = text else { return Ok(WorkerFault(None)) };
        let expected = || {
            format!(
                "invalid worker fault `{text}`: expected HOW:SEED, where HOW is abort, kill, \
                 hang, panic or differ"
            )
        };

        let (how, seed) = text.split_once(':').ok_or_else(expected)?;
        let how = match how {
            "abort" => WorkerFaultKind::Abort,
            "kill" => WorkerFaultKind::Kill,
            "hang" => WorkerFaultKind::Hang,
            "panic" => WorkerFaultKind::Panic,
            "differ" => WorkerFaultKind::Differ,
            _ => return Err(expected()),
        };

        Ok(WorkerFault(Some((how, seed.parse().map_err(|_| expected())?))))
    }

    /// Injects the `--worker-fault` malfunction (abort, kill, hang or panic) if `seed` is the seed
    /// that triggers it.
    pub(crate) fn trigger(&self, seed: u64) {
        match self.at(seed) {
            Some(WorkerFaultKind::Abort) => abort(),
            Some(WorkerFaultKind::Kill) => {
                let _ = Command::new("sh").args(["-c", "kill -KILL $PPID"]).status();
            }
            Some(WorkerFaultKind::Hang) => {
                // The watchdog only times calls into nodes.
                let _ = squall_system::panics::catch_panic(|| {
                    loop {
                        std::thread::park();
                    }
                });
            }
            Some(WorkerFaultKind::Panic) => panic!("injected panic at seed {seed}"),
            Some(WorkerFaultKind::Differ) | None => {}
        }
    }

    /// Returns the trace hash to report for a run. This is `hash`, unless
    /// `--worker-fault differ:SEED` names this seed, in which case it is deliberately altered.
    pub(crate) fn hash(&self, seed: u64, hash: u64) -> u64 {
        if self.at(seed) == Some(WorkerFaultKind::Differ) { !hash } else { hash }
    }

    /// Returns the malfunction that `seed` triggers, if any.
    fn at(&self, seed: u64) -> Option<WorkerFaultKind> {
        let (kind, trigger) = self.0?;
        (trigger == seed).then_some(kind)
    }
}
