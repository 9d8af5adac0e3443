//! Checks the linearizability of a set without removals, such as Jepsen's `set` workload.
//!
//! The [general search](super) has to guess which additions with an unknown outcome took
//! effect, so its time doubles with each timeout. But a set that only grows needs no guess:
//!
//! * A read that matches the current contents can go next, because it changes nothing.
//! * An addition must wait for every read that lacks its element, because the element would stay. Once
//!   no such read remains, the addition can go next, because all other reads want it.
//!
//! Neither step rules out a linearization, so the history is linearizable exactly if these steps get
//! through it. As always, an operation can only go next if it was invoked before the earliest return
//! among the remaining ones.
//!
//! ```text
//! |------------- add a -------------> (timed out)
//!    |- add b -|  |- read {b} -|  |- read {a, b} -|
//! ```
//!
//! Here, `add a` waits for the first read, and the order is `add b`, `read {b}`, `add a`, `read {a, b}`.
//! The time is at most quadratic in the number of calls, and in practice close to the size of the history.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{Output, Value};

use super::Decision;
use crate::linearizability::limits::{Progress, SearchResult};
use crate::{Operation, Outcome};

/// The effect or the observation of a call.
enum Action<'a> {
    Add(&'a str),
    /// A test for an element, and its result.
    Contains(&'a str, bool),
    Read(BTreeSet<&'a str>),
    /// A response that no set can give, such as a read with a duplicate element.
    Impossible,
}

struct Call<'a> {
    /// The call's index among the operations on the set.
    position: usize,
    operation: &'a Operation,
    action: Action<'a>,
}

/// The error with which the check stops when its progress callback returns `false`.
struct Cancelled;

/// The calls on a set that has no removals, in invocation order.
pub(in crate::linearizability) struct GrowingSet<'a> {
    /// The elements that the set starts with.
    initial: BTreeSet<&'a str>,
    calls: Vec<Call<'a>>,
}

impl<'a> GrowingSet<'a> {
    /// Returns `None` unless the operations, which must be in invocation order, are such calls.
    pub(in crate::linearizability) fn new(
        initial: Option<&'a [u8]>,
        operations: &[&'a Operation],
    ) -> Option<Self> {
        let mut calls = Vec::new();
        for (position, &operation) in operations.iter().enumerate() {
            let call = operation.op.as_model_call().filter(|call| call.model.name() == "set")?;
            let is_one_element = !call.argument.is_empty() && !call.argument.contains(' ');

            let action = match (call.kind.name, &operation.outcome) {
                (_, Outcome::Failed(_)) | ("read" | "contains", Outcome::Unknown(_)) => continue,
                ("add", Outcome::Unknown(_) | Outcome::Ok { output: Output::Done, .. })
                    if is_one_element =>
                {
                    Action::Add(call.argument)
                }
                ("contains", Outcome::Ok { output, .. }) => match items(output)?[..] {
                    ["true"] => Action::Contains(call.argument, true),
                    ["false"] => Action::Contains(call.argument, false),
                    _ => Action::Impossible,
                },
                ("read", Outcome::Ok { output, .. }) => {
                    let items = items(output)?;
                    let elements = BTreeSet::from_iter(items.iter().copied());
                    let is_set = elements.len() == items.len();
                    if is_set { Action::Read(elements) } else { Action::Impossible }
                }
                _ => return None,
            };
            calls.push(Call { position, operation, action });
        }

        let initial = BTreeSet::from_iter(split_items(initial)?);
        Some(GrowingSet { initial, calls })
    }

    /// Decides whether the calls are linearizable, unless `progress` cancels the check.
    pub(in crate::linearizability) fn decide(&self, progress: &mut Progress<'_>) -> Decision {
        self.try_decide(progress).unwrap_or(Decision {
            result: SearchResult::Cancelled,
            order: Vec::new(),
            blocked_at: 0,
        })
    }

    fn try_decide(&self, progress: &mut Progress<'_>) -> Result<Decision, Cancelled> {
        if let Some(order) = self.linearize(u64::MAX, progress)? {
            return Ok(Decision { result: SearchResult::Yes, order, blocked_at: u64::MAX });
        }

        // A wrong read holds up additions long before it, so the place where the steps got stuck
        // doesn't identify it. Bisect for the first response that the history up to there can't explain.
        let mut returns = Vec::from_iter(self.calls.iter().map(|call| call.operation.returned_seq));
        returns.retain(|seq| *seq != u64::MAX);
        returns.sort_unstable();

        let mut candidates = &returns[..];
        while candidates.len() > 1 {
            let (earlier, later) = candidates.split_at(candidates.len() / 2);
            let end = earlier[earlier.len() - 1] + 1;
            let is_explained = self.linearize(end, progress)?.is_some();
            candidates = if is_explained { later } else { earlier };
        }

        let blocked_at = candidates[0];
        let order = self.linearize(blocked_at, progress)?;
        let order = order.expect("the earlier responses are explained");
        Ok(Decision { result: SearchResult::No, order, blocked_at })
    }

    /// Returns the positions of a linearization of the history before the event `end`, if it has one.
    fn linearize(
        &self,
        end: u64,
        progress: &mut Progress<'_>,
    ) -> Result<Option<Vec<usize>>, Cancelled> {
        // A call that is still in flight at the end has an unknown outcome.
        let has_returned = |call: &Call<'_>| call.operation.returned_seq < end;
        let mut remaining: Vec<&Call<'_>> = self
            .calls
            .iter()
            .filter(|call| match call.action {
                Action::Add(_) => call.operation.invoked_seq < end,
                _ => has_returned(call),
            })
            .collect();

        let mut state = SetState { contents: self.initial.clone(), ..SetState::default() };
        remaining.iter().for_each(|call| state.expect(&call.action));

        // In each round, apply every call that can go next. One that must wait hides the calls that
        // were invoked after its return.
        let mut order = Vec::new();
        while remaining.iter().any(|call| has_returned(call)) {
            if !progress(order.len() as u64, self.calls.len() as u64) {
                return Err(Cancelled);
            }

            let applied = order.len();
            let mut earliest_return = u64::MAX;
            remaining.retain(|call| {
                if call.operation.invoked_seq < earliest_return && state.apply(&call.action) {
                    order.push(call.position);
                    return false;
                }
                earliest_return = earliest_return.min(call.operation.returned_seq);
                true
            });

            if order.len() == applied {
                return Ok(None);
            }
        }
        Ok(Some(order))
    }

    /// Returns an addition that had completed before the read `last` was invoked, and whose element the
    /// read lacks.
    pub(in crate::linearizability) fn missed_addition(
        &self,
        last: &Operation,
    ) -> Option<&'a Operation> {
        let read = self.calls.iter().find(|call| call.operation.id == last.id)?;
        let is_missed = |call: &&Call<'a>| {
            let Action::Add(element) = call.action else { return false };
            let is_lacking = match &read.action {
                Action::Read(elements) => !elements.contains(element),
                Action::Contains(tested, is_present) => *tested == element && !is_present,
                Action::Add(_) | Action::Impossible => false,
            };
            is_lacking && call.operation.returned_seq < last.invoked_seq
        };
        Some(self.calls.iter().find(is_missed)?.operation)
    }

    /// Returns the contents of the set after the calls at `positions`, as the model represents them.
    /// Applying the calls one by one would copy the whole set each time.
    pub(in crate::linearizability) fn contents_after(&self, positions: &[usize]) -> Option<Value> {
        let positions = BTreeSet::from_iter(positions);
        let mut elements = self.initial.clone();
        for call in self.calls.iter().filter(|call| positions.contains(&call.position)) {
            if let Action::Add(element) = call.action {
                elements.insert(element);
            }
        }
        (!elements.is_empty()).then(|| Vec::from_iter(elements).join(" ").into())
    }
}

/// Returns the items of a response, or `None` if it isn't text.
fn items(output: &Output) -> Option<Vec<&str>> {
    let Output::Value(value) = output else { return None };
    split_items(value.as_deref())
}

/// Returns the space-separated items of a value, or `None` if it isn't text.
fn split_items(value: Option<&[u8]>) -> Option<Vec<&str>> {
    let text = str::from_utf8(value.unwrap_or_default()).ok()?;
    Some(text.split(' ').filter(|item| !item.is_empty()).collect())
}

/// The contents of a set, and counts of the observations that have not been linearized yet.
#[derive(Default)]
struct SetState<'a> {
    contents: BTreeSet<&'a str>,
    reads: usize,
    /// For each element, the number of reads that include it.
    reads_with: BTreeMap<&'a str, usize>,
    /// For each element, the number of tests that didn't find it.
    tests_without: BTreeMap<&'a str, usize>,
}

impl<'a> SetState<'a> {
    /// Counts an observation that has yet to be linearized.
    fn expect(&mut self, action: &Action<'a>) {
        match action {
            Action::Read(elements) => {
                self.reads += 1;
                for element in elements {
                    *self.reads_with.entry(element).or_default() += 1;
                }
            }
            Action::Contains(element, false) => {
                *self.tests_without.entry(element).or_default() += 1;
            }
            Action::Contains(_, true) | Action::Add(_) | Action::Impossible => {}
        }
    }

    /// Applies `action` and returns `true`, unless it has to wait.
    fn apply(&mut self, action: &Action<'a>) -> bool {
        match action {
            Action::Add(element) => {
                let count = |counts: &BTreeMap<_, usize>| counts.get(element).copied().unwrap_or(0);
                let is_lacked =
                    count(&self.reads_with) < self.reads || count(&self.tests_without) > 0;
                if is_lacked {
                    return false;
                }
                self.contents.insert(element);
            }
            Action::Contains(element, is_present) => {
                if self.contents.contains(element) != *is_present {
                    return false;
                }
                if !is_present {
                    *self.tests_without.entry(element).or_default() -= 1;
                }
            }
            Action::Read(elements) => {
                if *elements != self.contents {
                    return false;
                }
                self.reads -= 1;
                for element in elements {
                    *self.reads_with.entry(element).or_default() -= 1;
                }
            }
            Action::Impossible => return false,
        }
        true
    }
}
