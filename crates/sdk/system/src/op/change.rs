//! What an operation does to its key.

use super::Value;

/// What an operation makes of the value of its key. `None` is the absent key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// The value stays.
    Keep,
    /// The key holds this, whatever it held before.
    Set(Option<&'a Value>),
    /// This follows what the key held.
    Append(&'a Value),
}

impl Change<'_> {
    /// What a key holds after the change, if it held `held`.
    #[must_use]
    pub fn apply(self, held: Option<&Value>) -> Option<Value> {
        match self {
            Change::Keep => held.cloned(),
            Change::Set(value) => value.cloned(),
            Change::Append(end) => Some([held.map_or(&[][..], |held| held), end].concat().into()),
        }
    }
}
