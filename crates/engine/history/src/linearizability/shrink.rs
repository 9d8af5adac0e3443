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
//! 2. A guess tries the last response, one other operation, and the writes that the two depend on.
//!    If no guess works, the conflict that the zone test found is used.
//! 3. Delta debugging removes chunks of operations, halving the chunk size down to one (Zeller and
//!    Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002).
//! 4. If the result is still large, a window at the end of the prefix is minimized as an
//!    alternative.
//!
//! For example, `put 3; get 3; put 7; get 3; get 7; put 8` is first cut off after the second
//! `get 3`. The first `get 3` is then removed. `put 3` has to stay, because the remaining read
//! observed it, which leaves `put 3; put 7; get 3`.

mod answers;

use std::collections::BTreeSet;

use squall_system::{Change, Value};

use super::claim::Claim;
use super::effort::{Budget, SearchResult};
use super::model::Model;
use super::zones::{self, KeyDecision};
use super::{BYTES_MAX, Method, anomaly, decide_model, window};
use crate::{Operation, Outcome};
use answers::{Answers, Observation, noticed_by};

/// The budget for checking one subhistory, in configurations. An undecided subhistory counts as
/// linearizable, so shrinking keeps the operations that it tried to remove.
const LOOK_MAX: u64 = 4_000_000;
/// Limits the total size of all candidates that shrinking checks, in operations.
const LOOKED_AT_MAX: usize = 2_000_000;
/// The maximum number of operations in a guessed counterexample.
const GUESS_MAX: usize = 12;
/// A counterexample of at most this size is accepted without trying a window.
const SMALL: usize = 4;

/// A subset of the operations on one key, limited to an interval of the history.
#[derive(Clone, Debug)]
pub(super) struct Part<'a> {
    /// The operations, in invocation order.
    pub(super) operations: Vec<&'a Operation>,
    /// The sequence number at which the subhistory ends. Operations that returned later are
    /// optional.
    pub(super) horizon: u64,
    /// The key's value at the start of the full history.
    pub(super) initial: Option<&'a [u8]>,
    /// For a window, the sequence number after which it begins, with an arbitrary value. Zero for a
    /// prefix.
    pub(super) start: u64,
}

impl<'a> Part<'a> {
    /// Returns the operation with the last response before the horizon.
    pub(super) fn last(&self) -> &'a Operation {
        let returned = self.operations.iter().filter(|o| o.returned_seq <= self.horizon);
        returned
            .filter(|o| matches!(o.outcome, Outcome::Ok { .. }))
            .max_by_key(|o| o.returned_seq)
            .expect("a non-linearizable history has at least one response")
    }

    pub(super) fn contains(&self, operation: &Operation) -> bool {
        self.operations.iter().any(|other| other.id == operation.id)
    }

    /// Removes those of the operations at `positions` that can be removed safely, provided that the
    /// rest is still not linearizable. Returns whether anything was removed.
    fn leave_out(&mut self, places: &[usize]) -> bool {
        let smaller = without(self, places);
        let is_shorter = smaller.operations.len() < self.operations.len();
        let leaves_out = is_shorter && smaller.is_broken();
        if leaves_out {
            *self = smaller;
        }
        leaves_out
    }

    /// Returns whether the subhistory is provably not linearizable. A window must fail for every
    /// possible initial value.
    pub(super) fn is_broken(&self) -> bool {
        if self.start == 0 {
            return is_broken(self.initial, &self.operations, self.horizon);
        }
        let operations = window::operations(self);
        let Some(beginnings) = window::beginnings(&operations) else { return false };
        let operations: Vec<&Operation> = operations.iter().collect();
        let is_broken_from =
            |initial: &Option<Value>| is_broken(initial.as_deref(), &operations, self.horizon);
        beginnings.iter().all(is_broken_from)
    }
}

fn is_broken(initial: Option<&[u8]>, operations: &[&Operation], horizon: u64) -> bool {
    match zones::of_key(initial, operations, horizon) {
        KeyDecision::Yes => false,
        KeyDecision::No(..) => true,
        KeyDecision::Hard => {
            let model = Model::new(initial, operations, horizon);
            let mut budget = Budget { configurations: LOOK_MAX, bytes: BYTES_MAX };
            decide_model(&model, &mut budget, Method::Both, &mut |_, _| true) == SearchResult::No
        }
    }
}

/// Returns a small non-linearizable subhistory of `operations`, which must be non-linearizable and
/// in invocation order.
pub(super) fn counterexample<'a>(
    initial: Option<&'a [u8]>,
    operations: &[&'a Operation],
) -> Part<'a> {
    let mut part = Part { operations: operations.to_vec(), horizon: u64::MAX, initial, start: 0 };
    cut_the_end(&mut part);
    let whole = part.clone();
    if let Some(guess) = guess(&part) {
        part = guess;
    } else if let Some(operations) = zones::conflict(initial, &part.operations, part.horizon) {
        let smaller = Part { operations, ..part.clone() };
        if smaller.is_broken() {
            part = smaller;
        }
    }
    leave_out(&mut part);
    if part.operations.len() > SMALL
        && let Some(mut window) = window::narrow(&whole)
    {
        leave_out(&mut window);
        let kind = |part: &Part<'a>| anomaly::claim(part, operations).kind();
        let is_smaller = window.operations.len() < part.operations.len();
        if is_smaller && (part.operations.len() > GUESS_MAX || kind(&window) == kind(&part)) {
            part = window;
        }
    }
    around(&part, &anomaly::claim(&part, operations), operations).unwrap_or(part)
}

/// Looks for an equivalent counterexample that contains all witnesses of `claim`. Returns `None` if
/// `part` already contains them or none is found.
fn around<'a>(part: &Part<'a>, claim: &Claim, operations: &[&'a Operation]) -> Option<Part<'a>> {
    let holds_all = |part: &Part<'_>| {
        let mut witnesses = claim.witnesses().into_iter();
        witnesses.all(|o| matches!(o.outcome, Outcome::Failed(_)) || part.contains(o))
    };
    if holds_all(part) {
        return None;
    }
    let mut whole = Part { operations: operations.to_vec(), start: 0, ..*part };
    whole.operations.retain(|operation| operation.invoked_seq <= part.horizon);
    let witnesses = claim.witnesses();
    let named = |o: &&&Operation| witnesses.iter().any(|witness| witness.id == o.id);
    let seed = whole.operations.iter().filter(named).copied().chain([part.last()]).collect();
    let around = noticed_together(&whole, seed)?;
    let mut other = Part { operations: around, ..whole };
    if !other.is_broken() {
        return None;
    }
    leave_out(&mut other);
    let is_same = anomaly::claim(&other, operations).kind() == claim.kind();
    (is_same && holds_all(&other)).then_some(other)
}

/// Removes operations by delta debugging, until no single one can be removed or the budget runs
/// out.
fn leave_out(part: &mut Part<'_>) {
    let mut looked_at = 0;
    let mut chunk = part.operations.len().div_ceil(2);
    while chunk > 0 && looked_at < LOOKED_AT_MAX {
        let mut shrunk = false;
        let mut end = part.operations.len();
        while end > 0 && looked_at < LOOKED_AT_MAX {
            let start = end.saturating_sub(chunk);
            looked_at += part.operations.len();
            let places: Vec<usize> = (start..end).collect();
            if part.leave_out(&places) {
                shrunk = true;
            } else if chunk == 1 {
                looked_at += part.operations.len();
                let places = with_what_rests_on(part, start);
                shrunk |= places.len() > 1 && part.leave_out(&places);
            }
            end = start.min(part.operations.len());
        }
        if chunk == 1 && !shrunk {
            break;
        }
        chunk = if chunk == 1 { 1 } else { chunk / 2 };
    }
}

/// Tries small candidates that consist of the last response, one other operation, and the writes
/// that these depend on.
fn guess<'a>(part: &Part<'a>) -> Option<Part<'a>> {
    let last = part.operations.iter().find(|o| o.returned_seq == part.horizon)?;
    let suspects = part.operations.iter().rev().filter(|o| o.id != last.id);
    let suspects_max = LOOKED_AT_MAX * 4 / part.operations.len();
    for suspect in suspects.take(suspects_max) {
        let seed = vec![*last, *suspect];
        let Some(operations) = noticed_together(part, seed) else { continue };
        let guess = Part { operations, ..*part };
        if guess.is_broken() {
            return Some(guess);
        }
    }
    None
}

/// Extends `chosen` with every write that its operations may have observed, transitively. Returns
/// `None` if the result exceeds [`GUESS_MAX`].
fn noticed_together<'a>(
    part: &Part<'a>,
    mut chosen: Vec<&'a Operation>,
) -> Option<Vec<&'a Operation>> {
    loop {
        let answers = Answers::of(&chosen, part.horizon);
        let size = chosen.len();
        for &operation in &part.operations {
            let is_new = || chosen.iter().all(|other| other.id != operation.id);
            if answers.may_depend_on(operation) && is_new() {
                chosen.push(operation);
                if chosen.len() > GUESS_MAX {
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

/// Truncates `part` to its shortest prefix that is provably not linearizable.
fn cut_the_end(part: &mut Part<'_>) {
    let mut returns: Vec<u64> =
        part.operations.iter().map(|o| o.returned_seq).filter(|&seq| seq != u64::MAX).collect();
    returns.sort_unstable();
    let (mut low, mut high) = (0, returns.len());
    while low < high {
        let middle = usize::midpoint(low, high);
        let earlier =
            Part { operations: part.operations.clone(), horizon: returns[middle], ..*part };
        if earlier.is_broken() {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    if let Some(&horizon) = returns.get(low) {
        part.horizon = horizon;
        part.operations.retain(|operation| operation.invoked_seq <= horizon);
    }
}

/// Returns `pos` together with the positions of all operations that observed its value,
/// transitively.
fn with_what_rests_on(part: &Part<'_>, place: usize) -> Vec<usize> {
    let mut chosen: BTreeSet<usize> = [place].into();
    let mut left = vec![place];
    while let Some(place) = left.pop() {
        let Change::Set(made) = part.operations[place].op.change() else { continue };
        let made = made.map(|value| &value[..]);
        for (other, operation) in part.operations.iter().enumerate() {
            let is_noticed = matches!(
                noticed_by(operation, part.horizon),
                Observation::Value(value) if value == made
            );
            if is_noticed && chosen.insert(other) {
                left.push(other);
            }
        }
    }
    chosen.into_iter().collect()
}

/// Returns `part` without the operations at `positions`, except for those that a remaining response
/// may depend on.
fn without<'a>(part: &Part<'a>, places: &[usize]) -> Part<'a> {
    let is_chosen = |place: &usize| places.binary_search(place).is_ok();
    let (left_out, stay): (Vec<usize>, Vec<usize>) =
        (0..part.operations.len()).partition(is_chosen);
    let at = |places: Vec<usize>| places.into_iter().map(|place| part.operations[place]).collect();
    let mut left_out: Vec<&Operation> = at(left_out);
    let mut operations: Vec<&Operation> = at(stay);
    loop {
        let answers = Answers::of(&operations, part.horizon);
        let before = left_out.len();
        left_out.retain(|operation| {
            let stays = answers.may_depend_on(operation);
            if stays {
                operations.push(operation);
            }
            !stays
        });
        if left_out.len() == before {
            break;
        }
    }
    operations.sort_by_key(|operation| operation.invoked_seq);
    Part { operations, ..*part }
}

/// Returns whether `part` is a substring of `whole`.
pub(super) fn contains(whole: &[u8], part: &[u8]) -> bool {
    part.is_empty() || whole.windows(part.len()).any(|window| window == part)
}
