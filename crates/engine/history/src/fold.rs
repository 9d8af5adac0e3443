//! Which operations of a long history are decided, so that they can be dropped?
//!
//! A put or a delete gives its key a value, whatever the key held. So the operations on a key can be
//! *cut* at such a write. All of them are linearizable if
//!
//! 1. no operation after the cut returned before an operation before the cut was invoked,
//! 2. those before the cut are linearizable, and
//! 3. those after the cut are linearizable, with the write as the first one.
//!
//! A fold checks 1 and 2, and drops what is before the cut. The write stays, as if it had returned before
//! everything else: then the usual check of what remains decides 3.
//!
//! **Invariant:** if what remains is linearizable, the whole history is. The reverse does not hold: an
//! operation of unknown outcome may be dropped and take effect later. Only the whole history can show a
//! violation.
//!
//! Not done here: a key that no put and no delete writes, such as an object, is never cut.

use std::collections::BTreeMap;

use squall_system::{Change, Key};

use crate::linearizability::{Decision, Limits, decide};
use crate::{History, Operation, Outcome};

/// How many writes of a key are tried as the place of its cut, the newest first.
const TRIES_MAX: usize = 3;

/// The places in the order of events that the write at a cut gets for its invocation and its return.
const FIRST: (u64, u64) = (0, 1);

/// Cuts each key at a write that returned before the event `horizon`, and drops what is before. No open
/// operation was invoked before `horizon`. `decided` gets the dropped operations of each key.
pub(crate) fn fold(
    operations: &mut Vec<Operation>,
    horizon: u64,
    limits: Limits,
    decided: &mut dyn FnMut(&History),
) {
    let mut keys: BTreeMap<&Key, Vec<&Operation>> = BTreeMap::new();
    for operation in &*operations {
        keys.entry(operation.op.key()).or_default().push(operation);
    }
    let mut remaining = Vec::new();
    for of_key in keys.into_values() {
        let writes = of_key.iter().skip(1).rev();
        let writes = writes.filter(|write| write.returned_seq < horizon && overwrites(write));
        match writes.take(TRIES_MAX).find_map(|write| cut(&of_key, write, limits)) {
            Some([before, after]) => {
                decided(&before);
                remaining.extend(after.operations);
            }
            None => remaining.extend(of_key.into_iter().cloned()),
        }
    }
    remaining.sort_by_cached_key(|operation| operation.invoked_seq);
    operations.clear();
    operations.append(&mut remaining);
}

/// Whether the operation certainly happened, and does not depend on what its key held.
fn overwrites(operation: &Operation) -> bool {
    matches!((operation.op.change(), &operation.outcome), (Change::Set(_), Outcome::Ok { .. }))
        && operation.op.expect().is_none()
}

/// What is before `write`, and the rest; `None` if the three conditions do not hold so far.
fn cut(operations: &[&Operation], write: &Operation, limits: Limits) -> Option<[History; 2]> {
    let others = operations.iter().copied().filter(|other| other.id != write.id).cloned();
    let (before, mut after): (Vec<_>, Vec<_>) = others.partition(|other| is_before(other, write));
    let last_call = before.iter().map(|other| other.invoked_seq).fold(write.invoked_seq, u64::max);
    let follows = |other: &Operation| other.returned_seq > last_call && other.invoked_seq > FIRST.1;
    if !after.iter().chain([write]).all(follows) {
        return None;
    }
    after.insert(0, Operation { invoked_seq: FIRST.0, returned_seq: FIRST.1, ..write.clone() });
    let parts = [before, after].map(|operations| History { initial: None, operations });
    parts.iter().all(|part| decide(part, limits) == Decision::Yes).then_some(parts)
}

/// Guesses whether an operation took effect before `write`. A wrong guess cannot make a history pass.
fn is_before(operation: &Operation, write: &Operation) -> bool {
    match (&operation.outcome, &write.outcome) {
        _ if operation.invoked_seq > write.returned_seq => false,
        _ if operation.returned_seq < write.invoked_seq => true,
        (Outcome::Ok { index, .. }, Outcome::Ok { index: cut, .. }) => (1..*cut).contains(index),
        (Outcome::Failed(_), _) => true,
        _ => operation.returned_at < write.invoked_at,
    }
}
