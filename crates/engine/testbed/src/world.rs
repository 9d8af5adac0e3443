//! The environment shared by nodes, clients and the nemesis: virtual time, the event queue,
//! randomness, the transport and the recorder.
//!
//! The world holds no references to its users. They call it to read the time, schedule events, send
//! messages and record what happened. It also enforces the run's limits and produces the final
//! [`RunReport`].

mod due;
mod fold;
mod limits;
mod report;
mod send;
mod wires;

use squall_checker::Founding;
use squall_history::Violation;
use squall_scenario::{Plan, RandomSource, Scenario};
use squall_sim::{Chance, Network, Queue};
use squall_system::{Nanos, NodeId, NodeSet, Note, View};
use squall_trace::{Event, FaultId, Kind};

use crate::chances::Chances;
use crate::counters::Counters;
use crate::nemesis::missed::{MissReason, Misses};
use crate::record::Recorder;
use crate::scope::Scope;
use crate::stage::{Phase, Stage};
use crate::watch::Watch;
pub(crate) use due::{Due, NodeDue};
use limits::Steps;
use report::ChosenLoss;
pub use report::Report;
pub(crate) use send::{parts, request_id};
pub(crate) use wires::Arrival;
use wires::Wires;

/// The shared environment of a simulation whose nodes exchange messages of type `M`.
pub(crate) struct World<'a, M> {
    plan: &'a Plan,
    scope: &'a Scope<'a>,
    chances: Chances,
    queue: Queue<Due<M>>,
    recorder: Recorder<'a>,
    stage: Stage,
    wires: Wires<M>,
    steps: Steps,
    chosen_loss: ChosenLoss,
    /// The first liveness violation.
    liveness: Option<Violation>,
    /// The message that describes the limit that ended the run, if any.
    cut_off: Option<String>,
    /// The earliest time at which the history is next pruned.
    fold_at: Nanos,
}

impl<'a, M> World<'a, M> {
    /// Creates a world at time 0 that passes every event to `observer`.
    pub(crate) fn new(scope: &'a Scope<'a>, observer: &'a mut dyn FnMut(&Event)) -> Self {
        let (plan, contract) = (&*scope.plan, &scope.contract);
        let chance = Chance::new(plan.seed);
        let founding = Founding { voters: voters(plan), learners: learners(plan) };
        let watch = Watch::new(
            plan,
            founding.voters,
            contract.capabilities.undisturbed,
            scope.election_timeout(),
        );
        World {
            plan,
            scope,
            queue: Queue::default(),
            recorder: Recorder::new(founding, contract.files, watch, observer),
            stage: Stage::storm(plan.scenario.limits.storm),
            wires: Wires::new(&plan.scenario, contract.link, &chance),
            steps: Steps::default(),
            chosen_loss: ChosenLoss::default(),
            liveness: None,
            cut_off: None,
            fold_at: fold::FOLD_AFTER,
            chances: Chances::new(chance, plan.reseed),
        }
    }

    /// Removes the next scheduled event from the queue and advances the clock to its time.
    #[inline]
    pub(crate) fn step(&mut self) -> Option<Due<M>> {
        let (now, due) = self.queue.pop()?;
        self.steps.take(now);
        self.recorder.set_now(now);
        Some(due)
    }

    pub(crate) fn now(&self) -> Nanos {
        self.queue.now()
    }

    /// Schedules an event for time `at`, which must not be in the past.
    #[inline(always)]
    pub(crate) fn schedule(&mut self, at: Nanos, due: Due<M>) {
        self.queue.push(at, due);
    }

    /// Records an event and returns its sequence number, for use as the cause of later events.
    pub(crate) fn record(&mut self, cause: u64, kind: Kind) -> u64 {
        self.record_by(|recorder| recorder.record(cause, kind))
    }

    /// Records a Raft event reported by a node, and returns its sequence number.
    pub(crate) fn note(&mut self, cause: u64, node: NodeId, note: Note) -> u64 {
        self.record_by(|recorder| recorder.record_note(cause, node, note))
    }

    /// Records an event and schedules the faults that it triggers.
    #[inline]
    fn record_by(&mut self, record: impl FnOnce(&mut Recorder<'a>) -> u64) -> u64 {
        let seq = record(&mut self.recorder);
        while let Some(met) = self.recorder.conditions.take_met() {
            self.schedule(self.now() + met.after, Due::FaultStart(met.fault));
        }
        seq
    }

    /// Returns the number of events recorded so far.
    pub(crate) fn events(&self) -> u64 {
        self.recorder.events()
    }

    /// Advances to `phase` and records the transition.
    pub(crate) fn enter(&mut self, phase: Phase) {
        self.stage.enter(phase);
        let event = self.record(Event::NO_CAUSE, Kind::Phase { name: phase });
        self.stage.began_with(event);
    }

    /// Extends the phase's deadline to at least `time` nanoseconds from now.
    pub(crate) fn allow(&mut self, time: Nanos) {
        self.stage.lasts_until(self.now() + time);
    }

    /// Schedules every planned fault, or registers its trigger.
    pub(crate) fn schedule_faults(&mut self) {
        for (number, fault) in (1..).zip(&self.plan.faults) {
            match &fault.when {
                Some(when) => self.recorder.conditions.wait(number, when.clone(), fault.at),
                None => self.schedule(fault.at, Due::FaultStart(number)),
            }
        }
    }

    /// Returns the event that triggered a fault, or [`Event::NO_CAUSE`] if it has no trigger.
    pub(crate) fn cause_of(&self, fault: FaultId) -> u64 {
        self.recorder.conditions.cause(fault)
    }

    /// Enters the settle phase, heals the network, and records the faults that are still waiting as
    /// missed.
    pub(crate) fn end_storm(&mut self) {
        self.enter(Phase::Settle);
        self.stage.heal(self.now());
        self.allow(self.scenario().limits.settle);
        self.network_mut().heal_all();
        self.recorder.misses.storm_ends(self.plan);
        for (fault, seen) in self.recorder.conditions.storm_ends() {
            self.recorder.misses.note(fault, MissReason::NotMet { seen });
        }
    }

    /// Performs the plan's seed switch if its time has come. Returns `true` if this call made the
    /// switch.
    #[inline]
    pub(crate) fn branches(&mut self) -> bool {
        let branches = self.chances.branches(self.now());
        if branches && self.chances.changes(RandomSource::Links) {
            self.wires.network_mut().reseed(self.chances.of(RandomSource::Links));
        }
        branches
    }

    /// Reports the current link states to the liveness monitor. Does nothing after the fault phase.
    pub(crate) fn watch_links(&mut self, view: impl Fn(NodeId) -> View) {
        if self.stage.is_storm() {
            let (now, nodes) = (self.now(), self.nodes());
            let is_cut = |from, to| self.wires.cut_by(from, to).is_some();
            self.recorder.watch.check_links(now, nodes, is_cut, view);
        }
    }
}

impl<'a, M> World<'a, M> {
    /// Returns the plan, restricted to the system's contract.
    pub(crate) fn plan(&self) -> &'a Plan {
        self.plan
    }

    pub(crate) fn scenario(&self) -> &'a Scenario {
        &self.plan.scenario
    }

    pub(crate) fn scope(&self) -> &'a Scope<'a> {
        self.scope
    }

    /// Returns the number of nodes, including spares that have not started.
    pub(crate) fn nodes(&self) -> NodeId {
        self.wires.nodes()
    }

    pub(crate) fn chances(&self) -> &Chances {
        &self.chances
    }

    pub(crate) fn stage(&self) -> &Stage {
        &self.stage
    }

    pub(crate) fn stage_mut(&mut self) -> &mut Stage {
        &mut self.stage
    }

    pub(crate) fn wires_mut(&mut self) -> &mut Wires<M> {
        &mut self.wires
    }

    pub(crate) fn network_mut(&mut self) -> &mut Network {
        self.wires.network_mut()
    }

    pub(crate) fn watch(&self) -> &Watch {
        &self.recorder.watch
    }

    pub(crate) fn watch_mut(&mut self) -> &mut Watch {
        &mut self.recorder.watch
    }

    pub(crate) fn misses_mut(&mut self) -> &mut Misses {
        &mut self.recorder.misses
    }

    pub(crate) fn counters_mut(&mut self) -> &mut Counters {
        &mut self.recorder.counters
    }
}

/// Returns the initial voters.
pub(crate) fn voters(plan: &Plan) -> NodeSet {
    NodeSet::first(plan.scenario.cluster.nodes)
}

/// Returns the initial learners.
pub(crate) fn learners(plan: &Plan) -> NodeSet {
    let cluster = &plan.scenario.cluster;
    NodeSet::first(cluster.nodes + cluster.learners).difference(voters(plan))
}
