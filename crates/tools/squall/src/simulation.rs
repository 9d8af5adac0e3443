//! The builder that configures and runs simulations.

use std::fmt::Display;
use std::path::PathBuf;

use squall_scenario::Case;

use crate::internal::planned_run::PlannedRun;
use crate::internal::recording::RUNS_DIRECTORY;
use crate::scenario::{Assertion, ScenarioSource};
use crate::{Error, Scenario, SimulationReport, Sut};

/// A system under test and a scenario, ready to run with any number of seeds.
///
/// Use [`run`](Self::run) or [`run_seeds`](Self::run_seeds) to examine the results yourself, or
/// [`check`](Self::check) to panic on the first failure.
///
/// The nodes run in the calling process. Their panics and invalid output become violations, but an
/// infinite loop hangs the caller. An abort, a stack overflow or a call to `exit` ends the process, which
/// then prints the seed and the first panic, and never has the status 0. The command line contains these
/// too, because it runs simulations in worker processes.
///
/// # Examples
///
/// ```
/// use squall::Simulation;
///
/// let simulation = Simulation::new(squall::demo::sut(), "steady").set("limits.duration", "200ms");
/// for report in simulation.run_seeds(0..3)? {
///     assert!(report.passed(), "{report}");
///     assert!(report.counters().ok > 0, "no operation succeeded");
/// }
/// # Ok::<(), squall::Error>(())
/// ```
#[derive(Clone, Debug)]
#[must_use = "a simulation does nothing until it is run"]
pub struct Simulation {
    pub(crate) sut: Sut,
    pub(crate) source: ScenarioSource,
    overrides: Vec<(String, String)>,
    assertions: Vec<Assertion>,
    pub(crate) artifact_dir: PathBuf,
}

impl Simulation {
    /// Creates a simulation. `scenario` can be a name, a path or a [`Scenario`]; see
    /// [`ScenarioSource`]. The scenario is not read until the simulation runs.
    pub fn new(sut: Sut, scenario: impl Into<ScenarioSource>) -> Self {
        #[cfg(unix)]
        let sut = sut.around_runs(crate::sudden_end::watch);
        let artifact_dir = RUNS_DIRECTORY.into();
        Simulation {
            sut,
            source: scenario.into(),
            overrides: Vec::new(),
            assertions: Vec::new(),
            artifact_dir,
        }
    }

    /// Overrides one scenario key, like `--set key=value` on the command line.
    ///
    /// Overriding a setting that the system does not support makes the run fail with
    /// [`Error::InvalidScenario`].
    pub fn set(mut self, key: &str, value: impl Display) -> Self {
        self.overrides.push((key.to_owned(), value.to_string()));
        self
    }

    /// Adds an assertion over the events of every run, like an `[[assert]]` entry in the scenario.
    ///
    /// # Examples
    ///
    /// ```
    /// use squall::Simulation;
    /// use squall::scenario::{Assertion, MILLISECOND};
    ///
    /// Simulation::new(squall::demo::sut(), "steady")
    ///     .set("limits.duration", "300ms")
    ///     .assert(Assertion::eventually("k:op.ok client:c1")?.before(200 * MILLISECOND))
    ///     .assert(Assertion::never("k:node.halt")?)
    ///     .check(0..2);
    /// # Ok::<(), squall::Error>(())
    /// ```
    pub fn assert(mut self, assertion: Assertion) -> Self {
        self.assertions.push(assertion);
        self
    }

    /// Turns on one of the system's [injected bugs](Sut::with_injected_bugs).
    pub fn inject_bug(self, id: &str) -> Self {
        self.set("inject-bug", id)
    }

    /// Sets the directory in which [`check`](Self::check) saves the trace and HTML report of a
    /// failure. The default is `.squall/runs`.
    pub fn artifact_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.artifact_dir = directory.into();
        self
    }

    /// Runs one seed.
    ///
    /// # Errors
    ///
    /// Returns an error if the scenario cannot be [loaded](ScenarioSource::load) or an override is
    /// invalid, and [`Error::Unsupported`] if the system does something that can't be simulated.
    pub fn run(&self, seed: u64) -> Result<SimulationReport, Error> {
        self.run_scenario(&self.load()?.0, seed).checked()
    }

    /// Returns an iterator that runs one seed each time it is advanced. If the system does something that
    /// can't be simulated, the run is inconclusive.
    ///
    /// # Errors
    ///
    /// Returns an error if the scenario cannot be [loaded](ScenarioSource::load) or an override is
    /// invalid.
    pub fn run_seeds<I: IntoIterator<Item = u64>>(
        &self,
        seeds: I,
    ) -> Result<impl Iterator<Item = SimulationReport> + use<I>, Error> {
        let simulation = self.clone();
        let scenario = self.load()?.0;
        Ok(seeds.into_iter().map(move |seed| simulation.run_scenario(&scenario, seed)))
    }

    /// Returns the scenario, and also the case if the source is a case file.
    pub(crate) fn load(&self) -> Result<(Scenario, Option<Case>), Error> {
        let (mut scenario, case) = self.source.load_with_overrides(&self.sut, &self.overrides)?;
        if self.assertions.is_empty() {
            return Ok((scenario, case));
        }

        // Loading the scenario again validates the added assertions.
        scenario.assertions.extend_from_slice(&self.assertions);
        Ok((ScenarioSource::from(scenario).load(&self.sut)?, case))
    }

    pub(crate) fn run_scenario(&self, scenario: &Scenario, seed: u64) -> SimulationReport {
        let mut run = self.plan(scenario, seed);
        let report = run.run_to_verdict();
        SimulationReport::from_parts(run, report)
    }

    pub(crate) fn plan(&self, scenario: &Scenario, seed: u64) -> PlannedRun {
        PlannedRun::new(&self.sut, scenario, seed, &self.overrides)
    }
}
