//! Tests of nodes that end the process of `cargo test`. Each test starts this binary again.

use std::process::Command;

use squall::system::{BootContext, Contract, Effects, Halt, Input, Nanos, System};
use squall::tokio::{Application, BoxError, Node, TokioNode};
use squall::{Simulation, Sut};

/// The variable that makes a test play the part of the user's, with the named behavior.
const BEHAVIOR: &str = "NODE_BEHAVIOR";

struct Poisoned;

impl Drop for Poisoned {
    fn drop(&mut self) {
        panic!("the lock is poisoned");
    }
}

fn recurse(depth: u64) -> u64 {
    let frame = std::hint::black_box([depth; 512]);
    if depth == u64::MAX { 0 } else { recurse(depth + 1) + frame[7] }
}

fn misbehave(behavior: &str) {
    match behavior {
        "exit" => std::process::exit(0),
        "abort" => std::process::abort(),
        "overflow" => _ = recurse(0),
        _ => {
            let _lock = Poisoned;
            panic!("the log is damaged");
        }
    }
}

struct Plain;

impl System for Plain {
    type Config = String;
    type Message = ();

    fn contract(_: &String) -> Contract {
        Contract::MINIMAL
    }

    fn boot(behavior: &String, _: BootContext, _: &Effects<()>) -> Result<Self, Halt> {
        misbehave(behavior);
        Ok(Plain)
    }

    fn handle(&mut self, _: Nanos, _: Input<()>, _: &Effects<()>) {}
}

struct Async;

impl Application for Async {
    type Config = String;

    fn contract(_: &String) -> Contract {
        squall::tokio::CONTRACT
    }

    async fn run(behavior: String, _: Node) -> Result<(), BoxError> {
        misbehave(&behavior);
        Ok(())
    }
}

/// Runs the current test again with each behavior of the system `S`, and checks how it ends.
fn check_each_behavior<S: System<Config = String> + 'static>() {
    if let Ok(behavior) = std::env::var(BEHAVIOR) {
        let sut = Sut::new::<S>("unruly", "1", move |_| behavior.clone());
        let _ = Simulation::new(sut, "steady").set("cluster.nodes", 1).run(7);
        return;
    }

    let thread = std::thread::current();
    let test = thread.name().unwrap();
    let directory = tempfile::tempdir().unwrap();
    for behavior in ["exit", "abort", "overflow", "double-panic"] {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([test, "--exact"]).env(BEHAVIOR, behavior).current_dir(&directory);
        let output = command.output().unwrap();

        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{behavior}: {output:?}");
        assert!(stderr.contains("scenario `steady`, seed 7"), "{behavior}: {stderr}");
        let has_panic = stderr.contains("the log is damaged, at ");
        assert_eq!(has_panic, behavior == "double-panic", "{behavior}: {stderr}");
    }
}

#[test]
fn node_that_ends_the_process_fails_the_test_and_names_its_seed() {
    check_each_behavior::<Plain>();
}

#[test]
fn tokio_node_that_ends_the_process_fails_the_test_and_names_its_seed() {
    check_each_behavior::<TokioNode<Async>>();
}
