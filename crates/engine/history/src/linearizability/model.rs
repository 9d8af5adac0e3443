//! Reduces the operations on one key to a compact model for the zone test and the searches.
//!
//! Only the values that some operation reads or compares against can affect linearizability. Each
//! of them is assigned an integer [`State`], and all other values collapse into [`UNOBSERVED`].
//! Each operation becomes an [`Action`] on states. Failed operations and reads without a response
//! are dropped. Time is reduced to positions in the sorted list of *endpoints*, which are the
//! invocations and returns.
//!
//! | Operation | Action |
//! |---|---|
//! | `get` that returned `a` | `Read(a)` |
//! | `put a` | `Write(a)` |
//! | `put z`, where nothing reads `z` | `Write(UNOBSERVED)` |
//! | `cas a b` that succeeded or timed out | `Swap(a, b)` |
//! | `cas a b` that returned false | `Mismatch(a)` |
//! | `append s` | `Append(s)` |
//!
//! # Appends
//!
//! `n` appends can produce `n!` values, but few of these are ever observed. The model therefore
//! works backward from the observed values. If a read returned `"ab"` and some operation appends
//! `"b"`, then `"a"` also becomes a state, with an edge from `"a"` to `"ab"`. Appending along no
//! edge leads to [`UNOBSERVED`]. If that edge is the only way to produce `"ab"` and the only use of
//! `"b"`, the append is rewritten as `Swap("a", "ab")`. With unique suffixes this usually
//! eliminates every append, so the zone test applies.
//!
//! # Lifetimes
//!
//! The model also records the last endpoint at which each state matters. After that point the
//! searches treat the state as [`UNOBSERVED`], which merges configurations that differ only in
//! obsolete values.

mod needs;

use squall_system::{Change, Op, Output};

use super::appends::{settle_appends, trace_appends};
use super::intern::Interner;
use crate::{Operation, Outcome};

/// The integer id of a value that the key can hold.
pub(super) type State = u32;

/// The state that stands for every value that no remaining operation reads or compares against.
pub(super) const JUNK: State = 0;

/// The precondition and effect of an operation on the key's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    /// Requires this state, and leaves it unchanged.
    Read(State),
    /// Requires any state but this one, and leaves it unchanged. Models a compare-and-swap that
    /// returned false.
    Differ(State),
    /// Sets the state unconditionally.
    Write(State),
    /// Requires the first state, and replaces it with the second.
    Swap(State, State),
    /// Appends the suffix with this id.
    Append(u32),
}

impl Action {
    /// Returns whether the action only observes the state.
    pub(super) fn is_pure(self) -> bool {
        matches!(self, Action::Read(_) | Action::Differ(_))
    }
}

/// An operation, reduced to its action and its interval.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) action: Action,
    /// The position of the invocation in [`KeyModel::endpoints`].
    pub(super) call: u32,
    /// The position of the return in [`KeyModel::endpoints`], or `u32::MAX` if the operation is
    /// optional.
    pub(super) deadline: u32,
    /// Whether the operation is optional and can't affect any response, so the searches may skip
    /// it.
    pub(super) unnoticed: bool,
}

/// The invocation or the return of an operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint {
    /// The operation's index in [`KeyModel::steps`].
    pub(super) step: u32,
    /// `true` for a return, `false` for an invocation.
    pub(super) returns: bool,
}

/// The reduced history of one key, with lookup tables for the searches.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// The operations, in invocation order.
    pub(super) steps: Vec<Step>,
    /// All invocations and returns, in time order.
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) initial: State,
    /// For each state, the last endpoint at which a response can depend on it.
    pub(super) needed: Vec<u32>,
    /// For each state, the outgoing append edges as `(suffix, result)`.
    pub(super) appended: Vec<Vec<(u32, State)>>,
    /// For each state, the suffixes of its incoming append edges.
    pub(super) made_by: Vec<Vec<u32>>,
    /// For each suffix, the last endpoint at which a response can depend on a result of appending
    /// it.
    pub(super) suffix_needed: Vec<u32>,
    /// The return of the last [`Action::Mismatch`], if there is one.
    pub(super) differ_until: Option<u32>,
    /// For each state, the last invocation of an operation that may need this state, or one derived
    /// from it through swaps and appends.
    pub(super) held_until: Vec<u32>,
    /// For each state, the last invocation of an [`Action::Mismatch`] on it.
    pub(super) absent_at: Vec<u32>,
    /// For each endpoint, the earliest return of any write that is invoked after it. A value that
    /// is current at the endpoint has been overwritten by then.
    pub(super) overwritten: Vec<u32>,
}

type Content<'a> = Option<&'a [u8]>;

/// The only interner namespace that the model needs.
const VALUES: u32 = 0;

/// The ids of observed values and of appended suffixes.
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
        self.suffixes.find(VALUES, Some(value)).expect("every suffix was interned")
    }
}

/// The outcome of an operation, as known at the horizon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    /// There is no response, so the operation is optional.
    Open,
    /// The operation completed. For a compare-and-swap, the comparison succeeded.
    Done,
    /// The operation is a compare-and-swap that returned false.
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

/// Returns the value that a completed read returned, or `None` for other operations.
pub(super) fn seen_by(operation: &Operation) -> Option<Content<'_>> {
    match &operation.outcome {
        Outcome::Ok { output: Output::Value(value), .. } => Some(value.as_deref()),
        _ => None,
    }
}

/// Returns the value that a compare-and-swap expects, or `None` for other operations.
pub(super) fn expected_by(op: &Op) -> Option<Content<'_>> {
    op.expect().map(|expect| expect.map(|value| &value[..]))
}

impl Model {
    /// Builds the model of one key from its `initial` value and its operations in invocation order.
    ///
    /// The history is cut off at sequence number `horizon`: operations invoked later are ignored,
    /// and operations that returned later are optional.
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

    /// Returns the state after `action`, or `None` if `state` violates its precondition.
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
