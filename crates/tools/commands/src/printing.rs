//! Terminal output: results, diagnostics and progress.

pub(crate) mod cost;
pub(crate) mod dry_run;
pub(crate) mod format;
pub(crate) mod invocation;
pub(crate) mod keys;
pub(crate) mod output;
pub(crate) mod progress;
