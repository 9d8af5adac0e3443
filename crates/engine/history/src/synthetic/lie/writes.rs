use crate::{Operation, Outcome};
use bytes::Bytes;
use squall_system::{Op, Output, ReadPath};

use super::{Doubtful, LOOK_BACK, answer, doubtful, gone, is_known, made, reads, seen};

pub(super) fn lost_write(operations: &mut [Operation]) -> bool {
    let doubtful = doubtful(operations);
    let mut at = operations.len();
    while at > 0 {
        at -= 1;
        let write = &operations[at];
        let Op::Put { key, value } = &write.op else { continue };
        if !is_known(write) {
            continue;
        }
        let saw =
            |o: &Operation| o.op.key() == key && seen(o).is_some_and(|s| s.as_ref() == Some(value));
        let end = (at + LOOK_BACK).min(operations.len());
        let start = at.saturating_sub(LOOK_BACK);
        let who: Vec<usize> = (start..end).filter(|&place| saw(&operations[place])).collect();
        // The checker reports a lost update only if the next two reads both miss the write.
        let looks = |o: &&Operation| {
            o.op.key() == key && o.invoked_seq > write.returned_seq && seen(o).is_some()
        };
        let mut late = operations[at..end].iter().filter(looks).take(2);
        let (Some(first), Some(second)) = (late.next(), late.next()) else { continue };
        if !saw(first) || !saw(second) {
            continue;
        }
        let first = first.id;
        let Some(late) = (at..end).find(|&place| operations[place].id == first) else { continue };
        // A compare-and-swap or an append could reveal that the write took effect.
        let takes = operations[start..end].iter().any(|o| match &o.op {
            Op::Cas { expect, .. } => expect.as_ref() == Some(value),
            Op::Append { .. } => true,
            _ => false,
        });
        if takes || (start..end).filter(|&o| made(&operations[o]) == Some(value)).count() > 1 {
            continue;
        }
        let Some(old) = before(operations, at, late, &doubtful) else { continue };
        // Require that no read saw a third value between the old one and the lost one.
        let value = value.clone();
        let between = operations[start..end].iter().any(|o| {
            let made_old = operations[start..at].iter().rev().find(|o| made(o) == Some(&old));
            let last = who.last().map_or(0, |&place| operations[place].invoked_seq);
            made_old.is_none_or(|maker| o.invoked_seq > maker.invoked_seq)
                && o.returned_seq < last
                && seen(o)
                    .is_some_and(|saw| saw.as_ref() != Some(&old) && saw.as_ref() != Some(&value))
        });
        if between {
            continue;
        }
        for place in who {
            answer(&mut operations[place], Output::Value(Some(old.clone())));
        }
        return true;
    }
    false
}

/// Returns a value that was written before the write at `at`, and that the read at `read` can't
/// legally return.
fn before(operations: &[Operation], at: usize, read: usize, doubtful: &Doubtful) -> Option<Bytes> {
    let write = &operations[at];
    let (value, _) = gone(operations, read, doubtful)?;
    let maker = operations[..at].iter().rev().take(LOOK_BACK).find(|o| made(o) == Some(&value))?;
    (maker.op.key() == write.op.key() && maker.returned_seq < write.invoked_seq).then_some(value)
}

pub(super) fn applied_twice(operations: &mut [Operation]) -> bool {
    let found = reads(operations).find_map(|place| {
        let value = seen(&operations[place])?.as_ref()?;
        let key = operations[place].op.key();
        let back = operations.iter().filter(|o| o.op.key() == key).find_map(|o| match &o.op {
            Op::Append { value: back, .. } if value.ends_with(back) => Some(back),
            _ => None,
        })?;
        Some((place, [value.as_ref(), back.as_ref()].concat()))
    });
    let Some((place, value)) = found else { return false };
    answer(&mut operations[place], Output::Value(Some(value.into())));
    true
}

pub(super) fn swapped_twice(operations: &mut [Operation]) -> bool {
    let swaps = |o: &Operation| {
        matches!(&o.op, Op::Cas { expect: Some(_), .. })
            && matches!(o.outcome, Outcome::Ok { output: Output::Swapped(true), .. })
    };
    let found = (0..operations.len()).rev().find_map(|place| {
        let first = &operations[place];
        let Op::Cas { expect: Some(expect), .. } = &first.op else { return None };
        let makers = operations.iter().filter(|o| made(o) == Some(expect)).count();
        if !swaps(first) || makers != 1 {
            return None;
        }
        let other = (0..operations.len()).find(|&at| {
            let other = &operations[at];
            let refused =
                Outcome::Ok { output: Output::Swapped(false), path: ReadPath::Log, index: 0 };
            matches!(&other.op, Op::Cas { expect: Some(e), .. } if e == expect)
                && other.outcome == refused
        })?;
        Some(other)
    });
    let Some(other) = found else { return false };
    answer(&mut operations[other], Output::Swapped(true));
    true
}
