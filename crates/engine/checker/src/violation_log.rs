//! The violations found in a run.
//!
//! Every violation is kept, even one that seems to repeat another. A known failure may explain only the
//! first of them, so only the judge can tell whether the second says anything new.

use squall_history::OpId;
use squall_system::{Nanos, NodeId, RaftEvent, RaftEventKind, RaftEventKinds};
use squall_trace::violation::ViolationKind;
use squall_trace::{CheckId, Event, Inconclusive, InconclusiveCause, Moment, Violation};

/// The memory that the violations of one run may take, in bytes.
const MAX_BYTES: usize = 256 << 20;

/// The memory that a violation takes besides its message, roughly.
const VIOLATION_BYTES: usize = 512;

/// A list of violations that can't exhaust the memory.
#[derive(Debug, Default)]
pub struct ViolationList {
    kept: Vec<Violation>,
    bytes: usize,
}

impl ViolationList {
    /// Adds a violation, unless the list is full.
    pub fn push(&mut self, violation: Violation) {
        self.bytes += VIOLATION_BYTES + violation.message.len();
        if !self.has_overflowed() || self.kept.is_empty() {
            self.kept.push(violation);
        }
    }

    /// Returns `true` if the list is full, so that it may lack some violations.
    #[must_use]
    pub fn has_overflowed(&self) -> bool {
        self.bytes > MAX_BYTES
    }

    /// Returns the violations, and the reason why the run can't pass if some of them were lost.
    #[must_use]
    pub fn finish(self) -> (Vec<Violation>, Option<Inconclusive>) {
        let reason = "the run had too many violations to judge them all; shorten it";
        let doubt = Inconclusive::new(InconclusiveCause::RunLimit, reason);
        let doubt = self.has_overflowed().then_some(doubt);
        (self.kept, doubt)
    }
}

/// A kind of violation that is inferred from Raft events.
pub(crate) trait Invariant: ViolationKind {
    /// Returns the kinds of Raft event that a system must report for this kind of violation to be
    /// detected reliably.
    fn inputs(self) -> Inputs;
}

/// The Raft events from which a kind of violation is inferred.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inputs {
    pub(crate) kinds: RaftEventKinds,
    /// Whether every configuration must be reported with its index.
    pub(crate) needs_conf_index: bool,
}

impl Inputs {
    pub(crate) const fn of(kinds: &[RaftEventKind]) -> Self {
        Inputs { kinds: RaftEventKinds::of(kinds), needs_conf_index: false }
    }

    pub(crate) const fn union(self, other: Self) -> Self {
        Inputs {
            kinds: self.kinds.union(other.kinds),
            needs_conf_index: self.needs_conf_index || other.needs_conf_index,
        }
    }
}

/// A Raft event together with the node that reported it and its position in the run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeEvent<'a> {
    /// The sequence number of the event.
    pub(crate) seq: u64,
    /// The virtual time, in nanoseconds.
    pub(crate) at: Nanos,
    pub(crate) node: NodeId,
    pub(crate) raft_event: &'a RaftEvent,
}

/// The violations of a run, in order of discovery.
#[derive(Debug, Default)]
pub(crate) struct ViolationLog {
    found: ViolationList,
    /// The number of violations at the start of `found` whose time and log index have already been
    /// filled in.
    annotated: usize,
    /// The kinds of Raft event that the system has declared or emitted so far.
    pub(crate) reported: RaftEventKinds,
    /// The kinds of Raft event that the system reports but the checks can't interpret, because
    /// related kinds are not reported.
    pub(crate) ambiguous: RaftEventKinds,
    /// Whether a node has reported a configuration without its index.
    pub(crate) lacks_conf_index: bool,
}

impl ViolationLog {
    /// Returns the kinds of Raft event that checks may rely on.
    pub(crate) fn available(&self) -> RaftEventKinds {
        self.reported.difference(self.ambiguous)
    }

    /// Returns `true` if the system reports every kind of Raft event needed to detect the violation
    /// `kind`.
    pub(crate) fn is_enabled(&self, kind: impl Invariant) -> bool {
        self.can_rely_on(kind.inputs())
    }

    /// Returns `true` if the system reports all of `inputs`, in a form that the checks can interpret.
    pub(crate) fn can_rely_on(&self, inputs: Inputs) -> bool {
        self.available().contains_all(inputs.kinds)
            && !(inputs.needs_conf_index && self.lacks_conf_index)
    }

    /// Adds a violation.
    ///
    /// # Panics
    ///
    /// Panics if the violation cites no events as evidence.
    pub(crate) fn add(&mut self, violation: Violation) {
        assert!(!violation.core.is_empty(), "violation has no evidence: {}", violation.message);
        self.found.push(violation);
    }

    /// Adds a violation whose evidence is the given `(node, sequence number)` pairs. Does nothing
    /// if the system doesn't report the Raft events needed to detect `kind`.
    pub(crate) fn report(
        &mut self,
        kind: impl Invariant,
        evidence: &[(NodeId, u64)],
        message: String,
    ) {
        if self.is_enabled(kind) {
            self.add(Violation::new(kind, message).with_events(evidence));
        }
    }

    /// Like [`report`](Self::report), for a violation by one node. The evidence is `event`, and the
    /// sequence numbers of that node's `earlier` events.
    pub(crate) fn report_at(
        &mut self,
        event: NodeEvent<'_>,
        kind: impl Invariant,
        earlier: &[u64],
        message: String,
    ) {
        let evidence = earlier.iter().chain([&event.seq]).map(|seq| (event.node, *seq));
        self.report(kind, &Vec::from_iter(evidence), message);
    }

    /// Like [`report`](Self::report), but also records the operation that the violation concerns.
    pub(crate) fn report_for_op(
        &mut self,
        id: OpId,
        kind: impl Invariant,
        evidence: &[(NodeId, u64)],
        message: String,
    ) {
        if self.is_enabled(kind) {
            let violation = Violation::new(kind, message).with_events(evidence);
            self.add(Violation { ops: vec![id], ..violation });
        }
    }

    /// Records that the violations of `kind` which the current event has revealed happened earlier.
    pub(crate) fn backdate(&mut self, kind: impl Invariant, happened: Moment) {
        for violation in &mut self.found.kept[self.annotated..] {
            if violation.is(kind) {
                violation.happened.get_or_insert(happened);
            }
        }
    }

    /// Copies the time and log index of `event` to every violation that was added since the
    /// previous call.
    #[inline]
    pub(crate) fn annotate(&mut self, event: &Event) {
        if self.annotated < self.found.kept.len() {
            self.annotate_new(event);
        }
    }

    #[cold]
    fn annotate_new(&mut self, event: &Event) {
        for violation in &mut self.found.kept[self.annotated..] {
            violation.at = event.at;
            if violation.core.contains(&event.seq) {
                violation.happened.get_or_insert(event.moment());
            }
            violation.indexes.extend(event.kind.subject().index.filter(|index| *index > 0));
        }
        self.annotated = self.found.kept.len();
    }

    /// Returns the violations in order of discovery.
    pub(crate) fn found(&self) -> &[Violation] {
        &self.found.kept
    }

    /// Returns the violations, sorted by the sequence number of the last event that each one cites.
    /// Ties keep their order of discovery. Also returns a doubt if the log has overflowed.
    ///
    /// A complaint about the order of events goes before the violations that it may explain.
    pub(crate) fn into_sorted(self) -> (Vec<Violation>, Option<Inconclusive>) {
        let (mut found, overflow) = self.found.finish();
        found.sort_by_key(|violation| match violation.is_from(CheckId::Adapter) {
            true => (violation.core.first().copied(), 0),
            false => (violation.core.last().copied(), 1),
        });
        (found, overflow)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::liveness::Liveness;

    #[test]
    fn list_that_loses_a_violation_casts_doubt_on_the_run() {
        let mut list = ViolationList { kept: Vec::new(), bytes: MAX_BYTES - VIOLATION_BYTES };
        list.push(Violation::new(Liveness::NoAnswer, String::new()));
        assert!(!list.has_overflowed());

        list.push(Violation::new(Liveness::NoAnswer, String::new()));
        let (kept, doubt) = list.finish();
        assert_eq!((kept.len(), doubt.unwrap().cause), (1, InconclusiveCause::RunLimit));
    }
}
