//! Classifies a violation, and finds the operations that contradict the failing response.
//!
//! The input is a minimized subhistory that is already known to be non-linearizable, so nothing
//! here affects the verdict. The goal is a [`ViolationExplanation`] that a reader can verify by
//! hand. For a response that observed a value `v`, the following explanations are tried in order:
//!
//! 1. No operation can have produced `v` in time: it was never written, written too late, or
//!    written only by a failed operation.
//! 2. `v` contains a suffix more often than that suffix was appended.
//! 3. Two compare-and-swaps both replaced the same occurrence of `v`.
//! 4. `v` extends a value that another operation observed, by a suffix whose append had completed
//!    before that operation began. The other operation is then at fault, not the last one.
//! 5. An earlier operation wrote or observed a different value, and `v` can't have been written
//!    again in between (see [`write_bound`]).
//! 6. A concurrent operation observed a different value, and neither value can have been written
//!    after the other was observed.
//!
//! Locks, and compare-and-swaps that returned false, have their own rules. If no rule applies, the
//! result is [`ViolationExplanation::NoOrder`].

use squall_system::{Output, ValueChange};

use super::describe::OperationTerminology;
use super::effects::{
    Content, WriteBound, appended, can_be_built, can_produce, can_replace, confirms, contains,
    expected_by, failed, fewest_uses, observed, overused_suffixes, precedes, rules_out, seen_by,
    swapped_from, write_bound, written_value,
};
use super::explanation::{AnomalyKind, ViolationExplanation};
use super::subhistory::{Subhistory, bisect};
use crate::formats::lock::{is_acquire, is_release};
use crate::{Operation, Outcome};

/// The maximum number of candidate operations or suffixes to examine when testing one explanation
/// of a violation.
const MAX_SUSPECTS: usize = 64;

/// The number of recent acquisitions to consider when looking for a lock's holder.
const MAX_HOLDERS: usize = 64;

/// Determines why the last response in `part` is impossible. `all` holds every operation on the
/// key.
pub(super) fn claim(part: &Subhistory<'_>, all: &[&Operation]) -> ViolationExplanation {
    let last = part.last();
    let found = match (OperationTerminology::for_key(part.initial, all), observed(last)) {
        (_, None) => spurious_mismatch(last, part, all),
        (OperationTerminology::Lock, _) => lock_claim(last, &part.operations, all),
        (OperationTerminology::Store, Some(seen)) => store_claim(last, seen, part, all),
    };

    found.unwrap_or_else(|| {
        let others = part.operations.iter().filter(|o| o.id != last.id && !failed(o));
        ViolationExplanation::NoOrder(others.copied().cloned().collect())
    })
}

/// Diagnoses a compare-and-swap that returned false although the key must have held the expected
/// value.
fn spurious_mismatch(
    last: &Operation,
    part: &Subhistory<'_>,
    all: &[&Operation],
) -> Option<ViolationExplanation> {
    let expected = expected_by(&last.op)?;
    let in_time = |o: &&&Operation| o.invoked_seq < last.returned_seq && o.id != last.id;
    let replacers = all.iter().filter(in_time).filter(|o| can_replace(o, expected));

    // If nothing can have replaced the value, it is enough that the key held it at some point.
    let Some(until) = replacers.map(|o| o.returned_seq).max() else {
        let writers = all.iter().filter(|o| precedes(o, last) && confirms(o, expected));
        let writer = writers.max_by_key(|o| o.returned_seq).copied().cloned();
        if writer.is_none() && part.initial != expected {
            return None;
        }
        return Some(ViolationExplanation::SpuriousMismatch(writer));
    };

    // Otherwise, the value must have been confirmed after the last possible replacement.
    let confirms =
        |o: &&&Operation| precedes(o, last) && o.invoked_seq > until && confirms(o, expected);
    let latest = |operations: &[&Operation]| {
        operations.iter().filter(confirms).max_by_key(|o| o.returned_seq).copied().cloned()
    };
    let by = latest(&part.operations).or_else(|| latest(all))?;
    Some(ViolationExplanation::SpuriousMismatch(Some(by)))
}

/// Diagnoses a key-value operation that observed the value `seen`, by trying the explanations in
/// the module documentation in order.
fn store_claim(
    last: &Operation,
    seen: Content<'_>,
    part: &Subhistory<'_>,
    all: &[&Operation],
) -> Option<ViolationExplanation> {
    let initial = part.initial;
    if let Some(claim) = never_written(last, seen, initial, all) {
        return Some(claim);
    }
    if let Some(claim) = repeated(last, seen, part, all) {
        return Some(claim);
    }

    let bound = write_bound(last, seen, initial, all);
    both_swapped(last, seen, part, &bound)
        .or_else(|| missed_append(last, seen, part, all))
        .or_else(|| replaced(last, seen, part, all, &bound))
        .or_else(|| replaced_in_part(last, seen, part, all))
}

/// Diagnoses two successful compare-and-swaps that replaced the same value, although nothing could
/// have restored the value between them.
fn both_swapped(
    last: &Operation,
    seen: Content<'_>,
    part: &Subhistory<'_>,
    bound: &WriteBound<'_>,
) -> Option<ViolationExplanation> {
    let swaps = |o: &Operation| swapped_from(o) == Some(seen) && written_value(o) != Some(seen);
    let is_late = |o: &Operation| bound.is_once || o.invoked_seq > bound.until;
    if !swaps(last) || !is_late(last) {
        return None;
    }

    let is_other = |o: &&&Operation| o.id != last.id && swaps(o) && is_late(o);
    let other = part.operations.iter().find(is_other)?;
    let since = if bound.is_once { None } else { bound.observer.cloned() };
    Some(ViolationExplanation::BothSwapped { other: (*other).clone(), since })
}

/// Diagnoses an earlier operation that missed a completed append, which only `last` reveals.
///
/// If `put "a"` and `append "b"` are concurrent, a later read may return `"a"`, because the put may
/// have come second. Once `last` has observed `"ab"`, it is known that the append came second, so it
/// was the earlier read that returned a stale value.
fn missed_append(
    last: &Operation,
    seen: Content<'_>,
    part: &Subhistory<'_>,
    all: &[&Operation],
) -> Option<ViolationExplanation> {
    let bytes = seen?;
    let in_time = |o: &&Operation| o.invoked_seq < last.returned_seq && o.id != last.id;
    let happened = || all.iter().copied().filter(in_time).filter(|o| !failed(o));
    let is_needed = |write: &Operation| {
        !can_be_built(bytes, part.initial, happened().filter(|o| o.id != write.id))
    };

    let earlier = part.operations.iter().rev().filter(|o| o.returned_seq < last.returned_seq);
    earlier.take(MAX_SUSPECTS).take_while(|_| part.has_time()).find_map(|stale| {
        let old = observed(stale)??;
        let added = bytes.strip_prefix(old)?;
        let append = happened().find(|o| {
            let is_next =
                |end: &[u8]| !end.is_empty() && added.starts_with(end) && !contains(old, end);
            precedes(o, stale)
                && matches!(o.op.value_change(), ValueChange::Append(end) if is_next(end))
        })?;

        // The order is only certain if `last`'s value needs both the append and the sole source of
        // the old value.
        let mut sources = happened().filter(|o| can_produce(o, Some(old)));
        let source = sources.next()?;
        if sources.next().is_some() || !is_needed(source) || !is_needed(append) {
            return None;
        }

        Some(ViolationExplanation::MissedAppend {
            stale: (*stale).clone(),
            append: Box::new(append.clone()),
        })
    })
}

/// Diagnoses an operation that observed a value after it had been overwritten, and chooses the most
/// specific kind of anomaly.
fn replaced(
    last: &Operation,
    seen: Content<'_>,
    part: &Subhistory<'_>,
    all: &[&Operation],
    bound: &WriteBound<'_>,
) -> Option<ViolationExplanation> {
    let contradicts =
        |o: &&&Operation| precedes(o, last) && o.invoked_seq > bound.until && rules_out(o, seen);
    let claim = |by: &Operation, kind| {
        Some(ViolationExplanation::Overwritten {
            by: by.clone(),
            since: bound.observer.cloned(),
            kind,
        })
    };
    let observes = |o: &&&Operation| observed(o).is_some_and(|value| value != seen);
    let latest = |operations: &[&'_ Operation], wanted: &dyn Fn(&&&Operation) -> bool| {
        let found = operations.iter().filter(contradicts).filter(wanted);
        found.max_by_key(|o| o.returned_seq).copied().cloned()
    };

    let witness = latest(&part.operations, &observes);
    if let Some(witness) = find_reappearance_witness(last, seen, witness, all, &contradicts) {
        return claim(&witness, AnomalyKind::ValueReappeared);
    }

    let same_client = all.iter().filter(|o| o.id.client == last.id.client && precedes(o, last));
    let previous = same_client.filter(|o| seen_by(o).is_some()).max_by_key(|o| o.returned_seq);
    if let Some(previous) = previous
        && last.op.is_read()
        && contradicts(&previous)
    {
        return claim(previous, AnomalyKind::NonMonotonicReads);
    }

    let writes = |o: &&&Operation| {
        matches!(o.outcome, Outcome::Ok { output: Output::Swapped(true) | Output::Done, .. })
    };
    // If the subhistory omits the start of the history, search all writes on the key.
    let known = if part.start == 0 { &part.operations } else { all };
    if let Some(newer) = latest(known, &writes) {
        let kind = if is_lost(&newer, seen, all) {
            AnomalyKind::LostUpdate
        } else {
            AnomalyKind::StaleRead
        };
        return claim(&newer, kind);
    }

    match latest(&part.operations, &observes).or_else(|| latest(all, &|_| true)) {
        Some(witness) => claim(&witness, AnomalyKind::StaleRead),
        None => conflicting_reads(last, part, all, bound),
    }
}

/// Diagnoses an operation that observed an overwritten value, considering only the writers in the
/// subhistory `part`.
///
/// This is the fallback for [`replaced`]. The subhistory is non-linearizable by itself, even if
/// operations outside it write the value again.
fn replaced_in_part(
    last: &Operation,
    seen: Content<'_>,
    part: &Subhistory<'_>,
    all: &[&Operation],
) -> Option<ViolationExplanation> {
    let bound = write_bound(last, seen, part.initial, &part.operations);
    // A subhistory that omits the start of the history may omit earlier writes of the value.
    let is_once = bound.is_once && part.start == 0;
    if bound.observer.is_some() && !is_once {
        return None;
    }

    let consumed =
        |o: &Operation| is_once && swapped_from(o) == Some(seen) && written_value(o) != Some(seen);
    let contradicts = |o: &&&Operation| {
        precedes(o, last) && (consumed(o) || o.invoked_seq > bound.until && rules_out(o, seen))
    };
    let by = *part.operations.iter().filter(contradicts).max_by_key(|o| o.returned_seq)?;

    let is_update = !by.op.is_read() && rules_out(by, seen) && written_value(by).is_some();
    let is_own = by.id.client == last.id.client && by.op.is_read() && last.op.is_read();
    let kind = if is_update && is_lost(by, seen, all) {
        AnomalyKind::LostUpdate
    } else if is_own {
        AnomalyKind::NonMonotonicReads
    } else {
        AnomalyKind::StaleRead
    };

    let since = if by.invoked_seq > bound.until { bound.observer.cloned() } else { None };
    Some(ViolationExplanation::Overwritten { by: by.clone(), since, kind })
}

/// Diagnoses two operations that observed different values, although all writes of those values had
/// already taken effect.
fn conflicting_reads(
    last: &Operation,
    part: &Subhistory<'_>,
    all: &[&Operation],
    bound: &WriteBound<'_>,
) -> Option<ViolationExplanation> {
    let seen = observed(last)?;
    let conflicts = |o: &&&Operation| {
        let is_in_range = o.invoked_seq > bound.until && o.returned_seq < last.returned_seq;
        is_in_range && o.id != last.id && observed(o).is_some_and(|value| value != seen)
    };

    part.operations.iter().filter(conflicts).take(MAX_SUSPECTS).find_map(|other| {
        let of_other = write_bound(other, observed(other)?, part.initial, all);
        if of_other.until >= last.invoked_seq {
            return None;
        }
        Some(ViolationExplanation::ConflictingReads {
            other: (*other).clone(),
            since: bound.observer.into_iter().chain(of_other.observer).cloned().collect(),
        })
    })
}

/// Checks whether the overwritten value `seen` has reappeared permanently, meaning that every
/// observation after `last` sees it too. If so, returns an operation that observed a different
/// value before `seen` reappeared.
///
/// The preferred result is `witness`, which comes from the subhistory. Other operations are
/// considered only if at least one later observation confirms the value.
fn find_reappearance_witness(
    last: &Operation,
    seen: Content<'_>,
    witness: Option<Operation>,
    all: &[&Operation],
    contradicts: &dyn Fn(&&&Operation) -> bool,
) -> Option<Operation> {
    let mut later =
        all.iter().filter(|o| o.invoked_seq > last.returned_seq).filter_map(|o| observed(o));
    let is_confirmed = later.clone().next().is_some();
    if !later.all(|value| value == seen) {
        return None;
    }

    // The value only reappears if it was there before the witness was invoked.
    let observers = all.iter().filter(|o| observed(o) == Some(seen));
    let seen_at = observers.map(|o| o.returned_seq).min().unwrap_or(u64::MAX);
    let was_there = |witness: &Operation| seen_at < witness.invoked_seq;
    if let Some(witness) = witness
        && was_there(&witness)
    {
        return Some(witness);
    }

    if !is_confirmed {
        return None;
    }
    let writers = all.iter().filter(|o| !failed(o) && written_value(o) == Some(seen));
    let written_at = writers.map(|o| o.returned_seq).min().unwrap_or(u64::MAX);
    let was_written = |witness: &Operation| written_at < witness.invoked_seq;

    let others = all.iter().filter(contradicts);
    let others = others.filter(|o| observed(o).is_some_and(|value| value != seen));
    let latest = others.filter(|o| was_there(o) || was_written(o)).max_by_key(|o| o.returned_seq);
    latest.copied().cloned()
}

/// Returns `true` if the completed write `newer` appears to be lost, rather than just missed by one
/// stale read.
///
/// A write counts as lost only if no operation observed it. For a write other than an append, at
/// least two observations must also follow it. Either the first two of those or the last one must
/// have returned the old value `seen`.
fn is_lost(newer: &Operation, seen: Content<'_>, all: &[&Operation]) -> bool {
    if all.iter().any(|o| observed(o).is_some_and(|value| is_evidence_of_write(newer, value))) {
        return false;
    }
    if matches!(newer.op.value_change(), ValueChange::Append(_)) {
        return true;
    }

    let later = || all.iter().filter(|o| precedes(newer, o) && observed(o).is_some());
    if later().count() < 2 {
        return false;
    }
    let latest = later().max_by_key(|o| o.returned_seq);
    if latest.is_some_and(|o| observed(o) == Some(seen)) {
        return true;
    }

    let mut observes: Vec<&Operation> = later().copied().collect();
    observes.sort_by_key(|o| o.invoked_seq);
    observes.iter().take_while(|o| observed(o) == Some(seen)).count() >= 2
}

/// Returns whether the observed value `seen` is evidence that `write` took effect.
fn is_evidence_of_write(write: &Operation, seen: Content<'_>) -> bool {
    match (write.op.value_change(), seen) {
        (ValueChange::Append(end), seen) => seen.is_some_and(|bytes| contains(bytes, end)),
        _ => match (written_value(write).flatten(), seen) {
            (Some(prefix), Some(bytes)) => bytes.starts_with(prefix),
            (prefix, seen) => prefix == seen,
        },
    }
}

/// Diagnoses an observed value that no combination of operations could have produced before `last`
/// returned.
fn never_written<'a>(
    last: &Operation,
    seen: Content<'_>,
    initial: Content<'a>,
    all: &[&'a Operation],
) -> Option<ViolationExplanation> {
    let Some(bytes) = seen else { return never_deleted(last, initial, all) };

    let in_time = |o: &&&Operation| o.invoked_seq < last.returned_seq && o.id != last.id;
    let happened = all.iter().filter(in_time).filter(|o| !failed(o)).copied();
    if can_be_built(bytes, initial, happened.clone()) {
        return None;
    }

    let attempted = all.iter().filter(in_time).copied();
    if let Some(write) = find_failed_source(bytes, initial, &attempted) {
        return Some(ViolationExplanation::FailedWrite(write.clone()));
    }

    // Finally, admit the operations that were invoked after `last` had returned.
    let others = all.iter().copied().filter(|o| o.id != last.id && !failed(o));
    if !can_be_built(bytes, initial, others.clone()) {
        let swap = find_refused_swap(bytes, initial, &attempted).cloned();
        return Some(
            swap.map_or(ViolationExplanation::NeverWritten, ViolationExplanation::FailedWrite),
        );
    }

    // The write to cite is the last one of the shortest prefix that can build the value.
    let mut others = Vec::from_iter(others);
    others.sort_by_key(|o| o.invoked_seq);
    let too_few = others.partition_point(|o| o.invoked_seq < last.returned_seq);
    let is_enough = |count: usize| can_be_built(bytes, initial, others[..count].iter().copied());
    let needed = bisect(too_few, others.len(), is_enough);
    Some(ViolationExplanation::NotYetWritten(others[needed - 1].clone()))
}

/// Finds a failed write among `attempted` that would explain `bytes` if it had taken effect, either
/// by itself or as a necessary part of several failed writes.
fn find_failed_source<'a>(
    bytes: &[u8],
    initial: Content<'a>,
    attempted: &(impl Iterator<Item = &'a Operation> + Clone),
) -> Option<&'a Operation> {
    if !can_be_built(bytes, initial, attempted.clone()) {
        return None;
    }

    let is_related = |o: &&Operation| match o.op.value_change() {
        ValueChange::Append(end) => !end.is_empty() && contains(bytes, end),
        _ => written_value(o).flatten().is_some_and(|prefix| bytes.starts_with(prefix)),
    };
    let suspects = attempted.clone().filter(|o| failed(o)).filter(is_related);

    let happened = attempted.clone().filter(|o| !failed(o));
    let is_enough =
        |one: &'a Operation| can_be_built(bytes, initial, happened.clone().chain([one]));
    let is_needed = |one: &Operation| {
        let id = one.id;
        !can_be_built(bytes, initial, attempted.clone().filter(move |o| o.id != id))
    };
    suspects.take(MAX_SUSPECTS).find(|o| is_enough(o) || is_needed(o))
}

/// Finds a compare-and-swap among `attempted` that returned false, but would explain `bytes` if it had
/// stored its value.
fn find_refused_swap<'a>(
    bytes: &[u8],
    initial: Content<'a>,
    attempted: &(impl Iterator<Item = &'a Operation> + Clone),
) -> Option<&'a Operation> {
    let suspects = attempted.clone().filter(|swap| {
        matches!(swap.outcome, Outcome::Ok { output: Output::Swapped(false), .. })
            && swap.op.value().is_some_and(|value| bytes.starts_with(value))
    });
    suspects.take(MAX_SUSPECTS).find(|&swap| {
        let stored = Operation { outcome: Outcome::Unknown("".into()), ..swap.clone() };
        let mut happened: Vec<&Operation> = attempted.clone().filter(|o| !failed(o)).collect();
        happened.push(&stored);
        can_be_built(bytes, initial, happened.into_iter())
    })
}

/// Diagnoses an operation that found a key absent, although the key existed initially and hadn't
/// been deleted yet.
fn never_deleted(
    last: &Operation,
    initial: Content<'_>,
    all: &[&Operation],
) -> Option<ViolationExplanation> {
    initial?;

    let mut deletes: Vec<&Operation> = all.to_vec();
    deletes.retain(|o| written_value(o) == Some(None));
    let in_time = |o: &&&Operation| o.invoked_seq < last.returned_seq;
    if deletes.iter().any(|o| !failed(o) && o.invoked_seq < last.returned_seq) {
        return None;
    }
    if let Some(write) = deletes.iter().filter(in_time).find(|o| failed(o)) {
        return Some(ViolationExplanation::FailedWrite((*write).clone()));
    }

    let later = deletes.iter().filter(|o| !failed(o)).min_by_key(|o| o.invoked_seq);
    Some(match later {
        Some(later) => ViolationExplanation::NotYetWritten((*later).clone()),
        None => ViolationExplanation::NeverWritten,
    })
}

/// Diagnoses a value that contains a suffix more often than it was appended.
fn repeated(
    last: &Operation,
    seen: Content<'_>,
    part: &Subhistory<'_>,
    all: &[&Operation],
) -> Option<ViolationExplanation> {
    let bytes = seen?;
    let in_time = |o: &&&Operation| o.invoked_seq < last.returned_seq && o.id != last.id;
    let happened = all.iter().filter(in_time).filter(|o| !failed(o)).copied();
    let requested = appended(happened.clone());

    let suspects = overused_suffixes(bytes, &requested).into_iter().take(MAX_SUSPECTS);
    for value in suspects.take_while(|_| part.has_time()) {
        let times = fewest_uses(bytes, part.initial, happened.clone(), Some(value))?;
        if times > requested[&value.len()][value] {
            let appends_it = |o: &&Operation| matches!(o.op.value_change(), ValueChange::Append(end) if end == value);
            let appends = happened.filter(appends_it).cloned().collect();
            return Some(ViolationExplanation::RepeatedAppend { appends, times });
        }
    }
    None
}

/// Diagnoses an impossible acquire or release of a lock. `known` holds the operations of the
/// counterexample, and `all` holds every operation on the lock.
fn lock_claim(
    last: &Operation,
    known: &[&Operation],
    all: &[&Operation],
) -> Option<ViolationExplanation> {
    swapped_from(last)?;

    let is_same = |o: &&&Operation| {
        o.id != last.id
            && o.returned_seq < last.returned_seq
            && swapped_from(o).is_some()
            && is_acquire(&o.op) == is_acquire(&last.op)
    };
    let latest = |operations: &[&Operation]| {
        operations.iter().filter(is_same).max_by_key(|o| o.returned_seq).copied().cloned()
    };

    // Find the latest return of an opposite operation that could have preceded `last`.
    let changes_back = |o: &&&Operation| !failed(o) && is_acquire(&o.op) != is_acquire(&last.op);
    let back = all.iter().filter(changes_back).filter(|o| o.invoked_seq < last.returned_seq);
    let until = back.map(|o| o.returned_seq).max();

    // If two operations were both invoked after that, nothing can have changed the lock back
    // between them.
    let is_certain = |other: &&Operation| {
        let first = other.invoked_seq.min(last.invoked_seq);
        until.is_none_or(|until| first > until)
    };
    let certain: Vec<&Operation> = all.iter().copied().filter(|o| is_certain(o)).collect();
    if is_release(&last.op) {
        return Some(ViolationExplanation::LockNotHeld(latest(&certain)));
    }
    if let Some(holder) = latest(&certain) {
        return Some(ViolationExplanation::LockHeld(holder));
    }

    // Fall back to the most recent holder whose own client hasn't tried to release the lock.
    let still_holds = |holder: &&Operation| {
        let same_client = |o: &&&Operation| o.id.client == holder.id.client && !failed(o);
        let later = |o: &&&Operation| {
            o.invoked_seq > holder.invoked_seq && o.invoked_seq < last.returned_seq
        };
        !all.iter().filter(same_client).filter(later).any(|o| is_release(&o.op))
    };
    let mut holders: Vec<&Operation> = known.iter().filter(is_same).copied().collect();
    holders.sort_by_key(|o| o.returned_seq);
    let holder = holders.into_iter().rev().take(MAX_HOLDERS).find(still_holds);
    holder.cloned().map(ViolationExplanation::LockHeld)
}
