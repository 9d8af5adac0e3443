//! Faults that wait for something to happen, and begin when it does.

use std::collections::VecDeque;

use squall_checker::Situations;
use squall_scenario::{Trigger, When};
use squall_system::Nanos;
use squall_trace::query::Sieve;
use squall_trace::{Event, FaultId};

/// A fault that waits.
#[derive(Debug)]
struct Waiting {
    fault: FaultId,
    when: When,
    /// What happens earlier does not count.
    from: Nanos,
    /// How often it has happened since.
    seen: u32,
    /// How often the run had come into the situation by then.
    before: u32,
}

/// A fault whose condition is met.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Met {
    pub(crate) fault: FaultId,
    /// How long after the event it begins.
    pub(crate) after: Nanos,
}

/// All faults that wait.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    waiting: Vec<Waiting>,
    /// The kinds of events that their filters can match.
    sieve: Sieve,
    /// [`Situations::total`] when all that wait were last looked at.
    hits: Option<u64>,
    met: VecDeque<Met>,
    /// The event that let each fault begin.
    causes: Vec<(FaultId, u64)>,
}

impl Conditions {
    /// From a time on, a fault waits.
    pub(crate) fn wait(&mut self, fault: FaultId, when: When, from: Nanos) {
        if let Trigger::Event(query) = &when.what {
            self.sieve.add(query);
        }
        self.hits = None;
        self.waiting.push(Waiting { fault, when, from, seen: 0, before: 0 });
    }

    /// Takes in one event, after the situations have.
    #[inline]
    pub(crate) fn observe(&mut self, event: &Event, situations: &Situations) {
        if !self.waiting.is_empty() && self.may_count(event, situations) {
            self.count(event, situations);
        }
    }

    /// Most events concern no fault.
    #[inline]
    fn may_count(&self, event: &Event, situations: &Situations) -> bool {
        self.hits != Some(situations.total()) || self.sieve.passes(&event.kind)
    }

    fn count(&mut self, event: &Event, situations: &Situations) {
        let Conditions { waiting, met, causes, hits, .. } = self;
        *hits = Some(situations.total());
        // What was met by this event, and keeps a distance to its next time.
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

    /// The next fault whose condition is met.
    #[inline]
    pub(crate) fn take_met(&mut self) -> Option<Met> {
        self.met.pop_front()
    }

    /// The event that let a fault begin; [`Event::NO_CAUSE`] if it began at its time.
    pub(crate) fn cause(&self, fault: FaultId) -> u64 {
        let found = self.causes.iter().find(|(known, _)| *known == fault);
        found.map_or(Event::NO_CAUSE, |(_, seq)| *seq)
    }

    /// The storm ends: the faults that still wait, each with how often it has seen what it waits for.
    pub(crate) fn storm_ends(&mut self) -> impl Iterator<Item = (FaultId, u32)> {
        std::mem::take(&mut self.waiting).into_iter().map(|waiting| (waiting.fault, waiting.seen))
    }
}
