//! Replicates entries with raft-rs alone, as a baseline for `cargo xtask bench overhead`.
//!
//! There is no network, disk, state machine or checker. The leader proposes one entry at a time,
//! and messages are passed directly between the nodes.
//!
//! Usage: `bare_loop NODES PUTS`

use std::error::Error;

use raft::eraftpb::{ConfState, Message};
use raft::storage::MemStorage;
use raft::{Config, RawNode};
use slog::{Discard, Logger, o};

// Use the same allocator as the `squall` binary, so that the comparison is fair.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Node = RawNode<MemStorage>;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Result<Vec<u64>, _> = std::env::args().skip(1).map(|arg| arg.parse()).collect();
    let Ok(&[nodes @ 1..=9, puts]) = arguments.as_deref() else {
        return Err("usage: bare_loop NODES PUTS, with 1 to 9 nodes".into());
    };

    let logger = Logger::root(Discard, o!());
    let mut cluster = Vec::new();
    for id in 1..=nodes {
        let storage = MemStorage::new_with_conf_state(ConfState::from((1..=nodes, [])));
        cluster.push(RawNode::new(&Config::new(id), storage, &logger)?);
    }

    let mut messages = Vec::new();
    cluster[0].campaign()?;
    run_until_idle(&mut cluster, &mut messages)?;
    for _ in 0..puts {
        cluster[0].propose(Vec::new(), vec![7; 32])?;
        run_until_idle(&mut cluster, &mut messages)?;
    }

    // The leader also appends an empty entry when it is elected.
    assert!(cluster.iter().all(|node| node.raft.raft_log.applied == puts + 1));
    Ok(())
}

fn run_until_idle(cluster: &mut [Node], messages: &mut Vec<Message>) -> raft::Result<()> {
    loop {
        for node in cluster.iter_mut() {
            process_ready(node, messages)?;
        }
        if messages.is_empty() {
            return Ok(());
        }

        for message in messages.drain(..) {
            cluster[message.to as usize - 1].step(message)?;
        }
    }
}

fn process_ready(node: &mut Node, messages: &mut Vec<Message>) -> raft::Result<()> {
    while node.has_ready() {
        let mut ready = node.ready();
        messages.extend(ready.take_messages());

        node.store().wl().append(ready.entries())?;
        if let Some(hard_state) = ready.hs() {
            node.store().wl().set_hardstate(hard_state.clone());
        }

        messages.extend(ready.take_persisted_messages());
        messages.extend(node.advance(ready).take_messages());
        node.advance_apply();
    }
    Ok(())
}
