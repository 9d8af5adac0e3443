//! The invariants, one per module.
//!
//! To add an invariant, give it a [`CheckId`](squall_trace::CheckId), create a module that declares
//! it with `invariant!`, list it in [`CHECKS`], and call it from [`Checker`](crate::Checker).

/// Declares an invariant: its description, its [ID](squall_trace::CheckId), its
/// [prerequisites](crate::prerequisite::Prerequisite) and its kinds of violation.
///
/// Each kind of violation lists the [`inputs`] from which it is inferred. It is reported only if
/// the system reports all of them. List every kind of event whose absence the check relies on; an
/// empty list means that the cited events prove the violation by themselves.
///
/// The doc comments in the declaration are shown by `squall explain`, and each must fit on one
/// line.
macro_rules! invariant {
    (#[doc = $about:literal] $Id:ident needs $($seen:ident),+ {
        $(#[doc = $meaning:literal] $Value:ident = $kind:literal from [$($input:ident),*],)+
    }) => {
        squall_trace::check! {
            #[doc = $about]
            pub(crate) enum Kind: $Id { $(#[doc = $meaning] $Value = $kind,)+ }
        }

        pub(crate) const PREREQUISITES: &[crate::prerequisite::Prerequisite] = &[$(crate::prerequisite::Prerequisite::$seen),+];

        pub(crate) const INPUTS: &[crate::violation_log::Inputs] = &[
            $(crate::violation_log::Inputs::of(&[])$(.union(crate::invariants::inputs::$input))*,)+
        ];

        impl crate::violation_log::Invariant for Kind {
            fn inputs(self) -> crate::violation_log::Inputs {
                INPUTS[self as usize]
            }
        }
    };
}

pub(crate) mod admin_responses;
pub(crate) mod apply_order;
pub(crate) mod commit_monotonic;
pub(crate) mod commit_quorum;
pub(crate) mod config_safety;
pub(crate) mod convergence;
pub(crate) mod durability;
pub(crate) mod election_quorum;
pub(crate) mod election_safety;
pub(crate) mod event_order;
pub(crate) mod exactly_once;
pub(crate) mod leader_append_only;
pub(crate) mod leader_completeness;
pub(crate) mod lease;
pub(crate) mod log_durability;
pub(crate) mod log_matching;
pub(crate) mod lost_writes;
pub(crate) mod member_agreement;
pub(crate) mod read_freshness;
pub(crate) mod snapshot_prefix;
pub(crate) mod spec;
pub(crate) mod stale_reads;
pub(crate) mod state_machine_safety;
pub(crate) mod sut;
pub(crate) mod term_monotonic;
pub(crate) mod vote_durability;

use squall_history::linearizability;
use squall_trace::violation::{Check, ViolationKind};

use crate::prerequisite::Prerequisite;
use crate::violation_log::Inputs;

/// The kinds of Raft event needed to reconstruct each part of a node's state.
pub(crate) mod inputs {
    use squall_system::RaftEventKind::{
        Append, Apply, Commit, Compact, Conf, Persisted, Proposed, Read, Recovered, Role,
        SnapshotInstalled, SnapshotTaken, Transfer, Truncate, Vote,
    };

    use crate::violation_log::Inputs;

    pub(crate) const LOG: Inputs = Inputs::of(&[Append, Truncate, Recovered, SnapshotInstalled]);
    pub(crate) const APPLY: Inputs = Inputs::of(&[Apply]);
    pub(crate) const COMMIT: Inputs = Inputs::of(&[Commit]);
    pub(crate) const COMPACT: Inputs = Inputs::of(&[Compact]);
    pub(crate) const CONF: Inputs = Inputs::of(&[Conf]);
    pub(crate) const CONF_INDEX: Inputs = Inputs { needs_conf_index: true, ..CONF };
    pub(crate) const PERSISTED: Inputs = Inputs::of(&[Persisted]);
    pub(crate) const PROPOSED: Inputs = Inputs::of(&[Proposed]);
    pub(crate) const READ: Inputs = Inputs::of(&[Read]);
    pub(crate) const RECOVERED: Inputs = Inputs::of(&[Recovered]);
    pub(crate) const ROLE: Inputs = Inputs::of(&[Role]);
    pub(crate) const SNAPSHOT_INSTALLED: Inputs = Inputs::of(&[SnapshotInstalled]);
    pub(crate) const SNAPSHOT_TAKEN: Inputs = Inputs::of(&[SnapshotTaken]);
    pub(crate) const TRANSFER: Inputs = Inputs::of(&[Transfer]);
    pub(crate) const TRUNCATE: Inputs = Inputs::of(&[Truncate]);
    pub(crate) const VOTE: Inputs = Inputs::of(&[Vote]);
}

macro_rules! checks {
    ($($invariant:ident,)+) => {
        &[
            (linearizability::AnomalyKind::CHECK, &[Prerequisite::Write, Prerequisite::Observation], &[]),
            $(($invariant::Kind::CHECK, $invariant::PREREQUISITES, $invariant::INPUTS),)+
        ]
    };
}

/// Every check, with its prerequisites and its inputs.
///
/// The prerequisites must occur in a run for the check to count as tested. The inputs are the
/// kinds of Raft event needed to detect each kind of violation; that list is empty if the check
/// reads no Raft events.
pub(crate) const CHECKS: &[(Check, &[Prerequisite], &[Inputs])] = checks![
    spec,
    election_safety,
    election_quorum,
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
    vote_durability,
    log_durability,
    read_freshness,
    lease,
    exactly_once,
    admin_responses,
    durability,
    convergence,
    member_agreement,
    sut,
    event_order,
];
