//! Many seeds: the plan, the results, and their sum.
//!
//! ```text
//! plan --work()--> chunks --(workers run them)--> records --merge()--> summary --> text
//! ```
//!
//! * [`plan`]: everything that a sweep depends on, in one file; its hash is its name.
//! * [`seeds`]: which ones, and which are run twice.
//! * [`knobs`](mod@knobs): which random faults a seed drew.
//! * [`shard`], [`detect`]: which process runs which chunks, and how an engine names the shard.
//! * [`record`]: the result of a chunk: a line for each seed that did not pass, and a footer.
//! * [`set`]: records from anywhere, each chunk once; two that differ are non-determinism.
//! * [`mod@merge`], [`summary`]: the sum over a set of records.
//! * [`stop_condition`]: when a sweep is over, and which chunks count.
//! * [`recovery`]: how long it took until the cluster answered again.
//! * [`signatures`]: what a sweep can fail with, besides its runs.
//! * [`gauntlet`]: seeds and CPU time until planted mistakes were found.
//! * [`words`]: numbers, arguments and sentences as people read them.
//! * [`text`], [`markdown`](mod@markdown), [`html`](mod@html), [`junit`](mod@junit), [`github`]: the summary
//!   for people, browsers, dashboards and GitHub; [`view`] is what they have in common.
//!
//! **Invariant:** no clock, no thread, no process, no path is opened here, and nothing that is
//! written names a host, a time or a process: equal chunks are equal bytes, and a summary is a
//! function of the set of chunks, however they were shared out.
//!
//! **Not done here:** running a seed, and deciding when to stop.

pub mod detect;
pub mod gauntlet;
pub mod github;
pub mod html;
pub mod junit;
pub mod knobs;
pub mod markdown;
pub mod merge;
pub mod plan;
pub mod record;
pub mod recovery;
mod require;
pub mod schema;
pub mod seeds;
pub mod set;
pub mod shard;
pub mod signatures;
pub mod stop_condition;
pub mod summary;
pub mod text;
pub mod view;
pub mod words;
pub mod workers;

pub use html::html;
pub use junit::junit;
pub use knobs::knobs;
pub use markdown::markdown;
pub use merge::merge;
pub use plan::{Expectations, PlanProblem, PlannedScenario, ProgramInfo, SweepPlan, Work};
pub use record::{
    ChunkRecord, Distribution, Divergence, Finding, FindingVerdict, Footer, RunRecord,
    SituationHits, SituationSum,
};
pub use recovery::Recovery;
pub use schema::summary_schema;
pub use seeds::{Seeds, Verify};
pub use set::{RecordSet, RefusedRecord};
pub use shard::Shard;
pub use signatures::SIGNATURES;
pub use stop_condition::StopCondition;
pub use summary::Summary;
