//! One seed of a scenario, together with the system that runs it.

use std::borrow::Cow;
use std::convert::Infallible;
use std::io::{self, Write};

use squall_scenario::{Plan, Scenario};
use squall_simulator::{Examination, RunDivergence, RunReport};
use squall_system::diagnostics::LogFilter;
use squall_trace::{Event, Signature, TraceHeader};

use crate::Sut;
use crate::internal::recording::{self, Recording};

/// Everything that determines a run. Each of the methods that simulate it starts from scratch, so
/// they all see the same events as long as the system is deterministic.
///
/// A verdict may take [several simulations](squall_simulator::examine()), and come from one with a
/// derived plan. The methods that examine a run replace its plan with that one, so that a single
/// simulation repeats the result.
#[derive(Clone)]
pub struct PlannedRun {
    /// The system, for which the plan's scenario has passed [`Sut::validate`].
    pub sut: Sut,
    pub plan: Plan,
    /// The overrides that have been applied to the scenario, which a trace records.
    pub overrides: Vec<(String, String)>,
}

impl PlannedRun {
    pub fn new(sut: &Sut, scenario: &Scenario, seed: u64, overrides: &[(String, String)]) -> Self {
        let plan = squall_simulator::build_plan(scenario, seed);
        PlannedRun { sut: sut.clone(), plan, overrides: overrides.to_vec() }
    }

    /// Examines the run, and returns its report without the plan that has produced it.
    pub fn report(&self) -> RunReport {
        self.clone().examine()
    }

    /// Examines the run, and returns its report.
    pub fn examine(&mut self) -> RunReport {
        self.test_suspects(self.simulate())
    }

    /// Examines the run, and also returns some output of the simulation that has produced the report.
    ///
    /// `simulate` must simulate the run that it is given. It is called for this run, and a second time
    /// if the result comes from another simulation, such as that of a derived plan.
    pub fn examine_with<T, E>(
        &mut self,
        mut simulate: impl FnMut(&PlannedRun) -> Result<(RunReport, T), E>,
    ) -> Result<(RunReport, T), E> {
        let (first, output) = simulate(self)?;
        let first_hash = first.hash;
        let first_plan = self.plan.clone();

        let report = self.test_suspects(first);
        if report.hash == first_hash && self.plan == first_plan {
            return Ok((report, output));
        }
        Ok((report, simulate(self)?.1))
    }

    /// Completes the examination of the run, given the report of its `first` simulation.
    fn test_suspects(&mut self, first: RunReport) -> RunReport {
        let mut first = Some(first);
        let Examination { plan, report } = squall_simulator::examine(&self.plan, |plan| {
            first.take().unwrap_or_else(|| self.sut.run(plan, &mut |_| {}))
        });

        if let Cow::Owned(derived) = plan {
            self.plan = derived;
        }
        report
    }

    /// Simulates the run once, without testing its suspects.
    pub fn simulate(&self) -> RunReport {
        self.observe(&mut |_| {})
    }

    /// Simulates the run once, and passes each event to `observer`.
    pub fn observe(&self, observer: &mut dyn FnMut(&Event)) -> RunReport {
        self.sut.run(&self.plan, observer)
    }

    /// Examines the run, and also returns the explanation of its first violation.
    pub fn explain(&self) -> (RunReport, recording::FailureSummary) {
        let Ok(result) = self.clone().examine_with(|run| {
            Ok::<_, Infallible>(recording::run_and_explain(
                |observer| run.observe(observer),
                &|_| {},
            ))
        });
        result
    }

    /// Simulates the run, and also returns its first difference from the `earlier` events.
    pub fn compare(
        &self,
        earlier: &mut dyn Iterator<Item = Event>,
    ) -> (RunReport, Option<RunDivergence>) {
        squall_simulator::first_divergence(earlier, |observer| self.observe(observer))
    }

    /// Returns the header of the run's trace, which is large for a long run.
    pub fn header(&self) -> TraceHeader {
        recording::trace_header(&self.sut, &self.plan, &self.overrides)
    }

    /// Simulates the run and writes its trace to `out`, with the log records that match `logs`.
    pub fn record(&self, logs: Option<&LogFilter>, out: impl Write) -> io::Result<Recording> {
        Recording::new(&self.header(), logs, out, &|observer| self.observe(observer))
    }

    /// Reruns a failure to record it, and returns the recording with the writer of its trace.
    ///
    /// If the system is nondeterministic, this makes several attempts to get the same `signature`,
    /// and calls `create` for each. Returns `None` if no attempt has the signature. A setup error has
    /// no signature, so its rerun must have the same `hash`.
    pub fn record_failure<W: Write>(
        &self,
        logs: Option<&LogFilter>,
        (hash, signature): (u64, Option<&Signature>),
        create: impl Fn() -> io::Result<W>,
    ) -> io::Result<Option<(Recording, W)>> {
        const MAX_ATTEMPTS: usize = 10;

        let attempts = if signature.is_some() { MAX_ATTEMPTS } else { 1 };
        for attempt in 0..attempts {
            let (_, (mut recording, out)) = self.clone().examine_with(|run| {
                let mut out = create()?;
                let recording = run.record(logs, &mut out)?;
                io::Result::Ok((recording.report.clone(), (recording, out)))
            })?;

            let is_same = recording.report.hash == hash;
            let violations = recording.report.verdict.violations();
            if is_same || violations.iter().any(|found| Some(&found.signature) == signature) {
                recording.has_diverged = attempt > 0 || !is_same;
                return Ok(Some((recording, out)));
            }
        }
        Ok(None)
    }
}
