//! A table keyed by log index that can be pruned to bound the memory use of long runs.
//!
//! Looking up a pruned index sets a flag. The checker consults that flag before it reports a pass,
//! so pruning can never silently hide a violation.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The log indexes that must survive pruning.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetainedIndexes {
    /// Every log index greater than `base` is retained.
    pub(crate) base: u64,
    /// Additional ranges to retain, which cover the logs of lagging nodes.
    pub(crate) ranges: Vec<RangeInclusive<u64>>,
}

/// A map from log index (starting at 1) to `T`. Recent indexes are stored densely, and older ones
/// that survived pruning are stored sparsely.
#[derive(Debug, Default)]
pub(crate) struct IndexTable<T> {
    /// The highest index that may have been pruned.
    base: u64,
    /// The values for `base + 1` and later indexes.
    recent: Vec<T>,
    /// The retained values for indexes up to and including `base`.
    old: BTreeMap<u64, T>,
    missed: Cell<bool>,
}

impl<T: Default> IndexTable<T> {
    /// Returns the highest index that has ever had a value.
    pub(crate) fn last_index(&self) -> u64 {
        self.base + self.recent.len() as u64
    }

    /// Appends the value for the index after [`last_index`](Self::last_index).
    pub(crate) fn push(&mut self, value: T) {
        self.recent.push(value);
    }

    /// Returns the value at `index`, or `None` if it is absent or has been pruned.
    #[inline]
    pub(crate) fn get(&self, index: u64) -> Option<&T> {
        if index <= self.base {
            self.record_miss(index);
            return self.old.get(&index);
        }
        self.recent.get(usize::try_from(index - self.base - 1).ok()?)
    }

    /// Returns the value at `index`, inserting the default if it is absent. Returns `None` if
    /// `index` is 0 or has been pruned.
    #[inline]
    pub(crate) fn slot(&mut self, index: u64) -> Option<&mut T> {
        if index <= self.base {
            self.record_miss(index);
            return self.old.get_mut(&index);
        }
        let offset = usize::try_from(index - self.base - 1).expect("log indexes fit in usize");
        if self.recent.len() <= offset {
            self.recent.resize_with(offset + 1, T::default);
        }
        Some(&mut self.recent[offset])
    }

    /// Returns `true` if the value at `index` has been pruned. Unlike a lookup, calling this
    /// doesn't affect [`Prunable::had_miss`].
    pub(crate) fn is_pruned(&self, index: u64) -> bool {
        (1..=self.base).contains(&index) && !self.old.contains_key(&index)
    }

    #[cold]
    fn record_miss(&self, index: u64) {
        self.missed.set(self.missed.get() || self.is_pruned(index));
    }
}

/// The operations of an [`IndexTable`] that don't depend on its value type.
pub(crate) trait Prunable {
    /// Discards every value whose index is not in `needed`.
    fn prune(&mut self, needed: &RetainedIndexes);

    /// Returns `true` if a pruned value was ever looked up.
    fn had_miss(&self) -> bool;

    /// Returns the number of values in the table.
    fn retained_count(&self) -> usize;
}

impl<T: Default> Prunable for IndexTable<T> {
    fn prune(&mut self, needed: &RetainedIndexes) {
        let is_needed = |index: &u64| {
            *index > needed.base || needed.ranges.iter().any(|range| range.contains(index))
        };
        self.old.retain(|index, _| is_needed(index));
        let count = needed.base.saturating_sub(self.base) as usize;
        self.recent.resize_with(self.recent.len().max(count), T::default);
        let leaving = (self.base + 1..).zip(self.recent.drain(..count));
        self.old.extend(leaving.filter(|(index, _)| is_needed(index)));
        self.base += count as u64;
    }

    fn had_miss(&self) -> bool {
        self.missed.get()
    }

    fn retained_count(&self) -> usize {
        self.recent.len() + self.old.len()
    }
}
