//! The configuration of a simulated openraft node.

use squall_system::options::{MAX_INT_OPTION, OptionKind};
use squall_system::{NodeSettings, PortableSettings, Sampling, system_options};

system_options! {
    /// The openraft settings that scenarios can set, and that the `swarm` scenario samples. The
    /// defaults are openraft's own. An application's `configure` method takes precedence.
    pub struct LibraryOptions {
        /// The maximum number of entries in one append request (`max_payload_entries`).
        pub append_entries_max: u64 = 300, OptionKind::Int(1, MAX_INT_OPTION), per node,
            sample Sampling::Values(&[3]);
        /// The minimum number of entries that are purged at once (`purge_batch_size`).
        pub purge_entries_min: u64 = 1, OptionKind::Int(1, MAX_INT_OPTION), per node,
            sample Sampling::Values(&[16]);
    }
}

/// The configuration of one node.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub(crate) portable: PortableSettings,
    pub(crate) options: LibraryOptions,
    pub(crate) workarounds: Workarounds,
}

impl Settings {
    /// Creates a node's configuration from the scenario's node settings and the workarounds to
    /// enable.
    #[must_use]
    pub fn new(settings: &NodeSettings, workarounds: Workarounds) -> Self {
        Settings { portable: settings.portable, options: settings.options(), workarounds }
    }
}

/// Workarounds for known bugs in openraft.
///
/// Without them, most scenarios hit a bug in the library before they can find one in the
/// application. The workarounds apply only in simulation, so the application is still exposed to
/// these bugs in production. To see how it is affected, test it with [`Workarounds::NONE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workarounds {
    /// Delays purging log entries until the snapshot that replaces them has been installed.
    /// openraft starts both operations at once, so a crash can leave a follower with neither the
    /// entries nor the snapshot.
    pub delay_purge: bool,
    /// Applies a timeout to client requests, and reports the outcome as unknown if it expires.
    /// Without this, `client_write` never returns if a snapshot replaces its log entry.
    pub time_out_requests: bool,
    /// Allows a restarted leader to serve reads behind the commit index until it has caught up.
    /// These reads are still checked for linearizability.
    ///
    /// This is needed because the leader may have announced a commit index that it had not yet
    /// saved when it crashed.
    pub allow_reads_behind_commit: bool,
    /// Drops append requests from a former leader that has seen a higher vote. Its replication
    /// tasks keep running, and could otherwise send the new leader's entries under the old vote.
    pub drop_stale_appends: bool,
    /// Delays a `HigherVote` response while the leader is waiting for its log storage. The response
    /// ends a replication task, and openraft shuts down if it then asks that task for a snapshot.
    pub delay_higher_votes: bool,
    /// Refuses a membership change that doesn't retain a majority of the voters. A node that has
    /// appended its own removal no longer campaigns, and its longer log can block all elections.
    pub retain_majority: bool,
}

impl Workarounds {
    /// Disables all workarounds, so that openraft is used exactly as documented.
    pub const NONE: Workarounds = Workarounds {
        delay_purge: false,
        time_out_requests: false,
        allow_reads_behind_commit: false,
        drop_stale_appends: false,
        delay_higher_votes: false,
        retain_majority: false,
    };

    /// Enables every workaround.
    pub const ALL: Workarounds = Workarounds {
        delay_purge: true,
        time_out_requests: true,
        allow_reads_behind_commit: true,
        drop_stale_appends: true,
        delay_higher_votes: true,
        retain_majority: true,
    };
}
