use crate::{OpId, Operation, Outcome};
use bytes::Bytes;
use squall_system::{Op, Output, ReadPath};

use super::{LOOK_BACK, answer, doubtful, gone, is_known, made, reads, seen};

pub(super) fn stale_read(operations: &mut [Operation]) -> bool {
    let doubtful = doubtful(operations);
    let found = reads(operations).skip(operations.len() / 50).find_map(|place| {
        let (value, hiding) = gone(operations, place, &doubtful)?;
        let read = &operations[place];
        // Avoid positions where the checker would report a non-monotonic read or a lost update
        // instead.
        let fresh = made(&operations[hiding]).cloned();
        let own = |o: &&Operation| {
            o.id.client == read.id.client && o.op.key() == read.op.key() && seen(o).is_some()
        };
        let start = place.saturating_sub(LOOK_BACK);
        let end = (place + LOOK_BACK).min(operations.len());
        let alone = operations[start..place]
            .iter()
            .rfind(own)
            .is_none_or(|o| seen(o).is_none_or(|saw| saw.as_ref() == Some(&value)));
        let is_seen = operations[start..end]
            .iter()
            .enumerate()
            .any(|(at, o)| start + at != place && seen(o).is_some_and(|saw| *saw == fresh));
        (alone && (is_seen || operations.len() > 2 * LOOK_BACK)).then_some((place, value))
    });
    let Some((place, value)) = found else { return false };
    answer(&mut operations[place], Output::Value(Some(value)));
    true
}

pub(super) fn never_written(operations: &mut [Operation]) -> bool {
    let Some(place) = reads(operations).nth(operations.len() / 50) else { return false };
    answer(&mut operations[place], Output::Value(Some(Bytes::from_static(b"elsewhere"))));
    true
}

pub(super) fn dirty_read(operations: &mut [Operation]) -> bool {
    let puts = |o: &Operation| matches!(o.op, Op::Put { .. }) && o.returned_seq != u64::MAX;
    let Some(write) = operations.iter().rposition(puts) else { return false };
    let failed = Outcome::Failed("refused".into());
    let value = Bytes::from_static(b"refused");
    let (key, at) = (operations[write].op.key().clone(), operations[write].invoked_seq);
    let place = reads(operations)
        .find(|&place| operations[place].op.key() == &key && operations[place].invoked_seq > at);
    let saw = made(&operations[write]).cloned();
    let observed = |o: &Operation| {
        seen(o).is_some_and(|seen| *seen == saw)
            || matches!(&o.op, Op::Cas { expect, .. } if *expect == saw)
    };
    // Failing a write that was observed would cause further anomalies.
    if operations.iter().any(observed) {
        return false;
    }
    let Some(place) = place else { return false };
    operations[write].op = Op::Put { key, value: value.clone() };
    operations[write].outcome = failed;
    answer(&mut operations[place], Output::Value(Some(value)));
    true
}

pub(super) fn came_back(operations: &mut Vec<Operation>) -> bool {
    let Some(last) = reads(operations).next() else { return false };
    let key = operations[last].op.key().clone();
    let mine: Vec<usize> = reads(operations).filter(|&p| operations[p].op.key() == &key).collect();
    let Some(&newer) = mine.first() else { return false };
    let older = mine.iter().copied().find(|&place| {
        let (old, new) = (&operations[place], &operations[newer]);
        let maker = |o: &Operation| {
            made(o).is_some_and(|v| seen(old).is_some_and(|s| s.as_ref() == Some(v)))
        };
        let hiding = |o: &Operation| {
            matches!(o.op, Op::Put { .. })
                && is_known(o)
                && o.op.key() == &key
                && o.invoked_seq > old.returned_seq
                && o.returned_seq < new.invoked_seq
        };
        let makers = operations.iter().filter(|o| maker(o) && o.op.key() == &key);
        seen(old) != seen(new)
            && old.returned_seq < new.invoked_seq
            && makers.clone().count() == 1
            && makers.clone().all(is_known)
            && operations.iter().any(hiding)
    });
    let Some(older) = older else { return false };
    let value = seen(&operations[older]).cloned().expect("the operation is a completed read");
    let seq = operations
        .iter()
        .map(|o| o.invoked_seq)
        .chain(operations.iter().map(|o| o.returned_seq).filter(|&seq| seq != u64::MAX))
        .max()
        .unwrap_or(0);
    for more in 0..2 {
        let at = seq + 1 + 2 * more;
        operations.push(Operation {
            id: OpId { client: 900 + more, number: 1 },
            op: Op::Get { key: key.clone() },
            invoked_seq: at,
            invoked_at: at * 1000,
            returned_seq: at + 1,
            returned_at: (at + 1) * 1000,
            outcome: Outcome::Ok {
                output: Output::Value(value.clone()),
                path: ReadPath::Log,
                index: 0,
            },
        });
    }
    true
}

pub(super) fn non_monotonic(operations: &mut [Operation]) -> bool {
    let doubtful = doubtful(operations);
    let found = reads(operations).find_map(|place| {
        let (value, hiding) = gone(operations, place, &doubtful)?;
        let read = &operations[place];
        let hidden = &operations[hiding];
        let same_key = |o: &&Operation| o.op.key() == read.op.key();
        let witness =
            operations[..place].iter().rev().take(LOOK_BACK).filter(same_key).find(|o| {
                o.id.client == read.id.client
                    && o.invoked_seq > hidden.returned_seq
                    && seen(o).is_some()
            })?;
        let again = operations[place..]
            .iter()
            .take(LOOK_BACK)
            .filter(same_key)
            .any(|o| o.invoked_seq > read.returned_seq && seen(o).is_some());
        (again && seen(witness).is_some_and(Option::is_some)).then_some((place, value))
    });
    let Some((place, value)) = found else { return false };
    answer(&mut operations[place], Output::Value(Some(value)));
    true
}
