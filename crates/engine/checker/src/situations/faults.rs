//! The set of active fault kinds.

use squall_history::Word;
use squall_system::{NodeId, NodeSet};
use squall_trace::fault;

use super::NO_FAULT;

/// Tracks which kinds of fault are active. Each kind is assigned a bit when it first occurs.
#[derive(Debug)]
pub(super) struct Faults {
    /// The name of the kind for each bit. Bit 0 is always [`fault::CRASH`].
    kinds: Vec<Word>,
    /// The number of active faults of each kind.
    open: [u32; KINDS_MAX],
    /// A bit mask of the kinds that have at least one active fault.
    on: u32,
    /// The nodes that have crashed and not yet recovered. A crash has no end event, so it counts as
    /// active until recovery.
    crashed: NodeSet,
}

/// The mask bit that means that no fault is active.
const NONE: u32 = 1 << 31;

/// The number of bits available for fault kinds, which exceeds the number of kinds that exist.
const KINDS_MAX: usize = 31;

impl Faults {
    pub(super) fn new() -> Faults {
        Faults {
            kinds: vec![fault::CRASH.into()],
            open: [0; KINDS_MAX],
            on: 0,
            crashed: NodeSet::EMPTY,
        }
    }

    /// Returns the mask of active kinds, or [`NO_FAULT_BIT`] if there are none.
    pub(super) fn mask(&self) -> u32 {
        let mask = self.on | u32::from(!self.crashed.is_empty());
        if mask == 0 { NONE } else { mask }
    }

    /// Returns `true` if a fault of the kind `name` is active.
    pub(super) fn is_on(&self, name: &str) -> bool {
        let bit = self.kinds.iter().position(|kind| kind == name);
        bit.is_some_and(|bit| self.on & 1 << bit != 0)
    }

    /// Returns `true` if a partition, steady or flapping, is active.
    pub(super) fn is_partition(&self) -> bool {
        self.is_on(fault::PARTITION) || self.is_on(fault::FLAP)
    }

    /// Returns the sorted names of the kinds in `mask`.
    pub(super) fn names(&self, mask: u32) -> Vec<Word> {
        let kinds = self.kinds.iter().enumerate();
        let mut names: Vec<Word> =
            kinds.filter(|(bit, _)| mask & 1 << bit != 0).map(|(_, kind)| kind.clone()).collect();
        if mask & NONE != 0 {
            names.push(NO_FAULT.into());
        }
        names.sort_unstable();
        names
    }

    /// Marks a fault as active until its end event, or until all faults are healed.
    pub(super) fn begin(&mut self, name: &Word) {
        // Crashes and restarts are tracked per node instead, through `crashed`.
        if name == fault::CRASH || name == fault::RESTART {
            return;
        }
        let known = self.kinds.iter().position(|kind| kind == name);
        let bit = known.unwrap_or_else(|| {
            assert!(self.kinds.len() < KINDS_MAX, "more kinds of fault than there are words");
            self.kinds.push(name.clone());
            self.kinds.len() - 1
        });
        self.open[bit] += 1;
        self.on |= 1 << bit;
    }

    /// Marks one fault of the kind `name` as ended.
    pub(super) fn end(&mut self, name: &str) {
        let Some(bit) = self.kinds.iter().position(|kind| kind == name) else { return };
        self.open[bit] = self.open[bit].saturating_sub(1);
        if self.open[bit] == 0 {
            self.on &= !(1 << bit);
        }
    }

    pub(super) fn crash(&mut self, node: NodeId) {
        self.crashed.insert(node);
    }

    pub(super) fn recovered(&mut self, node: NodeId) {
        self.crashed.remove(node);
    }

    /// Marks all faults as ended.
    pub(super) fn heal(&mut self) {
        (self.open, self.on, self.crashed) = ([0; KINDS_MAX], 0, NodeSet::EMPTY);
    }
}
