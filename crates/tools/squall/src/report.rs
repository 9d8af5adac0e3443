//! The result of one simulated run.

use std::fmt;
use std::io::{self, Write};
use std::sync::OnceLock;

use squall_report::{ReportInput, SuggestedCommands};
use squall_simulator::{LivenessNote, RunDivergence, RunReport, first_divergence};
use squall_system::diagnostics::{LogFilter, LogRecord};
use squall_trace::account::NoteKind;

use crate::internal::logging;
use crate::internal::planned_run::PlannedRun;
use crate::internal::recording::{self, Recording};
use crate::trace::{AppliedExemption, Assessment, Counters, CoveragePoint, Event, History};
use crate::{Scenario, Verdict, Violation};

/// The result of running one seed of a [`Simulation`](crate::Simulation).
///
/// The `Display` output summarizes the verdict, and is suitable as an assertion message.
///
/// A run can produce millions of events, so they are not stored. The methods that need them run the
/// seed again, which gives the same events as long as the system is deterministic.
pub struct SimulationReport {
    pub(crate) run: PlannedRun,
    pub(crate) report: RunReport,
    events: OnceLock<Vec<Event>>,
}

impl SimulationReport {
    /// Creates the result of a `run` that has already been simulated.
    pub(crate) fn from_parts(run: PlannedRun, report: RunReport) -> Self {
        SimulationReport { run, report, events: OnceLock::new() }
    }

    /// Returns this report, or an error if the system can't be simulated.
    pub(crate) fn checked(self) -> Result<Self, crate::Error> {
        crate::internal::check_setup(&self.report).map(|()| self)
    }

    /// Returns the seed of the run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.run.plan.seed
    }

    /// Returns the scenario, with the overrides and this seed's randomized options applied.
    #[must_use]
    pub fn scenario(&self) -> &Scenario {
        &self.run.plan.scenario
    }

    /// Returns whether the run passed, failed or was inconclusive.
    #[must_use]
    pub fn verdict(&self) -> &Verdict {
        &self.report.verdict
    }

    /// Returns true if the verdict is [`Verdict::Pass`]. An inconclusive run has not passed.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.report.verdict == Verdict::Pass
    }

    /// Returns the violations that the checks found. The slice is empty unless the run failed.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        self.report.verdict.violations()
    }

    /// Returns the client operations and their results.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.report.history
    }

    /// Returns the coverage points that the run reached, each with its number of hits.
    pub fn coverage(&self) -> impl Iterator<Item = (CoveragePoint, u32)> {
        self.report.coverage.iter().map(|reached| (reached.point, reached.hits))
    }

    /// Returns the hit count of each `sometimes!` and `buggify!` in the application's code, sorted
    /// by name. The names have the form `app/NAME` and `buggify/NAME`, respectively.
    ///
    /// A `sometimes!` that was evaluated but never true has 0 hits.
    pub fn application_coverage(&self) -> impl Iterator<Item = (&str, u32)> {
        self.report.application_coverage.iter().map(|(name, hits)| (name.as_str(), *hits))
    }

    /// Returns true if the run reached a coverage point.
    #[must_use]
    pub fn reached(&self, point: CoveragePoint) -> bool {
        self.coverage().any(|(reached, _)| reached == point)
    }

    /// Returns the names of the checks that this run has left out, or given nothing to examine.
    /// Even if the run
    /// passed, the properties that these checks cover were not tested.
    pub fn untested_checks(&self) -> impl Iterator<Item = &'static str> {
        self.report.untested_checks().map(|(check, _)| check)
    }

    /// Returns the keys of the active workarounds for known bugs in the system's Raft library. They only
    /// exist in the simulator, so a production system still has those bugs. Set `node.workarounds` to
    /// false to test the library itself.
    #[must_use]
    pub fn workarounds(&self) -> Vec<&'static str> {
        self.report.setup.workarounds.clone()
    }

    /// Returns the settings and fault kinds that were skipped because the system does not support
    /// them, each with the reason.
    pub fn not_tested(&self) -> impl Iterator<Item = (&str, &str)> {
        self.report.unsupported.keys().map(|skipped| (&*skipped.item, skipped.reason))
    }

    /// Returns each fault kind planned for this run, such as `clog` or `disk/bit-rot`, with a flag
    /// that is true if at least one such fault had an effect.
    ///
    /// Kinds that the system does not support are listed by [`not_tested`](Self::not_tested) instead.
    pub fn fault_kinds(&self) -> impl Iterator<Item = (&str, bool)> {
        self.report.fault_kinds.iter().map(|(kind, had_effect)| (kind.as_str(), *had_effect))
    }

    /// Returns the observations of the liveness check that didn't fail the run, such as a slow recovery.
    pub fn liveness_notes(&self) -> impl Iterator<Item = &LivenessNote> {
        self.report.availability.notes.iter()
    }

    /// Returns the result of each health check.
    #[must_use]
    pub fn health(&self) -> &[Assessment] {
        &self.report.health
    }

    /// Returns every application of a rule that has allowed a failure or skipped a check.
    #[must_use]
    pub fn applied_exemptions(&self) -> &[AppliedExemption] {
        &self.report.applied_exemptions
    }

    /// Returns counts of operations, elections, faults and other occurrences.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.report.counters
    }

    /// Returns a hash of all events. Identical runs have the same hash.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.report.hash
    }

    /// Returns the number of events, without running the seed again.
    #[must_use]
    pub fn event_count(&self) -> u64 {
        self.report.events
    }

    /// Returns every event of the run, in order. The first call runs the seed again.
    ///
    /// # Panics
    ///
    /// Panics if the system is nondeterministic, so that the second run differs from the first.
    #[must_use]
    pub fn events(&self) -> &[Event] {
        self.events.get_or_init(|| {
            let mut events = Vec::new();
            let is_same = self.replay(|event| events.push(event.clone()));
            assert!(is_same, "{}", self.nondeterminism_message());
            events
        })
    }

    /// Runs the seed again and passes each event to `observer`. Returns false if the events differ
    /// from those of the original run, which means that the system is nondeterministic.
    pub fn replay(&self, mut observer: impl FnMut(&Event)) -> bool {
        self.run.simulate_once(&mut observer).hash() == self.report.hash
    }

    /// Runs the seed again and returns the system's `log`, `tracing` and `slog` records that match
    /// `filter`. Filters use the `RUST_LOG` syntax, such as `"info"`.
    #[must_use]
    pub fn logs(&self, filter: &LogFilter) -> Vec<LogRecord> {
        let (session, records) = logging::collecting(Some(filter));
        session.scope(|| self.replay(|_| {}));
        records.try_iter().collect()
    }

    /// Returns the backtrace of the first panic in a node, if there was one and `RUST_BACKTRACE` is
    /// set.
    #[must_use]
    pub fn backtrace(&self) -> Option<&std::backtrace::Backtrace> {
        self.report.backtrace.as_deref()
    }

    /// Runs the seed again, and describes the cause of the first violation and the events that led
    /// to it. Returns `None` unless the run failed.
    #[must_use]
    pub fn explain(&self) -> Option<String> {
        self.violations().first()?;

        let (rerun, lines) =
            recording::run_and_explain(|observer| self.run.simulate_once(observer), &|_| {});
        let is_same = rerun.hash() == self.report.hash;
        Some(if is_same { lines.lines().join("\n") } else { self.nondeterminism_message() })
    }

    /// Runs the seed twice more, and returns the first event at which the two runs differ.
    pub(crate) fn divergence(&self) -> Option<RunDivergence> {
        let mut events = Vec::new();
        self.replay(|event| events.push(event.clone()));
        first_divergence(&mut events.into_iter(), |observer| self.run.simulate_once(observer)).1
    }

    fn nondeterminism_message(&self) -> String {
        format!("{} is nondeterministic with seed {}", self.run.sut.name(), self.seed())
    }

    /// Runs the seed again and writes its trace as JSON lines, for `squall inspect` and
    /// `squall replay`. The trace includes the log records that `RUST_LOG` selects.
    ///
    /// # Errors
    ///
    /// Returns any error from writing to `out`. Also fails if the system is nondeterministic, in
    /// which case the trace that was written is of a different run and should be discarded.
    pub fn write_trace(&self, out: impl Write) -> io::Result<()> {
        let logs = logging::filter_from_env().ok().flatten();
        let rerun = Recording::new(&self.run.header(), logs.as_ref(), out, &|observer| {
            self.run.simulate_once(observer)
        })?;
        match rerun.result.hash() == self.report.hash {
            true => Ok(()),
            false => Err(io::Error::other(self.nondeterminism_message())),
        }
    }

    /// Reruns a failure to record it; see [`PlannedRun::record_failure`].
    pub(crate) fn record_failure<W: Write>(
        &self,
        create: impl Fn() -> io::Result<W>,
    ) -> io::Result<Option<Recording>> {
        let logs = logging::filter_from_env().ok().flatten();
        let Some(signature) = self.report.verdict.signature() else { return Ok(None) };
        let expected = (self.report.hash, Some(&signature));
        let recorded = self.run.record_failure(logs.as_ref(), expected, create)?;
        Ok(recorded.map(|(recording, _)| recording))
    }

    /// Runs the seed again and writes a self-contained HTML report.
    ///
    /// # Errors
    ///
    /// Returns any error from writing to `out`.
    pub fn write_html(&self, mut out: impl Write) -> io::Result<()> {
        let mut trace = Vec::new();
        self.write_trace(&mut trace)?;

        let recording = squall_trace::open_trace(&*trace)
            .and_then(|mut reader| reader.read_all())
            .map_err(|problem| io::Error::other(problem.to_string()))?;

        squall_report::write_report(
            &ReportInput::from_trace(recording, SuggestedCommands::default()),
            &mut out,
        )
    }
}

impl fmt::Display for SimulationReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "scenario `{}`, seed {}: ", self.run.plan.scenario.name, self.seed())?;
        match &self.report.verdict {
            Verdict::Pass => {
                write!(f, "passed")?;
                let notes = self.report.account().notes;
                let mut shown = notes.iter().filter(|note| note.kind < NoteKind::Minor);
                shown.try_for_each(|note| write!(f, "; {note}"))
            }
            Verdict::Inconclusive(reason) => write!(f, "inconclusive: {reason}"),
            Verdict::Fail(violations) => {
                write!(f, "failed with {}: {}", violations[0].signature, violations[0].message)
            }
        }
    }
}

impl fmt::Debug for SimulationReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimulationReport")
            .field("sut", &self.run.sut)
            .field("scenario", &self.run.plan.scenario.name)
            .field("seed", &self.run.plan.seed)
            .field("verdict", &self.report.verdict)
            .finish_non_exhaustive()
    }
}
