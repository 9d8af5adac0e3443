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
//! searches treat the state as [`UNOBSERVED`], which merges search states that differ only in
//! obsolete values.

use squall_system::{Output, ValueChange};

use super::effects::{Content, expected_by, seen_by};
use super::intern::Interner;
use crate::{Operation, Outcome};

/// The integer ID of a value that the key can hold.
pub(super) type State = u32;

/// The state that stands for every value that no remaining operation reads or compares against.
pub(super) const UNOBSERVED: State = 0;

/// The precondition and effect of an operation on the key's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    /// Requires this state, and leaves it unchanged.
    Read(State),
    /// Requires any state but this one, and leaves it unchanged. Models a compare-and-swap that
    /// returned false.
    Mismatch(State),
    /// Sets the state unconditionally.
    Write(State),
    /// Requires the first state, and replaces it with the second.
    Swap(State, State),
    /// Appends the suffix with this ID.
    Append(u32),
}

impl Action {
    /// Returns whether the action only observes the state.
    pub(super) fn is_pure(self) -> bool {
        matches!(self, Action::Read(_) | Action::Mismatch(_))
    }
}

/// A compact form of an operation: its action on the key, and the interval during which it was in
/// flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) action: Action,
    /// The position of the invocation in [`KeyModel::endpoints`].
    pub(super) call: u32,
    /// The position of the return in [`KeyModel::endpoints`], or `u32::MAX` if the operation's
    /// outcome is unknown.
    pub(super) deadline: u32,
    /// Whether the operation has an unknown outcome and can't affect any response, so a search may
    /// skip it.
    pub(super) unobservable: bool,
}

/// The invocation or the return of an operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint {
    /// The operation's index in [`KeyModel::steps`].
    pub(super) step: u32,
    /// `true` for a return, `false` for an invocation.
    pub(super) returns: bool,
}

/// A compact form of one key's history, with the lookup tables used to search for a linearization.
#[derive(Debug, Default)]
pub(super) struct KeyModel {
    /// The operations, in invocation order.
    pub(super) steps: Vec<Step>,
    /// For each step, the sequence number of its invocation.
    pub(super) invoked_seqs: Vec<u64>,
    /// All invocations and returns, in time order.
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) initial: State,
    /// For each state, the position of the last event at which a response can depend on that state.
    pub(super) relevant_until: Vec<u32>,
    /// For each state, the appends that lead from it to another known state, as `(suffix, result)`.
    pub(super) appended: Vec<Vec<(u32, State)>>,
    /// For each state, the suffixes that can be appended to another state to produce it.
    pub(super) made_by: Vec<Vec<u32>>,
    /// For each suffix, the position of the last event at which a response can depend on a value
    /// that appending the suffix produces.
    pub(super) suffix_relevant_until: Vec<u32>,
    /// The position at which the last failed comparison ([`Action::Mismatch`]) returns, if there is
    /// one.
    pub(super) last_mismatch: Option<u32>,
    /// For each state, the position of the last invocation of an operation that may need it. This
    /// includes operations that need a state derived from it through swaps and appends.
    pub(super) held_until: Vec<u32>,
    /// For each state, the position of the last invocation of a failed comparison
    /// ([`Action::Mismatch`]) against that state.
    pub(super) last_mismatch_call: Vec<u32>,
    /// For each event, the position of the earliest return among the writes invoked after that
    /// event. Whatever value the key held at the event has been overwritten by that position.
    pub(super) next_overwrite: Vec<u32>,
}

/// The only interner namespace that the model needs.
const VALUES: u32 = 0;

/// The IDs of observed values and of appended suffixes.
#[derive(Debug, Default)]
struct Values<'a> {
    states: Interner<'a>,
    suffixes: Interner<'a>,
}

impl<'a> Values<'a> {
    fn add(&mut self, value: Content<'a>) -> State {
        self.states.add(VALUES, value) + 1
    }

    fn state(&self, value: Content<'_>) -> State {
        self.states.find(VALUES, value).map_or(UNOBSERVED, |number| number + 1)
    }

    fn suffix(&self, value: &[u8]) -> u32 {
        self.suffixes.find(VALUES, Some(value)).expect("every suffix was interned")
    }
}

/// The outcome of an operation, as known at the point where the history is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    /// There is no response, so the operation may or may not have taken effect.
    Open,
    /// The operation completed. For a compare-and-swap, the comparison succeeded.
    Done,
    /// The operation is a compare-and-swap that returned false.
    Mismatched,
}

/// Returns the status of an operation in a history that is cut off at `horizon`, or `None` if the
/// operation failed.
fn status_at(operation: &Operation, horizon: u64) -> Option<Status> {
    match &operation.outcome {
        Outcome::Failed(_) => None,
        Outcome::Unknown(_) => Some(Status::Open),
        Outcome::Ok { .. } if operation.returned_seq > horizon => Some(Status::Open),
        Outcome::Ok { output: Output::Swapped(false), .. } => Some(Status::Mismatched),
        Outcome::Ok { .. } => Some(Status::Done),
    }
}

impl KeyModel {
    /// Builds the model of one key from its `initial` value and its operations in invocation order.
    ///
    /// The history is cut off at sequence number `horizon`. Operations invoked later are ignored,
    /// and operations that returned later are treated as having unknown outcomes.
    pub(super) fn new(initial: Content<'_>, operations: &[&Operation], horizon: u64) -> KeyModel {
        let known: Vec<(&Operation, Status)> = operations
            .iter()
            .filter(|operation| operation.invoked_seq <= horizon)
            .filter_map(|operation| Some((*operation, status_at(operation, horizon)?)))
            .collect();

        // Only the values that an operation observes or expects become states.
        let mut values = Values::default();
        if operations.iter().any(|o| matches!(o.op.value_change(), ValueChange::Append(_))) {
            values.states = Interner::for_prefixes();
        }
        for &(operation, status) in &known {
            let seen = if status == Status::Done { seen_by(operation) } else { None };
            for value in [seen, expected_by(&operation.op)].into_iter().flatten() {
                values.add(value);
            }
            if let ValueChange::Append(end) = operation.op.value_change() {
                values.suffixes.add(VALUES, Some(end));
            }
        }
        let mut edges = trace_appends(&mut values);

        let mut model = KeyModel { initial: values.state(initial), ..KeyModel::default() };
        model.build_steps(&known, &values);

        let states = values.states.len() + 1;
        let suffixes = values.suffixes.len();
        rewrite_appends(&mut model, &mut edges, states, suffixes);

        model.suffix_relevant_until = vec![0; suffixes];
        model.compute_lifetimes(states, &edges);
        model.compute_hold_bounds(&edges);
        model.compute_next_overwrite();
        model.mark_unobservable();
        model
    }

    /// Returns the state after `action`, or `None` if `state` violates its precondition.
    pub(super) fn apply(&self, action: Action, state: State) -> Option<State> {
        match action {
            Action::Read(seen) => (seen == state).then_some(state),
            Action::Mismatch(other) => (other != state).then_some(state),
            Action::Write(to) => Some(to),
            Action::Swap(from, to) => (from == state).then_some(to),
            Action::Append(suffix) => {
                let results = &self.appended[state as usize];
                Some(results.iter().find(|(by, _)| *by == suffix).map_or(UNOBSERVED, |(_, to)| *to))
            }
        }
    }

    /// Converts the operations to `steps`, and sorts their invocations and returns into
    /// `endpoints`.
    fn build_steps(&mut self, known: &[(&Operation, Status)], values: &Values<'_>) {
        let mut order: Vec<(u64, Endpoint)> = Vec::with_capacity(known.len() * 2);
        for &(operation, status) in known {
            let Some(action) = action(operation, status, values) else { continue };
            let step = self.steps.len() as u32;
            order.push((operation.invoked_seq, Endpoint { step, returns: false }));
            if status != Status::Open {
                order.push((operation.returned_seq, Endpoint { step, returns: true }));
            }
            self.invoked_seqs.push(operation.invoked_seq);
            self.steps.push(Step { action, call: 0, deadline: u32::MAX, unobservable: false });
        }

        order.sort_by_key(|(seq, endpoint)| (*seq, endpoint.returns));
        self.endpoints = order.into_iter().map(|(_, endpoint)| endpoint).collect();
        for (pos, endpoint) in self.endpoints.iter().enumerate() {
            let step = &mut self.steps[endpoint.step as usize];
            if endpoint.returns {
                step.deadline = pos as u32;
            } else {
                step.call = pos as u32;
            }
        }
    }

    /// Computes the last position at which each state and suffix is relevant, and indexes the
    /// append edges by state.
    fn compute_lifetimes(&mut self, states: usize, edges: &[Edge]) {
        self.relevant_until = vec![0; states];
        self.appended = vec![Vec::new(); states];
        self.made_by = vec![Vec::new(); states];
        for &(from, suffix, to) in edges {
            self.appended[from as usize].push((suffix, to));
            self.made_by[to as usize].push(suffix);
        }

        for step in &self.steps {
            let (state, until) = match step.action {
                Action::Read(state) => (state, step.deadline),
                Action::Mismatch(state) => {
                    self.last_mismatch = self.last_mismatch.max(Some(step.deadline));
                    (state, step.deadline)
                }
                Action::Swap(state, _) if step.deadline != u32::MAX => (state, step.deadline),
                _ => continue,
            };
            self.relevant_until[state as usize] = self.relevant_until[state as usize].max(until);
        }

        self.propagate_lifetimes(edges);
    }

    /// Extends how long each state stays relevant. A state remains relevant as long as any state
    /// that can be derived from it by an append, or by a swap with an unknown outcome.
    fn propagate_lifetimes(&mut self, edges: &[Edge]) {
        let open_swaps: Vec<(State, State)> = self
            .steps
            .iter()
            .filter(|step| step.deadline == u32::MAX)
            .filter_map(|step| match step.action {
                Action::Swap(from, to) => Some((from, to)),
                _ => None,
            })
            .collect();

        let mut has_changed = true;
        while has_changed {
            has_changed = false;
            let appends = edges.iter().map(|&(from, _, to)| (from, to));
            for (from, to) in appends.chain(open_swaps.iter().copied()) {
                let until = self.relevant_until[to as usize];
                if to != UNOBSERVED && self.relevant_until[from as usize] < until {
                    self.relevant_until[from as usize] = until;
                    has_changed = true;
                }
            }
        }

        for &(_, suffix, to) in edges {
            let until = &mut self.suffix_relevant_until[suffix as usize];
            *until = (*until).max(self.relevant_until[to as usize]);
        }
    }

    /// Computes `held_until` and `last_mismatch_call`.
    fn compute_hold_bounds(&mut self, edges: &[Edge]) {
        let states = self.relevant_until.len();
        self.held_until = vec![0; states];
        self.last_mismatch_call = vec![0; states];

        let mut made_of: Vec<Vec<State>> = vec![Vec::new(); states];
        let mut appended_at = vec![0; self.suffix_relevant_until.len()];
        for step in &self.steps {
            let held = &mut self.held_until;
            let mut hold = |state: State| {
                held[state as usize] = held[state as usize].max(step.call);
            };
            match step.action {
                Action::Read(state) => hold(state),
                Action::Swap(from, to) => {
                    hold(from);
                    made_of[to as usize].push(from);
                }
                Action::Append(suffix) => appended_at[suffix as usize] = step.call,
                Action::Mismatch(state) => {
                    let at = &mut self.last_mismatch_call[state as usize];
                    *at = (*at).max(step.call);
                }
                Action::Write(_) => {}
            }
        }

        for &(from, suffix, to) in edges {
            let held = &mut self.held_until[from as usize];
            *held = (*held).max(appended_at[suffix as usize]);
            made_of[to as usize].push(from);
        }

        self.propagate_held_until(&made_of);
    }

    /// Computes `next_overwrite`, by scanning the history backward.
    fn compute_next_overwrite(&mut self) {
        self.next_overwrite = vec![u32::MAX; self.endpoints.len()];
        let mut first = u32::MAX;
        for pos in (0..self.endpoints.len()).rev() {
            self.next_overwrite[pos] = first;
            let endpoint = self.endpoints[pos];
            let step = self.steps[endpoint.step as usize];
            if !endpoint.returns && matches!(step.action, Action::Write(_)) {
                first = first.min(step.deadline);
            }
        }
    }

    /// Propagates `held_until` from each state to the states that it can be derived from.
    fn propagate_held_until(&mut self, made_of: &[Vec<State>]) {
        // The states that are held longest go first, so the first value to reach a state is final.
        let mut order: Vec<State> = (0..self.held_until.len() as State).collect();
        order.sort_by_key(|&state| std::cmp::Reverse(self.held_until[state as usize]));

        let mut visited = vec![false; order.len()];
        let mut work = Vec::new();
        for state in order {
            let until = self.held_until[state as usize];
            work.push(state);
            while let Some(state) = work.pop() {
                if state == UNOBSERVED || std::mem::replace(&mut visited[state as usize], true) {
                    continue;
                }
                self.held_until[state as usize] = until;
                work.extend(&made_of[state as usize]);
            }
        }
    }

    /// Marks the operations that have unknown outcomes and can't affect any response. If the
    /// history contains a failed comparison, none are marked, because any write might have caused
    /// the failure.
    fn mark_unobservable(&mut self) {
        if self.last_mismatch.is_some() {
            return;
        }

        for step in &mut self.steps {
            step.unobservable = step.deadline == u32::MAX
                && match step.action {
                    Action::Read(_) | Action::Mismatch(_) => true,
                    Action::Write(to) | Action::Swap(_, to) => to == UNOBSERVED,
                    Action::Append(suffix) => self.suffix_relevant_until[suffix as usize] == 0,
                };
        }
    }
}

/// Returns the action of an operation, or `None` if it neither changes nor constrains the state.
fn action(operation: &Operation, status: Status, values: &Values<'_>) -> Option<Action> {
    let expected = expected_by(&operation.op);
    let to = match operation.op.value_change() {
        ValueChange::Keep if status == Status::Done => {
            return Some(Action::Read(values.state(seen_by(operation)?)));
        }
        ValueChange::Keep => return None,
        ValueChange::Append(end) => return Some(Action::Append(values.suffix(end))),
        ValueChange::Set(value) => value.map(|value| &value[..]),
    };

    let Some(from) = expected else { return Some(Action::Write(values.state(to))) };
    match status {
        Status::Mismatched => Some(Action::Mismatch(values.state(from))),
        Status::Done if from == to => Some(Action::Read(values.state(from))),
        Status::Open if from == to => None,
        _ => Some(Action::Swap(values.state(from), values.state(to))),
    }
}

/// An append transition, as `(state before, suffix, state after)`.
type Edge = (State, u32, State);

/// Finds the transitions between values that appends can cause, by stripping known suffixes from
/// observed values. The resulting prefixes are interned as additional states. Transitions with the
/// longest results come first.
fn trace_appends(values: &mut Values<'_>) -> Vec<Edge> {
    let count = values.suffixes.len() as u32;
    let mut lengths: Vec<usize> =
        (0..count).map(|suffix| values.suffixes.get(suffix).map_or(0, <[u8]>::len)).collect();
    lengths.sort_unstable();
    lengths.dedup();

    // The prefixes that this loop interns are visited in turn, which finds chains of appends.
    let mut edges = Vec::new();
    let mut pos = 0;
    while !lengths.is_empty() && pos < values.states.len() {
        let result = pos as State + 1;
        let seen = values.states.get(pos as u32);
        pos += 1;
        let Some(bytes) = seen else { continue };
        for &length in lengths.iter().take_while(|&&length| length <= bytes.len()) {
            let (front, back) = bytes.split_at(bytes.len() - length);
            let Some(suffix) = values.suffixes.find(VALUES, Some(back)) else { continue };
            edges.push((values.add(Some(front)), suffix, result));
            // Appending to an absent key gives the same result as appending to an empty value.
            if front.is_empty() {
                edges.push((values.add(None), suffix, result));
            }
        }
    }

    edges.sort_by_key(|&(from, suffix, to)| {
        let length = values.states.get(to - 1).map_or(0, <[u8]>::len);
        (std::cmp::Reverse(length), to, from, suffix)
    });
    edges
}

/// The ways in which a state can be reached.
#[derive(Clone, Debug, Default)]
struct StateSources {
    /// The number of writes and swaps that produce the state, plus one if it is the initial state.
    direct: u32,
    /// Indexes of the append edges that lead to the state.
    edges: Vec<u32>,
}

/// Removes unreachable edges, and rewrites the appends that have only one possible effect:
///
/// * An append without any edge becomes a write of [`UNOBSERVED`].
/// * An append becomes a swap if its suffix is unique and has a single edge, and that edge is the
///   only way to reach a state that the key must have held.
fn rewrite_appends(model: &mut KeyModel, edges: &mut Vec<Edge>, states: usize, suffixes: usize) {
    if suffixes == 0 {
        return;
    }

    let origins = drop_unreachable(model, edges, states);
    let mut append_count = vec![0u32; suffixes];
    let mut edge_count = vec![0u32; suffixes];
    let mut edge_of = vec![0u32; suffixes];
    for step in &model.steps {
        if let Action::Append(suffix) = step.action {
            append_count[suffix as usize] += 1;
        }
    }
    for (pos, &(_, suffix, _)) in edges.iter().enumerate() {
        edge_count[suffix as usize] += 1;
        edge_of[suffix as usize] = pos as u32;
    }

    let seen = required_states(model, edges, &origins);
    let is_rewritable = |suffix: u32| {
        let to = edges.get(edge_of[suffix as usize] as usize).map_or(UNOBSERVED, |edge| edge.2);
        let origin = &origins[to as usize];
        append_count[suffix as usize] == 1
            && edge_count[suffix as usize] == 1
            && origin.direct == 0
            && origin.edges.len() == 1
            && seen[to as usize]
    };

    for step in &mut model.steps {
        let Action::Append(suffix) = step.action else { continue };
        if edge_count[suffix as usize] == 0 {
            step.action = Action::Write(UNOBSERVED);
        } else if is_rewritable(suffix) {
            let (from, _, to) = edges[edge_of[suffix as usize] as usize];
            step.action = if from == to { Action::Read(from) } else { Action::Swap(from, to) };
        }
    }

    let settled: Vec<bool> = (0..suffixes as u32).map(is_rewritable).collect();
    edges.retain(|&(_, suffix, _)| !settled[suffix as usize]);
}

/// Removes the append edges whose source state is unreachable, and returns the ways in which each
/// state can be reached.
fn drop_unreachable(model: &KeyModel, edges: &mut Vec<Edge>, states: usize) -> Vec<StateSources> {
    let mut origins = vec![StateSources::default(); states];
    origins[model.initial as usize].direct += 1;
    for step in &model.steps {
        if let Action::Write(to) | Action::Swap(_, to) = step.action {
            origins[to as usize].direct += 1;
        }
    }

    let mut leaving: Vec<Vec<State>> = vec![Vec::new(); states];
    for &(from, _, to) in &*edges {
        leaving[from as usize].push(to);
    }
    let mut alive: Vec<bool> = origins.iter().map(|origin| origin.direct > 0).collect();
    let mut work: Vec<State> = (0..states as State).filter(|&s| alive[s as usize]).collect();
    while let Some(state) = work.pop() {
        for &to in &leaving[state as usize] {
            if !std::mem::replace(&mut alive[to as usize], true) {
                work.push(to);
            }
        }
    }

    edges.retain(|&(from, _, _)| alive[from as usize]);
    for (pos, &(_, _, to)) in edges.iter().enumerate() {
        origins[to as usize].edges.push(pos as u32);
    }
    origins
}

/// Marks the states that the key must have held at some point. These are the states that completed
/// operations observed or swapped, and any state on the only path to one of them.
fn required_states(model: &KeyModel, edges: &[Edge], origins: &[StateSources]) -> Vec<bool> {
    let mut seen = vec![false; origins.len()];
    let mut work: Vec<State> = Vec::new();
    for step in &model.steps {
        match step.action {
            Action::Read(state) => work.push(state),
            Action::Swap(from, to) if step.deadline != u32::MAX => work.extend([from, to]),
            _ => {}
        }
    }

    while let Some(state) = work.pop() {
        if std::mem::replace(&mut seen[state as usize], true) {
            continue;
        }
        let origin = &origins[state as usize];
        if let (0, [edge]) = (origin.direct, origin.edges.as_slice()) {
            work.push(edges[*edge as usize].0);
        }
    }
    seen
}
