use std::collections::{BTreeMap, BTreeSet};

use squall_system::{Change, Output};

use super::super::model::expected_by;
use super::super::origin::made;
use super::contains;
use crate::{Operation, Outcome};

/// With more distinct observed values than this, appends are kept without searching the values for
/// their suffixes.
const ANSWERS_MAX: usize = 200;

/// A summary of what a set of operations observed, used to decide which other operations can be
/// removed safely.
pub(super) struct Answers<'a> {
    /// Each value that was read or expected, with the earliest invocation of an operation that did
    /// so.
    values: BTreeMap<Option<&'a [u8]>, u64>,
    /// Whether a compare-and-swap returned false. Any write may have caused that.
    absence: bool,
    /// Whether the set contains an append, so that a write may be observed as the prefix of a
    /// value.
    appends: bool,
    /// The values that the operations write.
    written: BTreeSet<Option<&'a [u8]>>,
    overwrites: Overwrites<'a>,
}

impl<'a> Answers<'a> {
    pub(super) fn of(operations: &[&'a Operation], horizon: u64) -> Self {
        let mut answers = Answers {
            values: BTreeMap::new(),
            absence: false,
            appends: false,
            written: BTreeSet::new(),
            overwrites: Overwrites::of(operations, horizon),
        };
        for operation in operations {
            match operation.op.change() {
                Change::Keep => {}
                Change::Append(_) => answers.appends = true,
                Change::Set(value) => {
                    answers.written.insert(value.map(|value| &value[..]));
                }
            }
            match noticed_by(operation, horizon) {
                Observation::Nothing => {}
                Observation::Absence => answers.absence = true,
                Observation::Value(value) => {
                    let first = answers.values.entry(value).or_insert(u64::MAX);
                    *first = (*first).min(operation.invoked_seq);
                }
            }
        }
        answers
    }

    /// Returns whether an observer of `value` may have got it from `write`. That is ruled out only
    /// if the set has another writer of `value`, and `write` was overwritten before the first
    /// observer was invoked.
    fn may_have_seen(&self, value: Option<&[u8]>, write: &Operation) -> bool {
        let Some(&first) = self.values.get(&value) else { return false };
        !self.written.contains(&value) || !self.overwrites.hides(write.returned_seq, value, first)
    }

    /// Returns whether removing `operation` could turn a correct response into an incorrect one.
    pub(super) fn may_depend_on(&self, operation: &Operation) -> bool {
        if is_without_effect(operation) {
            return false;
        }
        if self.absence {
            return true;
        }
        match operation.op.change() {
            Change::Keep => false,
            Change::Append(end) => {
                let shows = |seen: &Option<&[u8]>| seen.is_some_and(|seen| contains(seen, end));
                self.values.len() > ANSWERS_MAX || self.values.keys().any(shows)
            }
            Change::Set(None) if self.appends => !self.values.is_empty(),
            Change::Set(Some(value)) if self.appends => {
                let longer = self.values.range(Some(value.as_ref())..).next();
                longer.is_some_and(|(seen, _)| seen.is_some_and(|seen| seen.starts_with(value)))
            }
            Change::Set(value) => self.may_have_seen(value.map(|value| &value[..]), operation),
        }
    }
}

/// A write's invocation sequence number plus one (zero for no write), and its value.
type LatestWrite<'a> = (u64, Option<&'a [u8]>);

/// An index of completed unconditional writes, sorted by return.
///
/// For each return, it stores the two most recently invoked writes of different values that have
/// completed by then. Whichever value a query asks about, at least one of the two differs from it.
struct Overwrites<'a> {
    returns: Vec<u64>,
    latest: Vec<[LatestWrite<'a>; 2]>,
}

impl<'a> Overwrites<'a> {
    fn of(operations: &[&'a Operation], horizon: u64) -> Self {
        let mut writes: Vec<(u64, u64, Option<&[u8]>)> = operations
            .iter()
            .filter(|o| matches!(o.outcome, Outcome::Ok { .. }) && o.returned_seq <= horizon)
            .filter(|o| o.op.expect().is_none())
            .filter_map(|o| Some((o.returned_seq, o.invoked_seq + 1, made(o)?)))
            .collect();
        writes.sort_unstable();
        let mut overwrites = Overwrites { returns: Vec::new(), latest: Vec::new() };
        let mut latest = [(0, None); 2];
        for (returned, call, value) in writes {
            if value == latest[0].1 {
                latest[0].0 = call.max(latest[0].0);
            } else if call > latest[0].0 {
                latest = [(call, value), latest[0]];
            } else if call > latest[1].0 {
                latest[1] = (call, value);
            }
            overwrites.returns.push(returned);
            overwrites.latest.push(latest);
        }
        overwrites
    }

    /// Returns whether a write of something other than `value` was invoked after `returned` and
    /// completed before `before`.
    fn hides(&self, returned: u64, value: Option<&[u8]>, before: u64) -> bool {
        let place = self.returns.partition_point(|&other| other < before);
        let Some(latest) = place.checked_sub(1).map(|place| self.latest[place]) else {
            return false;
        };
        latest.iter().any(|&(call, other)| call > 0 && other != value && call - 1 > returned)
    }
}

/// Returns whether the operation definitely left the key unchanged.
fn is_without_effect(operation: &Operation) -> bool {
    operation.op.is_read()
        || matches!(
            &operation.outcome,
            Outcome::Failed(_) | Outcome::Ok { output: Output::Swapped(false), .. }
        )
}

/// The information that an operation reveals about the key's value.
pub(super) enum Observation<'a> {
    Nothing,
    /// The key differed from an expected value.
    Absence,
    Value(Option<&'a [u8]>),
}

/// Returns what `operation` observed, or may have observed, up to `horizon`.
pub(super) fn noticed_by(operation: &Operation, horizon: u64) -> Observation<'_> {
    let is_over = operation.returned_seq <= horizon;
    match &operation.outcome {
        Outcome::Failed(_) => Observation::Nothing,
        Outcome::Ok { output: Output::Value(seen), .. } if is_over => {
            Observation::Value(seen.as_deref())
        }
        Outcome::Ok { output: Output::Swapped(false), .. } if is_over => Observation::Absence,
        _ => expected_by(&operation.op).map_or(Observation::Nothing, Observation::Value),
    }
}
