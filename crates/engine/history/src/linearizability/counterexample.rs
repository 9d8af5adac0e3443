//! Assembles the report for a key that is not linearizable: the violation, the length of the
//! linearizable prefix, and an order that explains every response but the last.

use std::collections::BTreeSet;

use squall_system::Value;

use super::describe::OperationTerminology;
use super::effects::failed;
use super::explanation::ViolationExplanation;
use super::limits::{Budget, DEFAULT_MEMORY_LIMIT, Meter, SearchResult};
use super::objects::{self, Decision};
use super::subhistory::{self, Subhistory};
use super::{anomaly, evidence};
use crate::{OpId, Operation, Outcome};

/// The maximum number of operations in a counterexample for which an example order is computed.
/// [`OrderSearch`] tracks operations in a 64-bit set.
const MAX_ORDERED: usize = 64;

/// The maximum number of search states to visit when looking for an example order. Operations with
/// unknown outcomes can allow billions of orders, and the verdict doesn't depend on finding one.
const MAX_TRIED: usize = 1 << 16;
/// The number of operations to report from the end of an object's longest partial linearization.
const MAX_OBJECT_ORDER: usize = 12;

/// The verdict of [`explain`](super::explain).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DetailedVerdict {
    /// The history is linearizable.
    Yes,
    /// The history is not linearizable.
    No(Box<Counterexample>),
    /// The check reached a resource limit or was cancelled. The string names the key and the limit.
    Unknown(String),
}

/// One step of a partial linearization.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinearizationStep {
    /// The operation that takes effect.
    pub id: OpId,
    /// The key's value after the operation, or `None` if the key is absent.
    pub value: Option<Vec<u8>>,
}

/// Evidence that the operations on one key are not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    /// A sentence that states the contradiction, without a final period.
    pub message: String,
    /// The operations to display, in invocation order. They contradict each other without any
    /// further context, so a display must not omit any of them.
    pub cited: Vec<Operation>,
    /// The operation whose response is wrong, which the message is about. This is the failing
    /// operation, unless its response only reveals that an earlier one was wrong.
    pub blamed_op: OpId,
    /// The sequence number at which the counterexample ends. Later responses play no part in it.
    pub horizon: u64,
    /// The contradiction that the message describes.
    pub claim: ViolationExplanation,
    /// Whether to describe the operations as key-value operations or as lock operations.
    pub vocabulary: OperationTerminology,
    /// The operations that prove the violation, in invocation order.
    ///
    /// For a key-value history, this set is minimized as far as the shrinking budget allows.
    /// Removing any operation would either make the rest linearizable or remove a write that a
    /// remaining operation may have observed.
    ///
    /// For an object such as a queue, the set holds the failing operation and the operations that
    /// the explanation cites. If it cites none, the most recent operations are used instead.
    pub operations: Vec<OpId>,
    /// The key on which the violation occurred.
    pub key: Vec<u8>,
    /// The number of responses on the key that precede the failing one. The history up to that
    /// point is linearizable.
    pub explained_response_count: usize,
    /// The total number of responses on the key.
    pub response_count: usize,
    /// The first operation whose response no linearization can explain.
    pub failing_op: OpId,
    /// An order of the counterexample's operations that explains every response except the failing
    /// one. Empty if the counterexample is too large or no order was found quickly.
    pub order: Vec<LinearizationStep>,
}

impl Counterexample {
    /// Returns the sequence numbers of the cited invocations and returns, in ascending order.
    #[must_use]
    pub fn events(&self) -> Vec<u64> {
        let events = self.cited.iter().flat_map(|o| [o.invoked_seq, o.returned_seq]);
        let events = events.filter(|&seq| seq <= self.horizon && seq != u64::MAX);
        events.collect::<BTreeSet<_>>().into_iter().collect()
    }
}

/// Builds the counterexample from a minimized subhistory. `all` holds every operation on the key.
pub(super) fn from_subhistory(part: &Subhistory<'_>, all: &[&Operation]) -> Counterexample {
    let is_response = |o: &&&Operation| matches!(o.outcome, Outcome::Ok { .. });
    let responses = all.iter().filter(is_response);
    let last = part.last();
    let claim = anomaly::claim(part, all);
    let vocabulary = OperationTerminology::for_key(part.initial, all);
    let cited = evidence::select(part, &claim, all);
    Counterexample {
        message: claim.message(last, &cited, vocabulary),
        cited,
        blamed_op: claim.blamed(last).id,
        horizon: part.horizon,
        operations: part.operations.iter().filter(|o| !failed(o)).map(|o| o.id).collect(),
        claim,
        vocabulary,
        key: last.op.key().to_vec(),
        explained_response_count: responses
            .clone()
            .filter(|o| o.returned_seq < last.returned_seq)
            .count(),
        response_count: responses.count(),
        failing_op: last.id,
        order: order(part),
    }
}

/// Finds an order of the operations in `part` that explains every response but the last. Returns an
/// empty list if the search gives up.
fn order(part: &Subhistory<'_>) -> Vec<LinearizationStep> {
    let horizon = part.last().returned_seq;
    let operations: Vec<&Operation> =
        part.operations.iter().filter(|o| !failed(o)).copied().collect();
    if operations.len() > MAX_ORDERED {
        return Vec::new();
    }
    let initial_values = match part.start {
        0 => vec![part.initial.map(Value::copy_from_slice)],
        _ => subhistory::initial_values(&subhistory::operations(part))
            .into_iter()
            .flatten()
            .collect(),
    };
    let start = part.start;
    let orders = initial_values.into_iter().find_map(|initial| {
        let operations = operations.clone();
        let (tried, order) = (BTreeSet::new(), Vec::new());
        let mut search = OrderSearch { operations, start, horizon, tried, order };
        search.extend(0, &initial).then_some(search.order)
    });
    orders.unwrap_or_default()
}

/// A memoized backtracking search that finds an example order for a small counterexample.
struct OrderSearch<'a> {
    operations: Vec<&'a Operation>,
    start: u64,
    horizon: u64,
    tried: BTreeSet<(u64, Option<Value>)>,
    order: Vec<LinearizationStep>,
}

impl OrderSearch<'_> {
    /// Returns the sequence number by which `operation` must take effect, or `u64::MAX` if the
    /// order may omit it.
    fn deadline(&self, operation: &Operation) -> u64 {
        let is_inside = operation.invoked_seq > self.start || self.start == 0;
        let must = is_inside && operation.returned_seq < self.horizon;
        if must { operation.returned_seq } else { u64::MAX }
    }

    /// Tries to complete the order, given the bit set `done` of operations already in it and the
    /// key's current value `held`. Returns whether it succeeded.
    fn extend(&mut self, done: u64, held: &Option<Value>) -> bool {
        let left: Vec<usize> =
            (0..self.operations.len()).filter(|pos| done & 1 << pos == 0).collect();
        let first = left.iter().map(|&pos| self.deadline(self.operations[pos])).min();
        let Some(first) = first.filter(|&first| first != u64::MAX) else { return true };
        if self.tried.len() >= MAX_TRIED || !self.tried.insert((done, held.clone())) {
            return false;
        }
        for pos in left {
            let operation = self.operations[pos];
            let is_known = self.deadline(operation) != u64::MAX;
            if operation.invoked_seq > first || operation.op.is_read() && !is_known {
                continue;
            }
            let Some(next) = operation.apply(held.as_ref(), is_known) else { continue };
            self.order
                .push(LinearizationStep { id: operation.id, value: next.clone().map(Into::into) });
            if self.extend(done | 1 << pos, &next) {
                return true;
            }
            self.order.pop();
        }
        false
    }
}

/// Extends `part`, which ends with the failing call, by at least `count` of the most recent updates
/// of the object, and sorts it by invocation. Doubles their number until `part` is not linearizable
/// by itself.
fn add_updates<'a>(
    initial: Option<&[u8]>,
    operations: &[&'a Operation],
    part: &mut Vec<&'a Operation>,
    mut count: usize,
) {
    let end = part.last().map_or(0, |failing| failing.returned_seq);
    let mut rest = operations.to_vec();
    rest.retain(|o| o.invoked_seq < end && !failed(o) && part.iter().all(|shown| shown.id != o.id));
    // Reads are the last resort, because they can only matter by ruling out some orders.
    rest.sort_by_key(|o| !o.op.is_read());
    count = count.min(rest.iter().filter(|o| !o.op.is_read()).count());
    let mut budget = Budget { search_states: MAX_TRIED as u64, bytes: DEFAULT_MEMORY_LIMIT };
    loop {
        part.extend(rest.drain(rest.len().saturating_sub(count)..));
        part.sort_by_key(|operation| operation.invoked_seq);
        let found = objects::search(initial, part, &mut Meter::new(&mut budget, &mut |_, _| true));
        if found.result != SearchResult::Yes || rest.is_empty() {
            return;
        }
        count = part.len();
    }
}

/// Builds the counterexample for an object from the end of its longest partial linearization.
pub(super) fn from_object_order(
    initial: Option<&[u8]>,
    operations: &[&Operation],
    longest: &Decision,
) -> Counterexample {
    let is_response = |o: &&&Operation| matches!(o.outcome, Outcome::Ok { .. });
    let responses = operations.iter().filter(is_response);
    let next = operations.iter().find(|o| o.returned_seq == longest.blocked_at);
    let next = *next.expect("the search was blocked by a completed operation");
    let mut held = initial.map(Value::copy_from_slice);
    let mut shown = Vec::new();
    // A specific explanation needs no example order, and replaying a long order can take longer
    // than the check itself.
    for pos in longest.order.iter().filter(|_| longest.claim.is_none()) {
        let operation = operations[*pos];
        held = operation
            .apply(held.as_ref(), true)
            .expect("the search has already applied this order");
        shown.push((operation, held.clone()));
        shown.drain(..shown.len().saturating_sub(MAX_OBJECT_ORDER));
    }
    let claim = longest.claim.clone().unwrap_or(ViolationExplanation::NoObjectOrder(held));
    let mut part: Vec<&Operation> = shown.iter().map(|(operation, _)| *operation).collect();
    part.extend(claim.supporting_operations());
    if matches!(claim, ViolationExplanation::NoOrder(_)) {
        let earlier = operations.iter().filter(is_response).filter(|o| o.id != next.id);
        let earlier = earlier.filter(|o| o.invoked_seq < next.returned_seq);
        part.extend(earlier.rev().take(MAX_OBJECT_ORDER - 1));
    }
    part.push(next);
    let is_total = matches!(claim, ViolationExplanation::OutOfRange(_));
    add_updates(initial, operations, &mut part, if is_total { MAX_OBJECT_ORDER - 1 } else { 0 });
    let vocabulary = OperationTerminology::Store;
    Counterexample {
        message: claim.message(next, &[], vocabulary),
        blamed_op: next.id,
        cited: part.iter().copied().cloned().collect(),
        horizon: next.returned_seq,
        operations: part.iter().map(|operation| operation.id).collect(),
        claim,
        vocabulary,
        key: next.op.key().to_vec(),
        explained_response_count: responses
            .clone()
            .filter(|o| o.returned_seq < next.returned_seq)
            .count(),
        response_count: responses.count(),
        failing_op: next.id,
        order: shown
            .iter()
            .map(|(operation, held)| LinearizationStep {
                id: operation.id,
                value: held.as_ref().map(|held| held.to_vec()),
            })
            .collect(),
    }
}
