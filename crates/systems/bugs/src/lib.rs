//! Planted mistakes. Each [`Flaw`] is one that a real system shipped, and together they test the
//! testbed: what it cannot find here it will not find elsewhere.
//!
//! `flaw = "ID"` in a scenario plants one in every node when [`run`] runs it. Neither the node nor the
//! testbed knows of it: a [`Plant`] changes the options, the inputs or the effects of the node, or the
//! scenario.
//!
//! * `planted`: the node with a filter around it.
//! * `order`: the order of writes, syncs, messages and replies.
//! * `disk`: disk errors, and what recovery makes of them.
//! * `reads`: how reads are served.
//! * `snapshots`: how snapshots are written, marked, sent and installed.
//! * `leases`: what a leader's lease promises.
//! * `members`: elections and membership.
//! * `client`: replies to clients, and their retries.
//! * `apply`: when a committed entry is applied, acknowledged and read.
//! * `recovery`: what a node saves, and what it does with that after a restart.
//! * `transport`: what happens to messages between nodes.
//! * `values`: what only keys and values at their bounds show.
//! * `delays`: what only makes recovery slower.
//!
//! **Not done here:** how long it takes to find one; that is `squall gauntlet`.

mod apply;
mod client;
mod delays;
mod disk;
mod leases;
mod members;
mod order;
mod planted;
mod reads;
mod recovery;
mod snapshots;
mod transport;
mod values;

use squall::{InjectedBug, Sut};
use squall_node::{Config, RaftNode};
use squall_scenario::{Plan, Scenario};
use squall_system::Boot;
use squall_testbed::Report;
use squall_trace::Event;

pub use planted::{Effect, Effects, Filter, Input};
use planted::{Planted, PlantedConfig};

/// How a flaw is planted.
#[derive(Clone, Copy, Debug)]
pub enum Plant {
    /// Changes the options of the node.
    Options(fn(&mut squall_node::Config)),
    /// Changes the options of the world around the nodes.
    Scenario(fn(&mut Scenario)),
    /// Changes what a node is given when it starts.
    Boot(fn(Boot) -> Boot),
    /// Changes an input before the node takes it.
    Input(fn(&RaftNode, &mut Input)),
    /// Changes the effects of a turn.
    Effects(fn(&RaftNode, &mut Vec<Effect>)),
    /// All of that, with a memory.
    Filter(fn() -> Box<dyn Filter>),
}

/// Returns the reference node as a system under test, with every bug in this crate available for
/// injection.
#[must_use]
pub fn reference_node() -> Sut {
    Sut::new::<RaftNode>("raft-rs", "0.7.0", node_config)
        .with_injected_bugs::<Planted, _>(all().copied(), |plant, scenario| {
            inject(*plant, scenario)
        })
        .with_built_in_expectations()
}

fn node_config(scenario: &Scenario) -> Config {
    Config::from_settings(&scenario.node_settings())
}

/// Returns the configuration of a node with the bug, and applies the bug's changes to the scenario.
fn inject(plant: Plant, scenario: &mut Scenario) -> PlantedConfig {
    let config = PlantedConfig { node: node_config(scenario), plant };
    if let Plant::Scenario(change) = plant {
        change(scenario);
    }
    config
}

/// Every flaw there is, family by family.
pub fn all() -> impl Iterator<Item = &'static InjectedBug<Plant>> {
    let families = [
        order::FLAWS,
        disk::FLAWS,
        reads::FLAWS,
        snapshots::FLAWS,
        leases::FLAWS,
        members::FLAWS,
        client::FLAWS,
        apply::FLAWS,
        recovery::FLAWS,
        transport::FLAWS,
        values::FLAWS,
        delays::FLAWS,
    ];
    families.into_iter().flatten()
}

/// Looks up a bug by its id.
#[must_use]
pub fn named(id: &str) -> Option<&'static InjectedBug<Plant>> {
    all().find(|bug| bug.id == id)
}

/// Runs a plan on the reference node, with the bug that the scenario injects, if any.
///
/// This is for tests of the engine, which work with plans. Other code should use [`reference_node`].
///
/// # Panics
///
/// Panics if the scenario names an unknown bug.
pub fn run(plan: &Plan, observer: &mut dyn FnMut(&Event)) -> Report {
    let Some(id) = &plan.scenario.flaw else {
        return squall_testbed::run_system::<RaftNode>(
            plan,
            &node_config(&plan.scenario),
            observer,
        );
    };
    let bug = named(id).unwrap_or_else(|| panic!("unknown injected bug `{id}`"));
    run_with(bug.injection, plan, observer)
}

/// Runs a plan on the reference node with an ad hoc bug.
pub fn run_with(plant: Plant, plan: &Plan, observer: &mut dyn FnMut(&Event)) -> Report {
    let mut plan = plan.clone();
    let config = inject(plant, &mut plan.scenario);
    squall_testbed::run_system::<Planted>(&plan, &config, observer)
}
