//! Configuration changes that are applied when a node restarts.

use std::borrow::Cow;

use crate::options::{OptionValue, Options};

/// Settings to override when a node restarts, keyed by their names in the scenario's `[node]`
/// table. All other settings keep their values.
///
/// A cluster is reconfigured one node at a time, so only settings that may differ between nodes can
/// be overridden.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigOverrides(pub Vec<(Cow<'static, str>, OptionValue)>);

impl ConfigOverrides {
    /// The override key that forces a node to start with a new set of voters, as in disaster
    /// recovery. The value is the bitmask of a [`crate::NodeSet`], and applies only to the next
    /// start.
    pub const MEMBERS_KEY: &'static str = "members";

    /// The override key that selects which release of the system a node runs: 1 for the old release
    /// or 2 for the new one.
    pub const RELEASE_KEY: &'static str = "release";

    /// Returns the release of the system that the node should restart with, or `None` to keep its
    /// current release.
    #[must_use]
    pub fn target_release(&self) -> Option<u64> {
        match self.get(ConfigOverrides::RELEASE_KEY) {
            Some(OptionValue::Int(release)) => Some(release),
            _ => None,
        }
    }

    /// Returns the override for `key`, if there is one.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<OptionValue> {
        self.0.iter().find(|(known, _)| known == key).map(|(_, value)| *value)
    }

    /// Applies these overrides to the matching fields of `options`.
    ///
    /// Call this from [`System::apply_overrides`](crate::System::apply_overrides), for the
    /// [`PortableSettings`](crate::PortableSettings) and for the system's own options.
    pub fn apply<T: Options>(&self, options: &mut T) {
        crate::settings::assign(options, |key| self.get(key));
    }
}
