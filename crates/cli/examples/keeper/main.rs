//! A custom `squall` binary that includes several example systems alongside the built-in node.
//!
//! Run it with `cargo run --example keeper -- run my-scenario.toml --seed
//! 1`, and select a system with `--sut NAME`:
//!
//! * `keeper`: an unreplicated in-memory store. With `--set workload.model=bank`, clients use the
//!   custom bank model instead of key-value operations.
//! * `quorum`: leaderless replicated registers, written on tokio.
//! * `chatty`: the keeper, with logging and `println!`.
//! * `my-raft`: the unmodified template from `squall init --system`.
//! * `counters`: the built-in node with a custom state machine.
//! * `raft-rs`: the built-in node.
//! * `unruly`: a node that panics. With `KEEPER` set to `hang`, `abort`, `overflow`, `exit`, `print`,
//!   `socket` or `global`, it misbehaves in that way first.
//!
//! To see how bugs are reported, list some in the `KEEPER` environment variable, separated by
//! commas: `leak` (unseeded randomness), `flaky` (the same, from the third process on), `forget`
//! (acknowledged writes are lost), `once` (reads skip the write-back phase) or `panic` (`chatty`
//! panics, on another line with `moved`).

// The environment is read once, before any simulation starts.
#![allow(clippy::disallowed_methods)]

mod bank;
mod chatty;
mod quorum;
mod unruly;

use squall::Sut;
use squall_keeper::{Keeper, Options};
use squall_node::{Config, StateMachineNode};
use squall_tokio::TokioNode;

fn main() -> std::process::ExitCode {
    let bugs = std::env::var("KEEPER").unwrap_or_default();
    let makes = |name| bugs.split(',').any(|bug| bug == name);
    let options = Options { leak: makes("leak"), flaky: makes("flaky"), forget: makes("forget") };
    let asks_once = makes("once");
    let bug: fn() = match (makes("panic"), makes("moved")) {
        (false, _) => || {},
        (true, false) => || panic!("too much gossip"),
        (true, true) => || panic!("too much gossip"),
    };
    let keeper = Sut::new::<Keeper>("keeper", "1", move |_| options).with_models(&[&bank::Bank]);
    squall_commands::main([
        if makes("cargo") { keeper.with_command("cargo run --") } else { keeper },
        squall_bugs::built_in_node(),
        Sut::new::<TokioNode<quorum::Quorum>>("quorum", "1", move |_| quorum::Options {
            skip_write_back: asks_once,
        }),
        Sut::new::<chatty::Chatty>("chatty", "1", move |_| (options, bug)),
        my_raft::sut(),
        Sut::new::<StateMachineNode<squall_counters::Counters>>("counters", "1", |scenario| {
            Config::from_settings(&scenario.node_settings())
        }),
        Sut::new::<unruly::Unruly>("unruly", "1", move |_| match bugs.as_str() {
            // A configuration that is different in every process.
            "pid" => std::process::id().to_string(),
            _ => bugs.clone(),
        }),
    ])
}
