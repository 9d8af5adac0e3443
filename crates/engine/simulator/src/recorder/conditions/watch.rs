//! A watch counts the matches of one trigger for all the actions that wait for it.
//!
//! An action doesn't count for itself. Once its time has come, it notes the watch's count at which
//! it is due, and joins a queue that is ordered by that count. For example, if the watch has had 7
//! matches when an action with `nth = 2` joins, that action is due at 9. A match then costs a look at
//! the head of the queue.

use std::collections::{BTreeMap, BTreeSet};

use squall_scenario::{Trigger, TriggerCondition};
use squall_system::Nanos;
use squall_trace::query::{Candidate, KindPrefilter};
use squall_trace::{CoveragePoint, EventKind, Query};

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

/// The parts of a condition that must be equal for two actions to share a watch.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WatchKey {
    trigger: TriggerKey,
    /// A cooldown only holds back the actions with an identical condition, so it comes with the
    /// other options: `nth`, `after` and `times`.
    cooldown: Option<(Nanos, u32, Nanos, u32)>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TriggerKey {
    Event(String),
    Coverage(CoveragePoint),
    Call(String),
}

impl WatchKey {
    pub(super) fn of(when: &TriggerCondition) -> Self {
        let trigger = match &when.trigger {
            Trigger::Event(query) => TriggerKey::Event(query.as_str().to_owned()),
            Trigger::Coverage(point) => TriggerKey::Coverage(*point),
            Trigger::Call(method) => TriggerKey::Call(method.clone()),
        };
        let cooldown = (when.cooldown, when.nth, when.after, when.times);
        WatchKey { trigger, cooldown: (when.cooldown > 0).then_some(cooldown) }
    }
}

/// The actions that wait for one trigger.
#[derive(Debug)]
pub(super) struct Watch {
    /// The condition of the first action.
    when: TriggerCondition,
    /// A cheap test that rules out most events before the full filter is evaluated.
    prefilter: KindPrefilter,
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
    /// Creates a watch for the conditions that have the same [`WatchKey`] as `when`.
    pub(super) fn new(when: &TriggerCondition) -> Self {
        let mut prefilter = KindPrefilter::default();
        if let Trigger::Event(query) = &when.trigger {
            prefilter.add_query(query);
        }

        Watch {
            when: when.clone(),
            prefilter,
            count: 0,
            count_at_cooldown: 0,
            cooldown_end: 0,
            idle_until: Nanos::MAX,
            waiters: BTreeMap::new(),
            early: BTreeSet::new(),
            counting: BTreeSet::new(),
        }
    }

    /// Returns the time before which no match can count for any action.
    pub(super) fn idle_until(&self) -> Nanos {
        self.idle_until
    }

    /// Returns the filter, if the trigger is an event.
    pub(super) fn query(&self) -> Option<&Query> {
        match &self.when.trigger {
            Trigger::Event(query) => Some(query),
            Trigger::Coverage(_) | Trigger::Call(_) => None,
        }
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

    /// Counts an event, and moves the actions that it triggers to `fired`. `new_hits` returns how often
    /// the event has hit a coverage point. The watch must not be idle.
    #[inline]
    pub(super) fn observe(
        &mut self,
        candidate: &Candidate<'_>,
        new_hits: impl Fn(CoveragePoint) -> u32,
        fired: &mut Vec<(Order, Triggered)>,
    ) {
        let event = candidate.event();
        let matches = match (&self.when.trigger, &event.kind) {
            (Trigger::Coverage(point), _) => new_hits(*point),
            (Trigger::Event(query), kind) => {
                u32::from(self.prefilter.may_match(kind) && query.accepts(candidate))
            }
            (call, EventKind::StorageCall { method, .. }) => u32::from(call.matches_call(method)),
            (Trigger::Call(_), _) => 0,
        };

        if matches > 0 {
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
