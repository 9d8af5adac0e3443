//! The settings of the built-in node.

use squall_system::options::{MAX_INT_OPTION, OptionKind, OptionValue};
use squall_system::{
    ConfigOverrides, Nanos, NodeSet, NodeSettings, PortableSettings, ReadMode, Sampling,
    SettingsSupport, SystemOptions as _, system_options,
};

use crate::semantics::{AckMode, Semantics};

/// The scenario profile that selects the semantics of [`Config::raftexample`].
const RAFTEXAMPLE: &str = "raftexample";

/// The lower limit of `inflight-appends-max` when `ready-on-tick` is set.
const MIN_INFLIGHT_ON_TICK: u32 = 8;

/// Byte limits at or above this value are treated as unlimited.
pub(crate) const UNLIMITED: u64 = MAX_INT_OPTION;

system_options! {
    /// The settings of a built-in node. All nodes should normally use the same settings. If a
    /// setting must match across nodes for safety, its documentation says so.
    pub struct Config {
        /// The size in bytes at which the write-ahead log starts a new segment.
        pub segment_bytes: u64 = 64 << 10, OptionKind::Int(512, MAX_INT_OPTION), per node;
        /// The total size in bytes of uncommitted entries above which the leader rejects proposals.
        pub uncommitted_bytes_max: u64 = 1 << 20, OptionKind::Int(1, MAX_INT_OPTION), per node,
            // Small proposals starve any that needs almost the whole limit, such as a
            // compare-and-set of two 1,000-byte values under a limit of 2 KiB.
            sample Sampling::Values(&[4_096]);
        /// The maximum number of client sessions. The least recently used session is evicted first.
        /// Must be the same on all nodes, because the session table is replicated.
        pub sessions_max: u64 = 1_000, OptionKind::Int(1, MAX_INT_OPTION),
            // Sessions expire often only if there are more clients than sessions. With a much
            // lower limit, every session could be evicted before its first use.
            sample Sampling::Values(&[6, 24]);
        /// Whether followers forward proposals to the leader instead of redirecting the client.
        /// Leaders accept forwarded proposals regardless of this setting.
        pub forward: bool = true, OptionKind::Flag, per node;
        /// Whether the node keeps handling inputs while its log is written and synced. Messages
        /// that acknowledge entries are held until those entries are durable.
        pub async_persist: bool = false, OptionKind::Flag;
        /// The chunk size for snapshots, in bytes. A larger state is written and sent in chunks in
        /// the background.
        pub snapshot_chunk_bytes: u64 = UNLIMITED, OptionKind::Int(64, MAX_INT_OPTION),
            sample Sampling::Values(&[256, 512, 4_096]);
        /// The format in which the node writes commands and snapshots. Format 1 imitates an older
        /// release and doesn't support chunked snapshots. Every node reads both formats.
        pub format: u64 = 2, OptionKind::Int(1, 2), per node;
        /// Whether the `spec` check applies to the node. Turn this off to see the consequences of
        /// an injected bug, instead of its first faulty step.
        pub check_spec: bool = true, OptionKind::Flag,
            sample Sampling::Excluded("it only turns off a check");
        /// The maximum number of unacknowledged append messages per follower.
        pub inflight_appends_max: u32 = 256, OptionKind::Int(1, 256), per node,
            // One entry per round trip cannot keep up with the clients' retries.
            sample Sampling::Values(&[2, 8]);
        /// The maximum size in bytes of the entries in one append message. A message always has
        /// room for one entry.
        pub append_bytes_max: u64 = 64 << 10, OptionKind::Int(0, MAX_INT_OPTION), per node,
            sample Sampling::Values(&[0, 400]);
        /// The maximum size in bytes of the committed entries in one `Ready`. A `Ready` always has
        /// room for one entry.
        pub ready_bytes_max: u64 = UNLIMITED, OptionKind::Int(0, MAX_INT_OPTION), per node,
            sample Sampling::Values(&[0, 400]);
        /// Whether a leader adds new entries to an append message that it has not sent yet.
        pub batch_appends: bool = false, OptionKind::Flag, per node;
        /// Whether a leader announces a new commit index at once, instead of with its next message.
        pub broadcast_commit: bool = true, OptionKind::Flag, per node;
        /// Whether the node processes the library's output only once per tick, so that each `Ready`
        /// covers many inputs. A round trip then takes two ticks, so `inflight-appends-max` is
        /// raised to at least 8.
        pub ready_on_tick: bool = false, OptionKind::Flag, per node;
        /// The number of ticks between applying batches of committed entries, which imitates a
        /// separate apply thread. With 0, entries are applied as soon as they are committed.
        pub apply_every_ticks: u64 = 0, OptionKind::Int(0, 100), per node,
            sample Sampling::Values(&[1, 5]);
        /// The total size in bytes of newly applied entries that triggers a snapshot.
        ///
        /// Setting this also postpones each snapshot until those entries reach half the size of the
        /// state machine, which bounds write amplification. By default, only the number of entries
        /// triggers snapshots.
        pub snapshot_bytes: u64 = UNLIMITED, OptionKind::Int(0, MAX_INT_OPTION), per node,
            sample Sampling::Values(&[2_000]);
        /// The maximum size in bytes of the entries retained after compaction for slow followers.
        pub catch_up_bytes: u64 = UNLIMITED, OptionKind::Int(0, MAX_INT_OPTION), per node,
            sample Sampling::Values(&[2_000]);
    } and {
        /// The interval between ticks of the Raft clock.
        pub tick: Nanos = PortableSettings::default().tick;
        /// The minimum election timeout in ticks. Each timeout is random, between this value and
        /// twice this value. Must be greater than `heartbeat-ticks`, and the same on all nodes if
        /// lease reads are used.
        pub election_ticks: u32 = PortableSettings::default().election_ticks;
        /// The heartbeat interval in ticks.
        pub heartbeat_ticks: u32 = PortableSettings::default().heartbeat_ticks;
        /// Whether a node runs a pre-vote before starting an election (*thesis §9.6*).
        pub pre_vote: bool = PortableSettings::default().pre_vote;
        /// Whether a leader steps down when it loses contact with a quorum, and followers ignore
        /// vote requests while they hear from a leader (*thesis §6.2, §4.2.3*).
        pub check_quorum: bool = PortableSettings::default().check_quorum;
        /// The number of applied entries between snapshots. 0 disables snapshots.
        pub snapshot_every: u64 = PortableSettings::default().snapshot_every;
        /// The number of entries retained after compaction so that slow followers can catch up. 0
        /// is treated as 1.
        pub catch_up_entries: u64 = PortableSettings::default().catch_up_entries;
        /// The size in bytes above which recovery treats a write-ahead log record as corrupt.
        pub record_bytes_max: u64 = u64::MAX;
        /// The number of election timeouts after which an unacknowledged snapshot is considered
        /// lost. 0 waits forever.
        pub snapshot_patience: u32 = 4;
        /// The number of ticks after which an unanswered read index request is retried. Must be
        /// positive.
        pub read_retry_ticks: u32 = 5;
        /// Whether lease reads are enabled. If so, a node ignores vote requests for
        /// `election_ticks` after it starts or hears from a leader, except during a leadership
        /// transfer. Must be the same on all nodes. If disabled, [`squall_system::ReadMode::Lease`]
        /// falls back to read index.
        pub leases: bool = true;
        /// The voters to use for quorums instead of the membership in the log, or an empty set to
        /// use the log. This override is for disaster recovery, and only lasts until the node next
        /// restarts.
        pub forced_members: NodeSet = NodeSet::EMPTY;
        /// Deviations from correct behavior, used to inject bugs.
        pub semantics: Semantics = Semantics::default();
    }
}

impl Config {
    /// The scenario settings that the built-in node supports: all settings that are common to Raft
    /// implementations, and the node's own options.
    pub const SUPPORT: SettingsSupport = SettingsSupport {
        options: Config::SPECS,
        profiles: &[RAFTEXAMPLE],
        ..SettingsSupport::ALL
    };

    /// Creates a node configuration from a scenario's node settings.
    #[must_use]
    pub fn from_settings(settings: &NodeSettings) -> Self {
        let mut config = settings.options::<Config>().with_portable(settings.portable);
        config.read_retry_ticks = config.heartbeat_ticks.max(2);
        config.leases = settings.read_mode == ReadMode::Lease;

        if settings.profile.as_deref() == Some(RAFTEXAMPLE) {
            config.forward = true;
            config.semantics = Config::raftexample().semantics;
        }
        config
    }

    fn portable(&self) -> PortableSettings {
        PortableSettings {
            tick: self.tick,
            election_ticks: self.election_ticks,
            heartbeat_ticks: self.heartbeat_ticks,
            pre_vote: self.pre_vote,
            check_quorum: self.check_quorum,
            snapshot_every: self.snapshot_every,
            catch_up_entries: self.catch_up_entries,
        }
    }

    fn with_portable(self, settings: PortableSettings) -> Self {
        Config {
            tick: settings.tick,
            election_ticks: settings.election_ticks,
            heartbeat_ticks: settings.heartbeat_ticks,
            pre_vote: settings.pre_vote,
            check_quorum: settings.check_quorum,
            snapshot_every: settings.snapshot_every,
            catch_up_entries: settings.catch_up_entries,
            ..self
        }
    }

    /// Returns a configuration that imitates etcd's raftexample as of 2018. It acknowledges writes
    /// when they are proposed, records a snapshot before its file is durable, saves the hard state
    /// before a snapshot, and uses neither pre-vote nor check-quorum.
    #[must_use]
    pub fn raftexample() -> Self {
        Config {
            pre_vote: false,
            check_quorum: false,
            leases: false,
            semantics: Semantics {
                acknowledge: AckMode::Proposed,
                mark_before_snapshot: true,
                hard_state_first: true,
                unguarded_terms: true,
                ..Semantics::default()
            },
            ..Config::default()
        }
    }

    /// Returns a copy of this configuration with `overrides` applied. Overrides change a node's
    /// settings when it restarts.
    #[must_use]
    pub fn with_overrides(&self, overrides: &ConfigOverrides) -> Config {
        let mut portable = self.portable();
        overrides.apply(&mut portable);
        let mut config = self.with_portable(portable);

        overrides.apply(&mut config);
        if let Some(OptionValue::Int(bits)) = overrides.get(ConfigOverrides::MEMBERS_KEY) {
            config.forced_members = NodeSet::from_bits(bits);
        }
        config
    }

    /// Builds the `raft` crate's configuration.
    pub(crate) fn raft_config(&self, id: u64, applied: u64) -> raft::Config {
        assert!(self.tick > 0, "`tick` must be positive");
        assert!(self.read_retry_ticks > 0, "`read_retry_ticks` must be positive");

        let inflight_min = if self.ready_on_tick { MIN_INFLIGHT_ON_TICK } else { 1 };
        raft::Config {
            id,
            election_tick: self.election_ticks as usize,
            heartbeat_tick: self.heartbeat_ticks as usize,
            applied,
            // The library requires `max_size_per_msg <= max_uncommitted_size`.
            max_size_per_msg: self.uncommitted_bytes_max.min(self.append_bytes_max),
            max_inflight_msgs: self.inflight_appends_max.max(inflight_min) as usize,
            max_committed_size_per_ready: self.ready_bytes_max,
            batch_append: self.batch_appends,
            skip_bcast_commit: !self.broadcast_commit,
            check_quorum: self.check_quorum,
            pre_vote: self.pre_vote,
            min_election_tick: self.election_ticks as usize,
            // Only affects the library's own random timeout, which `ElectionTimeout` overrides.
            max_election_tick: usize::MAX / 2,
            read_only_option: raft::ReadOnlyOption::Safe,
            max_uncommitted_size: match self.semantics.unbounded_proposals {
                true => raft::NO_LIMIT,
                false => self.uncommitted_bytes_max,
            },
            ..raft::Config::default()
        }
    }
}
