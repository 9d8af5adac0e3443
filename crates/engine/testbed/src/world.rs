//! What surrounds nodes and clients: time, chance, the wires, and the record of all that happens.
//!
//! The world knows no node, client or fault. They ask it for the time, schedule what is due later, send
//! through it, and record in it.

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

/// The surroundings of nodes that exchange messages of type `M`.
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
    /// What the cluster did not do in time.
    liveness: Option<Violation>,
    /// Which limit ended the run, if one did.
    cut_off: Option<String>,
    /// The judge drops nothing until this time.
    fold_at: Nanos,
}

/// Time and events.
impl<'a, M> World<'a, M> {
    /// The world at time 0. Every event is shown to `observer`.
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

    /// Moves the clock to what is due next, and takes that.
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

    /// Something is due at a time, which is now or later.
    #[inline(always)]
    pub(crate) fn schedule(&mut self, at: Nanos, due: Due<M>) {
        self.queue.push(at, due);
    }

    /// Records what happened and returns its number, to be given as the cause of what follows.
    pub(crate) fn record(&mut self, cause: u64, kind: Kind) -> u64 {
        self.record_by(|recorder| recorder.record(cause, kind))
    }

    /// The same for what a node reports.
    pub(crate) fn note(&mut self, cause: u64, node: NodeId, note: Note) -> u64 {
        self.record_by(|recorder| recorder.record_note(cause, node, note))
    }

    /// Records an event, and schedules the faults that waited for it.
    #[inline]
    fn record_by(&mut self, record: impl FnOnce(&mut Recorder<'a>) -> u64) -> u64 {
        let seq = record(&mut self.recorder);
        while let Some(met) = self.recorder.conditions.take_met() {
            self.schedule(self.now() + met.after, Due::FaultStart(met.fault));
        }
        seq
    }

    /// How many events there are.
    pub(crate) fn events(&self) -> u64 {
        self.recorder.events()
    }

    /// Another phase begins.
    pub(crate) fn enter(&mut self, phase: Phase) {
        self.stage.enter(phase);
        let event = self.record(Event::NO_CAUSE, Kind::Phase { name: phase });
        self.stage.began_with(event);
    }

    /// Gives the phase so much time from now on, unless it has more.
    pub(crate) fn allow(&mut self, time: Nanos) {
        self.stage.lasts_until(self.now() + time);
    }

    /// Each fault of the plan is due at its time, or waits for its condition.
    pub(crate) fn schedule_faults(&mut self) {
        for (number, fault) in (1..).zip(&self.plan.faults) {
            match &fault.when {
                Some(when) => self.recorder.conditions.wait(number, when.clone(), fault.at),
                None => self.schedule(fault.at, Due::FaultStart(number)),
            }
        }
    }

    /// The event that let a fault begin; [`Event::NO_CAUSE`] if it began at its time.
    pub(crate) fn cause_of(&self, fault: FaultId) -> u64 {
        self.recorder.conditions.cause(fault)
    }

    /// The time to settle begins. All links are whole, and faults that still wait have done nothing.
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

    /// Takes the other seed of a branch if it is time for it; true if that happens now.
    #[inline]
    pub(crate) fn branches(&mut self) -> bool {
        let branches = self.chances.branches(self.now());
        if branches && self.chances.changes(RandomSource::Links) {
            self.wires.network_mut().reseed(self.chances.of(RandomSource::Links));
        }
        branches
    }

    /// Updates which nodes hear each other, given the view of each.
    pub(crate) fn watch_links(&mut self, view: impl Fn(NodeId) -> View) {
        if self.stage.is_storm() {
            let (now, nodes) = (self.now(), self.nodes());
            let is_cut = |from, to| self.wires.cut_by(from, to).is_some();
            self.recorder.watch.check_links(now, nodes, is_cut, view);
        }
    }
}

/// Its parts, each of which keeps its own rules.
impl<'a, M> World<'a, M> {
    /// What happens, as far as the contract of the system allows it.
    pub(crate) fn plan(&self) -> &'a Plan {
        self.plan
    }

    pub(crate) fn scenario(&self) -> &'a Scenario {
        &self.plan.scenario
    }

    pub(crate) fn scope(&self) -> &'a Scope<'a> {
        self.scope
    }

    /// How many nodes there are, with those that have not started: the highest id.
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

/// The founding voters.
pub(crate) fn voters(plan: &Plan) -> NodeSet {
    NodeSet::first(plan.scenario.cluster.nodes)
}

/// The founding learners.
pub(crate) fn learners(plan: &Plan) -> NodeSet {
    let cluster = &plan.scenario.cluster;
    NodeSet::first(cluster.nodes + cluster.learners).difference(voters(plan))
}
