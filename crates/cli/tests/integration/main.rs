//! End-to-end tests that run the `squall` binary in temporary directories, and tests that the
//! injected bugs are detected.

// The determinism lints don't apply here, because these tests start processes and read files.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod account;
mod bad_input;
mod blind_seeds;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod bug_table;
mod built_in;
mod check;
#[cfg(target_os = "linux")]
mod columns;
mod corpus;
mod debugging;
mod detection;
mod foreign_traces;
mod frozen;
mod guards;
mod help;
mod html_report;
mod identity;
mod init;
mod init_observe;
mod init_upgrade;
mod interrupt;
#[cfg(unix)]
mod known_failures;
mod limits;
mod outputs;
mod pages;
mod replay;
mod reports;
mod run;
mod schedulers;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod server;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod server_cases;
mod setup_errors;
mod shrink;
mod subprocess;
#[cfg(unix)]
mod sudden_end;
mod supervisor;
mod sweep;
mod sweep_resume;
mod test_dir;
mod text_files;
mod third_party;
#[cfg(target_os = "linux")]
mod threads;
mod trust;
mod verdicts;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod violations;
mod why;
#[cfg(target_os = "linux")]
mod workload;
