use squall_system::Change;

use super::super::claim::Claim;
use super::super::origin::{
    Content, appended, can_be_made, failed, fewest_uses, made, shown_too_often,
};
use super::super::shrink::contains;
use super::SUSPECTS_MAX;
use crate::Operation;

/// Diagnoses a value that no combination of operations can have produced before `last` returned.
pub(super) fn never_made<'a>(
    last: &Operation,
    seen: Content<'_>,
    initial: Content<'a>,
    all: &[&'a Operation],
) -> Option<Claim> {
    let Some(bytes) = seen else { return never_deleted(last, initial, all) };
    let in_time = |o: &&&Operation| o.invoked_seq < last.returned_seq && o.id != last.id;
    let happened = all.iter().filter(in_time).filter(|o| !failed(o)).copied();
    if can_be_made(bytes, initial, happened.clone()) {
        return None;
    }
    let with_failed = all.iter().filter(in_time).copied();
    if can_be_made(bytes, initial, with_failed.clone()) {
        let is_needed = |one: &Operation| {
            let id = one.id;
            !can_be_made(bytes, initial, with_failed.clone().filter(move |o| o.id != id))
        };
        let is_enough =
            |one: &'a Operation| can_be_made(bytes, initial, happened.clone().chain([one]));
        let related = |o: &&Operation| match o.op.change() {
            Change::Append(end) => !end.is_empty() && contains(bytes, end),
            _ => made(o).flatten().is_some_and(|front| bytes.starts_with(front)),
        };
        let suspects = with_failed.clone().filter(|o| failed(o)).filter(related);
        let mut suspects = suspects.take(SUSPECTS_MAX);
        if let Some(write) = suspects.find(|o| is_enough(o) || is_needed(o)) {
            return Some(Claim::Failed(write.clone()));
        }
    }
    let others = all.iter().copied().filter(|o| o.id != last.id && !failed(o));
    Some(match can_be_made(bytes, initial, others.clone()) {
        true => Claim::NotYetWritten(first_needed(last, others, &|operations| {
            can_be_made(bytes, initial, operations.iter().copied())
        })),
        false => Claim::NeverWritten,
    })
}

/// Diagnoses the observation of an absent key that existed initially and wasn't deleted in time.
fn never_deleted(last: &Operation, initial: Content<'_>, all: &[&Operation]) -> Option<Claim> {
    initial?;
    let mut deletes: Vec<&Operation> = all.to_vec();
    deletes.retain(|o| made(o) == Some(None));
    let in_time = |o: &&&Operation| o.invoked_seq < last.returned_seq;
    if deletes.iter().any(|o| !failed(o) && o.invoked_seq < last.returned_seq) {
        return None;
    }
    if let Some(write) = deletes.iter().filter(in_time).find(|o| failed(o)) {
        return Some(Claim::Failed((*write).clone()));
    }
    let later = deletes.iter().filter(|o| !failed(o)).min_by_key(|o| o.invoked_seq);
    Some(later.map_or(Claim::NeverWritten, |later| Claim::NotYetWritten((*later).clone())))
}

/// Returns the last operation of the shortest prefix of `operations`, in invocation order, that
/// satisfies `can_make`. The full list must satisfy it, and the operations invoked before `last`
/// returned must not.
fn first_needed<'a>(
    last: &Operation,
    operations: impl Iterator<Item = &'a Operation>,
    can_make: &dyn Fn(&[&Operation]) -> bool,
) -> Operation {
    let mut operations: Vec<&Operation> = operations.collect();
    operations.sort_by_key(|o| o.invoked_seq);
    let mut low = operations.partition_point(|o| o.invoked_seq < last.returned_seq);
    let mut high = operations.len();
    while low + 1 < high {
        let middle = usize::midpoint(low, high);
        if can_make(&operations[..middle]) {
            high = middle;
        } else {
            low = middle;
        }
    }
    operations[high - 1].clone()
}

/// Diagnoses a value that contains a suffix more often than it was appended.
pub(super) fn repeated(
    last: &Operation,
    seen: Content<'_>,
    initial: Content<'_>,
    all: &[&Operation],
) -> Option<Claim> {
    let bytes = seen?;
    let in_time = |o: &&&Operation| o.invoked_seq < last.returned_seq && o.id != last.id;
    let happened = all.iter().filter(in_time).filter(|o| !failed(o)).copied();
    let asked = appended(happened.clone());
    for value in shown_too_often(bytes, &asked).into_iter().take(SUSPECTS_MAX) {
        let times = fewest_uses(bytes, initial, happened.clone(), Some(value))?;
        if times > asked[&value.len()][value] {
            let appends_it =
                |o: &&Operation| matches!(o.op.change(), Change::Append(end) if end == value);
            let appends = happened.filter(appends_it).cloned().collect();
            return Some(Claim::Repeated { appends, times });
        }
    }
    None
}
