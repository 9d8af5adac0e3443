//! The counterexample for a linearizability violation.

use serde_json::{Value, json};
use squall_history::linearizability::{Explained, Limits, explain};
use squall_history::{History, HistoryBuilder, OpId, Violation};
use squall_trace::Event;

/// The search budget for the counterexample. The verdict is already known, so giving up only omits
/// a drawing.
const CONFIGURATIONS_MAX: u64 = 2_000_000;

/// Returns the counterexample for a linearizability violation: a minimal sub-history, and a
/// linearization of all of its responses but the last.
///
/// Returns null for other violations, or if the search exceeds its budget.
pub(crate) fn proof(events: &[Event], violation: &Violation) -> Value {
    if violation.check != "linearizable" {
        return Value::Null;
    }
    let history = of_key(events, &violation.ops);
    let Explained::No(proof) = explain(&history, Limits::new(CONFIGURATIONS_MAX), &mut |_, _| true)
    else {
        return Value::Null;
    };
    let held = |held: &Option<Vec<u8>>| held.as_deref().map(squall_trace::text::bytes);
    let order = proof.order.iter().map(|placed| json!([placed.id.to_string(), held(&placed.held)]));
    json!({
        "part": proof.part.iter().map(OpId::to_string).collect::<Vec<_>>(),
        "next": proof.next.to_string(),
        "explained": proof.explained,
        "answers": proof.answers,
        "order": order.collect::<Vec<_>>(),
    })
}

/// Returns the history of the key that the first of `ops` accesses.
fn of_key(events: &[Event], ops: &[OpId]) -> History {
    let mut builder = HistoryBuilder::new();
    events.iter().for_each(|event| squall_trace::recorded::observe(&mut builder, event));
    let key = ops.first().and_then(|id| builder.find(*id)).map(|found| found.op.key().clone());
    let mut history = builder.finish();
    history.operations.retain(|operation| Some(operation.op.key()) == key.as_ref());
    history
}
