//! A table keyed by log index.

/// A dense map from log index, starting at 1, to `T`.
#[derive(Debug, Default)]
pub(crate) struct IndexTable<T>(Vec<T>);

impl<T: Default> IndexTable<T> {
    /// Returns the highest index that has ever had a value.
    pub(crate) fn last_index(&self) -> u64 {
        self.0.len() as u64
    }

    /// Appends the value for the index after [`last_index`](Self::last_index).
    pub(crate) fn push(&mut self, value: T) {
        self.0.push(value);
    }

    /// Returns the value at `index`, or `None` if it is absent.
    #[inline]
    pub(crate) fn get(&self, index: u64) -> Option<&T> {
        self.0.get(usize::try_from(index.checked_sub(1)?).ok()?)
    }

    /// Returns the value at `index`, inserting the default if it is absent. Returns `None` if
    /// `index` is 0.
    #[inline]
    pub(crate) fn slot(&mut self, index: u64) -> Option<&mut T> {
        let offset = usize::try_from(index.checked_sub(1)?).expect("log indexes fit in usize");
        if self.0.len() <= offset {
            self.0.resize_with(offset + 1, T::default);
        }
        Some(&mut self.0[offset])
    }
}
