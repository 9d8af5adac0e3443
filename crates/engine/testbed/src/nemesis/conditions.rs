//! Evaluation of the `when` conditions that trigger faults.

use std::collections::VecDeque;

use squall_checker::Situations;
use squall_scenario::{Trigger, When};
use squall_system::Nanos;
use squall_trace::query::Sieve;
use squall_trace::{Event, FaultId};

/// A fault that is waiting for its trigger.
#[derive(Debug)]
struct Waiting {
    fault: FaultId,
    when: When,
    /// Matches before this time are ignored.
    from: Nanos,
    /// The number of matches so far.
    seen: u32,
    /// The coverage point's hit count before `from`.
    before: u32,
}

/// A fault whose trigger has fired.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Met {
    pub(crate) fault: FaultId,
    /// The delay until the fault starts.
    pub(crate) after: Nanos,
}

/// The trigger state of all conditional faults.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    waiting: Vec<Waiting>,
    /// A prefilter for the event types that any of the filters can match.
    sieve: Sieve,
    /// The total number of coverage hits when the conditions were last evaluated.
    hits: Option<u64>,
    met: VecDeque<Met>,
    /// The sequence number of the event that triggered each fault.
    causes: Vec<(FaultId, u64)>,
}

impl Conditions {
    /// Registers a fault that waits for `when`, counting matches from time `from`.
    pub(crate) fn wait(&mut self, fault: FaultId, when: When, from: Nanos) {
        if let Trigger::Event(query) = &when.what {
            self.sieve.add(query);
        }
        self.hits = None;
        self.waiting.push(Waiting { fault, when, from, seen: 0, before: 0 });
    }

    /// Evaluates the conditions against an event. The coverage tracker must already have observed
    /// it.
    #[inline]
    pub(crate) fn observe(&mut self, event: &Event, situations: &Situations) {
        if !self.waiting.is_empty() && self.may_count(event, situations) {
            self.count(event, situations);
        }
    }

    /// Cheaply rules out the vast majority of events, which cannot affect any condition.
    #[inline]
    fn may_count(&self, event: &Event, situations: &Situations) -> bool {
        self.hits != Some(situations.total()) || self.sieve.passes(&event.kind)
    }

    fn count(&mut self, event: &Event, situations: &Situations) {
        let Conditions { waiting, met, causes, hits, .. } = self;
        *hits = Some(situations.total());
        // The conditions that this event has triggered and whose later repetitions must observe a
        // cooldown.
        let mut spaced: Vec<When> = Vec::new();
        waiting.retain_mut(|waiting| {
            let When { what, nth, after, every, .. } = &waiting.when;
            if spaced.contains(&waiting.when) {
                (waiting.from, waiting.seen) = (waiting.from.max(event.at + every), 0);
            }
            let counts = event.at >= waiting.from;
            match what {
                Trigger::Event(query) => waiting.seen += u32::from(counts && query.matches(event)),
                Trigger::Situation(situation) if counts => {
                    waiting.seen = situations.hits(*situation) - waiting.before;
                }
                Trigger::Situation(situation) => waiting.before = situations.hits(*situation),
            }
            if waiting.seen < *nth {
                return true;
            }
            met.push_back(Met { fault: waiting.fault, after: *after });
            causes.push((waiting.fault, event.seq));
            if *every > 0 {
                spaced.push(waiting.when.clone());
            }
            false
        });
    }

    /// Removes and returns the next triggered fault.
    #[inline]
    pub(crate) fn take_met(&mut self) -> Option<Met> {
        self.met.pop_front()
    }

    /// Returns the event that triggered a fault, or [`Event::NO_CAUSE`] if it has no trigger.
    pub(crate) fn cause(&self, fault: FaultId) -> u64 {
        let found = self.causes.iter().find(|(known, _)| *known == fault);
        found.map_or(Event::NO_CAUSE, |(_, seq)| *seq)
    }

    /// Removes the faults that were never triggered, and returns each with its number of matches.
    pub(crate) fn storm_ends(&mut self) -> impl Iterator<Item = (FaultId, u32)> {
        std::mem::take(&mut self.waiting).into_iter().map(|waiting| (waiting.fault, waiting.seen))
    }
}
