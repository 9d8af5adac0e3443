use super::super::frontier::{Configuration, Frontier, Slots};
use super::super::model::{Action, JUNK};
use super::super::open::OpenOperation;
use super::Search;

/// When more slots than this are taken, optional swaps that could only explain a mismatch are
/// dropped, at the cost of completeness.
const SLOTS_TIGHT: u32 = 96;

impl Search<'_> {
    /// Frees the slots of optional operations that no longer need one, canonicalizes obsolete
    /// states, and merges the configurations that become equal as a result.
    pub(super) fn forget(&mut self) {
        self.junk_is_worst = self.model.differ_until.is_none_or(|until| until < self.now);
        let is_stale = |c: &Configuration| self.canonical(c.state) != c.state;
        let is_stale = self.frontier.list().iter().any(is_stale);
        let mut dead: Slots = 0;
        if self.is_mixed || is_stale {
            self.order_equals();
        }
        if self.is_mixed {
            dead = self.dead();
        }
        let (useless, pooled) = self.useless();
        let freed = dead | useless | pooled;
        if freed == 0 && !is_stale && !self.is_mixed {
            return;
        }
        self.is_mixed = false;
        self.open.retain(|open| freed & open.bit() == 0);
        self.free(freed);
        self.pool += pooled.count_ones();
        let old = std::mem::take(&mut self.frontier);
        let mut new = Frontier::default();
        for configuration in old.list() {
            let mut to = Configuration {
                state: self.canonical(configuration.state),
                done: configuration.done & !freed,
                either: configuration.either & !freed,
                spent: configuration.spent + (configuration.done & pooled).count_ones(),
            };
            self.settle_all(&mut to);
            new.add(to, self.pure, self.junk_is_worst);
        }
        self.cost += new.cost;
        self.frontier = new;
    }

    /// Breaks the symmetry between optional operations with the same action. Only the number used
    /// matters, so each configuration is rewritten to have used the lowest slots.
    fn order_equals(&mut self) {
        let mut groups: Vec<(Action, Slots)> = Vec::new();
        for open in self.open.iter().filter(|open| open.is_optional()) {
            let action = self.canonical_action(*open);
            match groups.iter_mut().find(|(same, _)| *same == action) {
                Some((_, slots)) => *slots |= open.bit(),
                None => groups.push((action, open.bit())),
            }
        }
        groups.retain(|(_, slots)| slots.count_ones() > 1);
        for configuration in self.frontier.list_mut() {
            for &(_, slots) in &groups {
                let lowest = lowest(slots, (configuration.done & slots).count_ones());
                configuration.done = configuration.done & !slots | lowest;
                configuration.either = configuration.either & !slots | slots & !lowest;
            }
        }
    }

    /// Returns the optional swaps whose expected state no configuration holds and no operation can
    /// produce.
    fn dead(&self) -> Slots {
        let is_dead = |open: &&OpenOperation| {
            let Action::Swap(from, _) = open.action else { return false };
            let made_by = &self.model.made_by[from as usize];
            let makes = |other: &OpenOperation| match other.action {
                Action::Write(to) | Action::Swap(_, to) => to == from,
                Action::Append(suffix) => made_by.contains(&suffix),
                Action::Read(_) | Action::Differ(_) => false,
            };
            open.is_optional()
                && !self.future.will_be_made(from, made_by)
                && !self.open.iter().any(makes)
                && !self.frontier.list().iter().any(|c| c.state == from)
        };
        self.open.iter().filter(is_dead).fold(0, |dead, open| dead | open.bit())
    }

    /// Returns two sets of optional operations that no longer need a slot: those to drop, and those
    /// to move to the pool.
    fn useless(&mut self) -> (Slots, Slots) {
        let all_done = self.frontier.list().iter().fold(Slots::MAX, |all, c| all & c.done);
        let is_tight = self.taken.count_ones() > SLOTS_TIGHT;
        let (mut useless, mut pooled) = (0, 0);
        for open in self.open.iter().filter(|open| open.is_optional()) {
            if all_done & open.bit() != 0 {
                useless |= open.bit();
            } else if self.is_unnoticed(open.action) {
                match open.action {
                    _ if self.junk_is_worst => useless |= open.bit(),
                    // The swap either can't apply or replaces one unobserved value with another.
                    Action::Swap(from, _) if self.canonical(from) == JUNK => useless |= open.bit(),
                    Action::Swap(..) if is_tight => {
                        useless |= open.bit();
                        self.gave_up = true;
                    }
                    Action::Swap(..) => {}
                    _ => pooled |= open.bit(),
                }
            }
        }
        (useless, pooled)
    }

    /// Returns a placeholder that represents any write from the pool.
    pub(super) fn pooled() -> OpenOperation {
        OpenOperation {
            slot: u32::MAX,
            step: u32::MAX,
            action: Action::Write(JUNK),
            deadline: u32::MAX,
        }
    }
}

/// Returns the lowest `count` slots in `slots`.
fn lowest(slots: Slots, count: u32) -> Slots {
    let mut rest = slots;
    for _ in 0..count {
        rest &= rest - 1;
    }
    slots & !rest
}
