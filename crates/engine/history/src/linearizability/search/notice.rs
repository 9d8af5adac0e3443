//! Whether an answer can still notice that an operation took effect.

use super::super::frontier::Configuration;
use super::super::model::{Action, JUNK, State};
use super::super::open::OpenOperation;
use super::Search;

impl Search<'_> {
    /// Whether no operation sees any more what the operation makes.
    pub(super) fn is_unnoticed(&self, action: Action) -> bool {
        match action {
            Action::Write(to) => self.canonical(to) == JUNK,
            Action::Swap(from, to) => [from, to].iter().any(|&s| self.canonical(s) == JUNK),
            Action::Append(suffix) => self.model.suffix_needed[suffix as usize] < self.now,
            Action::Read(_) | Action::Differ(_) => false,
        }
    }

    /// Whether it can make a difference that the operation took effect last.
    pub(super) fn may_be_seen(&self, action: Action) -> bool {
        !self.junk_is_worst
            || match action {
                Action::Write(to) | Action::Swap(_, to) => self.canonical(to) != JUNK,
                _ => true,
            }
    }

    /// Whether an operation that took effect unseen made a value that is now out of reach.
    pub(super) fn is_hidden_for_good(
        &self,
        configuration: &Configuration,
        returning: OpenOperation,
    ) -> bool {
        let Action::Write(to) = returning.action else { return false };
        let mut without = *configuration;
        without.done |= returning.bit();
        configuration.state != to && self.is_missed(to, &without)
    }

    /// Whether an operation must still see a value that no operation can bring any more.
    pub(super) fn is_missed(&self, state: State, configuration: &Configuration) -> bool {
        if state == JUNK {
            return false;
        }
        let made_by = &self.model.made_by[state as usize];
        if self.future.will_be_made(state, made_by) {
            return false;
        }
        let waiting = self.open.iter().filter(|open| configuration.done & open.bit() == 0);
        let mut is_awaited = self.future.observers[state as usize] > 0;
        for open in waiting {
            match open.action {
                Action::Read(seen) => is_awaited |= seen == state,
                Action::Swap(from, to) => {
                    if to == state {
                        return false;
                    }
                    is_awaited |= from == state && !open.is_optional();
                }
                Action::Write(to) if to == state => return false,
                Action::Append(suffix) if made_by.contains(&suffix) => return false,
                _ => {}
            }
        }
        is_awaited
    }
}
