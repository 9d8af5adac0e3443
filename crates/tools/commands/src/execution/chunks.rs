//! Runs the seeds of a sweep's chunks in a worker process, and summarizes their results.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::{Command, abort};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use clap::ValueEnum;
use squall::Sut;
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording;
use squall_history::linearizability::SearchLimits;
use squall_history::{HistoryBuilder, Outcome};
use squall_report::why::ExplainTarget;
use squall_scenario::Plan;
use squall_scenario::judge::decide;
use squall_simulator::{EffectivePlan, RunReport};
use squall_sweep::record::{
    EFFECTIVE_FAULTS_COUNTER, KNOWN_COMPLETE_COUNTER, RunTotals, SIMULATED_TIME_COUNTER,
    SUCCESSFUL_WRITES_COUNTER, WRITES_COUNTER,
};
use squall_sweep::text::format_reproduce_command;
use squall_sweep::workers::protocol::{Job, Reply, SeedsRequest, TraceAnswer, TraceRequest};
use squall_sweep::{ChunkRecord, ManifestScenario, RunId, RunRecord, SweepManifest, VerifyPolicy};
use squall_trace::client_history::add_to_history;
use squall_trace::{Event, EventKind, Phase, Signature, TestVerdict, Verdict, Violation};

use crate::context::Context;
use crate::execution::{record, rerun};
use crate::exit;
use crate::input::find::{self, LoadedScenario};
use crate::printing::format;
use crate::printing::output::CommandError;
use crate::storage::failures::{FailureFiles, UnsavedTrace};
use crate::storage::saved_runs;
use crate::storage::sweep_traces::{self, difference_marker, page_name, trace_name};

/// Checks that the configuration of the system under test for a scenario hasn't changed since the
/// sweep manifest was created.
pub(crate) fn check_same_options(
    planned: &ManifestScenario,
    loaded: &LoadedScenario,
) -> Result<(), CommandError> {
    let now = loaded.sut.config_text(&loaded.scenario);
    if now == planned.options {
        return Ok(());
    }

    Err(CommandError::bad_input(format!(
        "the system's options have changed since the manifest was created: they were {} and are \
             now {now}; create a new manifest, and make sure that the `Debug` output of the options \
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
    let message = panic.payload_as_str().unwrap_or_default();

    let location = panic.location().map(|at| format!("{}:{}", at.file(), at.line()));
    PANIC.set(format!("{} at {}", format::one_line(message), location.unwrap_or_default()));
}

/// A worker's connection to the sweep that it works for.
pub(crate) struct Parent<'a> {
    pub(crate) send: &'a dyn Fn(Reply),
    /// Whether the sweep has stopped, and wants the current seed to be abandoned.
    pub(crate) has_given_up: &'a AtomicBool,
}

/// A sweep manifest whose scenarios are ready to run.
pub(crate) struct ChunkRunner<'a> {
    context: &'a Context,
    manifest: SweepManifest,
    scenarios: Vec<LoadedScenario>,
    fault: WorkerFault,
    /// The labels of the new violations that this worker has reported.
    reported: RefCell<BTreeSet<String>>,
}

impl<'a> ChunkRunner<'a> {
    /// Loads a sweep manifest from its JSON text.
    pub(crate) fn new(text: &str, context: &'a Context) -> Result<Self, CommandError> {
        let manifest = SweepManifest::from_json(text).map_err(CommandError::bad_input)?;
        let load = |planned| {
            let loaded = find::manifest_scenario(planned, &manifest, context)?;
            check_same_options(planned, &loaded).map(|()| loaded)
        };

        Ok(ChunkRunner {
            context,
            scenarios: manifest.scenarios.iter().map(load).collect::<Result<_, _>>()?,
            fault: WorkerFault::parse(manifest.worker_fault.as_deref())
                .map_err(CommandError::bad_input)?,
            manifest,
            reported: RefCell::default(),
        })
    }

    /// Runs the requested seeds until their time is up or one has a new kind of failure, and announces
    /// each to the `parent`.
    pub(crate) fn run_seeds(
        &self,
        seeds: SeedsRequest,
        parent: &Parent<'_>,
    ) -> Result<ChunkRecord, CommandError> {
        let started = Instant::now();
        let SeedsRequest { chunk, from, to, time_limit } = seeds;
        let work = self.manifest.chunk_spec(chunk).ok_or_else(|| {
            CommandError::bad_input(
                "the requested chunk of seeds is not part of the sweep manifest",
            )
        })?;

        let mut record = self.manifest.empty_record(chunk, from);
        for index in from..to {
            let seed = self.manifest.seed_at(work, index);
            let scenario = record.footer.scenario.clone();
            (parent.send)(Reply::Started(RunId { scenario, seed }));

            let planned = self.scenarios[work.scenario].plan(seed, &self.manifest.set);
            let mut run = self.run(&planned, &record, parent);
            if self.needs_rerun(&run, chunk, index) {
                // The rerun can take minutes. If the sweep stops meanwhile, it must still
                // have the violations of the first run.
                let mut sent =
                    std::mem::replace(&mut record, self.manifest.empty_record(chunk, index));
                sent.push_unfinished(seed, run.record.clone().expect("the run has completed"));
                (parent.send)(Reply::Record(sent.to_json_lines()));
                self.verify(&planned, &mut run)?;
            }
            let has_news = run.record.as_ref().is_some_and(|run| self.note_failures(run));
            record.push_run(run);

            if has_news || started.elapsed() >= time_limit {
                break;
            }
        }

        Ok(record)
    }

    /// Remembers the new violations of `run`, and returns whether it is the first with one of them.
    fn note_failures(&self, run: &RunRecord) -> bool {
        let mut reported = self.reported.borrow_mut();
        let before = reported.len();
        reported.extend(run.new_violations().map(|violation| violation.label()));
        reported.len() > before
    }

    /// Repeats a failed run, and saves its trace and its reports.
    pub(crate) fn save_trace(&self, request: &TraceRequest) -> Result<TraceAnswer, CommandError> {
        let TraceRequest { run, hash, signature, positions, directory } = request;
        let mut scenarios = self.scenarios.iter();
        let loaded =
            scenarios.find(|loaded| loaded.scenario.name == run.scenario).ok_or_else(|| {
                CommandError::bad_input("the requested run is not part of the sweep manifest")
            })?;
        let planned = loaded.plan(run.seed, &self.manifest.set);
        let Some(directory) = directory.as_ref().map(Path::new) else {
            let (report, explanation) = rerun::explain(&planned);
            let is_same = report.hash == *hash;
            return Ok(TraceAnswer { is_same, explanation: is_same.then_some(explanation) });
        };

        let page = |&position: &usize| {
            let violation = ExplainTarget::NthViolation(position as u64 + 1);
            (violation, directory.join(page_name(run, position)))
        };
        let pages = positions.iter().map(page).collect();
        let files = FailureFiles { trace: directory.join(trace_name(run)), pages };
        let reproduce = format_reproduce_command(&self.manifest, &run.scenario, run.seed);
        let expected = (*hash, signature.as_ref());
        let saved = UnsavedTrace::rerun(&planned, expected)
            .map(|unsaved| unsaved.save(expected.0, Some(files), &reproduce, None));
        if let Some(saved) = &saved
            && signature.is_some()
        {
            sweep_traces::save_explanation(directory, run, &saved.explanation.lines());
        }
        let is_same = saved.is_some_and(|saved| saved.is_same);

        // The host can cause a setup error, so a rerun without it doesn't show nondeterminism.
        if !is_same && signature.is_none() {
            return Err(CommandError::environment("its setup error did not happen again"));
        }
        if !is_same {
            saved_runs::write_atomically(&directory.join(difference_marker(run)), |_| Ok(()))?;
        }
        Ok(TraceAnswer { is_same, explanation: None })
    }

    /// Runs one seed. If the `parent` gives up meanwhile, this sends it the `earlier` results with the
    /// violations so far, and exits.
    fn run(&self, planned: &PlannedRun, earlier: &ChunkRecord, parent: &Parent<'_>) -> RunTotals {
        let seed = planned.plan.seed;
        let abandon = |violations| {
            let mut record = earlier.clone();
            record.push_unfinished(seed, RunRecord::new(&decide(violations, Vec::new())));
            (parent.send)(Reply::Record(record.to_json_lines()));
            std::process::exit(exit::PASS.into());
        };
        let done = catch_unwind(AssertUnwindSafe(|| {
            self.fault.trigger(seed);
            self.examine(planned, parent.has_given_up, &abandon)
        }));
        let Ok((mut report, explanation)) = done else {
            let panic = Violation::new(Signature::new("simulator", "panicked"), PANIC.take());
            let record = Some(RunRecord::new(&Verdict::Fail(vec![panic])));
            return RunTotals { seed, record, ..RunTotals::default() };
        };

        report.hash = self.fault.hash(seed, report.hash);
        totals(planned, &report, explanation)
    }

    /// Examines a run, and returns its report with any lines that explain its failure. Once the sweep
    /// `has_given_up`, this calls `abandon` with the violations so far.
    fn examine(
        &self,
        planned: &PlannedRun,
        has_given_up: &AtomicBool,
        abandon: &dyn Fn(Vec<Violation>),
    ) -> (RunReport, Vec<String>) {
        let mut found = Vec::new();
        let mut explanations = BTreeMap::new();
        let examination = squall_simulator::examine(&planned.plan, |plan| {
            let watch = |events: &[Event]| {
                if has_given_up.load(Ordering::Relaxed) {
                    abandon([found.clone(), check_prefix(&planned.sut, plan, events)].concat());
                }
            };

            // The runs of a separate program are slow and may not be repeated, so their events are
            // kept to explain a failure. Keeping those of any other system would slow down every seed.
            let (result, explanation) = if self.manifest.tests_external_program() {
                let (result, summary) = recording::run_and_explain(
                    |observer| planned.sut.simulate_once(plan, observer),
                    &watch,
                );
                (result, summary.lines())
            } else {
                (planned.sut.simulate_once(plan, &mut |_| watch(&[])), Vec::new())
            };

            found.extend_from_slice(result.violations());
            explanations.insert(result.hash(), explanation);
            result
        });

        let explanation = explanations.remove(&examination.report.hash).unwrap_or_default();
        (examination.report, explanation)
    }

    /// Returns whether to check the determinism of the seed at `index` in the manifest, which is in
    /// `chunk`.
    ///
    /// A failure is no reason to, because a young project has mostly those. The few runs whose
    /// traces are saved are verified then.
    fn needs_rerun(&self, run: &RunTotals, chunk: u64, index: u64) -> bool {
        let (Some(record), Some(_)) = (&run.record, run.hash) else { return false };

        // An inconclusive run may have reached a limit on CPU time, which isn't repeatable. A run with
        // a setup error has already been repeated.
        if matches!(record.verdict, TestVerdict::Inconclusive | TestVerdict::Invalid) {
            return false;
        }

        // A sample would include every basic test, because each is a first seed.
        if chunk < self.manifest.basic_tests() && self.manifest.verify != VerifyPolicy::All {
            return false;
        }

        self.manifest.verify.should_verify(index)
    }

    /// Repeats a run in a fresh process, and adds the result to its record.
    fn verify(&self, planned: &PlannedRun, run: &mut RunTotals) -> Result<(), CommandError> {
        let record = run.record.as_mut().expect("a completed run has a record");
        let again: RunRecord = match rerun::answer_or_death(planned, Job::Explain, self.context)? {
            Ok(again) => again,
            // The first run has survived, so one that takes down its process is a different run.
            Err(death) if death.signature().is_some() => {
                run.repeated = true;
                record.verified = Some(false);
                record.verdict = TestVerdict::Nondeterministic;
                return Ok(());
            }
            // The host has ended the rerun, so the seed doesn't count as repeated.
            Err(_) => return Ok(()),
        };

        let is_same = again.hash == record.hash;
        run.repeated = true;
        record.verified = Some(is_same);

        // The rerun's violations come with an explanation. They also count if the first run had none.
        if is_same || record.violations.is_empty() {
            record.violations = again.violations;
        }
        if !is_same {
            record.diverged = rerun::first_difference_from_child(planned, self.context)?;
            record.verdict = TestVerdict::Nondeterministic;
        }
        Ok(())
    }
}

/// Returns the violations in the first `events` of a simulation of `plan` on `sut`.
fn check_prefix(sut: &Sut, plan: &Plan, events: &[Event]) -> Vec<Violation> {
    let plan = &EffectivePlan::new(plan, sut.contract(&plan.scenario)).plan;

    let mut history = HistoryBuilder::new();
    events.iter().for_each(|event| add_to_history(&mut history, event));

    // End the run as a limit would. That skips the checks which take the last reads for final ones.
    let Some(last) = events.last() else { return Vec::new() };
    let kind = EventKind::Phase { name: Phase::Finished };
    let end = Event { seq: last.seq + 1, at: last.at, cause: Event::NO_CAUSE, kind };

    let limits = SearchLimits::new(plan.scenario.limits.check_max);
    let events = &mut events.iter().cloned().chain([end]);
    squall_simulator::check_events(plan, events, &history.finish(), limits)
}

/// Returns the record, the coverage and the counters of a completed run.
fn totals(planned: &PlannedRun, report: &RunReport, explanation: Vec<String>) -> RunTotals {
    let mut run = RunTotals {
        seed: planned.plan.seed,
        hash: Some(report.hash),
        record: Some(record::of_run(planned, report).with_explanation(explanation)),
        totals: report.totals(),
        functions: report.reached_functions.clone(),
        ..RunTotals::default()
    };

    let built_in = report.coverage.iter().map(|hit| (hit.point.name().to_owned(), hit.hits));
    let points = built_in.chain(report.application_coverage.clone());
    run.coverage = points.map(|(name, hits)| (name, u64::from(hits))).collect();

    let unreported = squall_system::RaftEventKinds::ALL.difference(report.raft_events);
    run.unreported = unreported.iter().map(|kind| kind.name()).collect();
    run.counters = report.counters.entries();
    run.counters.push(("events", report.events));
    run.counters.push((EFFECTIVE_FAULTS_COUNTER, report.effective_faults));
    run.counters
        .push((SIMULATED_TIME_COUNTER, report.end_time / squall_system::options::MILLISECOND));
    let writes = report.history.operations.iter().filter(|operation| !operation.op.is_read());
    let successes = writes.clone().filter(|write| matches!(write.outcome, Outcome::Ok { .. }));
    run.counters.push((WRITES_COUNTER, writes.count() as u64));
    run.counters.push((SUCCESSFUL_WRITES_COUNTER, successes.count() as u64));
    let mut violations = report.verdict.violations().iter();
    if report.has_reached_end && violations.any(|violation| violation.status.known_as().is_some()) {
        run.counters.push((KNOWN_COMPLETE_COUNTER, 1));
    }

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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the signatures of a run of the demo system, and those that any of its prefixes has.
    fn signatures(keys: &str) -> [BTreeSet<String>; 2] {
        let text = format!("about = 'x'\nlimits.duration = '150ms'\ncluster.clients = 2\n{keys}");
        let scenario = squall_scenario::parse_scenario("x.toml", &text, &[]).unwrap();
        let run = PlannedRun::new(&squall::demo::sut(), &scenario, 1, &[]);
        let mut events = Vec::new();
        let result = run.simulate_once(&mut |event| events.push(event.clone()));

        let prefixes = (0..events.len()).step_by(7).map(|length| &events[..length]);
        let early = prefixes.flat_map(|prefix| check_prefix(&run.sut, &run.plan, prefix));
        [result.violations().to_vec(), early.collect()].map(|found| {
            found.iter().map(|found| found.signature.check_name().to_owned()).collect()
        })
    }

    #[test]
    fn abandoned_run_has_no_violations_of_the_final_checks() {
        let [complete, abandoned] = signatures("inject-bug = 'lost-writes'");
        assert!(complete.contains("durability"), "{complete:?}");
        assert_eq!(Vec::from_iter(abandoned), ["linearizable"]);
    }
}
