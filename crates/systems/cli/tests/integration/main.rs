//! End-to-end tests that run the `squall` binary in temporary directories.

// The determinism lints don't apply here, because these tests start processes and read files.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod bad_input;
mod behind_pipes;
mod benchmark;
mod check;
#[cfg(target_os = "linux")]
mod columns;
mod corpus;
mod crash_test;
mod diff;
mod engines;
mod init;
mod interrupt;
mod page;
mod pages;
mod replay;
mod reports;
mod run;
mod settings;
mod shrink;
mod stock;
mod stranger;
mod sweep;
mod sweep_ends;
mod test_dir;
mod torture;
mod why;
mod words;
