//! Checks the linearizability of a set, using the [lazy search](super::lazy).
//!
//! Updates of different elements commute, so the only choice is the order of reads that are in
//! flight at the same time. A read determines the updates before it: one for each element on which
//! it differs from the current state. If the next call to return involves a single element, and no
//! open read disagrees with it about that element, there is no choice at all. On the usual
//! workloads, which add each element once, the search hardly ever backtracks, and its running time
//! is proportional to the size of the history.
//!
//! # Hidden updates
//!
//! ```text
//! |------- remove a -------|
//!     |- add a -|              |- read {a} -|
//! ```
//!
//! The search applies `add a` when it returns, and reaches the return of `remove a` later. The
//! removal may have happened then, or just before the addition, where it had no effect. An update
//! can be *hidden* in this way if another update of its element was applied while it was in flight.
//! If no other update can intervene, the next observation of the element decides between the two.

use std::collections::BTreeMap;

use squall_system::Value;

use super::lazy::{self, Rules};
use super::queue::never_inserted;
use super::{Call, Decision};
use crate::Operation;
use crate::linearizability::depth_first::mix;
use crate::linearizability::explanation::{AnomalyKind, ViolationExplanation};
use crate::linearizability::intern::Interner;
use crate::linearizability::limits::{Meter, SearchResult};

/// A set of element IDs, with one bit for each.
type Bits = Vec<u64>;

fn has(bits: &[u64], element: usize) -> bool {
    bits.get(element / 64).is_some_and(|word| word >> (element % 64) & 1 == 1)
}

/// The effect or observation of a call on a set. The boolean in a variant says whether the element
/// is present after the call.
enum Action {
    Update(usize, bool),
    Contains(usize, bool),
    Read(Bits),
    /// A result that no set can produce, such as a read with a duplicate element.
    Impossible,
}

/// The calls on a set, indexed by element.
struct SetHistory<'a> {
    calls: &'a [Call<'a>],
    actions: Vec<Action>,
    names: Interner<'a>,
    initial: Bits,
    /// For each element, the positions of its updates.
    updates: Vec<Vec<usize>>,
    /// For each element, the positions of its membership tests, ordered by return.
    tests: Vec<Vec<usize>>,
    /// The positions of the reads, ordered by return.
    reads: Vec<usize>,
}

/// Checks whether the calls on a set are linearizable. Returns `None` if an argument isn't a single
/// element.
pub(super) fn decide<'a>(
    initial: &'a [u8],
    calls: &'a [Call<'a>],
    operations: &[&Operation],
    meter: &mut Meter<'_, '_>,
) -> Option<Decision> {
    let history = match SetHistory::new(initial, calls, meter) {
        Ok(history) => history?,
        Err(result) => return Some(Decision::new(result, Vec::new(), 0)),
    };

    let set = Set {
        history: &history,
        members: history.initial.clone(),
        hash: 0,
        last_update: vec![None; history.names.len()],
        is_used: vec![false; calls.len()],
        trail: Vec::new(),
    };

    let mut decision = lazy::search(calls, set, u64::MAX, meter);
    if let Some(failing) = decision.failing(calls) {
        let mut elements = 0..history.names.len();
        let claim = elements.find_map(|element| history.explain(failing, element, operations));
        decision.claim = Some(claim.unwrap_or(ViolationExplanation::NoOrder(Vec::new())));
    }
    Some(decision)
}

/// Parses a space-separated list of elements. Returns `None` if one of them occurs twice.
fn parse<'a>(text: &'a [u8], names: &mut Interner<'a>) -> Option<Bits> {
    let mut bits = Bits::new();
    for name in text.split(|byte| *byte == b' ').filter(|name| !name.is_empty()) {
        let element = names.add(0, Some(name)) as usize;
        if has(&bits, element) {
            return None;
        }
        if bits.len() <= element / 64 {
            bits.resize(element / 64 + 1, 0);
        }
        bits[element / 64] |= 1 << (element % 64);
    }
    bits.shrink_to_fit();
    Some(bits)
}

impl<'a> SetHistory<'a> {
    fn new(
        initial: &'a [u8],
        calls: &'a [Call<'a>],
        meter: &mut Meter<'_, '_>,
    ) -> Result<Option<Self>, SearchResult> {
        let mut names = Interner::default();
        let Some(mut initial) = parse(initial, &mut names) else { return Ok(None) };

        let mut actions = Vec::with_capacity(calls.len());
        for call in calls {
            if call.name == "read" {
                let bits = parse(call.result, &mut names);
                meter.reserved += bits.as_ref().map_or(0, |bits| 8 * bits.len() as u64);
                meter.tick()?;
                actions.push(bits.map_or(Action::Impossible, Action::Read));
                continue;
            }

            if call.argument.is_empty() || call.argument.contains(' ') {
                return Ok(None);
            }
            let element = names.add(0, Some(call.argument.as_bytes())) as usize;
            actions.push(match (call.name, call.result) {
                ("contains", b"true") => Action::Contains(element, true),
                ("contains", b"false") => Action::Contains(element, false),
                ("contains", _) => Action::Impossible,
                (name, _) => Action::Update(element, name == "add"),
            });
        }

        // Only now are all elements known.
        initial.resize(names.len().div_ceil(64), 0);

        let mut updates = vec![vec![]; names.len()];
        let mut tests = vec![vec![]; names.len()];
        let mut reads = Vec::new();
        let mut by_return: Vec<usize> = (0..calls.len()).collect();
        by_return.sort_by_key(|pos| calls[*pos].returned);
        for pos in by_return {
            match actions[pos] {
                Action::Update(element, _) => updates[element].push(pos),
                Action::Contains(element, _) if calls[pos].returned != u64::MAX => {
                    tests[element].push(pos);
                }
                Action::Read(_) => reads.push(pos),
                Action::Contains(..) | Action::Impossible => {}
            }
        }

        Ok(Some(SetHistory { calls, actions, names, initial, updates, tests, reads }))
    }

    /// Returns whether `element` is present after `call`, or `None` if the call doesn't determine
    /// that.
    fn presence(&self, call: usize, element: usize) -> Option<bool> {
        match &self.actions[call] {
            Action::Update(other, present) | Action::Contains(other, present) => {
                (*other == element).then_some(*present)
            }
            Action::Read(bits) => Some(has(bits, element)),
            Action::Impossible => None,
        }
    }

    /// Looks for a contradiction between the result of `failing` and the calls on one element.
    fn explain(
        &self,
        failing: usize,
        element: usize,
        operations: &[&Operation],
    ) -> Option<ViolationExplanation> {
        /// The maximum number of recent reads to search for one that contradicts the failing call.
        const MAX_READS: usize = 16;

        let seen = self.presence(failing, element)?;
        let calls = self.calls;
        let operation = |pos: usize| operations[calls[pos].index].clone();
        let name = self.names.get(element as u32)?;

        let is_same = |pos: &&usize| self.presence(**pos, element) == Some(seen);
        let sources = self.updates[element].iter().filter(is_same);
        let in_time = sources.clone().filter(|pos| calls[**pos].invoked <= calls[failing].returned);
        let until = in_time.map(|pos| calls[*pos].returned).max();
        if seen && until.is_none() && !has(&self.initial, element) {
            return Some(match sources.min() {
                Some(later) => ViolationExplanation::NotYetWritten(operation(*later)),
                None => never_inserted("add", name, operations),
            });
        }

        // Look for an earlier call with the opposite presence that no update can have undone.
        let is_earlier = |pos: &usize| calls[*pos].returned < calls[failing].invoked;
        let recent = self.reads[..self.reads.partition_point(is_earlier)].iter().rev();
        let accesses = self.updates[element].iter().chain(&self.tests[element]);
        let by = *accesses.chain(recent.take(MAX_READS)).find(|pos| {
            is_earlier(pos) && !is_same(pos) && until.is_none_or(|at| at < calls[**pos].invoked)
        })?;

        let mut observers = self.reads.iter().chain(&self.tests[element]);
        let is_lost = !seen && observers.all(|pos| self.presence(*pos, element) == Some(false));
        Some(ViolationExplanation::WrongMembership {
            element: Value::copy_from_slice(name),
            is_present: seen,
            by: operation(by),
            kind: if is_lost { AnomalyKind::LostUpdate } else { AnomalyKind::StaleRead },
        })
    }
}

/// The state of the search for a linearization of a set's calls.
struct Set<'a> {
    history: &'a SetHistory<'a>,
    members: Bits,
    /// A hash of `members`, and of the updates with unknown outcomes that have been applied.
    hash: u128,
    /// For each element, the earliest pending return at the time when the element was last updated.
    last_update: Vec<Option<u64>>,
    /// For each call, whether it is an update that the search has applied.
    is_used: Vec<bool>,
    /// The undo log. Each record holds an applied update's position, whether its element was
    /// present before, and the element's previous `last_update`.
    trail: Vec<(usize, bool, Option<u64>)>,
}

enum SetMove {
    /// Applies these updates.
    Apply(Vec<usize>),
    /// Linearizes the urgent call, which is an update, just before the latest update of the same
    /// element. That later update hides its effect.
    Hide,
}

/// A marker that follows an update in the sequence of applied calls if a later update hides its
/// effect.
const HIDDEN: usize = usize::MAX;

impl Set<'_> {
    /// Finds an unused update that was invoked by `now` and makes `element` present or absent,
    /// according to `wanted`. If there are several, returns the one that returns first.
    fn update(&self, element: usize, wanted: bool, now: u64) -> Option<usize> {
        self.history.updates[element].iter().copied().find(|&pos| {
            !self.is_used[pos]
                && self.history.calls[pos].invoked <= now
                && self.history.presence(pos, element) == Some(wanted)
        })
    }

    /// Returns the updates needed to produce the result of `call`, which is a read or membership
    /// test. Returns `None` if any of them is unavailable.
    fn updates_for(&self, call: usize, now: u64) -> Option<Vec<usize>> {
        match &self.history.actions[call] {
            Action::Contains(element, wanted) => Some(vec![self.update(*element, *wanted, now)?]),
            Action::Read(bits) => {
                let mut updates = Vec::new();
                for (index, current) in self.members.iter().enumerate() {
                    let mut differs = current ^ bits.get(index).unwrap_or(&0);
                    while differs != 0 {
                        let element = index * 64 + differs.trailing_zeros() as usize;
                        updates.push(self.update(element, has(bits, element), now)?);
                        differs &= differs - 1;
                    }
                }
                Some(updates)
            }
            Action::Update(..) | Action::Impossible => None,
        }
    }

    /// Returns the element that an update changes, and whether the element is present afterward.
    fn effect(&self, update: usize) -> (usize, bool) {
        match self.history.actions[update] {
            Action::Update(element, present) => (element, present),
            _ => unreachable!("only updates are applied"),
        }
    }

    fn is_update(&self, call: usize) -> bool {
        matches!(self.history.actions[call], Action::Update(..))
    }

    /// Returns the earliest return of a pending read or membership test that `updates` would make
    /// impossible.
    fn dead_end_at(&self, updates: &[usize], open: &[usize]) -> u64 {
        let observers = open.iter().filter(|call| !self.is_update(**call));
        let mut returns = observers.map(|call| (*call, self.history.calls[*call].returned));
        let dead_end = returns.find(|&(call, returned)| {
            updates.iter().map(|update| self.effect(*update)).any(|(element, present)| {
                self.history.presence(call, element) == Some(!present)
                    && self.update(element, !present, returned).is_none()
            })
        });
        dead_end.map_or(u64::MAX, |(_, returned)| returned)
    }

    /// Returns whether `call` is an update that was in flight when its element was last updated, so
    /// that it may have been overwritten unobserved.
    fn can_hide(&self, call: usize) -> bool {
        let invoked = self.history.calls[call].invoked;
        self.is_update(call)
            && self.last_update[self.effect(call).0].is_some_and(|at| invoked <= at)
    }

    /// Returns whether `element` must be present after the pending update that returns first, or
    /// `None` if the next observation doesn't determine that. If there is no later observation,
    /// either value works, and this returns `Some(true)`.
    fn required_presence(&self, element: usize, open: &[usize]) -> Option<bool> {
        let history = self.history;
        let calls = self.history.calls;
        let now = calls[open[0]].returned;

        let next = [&history.reads, &history.tests[element]].into_iter().filter_map(|observers| {
            let left = &observers[observers.partition_point(|pos| calls[*pos].returned < now)..];
            left.iter().find(|pos| calls[**pos].invoked > now || open.contains(pos))
        });
        let Some(&next) = next.min_by_key(|pos| calls[**pos].returned) else { return Some(true) };

        let can_intervene = |pos: &usize| {
            *pos != open[0] && !self.is_used[*pos] && calls[*pos].invoked <= calls[next].returned
        };
        if history.updates[element].iter().any(can_intervene) {
            return None;
        }
        history.presence(next, element)
    }

    fn set(&mut self, element: usize, present: bool) {
        if has(&self.members, element) != present {
            self.members[element / 64] ^= 1 << (element % 64);
            self.hash ^= mix(element as u64);
        }
    }

    fn toggle_used(&mut self, update: usize) {
        self.is_used[update] ^= true;
        if self.history.calls[update].returned == u64::MAX {
            self.hash ^= mix(update as u64 | 1 << 62);
        }
    }
}

impl Rules for Set<'_> {
    type Move = SetMove;
    type Checkpoint = usize;

    fn is_satisfied(&self, call: usize) -> bool {
        match &self.history.actions[call] {
            Action::Contains(element, present) => has(&self.members, *element) == *present,
            Action::Read(bits) => {
                let (common, rest) = self.members.split_at(bits.len());
                common == bits && rest.iter().all(|word| *word == 0)
            }
            Action::Update(..) | Action::Impossible => false,
        }
    }

    fn moves(
        &self,
        open: &[usize],
        _: &mut Meter<'_, '_>,
    ) -> Result<Vec<(SetMove, u64)>, SearchResult> {
        let urgent = open[0];
        let actions = &self.history.actions;
        let now = self.history.calls[urgent].returned;
        let target = match actions[urgent] {
            Action::Update(element, present) | Action::Contains(element, present) => {
                Some((element, present))
            }
            Action::Read(_) | Action::Impossible => None,
        };

        let mut moves = Vec::new();
        let mut choices: Vec<Vec<usize>> = Vec::new();
        match actions[urgent] {
            Action::Update(element, present)
                if has(&self.members, element) != present && self.can_hide(urgent) =>
            {
                // The update takes effect now or was hidden. The next observation may rule out one.
                let required = self.required_presence(element, open);
                if required != Some(!present) {
                    choices.push(vec![urgent]);
                }
                if required != Some(present) {
                    moves.push((SetMove::Hide, u64::MAX));
                }
            }
            Action::Update(..) => choices.push(vec![urgent]),
            _ => choices.extend(self.updates_for(urgent, now)),
        }

        // If an open observation may disagree with the urgent call, it may have to come first.
        let disagrees = |call: &usize| {
            let differs = |(element, present): (usize, bool)| {
                self.history.presence(*call, element) == Some(!present)
            };
            !self.is_update(*call) && target.is_none_or(differs)
        };
        if open.iter().any(disagrees) {
            let is_read = |call: &usize| matches!(actions[*call], Action::Read(_));
            let earlier =
                open[1..].iter().filter(|c| is_read(c) || target.is_some() && disagrees(c));
            choices.extend(earlier.filter_map(|call| self.updates_for(*call, now)));
        }

        choices.sort_by_key(Vec::len);
        for updates in choices {
            let dead_end_at = self.dead_end_at(&updates, open);
            moves.push((SetMove::Apply(updates), dead_end_at));
        }
        Ok(moves)
    }

    fn apply_move(&mut self, chosen: &SetMove, open: &[usize], order: &mut Vec<usize>) {
        let updates = if let SetMove::Apply(updates) = chosen { updates } else { &open[..1] };
        for &update in updates {
            let (element, present) = self.effect(update);
            self.trail.push((update, has(&self.members, element), self.last_update[element]));
            self.toggle_used(update);
            order.push(update);
            if matches!(chosen, SetMove::Apply(_)) {
                self.set(element, present);
                self.last_update[element] = Some(self.history.calls[open[0]].returned);
            } else {
                order.push(HIDDEN);
            }
        }
    }

    fn fingerprint(&self, open: &[usize]) -> u128 {
        let hideable = open.iter().filter(|call| self.can_hide(**call));
        hideable.fold(self.hash, |hash, call| hash ^ mix(*call as u64 | 1 << 61))
    }

    fn checkpoint(&self) -> usize {
        self.trail.len()
    }

    fn restore(&mut self, length: &usize) {
        for (update, present, last_update) in self.trail.split_off(*length).into_iter().rev() {
            let element = self.effect(update).0;
            self.toggle_used(update);
            self.set(element, present);
            self.last_update[element] = last_update;
        }
    }

    /// Moves each hidden update to just before the update that hides it.
    fn arrange(&self, order: Vec<usize>) -> Vec<usize> {
        let mut latest = BTreeMap::new();
        let mut keyed = Vec::with_capacity(order.len());
        for (rank, &call) in order.iter().enumerate().filter(|(_, call)| **call != HIDDEN) {
            if order.get(rank + 1) == Some(&HIDDEN) {
                keyed.push((latest[&self.effect(call).0], false, call));
                continue;
            }
            if self.is_update(call) {
                latest.insert(self.effect(call).0, rank);
            }
            keyed.push((rank, true, call));
        }

        keyed.sort_by_key(|&(rank, is_visible, _)| (rank, is_visible));
        keyed.into_iter().map(|(_, _, call)| call).collect()
    }
}
