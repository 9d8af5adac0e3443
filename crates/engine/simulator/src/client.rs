//! Simulated clients. Each client has at most one operation in flight and retries it only when that
//! is safe.
//!
//! An attempt that times out makes the operation *ambiguous*, because it may still take effect. An
//! ambiguous operation is retried only if it is a read or is protected by a session. If the client
//! gives up on an ambiguous write, the history records its outcome as unknown, never as failed.
//!
//! After an unknown outcome, the client opens a new session, as a restarted process would. The old
//! request may still be applied, and must not be confused with requests of the new session.
//!
//! A client runs its workload until it gets [`Instructions`]. From then on, it only performs the
//! operations that are required of it. Once the conditions are ideal, clients also ignore the workload's timeouts
//! and the nodes' leader hints: they try every node in turn, with growing patience.

mod attempts;
mod calls;
mod load;
mod required;

use std::collections::{BTreeMap, VecDeque};

use squall_history::{OpId, Outcome};
use squall_scenario::ScriptedOp;
use squall_system::{ClientId, Nanos, NodeId, Op, Refusal, SessionSeq};
use squall_trace::{AppliedExemption, Event, EventKind, Exemption};

use crate::recorder::conditions::Action;
use crate::recorder::missed::MissReason;
use crate::workload::WorkloadGenerator;
use crate::world::{ScheduledEvent, World};
use attempts::pick_node;
use required::{Failure, SteadyWrites};

pub(crate) use calls::Caller;
pub(crate) use load::LoadOverride;
pub(crate) use required::{ReplicaOp, ReplicaResult};

/// The rules by which a client performs the required operations, once its workload has stopped.
#[derive(Clone, Copy)]
pub(crate) struct Instructions {
    /// The pause after an operation that has succeeded.
    pub(crate) pause: Pause,
    pub(crate) stale_reads: StaleReads,
    /// Whether to try the nodes that have not been healed, because one of them may be the leader.
    pub(crate) tries_unhealed_nodes: bool,
}

/// The pause between two required operations.
#[derive(Clone, Copy)]
pub(crate) enum Pause {
    Fixed(Nanos),
    /// The same pause as before a retry, which grows while nothing succeeds.
    Backoff,
}

/// The treatment of a required read whose value the system allows to be stale.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StaleReads {
    /// Any value will do, because the read only has to show progress.
    Accepted,
    /// The read is repeated until its value is current. If a replica `may_lag`, the value must also
    /// be one that no write can have replaced.
    Repeated { may_lag: bool },
    /// The replicas have had ample time, so the value is checked like that of any other read.
    Final,
}

/// A client that performs one operation at a time, and records its invocation and its outcome.
pub(crate) struct Client {
    id: ClientId,
    generator: WorkloadGenerator,
    /// The rules for the required operations, or `None` while the workload runs.
    instructions: Option<Instructions>,
    /// The remaining scripted operations with their indexes in the scenario's script, or `None` if
    /// operations are generated randomly.
    script: Option<VecDeque<(usize, ScriptedOp)>>,
    /// The index in the scenario's script of the operation in flight, if it is scripted.
    script_index: Option<usize>,
    /// The number of operations started so far.
    number: u64,
    session: Option<u64>,
    /// The sequence number of the latest request in the current session.
    seq: u64,
    /// The node that receives the next attempt.
    preferred_node: NodeId,
    operation: Option<Operation>,
    /// The request rate and target node imposed by the active `load` fault, if any.
    load_override: Option<LoadOverride>,
    wake_at: Nanos,
    scheduled: Option<Nanos>,
    /// The scheduled start of the latest operation in an open-loop workload.
    pace_at: Nanos,
    /// The time at which the latest operation started.
    invoked_at: Option<Nanos>,
    /// Whether a write is still required of the client.
    needs_write: bool,
    /// The reads that are still required of the client.
    pending_reads: VecDeque<Op>,
    /// Writes like those that are required after all other operations.
    last_writes: VecDeque<Op>,
    /// The state of the repetition of the first of `last_writes`, if the client keeps writing.
    steady_writes: Option<SteadyWrites>,
    /// The latest required operation, if it failed.
    last_failure: Option<Failure>,
    /// The operations to try at particular replicas. The first may be in flight.
    replica_ops: VecDeque<ReplicaOp>,
    replica_results: Vec<ReplicaResult>,
    /// The outcome of a workload's call and the event that has recorded it, until the [`Caller`] takes them.
    returned: Option<(Outcome, u64)>,
}

/// The reason for each node's refusal, or a word for another unsuccessful attempt.
type Replies = BTreeMap<NodeId, &'static str>;

/// An operation that is about to start.
struct NextOp {
    op: Op,
    /// The index of the key, if the operation is randomly generated.
    key: Option<usize>,
    /// The node for the first attempt, if it overrides the client's preferred node.
    to: Option<NodeId>,
}

/// An operation in flight.
struct Operation {
    op: Op,
    /// The index of the key, or `None` for scripted and required operations.
    key: Option<usize>,
    id: OpId,
    to: Option<NodeId>,
    deadline: Nanos,
    attempt: u32,
    /// Whether the operation is required, and must succeed.
    is_required: bool,
    /// The node that must serve the operation, if it is a [`ReplicaOp`].
    replica: Option<NodeId>,
    /// The replies so far, if the operation is required.
    replies: Replies,
    /// Whether an earlier attempt may have taken effect.
    ambiguous: bool,
    waiting_for: WaitingFor,
    session: Option<SessionSeq>,
    cause: u64,
}

/// The event that an operation in flight is waiting for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitingFor {
    /// The reply to the request that opens a session.
    Session,
    /// The reply to the read or write request.
    Reply,
    /// The end of the backoff before the next attempt.
    Retry,
}

impl Client {
    pub(crate) fn new(id: ClientId, world: &World<'_>) -> Self {
        let workload = &world.scenario().workload;

        // Pick this client's steps from the script, which all clients share.
        let steps = workload.script.iter().enumerate().filter(|(_, step)| step.client == id);
        let script = steps.map(|(index, step)| (index, step.clone())).collect();

        Client {
            id,
            generator: WorkloadGenerator::new(workload, world.contract().values, id, &world.rng),
            instructions: None,
            script: if workload.script.is_empty() { None } else { Some(script) },
            script_index: None,
            number: 0,
            session: None,
            seq: 0,
            preferred_node: 1,
            operation: None,
            load_override: None,
            wake_at: 0,
            scheduled: None,
            pace_at: 0,
            invoked_at: None,
            needs_write: false,
            pending_reads: VecDeque::new(),
            last_writes: VecDeque::new(),
            steady_writes: None,
            last_failure: None,
            replica_ops: VecDeque::new(),
            replica_results: Vec::new(),
            returned: None,
        }
    }

    pub(crate) fn generator(&self) -> &WorkloadGenerator {
        &self.generator
    }

    /// Stops the workload, and sets the rules for the operations that will be required.
    pub(crate) fn instruct(&mut self, instructions: Instructions) {
        self.instructions = Some(instructions);
    }

    /// Changes the treatment of the stale reads that the client repeats, until the next instructions.
    pub(crate) fn treat_stale_reads_as(&mut self, treatment: StaleReads) {
        if let Some(Instructions { stale_reads, .. }) = &mut self.instructions
            && matches!(stale_reads, StaleReads::Repeated { .. })
        {
            *stale_reads = treatment;
        }
    }

    /// Returns whether the latest required operation was a read that returned a stale value.
    fn has_read_stale_value(&self) -> bool {
        self.last_failure.as_ref().is_some_and(|last| last.is_stale)
    }

    /// Returns whether the client is repeating a stale read, and has no write to try.
    pub(crate) fn awaits_current_value(&self) -> bool {
        self.has_read_stale_value() && self.last_writes.is_empty()
    }

    fn runs_workload(&self) -> bool {
        self.instructions.is_none()
    }

    fn is_idle(&self) -> bool {
        self.operation.is_none()
    }

    /// Returns the operation in flight. Panics if the client is idle.
    fn operation(&mut self) -> &mut Operation {
        self.operation.as_mut().expect("an operation is in flight")
    }

    /// Chooses the client's first node, and schedules its first operation.
    pub(crate) fn begin(&mut self, world: &mut World<'_>) {
        // No client starts at a learner or a spare, though roaming or a retry may lead it there.
        let initial = world.initial_nodes();
        self.preferred_node = pick_node(world.serving.intersection(initial), self.id - 1);
        self.pace_at = world.now();

        // Register the conditions that scripted operations wait for.
        for (index, scripted) in self.script.iter().flatten() {
            if let Some(when) = &scripted.when {
                world.wait_for(Action::StartOperation(*index), when, scripted.at);
            }
        }

        self.schedule_next_op(world);
    }

    /// Lets the scripted operation at `index` start, because its `when` condition has been met.
    pub(crate) fn release_operation(&mut self, world: &mut World<'_>, index: usize) {
        let mut script = self.script.iter_mut().flatten();
        if let Some((_, scripted)) = script.find(|(other, _)| *other == index) {
            scripted.when = None;
            scripted.at = world.now();
        }

        if self.is_idle() && self.runs_workload() {
            self.schedule_next_op(world);
        }
    }

    /// Records a scripted operation as missed if it was due but never started, because the client
    /// was busy with earlier operations until the fault phase ended.
    pub(crate) fn record_late_steps(&mut self, world: &mut World<'_>) {
        for (index, scripted) in self.script.iter().flatten() {
            if scripted.when.is_none() && scripted.at < world.now() {
                world.misses_mut().record_operation(*index, MissReason::ClientBusy);
            }
        }
    }

    /// Schedules the client to wake up at time `at`.
    ///
    /// If an earlier wake-up is already queued, no event is added. That wake-up reschedules itself
    /// for `at` when it fires.
    fn sleep_until(&mut self, world: &mut World<'_>, at: Nanos) {
        self.wake_at = at;
        if self.scheduled.is_none_or(|scheduled| scheduled > at) {
            self.scheduled = Some(at);
            world.schedule(at, ScheduledEvent::Client { client: self.id });
        }
    }

    /// Schedules the start of the client's next operation, if it has one.
    fn schedule_next_op(&mut self, world: &mut World<'_>) {
        let now = world.now();
        let at = match self.instructions.map(|instructions| instructions.pause) {
            // The script or the workload sets the pace.
            None => match &self.script {
                Some(script) => match script.front() {
                    Some((_, next)) if next.when.is_none() => next.at.max(now),
                    _ => return,
                },
                None => self.pace_next_op(world),
            },
            // Required operations pause as instructed, or after a failure. A visit to the replicas doesn't.
            _ if self.is_visiting_replicas() => now,
            _ if !self.has_required_ops() => return,
            Some(Pause::Fixed(pause)) if self.last_failure.is_none() => {
                now + self.steady_writes.map_or(pause, |writes| writes.pause)
            }
            Some(Pause::Fixed(_) | Pause::Backoff) => now + self.timeouts(world).backoff,
        };
        self.sleep_until(world, at);
    }

    /// Handles a wake-up by starting an operation, retrying, or timing out.
    pub(crate) fn wake(&mut self, world: &mut World<'_>) {
        let now = world.now();
        // `sleep_until` has superseded this wake-up with an earlier one.
        if self.scheduled != Some(now) {
            return;
        }

        // Go back to sleep if the wake-up time has been postponed.
        self.scheduled = None;
        if now < self.wake_at {
            let at = self.wake_at;
            return self.sleep_until(world, at);
        }

        match &self.operation {
            None => self.begin_operation(world),
            Some(operation) if now >= operation.deadline => self.operation_timed_out(world),
            Some(operation) if operation.waiting_for == WaitingFor::Retry => self.attempt(world),
            Some(_) => self.handle_unknown_outcome(world, "timeout"),
        }
    }

    /// Returns the next operation, if there is one.
    fn next_operation(&mut self, world: &mut World<'_>) -> Option<NextOp> {
        if !self.runs_workload() {
            let op = self.next_required_op(&world.scenario().workload)?;
            return Some(NextOp { op, key: None, to: None });
        }

        // Without a script, generate a random operation.
        let Some(script) = &mut self.script else { return Some(self.generate_op(world)) };

        // Take the script's next step, unless it is still waiting for its condition.
        let (_, step) = script.front()?;
        if step.when.is_some() {
            return None;
        }

        let (index, next) = script.pop_front()?;
        world.misses_mut().start_operation(index);
        self.script_index = Some(index);
        Some(NextOp { op: next.op, key: None, to: next.to })
    }

    /// Starts the next operation, if there is one.
    fn begin_operation(&mut self, world: &mut World<'_>) {
        let Some(next) = self.next_operation(world) else { return };
        let replica = self.replica_ops.front().map(|request| request.node);
        let trigger = self.script_index.map(|index| world.cause_of(Action::StartOperation(index)));
        self.invoke(world, next, replica, trigger.unwrap_or(Event::NO_CAUSE));
    }

    /// Starts an operation. If only one `replica` may serve it, it gets a single attempt.
    fn invoke(&mut self, world: &mut World<'_>, next: NextOp, replica: Option<NodeId>, cause: u64) {
        let NextOp { op, key, to } = next;
        let deadline = world.now() + self.timeouts(world).operation;

        self.number += 1;
        self.invoked_at = Some(world.now());
        let id = OpId { client: self.id, number: self.number };

        // Record the invocation, which adds the operation to the history.
        let cause = world.record(cause, EventKind::Invoke { id, op: Box::new(op.clone()) });

        // Make the first attempt.
        self.operation = Some(Operation {
            op,
            key,
            id,
            to,
            deadline,
            attempt: 0,
            is_required: !self.runs_workload(),
            replica,
            replies: Replies::new(),
            ambiguous: false,
            waiting_for: WaitingFor::Reply,
            session: None,
            cause,
        });
        self.attempt(world);
    }

    /// Ends the operation in flight. `from` is the node that replied, or 0 if the client gave up.
    fn end_operation(&mut self, world: &mut World<'_>, from: NodeId, outcome: Outcome, cause: u64) {
        let Operation { id, op, is_required, replica, replies, .. } =
            self.operation.take().expect("an operation is in flight");
        let is_scripted = self.script_index.take().is_some();

        // A request with an unknown outcome may still be applied, so later ones need a new session.
        if matches!(outcome, Outcome::Unknown(_)) {
            self.session = None;
        }

        // Only a workload judges the outcomes of its own calls.
        if id.is_from_workload() {
            let returned = EventKind::Return { id, outcome: Box::new(outcome.clone()), node: from };
            self.returned = Some((outcome, world.record(cause, returned)));
            return;
        }

        // Count the outcome toward the requirements or the workload's statistics.
        let is_unsupported =
            matches!(&outcome, Outcome::Failed(reason) if *reason == Refusal::Unsupported.name());
        if is_required {
            world.outcomes.observe_required(&op, &outcome);

            match replica {
                Some(node) => self.end_replica_op(world, id, ReplicaOp { node, op }, &outcome),
                None if self.is_done(&outcome) => self.complete_required(world, &op),
                None => self.reject_outcome(world, id, op, replies, &outcome),
            }
        } else if !(is_scripted && is_unsupported) {
            // An unsupported step of a script is reported as missed instead.
            world.outcomes.observe(op, &outcome);
        }

        // Complete the operation in the history, and move on to the next one.
        world.record(cause, EventKind::Return { id, outcome: Box::new(outcome), node: from });
        self.schedule_next_op(world);
    }

    /// Cancels the required operations.
    pub(crate) fn dismiss(&mut self, world: &mut World<'_>) {
        self.require(world, false, Vec::new());
    }

    /// Gives the operation in flight at most `timeout` more nanoseconds.
    pub(crate) fn limit_operation(&mut self, world: &mut World<'_>, timeout: Nanos) {
        let Some(operation) = &mut self.operation else { return };
        operation.deadline = operation.deadline.min(world.now() + timeout);
        let at = self.wake_at.min(operation.deadline);
        self.sleep_until(world, at);
    }
}

/// Reports that the system has declared its reads to be stale, once in a run.
fn exempt_stale_reads(world: &mut World<'_>) {
    if !world.applied_exemptions().iter().any(|applied| applied.exemption == Exemption::StaleReads)
    {
        let detail = "the system declares that its reads may be stale";
        world.exempt(AppliedExemption::new(Exemption::StaleReads, [], detail));
    }
}
