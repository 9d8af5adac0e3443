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

use std::borrow::Cow;

use squall_node::RaftNode;
use squall_scenario::{Plan, RecoveryBounds, Scenario};
use squall_system::Boot;
use squall_testbed::Report;
use squall_trace::Event;

pub use planted::{Effect, Effects, Filter, Input};
use planted::{Planted, PlantedConfig};

/// A mistake that can be planted.
#[derive(Clone, Copy, Debug)]
pub struct Flaw {
    /// Its name in scenarios and on the command line.
    pub id: &'static str,
    /// What is wrong, in a sentence.
    pub about: &'static str,
    /// The system that made it.
    pub origin: &'static str,
    /// What must happen to the cluster before it does harm.
    pub trigger: &'static str,
    /// The checks that are expected to find it, or whole signatures (`durability`,
    /// `liveness/no-progress`); any of them will do.
    pub expected: &'static [&'static str],
    /// The stock scenario that fits it best, after `swarm`, which must do.
    pub scenario: &'static str,
    /// It must be found within so many seeds of `swarm` or of [`Flaw::scenario`].
    pub ceiling: u64,
    /// How it is planted.
    pub plant: Plant,
}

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

impl Flaw {
    /// Whether it only makes recovery slower: what finds it is how long recoveries take over many
    /// seeds of [`Flaw::scenario`], and not the verdict of a run.
    #[must_use]
    pub fn only_slows(&self) -> bool {
        self.expected == [RecoveryBounds::BROKEN]
    }

    /// Whether a signature is one of those that are expected.
    #[must_use]
    pub fn expects(&self, signature: &str) -> bool {
        self.expected.iter().any(|expected| {
            let rest = signature.strip_prefix(expected);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '#']))
        })
    }
}

/// Every flaw there is, family by family.
pub fn all() -> impl Iterator<Item = &'static Flaw> {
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

/// The flaw that a scenario plants.
///
/// # Errors
///
/// If there is none with this id; the message names the one that may have been meant.
pub fn of(scenario: &Scenario) -> Result<Option<&'static Flaw>, String> {
    scenario.flaw.as_deref().map(named).transpose()
}

/// The flaw with this id.
///
/// # Errors
///
/// If there is none; the message names the one that may have been meant.
pub fn named(id: &str) -> Result<&'static Flaw, String> {
    all().find(|flaw| flaw.id == id).ok_or_else(|| {
        let ids: Vec<&str> = all().map(|flaw| flaw.id).collect();
        let help = match squall_trace::nearest(id, &ids) {
            Some(near) => format!("there is one named `{near}`"),
            None => "`squall list flaws` shows what there is".to_owned(),
        };
        format!("no flaw `{id}`; {help}")
    })
}

/// Runs a plan with the node of this project, and in it the flaw that the scenario plants. Every
/// event is shown to `observer` as it happens.
///
/// # Panics
///
/// If there is no such flaw; see [`of`].
pub fn run(plan: &Plan, observer: &mut dyn FnMut(&Event)) -> Report {
    match of(&plan.scenario).unwrap_or_else(|error| panic!("{error}")) {
        None => {
            let config = squall_node::Config::from_settings(&plan.scenario.node_settings());
            squall_testbed::run_system::<RaftNode>(plan, &config, observer)
        }
        Some(flaw) => run_with(flaw.plant, plan, observer),
    }
}

/// Runs a plan with a mistake that is in no list.
pub fn run_with(plant: Plant, plan: &Plan, observer: &mut dyn FnMut(&Event)) -> Report {
    let config = PlantedConfig {
        node: squall_node::Config::from_settings(&plan.scenario.node_settings()),
        plant,
    };
    let mut plan = Cow::Borrowed(plan);
    if let Plant::Scenario(change) = plant {
        change(&mut plan.to_mut().scenario);
    }
    squall_testbed::run_system::<Planted>(&plan, &config, observer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_told_apart_and_found() {
        let ids: Vec<&str> = all().map(|flaw| flaw.id).collect();
        for id in &ids {
            assert_eq!(named(id).map(|flaw| flaw.id), Ok(*id));
            assert_eq!(ids.iter().filter(|other| *other == id).count(), 1, "{id} is there twice");
        }
        assert_eq!(named("no-fsnyc").unwrap_err(), {
            "no flaw `no-fsnyc`; there is one named `no-fsync`"
        });
    }

    #[test]
    fn a_check_is_expected_with_every_kind_and_a_kind_alone() {
        let flaw = Flaw { expected: &["durability", "liveness/no-leader"], ..order::FLAWS[0] };
        assert!(flaw.expects("durability/acknowledged-lost"));
        assert!(flaw.expects("liveness/no-leader"));
        assert!(!flaw.expects("liveness/no-progress"));
        assert!(!flaw.expects("durability-of-another-kind/x"));
        let flaw = Flaw { expected: &["sut/halt"], ..order::FLAWS[0] };
        assert!(flaw.expects("sut/halt#corrupt") && !flaw.expects("sut/halted"));
    }
}
