//! A watch counts the matches of one trigger for all the actions that wait for it.
//!
//! An action doesn't count for itself. Once its time has come, it notes the watch's count at which
//! it is due, and joins a queue that is ordered by that count. For example, if the watch has had 7
//! matches when an action with `nth = 2` joins, that action is due at 9. A match then costs a look at
//! the head of the queue.

use std::collections::{BTreeMap, BTreeSet};

use squall_checker::CoverageTracker;
use squall_scenario::{Trigger, TriggerCondition};
use squall_system::Nanos;
use squall_trace::EventKind;
use squall_trace::query::{Candidate, KindPrefilter};

use super::{Action, Triggered};

/// An action's position among all that the run has registered.
type Order = u32;

/// An action that is waiting for its trigger.
#[derive(Clone, Copy, Debug)]
struct Waiter {
    order: Order,
    nth: u32,
    after: Nanos,
    /// The time from which matches count.
    from: Nanos,
    /// The watch's count at which the action is due, once its matches count.
    due: Option<u64>,
}

/// The actions that wait for one trigger.
#[derive(Debug)]
pub(super) struct Watch {
    /// The condition of the first action.
    when: TriggerCondition,
    /// A cheap test that rules out most events before the full filter is evaluated.
    prefilter: KindPrefilter,
    /// For a coverage point, its number of hits at the latest event.
    hits: u32,
    /// The number of matches so far.
    count: u64,
    /// The count at the start of the latest cooldown. No earlier match counts for any action.
    count_at_cooldown: u64,
    /// The end of the latest cooldown.
    cooldown_end: Nanos,
    /// The time before which no match can count for any action.
    idle_until: Nanos,
    waiters: BTreeMap<Action, Waiter>,
    /// The waiters whose time had not come at the latest match, by that time.
    early: BTreeSet<(Nanos, Order, Action)>,
    /// The other waiters, by the count at which they are due.
    counting: BTreeSet<(u64, Order, Action)>,
}

impl Watch {
    /// Creates a watch that [serves](Self::serves) the condition `when`.
    pub(super) fn new(when: &TriggerCondition, coverage: &CoverageTracker) -> Self {
        let mut prefilter = KindPrefilter::default();
        let mut hits = 0;
        match &when.trigger {
            Trigger::Event(query) => prefilter.add_query(query),
            Trigger::Coverage(point) => hits = coverage.hit_count(*point),
            Trigger::Call(_) => {}
        }

        Watch {
            when: when.clone(),
            prefilter,
            hits,
            count: 0,
            count_at_cooldown: 0,
            cooldown_end: 0,
            idle_until: Nanos::MAX,
            waiters: BTreeMap::new(),
            early: BTreeSet::new(),
            counting: BTreeSet::new(),
        }
    }

    /// Returns whether an action with the condition `when` can wait here. A cooldown only holds back
    /// the actions with an identical condition, so those need a watch of their own.
    pub(super) fn serves(&self, when: &TriggerCondition) -> bool {
        if self.when.cooldown > 0 || when.cooldown > 0 {
            return self.when == *when;
        }
        self.when.trigger == when.trigger
    }

    /// Adds an action, for which the matches count from the time `from`.
    pub(super) fn add(
        &mut self,
        order: Order,
        action: Action,
        when: &TriggerCondition,
        from: Nanos,
    ) {
        let waiter = Waiter { order, nth: when.nth, after: when.after, from, due: None };
        self.waiters.insert(action, waiter);
        self.early.insert((from, order, action));
        self.update_idle_time();
    }

    /// Removes an action, and returns whether it was waiting here.
    pub(super) fn remove(&mut self, action: Action) -> bool {
        let Some(waiter) = self.waiters.remove(&action) else { return false };
        match waiter.due {
            Some(due) => self.counting.remove(&(due, waiter.order, action)),
            None => self.early.remove(&(waiter.from, waiter.order, action)),
        };
        self.update_idle_time();
        true
    }

    /// Returns each waiting action, with its order and the number of matches that have counted for it.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (Order, (Action, u32))> {
        self.waiters.iter().map(|(action, waiter)| {
            let joined = waiter.due.map_or(self.count, |due| due - u64::from(waiter.nth));
            let seen = self.count - joined.max(self.count_at_cooldown);
            (waiter.order, (*action, u32::try_from(seen).unwrap_or(u32::MAX)))
        })
    }

    /// Counts an event, and moves the actions that it triggers to `fired`.
    #[inline]
    pub(super) fn observe(
        &mut self,
        candidate: &Candidate<'_>,
        coverage: &CoverageTracker,
        fired: &mut Vec<(Order, Triggered)>,
    ) {
        let event = candidate.event();
        let is_idle = event.at < self.idle_until;
        let matches = match (&self.when.trigger, &event.kind) {
            (Trigger::Coverage(point), _) => {
                let before = std::mem::replace(&mut self.hits, coverage.hit_count(*point));
                self.hits - before
            }
            _ if is_idle => 0,
            (Trigger::Event(query), kind) => {
                u32::from(self.prefilter.may_match(kind) && query.accepts(candidate))
            }
            (call, EventKind::StorageCall { method, .. }) => u32::from(call.matches_call(method)),
            (Trigger::Call(_), _) => 0,
        };

        if matches > 0 && !is_idle {
            self.count_matches(matches, event.at, fired);
        }
    }

    fn count_matches(&mut self, matches: u32, now: Nanos, fired: &mut Vec<(Order, Triggered)>) {
        // These matches are the first to count for the actions whose time has come since the last.
        while let Some(&(from, order, action)) = self.early.first()
            && from <= now
        {
            self.early.pop_first();
            let waiter = self.waiters.get_mut(&action).expect("a queued action is waiting");
            let due = self.count + u64::from(waiter.nth);
            waiter.due = Some(due);
            self.counting.insert((due, order, action));
        }
        self.count += u64::from(matches);

        // A cooldown makes the remaining actions start over, so only one of them fires at a time.
        while let Some(&(due, order, action)) = self.counting.first() {
            let waiter = self.waiters[&action];
            if self.count < due.max(self.count_at_cooldown + u64::from(waiter.nth)) {
                break;
            }

            self.remove(action);
            fired.push((order, Triggered { action, after: waiter.after }));
            if self.when.cooldown > 0 {
                self.count_at_cooldown = self.count;
                self.cooldown_end = now.saturating_add(self.when.cooldown);
            }
        }
        self.update_idle_time();
    }

    fn update_idle_time(&mut self) {
        let first_due = match (self.counting.first(), self.early.first()) {
            (Some(_), _) => 0,
            (None, Some((from, ..))) => *from,
            (None, None) => Nanos::MAX,
        };
        self.idle_until = first_due.max(self.cooldown_end);
    }
}

#[cfg(test)]
mod tests {
    use squall_checker::InitialMembers;
    use squall_system::NodeSet;
    use squall_trace::{Event, Phase, Query};

    use super::*;

    /// Returns the fault that fires at each of the `times` at which the trigger matches. Each fault
    /// is given by its earliest time and its `nth`.
    fn fire(cooldown: Nanos, faults: &[(Nanos, u32)], times: &[Nanos]) -> Vec<Vec<u32>> {
        let members = InitialMembers { voters: NodeSet::first_n(3), learners: NodeSet::EMPTY };
        let coverage = CoverageTracker::new(members);
        let trigger = Trigger::Event(Query::default());
        let when = TriggerCondition { trigger, nth: 1, after: 0, times: 1, cooldown };
        let mut watch = Watch::new(&when, &coverage);
        for (number, &(from, nth)) in (1..).zip(faults) {
            let when = TriggerCondition { nth, ..when.clone() };
            watch.add(number, Action::StartFault(number), &when, from);
        }

        let observe = |&at: &Nanos| {
            let kind = EventKind::Phase { name: Phase::Finished };
            let event = Event { seq: 0, at, cause: Event::NO_CAUSE, kind };
            let mut fired = Vec::new();
            watch.observe(&Candidate::new(&event), &coverage, &mut fired);
            fired.into_iter().map(|(order, _)| order).collect()
        };
        times.iter().map(observe).collect()
    }

    #[test]
    fn each_action_counts_the_matches_from_its_own_time() {
        let fired = fire(0, &[(0, 3), (15, 1), (15, 2), (99, 1)], &[10, 20, 30, 40]);
        assert_eq!(fired, [vec![], vec![2], vec![1, 3], vec![]]);
    }

    #[test]
    fn cooldown_restarts_the_count_of_the_remaining_actions() {
        let fired = fire(15, &[(0, 2), (0, 2)], &[10, 20, 30, 40, 50]);
        assert_eq!(fired, [vec![], vec![1], vec![], vec![], vec![2]]);
    }
}
