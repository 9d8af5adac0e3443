//! `raftkv` as its users meet it: real processes, real files, `curl`.

// Tests of processes use processes.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod access;
mod answers;
mod backup;
mod client;
mod counters;
mod demo;
mod files;
mod large;
mod lost_disks;
mod operations;
mod other_states;
mod peers;
mod refusals;
mod sizes;
mod support;
mod walkthrough;
