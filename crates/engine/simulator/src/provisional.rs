//! The result of a single simulation, whose pass is not final.

use squall_system::Nanos;
use squall_trace::{Signature, Violation};

use crate::RunReport;

/// The result of one simulation, which has no verdict yet.
///
/// A violation is certain, but a pass is not. The cluster may have been stuck until a later fault
/// happened to rescue it, which only further simulations can tell. [`examine`](crate::examine())
/// performs those, and returns the final [`RunReport`]:
///
/// ```
/// # use squall_simulator::{Provisional, examine};
/// # use squall_trace::Verdict;
/// fn passes(plan: &squall_scenario::Plan, simulate: fn(&squall_scenario::Plan) -> Provisional) -> bool {
///     examine(plan, simulate).report.verdict == Verdict::Pass
/// }
/// ```
///
/// Skipping that step would hide such failures, so it doesn't compile:
///
/// ```compile_fail,E0609
/// # use squall_simulator::Provisional;
/// # use squall_trace::Verdict;
/// fn passes(plan: &squall_scenario::Plan, simulate: fn(&squall_scenario::Plan) -> Provisional) -> bool {
///     simulate(plan).verdict == Verdict::Pass
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Provisional(RunReport);

impl Provisional {
    /// Returns the hash of the simulation's events.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.0.hash
    }

    /// Returns the number of events.
    #[must_use]
    pub fn event_count(&self) -> u64 {
        self.0.events
    }

    pub(crate) fn end_time(&self) -> Nanos {
        self.0.end_time
    }

    pub(crate) fn has_setup_error(&self) -> bool {
        self.0.setup_error.is_some()
    }

    /// Returns the violations that this simulation has found. Further simulations may find others,
    /// even if there are none.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        self.0.verdict.violations()
    }

    /// Returns the signature of the first violation, if there is one.
    #[must_use]
    pub fn signature(&self) -> Option<Signature> {
        self.0.verdict.signature()
    }

    /// Returns the report as it is, without checking whether the cluster was stuck.
    ///
    /// Its verdict may be a false pass. Say in a comment why that does no harm.
    #[must_use]
    pub fn into_unchecked(self) -> RunReport {
        self.0
    }
}

impl From<RunReport> for Provisional {
    fn from(report: RunReport) -> Self {
        Provisional(report)
    }
}
