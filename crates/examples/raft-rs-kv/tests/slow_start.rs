//! Tests the final durability check with a node that sleeps before it opens its storage. This file is
//! not part of the template.

#[path = "simulation/sut.rs"]
mod sut;

use std::path::Path;
use std::time::Duration;

use raft::eraftpb::{Entry, HardState};
use raft_rs_kv::{Backend, BoxError, FileBackend, Log};
use squall::Simulation;
use squall::scenario::ScenarioSource;

/// A backend that is slow to open. Unless it `SAVES`, it drops every append.
struct Slow<const SAVES: bool>(FileBackend);

impl<const SAVES: bool> Backend for Slow<SAVES> {
    fn open(dir: &Path) -> Result<(Self, Option<Log>), BoxError> {
        std::thread::sleep(Duration::from_millis(1));
        let (backend, saved) = FileBackend::open(dir)?;
        Ok((Slow(backend), saved))
    }

    fn checkpoint(&mut self, log: &Log) -> Result<(), BoxError> {
        self.0.checkpoint(log)
    }

    fn append(&mut self, hard_state: &HardState, entries: &[Entry]) -> Result<(), BoxError> {
        if SAVES { self.0.append(hard_state, entries) } else { Ok(()) }
    }
}

fn simulation<const SAVES: bool>() -> Simulation {
    let scenario = r#"
        about = "No faults, and no snapshots."
        cluster = { nodes = 3, clients = 1 }
        node.snapshot-every = 0
        limits.duration = "1s"
    "#;
    Simulation::new(sut::sut::<Slow<SAVES>>(), ScenarioSource::toml("quiet", scenario))
}

#[test]
fn sleep_before_opening_the_storage_loses_nothing() {
    let report = simulation::<true>().run(0).unwrap();
    assert!(report.passed(), "{report}");
}

#[test]
fn sleep_before_opening_the_storage_hides_no_loss() {
    let report = simulation::<false>().run(0).unwrap();
    let mut labels = report.violations().iter().map(|violation| violation.label());
    assert!(labels.any(|label| label == "durability/acked-write-lost"), "{report}");
}
