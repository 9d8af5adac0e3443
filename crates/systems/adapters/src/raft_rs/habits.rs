//! What a program does beside what the documentation and the examples of the library tell it to do. Each
//! [`Care`] can be left out, so that a run shows what it is good for.

use raft::{Config, ReadOnlyOption};
use squall_system::{PortableSettings, Random};

/// What the documentation or the examples leave out, or tell otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Care {
    /// Pre-vote and check-quorum are on. By default they are off.
    Quorum,
    /// Changes of members are applied after `advance`. The documentation applies them before.
    LateChanges,
    /// A node that has no vote any more leads no longer, and one that was removed ends.
    Leave,
    /// A change of members without data leaves a joint configuration. The documentation passes over entries
    /// without data before it looks at their type.
    EmptyChanges,
    /// The library hears whether a snapshot arrived, and who cannot be reached. No example reports it.
    Reports,
    /// A second change of members is refused. The library takes it, and makes it an entry that does nothing.
    OneChange,
    /// A read is refused until the leader has committed an entry of its term. The library drops it silently.
    ReadTerm,
    /// The commit of a change of members is made durable. The documentation says that this is not required.
    SavedCommit,
}

impl Care {
    /// Each with its name.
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

/// How the library is driven.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Habits {
    /// With every care.
    Careful,
    /// With every care but one.
    Without(Care),
    /// As documented: with none.
    Plain,
    /// With every care, and each start draws options that are rarely used.
    Unusual,
    /// With every care and `batch_append`.
    Batches,
    /// With every care, and reads rely on the leader's lease.
    Leases,
    /// With every care, and the library goes on for a while before it hears that a `Ready` is durable.
    Async,
    /// With every care and group commit: two groups must hold an entry. There are three, by id.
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

    /// The options of a start.
    pub(crate) fn config(
        self,
        settings: &PortableSettings,
        id: u64,
        applied: u64,
        random: &mut dyn Random,
    ) -> Config {
        // The library draws from so many timeouts that it never draws the one that is set: so a new draw
        // is seen, and replaced.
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
