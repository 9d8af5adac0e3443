//! Assembles the report for a key that is not linearizable.

use std::collections::BTreeSet;

use squall_system::Value;

use super::describe::OperationTerminology;
use super::effects::failed;
use super::explanation::ViolationExplanation;
use super::objects::{Decision, GrowingSet};
use super::subhistory::Subhistory;
use super::{anomaly, evidence};
use crate::{OpId, Operation, Outcome};

/// The number of operations to report from the end of an object's longest partial linearization.
const MAX_OBJECT_ORDER: usize = 8;

/// The verdict of [`explain`](super::explain).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DetailedVerdict {
    /// The history is linearizable.
    Yes,
    /// The history is not linearizable.
    No(Box<Counterexample>),
    /// The check reached a resource limit or was cancelled. The string names the key and the limit.
    Inconclusive(String),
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
    /// For a key-value history, this set is minimized as far as the shrinking quota allows.
    /// Removing any operation would either make the rest linearizable or remove a write that a
    /// remaining operation may have observed.
    ///
    /// For an object such as a queue, the set holds the displayed operations.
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
    let claim = anomaly::claim(part, all);
    let vocabulary = OperationTerminology::for_key(part.initial, all);
    let cited = evidence::select(part, &claim, all);
    Counterexample {
        horizon: part.horizon,
        operations: part.operations.iter().filter(|o| !failed(o)).map(|o| o.id).collect(),
        ..assemble(claim, part.last(), cited, vocabulary, all)
    }
}

/// Builds the counterexample for an object from the end of its longest partial linearization.
pub(super) fn from_object_order(
    initial: Option<&[u8]>,
    operations: &[&Operation],
    longest: &Decision,
) -> Counterexample {
    let next = operations.iter().find(|o| o.returned_seq == longest.blocked_at);
    let next = *next.expect("the search was blocked by a completed operation");

    let set = GrowingSet::new(initial, operations);
    if let Some(addition) = set.as_ref().and_then(|set| set.missed_addition(next)) {
        let claim = ViolationExplanation::MissedAddition(addition.clone());
        let cited = vec![addition.clone(), next.clone()];
        return assemble(claim, next, cited, OperationTerminology::Store, operations);
    }

    let mut order: Vec<&Operation> = longest.order.iter().map(|pos| operations[*pos]).collect();
    let mut part = order.split_off(order.len().saturating_sub(MAX_OBJECT_ORDER));
    let apply = |held: Option<Value>, call: &&Operation| call.op.apply(held.as_ref()).0;
    let before = match set {
        Some(set) => set.contents_after(&longest.order[..order.len()]),
        None => order.iter().fold(initial.map(Value::copy_from_slice), apply),
    };
    let after = part.iter().fold(before.clone(), apply);
    let claim = ViolationExplanation::NoObjectOrder { before, after };

    part.push(next);
    part.sort_by_key(|operation| operation.invoked_seq);
    let cited = part.into_iter().cloned().collect();
    assemble(claim, next, cited, OperationTerminology::Store, operations)
}

/// Builds the counterexample that displays `cited`, in which the response to `last` is impossible.
fn assemble(
    claim: ViolationExplanation,
    last: &Operation,
    cited: Vec<Operation>,
    vocabulary: OperationTerminology,
    all: &[&Operation],
) -> Counterexample {
    let responses = || all.iter().filter(|o| matches!(o.outcome, Outcome::Ok { .. }));
    Counterexample {
        message: claim.message(last, &cited, vocabulary),
        blamed_op: claim.blamed(last).id,
        horizon: last.returned_seq,
        operations: cited.iter().map(|operation| operation.id).collect(),
        cited,
        claim,
        vocabulary,
        key: last.op.key().to_vec(),
        explained_response_count: responses()
            .filter(|o| o.returned_seq < last.returned_seq)
            .count(),
        response_count: responses().count(),
        failing_op: last.id,
    }
}
