//! Puts one false answer into a correct history, which is then no longer linearizable.
//!
//! Each lie is chosen so that no order of the other operations can make it true.

mod reads;
mod writes;

use std::collections::BTreeMap;

use crate::{History, Operation, Outcome};
use bytes::Bytes;
use squall_system::{Op, Output, ReadPath};

/// How many operations before a read are looked at.
const LOOK_BACK: usize = 1000;

/// What kind of lie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lie {
    /// A read sees a value that had been overwritten before it was asked.
    StaleRead,
    /// A write is acknowledged and never seen: who saw it sees what was there before.
    LostWrite,
    /// A read sees a value that nobody wrote.
    NeverWritten,
    /// A read sees the value of a write that failed.
    DirtyRead,
    /// A value that was seen to be overwritten is back for good: the last of all operations see it.
    CameBack,
    /// A client sees a newer value and then an older one, though the newer one is still there.
    NonMonotonic,
    /// An append shows twice.
    AppliedTwice,
    /// Two comparisons take the same value away.
    SwappedTwice,
}

impl Lie {
    /// All of them.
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

    /// What a violation that shows it is called.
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

/// Puts a lie as late in the history as possible; false if there is no place for it.
///
/// The history must be one of [`super::history`].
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

/// The value that an operation leaves, if it swaps or sets.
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

/// Reads that returned, the latest first.
fn reads(operations: &[Operation]) -> impl Iterator<Item = usize> + '_ {
    (0..operations.len()).rev().filter(|&place| seen(&operations[place]).is_some())
}

/// For each key and value, the moment from which on a write of unknown outcome may bring it.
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

/// A value that cannot be there any more when the read at `place` is invoked, and the write that
/// hid it: every writer of it had returned before that write was invoked, or came too late.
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
