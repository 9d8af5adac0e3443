//! Published Raft libraries, unmodified, as systems under test.
//!
//! `cargo run --release --bin zoo -- run chaos --sut noraft-0.4 --seed 1`. Each file is an adapter, and
//! its first lines say how the library is driven and what it promises.

mod applied;
mod little_raft;
mod noraft;
mod omnipaxos;
mod openraft;
mod raft_consensus;
mod raft_io;
mod raft_rs;

use std::process::ExitCode;

use openraft::Workarounds;
use raft_rs::{Care, Habits};
use squall::Sut;

fn main() -> ExitCode {
    let mut all = systems();
    all.extend(careless());
    squall::main(all)
}

/// Each library with its version.
fn systems() -> Vec<Sut> {
    vec![
        Sut::new::<noraft::old::node::Node>("noraft-0.4", "0.4.0", |_| ()),
        Sut::new::<openraft::Node>("openraft-0.9", "0.9.25", |_| Workarounds::None),
        Sut::new::<openraft::Node>("openraft-0.9-purge", "0.9.25", |_| Workarounds::Purge),
        Sut::new::<openraft::Node>("openraft-0.9-answers", "0.9.25", |_| Workarounds::Answers),
        Sut::new::<openraft::Node>("openraft-0.9-reads", "0.9.25", |_| Workarounds::Reads),
        Sut::new::<openraft::Node>("openraft-0.9-streams", "0.9.25", |_| Workarounds::Streams),
        Sut::new::<openraft::Node>("openraft-0.9-all", "0.9.25", |_| Workarounds::All),
        Sut::new::<raft_io::Node>("raft-io-1.0", "1.0.0", |_| ()),
        raft("raft-0.7", Habits::Careful),
        raft("raft-0.7-unusual", Habits::Unusual),
        raft("raft-0.7-async", Habits::Async),
        raft("raft-0.7-groups", Habits::Groups),
        Sut::new::<omnipaxos::Node>("omnipaxos-0.2", "0.2.4", |_| false),
        Sut::new::<omnipaxos::Node>("omnipaxos-0.2-snapshots", "0.2.4", |_| true),
        Sut::new::<noraft::new::node::Node>("noraft-0.7", "0.7.1", |_| ()),
        Sut::new::<little_raft::Node>("little-raft-0.2", "0.2.0", |_| 0),
        Sut::new::<raft_consensus::Node>("raft-consensus-0.4", "0.4.0", |_| ()),
    ]
}

/// `raft` as it is documented and with every care but one; and libraries with options that break them.
fn careless() -> Vec<Sut> {
    let without = |(care, name)| raft(&format!("raft-0.7-no-{name}"), Habits::Without(care));
    let mut systems = vec![
        raft("raft-0.7-plain", Habits::Plain),
        raft("raft-0.7-leases", Habits::Leases),
        raft("raft-0.7-batches", Habits::Batches),
        Sut::new::<little_raft::Node>("little-raft-0.2-snapshots", "0.2.0", |_| 50),
    ];
    systems.extend(Care::ALL.map(without));
    systems
}

fn raft(name: &str, habits: Habits) -> Sut {
    Sut::new::<raft_rs::Node>(name, "0.7.0", move |_| habits)
}

#[cfg(test)]
mod tests;
