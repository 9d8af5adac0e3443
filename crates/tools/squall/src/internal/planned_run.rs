//! One seed of a scenario, together with the system that runs it.

use std::borrow::Cow;
use std::io::{self, Write};

use squall_scenario::{Plan, Scenario};
use squall_simulator::{Examination, Provisional, RunReport};
use squall_system::diagnostics::LogFilter;
use squall_trace::{Event, Signature, TraceHeader};

use crate::Sut;
use crate::internal::recording::{self, Recording};

/// Everything that determines a run. Each of the methods that simulate it starts from scratch, so
/// they all see the same events as long as the system is deterministic.
///
/// [`run_to_verdict`](Self::run_to_verdict) decides whether the run passes, which may take
/// [several simulations](squall_simulator::examine()). [`simulate_once`](Self::simulate_once) only
/// produces the events, so its result is [`Provisional`].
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

    /// Simulates the run as often as its verdict needs, and returns the final report.
    ///
    /// The verdict may come from a variation of the plan, such as one that stops injecting faults
    /// during an outage. That then replaces `self.plan`, so that a single simulation repeats the result.
    pub fn run_to_verdict(&mut self) -> RunReport {
        let first = self.simulate_once(&mut |_| {});
        self.reach_verdict(first)
    }

    /// Like [`run_to_verdict`](Self::run_to_verdict), but also returns some output of the simulation
    /// that has produced the report, such as its trace.
    ///
    /// `simulate` must simulate the run that it is given. It is called for this run, and a second time
    /// if the verdict comes from another simulation.
    pub fn run_to_verdict_with<T, E>(
        &mut self,
        mut simulate: impl FnMut(&PlannedRun) -> Result<(Provisional, T), E>,
    ) -> Result<(RunReport, T), E> {
        let (first, output) = simulate(self)?;
        let first_hash = first.hash();
        let first_plan = self.plan.clone();

        let report = self.reach_verdict(first);
        if report.hash == first_hash && self.plan == first_plan {
            return Ok((report, output));
        }
        Ok((report, simulate(self)?.1))
    }

    /// Performs the simulations that the verdict needs after the `first` one.
    fn reach_verdict(&mut self, first: Provisional) -> RunReport {
        let mut first = Some(first);
        let Examination { plan, report } = squall_simulator::examine(&self.plan, |plan| {
            first.take().unwrap_or_else(|| self.sut.simulate_once(plan, &mut |_| {}))
        });

        if let Cow::Owned(derived) = plan {
            self.plan = derived;
        }
        report
    }

    /// Simulates the run once, and passes each event to `observer`.
    pub fn simulate_once(&self, observer: &mut dyn FnMut(&Event)) -> Provisional {
        self.sut.simulate_once(&self.plan, observer)
    }

    /// Returns the header of the run's trace, which is large for a long run.
    pub fn header(&self) -> TraceHeader {
        recording::trace_header(&self.sut, &self.plan, &self.overrides)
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
            let (_, (mut recording, out)) = self.clone().run_to_verdict_with(|run| {
                let mut out = create()?;
                let recording = Recording::new(&run.header(), logs, &mut out, &|observer| {
                    run.simulate_once(observer)
                })?;
                io::Result::Ok((recording.result.clone(), (recording, out)))
            })?;

            let is_same = recording.result.hash() == hash;
            let violations = recording.result.violations();
            if is_same || violations.iter().any(|found| Some(&found.signature) == signature) {
                recording.has_diverged = attempt > 0 || !is_same;
                return Ok(Some((recording, out)));
            }
        }
        Ok(None)
    }
}
