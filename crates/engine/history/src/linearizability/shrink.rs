//! Minimizes a non-linearizable history of one key.
//!
//! Operations can't be removed arbitrarily. Without its write, a correct read looks like a
//! violation, and the result would prove nothing about the original history. The shrinker therefore
//! removes only
//!
//! * operations that don't change the value, and
//! * writes that no remaining operation can have observed, either because none saw that value or
//!   because it had definitely been overwritten by then.
//!
//! These removals keep a linearizable history linearizable. So if the result is not linearizable,
//! neither is the original.
//!
//! Shrinking has four stages:
//!
//! 1. Binary search finds the shortest prefix that is not linearizable.
//! 2. Small candidates are tried, each consisting of the last response, one other operation, and
//!    the writes that the two depend on. If none is a counterexample, the conflict that the zone
//!    test found is used instead.
//! 3. Delta debugging removes chunks of operations, halving the chunk size down to one (Zeller and
//!    Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002).
//! 4. If the result is still large, a window at the end of the prefix is minimized as an
//!    alternative.
//!
//! For example, `put 3; get 3; put 7; get 3; get 7; put 8` is first cut off after the second
//! `get 3`. The first `get 3` is then removed. `put 3` has to stay, because the remaining read
//! observed it, which leaves `put 3; put 7; get 3`.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{Output, ValueChange};

use super::effects::{contains, expected_by, written_value};
use super::explanation::ViolationExplanation;
use super::limits::SearchResult;
use super::subhistory::{self, Effort, Subhistory};
use super::{anomaly, zones};
use crate::{Operation, Outcome};

/// The maximum work that shrinking may do, measured as the total number of operations in the
/// candidates that it checks.
const SHRINK_QUOTA: usize = 2_000_000;

/// The maximum number of operations in the candidate counterexamples that are tried before delta
/// debugging starts.
const MAX_GUESS: usize = 12;

/// A counterexample with at most this many operations is accepted without looking for a smaller one
/// at the end of the history.
const SMALL: usize = 4;

/// If more than this many distinct values were observed, shrinking keeps all appends instead of
/// searching every value for their suffixes.
const MAX_DISTINCT_VALUES: usize = 200;

/// Returns a small non-linearizable subhistory of `operations`, which must be non-linearizable and
/// in invocation order.
///
/// If the time runs out, the result is larger than necessary. It is `None` if that happens before the
/// first impossible response is known, because any explanation would then blame the wrong one.
pub(super) fn counterexample<'a>(
    initial: Option<&'a [u8]>,
    operations: &[&'a Operation],
    effort: Effort<'a>,
) -> Option<Subhistory<'a>> {
    let mut part = shortest_failing_prefix(Subhistory::whole(initial, operations, effort))?;
    let whole = part.clone();

    if let Some(guess) = guess(&part) {
        part = guess;
    } else if let Some(operations) = zones::conflict(initial, &part.operations, part.horizon) {
        let smaller = Subhistory { operations, ..part.clone() };
        if smaller.has_violation() {
            part = smaller;
        }
    }
    minimize(&mut part);

    // A smaller window is preferred if it shows the same anomaly, or if `part` is too long anyway.
    if part.operations.len() > SMALL
        && let Some(mut window) = subhistory::shortest_window(&whole)
    {
        minimize(&mut window);
        let kind = |part: &Subhistory<'a>| anomaly::claim(part, operations).kind();
        let is_smaller = window.operations.len() < part.operations.len();
        if is_smaller && (part.operations.len() > MAX_GUESS || kind(&window) == kind(&part)) {
            part = window;
        }
    }

    Some(with_witnesses(&part, &anomaly::claim(&part, operations), operations).unwrap_or(part))
}

/// Looks for an equivalent counterexample that contains every operation that `claim` cites. Returns
/// `None` if `part` already contains them all, or if no such counterexample is found.
fn with_witnesses<'a>(
    part: &Subhistory<'a>,
    claim: &ViolationExplanation,
    operations: &[&'a Operation],
) -> Option<Subhistory<'a>> {
    let holds_all = |part: &Subhistory<'_>| {
        let mut witnesses = claim.supporting_operations().into_iter();
        witnesses.all(|o| matches!(o.outcome, Outcome::Failed(_)) || part.contains(o))
    };
    if holds_all(part) {
        return None;
    }

    let mut whole = Subhistory { operations: operations.to_vec(), start: 0, ..*part };
    whole.operations.retain(|operation| operation.invoked_seq <= part.horizon);
    let witnesses = claim.supporting_operations();
    let named = |o: &&&Operation| witnesses.iter().any(|witness| witness.id == o.id);
    let seed = whole.operations.iter().filter(named).copied().chain([part.last()]).collect();
    let with_witnesses = with_dependencies(&whole, seed)?;

    let mut other = Subhistory { operations: with_witnesses, ..whole };
    if !other.has_violation() {
        return None;
    }

    minimize(&mut other);
    let is_same = anomaly::claim(&other, operations).kind() == claim.kind();
    (is_same && holds_all(&other)).then_some(other)
}

/// Removes operations by delta debugging, until no single one can be removed or the quota or the time
/// runs out.
fn minimize(part: &mut Subhistory<'_>) {
    let mut work_done = 0;
    let mut chunk = part.operations.len().div_ceil(2);
    while chunk > 0 && work_done < SHRINK_QUOTA && part.has_time() {
        let mut shrunk = false;
        let mut end = part.operations.len();
        while end > 0 && work_done < SHRINK_QUOTA && part.has_time() {
            let start = end.saturating_sub(chunk);
            work_done += part.operations.len();
            let positions: Vec<usize> = (start..end).collect();
            if try_remove(part, &positions) {
                shrunk = true;
            } else if chunk == 1 {
                // A write can only be removed together with the operations that observed it.
                work_done += part.operations.len();
                let positions = with_dependents(part, start);
                shrunk |= positions.len() > 1 && try_remove(part, &positions);
            }
            end = start.min(part.operations.len());
        }

        // Single operations are tried again until none can be removed.
        if chunk > 1 || !shrunk {
            chunk /= 2;
        }
    }
}

/// Looks for a small counterexample by trying candidates that consist of the last response, one
/// other operation, and the writes that those two depend on.
fn guess<'a>(part: &Subhistory<'a>) -> Option<Subhistory<'a>> {
    let last = part.operations.iter().find(|o| o.returned_seq == part.horizon)?;
    let suspects = part.operations.iter().rev().filter(|o| o.id != last.id);
    let suspects_max = SHRINK_QUOTA * 4 / part.operations.len();

    for suspect in suspects.take(suspects_max).take_while(|_| part.has_time()) {
        let seed = vec![*last, *suspect];
        let Some(operations) = with_dependencies(part, seed) else { continue };
        let guess = Subhistory { operations, ..*part };
        if guess.has_violation() {
            return Some(guess);
        }
    }
    None
}

/// Extends `chosen` with every write that its operations may have observed, transitively. Returns
/// `None` if the result exceeds [`MAX_GUESS`].
fn with_dependencies<'a>(
    part: &Subhistory<'a>,
    mut chosen: Vec<&'a Operation>,
) -> Option<Vec<&'a Operation>> {
    loop {
        let observations = Observations::of(&chosen, part.horizon);
        let size = chosen.len();
        for &operation in &part.operations {
            let is_new = || chosen.iter().all(|other| other.id != operation.id);
            if observations.may_depend_on(operation) && is_new() {
                chosen.push(operation);
                if chosen.len() > MAX_GUESS {
                    return None;
                }
            }
        }

        if chosen.len() == size {
            chosen.sort_by_key(|operation| operation.invoked_seq);
            return Some(chosen);
        }
    }
}

/// Truncates `part` to its shortest prefix that is provably not linearizable. Returns `None` if
/// that needs a search for which there is no time.
pub(super) fn shortest_failing_prefix(mut part: Subhistory<'_>) -> Option<Subhistory<'_>> {
    let mut returns: Vec<u64> =
        part.operations.iter().map(|o| o.returned_seq).filter(|&seq| seq != u64::MAX).collect();
    returns.sort_unstable();

    let mut low = 0;
    let mut high = returns.len();
    while low < high {
        let middle = usize::midpoint(low, high);
        let earlier = Subhistory { horizon: returns[middle], ..part.clone() };
        match earlier.decide(earlier.initial, &earlier.operations) {
            SearchResult::No => high = middle,
            SearchResult::Cancelled => return None,
            _ => low = middle + 1,
        }
    }

    if let Some(&horizon) = returns.get(low) {
        part.horizon = horizon;
        part.operations.retain(|operation| operation.invoked_seq <= horizon);
    }
    Some(part)
}

/// Returns `pos` together with the positions of all operations that directly or indirectly observed
/// the value written by the operation at `pos`.
fn with_dependents(part: &Subhistory<'_>, pos: usize) -> Vec<usize> {
    let mut chosen: BTreeSet<usize> = [pos].into();
    let mut left = vec![pos];
    while let Some(pos) = left.pop() {
        let ValueChange::Set(made) = part.operations[pos].op.value_change() else { continue };
        let made = made.map(|value| &value[..]);
        for (other, operation) in part.operations.iter().enumerate() {
            let observes = matches!(
                observation(operation, part.horizon),
                Observation::Value(value) if value == made
            );
            if observes && chosen.insert(other) {
                left.push(other);
            }
        }
    }
    chosen.into_iter().collect()
}

/// Returns `part` without the operations at `positions`, except for those that a remaining response
/// may depend on.
fn without<'a>(part: &Subhistory<'a>, positions: &[usize]) -> Subhistory<'a> {
    let kept = (0..part.operations.len()).filter(|pos| positions.binary_search(pos).is_err());
    let mut operations: Vec<&Operation> = kept.map(|pos| part.operations[pos]).collect();
    let mut removed: Vec<&Operation> = positions.iter().map(|pos| part.operations[*pos]).collect();

    // An operation that is put back may depend on other removed ones, so repeat until none does.
    loop {
        let observations = Observations::of(&operations, part.horizon);

        // Keeping an operation is always safe, and the test is slow for a long value.
        let stays = |o: &mut &Operation| !part.has_time() || observations.may_depend_on(o);
        let before = removed.len();
        operations.extend(removed.extract_if(.., stays));
        if removed.len() == before {
            break;
        }
    }

    operations.sort_by_key(|operation| operation.invoked_seq);
    Subhistory { operations, ..*part }
}

/// A summary of what a set of operations observed, used to decide which other operations can be
/// removed safely.
#[derive(Default)]
struct Observations<'a> {
    /// Each value that an operation read or compared against, mapped to the earliest invocation of
    /// such an operation.
    values: BTreeMap<Option<&'a [u8]>, u64>,
    /// Whether any compare-and-swap returned false. Any write could have caused such a failure.
    has_mismatch: bool,
    /// The suffixes that the operations append. With any, a write may be observed as the prefix of
    /// a value.
    suffixes: BTreeSet<&'a [u8]>,
    /// The values that the operations write.
    written: BTreeSet<Option<&'a [u8]>>,
    /// The return of each completed unconditional write, in order, with the latest invocation among
    /// the writes that had returned by then.
    overwrites: Vec<(u64, u64)>,
}

impl<'a> Observations<'a> {
    fn of(operations: &[&'a Operation], horizon: u64) -> Self {
        let overwrites = overwrites(operations, horizon);
        let mut observations = Observations { overwrites, ..Observations::default() };

        for operation in operations {
            match operation.op.value_change() {
                ValueChange::Keep => {}
                ValueChange::Append(end) => _ = observations.suffixes.insert(end),
                ValueChange::Set(value) => {
                    observations.written.insert(value.map(|value| &value[..]));
                }
            }
            match observation(operation, horizon) {
                Observation::Nothing => {}
                Observation::Mismatch => observations.has_mismatch = true,
                Observation::Value(value) => {
                    let first = observations.values.entry(value).or_insert(u64::MAX);
                    *first = (*first).min(operation.invoked_seq);
                }
            }
        }
        observations
    }

    /// Returns whether an operation may have observed the `value` that `write` set, possibly with
    /// suffixes. This is ruled out if `write` was overwritten before each observer was invoked,
    /// unless it is the only source of the value.
    fn may_have_seen(&self, value: Option<&[u8]>, write: &Operation) -> bool {
        let is_visible = |first: &u64| {
            let count = self.overwrites.partition_point(|(returned, _)| returned < first);
            let is_hidden = count > 0 && self.overwrites[count - 1].1 > write.returned_seq;
            !is_hidden || !self.written.contains(&value)
        };
        let extends =
            |seen: &Option<&[u8]>, prefix: &[u8]| seen.is_some_and(|seen| seen.starts_with(prefix));
        let is_extended = |prefix: &[u8]| {
            let longer = self.values.range(Some(prefix)..);
            longer.take_while(|(seen, _)| extends(seen, prefix)).any(|(_, first)| is_visible(first))
        };

        self.values.get(&value).is_some_and(is_visible)
            || match value {
                Some(value) => !self.suffixes.is_empty() && is_extended(value),
                None => {
                    self.suffixes.len() > MAX_DISTINCT_VALUES
                        || self.suffixes.iter().any(|suffix| is_extended(suffix))
                }
            }
    }

    /// Returns whether removing `operation` could turn a correct response into an incorrect one.
    fn may_depend_on(&self, operation: &Operation) -> bool {
        if operation.is_without_effect() {
            return false;
        }
        if self.has_mismatch {
            return true;
        }

        match operation.op.value_change() {
            ValueChange::Keep => false,
            ValueChange::Append(end) => {
                let shows = |seen: &Option<&[u8]>| seen.is_some_and(|seen| contains(seen, end));
                self.values.len() > MAX_DISTINCT_VALUES || self.values.keys().any(shows)
            }
            ValueChange::Set(value) => self.may_have_seen(value.map(|value| &value[..]), operation),
        }
    }
}

/// Computes [`Observations::overwrites`].
fn overwrites(operations: &[&Operation], horizon: u64) -> Vec<(u64, u64)> {
    let mut writes: Vec<(u64, u64)> = operations
        .iter()
        .filter(|o| matches!(o.outcome, Outcome::Ok { .. }) && o.returned_seq <= horizon)
        .filter(|o| o.op.expected_value().is_none() && written_value(o).is_some())
        .map(|o| (o.returned_seq, o.invoked_seq))
        .collect();
    writes.sort_unstable();
    for pos in 1..writes.len() {
        writes[pos].1 = writes[pos].1.max(writes[pos - 1].1);
    }
    writes
}

/// The information that an operation reveals about the key's value.
enum Observation<'a> {
    Nothing,
    /// The key differed from an expected value.
    Mismatch,
    Value(Option<&'a [u8]>),
}

/// Returns what `operation` observed, or may have observed, up to `horizon`.
fn observation(operation: &Operation, horizon: u64) -> Observation<'_> {
    let has_returned = operation.returned_seq <= horizon;
    match &operation.outcome {
        Outcome::Failed(_) => Observation::Nothing,
        Outcome::Ok { output: Output::Value(seen), .. } if has_returned => {
            Observation::Value(seen.as_deref())
        }
        Outcome::Ok { output: Output::Swapped(false), .. } if has_returned => Observation::Mismatch,
        _ => expected_by(&operation.op).map_or(Observation::Nothing, Observation::Value),
    }
}

/// Removes the operations at `positions`, except those that a remaining response may depend on,
/// provided that the result is still not linearizable. Returns whether anything was removed.
fn try_remove(part: &mut Subhistory<'_>, positions: &[usize]) -> bool {
    let smaller = without(part, positions);
    let is_shorter = smaller.operations.len() < part.operations.len();
    let is_removable = is_shorter && smaller.has_violation();
    if is_removable {
        *part = smaller;
    }
    is_removable
}
