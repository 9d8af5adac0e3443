//! The operations on one key, reduced to what an order of them can depend on.
//!
//! * Values become numbers. A value that no answer distinguishes from others becomes [`JUNK`].
//! * An answer that fixes what was there is a [`Action::Read`], one that excludes a value is a
//!   [`Action::Differ`]; both leave the key as it is.
//! * Operations that did not happen are left out; so are unknown ones that no operation can notice.
//! * Appending is a relation between the values that matter, found backwards from what was seen.

mod needs;

use squall_system::{Change, Op, Output};

use super::appends::{settle_appends, trace_appends};
use super::intern::Interner;
use crate::{Operation, Outcome};

/// A value of the key, as a number.
pub(super) type State = u32;

/// Every value that no operation ever sees or expects again.
pub(super) const JUNK: State = 0;

/// What an operation does, and what it demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    /// Changes nothing; the key must hold this.
    Read(State),
    /// Changes nothing; the key must not hold this.
    Differ(State),
    /// The key holds this afterwards.
    Write(State),
    /// The key must hold the first, and holds the second afterwards.
    Swap(State, State),
    /// Appends the suffix of this number.
    Append(u32),
}

impl Action {
    /// Whether it changes nothing.
    pub(super) fn is_pure(self) -> bool {
        matches!(self, Action::Read(_) | Action::Differ(_))
    }
}

/// An operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    /// What it does.
    pub(super) action: Action,
    /// The place of its invocation among the endpoints.
    pub(super) call: u32,
    /// The place of its return among the endpoints; `u32::MAX` if it need not happen at all.
    pub(super) deadline: u32,
    /// Whether it need not happen, and no answer would show it.
    pub(super) unnoticed: bool,
}

/// An end of an operation: its invocation or its return.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint {
    /// The operation: a place in [`Model::steps`].
    pub(super) step: u32,
    /// Whether it returns.
    pub(super) returns: bool,
}

/// Everything about one key.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// The operations.
    pub(super) steps: Vec<Step>,
    /// Invocations and returns, in order.
    pub(super) endpoints: Vec<Endpoint>,
    /// What the key holds at first.
    pub(super) initial: State,
    /// For each state, the last endpoint in which it matters whether the key holds it.
    pub(super) needed: Vec<u32>,
    /// For each state, what appending makes of it: suffix and result.
    pub(super) appended: Vec<Vec<(u32, State)>>,
    /// For each state, the suffixes whose appending can produce it.
    pub(super) made_by: Vec<Vec<u32>>,
    /// For each suffix, the last endpoint in which it matters whether it was appended to what.
    pub(super) suffix_needed: Vec<u32>,
    /// The last endpoint in which an answer can depend on a value's absence.
    pub(super) differ_until: Option<u32>,
    /// For each state, the last endpoint in which an operation is invoked that may need it to have
    /// been held until then, or what is made of it without a write in between.
    pub(super) held_until: Vec<u32>,
    /// For each state, the last endpoint in which an operation is invoked that needs its absence.
    pub(super) absent_at: Vec<u32>,
    /// For each endpoint, the first return of a write that is invoked after it.
    pub(super) overwritten: Vec<u32>,
}

/// `None` is the absent key.
type Content<'a> = Option<&'a [u8]>;

/// The space of values, and that of suffixes.
const VALUES: u32 = 0;

/// The values that answers distinguish, and what is appended.
#[derive(Debug, Default)]
pub(super) struct Values<'a> {
    pub(super) states: Interner<'a>,
    pub(super) suffixes: Interner<'a>,
}

impl<'a> Values<'a> {
    pub(super) fn add(&mut self, value: Content<'a>) -> State {
        self.states.add(VALUES, value) + 1
    }

    fn state(&self, value: Content<'_>) -> State {
        self.states.find(VALUES, value).map_or(JUNK, |number| number + 1)
    }

    fn suffix(&self, value: &[u8]) -> u32 {
        self.suffixes.find(VALUES, Some(value)).expect("every suffix is known")
    }
}

/// What is known of an operation within a horizon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    /// It says nothing and need not have happened.
    Open,
    /// It happened; for a cas: it swapped.
    Done,
    /// A cas that found another value.
    Differed,
}

fn answer(operation: &Operation, horizon: u64) -> Option<Status> {
    match &operation.outcome {
        Outcome::Failed(_) => None,
        Outcome::Unknown(_) => Some(Status::Open),
        Outcome::Ok { .. } if operation.returned_seq > horizon => Some(Status::Open),
        Outcome::Ok { output: Output::Swapped(false), .. } => Some(Status::Differed),
        Outcome::Ok { .. } => Some(Status::Done),
    }
}

/// What a completed read saw.
pub(super) fn seen_by(operation: &Operation) -> Option<Content<'_>> {
    match &operation.outcome {
        Outcome::Ok { output: Output::Value(value), .. } => Some(value.as_deref()),
        _ => None,
    }
}

/// What the key must hold for an operation to change it; `None` if that does not matter.
pub(super) fn expected_by(op: &Op) -> Option<Content<'_>> {
    op.expect().map(|expect| expect.map(|value| &value[..]))
}

impl Model {
    /// Reduces operations on one key, in the order of their invocations. The key holds `initial`
    /// at first. What returned after `horizon` is taken as still open.
    pub(super) fn new(initial: Content<'_>, operations: &[&Operation], horizon: u64) -> Model {
        let known: Vec<(&Operation, Status)> = operations
            .iter()
            .filter(|operation| operation.invoked_seq <= horizon)
            .filter_map(|operation| Some((*operation, answer(operation, horizon)?)))
            .collect();
        let mut values = Values::default();
        for &(operation, answer) in &known {
            let seen = seen_by(operation).filter(|_| answer == Status::Done);
            for value in [seen, expected_by(&operation.op)].into_iter().flatten() {
                values.add(value);
            }
            if let Change::Append(end) = operation.op.change() {
                values.suffixes.add(VALUES, Some(end));
            }
        }
        let mut edges = trace_appends(&mut values);
        let mut model = Model { initial: values.state(initial), ..Model::default() };
        model.build_steps(&known, &values);
        let (states, suffixes) = (values.states.len() + 1, values.suffixes.len());
        settle_appends(&mut model, &mut edges, states, suffixes);
        model.suffix_needed = vec![0; suffixes];
        model.build_needs(states, &edges);
        model.build_held(&edges);
        model.mark_unnoticed();
        model
    }

    /// What the key holds after an operation; `None` if it cannot take effect.
    pub(super) fn apply(&self, action: Action, state: State) -> Option<State> {
        match action {
            Action::Read(seen) => (seen == state).then_some(state),
            Action::Differ(other) => (other != state).then_some(state),
            Action::Write(to) => Some(to),
            Action::Swap(from, to) => (from == state).then_some(to),
            Action::Append(suffix) => {
                let results = &self.appended[state as usize];
                Some(results.iter().find(|(by, _)| *by == suffix).map_or(JUNK, |(_, to)| *to))
            }
        }
    }

    fn build_steps(&mut self, known: &[(&Operation, Status)], values: &Values<'_>) {
        let mut order: Vec<(u64, Endpoint)> = Vec::with_capacity(known.len() * 2);
        for &(operation, answer) in known {
            let Some(action) = action(operation, answer, values) else { continue };
            let step = self.steps.len() as u32;
            order.push((operation.invoked_seq, Endpoint { step, returns: false }));
            if answer != Status::Open {
                order.push((operation.returned_seq, Endpoint { step, returns: true }));
            }
            self.steps.push(Step { action, call: 0, deadline: u32::MAX, unnoticed: false });
        }
        order.sort_by_key(|(seq, endpoint)| (*seq, endpoint.returns));
        self.endpoints = order.into_iter().map(|(_, endpoint)| endpoint).collect();
        for (place, endpoint) in self.endpoints.iter().enumerate() {
            let step = &mut self.steps[endpoint.step as usize];
            *if endpoint.returns { &mut step.deadline } else { &mut step.call } = place as u32;
        }
    }
}

fn action(operation: &Operation, answer: Status, values: &Values<'_>) -> Option<Action> {
    let expected = expected_by(&operation.op);
    let to = match operation.op.change() {
        Change::Keep if answer == Status::Done => {
            return Some(Action::Read(values.state(seen_by(operation)?)));
        }
        Change::Keep => return None,
        Change::Append(end) => return Some(Action::Append(values.suffix(end))),
        Change::Set(value) => value.map(|value| &value[..]),
    };
    let Some(from) = expected else { return Some(Action::Write(values.state(to))) };
    match answer {
        Status::Differed => Some(Action::Differ(values.state(from))),
        Status::Done if from == to => Some(Action::Read(values.state(from))),
        Status::Open if from == to => None,
        _ => Some(Action::Swap(values.state(from), values.state(to))),
    }
}
