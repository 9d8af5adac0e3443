//! The name and category of every check.
//!
//! Traces, scenarios and sweep results refer to a check by its name. [`CheckId`] is the typed form
//! of that name, so that programs can tell failures apart without depending on the crate that
//! implements the check.

/// The kind of problem that a check finds. Categories are ordered from most to least serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckCategory {
    /// A client saw wrong data, or an acknowledged write was lost.
    DataSafety,
    /// The state machines of the replicas disagree.
    Divergence,
    /// A node broke a rule of Raft, whether or not a client noticed.
    Protocol,
    /// A node panicked, halted or hung.
    Crash,
    /// The cluster stalled or recovered too slowly.
    Liveness,
    /// One of the scenario's own assertions failed.
    Assertion,
    /// The nodes wasted the network or the disk.
    Efficiency,
    /// The run can't be trusted, because it is not reproducible or was reported wrongly.
    Harness,
}

impl CheckCategory {
    /// Returns `true` if a failure of this category means that data is lost or wrong.
    #[must_use]
    pub fn is_wrong_data(self) -> bool {
        matches!(self, CheckCategory::DataSafety | CheckCategory::Divergence)
    }

    /// Returns `true` if a failure of this category only shows that something went wrong, as a stall,
    /// wrong data or an event that Raft rules out does. Unrelated bugs then share its signature.
    pub(crate) fn is_symptom(self) -> bool {
        match self {
            CheckCategory::DataSafety
            | CheckCategory::Divergence
            | CheckCategory::Protocol
            | CheckCategory::Liveness
            | CheckCategory::Harness => true,
            CheckCategory::Crash | CheckCategory::Assertion | CheckCategory::Efficiency => false,
        }
    }
}

squall_system::named! {
    /// A property that a healed cluster must have before the final power failure.
    #[non_exhaustive]
    pub enum HealthCheck {
        /// Every node serves the operations that it would serve without faults.
        Service = "service",
        /// Every membership change has been completed or undone.
        Membership = "membership",
        /// The replicas of each release have the same contents.
        Contents = "contents",
        /// The nodes also serve while they run different releases.
        Upgrade = "upgrade",
        /// A node that joins an idle cluster with a compacted log catches up.
        Join = "join",
    }
}

impl HealthCheck {
    /// Returns the position of this check's result among those that a run records.
    #[must_use]
    pub fn step(self) -> u8 {
        match self {
            HealthCheck::Service => 0,
            HealthCheck::Membership => 1,
            HealthCheck::Contents => 2,
            HealthCheck::Upgrade => 3,
            HealthCheck::Join => 4,
        }
    }

    /// Returns what the check tests, in words that need no glossary.
    #[must_use]
    pub fn subject(self) -> &'static str {
        match self {
            HealthCheck::Service => "whether every node serves clients again",
            HealthCheck::Membership => "whether membership changes finish",
            HealthCheck::Contents => "whether the replicas agree",
            HealthCheck::Upgrade => "whether mixed releases work together",
            HealthCheck::Join => "whether a new member catches up",
        }
    }
}

/// Declares [`CheckId`] from a table of names, categories and [health checks](CheckId::awaited_by).
macro_rules! check_ids {
    (@awaited) => { None };
    (@awaited $Health:ident) => { Some(HealthCheck::$Health) };
    ($($Id:ident = $name:literal in $Category:ident $(awaited by $Health:ident)?,)+) => {
        squall_system::named! {
            /// Identifies a check. Its description and its kinds of violation are declared next to
            /// its implementation, with [`check!`](crate::check!).
            pub enum CheckId {
                $(#[doc = concat!("The `", $name, "` check.")] $Id = $name,)+
            }
        }

        impl CheckId {
            /// Returns the kind of problem that the check finds.
            #[must_use]
            pub const fn category(self) -> CheckCategory {
                match self { $(CheckId::$Id => CheckCategory::$Category,)+ }
            }

            /// Returns the health check that waits for this check's property to hold, if one does.
            ///
            /// Most properties must hold at all times, but correct replicas differ while one of them
            /// is catching up. Such a check only fails at the recovery deadline, so its violation is
            /// like a stall: it depends on that deadline, and is often the result of an earlier one.
            #[must_use]
            pub const fn awaited_by(self) -> Option<HealthCheck> {
                match self { $(CheckId::$Id => check_ids!(@awaited $($Health)?),)+ }
            }
        }
    };
}

check_ids! {
    Linearizable = "linearizable" in DataSafety,
    Durability = "durability" in DataSafety,

    StateMachineSafety = "state-machine-safety" in Divergence,
    SnapshotPrefix = "snapshot-prefix" in Divergence,
    Convergence = "convergence" in Divergence awaited by Contents,
    MemberAgreement = "member-agreement" in Divergence awaited by Membership,

    Spec = "spec" in Protocol,
    ElectionSafety = "election-safety" in Protocol,
    ElectionQuorum = "election-quorum" in Protocol,
    LeaderAppendOnly = "leader-append-only" in Protocol,
    LogMatching = "log-matching" in Protocol,
    LeaderCompleteness = "leader-completeness" in Protocol,
    ApplyOrder = "apply-order" in Protocol,
    CommitQuorum = "commit-quorum" in Protocol,
    CommitMonotonic = "commit-monotonic" in Protocol,
    TermMonotonic = "term-monotonic" in Protocol,
    ConfigSafety = "config-safety" in Protocol,
    VotePersistence = "vote-persistence" in Protocol,
    LogPersistence = "log-persistence" in Protocol,
    ReadFreshness = "read-freshness" in Protocol,
    Lease = "lease" in Protocol,
    ExactlyOnce = "exactly-once" in Protocol,
    AdminResponses = "admin-responses" in Protocol,

    Sut = "sut" in Crash,

    Liveness = "liveness" in Liveness,
    Recovery = "recovery" in Liveness,

    Assertion = "assertion" in Assertion,

    Resources = "resources" in Efficiency,

    Adapter = "adapter" in Harness,
    Determinism = "determinism" in Harness,
}
