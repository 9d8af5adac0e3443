use super::super::frontier::{Configuration, Slots};
use super::super::model::{Action, JUNK, Model};
use super::Search;

/// An optional operation is deferred if every configuration has at least this many unused ones with
/// the same action.
const SPARE_MIN: u32 = 4;

/// Deferred optional operations that have the same action.
///
/// A deferred operation is treated as if it hadn't been invoked yet. That loses nothing as long as
/// every configuration still has an equivalent operation available.
#[derive(Debug)]
pub(super) struct Waiting {
    action: Action,
    steps: Vec<u32>,
}

impl Search<'_> {
    /// Defers a newly invoked operation if enough equivalent ones have slots. Returns whether it
    /// did.
    pub(super) fn waits(&mut self, step: u32) -> bool {
        let Model { steps, .. } = self.model;
        let action = steps[step as usize].action;
        if steps[step as usize].deadline != u32::MAX || self.is_unnoticed(action) {
            return false;
        }
        if self.spare(action) < SPARE_MIN {
            return false;
        }
        match self.waiting.iter_mut().find(|waiting| waiting.action == action) {
            Some(waiting) => waiting.steps.push(step),
            None => self.waiting.push(Waiting { action, steps: vec![step] }),
        }
        true
    }

    /// Promotes deferred operations until every configuration has [`SPARE_MIN`] unused ones per
    /// action. Returns `false` if the slots run out.
    pub(super) fn call_spare(&mut self) -> bool {
        for place in 0..self.waiting.len() {
            let action = self.waiting[place].action;
            if self.is_unnoticed(action) {
                self.retire(place);
            }
            while !self.waiting[place].steps.is_empty() && self.spare(action) < SPARE_MIN {
                let step = self.waiting[place].steps.pop().expect("the list is not empty");
                if !self.open(step) {
                    return false;
                }
            }
        }
        self.waiting.retain(|waiting| !waiting.steps.is_empty());
        true
    }

    /// Promotes deferred operations for each action that an expansion exhausted, roughly doubling
    /// the number that have slots. Returns `false` if the slots run out.
    pub(super) fn call_missed(&mut self, missed: &[bool]) -> bool {
        for (place, _) in missed.iter().enumerate().filter(|(_, missed)| **missed) {
            let more = self.slots_of(self.waiting[place].action).count_ones().max(SPARE_MIN);
            for _ in 0..more {
                let Some(step) = self.waiting[place].steps.pop() else { break };
                if !self.open(step) {
                    return false;
                }
            }
        }
        self.waiting.retain(|waiting| !waiting.steps.is_empty());
        true
    }

    /// Returns the actions of the deferred operations.
    pub(super) fn waiting(&self) -> impl Iterator<Item = Action> {
        self.waiting.iter().map(|waiting| waiting.action)
    }

    /// Drops or pools deferred operations whose result has become obsolete. Swaps that could still
    /// explain a mismatch stay deferred.
    fn retire(&mut self, place: usize) {
        let action = self.waiting[place].action;
        match action {
            Action::Swap(from, _) if !self.junk_is_worst && self.canonical(from) != JUNK => return,
            Action::Write(_) | Action::Append(_) if !self.junk_is_worst => {
                self.pool += self.waiting[place].steps.len() as u32;
            }
            _ => {}
        }
        for step in std::mem::take(&mut self.waiting[place].steps) {
            self.future.invoked(self.model.steps[step as usize]);
        }
    }

    /// Returns the smallest number of unused optional operations with this action in any
    /// configuration.
    fn spare(&self, action: Action) -> u32 {
        let slots = self.slots_of(action);
        let left = |configuration: &Configuration| (slots & !configuration.done).count_ones();
        self.frontier.list().iter().map(left).min().unwrap_or(0)
    }

    fn slots_of(&self, action: Action) -> Slots {
        let same = self.open.iter().filter(|open| open.is_optional() && open.action == action);
        same.fold(0, |slots, open| slots | open.bit())
    }

    /// Returns, for each deferred action, the slots of the open optional operations that share it.
    pub(super) fn slots_of_waiting(&self) -> Vec<Slots> {
        self.waiting.iter().map(|waiting| self.slots_of(waiting.action)).collect()
    }
}
