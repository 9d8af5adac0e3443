//! How one node is set up, and what it means by "done".

use squall_system::options::{INT_MAX, Kind, Value};
use squall_system::{
    Nanos, NodeSet, NodeSettings, PortableSettings, ReadMode, SettingsSupport, Setup,
    SystemOptions as _, system_options,
};

use crate::semantics::{Acknowledge, Semantics};

/// The scenario profile that selects the semantics of [`Config::raftexample`].
const RAFTEXAMPLE: &str = "raftexample";

/// A low estimate of the size of an entry in the write-ahead log.
const ENTRY_BYTES_MIN: u64 = 32;

system_options! {
    /// How each node is set up. Every node of a cluster should have the same options; those that
    /// must be equal for safety say so.
    pub struct Config {
        /// Size at which a segment of the write-ahead log is closed, in bytes.
        pub segment_bytes: u64 = 64 << 10, Kind::Int(512, INT_MAX), per node;
        /// Bytes of uncommitted proposals above which a leader refuses more.
        pub uncommitted_bytes_max: u64 = 1 << 20, Kind::Int(1, INT_MAX), per node;
        /// Client sessions held; the one unused for the most entries is expired first. Equal on all
        /// nodes: the table is replicated state.
        pub sessions_max: u64 = 1_000, Kind::Int(1, INT_MAX);
        /// Whether a follower forwards proposals to the leader. Otherwise it answers with the
        /// leader that it knows. Forwarded proposals are always accepted.
        pub forward: bool = true, Kind::Flag, per node;
        /// Whether a node goes on while its log is saved. Messages that promise a part of the log
        /// wait until that part is durable.
        pub async_persist: bool = false, Kind::Flag;
        /// Bytes of the state above which a snapshot is written and sent in pieces of this size, while the
        /// node goes on.
        pub snapshot_piece_bytes: u64 = INT_MAX, Kind::Int(64, INT_MAX);
        /// Format in which a node writes commands and states, in messages, log and snapshots: 1 is that of the
        /// release before, which knows no snapshots in pieces. Each node reads both.
        pub format: u64 = 2, Kind::Int(1, 2), per node;
    } and {
        /// Time between two ticks.
        pub tick: Nanos = PortableSettings::default().tick;
        /// Ticks without a leader before an election; each wait is drawn from this to twice this.
        /// Above `heartbeat-ticks`. Equal on all nodes if reads use leases.
        pub election_ticks: u32 = PortableSettings::default().election_ticks;
        /// Ticks between heartbeats.
        pub heartbeat_ticks: u32 = PortableSettings::default().heartbeat_ticks;
        /// Whether elections begin with a pre-vote (*thesis §9.6*).
        pub pre_vote: bool = PortableSettings::default().pre_vote;
        /// Whether a leader without a quorum steps down, and followers that hear a leader refuse to
        /// vote (*thesis §6.2, §4.2.3*).
        pub check_quorum: bool = PortableSettings::default().check_quorum;
        /// Applied entries between snapshots; 0 for never.
        pub snapshot_every: u64 = PortableSettings::default().snapshot_every;
        /// Entries kept in the log after a snapshot, for slow followers. 0 counts as 1.
        pub catch_up_entries: u64 = PortableSettings::default().catch_up_entries;
        /// Bytes of applied entries after which a snapshot is due. The log may also grow to half of the
        /// state, because a snapshot writes all of that. `u64::MAX`: entries alone are counted.
        pub snapshot_bytes: u64 = u64::MAX;
        /// Bytes of entries kept in the log after a snapshot, for slow followers.
        pub catch_up_bytes: u64 = u64::MAX;
        /// Bytes of one record of the write-ahead log beyond which a start takes it for damage.
        pub record_bytes_max: u64 = u64::MAX;
        /// Election timeouts after which a snapshot counts as lost if the transport reports
        /// nothing; 0 for never.
        pub snapshot_patience: u32 = 4;
        /// Ticks after which a round of reads that was not answered is tried again. Above 0.
        pub read_retry_ticks: u32 = 5;
        /// Whether lease reads are prepared: a node that heard a leader, or has just started, gives
        /// no vote for `election_ticks` (unless leadership is being transferred). Equal on all
        /// nodes. Off: [`squall_system::ReadMode::Lease`] is served as read-index.
        pub leases: bool = true;
        /// If not empty: the voters among whom votes and commits are counted, whatever the log says. For one
        /// start, after a disaster.
        pub forced_members: NodeSet = NodeSet::EMPTY;
        /// What the node promises.
        pub semantics: Semantics = Semantics::default();
    }
}

impl Config {
    /// The reference node honors every portable setting.
    pub const SUPPORT: SettingsSupport = SettingsSupport {
        options: Config::SPECS,
        profiles: &[RAFTEXAMPLE],
        ..SettingsSupport::ALL
    };

    /// Creates the configuration for a scenario's node settings.
    #[must_use]
    pub fn from_settings(settings: &NodeSettings) -> Self {
        let mut config = settings.options::<Config>().with_portable(settings.portable);
        config.read_retry_ticks = config.heartbeat_ticks.max(2);
        config.leases = settings.read_mode == ReadMode::Lease;
        if settings.profile == Some(RAFTEXAMPLE) {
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

    /// Returns an upper estimate of the number of entries in one segment of the write-ahead log.
    pub(crate) fn segment_entries_max(&self) -> u64 {
        self.segment_bytes / ENTRY_BYTES_MIN
    }

    /// The semantics of etcd's raftexample in 2018: acknowledged when proposed, forwarded by
    /// followers, the snapshot marked before its file is durable, the hard state before the
    /// entries, neither pre-vote nor check-quorum.
    #[must_use]
    pub fn raftexample() -> Self {
        Config {
            pre_vote: false,
            check_quorum: false,
            leases: false,
            semantics: Semantics {
                acknowledge: Acknowledge::Proposed,
                mark_before_snapshot: true,
                hard_state_first: true,
                ..Semantics::default()
            },
            ..Config::default()
        }
    }

    /// The same options but for what a setup names.
    #[must_use]
    pub fn with(&self, setup: &Setup) -> Config {
        let mut portable = self.portable();
        setup.apply(&mut portable);
        let mut config = self.with_portable(portable);
        setup.apply(&mut config);
        if let Some(Value::Int(bits)) = setup.get(Setup::MEMBERS) {
            config.forced_members = NodeSet::from_bits(bits);
        }
        config
    }

    /// The options as the `raft` crate wants them.
    pub(crate) fn raft(&self, id: u64, applied: u64) -> raft::Config {
        assert!(self.tick > 0, "a timer without a duration would fire for ever");
        assert!(self.read_retry_ticks > 0, "a round of reads would be tried again for ever");
        raft::Config {
            id,
            election_tick: self.election_ticks as usize,
            heartbeat_tick: self.heartbeat_ticks as usize,
            applied,
            // The library refuses to start with messages larger than what it lets wait.
            max_size_per_msg: self.uncommitted_bytes_max.min(64 << 10),
            max_inflight_msgs: 256,
            check_quorum: self.check_quorum,
            pre_vote: self.pre_vote,
            min_election_tick: self.election_ticks as usize,
            // Used by the library's own draw alone, which `election_timeout` replaces.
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
