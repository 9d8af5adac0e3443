//! The configuration of a simulated openraft node.

use std::sync::LazyLock;

use squall_system::options::{MAX_INT_OPTION, MILLISECOND, OptionKind, SECOND};
use squall_system::{
    NodeSettings, OptionSpec, PortableSettings, Sampling, SystemOptions as _, system_options,
};

system_options! {
    /// The openraft settings that scenarios can set, and that the `swarm` scenario samples. The
    /// defaults are openraft's own. An application's `configure` method takes precedence. The
    /// first option applies only to 0.9, and those after the fifth only to 0.10.
    pub struct LibraryOptions {
        /// The maximum size in bytes of one chunk of a snapshot (`snapshot_max_chunk_size`).
        pub snapshot_chunk_bytes: u64 = 3 << 20, OptionKind::Int(1, 1 << 30), per node,
            sample Sampling::Values(&[2048]);
        /// The maximum number of entries in one append request (`max_payload_entries`).
        pub append_entries_max: u64 = 300, OptionKind::Int(1, MAX_INT_OPTION), per node,
            sample Sampling::Values(&[3]);
        /// The minimum number of entries that are purged at once (`purge_batch_size`).
        pub purge_entries_min: u64 = 1, OptionKind::Int(1, MAX_INT_OPTION), per node,
            sample Sampling::Values(&[16]);
        /// The time limit for sending and installing a snapshot (`install_snapshot_timeout`).
        pub snapshot_timeout: u64 = 200 * MILLISECOND, OptionKind::Duration(MILLISECOND), per node,
            sample Sampling::Values(&[SECOND]);
        /// Whether a node that is not the leader refuses a write without calling the application. This
        /// precaution would hide a bug that lets such a node accept one.
        pub check_leader: bool = true, OptionKind::Flag, per node;
        /// The maximum number of entries that are merged into one write (`max_append_entries`).
        pub write_entries_max: u64 = 4096, OptionKind::Int(1, MAX_INT_OPTION), per node,
            sample Sampling::Values(&[1]);
        /// The time for which a batch of writes waits for more of them (`api_batch_linger_ms`).
        pub batch_linger: u64 = 0, OptionKind::Duration(0), per node,
            sample Sampling::Values(&[2 * MILLISECOND]);
        /// Whether the API, notification and state machine channels hold only one message.
        pub small_channels: bool = false, OptionKind::Flag, per node;
        /// Whether commands for the state machine are buffered without a limit
        /// (`enable_unbounded_state_machine_buffer`).
        pub unbounded_apply_buffer: bool = false, OptionKind::Flag, per node;
        /// Whether replication starts as soon as `append` returns (`broadcast_submitted_on_append`).
        pub replicate_on_append: bool = false, OptionKind::Flag, per node;
        /// Whether a recent response to an append replaces a heartbeat (`heartbeat_min_interval`).
        pub suppress_heartbeats: bool = false, OptionKind::Flag, per node;
        /// Whether a leader that has lost its quorum periodically stops sending
        /// (`quorum_loss_probe_interval`).
        pub probe_lost_quorum: bool = false, OptionKind::Flag, per node;
        /// Whether a restarted leader campaigns at once (`enable_leader_restore`).
        pub restore_leader: bool = true, OptionKind::Flag, per node;
        /// Whether followers apply only what the leader has applied (`enable_relaxed_read`).
        pub relaxed_reads: bool = false, OptionKind::Flag;
    }
}

const EXPOSES_A_BUG: Sampling = Sampling::Excluded("turning it off exposes a bug in openraft");

system_options! {
    /// Workarounds for known bugs in openraft, which scenarios can turn off. Only the first two
    /// options apply to 0.10.
    ///
    /// Without them, most scenarios hit a bug in the library before they can find one in the
    /// application. The workarounds apply only in simulation, so the application is still exposed to
    /// these bugs in production.
    pub struct Workarounds {
        /// Whether any workaround is active. Turn this off to use openraft exactly as documented.
        pub workarounds: bool = true, OptionKind::Flag, sample EXPOSES_A_BUG;
        /// Applies a timeout to client requests, and reports the outcome as unknown if it expires.
        /// Without this, `client_write` never returns if its node is deposed and then removed, or,
        /// in 0.9, if a snapshot replaces its log entry.
        pub time_out_requests: bool = true, OptionKind::Flag, sample EXPOSES_A_BUG;
        /// Delays purging log entries until the snapshot that replaces them has been installed.
        /// openraft starts both operations at once, so a crash can leave a follower with neither the
        /// entries nor the snapshot.
        pub delay_purge: bool = true, OptionKind::Flag, sample EXPOSES_A_BUG;
        /// Allows a restarted leader to serve reads behind the commit index until it has caught up,
        /// because it may have announced a commit index that it had not yet saved when it crashed.
        /// These reads are still checked for linearizability.
        pub allow_reads_behind_commit: bool = true, OptionKind::Flag, sample EXPOSES_A_BUG;
        /// Drops append requests from a former leader. Its replication tasks keep running, and could
        /// otherwise send the new leader's entries under the old vote, or skip entries that it has purged.
        pub drop_stale_appends: bool = true, OptionKind::Flag, sample EXPOSES_A_BUG;
        /// Delays a `HigherVote` response while the leader is waiting for its log storage. The response
        /// ends a replication task, and openraft shuts down if it then asks that task for a snapshot.
        pub delay_higher_votes: bool = true, OptionKind::Flag, sample EXPOSES_A_BUG;
        /// Refuses a membership change that doesn't retain a majority of the voters. A node that has
        /// appended its own removal no longer campaigns, and its longer log can block all elections.
        pub retain_majority: bool = true, OptionKind::Flag, sample EXPOSES_A_BUG;
    }
}

impl Workarounds {
    const NONE: Workarounds = Workarounds {
        workarounds: false,
        delay_purge: false,
        time_out_requests: false,
        allow_reads_behind_commit: false,
        drop_stale_appends: false,
        delay_higher_votes: false,
        retain_majority: false,
    };

    /// Returns the keys of these options in a scenario's `[node]` table.
    pub fn keys() -> impl Iterator<Item = &'static str> {
        Self::SPECS.iter().map(|option| option.key)
    }
}

/// Returns the declarations of the [`LibraryOptions`] and [`Workarounds`] that apply to openraft 0.9
/// or 0.10.
pub(crate) fn option_specs(is_v0_9: bool, needs_workarounds: bool) -> &'static [OptionSpec] {
    static V0_9: LazyLock<Vec<OptionSpec>> =
        LazyLock::new(|| [option_specs(true, false), Workarounds::SPECS].concat());
    static V0_10: LazyLock<Vec<OptionSpec>> =
        LazyLock::new(|| [option_specs(false, false), &Workarounds::SPECS[..2]].concat());

    match (is_v0_9, needs_workarounds) {
        (true, true) => &V0_9,
        (true, false) => &LibraryOptions::SPECS[..5],
        (false, true) => &V0_10,
        (false, false) => &LibraryOptions::SPECS[1..],
    }
}

/// The configuration of one node.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub(crate) portable: PortableSettings,
    pub(crate) options: LibraryOptions,
    workarounds: Workarounds,
}

impl Settings {
    /// Creates a node's configuration from the scenario's node settings.
    #[must_use]
    pub fn new(settings: &NodeSettings) -> Self {
        let options = settings.options();
        let workarounds = settings.options();
        Settings { portable: settings.portable, options, workarounds }
    }

    /// Returns the workarounds that are in effect for openraft 0.9 or 0.10.
    pub(crate) fn active_workarounds(&self, is_v0_9: bool, are_needed: bool) -> Workarounds {
        let Workarounds { workarounds, time_out_requests, .. } = self.workarounds;
        match (workarounds && are_needed, is_v0_9) {
            (false, _) => Workarounds::NONE,
            (true, false) => Workarounds { workarounds, time_out_requests, ..Workarounds::NONE },
            (true, true) => self.workarounds,
        }
    }
}
