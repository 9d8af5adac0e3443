//! Squall for systems of one's own, and for the store of this project beside them, in one program that has
//! every command.
//!
//! `cargo run --example keeper -- run my-scenario.toml --seed 1`, and with `--sut NAME`:
//!
//! * `keeper`: a store in memory, which is no Raft. With `--set workload.model=bank` clients do not use a
//!   store but the operations in `bank.rs`.
//! * `quorum`: registers without a leader, written as async code.
//! * `my-raft`: what `squall init --system` writes, as it is before anybody changed it.
//! * `counters`: the node of this project with another state machine. The file is that of the server's example.
//! * `raft-rs`: the store of this project.
//!
//! To see how mistakes are found, name some in `KEEPER`: `leak` (randomness that is not from the
//! seed), `forget` (writes that are acknowledged and not kept), `once` (reads that ask a majority
//! only once).

// The environment is read before anything runs.
#![allow(clippy::disallowed_methods)]

mod bank;
mod counters;
mod keeper;
#[path = "../../../../tools/squall/src/cli/init/system/lib.rs"]
#[allow(unreachable_pub, reason = "they are public in the crate that is written")]
mod my_raft;
mod quorum;

use keeper::{Keeper, Options};
use squall::Sut;
use squall_node::{Config, Replicated};

fn main() -> std::process::ExitCode {
    let mistakes = std::env::var("KEEPER").unwrap_or_default();
    let makes = |name| mistakes.split(',').any(|mistake| mistake == name);
    let options = Options { leak: makes("leak"), forget: makes("forget") };
    let asks_once = makes("once");
    squall::main([
        Sut::new::<Keeper>("keeper", "1", move |_| options).with_models(&[&bank::Bank]),
        squall_bugs::reference_node(),
        Sut::new::<quorum::Node>("quorum", "1", move |_| quorum::Options { asks_once }),
        my_raft::sut(),
        Sut::new::<Replicated<counters::Counters>>("counters", "1", |scenario| {
            Config::from_settings(&scenario.node_settings())
        }),
    ])
}
