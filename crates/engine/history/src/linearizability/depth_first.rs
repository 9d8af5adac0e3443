//! The depth-first search: builds one linearization at a time, and backtracks when it gets stuck.
//!
//! This is the algorithm of Wing and Gong ("Testing and Verifying Concurrent Objects", 1993), with
//! the memoization of Lowe ("Testing for Linearizability", 2017). At every point the linearized
//! operations form a valid prefix of a linearization. An operation can extend that prefix if it was
//! invoked before the earliest return among the remaining completed operations, and if the current
//! state satisfies its precondition. The search succeeds when no completed operation remains, and
//! fails only after exhausting all choices.
//!
//! # Example
//!
//! ```text
//! A: |------ put 1 ------|
//! B:    |------- put 2 -------|
//! C:                             |- get 1 -|
//! ```
//!
//! A returns first, so the search tries A and then B. That leaves state 2, which doesn't satisfy C.
//! It backtracks and tries B and then A, after which C succeeds.
//!
//! # Pruning
//!
//! None of these rules can eliminate the last valid linearization:
//!
//! * Reads and mismatches are linearized as soon as the state satisfies them. They don't change the
//!   state, so waiting has no benefit.
//! * Of several operations with the same action, the one with the earliest deadline is used first,
//!   which leaves the most freedom.
//! * An optional operation is linearized only if the next operation can observe its result.
//!   Otherwise, omitting it is just as good.
//! * A search state is skipped if a visited one dominates it (see [`visited`]).
//!
//! The worst case is exponential in the number of concurrent operations, and memory grows with the
//! number of search states visited. Unlike the frontier search, this search has no limit on open
//! operations and can stop at the first linearization that it finds. It is therefore the better
//! choice for correct histories with many unknown outcomes.

pub(super) mod visited;

use super::limits::{Bounds, Progress, SearchResult, allocated};
use super::model::{Action, KeyModel, State, Step, UNOBSERVED};
use visited::Visited;

/// The fixed cost of visiting a search state, in units of the search quota. Each operation
/// examined costs one more unit.
const SEARCH_STATE_COST: u64 = 16;

/// The amount of work between calls to the progress callback.
const REPORT_EVERY: u64 = 1 << 20;

/// The maximum number of operation groups for which [`Visited`] compares usage counts. A group
/// consists of operations with unknown outcomes that have the same action. With more groups, the
/// counts are hashed into the fingerprint, so only identical search states are skipped.
const MAX_GROUPS: usize = 64;

/// The sentinel node of the circular list.
const HEAD: u32 = 0;

/// A candidate for the next operation in the linearization.
#[derive(Clone, Copy, Debug)]
enum Candidate {
    /// A completed operation, identified by its index in [`KeyModel::steps`].
    Required(u32),
    /// The next unused operation in the group with this index. A group consists of interchangeable
    /// operations with unknown outcomes.
    Optional(u32),
}

/// The search state before a choice, saved for backtracking.
#[derive(Clone, Copy, Debug)]
struct Undo {
    /// The number of completed operations that had been linearized.
    taken: usize,
    state: State,
    must_observe: bool,
    now: u32,
    fingerprint: u128,
    /// The group of the chosen operation if its outcome is unknown, or `None` for a completed
    /// operation.
    group: Option<u32>,
}

/// A level of the backtracking stack.
#[derive(Debug)]
struct Frame {
    before: Undo,
    /// The index of this frame's first candidate in [`DepthFirstSearch::choices`].
    choices: usize,
    /// The index of the next candidate to try.
    next: usize,
}

/// A resumable depth-first search over the operations on one key.
#[derive(Debug)]
pub(super) struct DepthFirstSearch<'a> {
    model: &'a KeyModel,
    pending: PendingOps,
    optional: OptionalOps,
    /// The key's value after the linearized operations.
    state: State,
    /// Whether `state` was produced by an operation with an unknown outcome and has not been
    /// observed yet. While this is set, the search doesn't try unconditional writes.
    must_observe: bool,
    /// The position of the earliest return among the operations in `pending`.
    now: u32,
    /// The completed operations that have been linearized, in order.
    taken: Vec<u32>,
    /// The XOR of the hashes of the operations in `taken`, which doesn't depend on their order.
    fingerprint: u128,
    frames: Vec<Frame>,
    /// The candidates of all frames, concatenated.
    choices: Vec<Candidate>,
    visited: Visited,
    /// A scratch buffer for the usage counts that are passed to `visited`.
    counts: Vec<u16>,
    /// The quota spent since the current call to [`DepthFirstSearch::run`] began.
    cost: u64,
    has_started: bool,
}

impl<'a> DepthFirstSearch<'a> {
    pub(super) fn new(model: &'a KeyModel) -> DepthFirstSearch<'a> {
        let optional = OptionalOps::new(model);
        let width = if optional.has_dominance { optional.groups.len() } else { 0 };
        DepthFirstSearch {
            model,
            pending: PendingOps::new(model),
            optional,
            state: model.initial,
            must_observe: false,
            now: u32::MAX,
            taken: Vec::new(),
            fingerprint: 0,
            frames: Vec::new(),
            choices: Vec::new(),
            visited: Visited::new(width),
            counts: vec![0; width],
            cost: 0,
            has_started: false,
        }
    }

    /// Returns the memory in use, in bytes, including the memory needed to record the next search
    /// state.
    pub(super) fn bytes(&self) -> u64 {
        let stack = allocated(&self.frames) + allocated(&self.choices) + allocated(&self.taken);
        self.visited.bytes() + stack + self.model.endpoints.len() as u64 * 8
    }

    /// Resumes the search. Returns `None` if it uses up the work allowed by `bounds` before
    /// reaching a result.
    pub(super) fn run(
        &mut self,
        bounds: Bounds,
        progress: &mut Progress<'_>,
    ) -> Option<SearchResult> {
        self.cost = 0;
        let mut reported = 0;

        if !self.has_started {
            self.has_started = true;
            let before = self.checkpoint(None);
            if let Some(result) = self.enter(before) {
                return Some(result);
            }
        }

        let all = self.model.endpoints.len() as u64;
        while let Some(frame) = self.frames.last_mut() {
            if frame.next == self.choices.len() {
                let frame = self.frames.pop().expect("the stack is not empty");
                self.choices.truncate(frame.choices);
                self.backtrack(frame.before);
                continue;
            }

            let choice = self.choices[frame.next];
            frame.next += 1;
            let before = self.choose(choice);
            if let Some(result) = self.enter(before) {
                return Some(result);
            }

            if self.cost - reported > REPORT_EVERY {
                reported = self.cost;
                if !progress(u64::from(self.now.min(all as u32)), all) {
                    return Some(SearchResult::Cancelled);
                }
            }
            if self.cost >= bounds.cost {
                return None;
            }
            if self.bytes() > bounds.bytes {
                return Some(SearchResult::OutOfMemory);
            }
        }
        Some(SearchResult::No)
    }

    /// Returns the work done by the most recent call to [`DepthFirstSearch::run`].
    pub(super) fn cost(&self) -> u64 {
        self.cost
    }

    /// Returns the linearization as indexes in [`KeyModel::steps`]. The search must have succeeded.
    pub(super) fn order(&self) -> Vec<u32> {
        let mut used = vec![0; self.optional.groups.len()];
        let mut order = Vec::new();
        let mut copied = 0;

        for Frame { before, .. } in &self.frames {
            let Some(group) = before.group.map(|group| group as usize) else { continue };
            order.extend(&self.taken[copied..before.taken]);
            let call = self.optional.groups[group].calls[used[group]];
            order.push(self.model.endpoints[call as usize].step);
            copied = before.taken;
            used[group] += 1;
        }
        order.extend(&self.taken[copied..]);
        order
    }

    /// Saves the current search state, before a choice from the given group of optional operations
    /// or, if `group` is `None`, of a completed operation.
    fn checkpoint(&self, group: Option<u32>) -> Undo {
        let DepthFirstSearch { state, must_observe, now, fingerprint, .. } = *self;
        Undo { taken: self.taken.len(), state, must_observe, now, fingerprint, group }
    }

    /// Linearizes the chosen operation, and returns the information needed to undo that.
    fn choose(&mut self, choice: Candidate) -> Undo {
        match choice {
            Candidate::Required(step) => {
                let before = self.checkpoint(None);
                let action = self.model.steps[step as usize].action;
                self.take(step);
                self.state = self.apply(action).expect("every choice is applicable");
                self.must_observe = false;
                before
            }
            Candidate::Optional(group) => {
                let before = self.checkpoint(Some(group));
                let action = self.optional.groups[group as usize].action;
                self.optional.groups[group as usize].used += 1;
                self.state = self.apply(action).expect("every choice is applicable");
                self.must_observe = true;
                before
            }
        }
    }

    /// Undoes a choice, along with the reads and failed comparisons that were linearized after it.
    fn backtrack(&mut self, before: Undo) {
        while self.taken.len() > before.taken {
            let step = self.taken.pop().expect("the list is not empty");
            let Step { call, deadline, .. } = self.model.steps[step as usize];
            self.pending.put_back(call, deadline);
        }

        if let Some(group) = before.group {
            self.optional.groups[group as usize].used -= 1;
        }

        self.state = before.state;
        self.must_observe = before.must_observe;
        self.now = before.now;
        self.fingerprint = before.fingerprint;
    }

    /// Marks a completed operation as linearized.
    fn take(&mut self, step: u32) {
        let Step { call, deadline, .. } = self.model.steps[step as usize];
        self.pending.take(call, deadline);
        self.taken.push(step);
        self.fingerprint ^= mix(u64::from(step));
    }

    /// Enters the search state that results from a choice. Pushes a stack frame if that state is
    /// new, and backtracks otherwise. Returns a result only if the linearization is complete.
    fn enter(&mut self, before: Undo) -> Option<SearchResult> {
        self.linearize_pure();
        if self.pending.is_empty() {
            self.frames.push(Frame { before, choices: 0, next: 0 });
            return Some(SearchResult::Yes);
        }

        self.state = self.canonical(self.state);
        self.cost += SEARCH_STATE_COST;
        if self.is_new() {
            let choices = self.choices.len();
            self.push_choices();
            self.frames.push(Frame { before, choices, next: choices });
        } else {
            self.backtrack(before);
        }
        None
    }

    /// Linearizes every read and failed comparison that can come next and is consistent with the
    /// key's current value, and updates `now`.
    fn linearize_pure(&mut self) {
        let mut last = None;
        while let Some(pos) = self.pending.after(last) {
            let endpoint = self.model.endpoints[pos as usize];
            if endpoint.returns {
                self.now = pos;
                return;
            }

            self.cost += 1;
            let is_satisfied = match self.model.steps[endpoint.step as usize].action {
                Action::Read(seen) => seen == self.state,
                Action::Mismatch(other) => other != self.state,
                _ => false,
            };
            if is_satisfied {
                self.take(endpoint.step);
                self.must_observe = false;
            } else {
                last = Some(pos);
            }
        }
    }

    /// Records the current search state as visited. Returns `false` if the state can be skipped
    /// because an earlier state allows all the same continuations.
    fn is_new(&mut self) -> bool {
        // The high bits keep these hashes apart from those of the operations, and from each other.
        let mut fingerprint = self.fingerprint
            ^ mix(u64::from(self.state) << 1 | u64::from(self.must_observe) | 1 << 62);

        for (group, &Group { action, used, .. }) in self.optional.groups.iter().enumerate() {
            if self.optional.has_dominance {
                // The count of an obsolete group must not distinguish search states.
                self.counts[group] = if self.is_obsolete(action) { 0 } else { used as u16 };
            } else {
                fingerprint ^= mix((group as u64) << 32 | u64::from(used) | 1 << 63);
            }
        }

        self.visited.insert(fingerprint, &self.counts)
    }
}

/// Hashes a number to 128 bits with two rounds of SplitMix64 (Steele, Lea and Flood, 2014).
pub(super) fn mix(number: u64) -> u128 {
    let round = |number: u64| {
        let mut bits = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    };
    let low = round(number);
    u128::from(round(low ^ 0x5851_f42d_4c95_7f2d)) << 64 | u128::from(low)
}

impl DepthFirstSearch<'_> {
    /// Pushes the operations that can be linearized next onto `choices`. Completed operations come
    /// first, ordered by return, followed by operations with unknown outcomes.
    ///
    /// If several operations are interchangeable, only the one that returns first is pushed.
    fn push_choices(&mut self) {
        let mut actions: Vec<(Action, u32, Candidate)> = Vec::new();
        for pos in self.pending.before(self.now) {
            let Step { action, deadline, .. } = self.step_at(pos);
            let is_useless =
                action.is_pure() || self.must_observe && matches!(action, Action::Write(_));
            if is_useless || self.apply(action).is_none() {
                continue;
            }

            let action = self.canonical_action(action);
            let choice = Candidate::Required(self.model.endpoints[pos as usize].step);
            match actions.iter_mut().find(|(same, ..)| *same == action) {
                Some(known) if known.1 <= deadline => {}
                Some(known) => *known = (action, deadline, choice),
                None => actions.push((action, deadline, choice)),
            }
        }
        actions.sort_by_key(|(_, deadline, _)| *deadline);

        for number in 0..self.optional.groups.len() as u32 {
            let group = &self.optional.groups[number as usize];
            let action = self.canonical_action(group.action);
            if group.is_available(self.now)
                && self.is_useful(group.action)
                && actions.iter().all(|(same, ..)| *same != action)
            {
                actions.push((action, u32::MAX, Candidate::Optional(number)));
            }
        }

        self.cost += actions.len() as u64;
        self.choices.extend(actions.into_iter().map(|(_, _, choice)| choice));
    }

    fn step_at(&self, pos: u32) -> Step {
        self.model.steps[self.model.endpoints[pos as usize].step as usize]
    }

    /// Returns `true` if an operation with an unknown outcome is worth linearizing now. It must
    /// change the state, and some operation that can come next must depend on the new state.
    fn is_useful(&self, action: Action) -> bool {
        if self.must_observe && matches!(action, Action::Write(_)) || self.is_obsolete(action) {
            return false;
        }
        self.apply(action).is_some_and(|state| state != self.state && self.is_observable(state))
    }

    /// Returns whether any operation that can be linearized next could observe `state`.
    fn is_observable(&self, state: State) -> bool {
        let sees = |action: Action| match action {
            Action::Read(seen) | Action::Swap(seen, _) => seen == state,
            Action::Mismatch(other) => other != state,
            Action::Append(_) => true,
            Action::Write(_) => false,
        };

        let mut groups = self.optional.groups.iter();
        self.pending.before(self.now).any(|pos| sees(self.step_at(pos).action))
            || groups.any(|group| sees(group.action) && group.is_available(self.now))
    }

    /// Returns `true` if an operation with this action and an unknown outcome can no longer affect
    /// any response.
    fn is_obsolete(&self, action: Action) -> bool {
        let is_unobserved = match action {
            Action::Swap(from, _) if self.canonical(from) == UNOBSERVED => return true,
            Action::Write(to) | Action::Swap(_, to) => self.canonical(to) == UNOBSERVED,
            Action::Append(suffix) => self.model.suffix_relevant_until[suffix as usize] < self.now,
            Action::Read(_) | Action::Mismatch(_) => true,
        };
        is_unobserved && self.model.last_mismatch.is_none_or(|until| until < self.now)
    }

    /// Maps `state` to [`UNOBSERVED`] if no remaining operation depends on it.
    fn canonical(&self, state: State) -> State {
        if self.model.relevant_until[state as usize] < self.now { UNOBSERVED } else { state }
    }

    /// Canonicalizes the state that `action` writes. Operations with equal canonical actions are
    /// interchangeable for the rest of the search.
    fn canonical_action(&self, action: Action) -> Action {
        match action {
            Action::Write(to) => Action::Write(self.canonical(to)),
            Action::Swap(from, to) => Action::Swap(from, self.canonical(to)),
            other => other,
        }
    }

    /// Returns the canonical state after `action`, or `None` if the current state violates the
    /// action's precondition.
    fn apply(&self, action: Action) -> Option<State> {
        let state = self.model.apply(action, self.state)?;
        Some(self.canonical(state))
    }
}

/// A group of operations that have unknown outcomes and the same action.
///
/// Members are interchangeable once they have been invoked, so they are always used in invocation
/// order. A count is therefore enough to record which ones have been linearized.
#[derive(Debug)]
struct Group {
    action: Action,
    /// The position in the history at which each member was invoked, in ascending order.
    calls: Vec<u32>,
    /// The number of members that have been linearized.
    used: u32,
}

impl Group {
    /// Returns whether the group has an unused operation that was invoked before position `now` in
    /// the history.
    fn is_available(&self, now: u32) -> bool {
        self.calls.get(self.used as usize).is_some_and(|&call| call < now)
    }
}

/// A key's operations with unknown outcomes, grouped by action. They are optional because a
/// linearization may omit them.
#[derive(Debug)]
struct OptionalOps {
    groups: Vec<Group>,
    /// Whether the groups are few and small enough for [`Visited`] to compare their usage counts.
    has_dominance: bool,
}

impl OptionalOps {
    /// Groups the operations of `model` that have unknown outcomes and can change an observable
    /// state.
    fn new(model: &KeyModel) -> OptionalOps {
        let mut calls: Vec<(Action, u32)> = model
            .steps
            .iter()
            .filter(|step| {
                step.deadline == u32::MAX && !step.unobservable && !step.action.is_pure()
            })
            .map(|step| (step.action, step.call))
            .collect();
        calls.sort_unstable();

        let mut groups: Vec<Group> = Vec::new();
        for (action, call) in calls {
            match groups.last_mut() {
                Some(group) if group.action == action => group.calls.push(call),
                _ => groups.push(Group { action, calls: vec![call], used: 0 }),
            }
        }

        let fits_counter = |group: &Group| group.calls.len() <= usize::from(u16::MAX);
        let has_dominance = groups.len() <= MAX_GROUPS && groups.iter().all(fits_counter);
        OptionalOps { groups, has_dominance }
    }
}

/// The completed operations that have not been linearized yet, as a doubly linked list of their
/// endpoints in time order. Node `n + 1` represents endpoint `n`.
///
/// An operation can be linearized next if its invocation precedes the first return in the list. A
/// removed node keeps its links, so backtracking can reinsert it in constant time, provided that
/// nodes are reinserted in reverse order of removal (Knuth's "dancing links").
#[derive(Debug)]
struct PendingOps {
    next: Vec<u32>,
    previous: Vec<u32>,
}

impl PendingOps {
    /// Creates a list of all completed operations of `model`.
    fn new(model: &KeyModel) -> PendingOps {
        let nodes = model.endpoints.len() + 1;
        let mut next = vec![HEAD; nodes];
        let mut previous = vec![HEAD; nodes];

        let mut last = HEAD;
        for (pos, endpoint) in model.endpoints.iter().enumerate() {
            if model.steps[endpoint.step as usize].deadline == u32::MAX {
                continue;
            }
            let node = pos as u32 + 1;
            next[last as usize] = node;
            previous[node as usize] = last;
            last = node;
        }

        next[last as usize] = HEAD;
        previous[HEAD as usize] = last;
        PendingOps { next, previous }
    }

    fn is_empty(&self) -> bool {
        self.next[HEAD as usize] == HEAD
    }

    /// Returns the invocation or return that follows `endpoint` in the list, or the first one if
    /// `endpoint` is `None`.
    fn after(&self, endpoint: Option<u32>) -> Option<u32> {
        self.next[endpoint.map_or(HEAD, |pos| pos + 1) as usize].checked_sub(1)
    }

    /// Returns the endpoints that precede `end` in the list.
    fn before(&self, end: u32) -> impl Iterator<Item = u32> {
        let endpoints = std::iter::successors(self.after(None), |&pos| self.after(Some(pos)));
        endpoints.take_while(move |&pos| pos != end)
    }

    /// Unlinks the operation with the given invocation and return endpoints.
    fn take(&mut self, call: u32, deadline: u32) {
        for node in [call + 1, deadline + 1] {
            let before = self.previous[node as usize];
            let after = self.next[node as usize];
            self.next[before as usize] = after;
            self.previous[after as usize] = before;
        }
    }

    /// Reinserts the most recently removed operation.
    fn put_back(&mut self, call: u32, deadline: u32) {
        for node in [deadline + 1, call + 1] {
            let before = self.previous[node as usize];
            let after = self.next[node as usize];
            self.next[before as usize] = node;
            self.previous[after as usize] = node;
        }
    }
}
