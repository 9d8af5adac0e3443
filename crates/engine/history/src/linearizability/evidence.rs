//! Selects the operations that are displayed for a violation on a key-value history.
//!
//! A minimized subhistory proves that the history is not linearizable, but it doesn't always show
//! the reason. A window omits the writes that precede it, so `get "a"; get "ab"` is a valid
//! counterexample if no write was in flight. To a reader, those two operations look legal, because
//! some other client might have appended `"b"` between them. The displayed operations therefore also
//! include the *sources* of the values that they observed: here, `put "a"` and `append "b"`.
//!
//! The selection can be linearizable by itself, either because it omits the start of a long
//! subhistory, or because it includes a source but not the write that replaced it. It is therefore
//! checked, and extended until the contradiction is visible.

use std::collections::BTreeSet;

use squall_system::ValueChange;

use super::describe::OperationTerminology;
use super::effects::{
    Content, can_be_built, can_produce, expected_by, failed, observed, written_value,
};
use super::explanation::ViolationExplanation;
use super::subhistory::Subhistory;
use crate::{OpId, Operation, Outcome};

/// The number of operations after which only those that the contradiction needs are added.
const MAX_CONTEXT: usize = 12;

/// The maximum number of operations to display if no specific explanation applies, or if the
/// contradiction needs that many.
const MAX_UNEXPLAINED: usize = 64;

/// Returns the operations to display for the last response in `part`, in invocation order. `claim`
/// explains why that response is impossible, and `all` holds every operation on the key.
pub(super) fn select(
    part: &Subhistory<'_>,
    claim: &ViolationExplanation,
    all: &[&Operation],
) -> Vec<Operation> {
    let mut shown = Selection { part, all, operations: Vec::new() };
    for operation in claim.supporting_operations() {
        shown.add(operation);
    }
    shown.add(part.last());

    let is_unexplained = matches!(claim, ViolationExplanation::NoOrder(_));
    if is_unexplained || part.operations.len() <= MAX_CONTEXT {
        shown.add_latest(MAX_UNEXPLAINED);
    }

    // A lock has no values to trace, and its explanations name every operation that they need.
    if OperationTerminology::for_key(part.initial, all) == OperationTerminology::Store {
        shown.add_previous_write(claim.blamed(part.last()));
        shown.add_sources();
    }

    shown.add_latest(MAX_CONTEXT);
    shown.extend_until_contradictory();
    shown.operations.into_iter().cloned().collect()
}

/// An observer followed by the writes that led to its value, latest first, and the value that the key
/// held before them.
type Chain<'a> = (Vec<&'a Operation>, Content<'a>);

struct Selection<'s, 'a> {
    part: &'s Subhistory<'a>,
    all: &'s [&'a Operation],
    operations: Vec<&'a Operation>,
}

impl<'a> Selection<'_, 'a> {
    fn contains(&self, operation: &Operation) -> bool {
        self.operations.iter().any(|other| other.id == operation.id)
    }

    fn add(&mut self, operation: &'a Operation) {
        if !self.contains(operation) {
            self.operations.push(operation);
        }
    }

    /// Adds the most recent operations of the subhistory, until `max` operations are selected.
    fn add_latest(&mut self, max: usize) {
        for operation in self.part.operations.iter().rev() {
            if self.operations.len() >= max {
                break;
            }
            self.add(operation);
        }
    }

    /// Adds operations until the selection is not linearizable by itself or reaches
    /// [`MAX_UNEXPLAINED`], and sorts it by invocation. The subhistory's operations come first, then
    /// the other writes, and then the other reads. Each group starts with its most recent operation.
    fn extend_until_contradictory(&mut self) {
        let is_relevant = |o: &&Operation| o.invoked_seq < self.part.horizon && !failed(o);
        let mut rest: Vec<&Operation> = self.all.iter().copied().filter(is_relevant).collect();
        let in_part: BTreeSet<OpId> = self.part.operations.iter().map(|o| o.id).collect();
        rest.retain(|o| !self.contains(o));
        rest.sort_by_key(|o| (in_part.contains(&o.id), is_append(o) || written_value(o).is_some()));

        // Each test is a search, so double the number of additions to keep the tests few.
        let mut count = 1;
        loop {
            self.operations.sort_by_key(|operation| operation.invoked_seq);
            let room = MAX_UNEXPLAINED.saturating_sub(self.operations.len()).min(rest.len());
            let shown = || Subhistory::whole(self.part.initial, &self.operations, self.part.effort);
            if room == 0 || shown().has_violation() {
                return;
            }
            self.operations.extend(rest.drain(rest.len() - count.min(room)..));
            count *= 2;
        }
    }

    /// Adds the last write before `blamed` in the log, if their indexes are known. The response
    /// should have reflected that write, even if the two were concurrent.
    fn add_previous_write(&mut self, blamed: &Operation) {
        let index =
            |o: &Operation| if let Outcome::Ok { index, .. } = o.outcome { index } else { 0 };
        let writes = self.all.iter().copied().filter(|o| {
            (is_append(o) || written_value(o).is_some()) && o.invoked_seq < blamed.returned_seq
        });
        let earlier =
            writes.filter(|o| o.id != blamed.id && (1..=index(blamed)).contains(&index(o)));
        if let Some(write) = earlier.max_by_key(|o| index(o)) {
            self.add(write);
        }
    }

    /// Adds the source of every value that a selected operation observed. Also adds the sources of
    /// the values that those sources appended to or replaced, and so on, if all of them fit.
    fn add_sources(&mut self) {
        let input = |o: &'a Operation| match o.outcome {
            Outcome::Unknown(_) => expected_by(&o.op),
            _ => observed(o),
        };

        let mut pending: Vec<_> =
            self.operations.iter().filter_map(|&o| Some((vec![o], input(o)?))).collect();
        pending = self.add_next_sources(pending);

        let essential = self.operations.len();
        for _ in 0..MAX_CONTEXT {
            pending = self.add_next_sources(pending);
            if self.operations.len() > MAX_CONTEXT {
                self.operations.truncate(essential);
                return;
            }
        }
    }

    /// Extends each chain by the source of its value, and returns the chains that continue.
    fn add_next_sources(&mut self, pending: Vec<Chain<'a>>) -> Vec<Chain<'a>> {
        let extend = |(mut chain, value): Chain<'a>| {
            let source = self.source(&chain, value)?;
            self.add(source);
            chain.push(source);
            Some((chain, previous_value(source, value)?))
        };
        pending.into_iter().filter_map(extend).collect()
    }

    /// Returns a write that can have produced `value` in time for the last operation in `chain` that
    /// observed a value. Prefers a write that is not in the chain, then one that is already selected,
    /// and then the most recent one.
    fn source(&self, chain: &[&Operation], value: Content<'_>) -> Option<&'a Operation> {
        let observer = chain.iter().rfind(|o| !is_append(o))?;
        let end = observer.returned_seq.min(self.part.horizon);
        let earlier = || {
            let in_time = move |o: &&Operation| o.invoked_seq < end && o.id != observer.id;
            self.all.iter().copied().filter(in_time).filter(|o| !failed(o))
        };

        let mut writes: Vec<&Operation> = earlier().filter(|o| can_produce(o, value)).collect();
        writes.sort_by_key(|o| {
            (chain.iter().all(|used| used.id != o.id), self.contains(o), o.returned_seq)
        });

        // An append only explains the value if the rest of the value can be explained too.
        writes.into_iter().rev().take(MAX_CONTEXT).find(|write| {
            match previous_value(write, value) {
                Some(Some(prefix)) if is_append(write) => {
                    can_be_built(prefix, self.part.initial, earlier())
                }
                _ => true,
            }
        })
    }
}

fn is_append(operation: &Operation) -> bool {
    matches!(operation.op.value_change(), ValueChange::Append(_))
}

/// Returns the value that the key must have held for `write` to produce `value`, or `None` if the
/// write doesn't depend on it. An append to an empty value counts as an append to an absent key.
fn previous_value<'a>(write: &'a Operation, value: Content<'a>) -> Option<Content<'a>> {
    match write.op.value_change() {
        ValueChange::Append(suffix) => {
            Some(value?.strip_suffix(&suffix[..]).filter(|prefix| !prefix.is_empty()))
        }
        _ => expected_by(&write.op),
    }
}
