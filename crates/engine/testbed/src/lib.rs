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

pub mod certify;
mod chances;
mod client;
mod cluster;
mod counters;
mod demand;
pub mod explore;
mod finding;
mod nemesis;
mod panics;
mod plan;
mod progress;
mod record;
mod run;
mod scope;
pub mod shrink;
mod signatures;
mod stage;
mod swarm;
mod twice;
mod watch;
mod workload;
mod world;

pub use counters::Counters;
pub use demand::is_final;
pub use nemesis::budget::unavailable;
pub use nemesis::describe;
pub use nemesis::members::{Roster, steps as membership_steps};
pub use nemesis::missed::MissedFault;
pub use nemesis::shape::resolve as resolve_shape;
pub use nemesis::target::resolve as resolve_target;
pub use plan::{PlannedOp, operations, plan};
pub use run::run_system;
pub use scope::{LeftOut, Scope};
pub use signatures::{checks, signatures};
pub use twice::{Divergence, twice};
pub use workload::{DrawnOp, Generator, final_reads, key_name};
pub use world::Report;
