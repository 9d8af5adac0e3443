//! The frontier search: a single pass over the history that tracks every viable partial
//! linearization.
//!
//! This is just-in-time linearization (Lowe, "Testing for Linearizability", 2017), run
//! breadth-first. The search visits the endpoints in time order and maintains a set of [search
//! states](SearchState), called the *frontier*. An operation that has been invoked but hasn't
//! returned is *open*. An invocation only assigns the operation a *slot*, which is its position in
//! the bit sets of each search state. At a return, every search state that hasn't linearized the
//! returning operation is expanded with sequences of open operations that end with it. Search
//! states that can't be expanded are dropped.
//!
//! The invariant is that, if the whole history has a linearization, some search state in the
//! frontier can be extended to one, and that every search state corresponds to a valid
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
//! With `k` open operations and `s` distinct values, the frontier is bounded by a function that is
//! exponential in `k` and linear in `s`, and for fixed `k` and `s` the running time is linear in
//! the length of the history. The following rules keep the frontier small in practice. Each
//! discards a search state only if a remaining one is at least as good.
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
//!   interchangeable, so they move to a *pool*, and each search state just counts how many it has
//!   used.
//! * If every search state has several unused operations with the same action, further ones are
//!   *deferred* without a slot. If an expansion uses up all that have slots, deferred ones are
//!   promoted and the expansion is repeated.
//!
//! If the slots still run out, the result is [`SearchResult::OutOfSlots`], never a wrong verdict.

mod search_state;

use super::limits::{Bounds, Progress, SearchResult};
use super::model::{Action, KeyModel, State, Step, UNOBSERVED};
use search_state::{Frontier, MAX_SLOTS, SearchState, Slots};

/// The amount of work between calls to the progress callback.
const REPORT_EVERY: u64 = 1 << 14;

/// The maximum number of invocations and returns between calls to the progress callback.
const REPORT_EVERY_ENDPOINTS: usize = 1024;

/// The slot number of the placeholder for a write in the pool, which has no slot.
const POOLED_SLOT: u32 = u32::MAX;

/// The slot number of the placeholder for a deferred operation, which has no slot.
const DEFERRED_SLOT: u32 = u32::MAX - 1;

/// The slot usage above which the search starts to free slots by dropping operations. It drops
/// compare-and-swaps with unknown outcomes that could only explain a failed comparison. Once it has
/// done so, the search can no longer prove a violation.
const SLOTS_TIGHT: u32 = 96;

/// The number of spare operations to keep in slots for each action. If every search state has this
/// many unused operations with some action, further operations with that action and an unknown
/// outcome are deferred instead of getting a slot.
const MIN_SPARE: u32 = 4;

/// A resumable frontier search over the operations on one key.
#[derive(Debug)]
pub(super) struct FrontierSearch<'a> {
    model: &'a KeyModel,
    frontier: Frontier,
    open: Vec<OpenOperation>,
    /// The operation in each slot. Entries for slots that aren't in `taken` are stale.
    slots: Vec<OpenOperation>,
    /// The slots that are in use.
    taken: Slots,
    /// The slots of reads and failed comparisons, which don't change the state.
    pure: Slots,
    /// The slots of writes and appends, whose effects a later write can erase.
    erasable: Slots,
    /// Operations with unknown outcomes that have been invoked but have no slot yet.
    deferred: Vec<Deferred>,
    /// The number of writes that have an unknown outcome and whose values are never observed. They
    /// are interchangeable, so they are counted instead of occupying slots. See
    /// [`SearchState::pool_used`].
    pool: u32,
    /// Whether an operation with an unknown outcome has received a slot since the last call to
    /// `simplify`.
    has_new_optional: bool,
    upcoming: Upcoming,
    /// The position of the invocation or return that is being processed.
    now: u32,
    /// Whether every failed comparison ([`Action::Mismatch`]) has returned. From then on, the
    /// [`UNOBSERVED`] state can't help explain any response.
    no_mismatch_left: bool,
    /// Whether potentially useful operations were dropped to free slots. If so, an empty frontier
    /// doesn't prove a violation.
    is_incomplete: bool,
    /// The position of the next invocation or return to process.
    next: usize,
    /// The quota spent since the current call to [`FrontierSearch::run`] began.
    cost: u64,
}

impl<'a> FrontierSearch<'a> {
    pub(super) fn new(model: &'a KeyModel) -> Self {
        let mut frontier = Frontier::default();
        let start = SearchState { state: model.initial, done: 0, either: 0, pool_used: 0 };
        frontier.add(start, 0, false);
        FrontierSearch {
            model,
            frontier,
            open: Vec::new(),
            slots: Vec::new(),
            taken: 0,
            pure: 0,
            erasable: 0,
            deferred: Vec::new(),
            pool: 0,
            has_new_optional: false,
            upcoming: Upcoming::new(model),
            now: 0,
            no_mismatch_left: false,
            is_incomplete: false,
            next: 0,
            cost: 0,
        }
    }

    /// Returns the work done by the most recent call to [`FrontierSearch::run`].
    pub(super) fn cost(&self) -> u64 {
        self.cost
    }

    /// Returns the number of invocations and returns processed so far.
    pub(super) fn processed_count(&self) -> usize {
        self.next
    }

    /// Returns the memory that the frontier occupies while the search is paused, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.frontier.bytes()
    }

    /// Resumes the search. Returns `None` if it uses up the work allowed by `bounds` before
    /// reaching a result. The next call then reprocesses the event that was interrupted.
    pub(super) fn run(
        &mut self,
        bounds: Bounds,
        progress: &mut Progress<'_>,
    ) -> Option<SearchResult> {
        let endpoints = self.model.endpoints.len();
        let mut reported = 0;
        self.cost = 0;

        while self.next < endpoints {
            let endpoint = self.model.endpoints[self.next];
            if self.model.steps[endpoint.step as usize].unobservable {
                self.next += 1;
                continue;
            }

            self.now = self.next as u32;
            let explained = if endpoint.returns {
                let done = self.next as u64;
                self.process_return(endpoint.step, bounds, &mut || progress(done, endpoints as u64))
            } else if self.invoke(endpoint.step) {
                Ok(())
            } else {
                Err(SearchResult::OutOfSlots)
            };
            match explained {
                Ok(()) => {}
                Err(SearchResult::OutOfStates) => return None,
                Err(result) => return Some(result),
            }
            if self.frontier.list.is_empty() {
                return Some(if self.is_incomplete {
                    SearchResult::OutOfSlots
                } else {
                    SearchResult::No
                });
            }

            self.next += 1;
            if self.next.is_multiple_of(REPORT_EVERY_ENDPOINTS)
                || self.cost - reported > REPORT_EVERY
            {
                reported = self.cost;
                if !progress(self.next as u64, endpoints as u64) {
                    return Some(SearchResult::Cancelled);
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
        if self.model.relevant_until[state as usize] < self.now { UNOBSERVED } else { state }
    }

    /// Returns the state after `action`, or `None` if `state` violates its precondition.
    fn apply(&self, action: Action, state: State) -> Option<State> {
        let after = self.model.apply(action, state)?;
        // A pure action must return `state` itself, because `settle` compares the two.
        Some(if action.is_pure() { after } else { self.canonical(after) })
    }

    /// Linearizes the in-flight operation `open` if doing so leaves the key's value unchanged.
    ///
    /// A read or failed comparison is marked as done. Any other operation is marked as "either"
    /// (done or not done), because the search may have to linearize it later instead.
    fn settle(&self, search_state: &mut SearchState, open: OpenOperation) {
        if (search_state.done | search_state.either) & open.bit() != 0 {
            return;
        }
        if self.apply(open.action, search_state.state) == Some(search_state.state) {
            match open.action {
                Action::Read(_) | Action::Mismatch(_) => search_state.done |= open.bit(),
                _ => search_state.either |= open.bit(),
            }
        }
    }

    /// Processes an invocation. Returns `false` if the operation needs a tracking slot and none is
    /// free.
    fn invoke(&mut self, step: u32) -> bool {
        self.try_defer(step) || self.open(step)
    }

    /// Assigns a slot to an operation and adds it to every search state. Returns `false` if no slot
    /// is free.
    fn open(&mut self, step: u32) -> bool {
        let Step { action, deadline, .. } = self.model.steps[step as usize];
        self.upcoming.invoked(self.model.steps[step as usize]);

        let slot = (!self.taken).trailing_zeros();
        if slot >= MAX_SLOTS {
            return false;
        }
        let open = OpenOperation { slot, step, action, deadline };

        self.taken |= open.bit();
        match action {
            Action::Read(_) | Action::Mismatch(_) => self.pure |= open.bit(),
            Action::Write(_) | Action::Append(_) => self.erasable |= open.bit(),
            Action::Swap(..) => {}
        }
        self.has_new_optional |= open.is_optional();

        self.open.push(open);
        if self.slots.len() <= slot as usize {
            self.slots.resize(slot as usize + 1, open);
        }
        self.slots[slot as usize] = open;

        // An optional operation is "either" from the start, because it doesn't have to take effect.
        let mut list = std::mem::take(&mut self.frontier.list);
        for search_state in &mut list {
            if open.is_optional() {
                search_state.either |= open.bit();
            } else {
                self.settle(search_state, open);
            }
        }
        self.frontier.list = list;
        true
    }

    /// Processes a return, replacing the frontier with the search states in which the operation has
    /// been linearized.
    ///
    /// # Errors
    ///
    /// Returns the limit that interrupted the expansion. The operation then remains open, and the
    /// call can be repeated.
    fn process_return(
        &mut self,
        step: u32,
        bounds: Bounds,
        progress: &mut dyn FnMut() -> bool,
    ) -> Result<(), SearchResult> {
        self.simplify();
        if !self.replenish_deferred() {
            return Err(SearchResult::OutOfSlots);
        }

        let pos = self
            .open
            .iter()
            .position(|open| open.step == step)
            .expect("an operation is invoked before it returns");
        let returning = self.open[pos];
        let next = loop {
            let mut next = Frontier::default();
            let mut exhausted = vec![false; self.deferred.len()];
            let work = self.split_frontier(returning, &mut next);
            let expansion = if work.list.is_empty() {
                Ok(())
            } else {
                let left = Bounds { cost: bounds.cost.saturating_sub(self.cost), ..bounds };
                self.expand(work, &mut next, returning, left, &mut exhausted, progress)
            };
            self.cost += next.cost;
            expansion?;

            if !exhausted.contains(&true) {
                break next;
            }
            // Some search state ran out of optional operations. Promote deferred ones and retry.
            if !self.promote_deferred(&exhausted) {
                return Err(SearchResult::OutOfSlots);
            }
        };

        self.open.remove(pos);
        self.free(returning.bit());
        self.frontier = next;
        Ok(())
    }

    /// Adds the search states that have already linearized `returning` to `next`, and returns those
    /// that still need to. A search state that marks `returning` as "either" (done or not done) can
    /// end up in both sets.
    fn split_frontier(&self, returning: OpenOperation, next: &mut Frontier) -> Frontier {
        let bit = returning.bit();
        let mut work = Frontier::default();
        for &search_state in &self.frontier.list {
            if search_state.done & bit != 0 {
                self.keep(next, search_state, bit);
            } else if search_state.either & bit != 0 {
                let overwritten =
                    SearchState { either: search_state.either & !bit, ..search_state };
                if !self.hides_needed_state(&overwritten, returning) {
                    self.keep(next, overwritten, bit);
                }
                if self.may_be_observed(returning.action) {
                    work.add(search_state, self.pure, self.no_mismatch_left);
                }
            } else {
                work.add(search_state, self.pure, self.no_mismatch_left);
            }
        }
        work
    }

    fn free(&mut self, slots: Slots) {
        self.taken &= !slots;
        self.pure &= !slots;
        self.erasable &= !slots;
    }

    /// Adds a search state to `next`, after clearing `bit`, the slot of the operation that has just
    /// returned.
    fn keep(&self, next: &mut Frontier, mut search_state: SearchState, bit: Slots) {
        search_state.done &= !bit;
        search_state.either &= !bit;
        next.add(search_state, self.pure & !bit, self.no_mismatch_left);
    }
}

impl FrontierSearch<'_> {
    /// Expands each search state in `work` by linearizing in-flight operations until `returning` is
    /// linearized, and adds the results to `next`.
    ///
    /// Sets `exhausted[i]` if some search state has used up all tracked operations that have the
    /// same action as `self.deferred[i]`.
    ///
    /// # Errors
    ///
    /// Returns the limit that interrupted the expansion.
    fn expand(
        &self,
        mut work: Frontier,
        next: &mut Frontier,
        returning: OpenOperation,
        bounds: Bounds,
        exhausted: &mut [bool],
        progress: &mut dyn FnMut() -> bool,
    ) -> Result<(), SearchResult> {
        let mut reported = 0;
        let mut reached = work.clone();
        let groups = self.groups();
        let dependents = self.dependents();
        let bound = self.held_until(returning);
        let spare = self.slots_of_deferred_actions();
        let pooled = OpenOperation::placeholder(POOLED_SLOT, Action::Write(UNOBSERVED));

        while let Some(from) = work.list.pop() {
            for (exhausted, slots) in exhausted.iter_mut().zip(&spare) {
                *exhausted |= slots & !from.done == 0;
            }

            // The operations in a group are interchangeable, except that those in `either` need not
            // be linearized. Try the earliest deadline among those, and among the others.
            let in_slots = groups.iter().flat_map(|&group| {
                let left = group & !from.done;
                [left & from.either, left & !from.either]
            });
            let from_pool = (from.pool_used < self.pool).then_some(pooled);
            for open in in_slots.filter_map(|slots| self.earliest(slots)).chain(from_pool) {
                let Some(state) = self.apply(open.action, from.state) else { continue };
                if open.slot != returning.slot
                    && !self.is_worth_trying(&from, open, returning, state, bound, &dependents)
                {
                    continue;
                }
                let Some(to) = self.successor(&from, open, state) else { continue };
                if to.done & returning.bit() != 0 {
                    self.keep(next, to, returning.bit());
                } else if reached.add(to, self.pure, self.no_mismatch_left) {
                    work.list.push(to);
                }
            }

            let cost = reached.cost + next.cost;
            if cost > bounds.cost {
                next.cost = cost;
                return Err(SearchResult::OutOfStates);
            }
            if cost - reported > REPORT_EVERY {
                reported = cost;
                if !progress() {
                    return Err(SearchResult::Cancelled);
                }
                if reached.bytes() + work.bytes() + next.bytes() > bounds.bytes {
                    return Err(SearchResult::OutOfMemory);
                }
            }
        }
        next.cost += reached.cost;
        Ok(())
    }

    /// Returns the operations whose effect or response depends on the state, each with its slot
    /// bit.
    ///
    /// The list also includes one representative of each deferred action. Without these, the
    /// expansion would never reach a search state that needs a deferred operation, so that
    /// operation would never get a slot.
    fn dependents(&self) -> Vec<(Slots, OpenOperation)> {
        let open = self.open.iter().map(|open| (open.bit(), *open));
        let actions = self.deferred.iter().map(|deferred| deferred.action);
        let deferred = actions.map(|action| (0, OpenOperation::placeholder(DEFERRED_SLOT, action)));
        let depends = |open: &OpenOperation| !matches!(open.action, Action::Write(_));
        open.chain(deferred).filter(|(_, open)| depends(open)).collect()
    }

    /// Groups the state-changing in-flight operations by their canonical action. The groups are
    /// ordered by their earliest return.
    fn groups(&self) -> Vec<Slots> {
        let mut order: Vec<OpenOperation> =
            self.open.iter().filter(|open| !open.action.is_pure()).copied().collect();
        order.sort_unstable_by_key(|open| (open.deadline, open.slot));
        self.group_by_action(order.into_iter())
    }

    /// Returns the slots of the `operations` that have each canonical action, in order of first
    /// appearance.
    fn group_by_action(&self, operations: impl Iterator<Item = OpenOperation>) -> Vec<Slots> {
        let mut groups: Vec<(Action, Slots)> = Vec::new();
        for open in operations {
            let action = self.canonical_action(open);
            match groups.iter_mut().find(|(same, _)| *same == action) {
                Some((_, slots)) => *slots |= open.bit(),
                None => groups.push((action, open.bit())),
            }
        }
        groups.into_iter().map(|(_, slots)| slots).collect()
    }

    /// Returns the operation in `slots` that has the earliest deadline.
    fn earliest(&self, slots: Slots) -> Option<OpenOperation> {
        let opens = each_slot(slots).map(|slot| self.slots[slot as usize]);
        opens.min_by_key(|open| (open.deadline, open.slot))
    }

    /// Canonicalizes the state that an operation writes. Operations with equal canonical actions
    /// are interchangeable for the rest of the search.
    fn canonical_action(&self, open: OpenOperation) -> Action {
        match open.action {
            Action::Write(to) => Action::Write(self.canonical(to)),
            Action::Swap(from, to) if open.is_optional() => Action::Swap(from, self.canonical(to)),
            other => other,
        }
    }

    /// Returns `true` if the search should try to linearize `open` before `returning`. `state` is
    /// the state that `open` produces, and `bound` comes from [`Self::held_until`].
    ///
    /// The order is always tried in two cases: `returning` is an append, whose result depends on
    /// everything before it; or `open` is a completed swap, whose expected state may never come
    /// back. Otherwise, some operation in `dependents` must be able to use `state`.
    ///
    /// Even then, a write that only reads and failed comparisons depend on is postponed if it could
    /// equally well follow `returning`. That is the case if neither the write nor its dependents
    /// return while the value of `returning` is still needed.
    fn is_worth_trying(
        &self,
        from: &SearchState,
        open: OpenOperation,
        returning: OpenOperation,
        state: State,
        bound: (u32, u32),
        dependents: &[(Slots, OpenOperation)],
    ) -> bool {
        if matches!(returning.action, Action::Append(_)) {
            return true;
        }
        if matches!(open.action, Action::Swap(..)) && !open.is_optional() {
            return true;
        }

        let mut depends = false;
        let mut deadline = open.deadline;
        let mut can_wait = matches!(open.action, Action::Write(_));
        for (bit, other) in dependents {
            if other.slot == open.slot || from.done & bit != 0 {
                continue;
            }
            match other.action {
                Action::Read(seen) if seen == state => {
                    depends = true;
                    deadline = deadline.min(other.deadline);
                }
                Action::Mismatch(value) if value != state => {
                    depends = true;
                    deadline = deadline.min(other.deadline);
                }
                Action::Swap(value, _) if value == state => {
                    depends = true;
                    can_wait = false;
                }
                Action::Append(suffix) => {
                    let mut results = self.model.appended[state as usize].iter();
                    if results.any(|(by, _)| *by == suffix) {
                        depends = true;
                        can_wait = false;
                    }
                }
                _ => {}
            }
        }

        let (held, next_overwrite) = bound;
        let alone = deadline > held && self.model.last_mismatch_call[state as usize] < deadline;
        depends && !(can_wait && (deadline > next_overwrite || alone))
    }

    /// Returns two bounds on how long the key may need to hold the state that follows `returning`.
    /// The first is the last invocation of an operation that may need that state. The second is the
    /// earliest return of a later write, which overwrites the state anyway.
    fn held_until(&self, returning: OpenOperation) -> (u32, u32) {
        let state = match returning.action {
            Action::Read(state) | Action::Write(state) | Action::Swap(_, state) => state,
            Action::Mismatch(_) | Action::Append(_) => return (u32::MAX, u32::MAX),
        };
        let held = self.model.held_until[self.canonical(state) as usize];
        (held.max(self.now), self.model.next_overwrite[self.now as usize])
    }

    /// Returns the search state after linearizing `open`. Returns `None` if `open` would overwrite
    /// a value that is still needed and can't be restored.
    fn successor(
        &self,
        from: &SearchState,
        open: OpenOperation,
        state: State,
    ) -> Option<SearchState> {
        let mut to = SearchState { state, ..*from };
        if open.slot == POOLED_SLOT {
            to.pool_used += 1;
        } else {
            to.done |= open.bit();
            to.either &= !open.bit();
        }

        // The other open writes and appends may have taken effect just before this write, unseen.
        if matches!(open.action, Action::Write(_)) {
            to.either |= self.erasable & !to.done;
        }
        self.settle_all(&mut to);

        if state != from.state && self.is_needed_but_unreachable(from.state, &to) {
            return None;
        }
        Some(to)
    }

    /// Calls [`Self::settle`] for every in-flight operation that this search state has yet to
    /// linearize (one that is marked neither done nor "either").
    fn settle_all(&self, search_state: &mut SearchState) {
        for slot in each_slot(self.taken & !(search_state.done | search_state.either)) {
            self.settle(search_state, self.slots[slot as usize]);
        }
    }

    /// Returns `true` if `action` writes an obsolete value or is a swap that expects one. A value
    /// is obsolete if no remaining operation depends on it.
    fn is_obsolete(&self, action: Action) -> bool {
        match action {
            Action::Write(to) => self.canonical(to) == UNOBSERVED,
            Action::Swap(from, to) => [from, to].iter().any(|&s| self.canonical(s) == UNOBSERVED),
            Action::Append(suffix) => self.model.suffix_relevant_until[suffix as usize] < self.now,
            Action::Read(_) | Action::Mismatch(_) => false,
        }
    }

    /// Returns whether a later response could depend on the result of `action`. If not, the action
    /// can be treated as already overwritten.
    fn may_be_observed(&self, action: Action) -> bool {
        !self.no_mismatch_left
            || match action {
                Action::Write(to) | Action::Swap(_, to) => self.canonical(to) != UNOBSERVED,
                _ => true,
            }
    }

    /// Returns whether treating the write `returning` as overwritten would lose a state that is
    /// still needed.
    fn hides_needed_state(&self, search_state: &SearchState, returning: OpenOperation) -> bool {
        let Action::Write(to) = returning.action else { return false };
        let mut without = *search_state;
        without.done |= returning.bit();
        search_state.state != to && self.is_needed_but_unreachable(to, &without)
    }

    /// Returns whether some operation still has to observe `state`, although no remaining operation
    /// can produce it.
    fn is_needed_but_unreachable(&self, state: State, search_state: &SearchState) -> bool {
        if state == UNOBSERVED {
            return false;
        }
        let made_by = &self.model.made_by[state as usize];
        if self.upcoming.can_produce(state, made_by) {
            return false;
        }

        let remaining = self.open.iter().filter(|open| search_state.done & open.bit() == 0);
        let mut is_needed = self.upcoming.observers[state as usize] > 0;
        for open in remaining {
            match open.action {
                Action::Read(seen) => is_needed |= seen == state,
                Action::Swap(from, to) => {
                    if to == state {
                        return false;
                    }
                    is_needed |= from == state && !open.is_optional();
                }
                Action::Write(to) if to == state => return false,
                Action::Append(suffix) if made_by.contains(&suffix) => return false,
                _ => {}
            }
        }
        is_needed
    }

    /// Shrinks the frontier. Frees the slots that operations with unknown outcomes no longer need,
    /// replaces irrelevant values with [`UNOBSERVED`], and merges search states that become equal
    /// as a result.
    fn simplify(&mut self) {
        self.no_mismatch_left = self.model.last_mismatch.is_none_or(|until| until < self.now);

        let is_stale = |c: &SearchState| self.canonical(c.state) != c.state;
        let is_stale = self.frontier.list.iter().any(is_stale);
        if self.has_new_optional || is_stale {
            self.break_symmetry();
        }

        let dead = if self.has_new_optional { self.impossible_swaps() } else { 0 };
        let (droppable, pooled) = self.droppable();
        let freed = dead | droppable | pooled;
        if freed == 0 && !is_stale && !self.has_new_optional {
            return;
        }

        self.has_new_optional = false;
        self.open.retain(|open| freed & open.bit() == 0);
        self.free(freed);
        self.pool += pooled.count_ones();

        // Adding the search states to an empty frontier removes those that are now dominated.
        let old = std::mem::take(&mut self.frontier);
        let mut new = Frontier::default();
        for search_state in &old.list {
            let mut to = SearchState {
                state: self.canonical(search_state.state),
                done: search_state.done & !freed,
                either: search_state.either & !freed,
                pool_used: search_state.pool_used + (search_state.done & pooled).count_ones(),
            };
            self.settle_all(&mut to);
            new.add(to, self.pure, self.no_mismatch_left);
        }
        self.cost += new.cost;
        self.frontier = new;
    }

    /// Normalizes which interchangeable operations each search state has used. For operations with
    /// unknown outcomes and the same action, only the number used matters, so each state is
    /// rewritten to use the lowest slots.
    fn break_symmetry(&mut self) {
        let optional = self.open.iter().copied().filter(|open| open.is_optional());
        let mut groups = self.group_by_action(optional);
        groups.retain(|slots| slots.count_ones() > 1);

        for search_state in &mut self.frontier.list {
            for &slots in &groups {
                let lowest = lowest(slots, (search_state.done & slots).count_ones());
                search_state.done = search_state.done & !slots | lowest;
                search_state.either = search_state.either & !slots | slots & !lowest;
            }
        }
    }

    /// Returns the slots of compare-and-swaps that have unknown outcomes and can never succeed. A
    /// swap can't succeed if no search state holds its expected value and no operation can produce
    /// that value.
    fn impossible_swaps(&self) -> Slots {
        let is_dead = |open: &&OpenOperation| {
            let Action::Swap(from, _) = open.action else { return false };
            let made_by = &self.model.made_by[from as usize];
            let makes = |other: &OpenOperation| match other.action {
                Action::Write(to) | Action::Swap(_, to) => to == from,
                Action::Append(suffix) => made_by.contains(&suffix),
                Action::Read(_) | Action::Mismatch(_) => false,
            };
            open.is_optional()
                && !self.upcoming.can_produce(from, made_by)
                && !self.open.iter().any(makes)
                && !self.frontier.list.iter().any(|c| c.state == from)
        };
        self.open.iter().filter(is_dead).fold(0, |dead, open| dead | open.bit())
    }

    /// Returns two sets of operations with unknown outcomes that no longer need a slot: those to
    /// drop, and those to move to the pool of interchangeable writes.
    fn droppable(&mut self) -> (Slots, Slots) {
        let all_done = self.frontier.list.iter().fold(Slots::MAX, |all, c| all & c.done);
        let is_tight = self.taken.count_ones() > SLOTS_TIGHT;

        let mut droppable = 0;
        let mut pooled = 0;
        for open in self.open.iter().filter(|open| open.is_optional()) {
            if all_done & open.bit() != 0 {
                droppable |= open.bit();
            } else if self.is_obsolete(open.action) {
                match open.action {
                    _ if self.no_mismatch_left => droppable |= open.bit(),
                    // The swap either can't apply or replaces one unobserved value with another.
                    Action::Swap(from, _) if self.canonical(from) == UNOBSERVED => {
                        droppable |= open.bit()
                    }
                    Action::Swap(..) if is_tight => {
                        droppable |= open.bit();
                        self.is_incomplete = true;
                    }
                    Action::Swap(..) => {}
                    _ => pooled |= open.bit(),
                }
            }
        }
        (droppable, pooled)
    }

    /// Defers a newly invoked operation with an unknown outcome if enough equivalent operations
    /// already have slots. Returns `true` if the operation was deferred and therefore needs no slot
    /// yet.
    fn try_defer(&mut self, step: u32) -> bool {
        let KeyModel { steps, .. } = self.model;
        let action = steps[step as usize].action;
        if steps[step as usize].deadline != u32::MAX || self.is_obsolete(action) {
            return false;
        }
        if self.min_unused_count(action) < MIN_SPARE {
            return false;
        }

        match self.deferred.iter_mut().find(|deferred| deferred.action == action) {
            Some(deferred) => deferred.steps.push(step),
            None => self.deferred.push(Deferred { action, steps: vec![step] }),
        }
        true
    }

    /// Assigns slots to deferred operations until every search state has [`MIN_SPARE`] unused
    /// operations per action. Returns `false` if the slots run out.
    fn replenish_deferred(&mut self) -> bool {
        for pos in 0..self.deferred.len() {
            let action = self.deferred[pos].action;
            if self.is_obsolete(action) {
                self.retire(pos);
            }
            while !self.deferred[pos].steps.is_empty() && self.min_unused_count(action) < MIN_SPARE
            {
                let step = self.deferred[pos].steps.pop().expect("the list is not empty");
                if !self.open(step) {
                    return false;
                }
            }
        }

        self.deferred.retain(|deferred| !deferred.steps.is_empty());
        true
    }

    /// Assigns slots to more deferred operations for each action marked in `exhausted`, roughly
    /// doubling the number that have slots. Returns `false` if the slots run out.
    fn promote_deferred(&mut self, exhausted: &[bool]) -> bool {
        for (pos, _) in exhausted.iter().enumerate().filter(|(_, exhausted)| **exhausted) {
            let more = self.slots_of(self.deferred[pos].action).count_ones().max(MIN_SPARE);
            for _ in 0..more {
                let Some(step) = self.deferred[pos].steps.pop() else { break };
                if !self.open(step) {
                    return false;
                }
            }
        }

        self.deferred.retain(|deferred| !deferred.steps.is_empty());
        true
    }

    /// Drops deferred operations whose result is no longer needed, or moves them to the pool of
    /// interchangeable writes. Swaps that could still explain a failed comparison stay deferred.
    fn retire(&mut self, pos: usize) {
        let action = self.deferred[pos].action;
        match action {
            Action::Swap(from, _)
                if !self.no_mismatch_left && self.canonical(from) != UNOBSERVED =>
            {
                return;
            }
            Action::Write(_) | Action::Append(_) if !self.no_mismatch_left => {
                self.pool += self.deferred[pos].steps.len() as u32;
            }
            _ => {}
        }

        for step in std::mem::take(&mut self.deferred[pos].steps) {
            self.upcoming.invoked(self.model.steps[step as usize]);
        }
    }

    /// Returns the smallest number of unused operations with this action and an unknown outcome
    /// that any search state has.
    fn min_unused_count(&self, action: Action) -> u32 {
        let slots = self.slots_of(action);
        let left = |search_state: &SearchState| (slots & !search_state.done).count_ones();
        self.frontier.list.iter().map(left).min().unwrap_or(0)
    }

    fn slots_of(&self, action: Action) -> Slots {
        let same = self.open.iter().filter(|open| open.is_optional() && open.action == action);
        same.fold(0, |slots, open| slots | open.bit())
    }

    /// Returns, for each deferred action, the slots of the in-flight operations that have that
    /// action and an unknown outcome.
    fn slots_of_deferred_actions(&self) -> Vec<Slots> {
        self.deferred.iter().map(|deferred| self.slots_of(deferred.action)).collect()
    }
}

/// Iterates over the slots in a set, in ascending order.
fn each_slot(mut slots: Slots) -> impl Iterator<Item = u32> {
    std::iter::from_fn(move || {
        let slot = slots.lowest_one()?;
        slots &= slots - 1;
        Some(slot)
    })
}

/// Returns the lowest `count` slots in `slots`.
fn lowest(slots: Slots, count: u32) -> Slots {
    each_slot(slots).take(count as usize).fold(0, |lowest, slot| lowest | 1 << slot)
}

/// A group of operations with unknown outcomes and the same action that have not been given slots
/// yet.
///
/// A deferred operation is treated as if it hadn't been invoked. This loses no linearizations as
/// long as every search state still has an equivalent operation available.
#[derive(Debug)]
struct Deferred {
    action: Action,
    steps: Vec<u32>,
}

/// An operation that has been invoked and hasn't returned yet.
#[derive(Clone, Copy, Debug)]
struct OpenOperation {
    /// The operation's bit position in [`Slots`].
    slot: u32,
    /// The operation's index in [`KeyModel::steps`].
    step: u32,
    action: Action,
    /// The position in the history at which the operation returns, and by which it must take
    /// effect. `u32::MAX` if it doesn't have to take effect at all.
    deadline: u32,
}

impl OpenOperation {
    /// Returns a placeholder for any of the pooled or deferred operations with this action.
    fn placeholder(slot: u32, action: Action) -> Self {
        OpenOperation { slot, step: u32::MAX, action, deadline: u32::MAX }
    }

    /// Returns the set that contains only this operation's slot.
    fn bit(self) -> Slots {
        1 << self.slot
    }

    fn is_optional(self) -> bool {
        self.deadline == u32::MAX
    }
}

/// Counts of the operations that the search is not tracking yet, grouped by the values that they
/// read and write.
#[derive(Debug)]
struct Upcoming {
    /// For each state, the number of completed operations that require it.
    observers: Vec<u32>,
    /// For each state, the number of writes and swaps that produce it.
    producers: Vec<u32>,
    /// For each suffix, the number of operations that append it.
    appends: Vec<u32>,
}

impl Upcoming {
    /// Counts all observable operations of `model`.
    fn new(model: &KeyModel) -> Upcoming {
        let states = model.relevant_until.len();
        let mut upcoming = Upcoming {
            observers: vec![0; states],
            producers: vec![0; states],
            appends: vec![0; model.suffix_relevant_until.len()],
        };
        for step in model.steps.iter().filter(|step| !step.unobservable) {
            upcoming.count(*step, 1);
        }
        upcoming
    }

    fn count(&mut self, step: Step, change: u32) {
        let add = |count: &mut u32| *count = count.wrapping_add(change);
        match step.action {
            Action::Read(state) => add(&mut self.observers[state as usize]),
            Action::Mismatch(_) => {}
            Action::Write(state) => add(&mut self.producers[state as usize]),
            Action::Swap(from, to) => {
                if step.deadline != u32::MAX {
                    add(&mut self.observers[from as usize]);
                }
                add(&mut self.producers[to as usize]);
            }
            Action::Append(suffix) => add(&mut self.appends[suffix as usize]),
        }
    }

    /// Removes `step` from the counts. Adding `u32::MAX` with wraparound subtracts one.
    fn invoked(&mut self, step: Step) {
        self.count(step, u32::MAX);
    }

    /// Returns whether an upcoming operation can produce `state`, either directly or by appending
    /// one of the suffixes in `made_by`.
    fn can_produce(&self, state: State, made_by: &[u32]) -> bool {
        self.producers[state as usize] > 0
            || made_by.iter().any(|&suffix| self.appends[suffix as usize] > 0)
    }
}
