//! Tests that a timer doesn't fire once its node has replaced or cancelled it.

use squall::system::{
    BootContext, Contract, Effect, Effects, Halt, Input, Nanos, Refusal, Reply, System, Timer,
};
use squall::{Simulation, Sut};

const MS: Nanos = 1_000_000;

const ELECTION: Timer = Timer("election");

/// The way in which the node withdraws its election, which is due in the middle of a slow sync.
#[derive(Clone, Copy, Debug)]
struct Config {
    cancels: bool,
    /// Whether it does so for an input that has waited with the firing, instead of before the sync.
    is_in_same_batch: bool,
}

struct Node {
    config: Config,
    deadline: Nanos,
}

impl Node {
    fn postpone_election(&mut self, now: Nanos, effects: &Effects<()>) {
        if self.config.cancels {
            self.deadline = Nanos::MAX;
            effects.push(Effect::CancelTimer { timer: ELECTION });
        } else {
            self.deadline = now + 500 * MS;
            effects.set_timer(ELECTION, 500 * MS, false);
        }
    }
}

impl System for Node {
    type Config = Config;
    type Message = ();

    fn contract(_: &Config) -> Contract {
        Contract::MINIMAL
    }

    fn boot(config: &Config, _: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        effects.set_timer(Timer("save"), 90 * MS, false);
        effects.set_timer(Timer("heartbeat"), 95 * MS, false);
        effects.set_timer(ELECTION, 100 * MS, false);
        Ok(Node { config: *config, deadline: 0 })
    }

    fn handle(&mut self, now: Nanos, input: Input<()>, effects: &Effects<()>) {
        match input {
            Input::Timer(Timer("save")) => {
                effects.disk().append("state", b"x").unwrap();
                effects.disk().sync("state").unwrap();
                if !self.config.is_in_same_batch {
                    self.postpone_election(now, effects);
                }
            }
            Input::Timer(Timer("heartbeat")) if self.config.is_in_same_batch => {
                self.postpone_election(now, effects);
            }
            Input::Timer(ELECTION) => assert!(now >= self.deadline, "a withdrawn timer has fired"),
            Input::Request { id, .. } => effects.reply(id, Reply::Failed(Refusal::Unsupported)),
            _ => {}
        }
    }
}

#[test]
fn replacing_or_cancelling_a_timer_withdraws_its_waiting_firing() {
    for (cancels, is_in_same_batch) in [(false, false), (false, true), (true, false), (true, true)]
    {
        let config = Config { cancels, is_in_same_batch };
        let sut = Sut::new::<Node>("timers", "1", move |_| config);
        let simulation = Simulation::new(sut, "steady").set("cluster.nodes", 1);
        let report =
            simulation.set("disk.sync", "20ms").set("limits.duration", "1s").run(0).unwrap();

        let checks = report.violations().iter().map(|found| found.signature.check_name());
        assert!(!Vec::from_iter(checks).contains(&"sut"), "{config:?}: {report}");
    }
}
