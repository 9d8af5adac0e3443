//! The configuration that all adapters share: a variant of the adapter, and the scenario's settings.

use squall_system::options::MILLI;
use squall_system::{
    ConfigOverrides, Nanos, NodeSettings, PortableSettings, Random, ReadMode, SettingsSupport,
    Support,
};

/// The declaration for a minimal Raft library whose timers and snapshots the adapter drives. It has
/// no pre-vote or check-quorum, compacts its whole log, and serves reads through the log.
pub(crate) const BASIC_RAFT: SettingsSupport = SettingsSupport {
    pre_vote: Support::Fixed(false),
    check_quorum: Support::Fixed(false),
    catch_up_entries: Support::Fixed(0),
    read_mode: Support::Fixed(ReadMode::Log),
    ..SettingsSupport::ALL
};

/// The configuration of one node. `V` selects a variant of the adapter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AdapterConfig<V = ()> {
    pub(crate) variant: V,
    pub(crate) settings: PortableSettings,
    pub(crate) read_mode: ReadMode,
}

impl<V: Copy> AdapterConfig<V> {
    pub(crate) fn new(variant: V, settings: &NodeSettings) -> Self {
        AdapterConfig { variant, settings: settings.portable, read_mode: settings.read_mode }
    }

    /// Returns the configuration after a restart with `overrides`.
    pub(crate) fn with(mut self, overrides: &ConfigOverrides) -> Self {
        overrides.apply(&mut self.settings);
        self
    }

    /// Returns the read mode of an adapter that implements read-index reads, and serves other reads
    /// through the log. The simulator replaces lease reads with read-index reads.
    pub(crate) fn read_index_or_log(&self) -> Support<ReadMode> {
        Support::Fixed(match self.read_mode {
            ReadMode::ReadIndex | ReadMode::Lease => ReadMode::ReadIndex,
            ReadMode::Log | ReadMode::Local => ReadMode::Log,
        })
    }
}

/// Samples an election timeout between the configured one and twice that, in steps of 1 ms.
pub(crate) fn random_election_timeout(
    settings: &PortableSettings,
    random: &mut dyn Random,
) -> Nanos {
    let timeout = settings.election_timeout();
    let steps = (timeout / MILLI).clamp(1, u32::MAX.into());
    timeout.saturating_add(random.below(steps) * MILLI)
}

/// Returns true if `entries` applied since the last snapshot call for a new one.
pub(crate) fn is_snapshot_due(settings: &PortableSettings, entries: u64) -> bool {
    settings.snapshot_every > 0 && entries >= settings.snapshot_every
}
