//! The effect of an operation on a value.

use super::Value;

/// The change that an operation makes to its key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Leaves the value unchanged.
    Keep,
    /// Replaces the value, or removes the key if `None`.
    Set(Option<&'a Value>),
    /// Appends bytes to the value.
    Append(&'a Value),
}

impl Change<'_> {
    /// Applies the change to a value and returns the result. `None` represents an absent key.
    #[must_use]
    pub fn apply(self, held: Option<&Value>) -> Option<Value> {
        match self {
            Change::Keep => held.cloned(),
            Change::Set(value) => value.cloned(),
            Change::Append(end) => Some([held.map_or(&[][..], |held| held), end].concat().into()),
        }
    }
}
