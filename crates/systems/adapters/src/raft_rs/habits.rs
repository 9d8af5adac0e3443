//! The ways of driving raft-rs, and the workarounds that an application needs beyond the library's
//! documentation. Each one can be disabled to show the failure that it prevents.

use raft::{Config, ReadOnlyOption};
use squall_system::{PortableSettings, Random};

/// A precaution that the raft-rs documentation and examples omit or contradict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Care {
    /// Enable pre-vote and check-quorum, which are off by default.
    Quorum,
    /// Apply membership changes after `advance`. The documentation applies them before.
    LateChanges,
    /// Step down after losing voter status, and shut down after being removed.
    Leave,
    /// Apply configuration entries that have no data, which is how a joint configuration is left.
    /// The documentation skips all empty entries.
    EmptyChanges,
    /// Call `report_snapshot` and `report_unreachable`, which no example does.
    Reports,
    /// Reject a membership change while another is pending. The library accepts it and silently
    /// turns it into a no-op.
    OneChange,
    /// Reject reads until the leader has committed an entry in its term. The library silently drops
    /// them.
    ReadTerm,
    /// Persist the commit index when it covers a membership change. The documentation says that
    /// this is not required.
    SavedCommit,
}

impl Care {
    /// Every workaround, with the name used in `raft-0.7-no-NAME`.
    pub(crate) const ALL: [(Care, &str); 8] = [
        (Care::Quorum, "quorum"),
        (Care::LateChanges, "late-changes"),
        (Care::Leave, "leave"),
        (Care::EmptyChanges, "empty-changes"),
        (Care::Reports, "reports"),
        (Care::OneChange, "one-change"),
        (Care::ReadTerm, "read-term"),
        (Care::SavedCommit, "saved-commit"),
    ];
}

/// A way of configuring and driving raft-rs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Habits {
    /// Uses every workaround.
    Careful,
    /// Uses every workaround except one.
    Without(Care),
    /// Follows the documentation, with no workarounds.
    Plain,
    /// Uses every workaround, and picks random values for rarely used options at each start.
    Unusual,
    /// Uses every workaround, and enables `batch_append`.
    Batches,
    /// Uses every workaround, and serves reads from the leader's lease.
    Leases,
    /// Uses every workaround, and reports each `Ready` as persisted after a delay, through the
    /// asynchronous API.
    Async,
    /// Uses every workaround, and enables group commit with three groups, two of which must store
    /// each entry.
    Groups,
}

impl Habits {
    pub(crate) fn has(self, care: Care) -> bool {
        self != Habits::Plain && self != Habits::Without(care)
    }

    /// Returns the settings that are in effect in this mode.
    pub(crate) fn effective(self, requested: PortableSettings) -> PortableSettings {
        PortableSettings {
            pre_vote: requested.pre_vote && self.has(Care::Quorum),
            // The library rejects lease reads without check-quorum.
            check_quorum: (requested.check_quorum && self.has(Care::Quorum))
                || self == Habits::Leases,
            ..requested
        }
    }

    /// Builds the library's configuration for one incarnation of a node.
    pub(crate) fn config(
        self,
        settings: &PortableSettings,
        id: u64,
        applied: u64,
        random: &mut dyn Random,
    ) -> Config {
        // With such a large range, the library's own random timeout practically never equals the
        // adapter's, so the adapter can detect each new one and replace it.
        let max_election_tick = usize::MAX / 2;
        let usual = Config {
            id,
            applied,
            max_election_tick,
            election_tick: settings.election_ticks as usize,
            heartbeat_tick: settings.heartbeat_ticks as usize,
            check_quorum: settings.check_quorum,
            pre_vote: settings.pre_vote,
            ..Config::default()
        };
        match self {
            Habits::Careful | Habits::Without(_) | Habits::Plain => usual,
            Habits::Async | Habits::Groups => usual,
            Habits::Leases => Config { read_only_option: ReadOnlyOption::LeaseBased, ..usual },
            Habits::Batches => Config { batch_append: true, max_size_per_msg: 1 << 20, ..usual },
            Habits::Unusual => Config {
                skip_bcast_commit: random.below(2) == 0,
                priority: random.below(3) as i64,
                max_inflight_msgs: [1, 2, 256][random.below(3) as usize],
                max_size_per_msg: [0, 200, 1 << 20][random.below(3) as usize],
                max_committed_size_per_ready: [0, 200, raft::NO_LIMIT][random.below(3) as usize],
                ..usual
            },
        }
    }
}
