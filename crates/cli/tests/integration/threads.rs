//! Tests of the thread stalls that `swarm` adds for an application in process.

use squall::system::Contract;
use squall::tokio::{Application, BoxError, Node, TokioNode};
use squall::{Simulation, Sut};

/// An application that keeps handing work to other threads.
struct Delegator;

impl Application for Delegator {
    type Config = ();

    fn contract((): &()) -> Contract {
        squall::tokio::CONTRACT
    }

    async fn run((): (), _: Node) -> Result<(), BoxError> {
        loop {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            tokio::task::spawn_blocking(|| ()).await?;
        }
    }
}

#[test]
fn some_seeds_of_swarm_make_a_thread_late() {
    let sut = Sut::new::<TokioNode<Delegator>>("delegator", "1", |_| ());
    let simulation = Simulation::new(sut, "swarm")
        .set("cluster.nodes", 1)
        .set("allow.swarm-share", 1)
        .set("limits.duration", "2s")
        .set("limits.recovery-deadline", "100ms");

    let has_late_thread = |seed| {
        let report = simulation.run(seed).unwrap();
        report.fault_kinds().any(|kind| kind == ("thread-stall", true))
    };
    assert!((0..100).any(has_late_thread));
    assert!(!(0..100).all(has_late_thread));
}
