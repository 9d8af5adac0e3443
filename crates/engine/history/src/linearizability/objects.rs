//! Linearizability search for objects with an arbitrary sequential specification, such as queues,
//! locks and counters.
//!
//! A [`squall_system::Model`] is a black box that maps a state and a call to a new state and a
//! response, so the reductions for key-value operations don't apply. This is the classic
//! backtracking search: pick an operation that was invoked before the earliest remaining return,
//! apply it, and backtrack if its response differs from the recorded one (Wing and Gong, "Testing
//! and Verifying Concurrent Objects", 1993). Each combination of linearized operations and state is
//! explored only once (Lowe, "Testing for Linearizability", 2017).
//!
//! The worst case is exponential in the number of concurrent operations. Candidates are tried in
//! log order when their log indexes are known, so a correct history usually needs little
//! backtracking.

use std::collections::BTreeSet;

use squall_system::{OpKind, Value};

use super::limits::{Budget, Progress, SearchResult};
use crate::{Operation, Outcome};

/// The number of search states between calls to the progress callback.
const REPORT_EVERY: u64 = 1 << 12;

/// The estimated fixed size of a memo entry, in bytes.
const TRIED_BYTES: u64 = 96;

/// Returns whether the operations are calls on an object, as opposed to key-value operations.
pub(super) fn is_object(operations: &[&Operation]) -> bool {
    operations.iter().any(|operation| operation.op.kind() == OpKind::Call)
}

/// The partial linearization that got furthest through the history.
#[derive(Debug, Default)]
pub(super) struct LongestOrder {
    /// Indexes of the linearized operations, in order.
    pub(super) order: Vec<usize>,
    /// The sequence number of the earliest return among the operations that are not in `order`.
    pub(super) blocked_at: u64,
}

/// Searches for a linearization of one object's operations, which must be in invocation order.
pub(super) fn search(
    initial: Option<&[u8]>,
    operations: &[&Operation],
    budget: &mut Budget,
    progress: &mut Progress<'_>,
) -> (SearchResult, LongestOrder) {
    let is_relevant = |pos: &usize| !is_irrelevant(operations[*pos]);
    let mut search = ObjectSearch {
        operations,
        remaining: (0..operations.len()).filter(is_relevant).collect(),
        state: initial.map(Value::copy_from_slice),
        order: Vec::new(),
        tried: BTreeSet::new(),
        bytes: 0,
        longest: LongestOrder::default(),
    };
    let result = search.run(budget, progress);
    (result, search.longest)
}

/// Returns whether the search can ignore an operation because it failed or is a read without a
/// response.
fn is_irrelevant(operation: &Operation) -> bool {
    match operation.outcome {
        Outcome::Ok { .. } => false,
        Outcome::Failed(_) => true,
        Outcome::Unknown(_) => operation.op.is_read(),
    }
}

/// A memo entry: the highest linearized index, the lower indexes that aren't linearized, and the
/// object's state.
type Tried = (usize, Vec<usize>, Option<Value>);

struct ObjectSearch<'a> {
    operations: &'a [&'a Operation],
    /// Indexes of the operations that haven't been linearized.
    remaining: BTreeSet<usize>,
    state: Option<Value>,
    order: Vec<usize>,
    tried: BTreeSet<Tried>,
    bytes: u64,
    longest: LongestOrder,
}

/// A level of the backtracking stack: the untried candidates, and the values to restore when
/// leaving it.
#[derive(Default)]
struct SearchFrame {
    choices: Vec<usize>,
    /// The object's state before the operation that led here.
    state: Option<Value>,
    /// The highest linearized index before the operation that led here.
    last: usize,
}

impl ObjectSearch<'_> {
    fn run(&mut self, budget: &mut Budget, progress: &mut Progress<'_>) -> SearchResult {
        let Some(choices) = self.choices() else { return SearchResult::Yes };
        let mut frames = vec![SearchFrame { choices, ..SearchFrame::default() }];
        let mut last = 0;
        while let Some(frame) = frames.last_mut() {
            let Some(next) = frame.choices.pop() else {
                let frame = frames.pop().expect("the stack is not empty");
                if let Some(pos) = self.order.pop() {
                    self.remaining.insert(pos);
                    (self.state, last) = (frame.state, frame.last);
                }
                continue;
            };
            if budget.configurations == 0 {
                return SearchResult::OutOfBudget;
            }
            budget.configurations -= 1;
            if budget.configurations.is_multiple_of(REPORT_EVERY)
                && !progress(self.order.len() as u64, self.operations.len() as u64)
            {
                return SearchResult::Cancelled;
            }
            if self.bytes > budget.bytes {
                return SearchResult::OutOfMemory;
            }
            let Some(after) = self.operations[next].apply(self.state.as_ref(), true) else {
                continue;
            };
            self.remaining.remove(&next);
            if !self.is_new(last.max(next), &after) {
                self.remaining.insert(next);
                continue;
            }
            self.order.push(next);
            let state = std::mem::replace(&mut self.state, after);
            let Some(choices) = self.choices() else { return SearchResult::Yes };
            frames.push(SearchFrame { choices, state, last });
            last = last.max(next);
        }
        SearchResult::No
    }

    /// Returns the operations that were invoked before the earliest remaining return, with the most
    /// promising one last. Returns `None` if every completed operation has been linearized. Also
    /// updates `longest`.
    fn choices(&mut self) -> Option<Vec<usize>> {
        let mut returns = u64::MAX;
        let mut choices = Vec::new();
        for &pos in &self.remaining {
            let operation = self.operations[pos];
            if operation.invoked_seq > returns {
                break;
            }
            returns = returns.min(operation.returned_seq);
            choices.push(pos);
        }
        if returns == u64::MAX {
            return None;
        }
        if returns > self.longest.blocked_at {
            self.longest = LongestOrder { order: self.order.clone(), blocked_at: returns };
        }
        choices.sort_by_key(|pos| std::cmp::Reverse(priority(self.operations[*pos])));
        Some(choices)
    }

    /// Records the current search state, and returns whether it is new.
    fn is_new(&mut self, last: usize, state: &Option<Value>) -> bool {
        let before: Vec<usize> = self.remaining.range(..last).copied().collect();
        self.bytes += TRIED_BYTES + 8 * before.len() as u64;
        self.bytes += state.as_ref().map_or(0, |state| state.len() as u64);
        self.tried.insert((last, before, state.clone()))
    }
}

/// Returns the sort key for trying candidates: completed operations first, by log index and then by
/// return, followed by optional ones.
fn priority(operation: &Operation) -> (bool, u64, bool, u64) {
    match operation.outcome {
        Outcome::Ok { index, .. } => (false, index, operation.op.is_read(), operation.returned_seq),
        _ => (true, 0, false, operation.invoked_seq),
    }
}
