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
        RecoveryBounds::FAILURE_SIGNATURE,
        "across all seeds, recovery took longer than `[expect] recovery` allows",
    ),
    (MISSED, "no seed produced the failure named in `[expect]` within the allowed number of seeds"),
    (NOT_REACHED, "no seed reached a coverage point listed in `[require]`"),
    (
        CANARY,
        "the sweep missed the known bug in its canary scenario, so its passes can't be trusted",
    ),
];
