//! End-to-end tests that run real `raftkv` processes and talk to them with `curl`.

// These tests spawn processes and read the clock.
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
