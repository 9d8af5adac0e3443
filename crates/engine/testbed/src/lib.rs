//! Where world, program, clients and judge meet: a run.
//!
//! ```text
//! scenario + seed --plan()--> plan --run()--> events --> observer, hash, judge, history, counters
//! ```
//!
//! A run is one loop ([`run_system`]): take what is due next, hand it to a node, a client or the
//! nemesis, perform the node's effects, record. One function records ([`record`]); everything
//! that judges, hashes, counts or writes sees what it records and nothing else.
//!
//! **Not done here:** printing, files, threads, processes. A caller that wants a trace writes the
//! events that the observer is given.

mod checks;
mod client;
mod cluster;
mod contract;
mod counters;
pub mod crash_test;
pub mod explore;
mod liveness;
mod nemesis;
mod panics;
mod phase;
mod plan;
mod record;
mod run;
pub mod shrink;
mod workload;
mod world;

pub use checks::{checks, signatures};
pub use contract::{EffectivePlan, Unsupported};
pub use counters::Counters;
pub use liveness::is_permanent_refusal;
pub use nemesis::describe_admin;
pub use nemesis::members::{ClusterMembers, steps as membership_steps};
pub use nemesis::missed::MissedFault;
pub use nemesis::network::resolve_shape;
pub use nemesis::resolve_target;
pub use nemesis::unavailable;
pub use plan::{PlannedOp, operations, plan};
pub use run::run_system;
pub use run::{Divergence, run_twice};
pub use workload::{GeneratedOp, WorkloadGenerator, final_reads, key_name};
pub use world::RunReport;
