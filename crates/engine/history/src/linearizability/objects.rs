//! Checks the linearizability of objects with a sequential specification, such as queues, locks and
//! counters.
//!
//! The search treats the [`squall_system::Model`] as a black box that maps a state and a call to a
//! new state and a response.
//!
//! It is the classic backtracking algorithm: pick an operation that was invoked
//! before the earliest remaining return, apply it, and backtrack if its response differs from the
//! recorded one (Wing and Gong, "Testing and Verifying Concurrent Objects", 1993). Each combination
//! of linearized operations and state is explored only once (Lowe, "Testing for Linearizability",
//! 2017). The worst case is exponential in the number of concurrent operations. Candidates are
//! tried in log order when their log indexes are known, so a correct simulated history usually
//! needs little backtracking.
//!
//! A [set without removals](set) needs no search.

mod set;

use std::collections::BTreeSet;

use squall_system::{OpKind, Value};

use super::depth_first::mix;
use super::depth_first::visited::Visited;
use super::limits::{Progress, Quota, SearchResult, allocated};
use crate::{Operation, Outcome};

pub(super) use set::GrowingSet;

/// The number of steps between calls to the progress callback.
const REPORT_EVERY: u64 = 1 << 12;

/// Returns whether the operations are calls on an object, as opposed to key-value operations.
pub(super) fn is_object(operations: &[&Operation]) -> bool {
    operations.iter().any(|operation| operation.op.kind() == OpKind::Call)
}

/// The result of checking one object.
#[derive(Debug)]
pub(super) struct Decision {
    pub(super) result: SearchResult,
    /// Indexes of the operations in the linearization that got furthest through the history.
    pub(super) order: Vec<usize>,
    /// The sequence number of the earliest return among the operations that are not in `order`.
    pub(super) blocked_at: u64,
}

/// Checks whether the calls on one object, such as a queue, are linearizable. The operations must
/// be in invocation order.
pub(super) fn decide(
    initial: Option<&[u8]>,
    operations: &[&Operation],
    quota: &mut Quota,
    progress: &mut Progress<'_>,
) -> Decision {
    if let Some(set) = GrowingSet::new(initial, operations) {
        return set.decide(progress);
    }

    let is_relevant = |pos: &usize| !is_irrelevant(operations[*pos]);
    let mut search = ObjectSearch {
        operations,
        remaining: (0..operations.len()).filter(is_relevant).collect(),
        state: initial.map(Value::copy_from_slice),
        order: Vec::new(),
        longest: Decision { result: SearchResult::No, order: Vec::new(), blocked_at: 0 },
        shared: 0,
    };
    let result = search.run(quota, progress);
    Decision { result, ..search.longest }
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

/// The state of the search for a linearization of an object's calls.
struct ObjectSearch<'a> {
    operations: &'a [&'a Operation],
    /// Indexes of the operations that haven't been linearized.
    remaining: BTreeSet<usize>,
    state: Option<Value>,
    order: Vec<usize>,
    longest: Decision,
    /// The length of the common prefix of `order` and the longest partial linearization found so
    /// far.
    shared: usize,
}

/// A level of the backtracking stack.
#[derive(Default)]
struct SearchFrame {
    /// The untried candidates.
    choices: Vec<usize>,
    /// The object's state before the operation that created this frame.
    state: Option<Value>,
    /// The XOR of the hashes of the linearized operations.
    linearized: u128,
    /// The estimated heap memory of this frame and all frames below it, in bytes.
    bytes: u64,
}

impl ObjectSearch<'_> {
    fn run(&mut self, quota: &mut Quota, progress: &mut Progress<'_>) -> SearchResult {
        let Some(choices) = self.choices() else { return SearchResult::Yes };
        let mut frames = vec![SearchFrame { choices, ..SearchFrame::default() }];
        let mut visited = Visited::new(0);
        while let Some(frame) = frames.last_mut() {
            let Some(next) = frame.choices.pop() else {
                let frame = frames.pop().expect("the stack is not empty");
                if let Some(pos) = self.order.pop() {
                    self.remaining.insert(pos);
                    self.state = frame.state;
                    self.shared = self.shared.min(self.order.len());
                }
                continue;
            };

            let linearized = frame.linearized ^ mix(next as u64);
            let below = frame.bytes;

            // Charge the step to the quota.
            if quota.search_states == 0 {
                return SearchResult::OutOfStates;
            }
            quota.spend(1);
            if quota.search_states.is_multiple_of(REPORT_EVERY)
                && !progress(self.order.len() as u64, self.operations.len() as u64)
            {
                return SearchResult::Cancelled;
            }
            if visited.bytes() + allocated(&frames) + below > quota.bytes {
                return SearchResult::OutOfMemory;
            }

            let Some(after) = self.operations[next].apply(self.state.as_ref()) else {
                continue;
            };
            if !visited.insert(linearized ^ hash(after.as_deref().unwrap_or_default()), &[]) {
                continue;
            }

            self.remaining.remove(&next);
            self.order.push(next);
            let state = std::mem::replace(&mut self.state, after);
            let Some(choices) = self.choices() else { return SearchResult::Yes };
            let bytes =
                below + allocated(&choices) + 2 * state.as_ref().map_or(0, Value::len) as u64;
            frames.push(SearchFrame { choices, state, linearized, bytes });
        }

        SearchResult::No
    }

    /// Returns the operations that can be linearized next, with the most promising one last. These
    /// are the ones invoked before the earliest remaining return. Returns `None` if every completed
    /// operation has been linearized.
    ///
    /// Also updates `longest`.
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

        if returns > self.longest.blocked_at {
            self.longest.order.truncate(self.shared);
            self.longest.order.extend(&self.order[self.shared..]);
            self.longest.blocked_at = returns;
            self.shared = self.order.len();
        }

        if returns == u64::MAX {
            return None;
        }
        choices.sort_by_key(|pos| std::cmp::Reverse(priority(self.operations[*pos])));
        Some(choices)
    }
}

/// Hashes an object's state to 128 bits.
fn hash(state: &[u8]) -> u128 {
    state.chunks(8).fold(mix(!(state.len() as u64)), |hash, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        hash.rotate_left(64) ^ mix(hash as u64 ^ u64::from_le_bytes(word))
    })
}

/// Returns the sort key that determines the order in which candidates are tried. Completed
/// operations come first, by log index and then by return. Operations with unknown outcomes come
/// last.
fn priority(operation: &Operation) -> (bool, u64, bool, u64) {
    match operation.outcome {
        Outcome::Ok { index, .. } => (false, index, operation.op.is_read(), operation.returned_seq),
        _ => (true, 0, false, operation.invoked_seq),
    }
}
