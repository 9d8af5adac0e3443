//! The files that commands write: saved runs, their traces and HTML reports, and the results of sweeps.

pub(crate) mod destination;
pub(crate) mod failures;
pub(crate) mod html;
pub(crate) mod saved_runs;
pub(crate) mod sweep_origin;
pub(crate) mod sweep_store;
pub(crate) mod sweep_traces;
