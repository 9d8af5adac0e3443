//! The invariants, one per module.
//!
//! To add an invariant, create a module that declares it with `invariant!`, list it in [`CHECKS`],
//! and call it from [`Checker`](crate::Checker).

/// Declares an invariant: its description, its name, its
/// [prerequisites](crate::exercised::Prerequisite) and its kinds of violation.
///
/// The doc comments in the declaration are shown by `squall explain`, and each must fit on one
/// line.
macro_rules! invariant {
    (#[doc = $about:literal] $name:literal needs $($seen:ident),+ { $($kinds:tt)+ }) => {
        squall_history::check! { #[doc = $about] pub(crate) enum Kind: $name { $($kinds)+ } }

        pub(crate) const REQUIRED_KEYS: &[crate::exercised::Prerequisite] = &[$(crate::exercised::Prerequisite::$seen),+];
    };
}

pub(crate) mod admin_answers;
pub(crate) mod apply_order;
pub(crate) mod commit_monotonic;
pub(crate) mod commit_quorum;
pub(crate) mod config_safety;
pub(crate) mod convergence;
pub(crate) mod durability;
pub(crate) mod election_safety;
pub(crate) mod event_order;
pub(crate) mod exactly_once;
pub(crate) mod leader_append_only;
pub(crate) mod leader_completeness;
pub(crate) mod lease;
pub(crate) mod log_kept;
pub(crate) mod log_matching;
pub(crate) mod lost_writes;
pub(crate) mod read_freshness;
pub(crate) mod read_quorum;
pub(crate) mod snapshot_prefix;
pub(crate) mod state_machine_safety;
pub(crate) mod sut;
pub(crate) mod term_monotonic;
pub(crate) mod vote_kept;

use squall_history::linearizability;
use squall_history::violation::{Check, ViolationKind};

use crate::exercised::Prerequisite;

macro_rules! checks {
    ($($invariant:ident,)+) => {
        &[
            (linearizability::AnomalyKind::CHECK, &[Prerequisite::Write]),
            $(($invariant::Kind::CHECK, $invariant::REQUIRED_KEYS),)+
        ]
    };
}

/// Every check, with the prerequisites that must occur for it to be exercised.
pub(crate) const CHECKS: &[(Check, &[Prerequisite])] = checks![
    election_safety,
    leader_append_only,
    log_matching,
    leader_completeness,
    state_machine_safety,
    apply_order,
    snapshot_prefix,
    commit_quorum,
    commit_monotonic,
    term_monotonic,
    config_safety,
    vote_kept,
    log_kept,
    read_freshness,
    read_quorum,
    lease,
    exactly_once,
    admin_answers,
    durability,
    convergence,
    sut,
    event_order,
];
