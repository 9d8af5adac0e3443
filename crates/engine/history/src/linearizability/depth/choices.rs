//! What can take effect next, and what makes a difference if it does.

use super::super::model::{Action, JUNK, State, Step};
use super::{Choice, Depth};

impl Depth<'_> {
    /// Finds what can take effect next: what returns first comes first, what need not happen last.
    pub(super) fn offer(&mut self) {
        let start = self.choices.len();
        let mut actions: Vec<(Action, u32, Choice)> = Vec::new();
        let mut last = None;
        while let Some(place) = self.pending.after(last).filter(|&place| place != self.now) {
            last = Some(place);
            let Step { action, deadline, .. } = self.step_at(place);
            let is_useless = action.is_pure() || self.is_owed && matches!(action, Action::Write(_));
            if is_useless || self.apply(action).is_none() {
                continue;
            }
            let action = self.canonical_action(action);
            let choice = Choice::Required(self.model.endpoints[place as usize].step);
            match actions.iter_mut().find(|(same, ..)| *same == action) {
                Some(known) if known.1 <= deadline => {}
                Some(known) => *known = (action, deadline, choice),
                None => actions.push((action, deadline, choice)),
            }
        }
        actions.sort_by_key(|(_, deadline, _)| *deadline);
        for number in 0..self.optional.groups.len() as u32 {
            let group = &self.optional.groups[number as usize];
            let action = self.canonical_action(group.action);
            if group.is_available(self.now)
                && self.is_of_use(group.action)
                && actions.iter().all(|(same, ..)| *same != action)
            {
                actions.push((action, u32::MAX, Choice::Optional(number)));
            }
        }
        self.cost += actions.len() as u64;
        self.choices.truncate(start);
        self.choices.extend(actions.into_iter().map(|(_, _, choice)| choice));
    }

    fn step_at(&self, place: u32) -> Step {
        self.model.steps[self.model.endpoints[place as usize].step as usize]
    }

    /// Whether an operation of unknown outcome makes a difference now: the key then holds something
    /// else, and what comes next can see it.
    fn is_of_use(&self, action: Action) -> bool {
        if self.is_owed && matches!(action, Action::Write(_)) || self.is_dead(action) {
            return false;
        }
        self.apply(action).is_some_and(|state| state != self.state && self.is_seen(state))
    }

    /// Whether something that can take effect next depends on the state.
    fn is_seen(&self, state: State) -> bool {
        let sees = |action: Action| match action {
            Action::Read(seen) | Action::Swap(seen, _) => seen == state,
            Action::Differ(other) => other != state,
            Action::Append(_) => true,
            Action::Write(_) => false,
        };
        let mut last = None;
        while let Some(place) = self.pending.after(last).filter(|&place| place != self.now) {
            last = Some(place);
            if sees(self.step_at(place).action) {
                return true;
            }
        }
        let mut groups = self.optional.groups.iter();
        groups.any(|group| sees(group.action) && group.is_available(self.now))
    }

    /// Whether no operation can notice any more that such an operation took effect.
    pub(super) fn is_dead(&self, action: Action) -> bool {
        let is_junk = match action {
            Action::Swap(from, _) if self.canonical(from) == JUNK => return true,
            Action::Write(to) | Action::Swap(_, to) => self.canonical(to) == JUNK,
            Action::Append(suffix) => self.model.suffix_needed[suffix as usize] < self.now,
            Action::Read(_) | Action::Differ(_) => true,
        };
        is_junk && self.model.differ_until.is_none_or(|until| until < self.now)
    }

    /// A state, as far as it still matters.
    pub(super) fn canonical(&self, state: State) -> State {
        if self.model.needed[state as usize] < self.now { JUNK } else { state }
    }

    /// Operations of one canonical effect are interchangeable from now on.
    fn canonical_action(&self, action: Action) -> Action {
        match action {
            Action::Write(to) => Action::Write(self.canonical(to)),
            Action::Swap(from, to) => Action::Swap(from, self.canonical(to)),
            other => other,
        }
    }

    /// What the key holds after an operation; `None` if it cannot take effect.
    pub(super) fn apply(&self, action: Action) -> Option<State> {
        let state = self.model.apply(action, self.state)?;
        Some(self.canonical(state))
    }
}
