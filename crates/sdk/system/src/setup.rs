//! Another setup of one node: what may change between two of its starts.

use std::borrow::Cow;

use crate::options::{Options, Value};

/// Options with which a node starts again instead of those it had, by their names in `[node]`; the others
/// stay as the scenario has them. Only options that need not be equal on all nodes: a cluster is
/// reconfigured node by node, and must work meanwhile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Setup(pub Vec<(Cow<'static, str>, Value)>);

impl Setup {
    /// The name under which a setup forces members: the bits of their [`crate::NodeSet`]. It is not an option
    /// of `[node]`, and holds for one start.
    pub const MEMBERS: &'static str = "members";

    /// The name under which a setup chooses a release of the program, from 1. It is not an option of `[node]`
    /// either.
    pub const RELEASE: &'static str = "release";

    /// The release with which the node starts; `None` if it stays.
    #[must_use]
    pub fn release(&self) -> Option<u64> {
        match self.get(Setup::RELEASE) {
            Some(Value::Int(release)) => Some(release),
            _ => None,
        }
    }

    /// The new value of an option; `None` if it stays.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Value> {
        self.0.iter().find(|(known, _)| known == key).map(|(_, value)| *value)
    }

    /// Overwrites the fields of `options` that this setup changes.
    ///
    /// Call this from [`System::configured`](crate::System::configured), for the
    /// [`PortableSettings`](crate::PortableSettings) and for the system's own options.
    pub fn apply<T: Options>(&self, options: &mut T) {
        crate::settings::assign(options, |key| self.get(key));
    }
}
