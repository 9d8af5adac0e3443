//! Failure signatures that apply to a whole sweep rather than to a single run.

use squall_scenario::RecoveryBounds;

/// A scenario expects a failure, but no seed produced it.
pub(crate) const MISSED: &str = "expected/missed";
/// No seed reached a required coverage point.
pub(crate) const NOT_REACHED: &str = "situation/not-reached";
/// The canary scenario didn't fail.
pub(crate) const CANARY: &str = "canary/not-caught";

/// Every sweep-level failure signature, with its description.
pub const SIGNATURES: &[(&str, &str)] = &[
    (
        RecoveryBounds::BROKEN,
        "over all seeds, clients waited longer than `[expect] recovery` allows",
    ),
    (MISSED, "no seed failed with a signature of `[expect]`, within the seeds that it allows"),
    (NOT_REACHED, "no seed came into a situation that `[require]` names"),
    (CANARY, "no seed of a scenario that must fail did: the sweep would find nothing"),
];
