//! The run: what is due next, and what takes it.

mod due;
mod limits;
mod report;
pub(crate) mod send;
pub(crate) mod wires;

use checker::Founding;
use history::Violation;
use scenario::Plan;
use sim::{Chance, Disk, Network, Order, Queue};
use system::{EffectKind, Nanos, NodeId, NodeSet, System};
use trace::{Event, Kind};

use crate::chances::Chances;
use crate::client::Client;
use crate::cluster::slot::{Slot, Slots};
use crate::nemesis::{Nemesis, backup};
use crate::options::node_config;
use crate::record::Recorder;
use crate::scope::Scope;
use crate::stage::{Phase, Stage};
use crate::watch::Watch;
use crate::world::wires::Transport;
pub(crate) use due::Due;
use limits::Steps;
pub use report::Report;

/// Runs a plan with the node of this project. Every event is shown to `observer` as it happens.
///
/// # Panics
///
/// If the scenario plants a flaw: the crate `flaw` runs those.
pub fn run(plan: &Plan, observer: &mut dyn FnMut(&Event)) -> Report {
    assert_eq!(plan.scenario.flaw, None, "the testbed itself plants no flaw");
    run_system::<node::RaftNode>(plan, &node_config(&plan.scenario), observer)
}

/// Runs a plan with any system.
pub fn run_system<S: System>(
    plan: &Plan,
    config: &S::Config,
    observer: &mut dyn FnMut(&Event),
) -> Report {
    let scope = Scope::new(plan, S::contract(config));
    let mut world = World::<S>::new(&scope, config.clone(), observer);
    world.begin();
    while world.stage.phase() != Phase::Over {
        if !world.step() {
            break;
        }
    }
    world.finish()
}

/// All that a run consists of. What belongs to nodes, clients and faults is changed by their own files.
pub(crate) struct World<'a, S: System> {
    /// What happens, as far as the contract of the system allows it.
    pub(crate) plan: &'a Plan,
    pub(crate) scope: &'a Scope<'a>,
    pub(crate) config: S::Config,
    pub(crate) chances: Chances,
    pub(crate) queue: Queue<Due<S::Message>>,
    pub(crate) recorder: Recorder<'a>,
    pub(crate) stage: Stage,
    pub(crate) slots: Slots<S>,
    pub(crate) clients: Vec<Client>,
    pub(crate) network: Network,
    pub(crate) transport: Transport<S::Message>,
    pub(crate) nemesis: Nemesis,
    steps: Steps,
    /// How many outcomes a loss of power had whose outcome the plan chooses.
    outcomes: u64,
    /// What a node would have done next, at the moment of a loss of power whose outcome the plan chooses.
    pub(crate) next_effect: Option<EffectKind>,
    /// What the cluster did not do in time.
    liveness: Option<Violation>,
    /// Which limit ended the run, if one did.
    cut_off: Option<String>,
}

impl<'a, S: System> World<'a, S> {
    fn new(scope: &'a Scope<'a>, config: S::Config, observer: &'a mut dyn FnMut(&Event)) -> Self {
        let (plan, contract) = (&*scope.plan, &scope.contract);
        let scenario = &plan.scenario;
        let chance = Chance::new(plan.seed);
        let cluster = &scenario.cluster;
        let founding = Founding { voters: voters(plan), learners: learners(plan) };
        let nodes = cluster.nodes + cluster.learners + cluster.spares;
        assert!(nodes <= NodeSet::MAX, "{nodes} nodes are more than {}", NodeSet::MAX);
        let disks = (1..=nodes).map(|id| Disk::new(scenario.disk, id, &chance));
        let network = crate::nemesis::network::network(scenario, &chance);
        let watch = Watch::new(plan, founding.voters, contract.capabilities.undisturbed);
        World {
            plan,
            scope,
            config,
            queue: Queue::new(Order::Arrival),
            recorder: Recorder::new(founding, contract.files, watch, observer),
            stage: Stage::storm(scenario.limits.storm),
            slots: Slots::new(disks),
            clients: (1..=cluster.clients)
                .map(|id| Client::new(id, &scenario.workload, &chance))
                .collect(),
            network: if contract.link.loss { network } else { network.holding() },
            transport: Transport::new(),
            nemesis: Nemesis::default(),
            steps: Steps::default(),
            outcomes: 0,
            next_effect: None,
            liveness: None,
            cut_off: None,
            chances: Chances::new(chance, plan.reseed),
        }
    }

    /// Starts nodes, clients, faults and the clock of the storm.
    fn begin(&mut self) {
        self.enter(Phase::Storm);
        let members = self.plan.scenario.cluster.nodes + self.plan.scenario.cluster.learners;
        for id in 1..=members {
            self.start(id, Event::NO_CAUSE);
        }
        for client in 0..self.clients.len() {
            self.begin_client(client);
        }
        for (at, fault) in backup::times(self.plan) {
            self.queue.push(at, Due::Backup(fault));
        }
        for (number, fault) in (1..).zip(&self.plan.faults) {
            match &fault.when {
                Some(when) => self.recorder.conditions.wait(number, when.clone(), fault.at),
                None => self.queue.push(fault.at, Due::FaultStart(number)),
            }
        }
        self.queue.push(self.stage.ends(), Due::Phase);
        self.queue.push(0, Due::Watch);
    }

    /// Takes what is due next. False when nothing is, or the run is too long.
    fn step(&mut self) -> bool {
        let Some((now, due)) = self.queue.pop() else { return false };
        self.steps.take(now);
        self.recorder.set_now(now);
        if self.chances.branches(now) {
            self.reseed();
        }
        match due {
            Due::Arrival(arrival) => self.arrive(arrival),
            Due::Timer { node, incarnation, generation } => {
                self.fire(node, incarnation, generation);
            }
            Due::EffectDone { node, incarnation } => self.effect_done(node, incarnation),
            Due::Submitted { node, incarnation } => self.submitted_done(node, incarnation),
            Due::Request { to, id, request, cause } => self.take_request(to, id, *request, cause),
            Due::Reply { id, from, reply, cause } => self.take_reply(id, from, *reply, cause),
            Due::Notice { to, incarnation, input, cause } => {
                self.take_notice(to, incarnation, *input, cause);
            }
            Due::Client { client } => self.wake_client(client),
            Due::Admin { index } => self.wake_admin(index),
            Due::Backup(fault) => self.back_up(fault),
            Due::FaultStart(fault) => {
                self.start_fault(fault);
                self.watch_fault(fault);
            }
            Due::FaultEnd(fault) => {
                self.end_fault(fault);
                self.watch_fault(fault);
                self.release();
            }
            Due::Flap { fault } => {
                self.flap(fault);
                self.watch_links();
                self.release();
            }
            Due::CrashAgain { node, incarnation } => self.crash_again(node, incarnation),
            Due::StopOverdue { node, incarnation } => self.stop_overdue(node, incarnation),
            Due::Restart { node, incarnation } => {
                self.restart(node, incarnation);
                self.watch_links();
            }
            Due::Recall { node, incarnation } => self.recall(node, incarnation),
            Due::Phase => self.check_phase(),
            Due::Watch => self.check_liveness(),
        }
        self.is_within_limits()
    }

    pub(crate) fn now(&self) -> Nanos {
        self.queue.now()
    }

    /// A loss of power whose outcome the plan may choose had so many.
    pub(crate) fn saw_outcomes(&mut self, outcomes: u64) {
        self.outcomes = self.outcomes.max(outcomes);
    }

    pub(crate) fn slot(&mut self, id: NodeId) -> &mut Slot<S> {
        &mut self.slots[id]
    }

    pub(crate) fn record(&mut self, cause: u64, kind: Kind) -> u64 {
        let seq = self.recorder.record(cause, kind);
        for met in self.recorder.conditions.take_met() {
            self.queue.push(self.queue.now() + met.after, Due::FaultStart(met.fault));
        }
        seq
    }
}

/// The founding voters.
pub(crate) fn voters(plan: &Plan) -> NodeSet {
    NodeSet::first(plan.scenario.cluster.nodes)
}

/// The founding learners.
pub(crate) fn learners(plan: &Plan) -> NodeSet {
    let cluster = &plan.scenario.cluster;
    NodeSet::first(cluster.nodes + cluster.learners).difference(voters(plan))
}
