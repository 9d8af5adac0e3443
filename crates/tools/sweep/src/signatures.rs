//! What can a sweep fail with, besides what its runs fail with? Nothing of this can be seen in a
//! single run.

use squall_scenario::RecoveryBounds;

/// A scenario whose `[expect]` names a failure passed in all of its seeds.
pub(crate) const MISSED: &str = "expected/missed";
/// A situation that a scenario requires never came about.
pub(crate) const NOT_REACHED: &str = "situation/not-reached";
/// The canary passed.
pub(crate) const CANARY: &str = "canary/not-caught";

/// Every signature that a sweep adds to those of its runs, with its meaning.
pub const SIGNATURES: &[(&str, &str)] = &[
    (
        RecoveryBounds::BROKEN,
        "over all seeds, clients waited longer than `[expect] recovery` allows",
    ),
    (MISSED, "no seed failed with a signature of `[expect]`, within the seeds that it allows"),
    (NOT_REACHED, "no seed came into a situation that `[require]` names"),
    (CANARY, "no seed of a scenario that must fail did: the sweep would find nothing"),
];
