//! The course of a run.

mod autopsy;
mod heal;
mod liveness;
mod phases;
