use super::super::frontier::Configuration;
use super::super::model::{Action, JUNK, State};
use super::super::open::OpenOperation;
use super::Search;

impl Search<'_> {
    /// Returns whether `action` writes an obsolete state or, for a swap, expects one.
    pub(super) fn is_unnoticed(&self, action: Action) -> bool {
        match action {
            Action::Write(to) => self.canonical(to) == JUNK,
            Action::Swap(from, to) => [from, to].iter().any(|&s| self.canonical(s) == JUNK),
            Action::Append(suffix) => self.model.suffix_needed[suffix as usize] < self.now,
            Action::Read(_) | Action::Differ(_) => false,
        }
    }

    /// Returns whether it can matter that `action` is linearized last, as opposed to being
    /// overwritten.
    pub(super) fn may_be_seen(&self, action: Action) -> bool {
        !self.junk_is_worst
            || match action {
                Action::Write(to) | Action::Swap(_, to) => self.canonical(to) != JUNK,
                _ => true,
            }
    }

    /// Returns whether treating the write `returning` as overwritten would lose a state that is
    /// still needed.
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

    /// Returns whether some operation still has to observe `state`, although no remaining operation
    /// can produce it.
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
