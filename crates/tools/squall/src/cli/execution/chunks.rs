//! Runs the seeds of a sweep's chunks in a worker process, and summarizes their results.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{Command, abort};
use std::time::Instant;

use clap::ValueEnum;
use squall_simulator::RunReport;
use squall_sweep::caveats::WORKAROUNDS;
use squall_sweep::record::RunTotals;
use squall_sweep::workers::protocol::{Job, Reply, RunName, SeedsRequest};
use squall_sweep::{ChunkRecord, ChunkSpec, PlannedScenario, RunRecord, SweepPlan, VerifyPolicy};
use squall_trace::{Signature, TestOutcome, Verdict, Violation};

use crate::cli::context::Context;
use crate::cli::execution::{record, rerun};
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

    /// Runs the requested seeds, and announces each through `send`. If the chunk is the sweep's
    /// self-test, which is expected to fail, stops at the first failure. The time limit counts
    /// from when the request was `received`.
    pub(crate) fn run_seeds(
        &self,
        seeds: SeedsRequest,
        received: Instant,
        send: &dyn Fn(Reply),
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

            send(Reply::Started(RunName { scenario: loaded.scenario.name.clone(), seed }));
            let run = match work {
                ChunkSpec::Seeds { .. } => {
                    let planned = loaded.plan(seed, &self.plan.set);
                    let mut run = self.run(&planned)?;
                    // A sample would include every basic test, because each is a first seed.
                    let is_exempt =
                        chunk < self.plan.basic_tests() && self.plan.verify != VerifyPolicy::All;
                    if !is_exempt && self.needs_rerun(&run, index) {
                        self.send_provisional(&record, &run, send);
                        self.verify(&planned, &mut run)?;
                    }
                    run
                }
                ChunkSpec::Canary => {
                    let planned = loaded.plan(seed, &[]);
                    totals(&planned, &planned.report(), Vec::new())
                }
            };
            record.push_run(run);

            let is_caught = work == ChunkSpec::Canary && record.first_failure().is_some();
            if is_caught || time_left.is_some_and(|limit| received.elapsed() >= limit) {
                break;
            }
        }

        Ok(record)
    }

    /// Runs one seed. A separate program's failure is explained at once, because it may not be rerun.
    fn run(&self, planned: &PlannedRun) -> Result<RunTotals, CommandError> {
        let seed = planned.plan.seed;
        let done = catch_unwind(AssertUnwindSafe(|| {
            self.fault.trigger(seed);
            match self.plan.tests_external_program() {
                true => planned.explain(),
                false => (planned.report(), Vec::new()),
            }
        }));
        let Ok((mut report, explanation)) = done else {
            let panic = Violation::new(Signature::new("simulator", "panicked"), PANIC.take());
            let record = Some(RunRecord::new(&Verdict::Fail(vec![panic])));
            return Ok(RunTotals { seed, record, ..RunTotals::default() });
        };
        crate::error::check_setup(&report)?;

        report.hash = self.fault.hash(seed, report.hash);
        Ok(totals(planned, &report, explanation))
    }

    /// Returns whether to check the determinism of the seed at `index` in the plan.
    ///
    /// Besides the seeds that `--verify` selects, a new failure is rerun, which also yields its
    /// explanation. For a separate program, that would take too long, so the parent process only
    /// verifies the few runs whose traces it saves.
    fn needs_rerun(&self, run: &RunTotals, index: u64) -> bool {
        let (Some(record), Some(_)) = (&run.record, run.hash) else { return false };

        // An inconclusive run may have reached a limit on CPU time, which isn't repeatable.
        if record.outcome == TestOutcome::Unknown {
            return false;
        }

        let is_new = record.new_findings().next().is_some();
        self.plan.verify.should_verify(index) || (is_new && !self.plan.tests_external_program())
    }

    /// Reports the results so far before a separate program's `run` is repeated. The rerun can take
    /// minutes, and an interruption would otherwise lose the first run as well.
    fn send_provisional(&self, earlier: &ChunkRecord, run: &RunTotals, send: &dyn Fn(Reply)) {
        if self.plan.tests_external_program() {
            let mut record = earlier.clone();
            record.push_run(run.clone());
            record.footer.provisional = true;
            send(Reply::Record(record.to_json_lines()));
        }
    }

    /// Repeats a run in a fresh process, and adds the result to its record.
    fn verify(&self, planned: &PlannedRun, run: &mut RunTotals) -> Result<(), CommandError> {
        let record = run.record.as_mut().expect("a completed run has a record");
        let again: RunRecord = rerun::ask_child(planned, Job::Explain, self.context)?;
        let is_same = again.hash == record.hash;
        run.repeated = true;
        record.verified = Some(is_same);

        // The rerun's findings come with an explanation. They also count if the first run had none.
        if is_same || record.findings.is_empty() {
            record.findings = again.findings;
        }
        if !is_same {
            record.diverged = rerun::first_difference_from_child(planned, self.context)?;
            record.outcome = TestOutcome::Nondeterministic;
        }
        Ok(())
    }
}

/// Returns the record, the coverage and the counters of a completed run.
fn totals(planned: &PlannedRun, report: &RunReport, explanation: Vec<String>) -> RunTotals {
    let mut run = RunTotals {
        seed: planned.plan.seed,
        hash: Some(report.hash),
        record: Some(record::of_run(planned, report).with_explanation(explanation)),
        ..RunTotals::default()
    };
    run.exercised.clone_from(&report.exercised);
    run.health.clone_from(&report.health);
    run.functions.clone_from(&report.reached_functions);
    run.faults.clone_from(&report.fault_kinds);
    run.skipped = report.unsupported.keys().map(|left| (left.item.clone(), left.reason)).collect();
    let workarounds = planned.sut.active_workarounds(&planned.plan.scenario);
    run.skipped.extend(workarounds.into_iter().map(|key| (key.into(), WORKAROUNDS)));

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
    run
}

/// The value of `--worker-fault`, if given: a deliberate worker malfunction and the seed that
/// triggers it. Used to test the sweep's own error handling.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WorkerFault(Option<(WorkerFaultKind, u64)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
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
        let how = WorkerFaultKind::from_str(how, false).map_err(|_| expected())?;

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
