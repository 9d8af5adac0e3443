//! The search states of the frontier search, and the dominance relation between them.
//!
//! A search state summarizes a partial linearization. It records the key's value, and one of three
//! statuses for every open operation:
//!
//! * *done*: the operation has been linearized;
//! * *not done*: it must still be linearized before it returns;
//! * *either*: both are possible.
//!
//! The third status lets one search state stand for many. Suppose that `put 1`, `put 2` and `put 3`
//! are open, and `put 3` is linearized. Each of the other two may have taken effect just before it,
//! where nobody could see it, or may take effect later. Marking both as *either* replaces four
//! search states with one. An optional operation is *either* from its invocation, because it
//! doesn't have to take effect at all.

use crate::linearizability::limits::allocated;
use crate::linearizability::model::{State, UNOBSERVED};

/// A bit set of slots. Each open operation occupies one slot.
pub(super) type Slots = u128;

/// The number of open operations that the frontier search can track at once.
pub(super) const MAX_SLOTS: u32 = Slots::BITS;

/// A search state: a summary of one way to linearize the history so far. `done` and `either` are
/// disjoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SearchState {
    /// The key's value after the linearized operations.
    pub(super) state: State,
    /// The open operations that have been linearized.
    pub(super) done: Slots,
    /// The open operations that may be treated as linearized or not, whichever is needed later.
    pub(super) either: Slots,
    /// The number of writes used from the pool. The pool holds writes with unknown outcomes whose
    /// values are never observed.
    pub(super) pool_used: u32,
}

impl SearchState {
    /// Returns `true` if every continuation of `other` is also a continuation of `self`.
    ///
    /// `pure` holds the slots of operations that don't change the state. Having linearized one of
    /// these is never a disadvantage.
    ///
    /// `no_mismatch_left` means that no remaining response requires the key to differ from some
    /// value. In that case, any state is at least as good as [`UNOBSERVED`], and the pool of
    /// unobserved writes is irrelevant.
    pub(super) fn dominates(
        &self,
        other: &SearchState,
        pure: Slots,
        no_mismatch_left: bool,
    ) -> bool {
        let state_dominates =
            self.state == other.state || no_mismatch_left && other.state == UNOBSERVED;
        let pool_dominates = self.pool_used <= other.pool_used || no_mismatch_left;
        let differs = self.done ^ other.done | other.either;
        state_dominates
            && pool_dominates
            && differs & !self.either & !pure == 0
            && other.done & !self.done & pure == 0
    }
}

/// A set of search states in which no member [dominates](SearchState::dominates) another.
#[derive(Clone, Debug, Default)]
pub(super) struct Frontier {
    /// The members. Only [`Frontier::add`] checks for dominance.
    pub(super) list: Vec<SearchState>,
    /// The work done on this set: one unit per insertion attempt, plus one per 16 comparisons.
    pub(super) cost: u64,
}

impl Frontier {
    /// Adds `new` and removes the search states that it dominates. Returns `false`, without
    /// changing the set, if an existing search state dominates `new`.
    pub(super) fn add(&mut self, new: SearchState, pure: Slots, no_mismatch_left: bool) -> bool {
        self.cost += 1 + self.list.len() as u64 / 16;
        if self.list.iter().any(|old| old.dominates(&new, pure, no_mismatch_left)) {
            return false;
        }
        self.list.retain(|old| !new.dominates(old, pure, no_mismatch_left));
        self.list.push(new);
        true
    }

    /// Returns the allocated memory in bytes.
    pub(super) fn bytes(&self) -> u64 {
        allocated(&self.list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_dominates_done_and_not_done() {
        let search_state = |done, either| SearchState { state: 3, done, either, pool_used: 0 };
        let either = search_state(0, 0b1);
        assert!(either.dominates(&search_state(0b1, 0), 0, false));
        assert!(either.dominates(&search_state(0, 0), 0, false));
        assert!(!search_state(0b1, 0).dominates(&search_state(0, 0), 0, false));
        assert!(search_state(0b1, 0).dominates(&search_state(0, 0), 0b1, false));
        assert!(!search_state(0, 0).dominates(&search_state(0b1, 0), 0b1, false));
        assert!(!search_state(0, 0).dominates(&either, 0, false));
    }
}
