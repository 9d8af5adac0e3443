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

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use squall_checker::liveness::{Liveness, is_permanent_refusal};
use squall_environment::KeyedRng;
use squall_history::{OpId, Outcome};
use squall_scenario::{Pacing, PacingOverride, Scenario, ScriptedOp, Workload};
use squall_system::{
    ClientId, Nanos, NodeId, NodeSet, Op, Output, ReadMode, ReadPath, Refusal, Reply, Request,
    RequestId, Response, SessionSeq, ValueAlphabet,
};
use squall_trace::text::format_bytes;
use squall_trace::{AppliedExemption, Event, EventKind, Exemption, Violation};

use crate::plan::contract::OPERATION;
use crate::plan::{FaultNumber, initial_voters};
use crate::recorder::conditions::Action;
use crate::recorder::missed::MissReason;
use crate::workload::{WorkloadGenerator, has_long_key, large_size, read_of};
use crate::world::{ScheduledEvent, World, request_id, split_request_id};

/// The pause after an operation that took no time, if the workload has none. Without it, a client
/// on a network without latency would keep virtual time from advancing.
const MIN_PAUSE: Nanos = 1_000_000;

/// Under ideal conditions, the time without progress is divided among the nodes to get the timeout
/// of an attempt. This is the least number of shares.
const MIN_TURNS: u64 = 8;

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
}

/// An endless series of writes, which keeps the cluster busy.
#[derive(Clone, Copy)]
struct SteadyWrites {
    pause: Nanos,
    has_succeeded: bool,
}

/// A required operation that failed.
struct Failure {
    id: OpId,
    op: Op,
    /// Whether the workload has padded the key.
    has_long_key: bool,
    /// The length of the value, if it is larger than usual.
    large_size: Option<usize>,
    /// Each node's latest reply to this operation, or to the failed ones like it just before.
    replies: Replies,
    /// A clause with the evidence against the refusal, if it was a permanent one.
    contradiction: Option<String>,
    /// Whether the operation was a read whose value was not current.
    is_stale: bool,
}

/// The reason for each node's refusal, or a word for another unsuccessful attempt.
type Replies = BTreeMap<NodeId, &'static str>;

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.op.name())?;
        if self.has_long_key {
            write!(f, "the {}-byte key ", self.op.key().len())?;
        }
        write!(f, "{}", format_bytes(self.op.key()))?;
        if let Some(size) = self.large_size {
            write!(f, " with {size} bytes")?;
        }
        for (position, (node, reply)) in self.replies.iter().enumerate() {
            write!(f, "{} n{node}: {reply}", if position == 0 { ";" } else { "," })?;
        }
        self.contradiction.iter().try_for_each(|reason| write!(f, ", {reason}"))
    }
}

/// An operation that only `node` may serve. It is attempted once, and a write gets a new value.
#[derive(Clone)]
pub(crate) struct ReplicaOp {
    pub(crate) node: NodeId,
    pub(crate) op: Op,
}

/// A [`ReplicaOp`] that has ended.
pub(crate) struct ReplicaResult {
    pub(crate) request: ReplicaOp,
    pub(crate) id: OpId,
    pub(crate) is_served: bool,
    /// Whether the node refused the operation as a healthy follower does.
    pub(crate) is_redirected: bool,
    /// Whether the node returned an outdated value, which the system allows for a while.
    pub(crate) is_stale: bool,
}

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
    pub(crate) fn new(
        id: ClientId,
        workload: &Workload,
        alphabet: ValueAlphabet,
        rng: &KeyedRng,
    ) -> Self {
        // Pick this client's steps from the script, which all clients share.
        let mut script = VecDeque::new();
        for (index, step) in workload.script.iter().enumerate() {
            if step.client == id {
                script.push_back((index, step.clone()));
            }
        }

        Client {
            id,
            generator: WorkloadGenerator::new(workload, alphabet, id, rng),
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
        let initial = initial_voters(world.plan).union(world.tier_nodes());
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
            Some(Pause::Fixed(_) | Pause::Backoff) => now + Timeouts::of(world).backoff,
        };
        self.sleep_until(world, at);
    }

    fn has_required_ops(&self) -> bool {
        self.needs_write || !self.pending_reads.is_empty() || !self.last_writes.is_empty()
    }

    /// Chooses the start time of the next operation of a random workload.
    fn pace_next_op(&mut self, world: &mut World<'_>) -> Nanos {
        // Sample a pause, which a `load` fault may scale.
        let workload = &world.scenario().workload;
        let mut pause = self.generator.pause(workload, self.number + 1);
        if let Some(load) = self.load_override {
            pause = load.scale_pause(pause, workload.pace);
        }

        // A closed loop pauses after each operation. An open loop follows its own schedule, and
        // catches up if it has fallen behind.
        let mut at = match workload.pace {
            Pacing::Closed { .. } => world.now() + pause,
            Pacing::Open { .. } => {
                self.pace_at += pause;
                self.pace_at.max(world.now())
            }
        };
        if self.invoked_at == Some(at) {
            at += MIN_PAUSE;
        }

        // A `load` fault that pauses the client postpones the operation until the fault ends.
        match self.load_override {
            Some(load) if load.earliest_start() > at => {
                world.misses_mut().confirm(load.fault);
                load.earliest_start()
            }
            _ => at,
        }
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
            Some(_) => self.attempt_timed_out(world),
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

    /// Generates the next operation of a random workload. A `load` fault may dictate its node.
    fn generate_op(&mut self, world: &mut World<'_>) -> NextOp {
        let workload = &world.scenario().workload;
        if let Some(load) = self.load_override
            && load.alters(workload.pace)
        {
            world.misses_mut().confirm(load.fault);
        }

        let generated = self.generator.generate(workload, self.number + 1);
        let forced = self.load_override.and_then(|load| load.to);
        let picked = generated.random_node_pick.map(|word| pick_node(world.serving, word));
        NextOp { op: generated.op, key: Some(generated.key_index), to: forced.or(picked) }
    }

    /// Returns the next required operation.
    fn next_required_op(&mut self, workload: &Workload) -> Option<Op> {
        // Operations for particular replicas come first.
        if let Some(ReplicaOp { op, .. }) = self.replica_ops.front() {
            return Some(match op.is_read() {
                true => op.clone(),
                false => self.generator.repeat(workload, op, self.number + 1),
            });
        }

        // Reads and writes take turns, so that a stall of one doesn't hide the other.
        let has_write_failed = self.last_failure.as_ref().is_some_and(|last| !last.op.is_read());
        if self.needs_write && (self.pending_reads.is_empty() || !has_write_failed) {
            return self.generator.final_write(workload, self.id, self.number + 1);
        }

        // A new leader may need a write before it applies the entries that it has inherited.
        let is_write_due = self.has_read_stale_value() && !self.last_writes.is_empty();
        if let Some(read) = self.pending_reads.front().filter(|_| !is_write_due) {
            return Some(read.clone());
        }

        let write = self.last_writes.front()?;
        Some(self.generator.repeat(workload, write, self.number + 1))
    }

    /// Starts the next operation, if there is one.
    fn begin_operation(&mut self, world: &mut World<'_>) {
        let deadline = world.now() + Timeouts::of(world).operation;
        let Some(NextOp { op, key, to }) = self.next_operation(world) else { return };

        self.number += 1;
        self.invoked_at = Some(world.now());
        let id = OpId { client: self.id, number: self.number };

        // Record the invocation, which adds the operation to the history.
        let trigger = self.script_index.map(|index| world.cause_of(Action::StartOperation(index)));
        let cause = trigger.unwrap_or(Event::NO_CAUSE);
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
            replica: self.replica_ops.front().map(|request| request.node),
            replies: Replies::new(),
            ambiguous: false,
            waiting_for: WaitingFor::Reply,
            session: None,
            cause,
        });
        self.attempt(world);
    }

    /// Sends the current operation to a node. If the operation needs a session and none is open,
    /// sends a request to open a session instead.
    fn attempt(&mut self, world: &mut World<'_>) {
        let workload = &world.scenario().workload;
        let read = workload.read;

        // A script can lead a client to another node, and a short run ends before it has begun.
        if !world.serving.contains(self.preferred_node) {
            self.choose_next_node(world, 0);
        }

        // Choose the node. The operation's own `to` only applies to its first attempt.
        let operation = self.operation.as_mut().expect("an operation is in flight");
        let to = operation.replica.or(operation.to.take()).unwrap_or(self.preferred_node);
        operation.attempt += 1;
        if operation.is_required {
            operation.replies.insert(to, "no reply");
        }

        // Build the request. An operation keeps its sequence number when it is retried in the same
        // session, so that the system can detect duplicates.
        let is_logged = !operation.op.is_read() || read == ReadMode::Log;
        let needs_session = workload.sessions && is_logged;
        let request = if needs_session && self.session.is_none() {
            operation.waiting_for = WaitingFor::Session;
            Request::OpenSession
        } else {
            if needs_session && operation.session.is_none() {
                self.seq += 1;
                let session = self.session.expect("a session is open");
                operation.session = Some(SessionSeq { session, seq: self.seq });
            }
            operation.waiting_for = WaitingFor::Reply;
            Request::Op { op: operation.op.clone(), read, session: operation.session }
        };

        // Send the request, and sleep until the attempt or the whole operation times out.
        let id = operation.id;
        let attempt = operation.attempt;
        let cause = operation.cause;
        let wake = (world.now() + Timeouts::of(world).attempt).min(operation.deadline);

        let cause = world.record(cause, EventKind::Attempt { id, to, attempt });
        let request_id = request_id(id.client, id.number, attempt);
        world.send_request(id.client, to, request_id, request, cause);
        self.sleep_until(world, wake);
    }

    /// Chooses the node for the next attempt. Follows the leader hint if it is usable, and
    /// otherwise moves on to the next node in round-robin order.
    fn choose_next_node(&mut self, world: &World<'_>, hint: NodeId) {
        let nodes = world.serving;
        let preferred = &mut self.preferred_node;
        let is_usable =
            nodes.contains(hint) && hint != *preferred && world.phases.ideal_timeout.is_none();
        *preferred = if is_usable { hint } else { node_after(nodes, *preferred) };

        // After healing, skip the nodes that were left out.
        let needs_healed = self.instructions.is_some_and(|rules| !rules.tries_unhealed_nodes);
        for _ in 0..nodes.len() {
            if needs_healed && !world.phases.healed.contains(*preferred) {
                *preferred = node_after(nodes, *preferred);
            }
        }
    }

    /// Handles a reply from a node. Replies to earlier operations are ignored.
    pub(crate) fn handle_reply(
        &mut self,
        world: &mut World<'_>,
        id: RequestId,
        from: NodeId,
        reply: Reply,
        cause: u64,
    ) {
        let (_, number, attempt) = split_request_id(id);
        let Some(operation) = &mut self.operation else { return };
        if operation.id.number != number {
            return;
        }

        // Remember each node's reply to a required operation, to explain a stall.
        if let Some(latest) = operation.replies.get_mut(&from) {
            match &reply {
                // This refusal also stands for a node that is down, or that is not a member.
                Reply::Failed(Refusal::Stopping) => *latest = "unavailable",
                Reply::Failed(refusal) => *latest = refusal.name(),
                Reply::Unknown(_) => *latest = "unknown",
                Reply::Ok { path: ReadPath::Stale, .. } => *latest = "possibly stale",
                Reply::Ok { .. } => {}
            }
        }

        let is_latest = operation.attempt == attempt && operation.waiting_for != WaitingFor::Retry;
        match reply {
            // The session is open, so the operation itself can be sent.
            Reply::Ok { response: Response::Session(session), .. } => {
                if operation.waiting_for == WaitingFor::Session {
                    self.session = Some(session);
                    self.seq = 0;
                    self.attempt(world);
                }
            }
            // A result completes the operation, whichever attempt it answers.
            Reply::Ok { response: Response::Output(output), index, path } => {
                if let Some(key) = operation.key {
                    self.generator.observe_result(key, &operation.op, &output);
                }
                self.preferred_node = from;
                if path == ReadPath::Stale {
                    exempt_stale_reads(world);
                }
                let path = judge_path(world, self.instructions, operation, &output, path);

                // Ask another node next, unless a write comes first. If both moved on, the writes
                // could skip the leader in every round.
                if path == ReadPath::Stale && operation.is_required && self.last_writes.is_empty() {
                    self.choose_next_node(world, 0);
                }
                self.end_operation(world, from, Outcome::Ok { output, path, index }, cause);
            }
            Reply::Ok { response: Response::Changed, .. } => {}
            // Only the attempt in flight can cause a retry. An unknown outcome of an earlier one
            // may still make the operation ambiguous.
            Reply::Failed(refusal) if is_latest => self.handle_refusal(world, from, refusal, cause),
            Reply::Failed(_) => {}
            Reply::Unknown(_) if is_latest => self.attempt_timed_out(world),
            Reply::Unknown(_) => {
                operation.ambiguous |= operation.waiting_for != WaitingFor::Session
            }
        }
    }

    /// Handles an attempt that timed out or whose reply reported an unknown outcome.
    fn attempt_timed_out(&mut self, world: &mut World<'_>) {
        let operation = self.operation();
        if operation.replica.is_some() {
            return self.give_up(world, "timeout");
        }

        // The attempt may still take effect, so only a session makes it safe to repeat a write.
        if operation.waiting_for == WaitingFor::Reply {
            operation.ambiguous = true;
            if !operation.op.is_read() && operation.session.is_none() {
                return self.give_up(world, "timeout");
            }
        }

        self.choose_next_node(world, 0);
        self.attempt(world);
    }

    /// Handles the refusal of the attempt in flight, by scheduling a retry or ending the operation.
    fn handle_refusal(
        &mut self,
        world: &mut World<'_>,
        from: NodeId,
        refusal: Refusal,
        cause: u64,
    ) {
        // A retry must not apply a write twice, and a replica gets only one attempt.
        let operation = self.operation.as_mut().expect("an operation is in flight");
        let is_read = operation.op.is_read();
        let is_safe = is_read || operation.session.is_some() || !operation.ambiguous;
        let may_retry = is_safe && operation.replica.is_none();

        // Choose another node or session for the retry, or end the operation if neither would help.
        match refusal {
            Refusal::NotLeader { hint } => self.choose_next_node(world, hint),
            // Retrying in a new session is safe for reads, and for writes that cannot have been
            // applied.
            Refusal::SessionExpired if !operation.ambiguous || is_read => {
                self.session = None;
                operation.session = None;
            }
            Refusal::SessionExpired | Refusal::Superseded => {
                return self.give_up(world, refusal.name());
            }
            // A permanent refusal says nothing about an earlier attempt, which another node may have accepted.
            Refusal::TooLarge | Refusal::Unsupported if operation.ambiguous && !is_read => {
                return self.give_up(world, refusal.name());
            }
            Refusal::TooLarge | Refusal::Unsupported => {
                if let (Refusal::Unsupported, Some(index)) = (refusal, self.script_index) {
                    world.misses_mut().record_operation(index, MissReason::Unsupported(OPERATION));
                }
                let outcome = Outcome::Failed(refusal.name().into());
                return self.end_operation(world, from, outcome, cause);
            }
            _ => self.choose_next_node(world, 0),
        }

        if !may_retry {
            return self.give_up(world, refusal.name());
        }

        // A generated write that was definitely refused fails, unless the workload retries those.
        let at = world.now() + Timeouts::of(world).backoff;
        let is_generated = self.script.is_none() && self.runs_workload();
        let operation = self.operation();
        let is_refused_write =
            !is_read && !operation.ambiguous && operation.waiting_for == WaitingFor::Reply;
        if is_refused_write && is_generated && !world.scenario().workload.retry_refused {
            // The next operation takes the place of the retry, so the load stays the same.
            let pace_at = self.pace_at;
            self.end_operation(world, from, Outcome::Failed(refusal.name().into()), cause);
            self.pace_at = pace_at;
            if self.load_override.is_none() {
                self.sleep_until(world, at);
            }
            return;
        }

        // Retry after the backoff, unless the deadline comes first.
        operation.waiting_for = WaitingFor::Retry;
        operation.cause = cause;
        let at = at.min(operation.deadline);
        self.sleep_until(world, at);
    }

    /// Gives up on an operation whose deadline has passed.
    ///
    /// The deadline may come during a backoff, or early in an attempt. Under ideal conditions, the next
    /// operation therefore starts at the same node. Otherwise, each operation could skip the leader.
    fn operation_timed_out(&mut self, world: &mut World<'_>) {
        let due = self.preferred_node;
        self.give_up(world, "timeout");
        if world.phases.ideal_timeout.is_some() && world.phases.healed.contains(due) {
            self.preferred_node = due;
        }
    }

    /// Stops retrying the current operation. Its outcome is recorded as unknown if it is a write
    /// that may have been applied, and as failed otherwise.
    fn give_up(&mut self, world: &mut World<'_>, reason: &'static str) {
        let operation = self.operation();
        let is_pending = operation.waiting_for == WaitingFor::Reply && operation.attempt > 0;
        let may_be_applied = !operation.op.is_read() && (operation.ambiguous || is_pending);
        let outcome = if may_be_applied {
            Outcome::Unknown(reason.into())
        } else {
            Outcome::Failed(reason.into())
        };

        let cause = operation.cause;
        self.choose_next_node(world, 0);
        self.end_operation(world, 0, outcome, cause);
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

        // Count the outcome toward the requirements or the workload's statistics.
        let is_unsupported =
            matches!(&outcome, Outcome::Failed(reason) if *reason == Refusal::Unsupported.name());
        if is_required {
            world.outcomes.observe_required(&op, &outcome);

            match replica {
                Some(node) => self.end_replica_op(world, id, ReplicaOp { node, op }, &outcome),
                None if self.is_done(&outcome) => self.complete_required(world, &op),
                None => {
                    let contradiction = describe_contradiction(world, &op, &outcome);
                    if contradiction.is_some() {
                        // Another node may accept the operation.
                        self.choose_next_node(world, 0);
                    }
                    let has_long_key = has_long_key(&world.scenario().workload, &op);
                    let large_size = large_size(&world.scenario().workload, &op);
                    let is_stale = matches!(outcome, Outcome::Ok { .. });
                    let failure = Failure {
                        id,
                        op,
                        has_long_key,
                        large_size,
                        replies,
                        contradiction,
                        is_stale,
                    };
                    self.fail_required(failure);
                }
            }
        } else if !(is_scripted && is_unsupported) {
            // An unsupported step of a script is reported as missed instead.
            world.outcomes.observe(op, &outcome);
        }

        // Complete the operation in the history, and move on to the next one.
        world.record(cause, EventKind::Return { id, outcome: Box::new(outcome), node: from });
        self.schedule_next_op(world);
    }

    /// Returns `true` if a required operation has succeeded.
    fn is_done(&self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Ok { path: ReadPath::Stale, .. } => {
                self.instructions.is_some_and(|rules| rules.stale_reads == StaleReads::Accepted)
            }
            Outcome::Ok { .. } => true,
            Outcome::Failed(_) | Outcome::Unknown(_) => false,
        }
    }

    /// Remembers a failed required operation. It inherits the replies to the previous failure, if
    /// that had the same kind and key.
    fn fail_required(&mut self, mut failure: Failure) {
        if let Some(earlier) = self.last_failure.take()
            && earlier.op.kind() == failure.op.kind()
            && earlier.op.key() == failure.op.key()
        {
            failure.replies = earlier.replies.into_iter().chain(failure.replies).collect();
        }
        self.last_failure = Some(failure);
    }

    /// Removes the requirement that `op` has met, which counts as progress.
    fn complete_required(&mut self, world: &mut World<'_>, op: &Op) {
        self.last_failure = None;

        // An endless series must not postpone the deadline forever.
        if let Some(writes) = &mut self.steady_writes {
            writes.has_succeeded = true;
            return;
        }
        world.deadline.record_progress(world.now());

        if op.is_read() {
            self.pending_reads.pop_front();
        } else if self.needs_write {
            self.needs_write = false;
        } else {
            self.last_writes.pop_front();
        }
    }

    /// Records the result of an operation at one replica. A failure cancels that replica's others.
    fn end_replica_op(
        &mut self,
        world: &World<'_>,
        id: OpId,
        request: ReplicaOp,
        outcome: &Outcome,
    ) {
        let is_served = self.is_done(outcome);
        self.replica_ops.pop_front();
        if !is_served {
            self.replica_ops.retain(|other| other.node != request.node);
        }

        let redirects =
            [Some(Refusal::NotLeader { hint: 0 }), world.contract().server.follower_refusal];
        let is_redirected = match outcome {
            Outcome::Failed(reason) | Outcome::Unknown(reason) => {
                redirects.into_iter().flatten().any(|refusal| *reason == refusal.name())
            }
            Outcome::Ok { .. } => false,
        };
        let is_stale = matches!(outcome, Outcome::Ok { path: ReadPath::Stale, .. });
        self.replica_results.push(ReplicaResult {
            request,
            id,
            is_served,
            is_redirected,
            is_stale,
        });
    }

    /// Returns a violation if the client has an operation in flight, or has yet to complete a
    /// required one.
    pub(crate) fn unfinished_operation(&self) -> Option<Violation> {
        if self.is_writing_steadily() {
            return None;
        }

        // Name the stall after the kind of operation that is outstanding.
        let (kind, problem) = match (self.needs_write, !self.pending_reads.is_empty()) {
            (false, false) if !self.last_writes.is_empty() => (Liveness::NoWrite, "a write"),
            (false, false) if self.is_idle() => return None,
            (true, false) => (Liveness::NoWrite, "a write"),
            (false, true) => (Liveness::NoRead, "a read"),
            _ => (Liveness::NoProgress, "any operation"),
        };

        // Cite the latest failure, or else the operation in flight.
        let failure = self.last_failure.as_ref();
        let ops = match (failure, &self.operation) {
            (Some(failure), _) => vec![failure.id],
            (None, Some(operation)) => vec![operation.id],
            (None, None) => Vec::new(),
        };

        let mut message = format!("client c{} could not complete {problem}", self.id);
        if let Some(failure) = failure {
            message += &format!(" ({failure})");
        }
        Some(Violation { ops, ..Violation::new(kind, message) })
    }

    /// Makes an idle client try each of `requests` once.
    pub(crate) fn visit_replicas(&mut self, world: &mut World<'_>, requests: Vec<ReplicaOp>) {
        assert!(self.is_idle(), "the required operations have ended");
        self.replica_ops = requests.into();
        self.schedule_next_op(world);
    }

    pub(crate) fn is_visiting_replicas(&self) -> bool {
        !self.replica_ops.is_empty()
    }

    pub(crate) fn take_replica_results(&mut self) -> Vec<ReplicaResult> {
        std::mem::take(&mut self.replica_results)
    }

    /// Makes the client perform `reads` and, unless the workload is read-only, a write if `writes`
    /// is set. The client retries each of them until it succeeds.
    pub(crate) fn require(&mut self, world: &mut World<'_>, writes: bool, reads: Vec<Op>) {
        // Replace all earlier requirements.
        let workload = &world.scenario().workload;
        self.needs_write =
            writes && self.generator.final_write(workload, self.id, self.number + 1).is_some();
        self.pending_reads = reads.into();
        self.last_writes.clear();
        self.steady_writes = None;
        self.last_failure = None;
        self.replica_ops.clear();
        self.replica_results.clear();

        // Move away from a node that has not been healed.
        if !world.phases.healed.contains(self.preferred_node) {
            self.choose_next_node(world, 0);
        }

        if self.is_idle() {
            self.schedule_next_op(world);
        } else {
            // The operation in flight started earlier, so it meets no new requirement.
            self.operation().is_required = false;
        }
    }

    /// Adds the workload's least successful operations to the required ones. A write follows a read
    /// of its key, so that it overwrites no evidence of a lost write.
    pub(crate) fn repeat_failures(&mut self, world: &mut World<'_>) {
        for op in world.outcomes.worst() {
            self.pending_reads.push_back(read_of(&op));
            if !op.is_read() {
                self.last_writes.push_back(op);
            }
        }
        if self.is_idle() {
            self.schedule_next_op(world);
        }
    }

    /// Adds a write of a key that no client has used to the required operations.
    pub(crate) fn require_new_key(&mut self, world: &mut World<'_>) {
        let Scenario { workload, cluster, .. } = world.scenario();
        self.last_writes.extend(self.generator.final_write(workload, cluster.clients + 1, 0));
    }

    /// Requires a write of a key that nobody reads, so that no evidence is overwritten.
    pub(crate) fn require_unread_key(&mut self, world: &mut World<'_>) {
        let write = self.generator.final_write(&world.scenario().workload, 0, 0);

        // Many appends would outgrow the system's limit on the size of values.
        self.last_writes.extend(write.map(|write| match write {
            Op::Append { key, value } => Op::Put { key, value },
            other => other,
        }));
        if self.is_idle() {
            self.schedule_next_op(world);
        }
    }

    /// Replaces the required operations with writes of a key that nobody reads. They follow each other
    /// with this `pause`, until [`stop_writing`](Self::stop_writing) is called.
    pub(crate) fn keep_writing(&mut self, world: &mut World<'_>, pause: Nanos) {
        self.dismiss(world);
        self.steady_writes = Some(SteadyWrites { pause, has_succeeded: false });
        self.require_unread_key(world);
    }

    /// Returns whether the client [keeps writing](Self::keep_writing), and has succeeded at least once.
    pub(crate) fn is_writing_steadily(&self) -> bool {
        self.steady_writes.is_some_and(|writes| writes.has_succeeded)
    }

    /// Makes the next successful write the last one of [`keep_writing`](Self::keep_writing).
    pub(crate) fn stop_writing(&mut self) {
        self.steady_writes = None;
    }

    /// Cancels the required operations.
    pub(crate) fn dismiss(&mut self, world: &mut World<'_>) {
        self.require(world, false, Vec::new());
    }

    /// Gives the operation in flight one more attempt's worth of time, now that the conditions are
    /// ideal.
    pub(crate) fn wind_down(&mut self, world: &mut World<'_>) {
        let (Some(operation), Some(timeout)) = (&mut self.operation, world.phases.ideal_timeout)
        else {
            return;
        };

        operation.deadline = operation.deadline.min(world.now() + timeout);
        let at = self.wake_at.min(operation.deadline);
        self.sleep_until(world, at);
    }

    /// Applies a `load` fault's request rate and target node, starting with the client's next
    /// operation.
    pub(crate) fn apply_override(&mut self, world: &mut World<'_>, load: LoadOverride) {
        self.load_override = Some(load);
        if self.is_idle() {
            self.schedule_next_op(world);
        }
    }

    /// Restores the client's normal workload if `fault` is the `load` fault that changed it.
    pub(crate) fn end_override(&mut self, world: &mut World<'_>, fault: FaultNumber) {
        let Some(load) = self.load_override.take_if(|load| load.fault == fault) else { return };
        // If an `until` condition ended the fault, the client may be asleep until the time limit.
        if world.now() < load.until && self.is_idle() {
            self.schedule_next_op(world);
        }
    }

    /// Restores the client's normal workload.
    pub(crate) fn clear_override(&mut self) {
        self.load_override = None;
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

/// Returns the path under which a response is recorded.
///
/// A read that may be stale proves nothing about lost writes, so a required one is repeated until it
/// is current, or until the replicas have had ample time. It is then checked like any other read.
fn judge_path(
    world: &World<'_>,
    instructions: Option<Instructions>,
    operation: &Operation,
    output: &Output,
    path: ReadPath,
) -> ReadPath {
    if path != ReadPath::Stale || !operation.is_required {
        return path;
    }

    let is_final = match instructions.map(|instructions| instructions.stale_reads) {
        None | Some(StaleReads::Accepted) => false,
        Some(StaleReads::Repeated { may_lag }) => world.is_current(operation.id, output, may_lag),
        Some(StaleReads::Final) => true,
    };
    if is_final { ReadPath::Local } else { path }
}

/// Returns the node at `position` in `nodes`, which wraps around.
fn pick_node(nodes: NodeSet, position: u64) -> NodeId {
    let position = position % nodes.len() as u64;
    nodes.iter().nth(position as usize).expect("the position is in range")
}

/// Returns the node that follows `current` in `nodes`, which wraps around.
fn node_after(nodes: NodeSet, current: NodeId) -> NodeId {
    nodes.iter().find(|node| *node > current).unwrap_or(pick_node(nodes, 0))
}

/// Describes the evidence against a permanent refusal. Returns `None` for any other kind
/// of failure.
fn describe_contradiction(world: &World<'_>, op: &Op, outcome: &Outcome) -> Option<String> {
    let Outcome::Failed(reason) = outcome else { return None };
    if !is_permanent_refusal(reason) {
        return None;
    }
    if *reason != Refusal::TooLarge.name() {
        return Some(format!("although the contract declares `{}`", op.name()));
    }

    // A contract can limit values but not keys, so only the scenario can avoid a long key.
    let clause = if has_long_key(&world.scenario().workload, op) {
        "which is either a bug or a limit that `--set workload.key-bytes=0` avoids"
    } else if op.value().is_none() {
        "although the request has no value"
    } else if world.contract().max_value_bytes.is_some() {
        "although the contract's `max_value_bytes` allows that size"
    } else {
        "which is either a bug or a limit that the contract lacks (`max_value_bytes`)"
    };
    Some(clause.to_owned())
}

/// The timeouts of a client, in nanoseconds.
struct Timeouts {
    attempt: Nanos,
    operation: Nanos,
    backoff: Nanos,
}

impl Timeouts {
    /// Returns the workload's timeouts or, under ideal conditions, timeouts that start at one
    /// election timeout and grow with the time since the last progress. They leave enough time to
    /// try every node repeatedly, and eventually outlast a slow leader.
    fn of(world: &World<'_>) -> Self {
        let Some(least) = world.phases.ideal_timeout else {
            let Workload { attempt_timeout, op_timeout, .. } = world.scenario().workload;
            let backoff = world.backoff();
            return Timeouts { attempt: attempt_timeout, operation: op_timeout, backoff };
        };

        // Each attempt gets a share of the time that has passed without progress.
        let turns = world.nodes().max(MIN_TURNS);
        let waited = world.deadline.waited(world.now());
        let attempt = least.max(waited / turns);

        // The backoff grows too, and faster if requests are expensive to simulate.
        let growing = if world.contract().server.is_expensive {
            waited / turns
        } else {
            waited / turns / turns
        };
        let backoff = world.backoff().max(growing);

        Timeouts {
            attempt,
            operation: attempt.saturating_add(backoff * turns).saturating_mul(2),
            backoff,
        }
    }
}

/// A temporary change to a client's behavior, imposed by a `load` fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadOverride {
    pub(crate) fault: FaultNumber,
    pub(crate) pace: PacingOverride,
    /// The node that the client tries first for each operation, or `None` to leave the choice to
    /// the client.
    pub(crate) to: Option<NodeId>,
    /// The time at which the fault ends.
    pub(crate) until: Nanos,
}

impl LoadOverride {
    /// Scales a pause between operations to match this override's request rate. `default` is the
    /// pause that was sampled for the workload's normal `pace`.
    pub(crate) fn scale_pause(&self, default: Nanos, pace: Pacing) -> Nanos {
        let PacingOverride::Custom(other) = self.pace else { return default };
        let (new, old) = (u128::from(other.mean_interval()), u128::from(pace.mean_interval()));
        let pause = (u128::from(default) * new).checked_div(old).unwrap_or(new);
        Nanos::try_from(pause).unwrap_or(Nanos::MAX)
    }

    /// Returns `true` if this override changes the rate or the destination of operations that
    /// would normally be issued at `pace`.
    fn alters(&self, pace: Pacing) -> bool {
        match self.pace {
            PacingOverride::Paused => false,
            PacingOverride::Custom(other) if other.mean_interval() != pace.mean_interval() => true,
            _ => self.to.is_some(),
        }
    }

    /// Returns the earliest time at which the next operation may start.
    pub(crate) fn earliest_start(&self) -> Nanos {
        if self.pace == PacingOverride::Paused { self.until } else { 0 }
    }
}
