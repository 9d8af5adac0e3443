//! What the answers of some operations depend on: which others cannot be left out.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{Change, Output};

use super::super::model::expected_by;
use super::super::origin::made;
use super::contains;
use crate::{Operation, Outcome};

/// Beyond so many different answers, appends are kept unseen.
const ANSWERS_MAX: usize = 200;

/// What a set of operations has noticed.
pub(super) struct Answers<'a> {
    /// The values that were seen or expected, and when first an operation that did was invoked.
    values: BTreeMap<Option<&'a [u8]>, u64>,
    /// Whether an answer says that the key did not hold something: any write may have helped.
    absence: bool,
    /// Whether what was seen may have been appended to what was written.
    appends: bool,
    /// The values that an operation writes.
    written: BTreeSet<Option<&'a [u8]>>,
    /// Writes that completed.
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

    /// Whether an operation may have seen the value from this very write: it was not hidden for
    /// good before the first of those that saw it was invoked. The last one that writes it stays.
    fn may_have_seen(&self, value: Option<&[u8]>, write: &Operation) -> bool {
        let Some(&first) = self.values.get(&value) else { return false };
        !self.written.contains(&value) || !self.overwrites.hides(write.returned_seq, value, first)
    }

    /// Whether leaving out the operation might make a right answer wrong.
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

/// When a write was invoked, from 1, and what it wrote.
type LatestWrite<'a> = (u64, Option<&'a [u8]>);

/// Writes that completed, by their returns: after each, the two latest invocations so far of
/// writes of different values.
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

    /// Whether a write of another value was invoked after `returned` and had completed at
    /// `before`.
    fn hides(&self, returned: u64, value: Option<&[u8]>, before: u64) -> bool {
        let place = self.returns.partition_point(|&other| other < before);
        let Some(latest) = place.checked_sub(1).map(|place| self.latest[place]) else {
            return false;
        };
        latest.iter().any(|&(call, other)| call > 0 && other != value && call - 1 > returned)
    }
}

/// Whether the operation is a read, or a cas that did not swap, or did not happen.
fn is_without_effect(operation: &Operation) -> bool {
    operation.op.is_read()
        || matches!(
            &operation.outcome,
            Outcome::Failed(_) | Outcome::Ok { output: Output::Swapped(false), .. }
        )
}

/// What an operation shows of the key.
pub(super) enum Observation<'a> {
    Nothing,
    /// That the key did not hold something: any write may have helped.
    Absence,
    Value(Option<&'a [u8]>),
}

/// What an operation noticed within a horizon.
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
