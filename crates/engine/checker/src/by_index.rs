//! A value for each index of the log. A long run drops those that no node holds any more.
//!
//! **Invariant:** every use of a dropped value is remembered, so that no check becomes blind silently.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The indexes whose values are still needed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Needed {
    /// All indexes after this one.
    pub(crate) base: u64,
    /// And these: the logs of nodes that are far behind.
    pub(crate) ranges: Vec<RangeInclusive<u64>>,
}

/// Values by index, from 1.
#[derive(Debug, Default)]
pub(crate) struct ByIndex<T> {
    /// No value after this index was dropped.
    base: u64,
    /// The values from `base + 1` on.
    recent: Vec<T>,
    /// The values up to `base` that were not dropped.
    old: BTreeMap<u64, T>,
    missed: Cell<bool>,
}

impl<T: Default> ByIndex<T> {
    /// The highest index that has or had a value.
    pub(crate) fn last_index(&self) -> u64 {
        self.base + self.recent.len() as u64
    }

    /// Adds the value of the next index.
    pub(crate) fn push(&mut self, value: T) {
        self.recent.push(value);
    }

    /// The value at an index; `None` if there is none, or if it was dropped.
    #[inline]
    pub(crate) fn get(&self, index: u64) -> Option<&T> {
        if index <= self.base {
            self.note_use(index);
            return self.old.get(&index);
        }
        self.recent.get(usize::try_from(index - self.base - 1).ok()?)
    }

    /// The value at an index, at first the default; `None` for index 0, or if it was dropped.
    #[inline]
    pub(crate) fn slot(&mut self, index: u64) -> Option<&mut T> {
        if index <= self.base {
            self.note_use(index);
            return self.old.get_mut(&index);
        }
        let place = usize::try_from(index - self.base - 1).expect("an index fits into memory");
        if self.recent.len() <= place {
            self.recent.resize_with(place + 1, T::default);
        }
        Some(&mut self.recent[place])
    }

    /// Whether the value at an index was dropped. To ask is no use of it.
    pub(crate) fn is_dropped(&self, index: u64) -> bool {
        (1..=self.base).contains(&index) && !self.old.contains_key(&index)
    }

    #[cold]
    fn note_use(&self, index: u64) {
        self.missed.set(self.missed.get() || self.is_dropped(index));
    }
}

/// A [`ByIndex`], whatever its values are.
pub(crate) trait Table {
    /// Drops all values but those that are needed.
    fn fold(&mut self, needed: &Needed);

    /// Whether a value was used after it was dropped.
    fn has_missed(&self) -> bool;

    /// How many values it holds.
    fn retained(&self) -> usize;
}

impl<T: Default> Table for ByIndex<T> {
    fn fold(&mut self, needed: &Needed) {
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

    fn has_missed(&self) -> bool {
        self.missed.get()
    }

    fn retained(&self) -> usize {
        self.recent.len() + self.old.len()
    }
}
