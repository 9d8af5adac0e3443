//! Execution of runs, in this process or in a worker, and the handling of signals.

pub(crate) mod breakpoint;
pub(crate) mod case;
pub(crate) mod chunks;
pub(crate) mod interrupt;
pub(crate) mod logs;
pub(crate) mod record;
pub(crate) mod rerun;
pub(crate) mod shrinking;
pub(crate) mod signals;
pub(crate) mod status;
pub(crate) mod supervisor;
