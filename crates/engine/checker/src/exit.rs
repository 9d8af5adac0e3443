//! The rules that decide whether a process may exit.
//!
//! All of them are in [`judge`], and its callers only collect facts. The simulator calls it whenever
//! a node halts, and records the result. The checker calls it for each recorded halt without an
//! exempt. The host of a server calls it to find the exits that don't halt the node.
//!
//! The reason that a node gives is only accepted if another fact supports it. Otherwise, nodes could
//! exit at will, and the resulting loss of the quorum would waive the liveness checks.

use squall_system::options::SECOND;
use squall_system::{HaltReason, Nanos};
use squall_trace::Exemption;

/// The time that a process has to shut down after the error that makes it give up.
pub const MAX_SHUTDOWN_TIME: Nanos = 5 * SECOND;

/// The evidence that a process itself gives about its exit.
#[derive(Clone, Copy, Debug)]
pub struct ExitFacts {
    /// The reason that a library's node states, or the way in which a server's process has ended.
    pub reason: HaltReason,
    /// Whether the reason for this exit names a disk error, or is declared as a response to a recent one.
    pub names_disk_error: bool,
    /// The further evidence about a process that can't state a reason.
    pub process: Option<ProcessFacts>,
}

/// The evidence in the exit status and the last output of a server's process.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessFacts {
    /// The stage at which the process has exited.
    pub stage: Stage,
    /// The exit status, as a shell would report it. Any status that means success is 0.
    pub status: i32,
    /// Whether the server's description declares this exit.
    pub is_declared: bool,
    /// Whether the process has said that it exits because it was removed from the cluster.
    pub claims_removal: bool,
    /// Whether its fatal message is an exception with a stack trace.
    pub has_exception: bool,
}

/// A stage in the life of a server's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// The process is a child of a server that has never listened or been ready.
    EarlyChild,
    /// The process is the server itself, as the child of a script or a supervisor that outlives it.
    Supervised,
    /// The process is any other child. A thread that its process survives is judged like one.
    Child,
    /// The server has yet to join the cluster.
    Joining,
    /// The server has no reason to exit.
    #[default]
    Running,
    /// The server has been asked to stop.
    Stopping,
}

/// The requests and faults that may justify a node's exit. The default justifies none.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExitContext {
    /// Whether a fault may have asked the node to stop.
    pub may_stop: bool,
    /// Whether the node's removal has been requested, or it is a spare that has not been added.
    pub may_leave: bool,
    /// Whether the node began as a spare, and may be at a configuration from before its addition.
    pub may_be_joining: bool,
    /// Whether the node has been added again, and may have yet to apply its earlier removal.
    pub is_returning: bool,
    /// The flag of this name in the system's contract.
    pub stops_on_disk_error: bool,
    /// Whether the process has received a disk error.
    pub has_disk_error: bool,
    /// Whether the node has damage whose reads the simulator doesn't see.
    pub has_untracked_damage: bool,
    /// Whether the node may have read damage since it last worked.
    pub is_exposed_to_damage: bool,
}

/// The decision about an exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Judgment {
    /// The process has ended normally: a node on request, or a child without a crash.
    Finished,
    /// The node has left a cluster that no longer wants it.
    Removed,
    /// The exit is acceptable under an exemption, which the caller must report.
    Exempt(Exemption),
    /// The node can't be simulated, which is an error in the setup.
    Unsupported,
    /// The exit is a violation.
    Failed,
}

/// Decides whether an exit is acceptable. The first rule that applies wins.
#[must_use]
pub fn judge(exit: ExitFacts, context: ExitContext) -> Judgment {
    use Exemption::{DamagedExit, DeclaredExit, DiskErrorExit};
    use HaltReason::{Aborted, Corrupt, Crashed, DiskFailed, Exited, Inconsistent, Library};
    use Judgment::{Exempt, Failed, Finished, Removed, Unsupported};

    let is_process = exit.process.is_some();
    let process = exit.process.unwrap_or_default();
    let ProcessFacts { status, is_declared, claims_removal, has_exception, .. } = process;
    let is_named = context.has_disk_error && exit.names_disk_error;
    let ExitContext { stops_on_disk_error, is_exposed_to_damage, .. } = context;

    match (exit.reason, process.stage) {
        (HaltReason::Unsupported, _) => Unsupported,

        // Until a server first listens, its children may test the host, and be expected to crash.
        (Exited, Stage::EarlyChild) => Finished,
        (Aborted | Crashed, Stage::EarlyChild) => Exempt(Exemption::EarlyChildCrash),

        // Helper programs routinely fail, but a supervisor doesn't entitle the server to exit at all.
        // A stack trace shows that a worker has died, even if a handler has caught the exception.
        (Exited, Stage::Child) if status == 0 || !has_exception => Finished,

        // A server that survives its workers may declare any way in which they end.
        (Aborted | Crashed, Stage::Child) if is_declared => Exempt(DeclaredExit),

        // A node may do what it was asked to.
        (HaltReason::Removed, _) if context.may_leave => Removed,
        (Exited, _) if claims_removal && context.may_leave => Removed,
        (HaltReason::Stopped, _) if context.may_stop => Finished,
        (Exited, Stage::Stopping) if status == 0 => Finished,

        // Many servers give up if they can't reach their peers while they join.
        (Exited, Stage::Joining) if !claims_removal => Exempt(Exemption::JoinRetry),
        (Aborted, Stage::Joining) if is_declared => Exempt(Exemption::JoinRetry),

        // A node that catches up passes through old configurations, which may not contain it.
        (HaltReason::Removed, _) if context.may_be_joining || context.is_returning => {
            Exempt(Exemption::JoinRetry)
        }
        (Exited, _) if claims_removal && context.is_returning => Exempt(Exemption::JoinRetry),

        // A deliberate exit may name an error that the process has received, or be declared.
        (DiskFailed, _) if context.has_disk_error => Exempt(DiskErrorExit),
        (Exited, _) if is_named => Exempt(DiskErrorExit),
        (Aborted | Corrupt | Inconsistent | Library, _) if is_named && stops_on_disk_error => {
            Exempt(DiskErrorExit)
        }
        (Exited | Aborted, _) if is_declared => Exempt(DeclaredExit),

        // A node may blame its files long after its start. For a server, even a crash is better
        // than serving damaged data.
        (Corrupt | DiskFailed, _) if context.has_untracked_damage => Exempt(DamagedExit),
        (Inconsistent, _) if is_exposed_to_damage => Exempt(DamagedExit),
        (Exited | Aborted | Crashed, _) if is_process && is_exposed_to_damage => {
            Exempt(DamagedExit)
        }

        _ => Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Exemption::*;
    use HaltReason::*;
    use Judgment::{Exempt, Failed, Finished};

    /// Each row has a reason, the facts that hold, and the judgment.
    const TABLE: &[(HaltReason, &str, Judgment)] = &[
        (Unsupported, "", Judgment::Unsupported),
        (Hung, "process", Failed),
        (OutOfMemory, "process", Failed),
        (Hung, "", Failed),
        (Hung, "process exposed declared error named", Failed),
        (ProtocolError, "stops error named exposed", Failed),
        // Children
        (Exited, "process child 1", Finished),
        (Exited, "process supervised 0", Failed),
        (Exited, "process supervised 0 declared", Exempt(DeclaredExit)),
        (Exited, "process supervised 1", Failed),
        (Exited, "process supervised 1 declared", Exempt(DeclaredExit)),
        (Crashed, "process supervised declared", Failed),
        (Aborted, "process child", Failed),
        (Crashed, "process early-child", Exempt(EarlyChildCrash)),
        (Crashed, "process child declared", Exempt(DeclaredExit)),
        (Crashed, "process declared", Failed),
        // Removals
        (Removed, "may-leave", Judgment::Removed),
        (Removed, "may-be-joining", Exempt(JoinRetry)),
        (Exited, "process claims-removal may-be-joining", Failed),
        (Removed, "returning", Exempt(JoinRetry)),
        (Exited, "process claims-removal returning", Exempt(JoinRetry)),
        (Exited, "process returning", Failed),
        (Aborted, "process claims-removal returning", Failed),
        (Removed, "may-stop", Failed),
        (Exited, "process claims-removal may-leave", Judgment::Removed),
        (Exited, "process claims-removal may-leave joining", Judgment::Removed),
        (Exited, "process claims-removal", Failed),
        (Exited, "process claims-removal joining", Failed),
        (Exited, "process claims-removal declared", Exempt(DeclaredExit)),
        (Exited, "process may-leave", Failed),
        (Aborted, "process claims-removal may-leave", Failed),
        // Graceful stops
        (Stopped, "may-stop", Finished),
        (Stopped, "may-leave", Failed),
        (Exited, "process stopping 0", Finished),
        (Exited, "process may-stop 0", Failed),
        (Exited, "process stopping 1", Failed),
        (Exited, "process stopping 1 declared", Exempt(DeclaredExit)),
        (Exited, "process stopping 1 error named", Exempt(DiskErrorExit)),
        (Aborted, "process stopping 1", Failed),
        // Joins and declared exits
        (Exited, "process joining", Exempt(JoinRetry)),
        (Aborted, "process joining", Failed),
        (Aborted, "process joining declared", Exempt(JoinRetry)),
        (Aborted, "process joining stops error named", Exempt(DiskErrorExit)),
        (Aborted, "process declared", Exempt(DeclaredExit)),
        (Crashed, "process joining declared", Failed),
        (Declared, "", Failed),
        // Disk errors
        (DiskFailed, "error", Exempt(DiskErrorExit)),
        (DiskFailed, "named", Failed),
        (Exited, "process error", Failed),
        (Exited, "error named", Exempt(DiskErrorExit)),
        (Exited, "error", Failed),
        (Exited, "named", Failed),
        (Library, "stops error named", Exempt(DiskErrorExit)),
        (Library, "stops error", Failed),
        (Library, "error named", Failed),
        (Aborted, "stops error named", Exempt(DiskErrorExit)),
        (Aborted, "stops error", Failed),
        (Crashed, "process stops error named", Failed),
        // Exceptions
        (Exited, "process exception child 1", Failed),
        (Exited, "process exception child 1 declared", Exempt(DeclaredExit)),
        (Exited, "process exception joining", Exempt(JoinRetry)),
        // Damage
        (Corrupt, "untracked", Exempt(DamagedExit)),
        (Inconsistent, "untracked", Failed),
        (Inconsistent, "exposed", Exempt(DamagedExit)),
        (Crashed, "process exposed", Exempt(DamagedExit)),
        (Crashed, "process untracked", Failed),
        (Exited, "exposed", Failed),
    ];

    fn judge_row(reason: HaltReason, facts: &str) -> Judgment {
        let mut exit = ExitFacts { reason, names_disk_error: false, process: None };
        let mut process = ProcessFacts::default();
        let mut context = ExitContext::default();
        for fact in facts.split_whitespace() {
            match fact {
                "process" => {}
                "named" => exit.names_disk_error = true,
                "early-child" => process.stage = Stage::EarlyChild,
                "child" => process.stage = Stage::Child,
                "supervised" => process.stage = Stage::Supervised,
                "joining" => process.stage = Stage::Joining,
                "stopping" => process.stage = Stage::Stopping,
                "declared" => process.is_declared = true,
                "claims-removal" => process.claims_removal = true,
                "exception" => process.has_exception = true,
                "may-stop" => context.may_stop = true,
                "may-leave" => context.may_leave = true,
                "may-be-joining" => context.may_be_joining = true,
                "returning" => context.is_returning = true,
                "stops" => context.stops_on_disk_error = true,
                "error" => context.has_disk_error = true,
                "untracked" => context.has_untracked_damage = true,
                "exposed" => context.is_exposed_to_damage = true,
                status => process.status = status.parse().unwrap(),
            }
        }

        exit.process = facts.starts_with("process").then_some(process);
        judge(exit, context)
    }

    #[test]
    fn exits_are_judged_by_their_facts() {
        for (reason, facts, expected) in TABLE {
            assert_eq!(judge_row(*reason, facts), *expected, "{reason:?}: {facts}");
        }
    }
}
