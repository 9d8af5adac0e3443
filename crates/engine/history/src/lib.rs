//! What clients saw, and whether one store can explain it.
//!
//! * [`operation`]: operations with the interval in which each took effect, or may have.
//! * [`foreign`]: histories that others recorded, and ours for them.
//! * [`linearizability`]: the judgement, with a counterexample in words (*Herlihy and Wing 1990*).
//! * [`fold`]: what a long history can drop, because it is decided.
//! * [`violation`]: how a check is declared, and what it reports when a promise was broken.
//! * [`synthetic`]: histories of a simulated store, for tests and benches.
//! * [`json`], [`line`](mod@line): how operations are written, here and in traces.
//!
//! **Invariant:** no Raft, no clock, no file, no thread. A history is the same whatever recorded it.

pub mod fold;
pub mod foreign;
pub mod json;
pub mod line;
pub mod linearizability;
pub mod operation;
pub mod synthetic;
pub mod violation;

pub use linearizability::{Linearizable, linearizable};
pub use operation::*;
pub use violation::Violation;
