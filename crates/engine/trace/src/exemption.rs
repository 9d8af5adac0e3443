//! The rules that excuse a failure or skip a check.
//!
//! Some behavior looks like a bug, but is the right response to a fault: a node that can't write its
//! log should exit. Each such rule is declared here with its bounds, and whoever applies it must
//! record an [`EventKind::Exempt`](crate::EventKind::Exempt) event. The results of runs and sweeps,
//! `squall explain` and the book's list are all derived from this declaration.

use squall_system::{NodeId, NodeSet};

use crate::codec::{ErrorText, Name, NonEmptyNodes, fields};

/// Declares [`Exemption`]. The doc comment of each variant is its description for users.
macro_rules! exemptions {
    ($($(#[doc = $doc:literal])+ $Variant:ident = $name:literal,)+) => {
        squall_system::named! {
            /// A rule that excuses a failure or skips a check.
            #[non_exhaustive]
            pub enum Exemption { $($(#[doc = $doc])+ $Variant = $name,)+ }
        }

        impl Exemption {
            /// Returns a paragraph that says what the rule excuses, and where its bounds are.
            #[must_use]
            pub fn description(self) -> &'static str {
                match self { $(Exemption::$Variant => concat!($($doc),+).trim_start(),)+ }
            }

            /// Returns the name under which a sweep counts the runs to which the rule has applied.
            #[must_use]
            pub const fn counter(self) -> &'static str {
                match self { $(Exemption::$Variant => concat!("excused/", $name),)+ }
            }
        }
    };
}

exemptions! {
    /// A node that can't write its log is right to stop, so Squall restarts it. The process must
    /// have received a disk error, and its fatal message must name that error, as in "cannot
    /// append: No space left on device". A library's node needs no message if it halts within 5 s,
    /// and before it has acknowledged a later write. A memory fault or a runtime error, such as a nil
    /// dereference, is never excused.
    DiskErrorExit = "disk-error-exit",
    /// If the cluster is stuck, each node whose process has received a disk error is restarted, and
    /// the cluster must then recover. This applies only if the system declares it, with
    /// `restart-after-disk-error` in a description or `needs_restart_after_disk_error` in a
    /// contract.
    DiskErrorRestart = "disk-error-restart",
    /// A server may reach an Antithesis `unreachable` assertion if it has received a disk error,
    /// and the assertion or its output of the last 100 ms names that error. A violated `always` is
    /// never excused.
    DiskErrorAssertion = "disk-error-assertion",
    /// A node whose durable data a fault has damaged may stop for good. A server may do so in any
    /// way, but only from reading the damage until it has acknowledged a later write or replicated
    /// five, or while its process has mapped the damaged file into memory. A library's node must halt
    /// as `corrupt`, or as `inconsistent` before it has acknowledged a write since its start. An
    /// endless loop or the exhaustion of memory is never excused.
    DamagedExit = "damaged-exit",
    /// A member whose durable data a fault has destroyed doesn't count toward a quorum, and need not
    /// keep its log, start again or pass the health check. Every response that it does give is
    /// checked. A server's flipped bit only counts once the server has read it. A wiped server is only
    /// excused if it can't be replaced: its description has no `replace`, it is not a voter, or other
    /// members are lost or in doubt too. An excused server may log its `log.forbidden` lines. A
    /// server whose disk was wiped or damaged may restart without the term and vote that it reported.
    DamagedNode = "damaged-node",
    /// Squall can't know which exits are by design, so a description declares them. `expected-exits`
    /// lists their messages or statuses, and `stop-status` is the status of an ordinary stop. Squall
    /// restarts the server, and the cluster must still recover. A panic must be listed by its
    /// message. A memory fault or a runtime error can only be declared for a child process that the
    /// server survives.
    DeclaredExit = "declared-exit",
    /// A server may answer a write with an error if it has never accepted so large a value. The clients
    /// then write smaller ones. The error must come from the node that acknowledged the latest write.
    /// This never excuses a request that hangs, a crash or wrong data.
    RefusedValue = "refused-value",
    /// A node that has not exited 5 s after it was asked to stop is killed, as by a service manager.
    /// It must recover as from any other crash.
    SlowStop = "slow-stop",
    /// A server that exits before it has joined the cluster is started again, because many give up
    /// if they can't reach their peers. It must become ready in the end. A panic or an abort must
    /// be listed in `expected-exits`. A memory fault or a runtime error is never excused. A
    /// library's new member may halt as removed while it replays a configuration without itself.
    JoinRetry = "join-retry",
    /// A response has an unknown outcome if it has a status of 2xx but matches no pattern, or if it answers
    /// a client and contains a word such as "error" or "timeout" that no response of its kind had in
    /// the trial. The text that `{value}` captures is not searched, and is always checked.
    UnusualResponse = "unusual-response",
    /// With `stale-reads = true`, a server's reads need not be linearizable. Each value must still
    /// have been written, and every replica must end up with the acknowledged writes.
    StaleReads = "stale-reads",
    /// A background task may fail, be unable to reach its node, or be cancelled at the end of the
    /// run. Its effects on the server are checked as usual.
    FailedTask = "failed-task",
    /// If a cluster of servers is stuck, each clock that is more than an election timeout behind
    /// another or the true time is stepped forward, as by NTP, and the cluster must then recover.
    ClockCorrection = "clock-correction",
    /// If the cluster is stuck, a removed node that still considers itself a voter is isolated,
    /// unless the system's contract promises that no node can disrupt a leader. The cluster must
    /// then recover.
    IsolatedFormerMember = "isolated-former-member",
    /// If a scenario forces a new set of voters on the cluster, the writes that not all of them had
    /// committed may be lost, and the `spec` check ends. All later operations are checked as usual.
    /// A server is known to have a write once it has acknowledged another that began a second later,
    /// either as the leader or before any fault.
    ForcedMembership = "forced-membership",
    /// A child process may crash before its node has ever listened or been ready, because some
    /// servers probe their environment in that way. The server's own process may not.
    EarlyChildCrash = "early-child-crash",
}

fields! {
    /// One application of an [`Exemption`].
    #[derive(Clone, Debug, PartialEq, Eq)]
    Excuse {
        /// The rule that has applied.
        exemption: Exemption = Name("name"),
        /// The nodes that were excused. Absent if the rule concerns the whole cluster.
        nodes: NodeSet = NonEmptyNodes,
        /// The behavior that was excused.
        detail: Box<str> = ErrorText,
    }
}

impl Excuse {
    /// Creates an excuse for some nodes, or for the whole cluster if there are none.
    #[must_use]
    pub fn new(
        exemption: Exemption,
        nodes: impl IntoIterator<Item = NodeId>,
        detail: impl Into<Box<str>>,
    ) -> Self {
        Excuse { exemption, nodes: nodes.into_iter().collect(), detail: detail.into() }
    }
}
