use super::super::model::{Action, JUNK, State, Step};
use super::{Choice, Depth};

impl Depth<'_> {
    /// Pushes the operations that can be linearized next onto `choices`: completed operations in
    /// order of their deadlines, then optional ones. Of several operations with the same canonical
    /// action, only the one with the earliest deadline is pushed.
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

    /// Returns whether it is worth linearizing an optional operation now. It must change the state,
    /// and some operation that can come next must depend on the new state.
    fn is_of_use(&self, action: Action) -> bool {
        if self.is_owed && matches!(action, Action::Write(_)) || self.is_dead(action) {
            return false;
        }
        self.apply(action).is_some_and(|state| state != self.state && self.is_seen(state))
    }

    /// Returns whether any operation that can be linearized next could observe `state`.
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

    /// Returns whether an optional operation with this action can no longer affect any response.
    pub(super) fn is_dead(&self, action: Action) -> bool {
        let is_junk = match action {
            Action::Swap(from, _) if self.canonical(from) == JUNK => return true,
            Action::Write(to) | Action::Swap(_, to) => self.canonical(to) == JUNK,
            Action::Append(suffix) => self.model.suffix_needed[suffix as usize] < self.now,
            Action::Read(_) | Action::Differ(_) => true,
        };
        is_junk && self.model.differ_until.is_none_or(|until| until < self.now)
    }

    /// Maps `state` to [`UNOBSERVED`] if no remaining operation depends on it.
    pub(super) fn canonical(&self, state: State) -> State {
        if self.model.needed[state as usize] < self.now { JUNK } else { state }
    }

    /// Canonicalizes the state that `action` writes. Operations with equal canonical actions are
    /// interchangeable for the rest of the search.
    fn canonical_action(&self, action: Action) -> Action {
        match action {
            Action::Write(to) => Action::Write(self.canonical(to)),
            Action::Swap(from, to) => Action::Swap(from, self.canonical(to)),
            other => other,
        }
    }

    /// Returns the canonical state after `action`, or `None` if the current state doesn't allow it.
    pub(super) fn apply(&self, action: Action) -> Option<State> {
        let state = self.model.apply(action, self.state)?;
        Some(self.canonical(state))
    }
}
