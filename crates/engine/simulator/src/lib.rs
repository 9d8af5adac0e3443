//! The simulation engine: runs a cluster, its clients and a nemesis in virtual time, and checks the
//! result.
//!
//! **This crate is internal to Squall.** Its API may change in any release; use the `squall` crate
//! instead.
//!
//! ```text
//! scenario + seed --build_plan()--> Plan --simulate()--> events --+--> hash, counters, coverage
//!                                                                 +--> checkers --> RunReport
//!                                                                 +--> the caller's observer
//! ```
//!
//! [`build_plan`] resolves a scenario's random choices for one seed. [`simulate`] then executes
//! the plan as a single-threaded discrete-event simulation. It repeatedly takes the next scheduled
//! event from a queue, dispatches it to a node, a client or the nemesis, and performs the effects
//! that the node requests. Everything that happens is recorded as an event, and events are the only
//! input to the checkers.
//!
//! The same plan and the same build always produce the same events. Two things build on this.
//! [`examine()`] tests whether the cluster was stuck during a long outage, by repeating the run up to
//! there. [`shrink`] minimizes a failing run by rerunning variations of its plan.
//!
//! The crate prints nothing, opens no files and starts no threads. To save a trace, write out the
//! events that the observer receives.

mod client;
mod cluster;
mod erased;
mod examine;
pub mod external;
mod ideal;
mod links;
mod nemesis;
pub mod observer;
pub mod operator;
mod plan;
mod protocol;
mod provisional;
mod recorder;
mod run;
pub mod shrink;
mod suspect;
mod workload;
mod world;

pub use examine::{Examination, confirm_setup_error, examine};
pub use links::resolve_links;
pub use nemesis::members::{ClusterMembers, admin_requests_for as membership_steps};
pub use nemesis::{UNRECOGNIZED_ERROR, describe_admin_request, resolve_target, unavailable_nodes};
pub use plan::contract::{EffectivePlan, UnsupportedFeature};
pub use plan::{PlannedOp, build_plan, planned_operations};
pub use protocol::{check_raft_event, check_stored_event};
pub use provisional::Provisional;
pub use recorder::checks::{all_checks, all_signatures, check_events};
pub use recorder::counters::Counters;
pub use recorder::missed::{MissedFault, MissedOperation};
pub use run::{
    RunDivergence, first_divergence, simulate, simulate_with_operator, simulate_with_workload,
};
pub use squall_checker::exit;
pub use squall_checker::liveness::{
    Availability, Liveness, LivenessNote, Outage, is_permanent_refusal,
};
pub use suspect::{ProbeResult, Suspect};
pub use workload::{GeneratedOp, WorkloadGenerator, final_reads, key_name};
pub use world::{RunReport, RunSetup, SkippedStep};
