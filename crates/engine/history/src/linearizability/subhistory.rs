//! Prefixes and windows of a key's history, which are the candidates for a counterexample.
//!
//! A *prefix* starts from the key's initial value and ends at a horizon. If a workload writes the
//! same few values repeatedly, almost any write may have been observed, so little can be removed
//! from a prefix. Often, however, the last few operations contradict each other regardless of what
//! came before. An example is two clients that acquire a lock with no release in between.
//!
//! A *window* captures this by also cutting off the beginning:
//!
//! * Operations that returned before the window starts are dropped, and the initial value is
//!   arbitrary.
//! * Operations that were in flight at the start become optional, because they may already have
//!   taken effect.
//!
//! A window of a linearizable history is linearizable from the value that the key really held at
//! its start. So if a window fails for every initial value, the full history is not linearizable.
//! Windows that contain appends aren't supported, because they have too many relevant initial
//! values.

use std::collections::BTreeSet;

use squall_system::{Value, ValueChange};

use super::effects::failed;
use super::limits::{Quota, SearchResult};
use super::solver::decide_prefix;
use crate::{Operation, Outcome};

/// The maximum number of completed operations in a window (a subhistory that omits the start of the
/// history).
const MAX_RETURNS: usize = 400;
/// The maximum number of initial values to try for a subhistory that omits the start of the
/// history.
const MAX_INITIAL_VALUES: usize = 40;

/// The quota for checking one subhistory, in search states. An undecided subhistory counts as
/// linearizable, so shrinking keeps the operations that it tried to remove.
const CHECK_QUOTA: u64 = 4_000_000;

/// The limits on the checks of subhistories.
#[derive(Clone, Copy)]
pub(super) struct Effort<'a> {
    /// The memory limit for one check, in bytes.
    pub(super) bytes_max: u64,
    /// Returns whether there is time left. If not, every search is cancelled.
    pub(super) has_time: &'a dyn Fn() -> bool,
}

/// A subset of the operations on one key, limited to an interval of the history.
#[derive(Clone)]
pub(super) struct Subhistory<'a> {
    /// The operations, in invocation order.
    pub(super) operations: Vec<&'a Operation>,
    /// The sequence number at which the subhistory ends. Operations that returned later are treated
    /// as having unknown outcomes.
    pub(super) horizon: u64,
    /// The key's value at the start of the full history.
    pub(super) initial: Option<&'a [u8]>,
    /// The sequence number after which the subhistory begins, or 0 if it includes the start of the
    /// history. If nonzero, the subhistory is a *window*, and the key may hold any value at this
    /// point.
    pub(super) start: u64,
    pub(super) effort: Effort<'a>,
}

impl<'a> Subhistory<'a> {
    /// Creates a subhistory that contains all of `operations`.
    pub(super) fn whole(
        initial: Option<&'a [u8]>,
        operations: &[&'a Operation],
        effort: Effort<'a>,
    ) -> Self {
        Subhistory { operations: operations.to_vec(), horizon: u64::MAX, initial, start: 0, effort }
    }

    /// Returns the last operation that completed successfully within the subhistory.
    pub(super) fn last(&self) -> &'a Operation {
        let returned = self.operations.iter().filter(|o| o.returned_seq <= self.horizon);
        returned
            .filter(|o| matches!(o.outcome, Outcome::Ok { .. }))
            .max_by_key(|o| o.returned_seq)
            .expect("a non-linearizable history has at least one response")
    }

    pub(super) fn contains(&self, operation: &Operation) -> bool {
        self.operations.iter().any(|other| other.id == operation.id)
    }

    /// Returns whether the subhistory is provably not linearizable. If it omits the start of the
    /// history, it must fail for every possible initial value.
    pub(super) fn has_violation(&self) -> bool {
        if self.start == 0 {
            return self.decide(self.initial, &self.operations) == SearchResult::No;
        }

        let operations = operations(self);
        let Some(initial_values) = initial_values(&operations) else { return false };
        let operations: Vec<&Operation> = operations.iter().collect();
        let fails_from = |initial: &Option<Value>| {
            self.decide(initial.as_deref(), &operations) == SearchResult::No
        };
        initial_values.iter().all(fails_from)
    }

    /// Checks `operations` up to the horizon of this subhistory, and within its limits.
    pub(super) fn decide(&self, initial: Option<&[u8]>, operations: &[&Operation]) -> SearchResult {
        let quota = Quota { search_states: CHECK_QUOTA, bytes: self.effort.bytes_max };
        decide_prefix(initial, operations, self.horizon, quota, &mut |_, _| self.has_time())
    }

    pub(super) fn has_time(&self) -> bool {
        (self.effort.has_time)()
    }
}

/// Returns the shortest suffix of `part` that is not linearizable from any initial value. The size
/// is found by doubling and then bisecting.
pub(super) fn shortest_window<'a>(part: &Subhistory<'a>) -> Option<Subhistory<'a>> {
    let mut returns: Vec<u64> =
        part.operations.iter().map(|o| o.returned_seq).filter(|&seq| seq <= part.horizon).collect();
    returns.sort_unstable();

    // A window with `size` returns starts just after the return that precedes them.
    let window = |size: usize| {
        let start = returns[returns.len() - 1 - size];
        let operations = part.operations.iter().filter(|o| o.returned_seq > start);
        Subhistory { operations: operations.copied().collect(), start, ..*part }
    };

    let size_max = MAX_RETURNS.min(returns.len().saturating_sub(1));
    let mut size = 2;
    while size <= size_max && !window(size).has_violation() {
        size *= 2;
    }
    if size > size_max {
        return None;
    }

    Some(window(bisect(size / 2, size, |size| window(size).has_violation())))
}

/// Returns the smallest size for which `is_enough` holds, given that `low` is too small and that
/// `high` is enough.
pub(super) fn bisect(mut low: usize, mut high: usize, is_enough: impl Fn(usize) -> bool) -> usize {
    while low + 1 < high {
        let middle = usize::midpoint(low, high);
        if is_enough(middle) {
            high = middle;
        } else {
            low = middle;
        }
    }
    high
}

/// Returns the operations of a subhistory that starts partway through the history. Operations in
/// flight at its start are given unknown outcomes if they can change the key, and are dropped
/// otherwise.
fn operations(part: &Subhistory<'_>) -> Vec<Operation> {
    let mut operations = Vec::new();
    for &operation in &part.operations {
        let is_failed_write = failed(operation) && !operation.op.is_read();
        if operation.invoked_seq > part.start || is_failed_write {
            operations.push(operation.clone());
        } else if !operation.is_without_effect() {
            let outcome = Outcome::Unknown("in flight".into());
            operations.push(Operation { outcome, returned_seq: u64::MAX, ..operation.clone() });
        }
    }
    operations
}

/// Returns the initial values to try for a subhistory that starts partway through the history. They
/// are: an absent key, every value that the operations mention, and one fresh value that represents
/// all others. Returns `None` if there are too many values or the operations include an append.
fn initial_values(operations: &[Operation]) -> Option<Vec<Option<Value>>> {
    let mut values: BTreeSet<Option<Value>> = [None].into();
    let mut longest = 0;
    for operation in operations {
        let seen = operation.read_value().flatten();
        let made = match operation.op.value_change() {
            ValueChange::Append(_) => return None,
            ValueChange::Set(value) => value,
            ValueChange::Keep => None,
        };

        for value in [seen, made, operation.op.expected_value().flatten()] {
            longest = longest.max(value.map_or(0, Value::len));
            values.insert(value.cloned());
        }
        if values.len() >= MAX_INITIAL_VALUES {
            return None;
        }
    }

    // A value that is longer than all others is certain to differ from them.
    let other = vec![b'?'; longest + 1];
    Some(values.into_iter().chain([Some(other.into())]).collect())
}
