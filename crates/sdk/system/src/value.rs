//! The keys and values of the replicated store, and changes to a value.

use bytes::Bytes;

/// A key in the key-value store.
pub type Key = Bytes;

/// A value in the key-value store.
pub type Value = Bytes;

/// The change that an operation makes to its key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueChange<'a> {
    /// Leaves the value unchanged.
    Keep,
    /// Replaces the value, or removes the key if `None`.
    Set(Option<&'a Value>),
    /// Appends bytes to the value.
    Append(&'a Value),
}

impl ValueChange<'_> {
    /// Applies the change to a value and returns the result. `None` represents an absent key.
    #[must_use]
    pub fn apply(self, state: Option<&Value>) -> Option<Value> {
        match self {
            ValueChange::Keep => state.cloned(),
            ValueChange::Set(value) => value.cloned(),
            ValueChange::Append(end) => {
                Some([state.map_or(&[][..], |state| state), end].concat().into())
            }
        }
    }
}
