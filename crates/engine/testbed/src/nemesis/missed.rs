//! Tracking of planned faults that had no effect.
//!
//! If a scripted fault has no effect, the run tested less than the scenario describes. It is then
//! inconclusive, unless the fault is marked optional. Random faults are always optional, and their
//! misses are only counted.

use squall_scenario::{CrashPoint, Fault, Plan};
use squall_system::{Nanos, NodeId};
use squall_trace::{Event, EventKind, FaultId};

use crate::plan;

/// A planned fault that had no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissedFault {
    /// The fault's ID in the plan, such as `f3`.
    pub id: String,
    /// The kind of fault, as it is written in a scenario file, such as `crash`.
    pub kind: &'static str,
    /// The planned start time.
    pub at: Nanos,
    /// Whether the run can pass without this fault.
    pub optional: bool,
    /// Whether the fault was skipped because the system under test doesn't support it.
    pub unsupported: bool,
    /// A human-readable explanation of why the fault had no effect.
    pub reason: String,
}

impl MissedFault {
    /// Returns a one-line message that names the fault and the reason.
    #[must_use]
    pub fn message(&self) -> String {
        let MissedFault { id, kind, at, reason, .. } = self;
        format!("fault {id} ({kind} at {}) had no effect: {reason}", squall_trace::text::time(*at))
    }
}

/// Why a planned fault had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissReason {
    /// The target was down.
    Down(NodeId),
    /// The target had exited permanently.
    Halted(NodeId),
    /// The target had not joined the cluster or had been removed.
    NotMember(NodeId),
    /// No running node matched the target.
    NoRunningTarget,
    /// A graceful stop of the target was already in progress.
    Stopping,
    /// The fault would have exceeded `budget.unavailable`.
    Budget,
    /// The fault would have exceeded `budget.data-loss`.
    DataLoss,
    /// The fault's partition shape matched no network links.
    NoLink,
    /// No membership change of this kind was possible.
    NoChange,
    /// A membership change or leadership transfer did not complete. Holds the last error response,
    /// if any.
    Incomplete(Option<&'static str>),
    /// The crash was set to occur at a particular effect, such as the third sync, but the node
    /// never performed that effect.
    NoEffect,
    /// No disk operation was affected while the fault was active.
    NoOperation,
    /// The trigger did not match often enough.
    NotTriggered {
        /// The number of matches.
        seen: u32,
    },
    /// The fault phase had already ended.
    FaultPhaseEnded,
    /// The system's contract excludes the fault, for the given reason.
    Unsupported(&'static str),
}

impl MissReason {
    fn message(self) -> String {
        match self {
            MissReason::Down(node) => format!("n{node} was down"),
            MissReason::Halted(node) => format!("n{node} had exited permanently"),
            MissReason::NotMember(node) => format!("n{node} was not a cluster member"),
            MissReason::NoRunningTarget => "no running node matched the target".to_owned(),
            MissReason::Stopping => "the target was already shutting down".to_owned(),
            MissReason::Budget => "it would have exceeded `budget.unavailable`".to_owned(),
            MissReason::DataLoss => "it would have exceeded `budget.data-loss`".to_owned(),
            MissReason::NoLink => "it matched no network links".to_owned(),
            MissReason::NoChange => {
                "this membership change was not possible with the current members".to_owned()
            }
            MissReason::Incomplete(None) => "the change did not complete in time".to_owned(),
            MissReason::Incomplete(Some(refusal)) => {
                format!("the change did not complete (last response: {refusal})")
            }
            MissReason::NoEffect => "the node never reached the configured crash point".to_owned(),
            MissReason::NoOperation => "no disk operation was affected".to_owned(),
            MissReason::NotTriggered { seen: 0 } => "its `when` condition never matched".to_owned(),
            MissReason::NotTriggered { seen } => {
                format!(
                    "its `when` condition did not match often enough (number of matches: {seen})"
                )
            }
            MissReason::FaultPhaseEnded => "the fault phase had ended".to_owned(),
            MissReason::Unsupported(reason) => {
                format!("unsupported by this system, because {reason}")
            }
        }
    }
}

/// Collects the faults that had no effect during a run.
#[derive(Debug, Default)]
pub(crate) struct MissTracker {
    /// The faults that have started but have not affected anything yet.
    waiting: Vec<FaultId>,
    found: Vec<(FaultId, MissReason)>,
}

impl MissTracker {
    /// Registers a fault that has started but will only take effect when the node performs a
    /// matching action, such as a disk write.
    pub(crate) fn wait(&mut self, fault: FaultId) {
        self.waiting.push(fault);
    }

    /// Records that a fault had no effect.
    pub(crate) fn record(&mut self, fault: FaultId, reason: MissReason) {
        self.found.push((fault, reason));
    }

    #[inline]
    pub(crate) fn observe(&mut self, event: &Event) {
        if let EventKind::Crash { fault, .. } | EventKind::DiskFault { fault, .. } = &event.kind
            && !self.waiting.is_empty()
        {
            self.waiting.retain(|waiting| waiting != fault);
        }
    }

    /// Records all faults that are still waiting as missed. Called when the fault phase ends.
    pub(crate) fn end_fault_phase(&mut self, plan: &Plan) {
        for fault in std::mem::take(&mut self.waiting) {
            let reason = match plan::fault(plan, fault).fault {
                Fault::Crash(_) => MissReason::NoEffect,
                _ => MissReason::NoOperation,
            };
            self.found.push((fault, reason));
        }
    }

    /// Returns the missed faults in plan order.
    pub(crate) fn report(mut self, plan: &Plan) -> Vec<MissedFault> {
        self.found.sort_by_key(|(fault, _)| *fault);
        let missed = |(number, reason): (FaultId, MissReason)| {
            let fault = plan::fault(plan, number);
            MissedFault {
                id: fault.id.clone(),
                kind: fault.fault.kind(),
                at: fault.at,
                optional: fault.optional,
                unsupported: matches!(reason, MissReason::Unsupported(_)),
                reason: reason.message(),
            }
        };
        self.found.into_iter().map(missed).collect()
    }
}

/// Returns `true` if the fault only takes effect when the node later performs a matching action,
/// which may never happen.
pub(crate) fn is_deferred(fault: &Fault) -> bool {
    match fault {
        Fault::Crash(crash) => crash.point != CrashPoint::Now,
        Fault::Disk(disk) => disk.fault.kind.has_duration(),
        _ => false,
    }
}

/// Returns a message explaining that the run is inconclusive because a required fault had no
/// effect, or `None` if there is no such fault.
pub(crate) fn inconclusive_reason(missed: &[MissedFault]) -> Option<String> {
    let mut needed = missed.iter().filter(|fault| !fault.optional && !fault.unsupported);
    let first = needed.next()?.message();
    Some(match needed.count() {
        0 => first,
        1 => format!("{first}; one other scripted fault also had no effect"),
        more => format!("{first}; {more} other scripted faults also had no effect"),
    })
}
