//! The frontier search: a single pass over the history that tracks every viable partial
//! linearization.
//!
//! This is just-in-time linearization (Lowe, "Testing for Linearizability", 2017), run
//! breadth-first. The search visits the endpoints in time order and maintains a set of
//! [`Configuration`]s, the *frontier*. An invocation only gives the operation a slot. At a return,
//! every configuration that hasn't linearized the returning operation is expanded with sequences of
//! open operations that end with it. Configurations that can't be expanded are dropped.
//!
//! The invariant is that, if the whole history has a linearization, some configuration in the
//! frontier can be extended to one, and that every configuration corresponds to a valid
//! linearization of the operations that have returned. The history is therefore linearizable if and
//! only if the frontier never becomes empty.
//!
//! # Example
//!
//! ```text
//! A: |----------- put 1 -----------|
//! B:    |-- put 2 --|
//! C:                   |- get 1 -|
//! D:                                  |- get 2 -|
//! ```
//!
//! | Return of | Frontier afterward |
//! |---|---|
//! | B | state 2; A was either overwritten by B or is still to come |
//! | C | state 1; A is done, because only A can explain C |
//! | A | state 1 |
//! | D | empty: no open operation writes 2, so the history is not linearizable |
//!
//! (The last rule below detects this violation earlier, at C's return.)
//!
//! # Pruning
//!
//! With `k` open operations and `s` states, the frontier is bounded by a function that is
//! exponential in `k` and linear in `s`, and for fixed `k` and `s` the running time is linear in
//! the length of the history. The following rules keep the frontier small in practice. Each
//! discards a configuration only if a remaining one is at least as good.
//!
//! * Reads and mismatches are linearized as soon as the state satisfies them. They don't change the
//!   state, so waiting has no benefit.
//! * A write marks the other open writes and appends as "either", since it may have overwritten
//!   them before anyone saw them.
//! * Another operation is linearized ahead of the returning one only if some open operation depends
//!   on its result. Otherwise it can wait, or be overwritten.
//! * Of several operations with the same action, the one with the earliest deadline is used first,
//!   which leaves the most freedom.
//! * The search doesn't overwrite a state that some operation still has to observe, unless a
//!   remaining operation can restore it.
//!
//! # Optional operations
//!
//! An optional operation never returns, so it could occupy one of the 128 slots forever. Three
//! mechanisms prevent that:
//!
//! * It is dropped once it can no longer affect a response.
//! * A write of a value that nobody observes can only serve to explain a mismatch. Such writes are
//!   interchangeable, so they move to a *pool*, and each configuration just counts how many it has
//!   used.
//! * If every configuration has several unused operations with the same action, further ones are
//!   *deferred* without a slot. If an expansion uses up all that have slots, deferred ones are
//!   promoted and the expansion is repeated.
//!
//! If the slots still run out, the result is [`SearchResult::OutOfSlots`], never a wrong verdict.

mod forget;
mod lead;
mod notice;
mod spare;

use spare::Waiting;

use super::effort::{SearchResult, Watch};
use super::frontier::{Configuration, Frontier, SLOTS_MAX, Slots};
use super::model::{Action, JUNK, Model, State, Step};
use super::open::{Future, OpenOperation};

/// The amount of work between calls to the progress callback.
const REPORT_EVERY: u64 = 1 << 14;

/// The limits for one turn of a search.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The work allowed in this turn, measured in configurations.
    pub(super) cost: u64,
    /// The memory limit, in bytes.
    pub(super) bytes: u64,
}

/// A resumable frontier search over the operations on one key.
#[derive(Debug)]
pub(super) struct Search<'a> {
    model: &'a Model,
    frontier: Frontier,
    open: Vec<OpenOperation>,
    /// The operation in each slot. Entries for slots that aren't in `taken` are stale.
    slots: Vec<OpenOperation>,
    taken: Slots,
    pure: Slots,
    /// The slots of writes and appends, whose effects a later write can erase.
    hidden: Slots,
    /// Optional operations that have been invoked but have no slot yet.
    waiting: Vec<Waiting>,
    /// The number of pooled writes. See [`Configuration::pool_used`].
    pool: u32,
    /// Whether an optional operation has received a slot since the last call to `simplify`.
    is_mixed: bool,
    future: Future,
    now: u32,
    /// Whether every [`Action::Mismatch`] has returned. From then on, [`UNOBSERVED`] can't help to
    /// explain any response.
    junk_is_worst: bool,
    /// Whether potentially useful operations were dropped to free slots. If so, an empty frontier
    /// doesn't prove a violation.
    gave_up: bool,
    /// The position of the next endpoint to process.
    next: usize,
    /// The work done in the current turn.
    cost: u64,
}

impl<'a> Search<'a> {
    pub(super) fn new(model: &'a Model) -> Self {
        let mut frontier = Frontier::default();
        let start = Configuration { state: model.initial, done: 0, either: 0, spent: 0 };
        frontier.add(start, 0, false);
        Search {
            model,
            frontier,
            open: Vec::new(),
            slots: Vec::new(),
            taken: 0,
            pure: 0,
            hidden: 0,
            waiting: Vec::new(),
            pool: 0,
            is_mixed: false,
            future: Future::new(model),
            now: 0,
            junk_is_worst: false,
            gave_up: false,
            next: 0,
            cost: 0,
        }
    }

    /// Returns the work done by the most recent call to [`FrontierSearch::run`].
    pub(super) fn cost(&self) -> u64 {
        self.cost
    }

    /// Returns the number of endpoints processed so far.
    pub(super) fn done(&self) -> usize {
        self.next
    }

    /// Returns the memory that the frontier occupies between turns, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.frontier.bytes()
    }

    /// Continues the search within `bounds`. Returns `None` if the turn ended without a result; the
    /// next call then restarts the endpoint that was interrupted.
    pub(super) fn run(&mut self, bounds: Bounds, watch: &mut Watch<'_>) -> Option<SearchResult> {
        let endpoints = self.model.endpoints.len();
        let mut reported = 0;
        self.cost = 0;
        while self.next < endpoints {
            let endpoint = self.model.endpoints[self.next];
            if self.model.steps[endpoint.step as usize].unnoticed {
                self.next += 1;
                continue;
            }
            self.now = self.next as u32;
            let explained = if endpoint.returns {
                let done = self.next as u64;
                self.returned(endpoint.step, bounds, &mut || watch(done, endpoints as u64))
            } else {
                self.invoke(endpoint.step).then_some(()).ok_or(SearchResult::TooOpen)
            };
            match explained {
                Ok(()) => {}
                Err(SearchResult::Spent) => return None,
                Err(answer) => return Some(answer),
            }
            if self.frontier.list().is_empty() {
                return Some(if self.gave_up { SearchResult::TooOpen } else { SearchResult::No });
            }
            self.next += 1;
            if self.next.is_multiple_of(1024) || self.cost - reported > REPORT_EVERY {
                reported = self.cost;
                if !watch(self.next as u64, endpoints as u64) {
                    return Some(SearchResult::Stopped);
                }
            }
            if self.cost >= bounds.cost {
                return None;
            }
        }
        Some(SearchResult::Yes)
    }

    /// Maps `state` to [`UNOBSERVED`] if no remaining operation depends on it.
    fn canonical(&self, state: State) -> State {
        if self.model.needed[state as usize] < self.now { JUNK } else { state }
    }

    /// Returns the state after `action`, or `None` if `state` violates its precondition.
    fn apply(&self, action: Action, state: State) -> Option<State> {
        let after = self.model.apply(action, state)?;
        // A pure action must return `state` itself, because `settle` compares the two.
        Some(if action.is_pure() { after } else { self.canonical(after) })
    }

    /// Linearizes `open` if that leaves the state unchanged. A read or mismatch becomes done. Any
    /// other operation becomes "either", because it may be more useful later.
    fn settle(&self, configuration: &mut Configuration, open: OpenOperation) {
        if (configuration.done | configuration.either) & open.bit() != 0 {
            return;
        }
        if self.apply(open.action, configuration.state) == Some(configuration.state) {
            match open.action {
                Action::Read(_) | Action::Differ(_) => configuration.done |= open.bit(),
                _ => configuration.either |= open.bit(),
            }
        }
    }

    /// Processes an invocation. Returns `false` if the operation needs a slot and none is free.
    fn invoke(&mut self, step: u32) -> bool {
        self.waits(step) || self.open(step)
    }

    /// Assigns a slot to an operation and adds it to every configuration. Returns `false` if no
    /// slot is free.
    fn open(&mut self, step: u32) -> bool {
        let Step { action, deadline, .. } = self.model.steps[step as usize];
        self.future.invoked(self.model.steps[step as usize]);
        let slot = (!self.taken).trailing_zeros();
        if slot >= SLOTS_MAX {
            return false;
        }
        let open = OpenOperation { slot, step, action, deadline };
        self.taken |= open.bit();
        match action {
            Action::Read(_) | Action::Differ(_) => self.pure |= open.bit(),
            Action::Write(_) | Action::Append(_) => self.hidden |= open.bit(),
            Action::Swap(..) => {}
        }
        self.is_mixed |= open.is_optional();
        self.open.push(open);
        if self.slots.len() <= slot as usize {
            self.slots.resize(slot as usize + 1, open);
        }
        self.slots[slot as usize] = open;
        let mut list = std::mem::take(self.frontier.list_mut());
        for configuration in &mut list {
            if open.is_optional() {
                configuration.either |= open.bit();
            } else {
                self.settle(configuration, open);
            }
        }
        *self.frontier.list_mut() = list;
        true
    }

    /// Processes a return, replacing the frontier with the configurations in which the operation
    /// has been linearized.
    ///
    /// # Errors
    ///
    /// Returns the limit that interrupted the expansion. The operation then remains open, and the
    /// call can be repeated.
    fn returned(
        &mut self,
        step: u32,
        bounds: Bounds,
        watch: &mut dyn FnMut() -> bool,
    ) -> Result<(), SearchResult> {
        self.forget();
        if !self.call_spare() {
            return Err(SearchResult::TooOpen);
        }
        let place = self.open.iter().position(|open| open.step == step).expect("an operation is invoked before it returns");
        let returning = self.open[place];
        let next = loop {
            let mut next = Frontier::default();
            let mut missed = vec![false; self.waiting.len()];
            let work = self.sort_out(returning, &mut next);
            let led = if work.list().is_empty() {
                Ok(())
            } else {
                let left = Bounds { cost: bounds.cost.saturating_sub(self.cost), ..bounds };
                self.lead_on(work, &mut next, returning, left, &mut missed, watch)
            };
            self.cost += next.cost;
            led?;
            if !missed.contains(&true) {
                break next;
            }
            // Some configuration ran out of optional operations. Promote deferred ones and retry.
            if !self.call_missed(&missed) {
                return Err(SearchResult::TooOpen);
            }
        };
        self.open.remove(place);
        self.free(returning.bit());
        self.frontier = next;
        Ok(())
    }

    /// Adds the configurations that have already linearized `returning` to `next`, and returns the
    /// ones that need expansion. A configuration in which it is "either" can end up in both.
    fn sort_out(&self, returning: OpenOperation, next: &mut Frontier) -> Frontier {
        let bit = returning.bit();
        let mut work = Frontier::default();
        for &configuration in self.frontier.list() {
            if configuration.done & bit != 0 {
                self.keep(next, configuration, bit);
            } else if configuration.either & bit != 0 {
                let hidden = Configuration { either: configuration.either & !bit, ..configuration };
                if !self.is_hidden_for_good(&hidden, returning) {
                    self.keep(next, hidden, bit);
                }
                if self.may_be_seen(returning.action) {
                    work.add(configuration, self.pure, self.junk_is_worst);
                }
            } else {
                work.add(configuration, self.pure, self.junk_is_worst);
            }
        }
        work
    }

    fn free(&mut self, slots: Slots) {
        self.taken &= !slots;
        self.pure &= !slots;
        self.hidden &= !slots;
    }

    fn keep(&self, next: &mut Frontier, mut configuration: Configuration, bit: Slots) {
        configuration.done &= !bit;
        configuration.either &= !bit;
        next.add(configuration, self.pure & !bit, self.junk_is_worst);
    }
}
