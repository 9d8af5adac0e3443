//! The results of the health checks.
//!
//! Once the faults have healed, the nodes must serve requests, membership changes must finish, and the
//! replicas must agree. Every run records one [`EventKind::Health`](crate::EventKind::Health) event
//! for each [`HealthCheck`], but for [`HealthCheck::Join`] only if its scenario asks for that.

use std::fmt;

use squall_system::NodeSet;

use crate::check_id::HealthCheck;
use crate::codec::{Name, NonEmptyNodes, fields};

squall_system::named! {
    /// Whether a [`HealthCheck`] was met or violated, or else the reason why it was not tested.
    #[non_exhaustive]
    pub enum HealthResult {
        /// The health check was met.
        Met = "met",
        /// The health check was violated, which has failed the run.
        Violated = "violated",
        /// A failure or a limit has ended the run before the check.
        EndedEarly = "ended-early",
        /// Faults have destroyed or damaged so many nodes that the others are no quorum.
        NoQuorum = "no-quorum",
        /// The run has no clients.
        NoClients = "no-clients",
        /// Only the leader serves reads, so a follower looks the same as a stuck node.
        LeaderOnly = "leader-only",
        /// The workload has no writes, and the leader needs one to commit its inherited entries.
        NoWrites = "no-writes",
        /// No membership change was requested.
        NoChange = "no-change",
        /// The cluster may decline the change, because a member is lost or no voter might be left.
        LostMember = "lost-member",
        /// The repeated change got an error, which may mean that it had already been made.
        Unconfirmed = "unconfirmed",
        /// The system doesn't reveal the state of a single replica, or its digest never changed.
        NoDigest = "no-digest",
        /// There are no two intact replicas.
        OneReplica = "one-replica",
        /// All members run the same release.
        OneRelease = "one-release",
        /// The cluster has stalled after a thread of a server died, which is already a violation.
        ThreadDied = "thread-died",
        /// The new member has caught up, but the log was not seen to be compacted before it joined.
        NoSnapshot = "no-snapshot",
        /// The scenario asks for a join, but has no unused spare.
        NoSpare = "no-spare",
        /// The other replicas agree, but none runs the same release as this one.
        OwnRelease = "own-release",
    }
}

impl HealthResult {
    /// Returns in words why the check was not tested, or `None` if it was.
    #[must_use]
    pub fn reason(self) -> Option<&'static str> {
        let reason = match self {
            Self::Met | Self::Violated => return None,
            Self::EndedEarly => "the run ended early",
            Self::NoQuorum => "faults left no quorum",
            Self::NoClients => "no clients",
            Self::LeaderOnly => "only the leader serves reads",
            Self::NoWrites => "the workload has no writes",
            Self::NoChange => "no change was requested",
            Self::LostMember => "a member is lost",
            Self::Unconfirmed => "a change was not confirmed",
            Self::NoDigest => "no `digest` of the state",
            Self::OneReplica => "only one replica",
            Self::OneRelease => "only one release",
            Self::ThreadDied => "a thread died",
            Self::NoSnapshot => "no compaction was seen",
            Self::NoSpare => "no spare node",
            Self::OwnRelease => "no other replica runs its release",
        };
        Some(reason)
    }

    /// Returns whether a run has reached its end with something to check, but could not test it.
    #[must_use]
    pub fn is_gap(self) -> bool {
        use HealthResult::*;
        match self {
            NoQuorum | NoClients | NoWrites | LeaderOnly | LostMember | Unconfirmed | NoDigest
            | NoSnapshot | NoSpare | OwnRelease | ThreadDied => true,
            Met | Violated | EndedEarly | NoChange | OneReplica | OneRelease => false,
        }
    }
}

fields! {
    /// The result of one [`HealthCheck`] in a run.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    Assessment {
        /// The health check.
        check: HealthCheck = Name("name"),
        /// `met`, `violated`, or the reason why the health check was not tested.
        result: HealthResult = Name,
        /// The nodes that have violated it, or were not tested. Absent for the whole cluster.
        nodes: NodeSet = NonEmptyNodes,
    }
}

impl fmt::Display for Assessment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.check.name())?;
        match self.result {
            HealthResult::Met | HealthResult::Violated => f.write_str(self.result.name())?,
            reason => write!(f, "not tested ({})", reason.name())?,
        }
        if !self.nodes.is_empty() {
            write!(f, " at {}", self.nodes)?;
        }
        Ok(())
    }
}
