//! Node settings: how a scenario configures the system under test.
//!
//! The `[node]` table of a scenario has two parts:
//!
//! * [`PortableSettings`] have the same meaning for every Raft implementation, such as the election
//!   timeout.
//! * *System-specific options* are declared by the system with [`system_options!`](crate::system_options).
//!
//! A system builds its [`System::Config`](crate::System::Config) from the [`NodeSettings`], and
//! declares in [`Contract::settings`](crate::Contract::settings) which of them it honors. The
//! simulator reports all other settings as unsupported, and derives its liveness bounds from the
//! values that are in effect.
//!
//! # Example
//!
//! ```
//! use squall_system::options::{OptionKind, MILLISECOND, OptionValue};
//! use squall_system::{NodeSettings, SettingsSupport, Support, SystemOptions, system_options};
//!
//! system_options! {
//!     /// Options of the example system.
//!     pub struct MyOptions {
//!         /// Maximum number of entries in one append message.
//!         pub batch_size: u64 = 64, OptionKind::Int(1, 1024), per node;
//!     }
//! }
//!
//! const SUPPORT: SettingsSupport = SettingsSupport {
//!     heartbeat_interval: Support::Fixed(50 * MILLISECOND),
//!     pre_vote: Support::Fixed(false),
//!     options: MyOptions::SPECS,
//!     ..SettingsSupport::ALL
//! };
//!
//! // The settings of a scenario with `[node] batch-size = 8`.
//! let mut settings = NodeSettings::default();
//! settings.options.set("batch-size", OptionValue::Int(8));
//!
//! assert_eq!(settings.options::<MyOptions>().batch_size, 8);
//! assert_eq!(SUPPORT.unsupported_settings(&settings), ["node.pre-vote"]);
//! ```

use std::collections::BTreeMap;

use crate::options::{
    MAX_INT_OPTION, MILLISECOND, OptionKind, OptionValue, Options, WORKAROUNDS_KEY,
};
use crate::{Nanos, ReadMode};

crate::options! {
    /// Node settings. The portable settings apply to every system under test; all other keys are
    /// options of a particular system. A setting that the system does not honor is reported as
    /// unsupported.
    pub struct PortableSettings {
        /// Length of a tick, the unit of `election-ticks` and `heartbeat-ticks`.
        pub tick: Nanos = 10 * MILLISECOND, OptionKind::Duration(10_000);
        /// Minimum election timeout, in ticks. The actual timeout is randomized between this value
        /// and twice this value. Must be greater than `heartbeat-ticks`, and equal on all nodes if
        /// reads use leases.
        pub election_ticks: u32 = 15, OptionKind::Int(1, 100_000);
        /// Interval between a leader's heartbeats, in ticks.
        pub heartbeat_ticks: u32 = 5, OptionKind::Int(1, 100_000);
        /// Whether a candidate runs a pre-vote round before it increments its term (*thesis §9.6*).
        pub pre_vote: bool = true, OptionKind::Flag;
        /// Whether a leader steps down when it loses contact with a quorum. This also makes
        /// followers reject vote requests while they have a live leader (*thesis §6.2, §4.2.3*).
        pub check_quorum: bool = true, OptionKind::Flag;
        /// Number of applied entries between snapshots. 0 disables snapshots.
        pub snapshot_every: u64 = 500, OptionKind::Int(0, MAX_INT_OPTION);
        /// Number of entries retained after log compaction, so that a slow follower can catch up
        /// without a snapshot.
        pub catch_up_entries: u64 = 50, OptionKind::Int(0, MAX_INT_OPTION);
    }
}

impl PortableSettings {
    /// Returns the minimum election timeout in nanoseconds.
    #[must_use]
    pub fn election_timeout(&self) -> Nanos {
        self.tick.saturating_mul(self.election_ticks.into())
    }

    /// Returns the heartbeat interval in nanoseconds.
    #[must_use]
    pub fn heartbeat_interval(&self) -> Nanos {
        self.tick.saturating_mul(self.heartbeat_ticks.into())
    }
}

/// The node configuration that a scenario specifies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeSettings {
    /// The settings that apply to every system.
    pub portable: PortableSettings,
    /// The read mode that clients will request (`workload.read`).
    pub read_mode: ReadMode,
    /// The name of the behavior profile that the scenario selects, or `None` for the default
    /// profile. A profile makes the system imitate another implementation, such as etcd's
    /// `raftexample`.
    pub profile: Option<String>,
    /// The values of the system-specific options. A scenario can run on several systems, so some of
    /// these may be meant for another system.
    pub options: OptionValues,
}

impl NodeSettings {
    /// Builds the options struct `T` from the scenario's values. Options that are missing or
    /// invalid get their default values.
    #[must_use]
    pub fn options<T: SystemOptions>(&self) -> T {
        let mut options = T::default();
        assign(&mut options, |key| self.options.get(key));
        options
    }
}

/// Overwrites each field of `options` for which `lookup` returns a valid value.
pub(crate) fn assign<T: Options>(options: &mut T, lookup: impl Fn(&str) -> Option<OptionValue>) {
    for field in T::FIELDS {
        match lookup(field.key).filter(|value| field.kind.is_valid_value(*value)) {
            Some(OptionValue::Duration(nanos)) => (field.set)(options, OptionValue::Int(nanos)),
            Some(value) => (field.set)(options, value),
            None => {}
        }
    }
}

/// Values of system-specific options, by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OptionValues(BTreeMap<String, OptionValue>);

impl OptionValues {
    /// Returns the value of an option, or `None` if it is not set.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<OptionValue> {
        self.0.get(key).copied()
    }

    /// Sets an option, replacing any previous value.
    pub fn set(&mut self, key: &str, value: OptionValue) {
        self.0.insert(key.to_owned(), value);
    }

    /// Iterates over the options in alphabetical order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, OptionValue)> {
        self.0.iter().map(|(key, value)| (key.as_str(), *value))
    }
}

/// The declaration of one system-specific option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OptionSpec {
    /// The key in the `[node]` table, such as `segment-bytes`.
    pub key: &'static str,
    /// The description shown in the scenario schema and in the reference documentation for scenario
    /// keys.
    pub about: &'static str,
    /// The type and range: [`OptionKind::Flag`], [`OptionKind::Int`] or [`OptionKind::Duration`].
    pub kind: OptionKind,
    /// The value that is used if the scenario does not set the option.
    pub default: OptionValue,
    /// Whether the option may have a different value on each node, which allows a `restart` fault
    /// to change it.
    pub per_node: bool,
    /// The values that swarm testing tries.
    pub sampling: Sampling,
}

/// The values of a system-specific option that a scenario with `sample-options = true`, such as
/// `swarm`, chooses from for each seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sampling {
    /// Values derived from the option's type, range and default; see
    /// [`OptionSpec::sampled_values`].
    Derived,
    /// The default and these values, which are 0 or 1 for a flag and in nanoseconds for a duration.
    Values(&'static [u64]),
    /// Only the default, for the given reason. Use this if other values are unsafe by design.
    Excluded(&'static str),
}

impl OptionSpec {
    /// Declares an option. `default` is 0 or 1 for a flag, and in nanoseconds for a duration.
    ///
    /// # Panics
    ///
    /// Panics if `key` is [invalid](Self::is_valid_key), if `kind` is not a flag, an integer or a
    /// duration, or if `default` is out of range. In a constant, this is a compile error.
    #[must_use]
    pub const fn new(
        key: &'static str,
        about: &'static str,
        kind: OptionKind,
        default: u64,
    ) -> Self {
        assert!(Self::is_valid_key(key), "the key of an option is invalid");
        let default = typed_value(kind, default);
        assert!(kind.is_valid_value(default), "the default of an option is out of range");
        OptionSpec { key, about, kind, default, per_node: false, sampling: Sampling::Derived }
    }

    /// Returns whether `key` consists of one or more ASCII letters, digits, hyphens and underscores.
    /// A scenario can't refer to any other key as `node.KEY`.
    #[must_use]
    pub const fn is_valid_key(key: &str) -> bool {
        let mut bytes = key.as_bytes();
        while let [b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_', rest @ ..] = bytes {
            bytes = rest;
        }
        bytes.is_empty() && !key.is_empty()
    }

    /// Sets the values that swarm testing tries.
    ///
    /// # Panics
    ///
    /// Panics if a value is out of range, or if the reason for an exclusion is empty. In a constant,
    /// this is a compile error.
    #[must_use]
    pub const fn with_sampling(self, sampling: Sampling) -> Self {
        match sampling {
            Sampling::Derived => {}
            Sampling::Values(mut values) => {
                while let [value, rest @ ..] = values {
                    let is_valid = self.kind.is_valid_value(typed_value(self.kind, *value));
                    assert!(is_valid, "a sampled value of an option is out of range");
                    values = rest;
                }
            }
            Sampling::Excluded(reason) => {
                assert!(!reason.is_empty(), "an exclusion needs a reason")
            }
        }
        OptionSpec { sampling, ..self }
    }

    /// Returns the distinct values that swarm testing tries, starting with the default.
    ///
    /// With [`Sampling::Derived`], the other values are:
    ///
    /// * For a flag, the opposite of the default.
    /// * For an integer, the minimum, a value just above it, the geometric mean of the minimum and
    ///   the default, and the maximum. Numbers from 2³¹ - 1 up stand for "unlimited" and are left
    ///   out.
    /// * For a duration, half and twice the default. Extreme durations would mostly stall the
    ///   system or flood it with timers.
    #[must_use]
    pub fn sampled_values(&self) -> Vec<OptionValue> {
        let numbers = match (self.sampling, self.kind, self.default) {
            (Sampling::Excluded(_), ..) => Vec::new(),
            (Sampling::Values(values), ..) => values.to_vec(),
            (Sampling::Derived, OptionKind::Int(min, max), OptionValue::Int(default)) => {
                let is_finite = |number: &u64| *number < i32::MAX.unsigned_abs().into();
                let middle = (min.max(1).saturating_mul(default.min(1 << 20))).isqrt();
                let numbers = [min, min.saturating_mul(2).max(1), middle, max];
                numbers.into_iter().filter(is_finite).collect()
            }
            (Sampling::Derived, _, OptionValue::Duration(default)) => {
                vec![default / 2, default.saturating_mul(2)]
            }
            (Sampling::Derived, ..) => vec![0, 1],
        };

        let mut values = vec![self.default];
        for value in numbers.into_iter().map(|number| typed_value(self.kind, number)) {
            if self.kind.is_valid_value(value) && !values.contains(&value) {
                values.push(value);
            }
        }
        values
    }
}

const fn typed_value(kind: OptionKind, number: u64) -> OptionValue {
    match kind {
        OptionKind::Flag => OptionValue::Flag(number != 0),
        OptionKind::Int(..) => OptionValue::Int(number),
        OptionKind::Duration(_) => OptionValue::Duration(number),
        _ => panic!("a system-specific option must be a flag, an integer or a duration"),
    }
}

/// A struct of system-specific options. Implemented by [`system_options!`](crate::system_options).
pub trait SystemOptions: Options {
    /// The declaration of each option in the struct. Assign this to [`SettingsSupport::options`].
    const SPECS: &'static [OptionSpec];
}

/// Declares a struct of system-specific options.
///
/// Each field has a doc comment, a type (`bool`, `u32` or `u64`), a default and an
/// [`OptionKind`](crate::options::OptionKind). Its key in scenarios is the field name with hyphens. Add
/// `per node` if nodes may have different values, so that a `restart` fault can change the option.
/// The `swarm` scenario samples every option; add `sample` and a [`Sampling`] to choose the values
/// yourself or to exclude the option. Fields in an optional `and { ... }` block have only a
/// default, and scenarios cannot set them.
///
/// See the [`settings`](crate::settings) module for an example.
#[macro_export]
macro_rules! system_options {
    (
        $(#[doc = $about:literal])+
        pub struct $name:ident {
            $(
                $(#[doc = $doc:literal])+
                pub $field:ident: $type:ty = $default:expr, $kind:expr
                    $(, per $node:ident)? $(, sample $sampling:expr)?;
            )+
        }
        $(and $more:tt)?
    ) => {
        $crate::options! {
            $(#[doc = $about])+
            pub struct $name { $($(#[doc = $doc])+ pub $field: $type = $default, $kind;)+ }
            $(and $more)?
        }

        impl $crate::SystemOptions for $name {
            const SPECS: &'static [$crate::OptionSpec] = &[$({
                let key = $crate::key!($field);
                let about = concat!($($doc),+).trim_ascii();
                let default: $type = $default;
                $crate::OptionSpec {
                    per_node: !stringify!($($node)?).is_empty(),
                    ..$crate::OptionSpec::new(key, about, $kind, default as u64)
                }
                $(.with_sampling($sampling))?
            }),+];
        }
    };
}

/// Whether a system uses the scenario's value for a node setting, uses a fixed value, or ignores
/// the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support<T> {
    /// The system uses the scenario's value. If a `restart` fault changes the value, the system
    /// applies the change in [`System::apply_overrides`](crate::System::apply_overrides).
    Honored,
    /// The system uses this value, regardless of the scenario.
    Fixed(T),
    /// The system ignores the setting, and its effective value is unknown or not applicable.
    Unknown,
}

impl<T: PartialEq> Support<T> {
    /// Returns the value that the system actually uses when the scenario specifies `requested`, or
    /// `None` if the value is unknown.
    pub fn effective_value(self, requested: T) -> Option<T> {
        match self {
            Support::Honored => Some(requested),
            Support::Fixed(value) => Some(value),
            Support::Unknown => None,
        }
    }

    fn map<U>(self, convert: fn(T) -> U) -> Support<U> {
        match self {
            Support::Honored => Support::Honored,
            Support::Fixed(value) => Support::Fixed(convert(value)),
            Support::Unknown => Support::Unknown,
        }
    }
}

/// Declares, for each node setting, whether a system uses the scenario's value, uses a fixed value,
/// or ignores the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SettingsSupport {
    /// How the system handles the minimum election timeout (`tick` times `election-ticks`). A fixed
    /// value is in nanoseconds.
    pub election_timeout: Support<Nanos>,
    /// How the system handles the heartbeat interval (`tick` times `heartbeat-ticks`). A fixed
    /// value is in nanoseconds.
    pub heartbeat_interval: Support<Nanos>,
    /// How the system handles [`PortableSettings::pre_vote`].
    pub pre_vote: Support<bool>,
    /// How the system handles [`PortableSettings::check_quorum`].
    pub check_quorum: Support<bool>,
    /// How the system handles [`PortableSettings::snapshot_every`].
    pub snapshot_every: Support<u64>,
    /// How the system handles [`PortableSettings::catch_up_entries`].
    pub catch_up_entries: Support<u64>,
    /// Whether the system uses the requested read mode or always uses a fixed one.
    ///
    /// Each request specifies its own mode, so the scenario's read mode is reported as unsupported
    /// only if the system has a different fixed mode. Lease reads also require
    /// [`Capabilities::lease_reads`](crate::Capabilities::lease_reads).
    pub read_mode: Support<ReadMode>,
    /// The system-specific options; see [`SystemOptions::SPECS`].
    pub options: &'static [OptionSpec],
    /// The names of the non-default behavior profiles that the system implements. A scenario
    /// selects one with its `profile` key.
    pub profiles: &'static [&'static str],
    /// Reserves room for new fields. Unlike `#[non_exhaustive]`, it allows the `..base` syntax.
    #[doc(hidden)]
    pub _non_exhaustive: (),
}

impl SettingsSupport {
    /// The declaration for a system that ignores all node settings and has no options of its own.
    pub const UNKNOWN: SettingsSupport = SettingsSupport {
        election_timeout: Support::Unknown,
        heartbeat_interval: Support::Unknown,
        pre_vote: Support::Unknown,
        check_quorum: Support::Unknown,
        snapshot_every: Support::Unknown,
        catch_up_entries: Support::Unknown,
        read_mode: Support::Unknown,
        options: &[],
        profiles: &[],
        _non_exhaustive: (),
    };

    /// The declaration for a system that honors every portable setting and has no options of its
    /// own.
    pub const ALL: SettingsSupport = SettingsSupport {
        election_timeout: Support::Honored,
        heartbeat_interval: Support::Honored,
        pre_vote: Support::Honored,
        check_quorum: Support::Honored,
        snapshot_every: Support::Honored,
        catch_up_entries: Support::Honored,
        read_mode: Support::Honored,
        ..SettingsSupport::UNKNOWN
    };

    /// Returns the declaration of a system-specific option.
    #[must_use]
    pub fn option(&self, key: &str) -> Option<&'static OptionSpec> {
        self.options.iter().find(|option| option.key == key)
    }

    /// Returns whether the system honors, fixes or ignores the given key of the `[node]` table. The
    /// key may be a portable setting or a system-specific option.
    ///
    /// A fixed value for `election-ticks` or `heartbeat-ticks` is returned as an
    /// [`OptionValue::Duration`], not as a number of ticks. `tick` counts as honored if either of
    /// those two keys is honored.
    #[must_use]
    pub fn support_for(&self, key: &str) -> Support<OptionValue> {
        let timings = [self.election_timeout, self.heartbeat_interval];
        match key {
            "tick" if timings.contains(&Support::Honored) => Support::Honored,
            "election-ticks" => self.election_timeout.map(OptionValue::Duration),
            "heartbeat-ticks" => self.heartbeat_interval.map(OptionValue::Duration),
            "pre-vote" => self.pre_vote.map(OptionValue::Flag),
            "check-quorum" => self.check_quorum.map(OptionValue::Flag),
            "snapshot-every" => self.snapshot_every.map(OptionValue::Int),
            "catch-up-entries" => self.catch_up_entries.map(OptionValue::Int),
            _ if self.option(key).is_some() => Support::Honored,
            _ => Support::Unknown,
        }
    }

    /// Returns true if a `restart` fault can set `key` to `value` on one node.
    #[must_use]
    pub fn can_change(&self, key: &str, value: OptionValue) -> bool {
        match self.option(key) {
            Some(option) => option.per_node && option.kind.is_valid_value(value),
            None => self.support_for(key) == Support::Honored,
        }
    }

    /// Returns the scenario keys, such as `node.pre-vote`, for which the system doesn't use the
    /// requested value. A [`Support::Unknown`] setting is listed only if the scenario gives it a
    /// non-default value.
    #[must_use]
    pub fn unsupported_settings(&self, settings: &NodeSettings) -> Vec<String> {
        let mut keys = Vec::new();

        let requested = comparable(&settings.portable);
        let defaults = comparable(&PortableSettings::default());
        for ((key, value), (_, default)) in requested.into_iter().zip(defaults) {
            let effective = self.support_for(key).effective_value(value).unwrap_or(default);
            if effective != value {
                keys.push(format!("node.{key}"));
            }
        }

        for (key, value) in settings.options.iter() {
            let is_supported = match self.option(key) {
                Some(option) => option.kind.is_valid_value(value),
                // A system that has no workarounds already runs without them.
                None => key == WORKAROUNDS_KEY && value == OptionValue::Flag(false),
            };
            if !is_supported {
                keys.push(format!("node.{key}"));
            }
        }

        if matches!(self.read_mode, Support::Fixed(mode) if mode != settings.read_mode) {
            keys.push("workload.read".to_owned());
        }
        if settings.profile.as_deref().is_some_and(|profile| !self.profiles.contains(&profile)) {
            keys.push("profile".to_owned());
        }
        keys
    }
}

/// Returns the portable settings as key-value pairs, with tick counts converted to durations so
/// that they can be compared with the results of [`SettingsSupport::support_for`].
fn comparable(settings: &PortableSettings) -> [(&'static str, OptionValue); 6] {
    [
        ("election-ticks", OptionValue::Duration(settings.election_timeout())),
        ("heartbeat-ticks", OptionValue::Duration(settings.heartbeat_interval())),
        ("pre-vote", OptionValue::Flag(settings.pre_vote)),
        ("check-quorum", OptionValue::Flag(settings.check_quorum)),
        ("snapshot-every", OptionValue::Int(settings.snapshot_every)),
        ("catch-up-entries", OptionValue::Int(settings.catch_up_entries)),
    ]
}

#[cfg(test)]
#[allow(unreachable_pub, reason = "`system_options!` declares a public struct")]
mod tests {
    use super::*;
    use crate::ConfigOverrides;

    system_options! {
        /// Options for tests.
        pub struct Tuning {
            /// An integer.
            pub batch_size: u32 = 64, OptionKind::Int(1, 100), per node;
            /// A duration.
            pub linger: Nanos = MILLISECOND, OptionKind::Duration(1);
        }
    }

    const TUNED: SettingsSupport =
        SettingsSupport { options: Tuning::SPECS, ..SettingsSupport::ALL };

    #[test]
    fn every_portable_setting_can_be_honored() {
        for field in PortableSettings::FIELDS {
            assert_eq!(
                SettingsSupport::ALL.support_for(field.key),
                Support::Honored,
                "{}",
                field.key
            );
            assert_eq!(
                SettingsSupport::UNKNOWN.support_for(field.key),
                Support::Unknown,
                "{}",
                field.key
            );
        }
    }

    #[test]
    fn invalid_and_undeclared_options_are_ignored_and_reported() {
        let mut settings = NodeSettings::default();
        settings.options.set("batch-size", OptionValue::Int(u64::MAX));
        settings.options.set("linger", OptionValue::Duration(7));
        settings.options.set("other", OptionValue::Flag(true));
        assert_eq!(settings.options::<Tuning>(), Tuning { batch_size: 64, linger: 7 });
        assert_eq!(TUNED.unsupported_settings(&settings), ["node.batch-size", "node.other"]);
    }

    #[test]
    fn unknown_setting_is_reported_only_if_changed() {
        let mut settings = NodeSettings::default();
        assert!(SettingsSupport::UNKNOWN.unsupported_settings(&settings).is_empty());
        settings.portable.snapshot_every = 3;
        assert_eq!(
            SettingsSupport::UNKNOWN.unsupported_settings(&settings),
            ["node.snapshot-every"]
        );
    }

    #[test]
    fn fixed_setting_is_reported_unless_it_matches() {
        let support =
            SettingsSupport { election_timeout: Support::Fixed(300 * MILLISECOND), ..TUNED };
        let mut settings = NodeSettings::default();
        assert_eq!(support.unsupported_settings(&settings), ["node.election-ticks"]);
        settings.portable.tick *= 2;
        assert!(support.unsupported_settings(&settings).is_empty());
    }

    #[test]
    fn sampled_values_follow_the_declaration() {
        use OptionValue::{Duration, Flag, Int};
        let spec = |kind, default| OptionSpec::new("key", "About.", kind, default);
        let values = |kind, default| spec(kind, default).sampled_values();
        assert_eq!(values(OptionKind::Flag, 1), [Flag(true), Flag(false)]);
        assert_eq!(values(OptionKind::Int(1, 100), 64), [64, 1, 2, 8, 100].map(Int));
        assert_eq!(values(OptionKind::Int(3, 3), 3), [Int(3)]);
        let unlimited = values(OptionKind::Int(0, MAX_INT_OPTION), MAX_INT_OPTION);
        assert_eq!(unlimited, [MAX_INT_OPTION, 0, 1, 1024].map(Int));
        assert_eq!(values(OptionKind::Duration(8), 10), [10, 20].map(Duration));
        let with = |sampling| spec(OptionKind::Int(1, 9), 5).with_sampling(sampling);
        assert_eq!(with(Sampling::Values(&[7, 5])).sampled_values(), [5, 7].map(Int));
        assert_eq!(with(Sampling::Excluded("it is unsafe")).sampled_values(), [Int(5)]);
    }

    #[test]
    fn restart_changes_only_per_node_options() {
        assert!(TUNED.can_change("batch-size", OptionValue::Int(2)));
        assert!(!TUNED.can_change("batch-size", OptionValue::Int(0)));
        assert!(!TUNED.can_change("linger", OptionValue::Duration(2)));
        let mut tuning = Tuning::default();
        ConfigOverrides(vec![("batch-size".into(), OptionValue::Int(2))]).apply(&mut tuning);
        assert_eq!(tuning.batch_size, 2);
    }
}
