use super::super::frontier::{Configuration, Frontier, Slots};
use super::super::model::{Action, State};
use super::super::open::OpenOperation;
use super::{Bounds, REPORT_EVERY, Search, SearchResult};

impl Search<'_> {
    /// Expands the configurations in `work` with sequences of open operations until `returning` is
    /// linearized, and adds the results to `next`.
    ///
    /// Sets `exhausted[i]` if some configuration has used every slotted operation with the same
    /// action as `self.deferred[i]`.
    ///
    /// # Errors
    ///
    /// Returns the limit that interrupted the expansion.
    pub(super) fn lead_on(
        &self,
        mut work: Frontier,
        next: &mut Frontier,
        returning: OpenOperation,
        bounds: Bounds,
        missed: &mut [bool],
        watch: &mut dyn FnMut() -> bool,
    ) -> Result<(), SearchResult> {
        let mut reported = 0;
        let mut reached = work.clone();
        let groups = self.groups();
        let reacting = self.reacting();
        let bound = self.held_until(returning);
        let spare = self.slots_of_waiting();
        while let Some(from) = work.pop() {
            for (missed, slots) in missed.iter_mut().zip(&spare) {
                *missed |= slots & !from.done == 0;
            }
            let in_slots = groups.iter().flat_map(|&group| {
                let left = group & !from.done;
                [left & from.either, left & !from.either]
            });
            let from_pool = (from.spent < self.pool).then(Self::pooled);
            for open in in_slots.filter_map(|slots| self.earliest(slots)).chain(from_pool) {
                let Some(state) = self.apply(open.action, from.state) else { continue };
                if open.slot != returning.slot
                    && !self.is_worth(&from, open, returning, state, bound, &reacting)
                {
                    continue;
                }
                let Some(to) = self.after(&from, open, state) else { continue };
                if to.done & returning.bit() != 0 {
                    self.keep(next, to, returning.bit());
                } else if reached.add(to, self.pure, self.junk_is_worst) {
                    work.list_mut().push(to);
                }
            }
            let cost = reached.cost + next.cost;
            if cost > bounds.cost {
                next.cost = cost;
                return Err(SearchResult::Spent);
            }
            if cost - reported > REPORT_EVERY {
                reported = cost;
                if !watch() {
                    return Err(SearchResult::Stopped);
                }
                if reached.bytes() + work.bytes() + next.bytes() > bounds.bytes {
                    return Err(SearchResult::Full);
                }
            }
        }
        next.cost += reached.cost;
        Ok(())
    }

    /// Returns the operations whose effect or response depends on the state, each with its slot
    /// bit.
    ///
    /// The list includes one representative of each deferred action. Otherwise the expansion would
    /// never reach a configuration that needs a deferred operation, and would not promote it.
    fn reacting(&self) -> Vec<(Slots, OpenOperation)> {
        let open = self.open.iter().map(|open| (open.bit(), *open));
        let waiting = self.waiting().map(|action| {
            (0, OpenOperation { slot: u32::MAX - 1, step: u32::MAX, action, deadline: u32::MAX })
        });
        let reacts = |open: &OpenOperation| !matches!(open.action, Action::Write(_));
        open.chain(waiting).filter(|(_, open)| reacts(open)).collect()
    }

    /// Groups the open operations that change the state by canonical action. Groups are ordered by
    /// their earliest deadline.
    fn groups(&self) -> Vec<Slots> {
        let mut order: Vec<OpenOperation> =
            self.open.iter().filter(|open| !open.action.is_pure()).copied().collect();
        order.sort_unstable_by_key(|open| (open.deadline, open.slot));
        let mut groups: Vec<(Action, Slots)> = Vec::new();
        for open in order {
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
        let opens = SlotIter(slots).map(|slot| self.slots[slot as usize]);
        opens.min_by_key(|open| (open.deadline, open.slot))
    }

    /// Canonicalizes the state that an operation writes. Operations with equal canonical actions
    /// are interchangeable for the rest of the search.
    pub(super) fn canonical_action(&self, open: OpenOperation) -> Action {
        match open.action {
            Action::Write(to) => Action::Write(self.canonical(to)),
            Action::Swap(from, to) if open.is_optional() => Action::Swap(from, self.canonical(to)),
            other => other,
        }
    }

    /// Returns whether to try linearizing `open`, which produces `state`, before `returning`.
    ///
    /// This is always tried if `returning` is an append, whose result depends on everything before
    /// it, or if `open` is a completed swap, whose expected state may never come back. Otherwise,
    /// some operation in `dependents` must be able to use `state`.
    ///
    /// Even then, a write that only reads and mismatches depend on is postponed if it can just as
    /// well follow `returning`. That is the case if neither the write nor its dependents return
    /// before the value of `returning` has become dispensable. `bound` comes from
    /// [`Self::held_until`].
    fn is_worth(
        &self,
        from: &Configuration,
        open: OpenOperation,
        returning: OpenOperation,
        state: State,
        bound: (u32, u32),
        reacting: &[(Slots, OpenOperation)],
    ) -> bool {
        if matches!(returning.action, Action::Append(_)) {
            return true;
        }
        if matches!(open.action, Action::Swap(..)) && !open.is_optional() {
            return true;
        }
        let mut reacts = false;
        let mut deadline = open.deadline;
        let mut can_wait = matches!(open.action, Action::Write(_));
        for (bit, other) in reacting {
            if other.slot == open.slot || from.done & bit != 0 {
                continue;
            }
            match other.action {
                Action::Read(seen) if seen == state => {
                    reacts = true;
                    deadline = deadline.min(other.deadline);
                }
                Action::Differ(value) if value != state => {
                    reacts = true;
                    deadline = deadline.min(other.deadline);
                }
                Action::Swap(value, _) if value == state => {
                    reacts = true;
                    can_wait = false;
                }
                Action::Append(suffix) => {
                    let mut results = self.model.appended[state as usize].iter();
                    if results.any(|(by, _)| *by == suffix) {
                        reacts = true;
                        can_wait = false;
                    }
                }
                _ => {}
            }
        }
        let (held, overwritten) = bound;
        let alone = deadline > held && self.model.absent_at[state as usize] < deadline;
        reacts && !(can_wait && (deadline > overwritten || alone))
    }

    /// Returns two bounds on how long the state after `returning` may have to stay current: the
    /// last invocation of an operation that may need it, and the earliest return of a later write,
    /// which overwrites it anyway.
    fn held_until(&self, returning: OpenOperation) -> (u32, u32) {
        let state = match returning.action {
            Action::Read(state) | Action::Write(state) | Action::Swap(_, state) => state,
            Action::Differ(_) | Action::Append(_) => return (u32::MAX, u32::MAX),
        };
        let held = self.model.held_until[self.canonical(state) as usize];
        (held.max(self.now), self.model.overwritten[self.now as usize])
    }

    /// Returns the configuration after linearizing `open`, or `None` if that destroys a state that
    /// is still needed.
    fn after(
        &self,
        from: &Configuration,
        open: OpenOperation,
        state: State,
    ) -> Option<Configuration> {
        let mut to = Configuration { state, ..*from };
        if open.slot == u32::MAX {
            to.spent += 1;
        } else {
            to.done |= open.bit();
            to.either &= !open.bit();
        }
        if matches!(open.action, Action::Write(_)) {
            to.either |= self.hidden & !to.done;
        }
        self.settle_all(&mut to);
        let leaves = state != from.state;
        (!leaves || !self.is_missed(from.state, &to)).then_some(to)
    }

    /// Calls [`Self::settle`] for every open operation that is neither done nor "either".
    pub(super) fn settle_all(&self, configuration: &mut Configuration) {
        for slot in SlotIter(self.taken & !(configuration.done | configuration.either)) {
            self.settle(configuration, self.slots[slot as usize]);
        }
    }
}

/// Iterates over the slots in a set, in ascending order.
struct SlotIter(Slots);

impl Iterator for SlotIter {
    type Item = u32;

    fn next(&mut self) -> Option<u32> {
        let slot = self.0.trailing_zeros();
        (self.0 != 0).then(|| {
            self.0 &= self.0 - 1;
            slot
        })
    }
}
