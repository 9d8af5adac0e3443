//! `raftkv`: the node that the simulator tests, on real files, sockets and clocks.
//!
//! Raft, the log and the store are in the crate `node`. One thread owns the node and performs
//! its effects; another serves clients and peers.
//!
//! * [`args`], [`settings`], [`url`]: the command line, checked.
//! * [`serve`]: a node as a process. [`log`]: its log lines. [`demo`]: three nodes.
//! * [`service`]: the state machine that it replicates.
//! * [`driver`]: the main loop. [`disk`]: file effects. [`random`]: random numbers.
//! * [`peers`]: messages between nodes. [`address_book`]: their addresses.
//! * [`http`]: the client interface. [`client`]: the client. [`metrics`]: counters.
//! * [`access`]: who may be a client. [`certificates`], [`secret`]: the files for TLS and tokens.
//! * [`shared`]: the state that the threads share.
//! * [`inspect`]: a write-ahead log for people.

// The server is outside the simulation: files, sockets, threads and clocks are its business.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod access;
mod address_book;
mod args;
mod certificates;
mod client;
mod demo;
mod disk;
mod driver;
mod http;
mod inspect;
mod log;
mod metrics;
mod peers;
mod random;
mod secret;
mod serve;
mod service;
mod settings;
mod shared;
mod url;

use std::process::ExitCode;

use clap::Parser;
use squall_node::StateMachine;

use service::Service;

/// The version of `raftkv` and the revision of its source; see `cli/build/revision.rs`.
const VERSION: &str = env!("RAFTKV_VERSION");

/// The whole of `raftkv`: reads the arguments of the process, and returns its exit code.
#[must_use]
pub fn main() -> ExitCode {
    run(Service::STORE)
}

/// The same with a state machine of your own; see `examples/counters`. `name` is the default of
/// `--cluster-name`, so directories and peers of another service are refused.
#[must_use]
pub fn main_with<M: StateMachine + Default>(name: &'static str) -> ExitCode {
    run(Service::custom::<M>(name))
}

fn run(service: Service) -> ExitCode {
    let args = args::Args::parse();
    match args.command {
        None => serve::serve(&args.serve, service),
        Some(args::Command::Demo(args)) => demo::demo(&args),
        Some(args::Command::InspectWal(args)) => inspect::inspect(&args),
        Some(args::Command::Client(command)) => client::run(&command),
    }
}
