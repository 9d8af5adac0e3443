//! The list of all checks and failure signatures, including the liveness check that the simulation
//! itself performs.

use squall_history::check;
use squall_history::violation::{Check, ViolationKind};

check! {
    /// the cluster makes progress whenever a healthy quorum is available
    pub(crate) enum Liveness: "liveness" {
        /// no client received a response although a quorum was available
        NoProgress = "no-progress",
        /// reads stalled, or a key could not be read at the end of the run
        NoRead = "no-read",
        /// writes stalled although a quorum was available
        NoWrite = "no-write",
        /// a membership change did not complete in time
        NoMemberChange = "no-member-change",
        /// a leadership transfer did not complete in time
        NoTransfer = "no-transfer",
        /// no leader was elected in time after healing
        NoLeader = "no-leader",
        /// operations or log entries remained uncommitted after healing
        NoCommit = "no-commit",
        /// a node stayed down or did not catch up after healing
        NotConverged = "not-converged",
        /// a node accepted a request and never responded
        NoAnswer = "no-answer",
        /// a node's internal queue or table exceeded its declared limit
        Backlog = "backlog",
        /// the nodes kept working without virtual time advancing
        Livelock = "livelock",
    }
}

/// A check that compares two runs, and therefore has no violation kinds of its own.
const DETERMINISM: Check = Check {
    name: "determinism",
    about: "a failure reproduces identically in a new process",
    kinds: &[],
};

fn all() -> impl Iterator<Item = Check> {
    squall_checker::checks().chain([Liveness::CHECK, DETERMINISM])
}

/// Returns the name and description of every check that is applied to a run.
pub fn checks() -> impl Iterator<Item = (&'static str, &'static str)> {
    all().map(|check| (check.name, check.about))
}

/// Returns every failure signature (`check/kind`) with its description.
pub fn signatures() -> impl Iterator<Item = (String, &'static str)> {
    all().flat_map(|check| {
        let kinds = check.kinds.iter();
        kinds.map(move |(kind, about)| (format!("{}/{kind}", check.name), *about))
    })
}
