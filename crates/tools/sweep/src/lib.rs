//! Divides, runs and summarizes *sweeps*: large batches of seeds over one or more scenarios.
//!
//! **This crate is internal to Squall.** Its API may change in any release; use the `squall` crate
//! instead.
//!
//! ```text
//! SweepManifest -> chunks -> worker processes -> ChunkRecords -> merge -> SweepSummary -> reports
//! ```
//!
//! 1. A [`SweepManifest`] lists the scenarios and seeds, and divides the runs into numbered *chunks*.
//!    Its ID is a hash of its contents, including the build of the binary.
//! 2. A [`Shard`] selects the chunks that one machine runs. The [`workers`] module runs them in
//!    child processes, so that a seed that crashes or hangs can't take down the sweep.
//! 3. Each chunk produces a [`ChunkRecord`]: one [`RunRecord`] for every seed that didn't pass, and a
//!    checksummed [`ChunkFooter`] with totals.
//! 4. A [`RecordSet`] collects and deduplicates records from any number of shards and attempts, and
//!    [`merge_records`] reduces it to a [`SweepSummary`].
//! 5. The summary is rendered as [`text`], or with [`render_markdown`], [`render_html`], [`render_junit`] or
//!    [`github::render_annotations`].
//!
//! # Reproducibility
//!
//! Records contain no host names, timestamps or process IDs, so the same chunk always serializes to
//! the same bytes. The summary depends only on the set of records, not on their order or on how the
//! chunks were distributed. This is what makes it safe to resume a sweep, retry a shard or change
//! the number of shards. Two different records for the same chunk are reported as nondeterminism.
//!
//! Only [`workers`] uses processes, threads, files or the clock. This crate doesn't simulate
//! anything itself; the worker processes do.

mod account;
pub mod environment;
mod failure_limit;
pub mod format;
mod functions;
pub mod github;
mod health;
pub mod html;
pub mod junit;
pub mod manifest;
pub mod markdown;
pub mod merge;
mod messages;
mod problems;
pub mod record;
pub mod record_set;
pub mod recovery;
mod run_record;
pub mod shard;
pub mod summary;
pub mod tables;
pub mod text;
mod triage;
pub mod workers;

pub use failure_limit::FailureLimit;
pub use format::format_remarks;
pub use functions::{UNREACHED_FUNCTIONS_FILE, render_unreached_functions};
pub use html::render_html;
pub use junit::render_junit;
pub use manifest::{
    BASIC_SEED, BinaryInfo, ChunkSpec, ManifestScenario, SweepManifest, SweepManifestError,
};
pub use manifest::{Seeds, VerifyPolicy};
pub use markdown::render_markdown;
pub use merge::{EarlyEnd, MergeScope, merge_records};
pub use record::{ChunkFooter, ChunkRecord, CounterDistribution, CoverageTotals, RunTotals};
pub use record_set::RecordSet;
pub use recovery::RecoveryStats;
pub use run_record::{
    Divergence, RESULT_FORMAT_VERSION, RunId, RunRecord, ViolationRecord, run_record_schema,
};
pub use shard::{Shard, ShardError};
pub use summary::SweepSummary;
pub use summary::WORKER_FAILURE_SIGNATURES;
pub use summary::summary_schema;
