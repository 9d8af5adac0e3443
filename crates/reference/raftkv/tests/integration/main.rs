//! End-to-end tests that run real `raftkv` processes and talk to them with `curl`.

// These tests spawn processes and read the clock.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod access;
mod client;
mod cluster_id;
mod counters;
mod data_dir;
mod demo;
mod first_start;
mod http_api;
mod invalid_input;
mod large;
mod lost_disks;
mod moves;
mod operations;
mod peers;
mod readme;
mod sizes;
mod support;
mod tutorial;
mod upgrade;
