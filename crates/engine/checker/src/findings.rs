//! Where broken promises are gathered: each kind of each check once, so that a run that is broken
//! for good does not drown its beginning.

use std::collections::BTreeSet;

use squall_history::violation::ViolationKind;
use squall_history::{OpId, Violation};
use squall_system::{Nanos, NodeId, Note};
use squall_trace::Event;

/// A note, with its node and its place in the order of events.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeNote<'a> {
    /// The place in the order of events.
    pub(crate) seq: u64,
    /// When, in virtual nanoseconds.
    pub(crate) at: Nanos,
    /// The node.
    pub(crate) node: NodeId,
    /// The note.
    pub(crate) note: &'a Note,
}

/// The violations of a run in the order of discovery.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    found: Vec<Violation>,
    /// How many of them have their time and their indexes.
    placed: usize,
    seen: BTreeSet<String>,
}

impl Findings {
    /// Adds a violation, unless one of the same signature is there already.
    ///
    /// # Panics
    ///
    /// If no event proves it.
    pub(crate) fn add(&mut self, violation: Violation) {
        assert!(!violation.core.is_empty(), "no event proves this: {}", violation.message);
        if self.seen.insert(violation.signature()) {
            self.found.push(violation);
        }
    }

    /// Adds a violation of an invariant: `proof` are the nodes and the events that show it.
    pub(crate) fn report(
        &mut self,
        kind: impl ViolationKind,
        proof: &[(NodeId, u64)],
        message: String,
    ) {
        self.add(Violation::new(kind, message).with_events(proof));
    }

    /// As [`Findings::report`], of a violation that concerns an operation.
    pub(crate) fn report_of(
        &mut self,
        id: OpId,
        kind: impl ViolationKind,
        proof: &[(NodeId, u64)],
        message: String,
    ) {
        let violation = Violation::new(kind, message).with_events(proof);
        self.add(Violation { ops: vec![id], ..violation });
    }

    /// Gives what an event showed the time of the event and the index that it names.
    #[inline]
    pub(crate) fn place(&mut self, event: &Event) {
        if self.placed < self.found.len() {
            self.place_new(event);
        }
    }

    #[cold]
    fn place_new(&mut self, event: &Event) {
        for violation in &mut self.found[self.placed..] {
            violation.at = event.at;
            violation.indexes.extend(event.kind.about().index);
        }
        self.placed = self.found.len();
    }

    /// Takes back what is no violation after all.
    pub(crate) fn withdraw(&mut self, is_meant: impl Fn(&Violation) -> bool) {
        let seen = &mut self.seen;
        self.found.retain(|violation| {
            let goes = is_meant(violation);
            if goes {
                seen.remove(&violation.signature());
            }
            !goes
        });
        self.placed = self.placed.min(self.found.len());
    }

    /// What was found so far.
    pub(crate) fn found(&self) -> &[Violation] {
        &self.found
    }

    /// What was found, the earliest proof first. Equal ones keep the order of discovery.
    pub(crate) fn into_sorted(self) -> Vec<Violation> {
        let mut found = self.found;
        found.sort_by_key(|violation| violation.core.last().copied().unwrap_or(u64::MAX));
        found
    }
}
