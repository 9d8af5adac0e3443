//! What is a run judged by, and what can it fail with?

use squall_history::check;
use squall_history::violation::{Check, ViolationKind};

check! {
    /// once all is healed, the cluster elects and commits
    pub(crate) enum Liveness: "liveness" {
        /// a majority could decide for long, and no client got an answer
        NoProgress = "no-progress",
        /// reads made no progress, or a key could not be read at the end
        NoRead = "no-read",
        /// operations that change something made no progress
        NoWrite = "no-write",
        /// a change of members was asked for long, and was not made
        NoMemberChange = "no-member-change",
        /// leadership was to be handed over for long, and was not
        NoTransfer = "no-transfer",
        /// after healing, no node became leader in time
        NoLeader = "no-leader",
        /// after healing, operations or entries stayed uncommitted
        NoCommit = "no-commit",
        /// after healing, a node stayed down or did not catch up
        NotConverged = "not-converged",
        /// a node never answered a request that it had taken
        NoAnswer = "no-answer",
        /// a node kept more of something than it declares
        Backlog = "backlog",
        /// one moment had no end: every step led to another one at once
        Livelock = "livelock",
    }
}

/// What is asked of two runs, and has no violations of its own.
const DETERMINISM: Check =
    Check { name: "determinism", about: "a failure is the same in a fresh process", kinds: &[] };

fn all() -> impl Iterator<Item = Check> {
    squall_checker::checks().chain([Liveness::CHECK, DETERMINISM])
}

/// What a run is judged by, each with its source: the [`checker`]'s checks, and those of the run
/// itself.
pub fn checks() -> impl Iterator<Item = (&'static str, &'static str)> {
    all().map(|check| (check.name, check.about))
}

/// Every signature that a run can fail with, with its meaning.
pub fn signatures() -> impl Iterator<Item = (String, &'static str)> {
    all().flat_map(|check| {
        let kinds = check.kinds.iter();
        kinds.map(move |(kind, about)| (format!("{}/{kind}", check.name), *about))
    })
}
