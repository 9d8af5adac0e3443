use super::super::appends::Edge;
use super::{Action, JUNK, Model, State};

impl Model {
    pub(super) fn build_needs(&mut self, states: usize, edges: &[Edge]) {
        self.needed = vec![0; states];
        self.appended = vec![Vec::new(); states];
        self.made_by = vec![Vec::new(); states];
        for &(from, suffix, to) in edges {
            self.appended[from as usize].push((suffix, to));
            self.made_by[to as usize].push(suffix);
        }
        for step in &self.steps {
            let (state, until) = match step.action {
                Action::Read(state) => (state, step.deadline),
                Action::Differ(state) => {
                    self.differ_until = self.differ_until.max(Some(step.deadline));
                    (state, step.deadline)
                }
                Action::Swap(state, _) if step.deadline != u32::MAX => (state, step.deadline),
                _ => continue,
            };
            self.needed[state as usize] = self.needed[state as usize].max(until);
        }
        self.spread_needs(edges);
    }

    /// Propagates lifetimes backward: a state matters as long as any state that an append or an
    /// optional swap can derive from it.
    fn spread_needs(&mut self, edges: &[Edge]) {
        let open_swaps: Vec<(State, State)> = self
            .steps
            .iter()
            .filter(|step| step.deadline == u32::MAX)
            .filter_map(|step| match step.action {
                Action::Swap(from, to) => Some((from, to)),
                _ => None,
            })
            .collect();
        let mut spread = true;
        while spread {
            spread = false;
            let appends = edges.iter().map(|&(from, _, to)| (from, to));
            for (from, to) in appends.chain(open_swaps.iter().copied()) {
                let until = self.needed[to as usize];
                if to != JUNK && self.needed[from as usize] < until {
                    self.needed[from as usize] = until;
                    spread = true;
                }
            }
        }
        for &(_, suffix, to) in edges {
            let until = &mut self.suffix_needed[suffix as usize];
            *until = (*until).max(self.needed[to as usize]);
        }
    }

    /// Computes `held_until`, `last_mismatch_call` and `next_overwrite`.
    pub(super) fn build_held(&mut self, edges: &[Edge]) {
        let states = self.needed.len();
        self.held_until = vec![0; states];
        self.absent_at = vec![0; states];
        self.overwritten = vec![u32::MAX; self.endpoints.len()];
        let mut made_of: Vec<Vec<State>> = vec![Vec::new(); states];
        let mut appended_at = vec![0; self.suffix_needed.len()];
        for step in &self.steps {
            let held = &mut self.held_until;
            let mut hold = |state: State| {
                held[state as usize] = held[state as usize].max(step.call);
            };
            match step.action {
                Action::Read(state) => hold(state),
                Action::Swap(from, to) => {
                    hold(from);
                    made_of[to as usize].push(from);
                }
                Action::Append(suffix) => appended_at[suffix as usize] = step.call,
                Action::Differ(state) => {
                    let at = &mut self.absent_at[state as usize];
                    *at = (*at).max(step.call);
                }
                Action::Write(_) => {}
            }
        }
        for &(from, suffix, to) in edges {
            let held = &mut self.held_until[from as usize];
            *held = (*held).max(appended_at[suffix as usize]);
            made_of[to as usize].push(from);
        }
        self.spread_held(&made_of);
        let mut first = u32::MAX;
        for place in (0..self.endpoints.len()).rev() {
            self.overwritten[place] = first;
            let endpoint = self.endpoints[place];
            let step = self.steps[endpoint.step as usize];
            if !endpoint.returns && matches!(step.action, Action::Write(_)) {
                first = first.min(step.deadline);
            }
        }
    }

    /// Propagates `held_until` from each state to the states that it can be derived from.
    fn spread_held(&mut self, made_of: &[Vec<State>]) {
        let mut order: Vec<State> = (0..self.held_until.len() as State).collect();
        order.sort_by_key(|&state| std::cmp::Reverse(self.held_until[state as usize]));
        let mut visited = vec![false; order.len()];
        let mut work = Vec::new();
        for state in order {
            let until = self.held_until[state as usize];
            work.push(state);
            while let Some(state) = work.pop() {
                if state == JUNK || std::mem::replace(&mut visited[state as usize], true) {
                    continue;
                }
                self.held_until[state as usize] = until;
                work.extend(&made_of[state as usize]);
            }
        }
    }

    /// Marks the optional operations that can't affect any response. If the history contains a
    /// mismatch, none qualify, because any write might be what caused it.
    pub(super) fn mark_unnoticed(&mut self) {
        if self.differ_until.is_some() {
            return;
        }
        for step in &mut self.steps {
            step.unnoticed = step.deadline == u32::MAX
                && match step.action {
                    Action::Read(_) | Action::Differ(_) => true,
                    Action::Write(to) | Action::Swap(_, to) => to == JUNK,
                    Action::Append(suffix) => self.suffix_needed[suffix as usize] == 0,
                };
        }
    }
}
