//! What a simulation tells [`examine`](crate::examine()) about its outages and its probe.

use squall_checker::liveness::LivenessNote;
use squall_system::Nanos;
use squall_trace::AppliedExemption;

use crate::operator::RowKeys;

/// A moment of a simulation at which the cluster may have been stuck.
#[derive(Clone, Debug)]
pub struct Suspect {
    pub(crate) kind: SuspectKind,
    pub(crate) at: Nanos,
    /// The hash of the events up to that moment, which the derived plan must repeat.
    pub(crate) prior_hash: u64,
    /// The number of times that a fault or a node had started or ended by then.
    pub(crate) fault_changes: u64,
    /// The [slow recovery](LivenessNote::SlowRecovery) to report if the probe passes.
    pub(crate) note: Option<LivenessNote>,
}

/// The reason for a suspicion, which determines the probe that tests it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SuspectKind {
    /// An outage has lasted suspiciously long, or a required request is about to time out.
    Stall,
    /// An outage has lasted very long without any fault. The load itself may be its cause, so the
    /// probe keeps the workload running.
    StallUnderLoad,
    /// The fault phase should have ended with a probe, but the scenario has assertions, which
    /// presuppose that the faults end as written.
    SkippedProbe,
}

/// The course of a simulation's experiment: the probe that has ended its fault phase, or the look at a
/// server's rows that has replaced its final power failure.
#[derive(Clone, Debug, Default)]
pub struct ProbeResult {
    /// The hash of the events before the experiment.
    pub(crate) prior_hash: u64,
    /// If the probe has found no stall, the exemptions that it has needed.
    pub(crate) passed_with: Option<Vec<AppliedExemption>>,
    /// The rows at `limits.rows-at`, if the run has got that far.
    pub(crate) rows: Option<RowKeys>,
}
