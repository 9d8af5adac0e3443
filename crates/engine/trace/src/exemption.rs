//! The rules that allow a failure or skip a check.
//!
//! Some behavior looks like a bug, but is the right response to a fault: a node that can't write its
//! log should exit. Each such rule is named here, and whoever applies it must record an
//! [`EventKind::Exempt`](crate::EventKind::Exempt) event, from which the results of runs and sweeps
//! are derived. The book's page "Exemptions" states the bounds of each rule. `squall explain` prints
//! that text, and a test ensures that no rule lacks one.

use squall_system::{NodeId, NodeSet};

use crate::codec::{Annotation, ErrorText, Name, NonEmptyNodes, fields};
use crate::signature::{Signature, SignaturePattern};

/// Declares [`Exemption`] and the names of its counters.
macro_rules! exemptions {
    ($($(#[doc = $doc:literal])+ $Variant:ident = $name:literal,)+) => {
        squall_system::named! {
            /// A rule that allows a failure or skips a check.
            #[non_exhaustive]
            pub enum Exemption { $($(#[doc = $doc])+ $Variant = $name,)+ }
        }

        impl Exemption {
            /// Returns the name under which a sweep counts the runs to which the rule has applied.
            #[must_use]
            pub const fn counter(self) -> &'static str {
                match self { $(Exemption::$Variant => concat!("exempt/", $name),)+ }
            }
        }
    };
}

exemptions! {
    /// A node stops in response to a disk error.
    DiskErrorExit = "disk-error-exit",
    /// A node needs a restart after a disk error, as its system has declared.
    DiskErrorRestart = "disk-error-restart",
    /// A server reports a disk error with an `unreachable` assertion.
    DiskErrorAssertion = "disk-error-assertion",
    /// A node stops because its durable data is damaged.
    DamagedExit = "damaged-exit",
    /// A member that has lost durable data doesn't have to recover.
    DamagedNode = "damaged-node",
    /// A server exits in a way that its description declares.
    DeclaredExit = "declared-exit",
    /// A child process crashes before its server has ever listened or been ready.
    EarlyChildCrash = "early-child-crash",
    /// A node is killed because its graceful stop takes too long.
    SlowStop = "slow-stop",
    /// A node exits before it has joined the cluster.
    JoinRetry = "join-retry",
    /// A server's response is too doubtful to count as a success.
    UnusualResponse = "unusual-response",
    /// A system declares that its reads may be stale.
    StaleReads = "stale-reads",
    /// A background task fails or is cancelled.
    FailedTask = "failed-task",
    /// A stalled cluster of servers has its clocks corrected.
    ClockCorrection = "clock-correction",
    /// A stalled cluster is shielded from a removed node that still campaigns.
    IsolatedFormerMember = "isolated-former-member",
    /// Recent writes may be lost, because a scenario has forced a new set of voters.
    ForcedMembership = "forced-membership",
    /// A final read stays stale, so a client writes before the value counts as lost.
    WriteAfterStaleRead = "write-after-stale-read",
    /// A server's leader continues in its term after a restart, as the server has declared.
    ResumedLeader = "resumed-leader",
    /// A removed server starts afresh, and need not remember its votes or its log.
    NewId = "new-id",
    /// A server creates its Raft node again, although Squall has not restarted it.
    RaftRestart = "raft-restart",
    /// A cluster changes its members without being asked.
    SelfManagedMembers = "self-managed-members",
    /// A node is excused because a request may have changed its membership, or not.
    ChangeInDoubt = "change-in-doubt",
}

fields! {
    /// One application of an [`Exemption`].
    #[derive(Clone, Debug, PartialEq, Eq)]
    AppliedExemption {
        /// The rule that has applied.
        exemption: Exemption = Name("name"),
        /// The nodes that were exempt. Absent if the rule concerns the whole cluster.
        nodes: NodeSet = NonEmptyNodes,
        /// The behavior that was allowed.
        detail: Box<str> = ErrorText,
        /// The signature of the violation that the run would have had without the rule, or a pattern
        /// for the checks that were skipped. Absent if the rule only accounts for Squall's own faults.
        excuses: Option<Box<str>> = Annotation,
    }
}

impl AppliedExemption {
    /// Applies `exemption` to some nodes, or to the whole cluster if there are none.
    #[must_use]
    pub fn new(
        exemption: Exemption,
        nodes: impl IntoIterator<Item = NodeId>,
        detail: impl Into<Box<str>>,
    ) -> Self {
        AppliedExemption {
            exemption,
            nodes: nodes.into_iter().collect(),
            detail: detail.into(),
            excuses: exemption.skipped_checks().map(Box::from),
        }
    }

    /// Records the `signature` of the violation that the exemption has prevented.
    #[must_use]
    pub fn excusing(self, signature: &Signature) -> Self {
        AppliedExemption { excuses: Some(Box::from(&**signature)), ..self }
    }

    /// Returns `true` if the exemption may have prevented a violation that matches `failure`.
    #[must_use]
    pub fn may_hide(&self, failure: &SignaturePattern) -> bool {
        let excused = self.excuses.as_deref().and_then(|text| text.parse().ok());
        excused.is_some_and(|excused| failure.covers(&excused) || excused.covers(failure))
    }
}

impl Exemption {
    /// Returns `true` if the rule only applies because the system has declared so.
    #[must_use]
    pub fn is_declared(self) -> bool {
        use Exemption::{DeclaredExit, DiskErrorExit, DiskErrorRestart, ResumedLeader};
        matches!(self, DeclaredExit | DiskErrorExit | DiskErrorRestart | ResumedLeader)
    }

    /// Returns the pattern of the violations that the checks no longer look for once the rule applies.
    fn skipped_checks(self) -> Option<&'static str> {
        match self {
            Exemption::StaleReads => Some("linearizable/*read*"),
            Exemption::SlowStop => Some("liveness/no-exit"),
            Exemption::ResumedLeader => Some("election-safety|election-quorum/*"),
            Exemption::NewId => Some("term-monotonic|vote-persistence|log-persistence/*"),
            Exemption::SelfManagedMembers => Some("member-agreement/*"),
            _ => None,
        }
    }
}
