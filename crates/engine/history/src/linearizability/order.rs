//! Finds a linearization for display, as opposed to only proving that one exists.

use std::cell::RefCell;

use squall_system::{Key, Value};

use super::depth_first::DepthFirstSearch;
use super::limits::{Bounds, Progress, Quota, SearchLimits, SearchResult};
use super::model::KeyModel;
use super::subhistory::{Effort, Subhistory};
use super::{by_key, objects, shrink};
use crate::{History, OpId, Operation};

/// The maximum size of a recorded state, in bytes. Recording stops at the first state that is
/// larger.
const MAX_STATE_BYTES: usize = 256;

/// An order in which the operations on one key can have taken effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Linearization {
    /// The key.
    pub key: Key,
    /// The operations that take effect, in order. If the key is not linearizable, the order
    /// explains the responses before the first impossible one.
    pub order: Vec<OpId>,
    /// The key's value after each operation in `order`, or `None` while it is absent. The list ends
    /// early if a value is longer than 256 bytes.
    pub states: Vec<Option<Value>>,
}

/// Returns a linearization for each key in `history`. For a key that is not linearizable, the
/// result covers its longest linearizable prefix.
///
/// This can take longer than just checking linearizability. A key is omitted if no order is found
/// within `limits`, or if `progress` returns `false`.
#[must_use]
pub fn linearizations(
    history: &History,
    limits: SearchLimits,
    progress: &mut dyn FnMut(u64, u64) -> bool,
) -> Vec<Linearization> {
    let initial = history.initial.as_deref();
    let mut quota = limits.quota();
    let mut found = Vec::new();
    for (_, operations) in by_key(history, None) {
        let order = if objects::is_object(&operations) {
            let decision = objects::decide(initial, &operations, &mut quota, progress);
            matches!(decision.result, SearchResult::Yes | SearchResult::No)
                .then_some(decision.order)
        } else {
            register_order(initial, &operations, &mut quota, progress)
        };
        let Some(order) = order else { continue };

        let states = order.iter().scan(history.initial.clone(), |state, pos| {
            *state = operations[*pos].op.apply(state.as_ref()).0;
            (state.as_ref().map_or(0, Value::len) <= MAX_STATE_BYTES).then(|| state.clone())
        });
        found.push(Linearization {
            key: operations[0].op.key().clone(),
            states: states.collect(),
            order: order.iter().map(|pos| operations[*pos].id).collect(),
        });
    }
    found
}

/// Returns a linearization of a register's longest linearizable prefix, as indexes into
/// `operations`. Returns `None` if the search runs out of quota or is cancelled.
fn register_order(
    initial: Option<&[u8]>,
    operations: &[&Operation],
    quota: &mut Quota,
    progress: &mut Progress<'_>,
) -> Option<Vec<usize>> {
    if quota.search_states == 0 || !progress(0, operations.len() as u64) {
        return None;
    }

    let progress = RefCell::new(progress);
    let has_time = || progress.borrow_mut()(0, operations.len() as u64);
    let effort = Effort { bytes_max: quota.bytes, has_time: &has_time };
    let mut part = Subhistory::whole(initial, operations, effort);
    if part.has_violation() {
        part = shrink::shortest_failing_prefix(part)?;
        part.horizon = part.horizon.saturating_sub(1);
    }

    let model = KeyModel::new(initial, operations, part.horizon);
    let mut search = DepthFirstSearch::new(&model);
    let bounds = Bounds { cost: quota.search_states, bytes: quota.bytes };
    let result = search.run(bounds, progress.into_inner());
    quota.spend(search.cost());
    if result != Some(SearchResult::Yes) {
        return None;
    }

    let index = |step: u32| {
        operations.partition_point(|other| other.invoked_seq < model.invoked_seqs[step as usize])
    };
    Some(search.order().into_iter().map(index).collect())
}
