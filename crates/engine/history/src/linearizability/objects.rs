//! Keys that name an object which clients call: queues, locks, counters, and whatever else has a
//! [`squall_system::Model`].
//!
//! What such a call does is known to the model alone, so nothing that is particular to a store can
//! help. Orders are tried one after the other, depth first, and never twice with the same operations
//! done and the same state (*Wing and Gong 1993, Lowe 2017*).

use std::collections::BTreeSet;

use squall_system::{OpKind, Value};

use super::claim::Claim;
use super::effort::{Budget, SearchResult, Watch};
use super::proof::{Placed, Proof};
use super::words::Vocabulary;
use crate::{Operation, Outcome, Violation};

/// Configurations between two calls of the watch.
const WATCH_EVERY: u64 = 1 << 12;

/// Bytes that an order that was tried takes beside its lists.
const TRIED_BYTES: u64 = 96;

/// How much of the longest order is shown.
const SHOWN: usize = 12;

/// Whether the operations of a key are to be judged here.
pub(super) fn is_object(operations: &[&Operation]) -> bool {
    operations.iter().any(|operation| operation.op.kind() == OpKind::Call)
}

/// The longest order that was found, and what it cannot explain.
#[derive(Debug, Default)]
pub(super) struct Longest {
    /// Places of operations.
    order: Vec<usize>,
    /// When the first operation returned that is not in the order, and had to be.
    blocked_at: u64,
}

/// Looks for an order of the operations of one key, which are in the order of their invocations.
pub(super) fn search(
    initial: Option<&[u8]>,
    operations: &[&Operation],
    budget: &mut Budget,
    watch: &mut Watch<'_>,
) -> (SearchResult, Longest) {
    let says_something = |place: &usize| !is_idle(operations[*place]);
    let mut search = Search {
        operations,
        left: (0..operations.len()).filter(says_something).collect(),
        held: initial.map(Value::copy_from_slice),
        order: Vec::new(),
        tried: BTreeSet::new(),
        bytes: 0,
        longest: Longest::default(),
    };
    let answer = search.run(budget, watch);
    (answer, search.longest)
}

/// Whether an operation has no influence: it failed, or it is a read without an answer.
fn is_idle(operation: &Operation) -> bool {
    match operation.outcome {
        Outcome::Ok { .. } => false,
        Outcome::Failed(_) => true,
        Outcome::Unknown(_) => operation.op.is_read(),
    }
}

/// Which operations are done, as the last of them and those before it that are not; and the state.
type Tried = (usize, Vec<usize>, Option<Value>);

struct Search<'a> {
    operations: &'a [&'a Operation],
    /// The places of those that are not in the order.
    left: BTreeSet<usize>,
    held: Option<Value>,
    order: Vec<usize>,
    tried: BTreeSet<Tried>,
    bytes: u64,
    longest: Longest,
}

/// A moment in the order: what can come next, and what was before the last operation.
#[derive(Default)]
struct Step {
    choices: Vec<usize>,
    /// What the object held.
    held: Option<Value>,
    /// The last place in the order.
    last: usize,
}

impl Search<'_> {
    fn run(&mut self, budget: &mut Budget, watch: &mut Watch<'_>) -> SearchResult {
        let Some(choices) = self.choices() else { return SearchResult::Yes };
        let mut steps = vec![Step { choices, ..Step::default() }];
        let mut last = 0;
        while let Some(step) = steps.last_mut() {
            let Some(next) = step.choices.pop() else {
                let step = steps.pop().expect("it is the last");
                if let Some(place) = self.order.pop() {
                    self.left.insert(place);
                    (self.held, last) = (step.held, step.last);
                }
                continue;
            };
            if budget.configurations == 0 {
                return SearchResult::Spent;
            }
            budget.configurations -= 1;
            if budget.configurations.is_multiple_of(WATCH_EVERY)
                && !watch(self.order.len() as u64, self.operations.len() as u64)
            {
                return SearchResult::Stopped;
            }
            if self.bytes > budget.bytes {
                return SearchResult::Full;
            }
            let Some(after) = self.operations[next].apply(self.held.as_ref(), true) else {
                continue;
            };
            self.left.remove(&next);
            if !self.is_new(last.max(next), &after) {
                self.left.insert(next);
                continue;
            }
            self.order.push(next);
            let held = std::mem::replace(&mut self.held, after);
            let Some(choices) = self.choices() else { return SearchResult::Yes };
            steps.push(Step { choices, held, last });
            last = last.max(next);
        }
        SearchResult::No
    }

    /// What can come next, the likeliest at the end: whatever was invoked before the first return of
    /// those that are left. `None` if all are in the order that had to be.
    fn choices(&mut self) -> Option<Vec<usize>> {
        let mut returns = u64::MAX;
        let mut choices = Vec::new();
        for &place in &self.left {
            let operation = self.operations[place];
            if operation.invoked_seq > returns {
                break;
            }
            returns = returns.min(operation.returned_seq);
            choices.push(place);
        }
        if returns == u64::MAX {
            return None;
        }
        if returns > self.longest.blocked_at {
            self.longest = Longest { order: self.order.clone(), blocked_at: returns };
        }
        choices.sort_by_key(|place| std::cmp::Reverse(likelihood(self.operations[*place])));
        Some(choices)
    }

    /// Whether the same operations in another order have not led to the same state before.
    fn is_new(&mut self, last: usize, held: &Option<Value>) -> bool {
        let before: Vec<usize> = self.left.range(..last).copied().collect();
        self.bytes += TRIED_BYTES + 8 * before.len() as u64;
        self.bytes += held.as_ref().map_or(0, |held| held.len() as u64);
        self.tried.insert((last, before, held.clone()))
    }
}

/// The order in which operations are tried: that of the log, where it is known. What may not have
/// happened comes last.
fn likelihood(operation: &Operation) -> (bool, u64, bool, u64) {
    match operation.outcome {
        Outcome::Ok { index, .. } => (false, index, operation.op.is_read(), operation.returned_seq),
        _ => (true, 0, false, operation.invoked_seq),
    }
}

/// What is shown of a key that no order explains.
pub(super) fn proof(initial: Option<&[u8]>, operations: &[&Operation], longest: &Longest) -> Proof {
    let is_answer = |o: &&&Operation| matches!(o.outcome, Outcome::Ok { .. });
    let answers = operations.iter().filter(is_answer);
    let next = operations.iter().find(|o| o.returned_seq == longest.blocked_at);
    let next = *next.expect("an operation that returned is not in the order");
    let mut held = initial.map(Value::copy_from_slice);
    let mut order = Vec::new();
    for place in &longest.order {
        let operation = operations[*place];
        held = operation.apply(held.as_ref(), true).expect("the order explains it");
        order.push((operation, held.clone()));
    }
    let shown = &order[order.len().saturating_sub(SHOWN)..];
    let mut part: Vec<&Operation> = shown.iter().map(|(operation, _)| *operation).collect();
    part.push(next);
    part.sort_by_key(|operation| operation.invoked_seq);
    let words = Vocabulary::Store;
    let claim = Claim::NotInOrder(held);
    let mut violation =
        Violation::new(claim.kind(), claim.sentence(next, words)).with_operations(&part);
    violation.core.retain(|&seq| seq <= next.returned_seq);
    Proof {
        violation,
        claim,
        words,
        part: part.iter().map(|operation| operation.id).collect(),
        key: next.op.key().to_vec(),
        explained: answers.clone().filter(|o| o.returned_seq < next.returned_seq).count(),
        answers: answers.count(),
        next: next.id,
        order: shown
            .iter()
            .map(|(operation, held)| Placed {
                id: operation.id,
                held: held.as_ref().map(|held| held.to_vec()),
            })
            .collect(),
    }
}
