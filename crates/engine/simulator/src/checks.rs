//! The list of all checks and failure signatures.

use squall_checker::liveness::{Liveness, Recovery};
use squall_trace::violation::{Check, ViolationKind};

use crate::assertions::AssertionFailure;

/// The determinism check. It compares two runs instead of inspecting one, so it has no violation
/// kinds.
const DETERMINISM: Check = Check {
    name: "determinism",
    about: "a failure reproduces identically in a new process",
    kinds: &[],
};

fn all() -> impl Iterator<Item = Check> {
    squall_checker::checks().chain([
        Liveness::CHECK,
        Recovery::CHECK,
        AssertionFailure::CHECK,
        DETERMINISM,
    ])
}

/// Returns the name and description of every check that is applied to a run.
pub fn all_checks() -> impl Iterator<Item = (&'static str, &'static str)> {
    all().map(|check| (check.name, check.about))
}

/// Returns every failure signature (`check/kind`) with its description.
pub fn all_signatures() -> impl Iterator<Item = (String, &'static str)> {
    all().flat_map(|check| {
        let kinds = check.kinds.iter();
        kinds.map(move |(kind, about)| (format!("{}/{kind}", check.name), *about))
    })
}
