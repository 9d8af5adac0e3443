//! Injects an anomaly into a linearizable history.
//!
//! Each injector looks for a position where no reordering of the other operations can justify the
//! falsified response, and where the checker can tell the anomaly apart from similar ones.

mod reads;
mod writes;

use std::collections::BTreeMap;

use crate::{History, Operation, Outcome};
use bytes::Bytes;
use squall_system::{Op, Output, ReadPath};

/// The number of operations on either side of a candidate position that an injector examines.
const LOOK_BACK: usize = 1000;

/// An anomaly that [`inject`] can add to a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lie {
    /// A read returns a value that was overwritten before the read was invoked.
    StaleRead,
    /// An acknowledged write is lost: all its readers get the previous value instead.
    LostWrite,
    /// A read returns a value that was never written.
    NeverWritten,
    /// A read returns the value of a failed write.
    DirtyRead,
    /// An overwritten value reappears, and the final reads of the history return it.
    CameBack,
    /// A client reads a newer value and then an older one, while later reads are correct.
    NonMonotonic,
    /// A read shows an append twice.
    AppliedTwice,
    /// Two compare-and-swaps both succeed in replacing the same value.
    SwappedTwice,
}

impl Lie {
    /// All anomalies.
    pub const ALL: [Lie; 8] = [
        Lie::StaleRead,
        Lie::LostWrite,
        Lie::NeverWritten,
        Lie::DirtyRead,
        Lie::CameBack,
        Lie::NonMonotonic,
        Lie::AppliedTwice,
        Lie::SwappedTwice,
    ];

    /// Returns the kind of violation that the checker should report for this anomaly.
    #[must_use]
    pub fn kind(self) -> &'static str {
        match self {
            Lie::StaleRead => "stale-read",
            Lie::LostWrite | Lie::SwappedTwice => "lost-update",
            Lie::NeverWritten => "value-never-written",
            Lie::DirtyRead => "dirty-read",
            Lie::CameBack => "value-came-back",
            Lie::NonMonotonic => "non-monotonic-reads",
            Lie::AppliedTwice => "duplicate-application",
        }
    }
}

/// Injects `anomaly` near the end of `history`, which must come from [`generate`](super::generate).
///
/// Returns `false`, leaving the history unchanged, if it has no suitable position.
pub fn inject(history: &mut History, lie: Lie) -> bool {
    let operations = &mut history.operations;
    match lie {
        Lie::StaleRead => reads::stale_read(operations),
        Lie::LostWrite => writes::lost_write(operations),
        Lie::NeverWritten => reads::never_written(operations),
        Lie::DirtyRead => reads::dirty_read(operations),
        Lie::CameBack => reads::came_back(operations),
        Lie::NonMonotonic => reads::non_monotonic(operations),
        Lie::AppliedTwice => writes::applied_twice(operations),
        Lie::SwappedTwice => writes::swapped_twice(operations),
    }
}

fn seen(operation: &Operation) -> Option<&Option<Bytes>> {
    match &operation.outcome {
        Outcome::Ok { output: Output::Value(value), .. } => Some(value),
        _ => None,
    }
}

fn answer(operation: &mut Operation, output: Output) {
    operation.outcome = Outcome::Ok { output, path: ReadPath::Log, index: 0 };
}

/// Returns the value that a put or compare-and-swap writes, unless the comparison failed.
fn made(operation: &Operation) -> Option<&Bytes> {
    match (&operation.op, &operation.outcome) {
        (_, Outcome::Ok { output: Output::Swapped(false), .. }) => None,
        (Op::Put { value, .. } | Op::Cas { value, .. }, _) => Some(value),
        _ => None,
    }
}

fn is_known(operation: &Operation) -> bool {
    matches!(operation.outcome, Outcome::Ok { .. })
}

/// Returns the positions of the completed reads, latest first.
fn reads(operations: &[Operation]) -> impl Iterator<Item = usize> + '_ {
    (0..operations.len()).rev().filter(|&place| seen(&operations[place]).is_some())
}

/// For each key and value, the first invocation of a write of that value that has no successful
/// response.
type Doubtful = BTreeMap<(Bytes, Bytes), u64>;

fn doubtful(operations: &[Operation]) -> Doubtful {
    let mut doubtful = Doubtful::new();
    for operation in operations.iter().filter(|operation| !is_known(operation)) {
        if let Some(value) = made(operation) {
            let key = (operation.op.key().clone(), value.clone());
            doubtful.entry(key).or_insert(operation.invoked_seq);
        }
    }
    doubtful
}

/// Finds a value that the read at `pos` can't legally return, and the position of the write that
/// overwrote it. Every writer of the value either returned before that write was invoked, or was
/// invoked after the read returned.
fn gone(operations: &[Operation], place: usize, doubtful: &Doubtful) -> Option<(Bytes, usize)> {
    let read = &operations[place];
    let key = read.op.key();
    let start = place.saturating_sub(LOOK_BACK);
    let end = (place + LOOK_BACK).min(operations.len());
    let near: Vec<usize> = (start..end).filter(|&at| operations[at].op.key() == key).collect();
    let hides = |at: &usize| {
        let write = &operations[*at];
        let sets = matches!(write.op, Op::Put { .. } | Op::Delete { .. });
        sets && is_known(write) && write.returned_seq < read.invoked_seq
    };
    let hiding = near.iter().copied().filter(hides).max_by_key(|&at| operations[at].invoked_seq)?;
    let hidden = &operations[hiding];
    let candidates = near.iter().rev().filter(|&&at| {
        is_known(&operations[at]) && operations[at].returned_seq < hidden.invoked_seq
    });
    for &at in candidates {
        let Some(value) = made(&operations[at]) else { continue };
        let from = doubtful.get(&(key.clone(), value.clone()));
        let returns = near.iter().all(|&other| {
            let other = &operations[other];
            made(other) != Some(value)
                || other.returned_seq < hidden.invoked_seq
                || other.invoked_seq > read.returned_seq
        });
        if returns && from.is_none_or(|&from| from > read.returned_seq) {
            return Some((value.clone(), hiding));
        }
    }
    None
}
