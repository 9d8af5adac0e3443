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
mod transport;

use squall_checker::InitialMembers;
use squall_history::Violation;
use squall_scenario::{Plan, RandomSource, Scenario};
use squall_sim::{EventQueue, KeyedRng, Network};
use squall_system::{Nanos, NodeId, NodeSet, NodeStatus, RaftEvent};
use squall_trace::{Event, EventKind, FaultId};

use crate::chances::RunRng;
use crate::contract::EffectivePlan;
use crate::counters::Counters;
use crate::liveness::LivenessMonitor;
use crate::nemesis::missed::{MissReason, MissTracker};
use crate::phase::{Phase, PhaseState};
use crate::record::Recorder;
pub(crate) use due::{ScheduledEvent, ScheduledNodeEvent};
use limits::Steps;
use report::ChosenLoss;
pub use report::RunReport;
pub(crate) use send::{request_id, split_request_id};
pub(crate) use transport::Arrival;
use transport::Transport;

/// The shared environment of a simulation whose nodes exchange messages of type `M`.
pub(crate) struct World<'a, M> {
    plan: &'a Plan,
    effective_plan: &'a EffectivePlan<'a>,
    rng: RunRng,
    queue: EventQueue<ScheduledEvent<M>>,
    recorder: Recorder<'a>,
    phases: PhaseState,
    transport: Transport<M>,
    steps: Steps,
    chosen_loss: ChosenLoss,
    /// The first liveness violation.
    liveness: Option<Violation>,
    /// The message that describes the limit that ended the run, if any.
    cut_off: Option<String>,
    /// The earliest time at which the history is next pruned.
    prune_at: Nanos,
}

impl<'a, M> World<'a, M> {
    /// Creates a world at time 0 that passes every event to `observer`.
    pub(crate) fn new(scope: &'a EffectivePlan<'a>, observer: &'a mut dyn FnMut(&Event)) -> Self {
        let (plan, contract) = (&*scope.plan, &scope.contract);
        let rng = KeyedRng::new(plan.seed);
        let founding = InitialMembers { voters: voters(plan), learners: learners(plan) };
        let monitor = LivenessMonitor::new(
            plan,
            founding.voters,
            contract.capabilities.tolerates_partial_partitions,
            scope.election_timeout(),
        );
        World {
            plan,
            effective_plan: scope,
            queue: EventQueue::default(),
            recorder: Recorder::new(founding, contract.files, monitor, observer),
            phases: PhaseState::new(plan.scenario.limits.storm),
            transport: Transport::new(&plan.scenario, contract.link, &rng),
            steps: Steps::default(),
            chosen_loss: ChosenLoss::default(),
            liveness: None,
            cut_off: None,
            prune_at: fold::PRUNE_AFTER,
            rng: RunRng::new(rng, plan.reseed),
        }
    }

    /// Removes the next scheduled event from the queue and advances the clock to its time.
    #[inline]
    pub(crate) fn step(&mut self) -> Option<ScheduledEvent<M>> {
        let (now, event) = self.queue.pop()?;
        self.steps.count(now);
        self.recorder.set_now(now);
        Some(event)
    }

    pub(crate) fn now(&self) -> Nanos {
        self.queue.now()
    }

    /// Schedules an event for time `at`, which must not be in the past.
    #[inline(always)]
    pub(crate) fn schedule(&mut self, at: Nanos, event: ScheduledEvent<M>) {
        self.queue.push(at, event);
    }

    /// Records an event and returns its sequence number, for use as the cause of later events.
    pub(crate) fn record(&mut self, cause: u64, kind: EventKind) -> u64 {
        self.record_by(|recorder| recorder.record(cause, kind))
    }

    /// Records a Raft event reported by a node, and returns its sequence number.
    pub(crate) fn record_raft_event(&mut self, cause: u64, node: NodeId, note: RaftEvent) -> u64 {
        self.record_by(|recorder| recorder.record_raft_event(cause, node, note))
    }

    /// Records an event and schedules the faults that it triggers.
    #[inline]
    fn record_by(&mut self, record: impl FnOnce(&mut Recorder<'a>) -> u64) -> u64 {
        let seq = record(&mut self.recorder);
        while let Some(met) = self.recorder.conditions.take_triggered() {
            self.schedule(self.now() + met.after, ScheduledEvent::FaultStart(met.fault));
        }
        seq
    }

    /// Returns the number of events recorded so far.
    pub(crate) fn events(&self) -> u64 {
        self.recorder.events()
    }

    /// Advances to `phase` and records the transition.
    pub(crate) fn enter(&mut self, phase: Phase) {
        self.phases.enter(phase);
        let event = self.record(Event::NO_CAUSE, EventKind::Phase { name: phase });
        self.phases.set_start_event(event);
    }

    /// Extends the phase's deadline to at least `time` nanoseconds from now.
    pub(crate) fn extend_deadline(&mut self, time: Nanos) {
        self.phases.extend_deadline(self.now() + time);
    }

    /// Schedules every planned fault, or registers its trigger.
    pub(crate) fn schedule_faults(&mut self) {
        for (number, fault) in (1..).zip(&self.plan.faults) {
            match &fault.when {
                Some(when) => self.recorder.conditions.wait(number, when.clone(), fault.at),
                None => self.schedule(fault.at, ScheduledEvent::FaultStart(number)),
            }
        }
    }

    /// Returns the event that triggered a fault, or [`Event::NO_CAUSE`] if it has no trigger.
    pub(crate) fn cause_of(&self, fault: FaultId) -> u64 {
        self.recorder.conditions.cause(fault)
    }

    /// Enters the settle phase, heals the network, and records the faults that are still waiting as
    /// missed.
    pub(crate) fn end_fault_phase(&mut self) {
        self.enter(Phase::Settle);
        self.phases.heal(self.now());
        self.extend_deadline(self.scenario().limits.settle);
        self.network_mut().heal_all();
        self.recorder.misses.end_fault_phase(self.plan);
        for (fault, seen) in self.recorder.conditions.end_fault_phase() {
            self.recorder.misses.record(fault, MissReason::NotTriggered { seen });
        }
    }

    /// Performs the plan's seed switch if its time has come. Returns `true` if this call made the
    /// switch.
    #[inline]
    pub(crate) fn switch_seed_if_due(&mut self) -> bool {
        let branches = self.rng.switch_if_due(self.now());
        if branches && self.rng.reseeds(RandomSource::Links) {
            self.transport.network_mut().reseed(self.rng.for_source(RandomSource::Links));
        }
        branches
    }

    /// Reports the current link states to the liveness monitor. Does nothing after the fault phase.
    pub(crate) fn update_links(&mut self, view: impl Fn(NodeId) -> NodeStatus) {
        if self.phases.is_fault_phase() {
            let (now, nodes) = (self.now(), self.nodes());
            let is_cut = |from, to| self.transport.cut_by(from, to).is_some();
            self.recorder.liveness.check_links(now, nodes, is_cut, view);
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

    pub(crate) fn effective_plan(&self) -> &'a EffectivePlan<'a> {
        self.effective_plan
    }

    /// Returns the number of nodes, including spares that have not started.
    pub(crate) fn nodes(&self) -> NodeId {
        self.transport.nodes()
    }

    pub(crate) fn rng(&self) -> &RunRng {
        &self.rng
    }

    pub(crate) fn phases(&self) -> &PhaseState {
        &self.phases
    }

    pub(crate) fn phases_mut(&mut self) -> &mut PhaseState {
        &mut self.phases
    }

    pub(crate) fn transport_mut(&mut self) -> &mut Transport<M> {
        &mut self.transport
    }

    pub(crate) fn network_mut(&mut self) -> &mut Network {
        self.transport.network_mut()
    }

    pub(crate) fn monitor(&self) -> &LivenessMonitor {
        &self.recorder.liveness
    }

    pub(crate) fn monitor_mut(&mut self) -> &mut LivenessMonitor {
        &mut self.recorder.liveness
    }

    pub(crate) fn misses_mut(&mut self) -> &mut MissTracker {
        &mut self.recorder.misses
    }

    pub(crate) fn counters_mut(&mut self) -> &mut Counters {
        &mut self.recorder.counters
    }
}

/// Returns the initial voters.
pub(crate) fn voters(plan: &Plan) -> NodeSet {
    NodeSet::first_n(plan.scenario.cluster.nodes)
}

/// Returns the initial learners.
pub(crate) fn learners(plan: &Plan) -> NodeSet {
    let cluster = &plan.scenario.cluster;
    NodeSet::first_n(cluster.nodes + cluster.learners).difference(voters(plan))
}
