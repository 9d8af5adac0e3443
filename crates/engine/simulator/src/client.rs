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
//! After the fault phase, the clients stop their workload, read every key, and then complete one
//! write each.

use std::collections::VecDeque;

use squall_checker::liveness::{Liveness, LivenessFailure, is_permanent_refusal};
use squall_environment::KeyedRng;
use squall_history::{CowStr, OpId, Outcome};
use squall_scenario::{Pacing, PacingOverride, ScriptedOp, Workload};
use squall_system::{
    ClientId, Nanos, NodeId, Op, ReadMode, Refusal, Reply, Request, RequestId, Response, SessionSeq,
};
use squall_trace::{Event, EventKind, FaultId};

use crate::contract::OPERATION;
use crate::nemesis::conditions::Action;
use crate::nemesis::missed::MissReason;
use crate::phase::Phase;
use crate::workload::WorkloadGenerator;
use crate::world::{ScheduledEvent, World, request_id, split_request_id};

/// The delay before retrying a rejected attempt.
const BACKOFF: Nanos = 10_000_000;

/// The maximum number of leader redirects that one operation follows once the cluster has recovered
/// from the fault phase.
///
/// After that many, the client tries the nodes round-robin. This breaks redirect cycles among nodes
/// that don't know they have been removed.
const MAX_REDIRECTS: u32 = 3;

pub(crate) struct Client {
    id: ClientId,
    generator: WorkloadGenerator,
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
    /// Whether the client has yet to complete its end-of-run write. That write shows that the
    /// cluster can still commit after the faults have ended.
    needs_final_write: bool,
    /// The operation ID and failure reason of the client's most recent unsuccessful end-of-run
    /// write.
    write_failed: Option<(OpId, CowStr)>,
    /// The keys that the client still has to read in the current phase.
    pending_reads: VecDeque<Op>,
    /// The ID of an end-of-run read that still failed when the client stopped retrying.
    read_failed: Option<OpId>,
    /// Whether the client has already retried a failed end-of-run read since its last success.
    has_retried_read: bool,
    /// The time until which a failed end-of-run read is retried more than once.
    retry_reads_until: Nanos,
}

/// An operation in flight.
struct Operation {
    op: Op,
    /// The index of the key, or `None` for scripted operations and final writes.
    key: Option<usize>,
    id: OpId,
    to: Option<NodeId>,
    deadline: Nanos,
    attempt: u32,
    /// The number of leader redirects received since the cluster recovered from the fault phase.
    redirects: u32,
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
    pub(crate) fn new(id: ClientId, workload: &Workload, rng: &KeyedRng) -> Self {
        let own = || {
            let own = workload.script.iter().enumerate().filter(|(_, op)| op.client == id);
            own.map(|(index, op)| (index, op.clone())).collect()
        };
        Client {
            id,
            generator: WorkloadGenerator::new(workload, id, rng),
            script: (!workload.script.is_empty()).then(own),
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
            needs_final_write: false,
            write_failed: None,
            pending_reads: VecDeque::new(),
            read_failed: None,
            has_retried_read: false,
            retry_reads_until: 0,
        }
    }

    pub(crate) fn generator(&self) -> &WorkloadGenerator {
        &self.generator
    }

    /// Returns the id of the operation in flight, if any.
    pub(crate) fn pending_op(&self) -> Option<OpId> {
        self.operation.as_ref().map(|operation| operation.id)
    }

    fn is_idle(&self) -> bool {
        self.operation.is_none()
    }

    /// Returns the operation in flight. Panics if the client is idle.
    fn operation(&mut self) -> &mut Operation {
        self.operation.as_mut().expect("an operation is in flight")
    }

    pub(crate) fn begin(&mut self, world: &mut World<'_>) {
        self.preferred_node = 1 + (self.id - 1) % world.scenario().cluster.nodes;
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
            (scripted.when, scripted.at) = (None, world.now());
        }
        if self.is_idle() && world.phases.is_fault_phase() {
            self.schedule_next_op(world);
        }
    }

    /// Records a scripted operation as missed if it was due but never started, because the client
    /// was busy with earlier operations until the fault phase ended.
    pub(crate) fn end_fault_phase(&mut self, world: &mut World<'_>) {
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

    /// Schedules the start of the client's next operation, if the current phase has one.
    fn schedule_next_op(&mut self, world: &mut World<'_>) {
        let now = world.now();
        let workload = &world.scenario().workload;
        let at = match world.phases.phase() {
            Phase::Faults => match (&self.script, workload.pace) {
                (Some(script), _) => match script.front() {
                    Some((_, next)) if next.when.is_none() => next.at.max(now),
                    _ => return,
                },
                (None, pace) => {
                    let pause = self.generator.pause(workload, self.number + 1);
                    let pause =
                        self.load_override.map_or(pause, |load| load.scale_pause(pause, pace));
                    let at = match pace {
                        Pacing::Closed { .. } => now + pause,
                        Pacing::Open { .. } => {
                            self.pace_at += pause;
                            self.pace_at.max(now)
                        }
                    };
                    match self.load_override {
                        Some(load) if load.earliest_start() > at => {
                            world.misses_mut().confirm(load.fault);
                            load.earliest_start()
                        }
                        _ => at,
                    }
                }
            },
            Phase::FinalWrites if self.needs_final_write && self.write_failed.is_some() => {
                now + BACKOFF
            }
            Phase::FinalWrites if self.needs_final_write => now,
            Phase::FinalReads if !self.pending_reads.is_empty() => now,
            Phase::DurabilityCheck if !self.pending_reads.is_empty() => now + BACKOFF,
            _ => return,
        };
        self.sleep_until(world, at);
    }

    /// Handles a wake-up by starting an operation, retrying, or timing out.
    pub(crate) fn wake(&mut self, world: &mut World<'_>) {
        let now = world.now();
        if self.scheduled != Some(now) {
            return;
        }
        self.scheduled = None;
        if now < self.wake_at {
            let at = self.wake_at;
            return self.sleep_until(world, at);
        }
        match &self.operation {
            None => self.begin_operation(world),
            Some(operation) if now >= operation.deadline => self.give_up(world, "timeout"),
            Some(operation) if operation.waiting_for == WaitingFor::Retry => self.attempt(world),
            Some(_) => self.attempt_timed_out(world),
        }
    }

    /// Returns the next operation, the index of its key, and the node to send it to.
    ///
    /// The key index is set only for randomly generated operations. The node is set only if it
    /// overrides the client's preferred node.
    fn next_operation(
        &mut self,
        world: &mut World<'_>,
    ) -> Option<(Op, Option<usize>, Option<NodeId>)> {
        let workload = &world.scenario().workload;
        let nodes = world.nodes();
        match world.phases.phase() {
            Phase::Faults => match &mut self.script {
                Some(script) => {
                    script.front().filter(|(_, next)| next.when.is_none())?;
                    let (index, next) = script.pop_front()?;
                    world.misses_mut().start_operation(index);
                    self.script_index = Some(index);
                    Some((next.op, None, next.to))
                }
                None => {
                    if let Some(load) = self.load_override.filter(|load| load.alters(workload.pace))
                    {
                        world.misses_mut().confirm(load.fault);
                    }
                    let generated = self.generator.generate(workload, self.number + 1);
                    let forced = self.load_override.and_then(|load| load.to);
                    let to = forced.or(generated.random_node_pick.map(|word| 1 + word % nodes));
                    Some((generated.op, Some(generated.key_index), to))
                }
            },
            Phase::FinalWrites if !self.needs_final_write => None,
            Phase::FinalWrites => {
                let write = self.generator.final_write(workload, self.number + 1);
                write.map(|op| (op, None, None))
            }
            _ => self.pending_reads.pop_front().map(|op| (op, None, None)),
        }
    }

    fn begin_operation(&mut self, world: &mut World<'_>) {
        let deadline = world.now() + world.scenario().workload.op_timeout;
        let Some((op, key, to)) = self.next_operation(world) else { return };
        self.number += 1;
        let id = OpId { client: self.id, number: self.number };
        let trigger = self.script_index.map(|index| world.cause_of(Action::StartOperation(index)));
        let cause = trigger.unwrap_or(Event::NO_CAUSE);
        let cause = world.record(cause, EventKind::Invoke { id, op: Box::new(op.clone()) });
        self.operation = Some(Operation {
            op,
            key,
            id,
            to,
            deadline,
            attempt: 0,
            redirects: 0,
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
        let operation = self.operation.as_mut().expect("an operation is in flight");
        let to = operation.to.take().unwrap_or(self.preferred_node);
        operation.attempt += 1;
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
        let (id, attempt, cause) = (operation.id, operation.attempt, operation.cause);
        let wake = (world.now() + workload.attempt_timeout).min(operation.deadline);
        let cause = world.record(cause, EventKind::Attempt { id, to, attempt });
        let request_id = request_id(id.client, id.number, attempt);
        world.send_request(id.client, to, request_id, request, cause);
        self.sleep_until(world, wake);
    }

    /// Chooses the node for the next attempt. Follows the leader hint if it is usable, and
    /// otherwise moves on to the next node in round-robin order.
    fn choose_next_node(&mut self, world: &World<'_>, hint: NodeId) {
        let nodes = world.nodes();
        let preferred = &mut self.preferred_node;
        let is_usable = hint > 0 && hint <= nodes && hint != *preferred;
        *preferred = if is_usable { hint } else { 1 + *preferred % nodes };
        // After the fault phase, skip the nodes that were not healed.
        for _ in 0..nodes {
            if !world.phases.includes(*preferred) {
                *preferred = 1 + *preferred % nodes;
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
        let is_latest = operation.attempt == attempt && operation.waiting_for != WaitingFor::Retry;
        match reply {
            Reply::Ok { response: Response::Session(session), .. } => {
                if operation.waiting_for == WaitingFor::Session {
                    self.session = Some(session);
                    self.seq = 0;
                    self.attempt(world);
                }
            }
            Reply::Ok { response: Response::Output(output), index, path } => {
                if let Some(key) = operation.key {
                    self.generator.observe_result(key, &operation.op, &output);
                }
                self.preferred_node = from;
                self.end_operation(world, from, Outcome::Ok { output, path, index }, cause);
            }
            Reply::Ok { response: Response::Changed, .. } => {}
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
        if operation.waiting_for == WaitingFor::Reply {
            operation.ambiguous = true;
            if !operation.op.is_read() && operation.session.is_none() {
                return self.give_up(world, "timeout");
            }
        }
        self.choose_next_node(world, 0);
        self.attempt(world);
    }

    fn handle_refusal(
        &mut self,
        world: &mut World<'_>,
        from: NodeId,
        refusal: Refusal,
        cause: u64,
    ) {
        let operation = self.operation.as_mut().expect("an operation is in flight");
        let is_read = operation.op.is_read();
        let is_safe = is_read || operation.session.is_some() || !operation.ambiguous;
        match refusal {
            Refusal::NotLeader { hint } => {
                let has_settled = !matches!(world.phases.phase(), Phase::Faults | Phase::Settle);
                operation.redirects += u32::from(has_settled && hint != 0);
                let is_trusted = operation.redirects <= MAX_REDIRECTS;
                self.choose_next_node(world, if is_trusted { hint } else { 0 });
            }
            // Retrying in a new session is safe for reads, and for writes that cannot have been
            // applied.
            Refusal::SessionExpired if !operation.ambiguous || is_read => {
                self.session = None;
                operation.session = None;
            }
            Refusal::SessionExpired | Refusal::Superseded => {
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
        if !is_safe {
            return self.give_up(world, refusal.name());
        }
        let at = world.now() + BACKOFF;
        let is_generated = self.script.is_none() && world.phases.is_fault_phase();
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
        operation.waiting_for = WaitingFor::Retry;
        operation.cause = cause;
        let at = at.min(operation.deadline);
        self.sleep_until(world, at);
    }

    /// Stops retrying the current operation. Its outcome is recorded as unknown if it is a write
    /// that may have been applied, and as failed otherwise.
    fn give_up(&mut self, world: &mut World<'_>, reason: &'static str) {
        let operation = self.operation();
        let is_pending = operation.waiting_for == WaitingFor::Reply && operation.attempt > 0;
        let outcome = match !operation.op.is_read() && (operation.ambiguous || is_pending) {
            true => Outcome::Unknown(reason.into()),
            false => Outcome::Failed(reason.into()),
        };
        let cause = operation.cause;
        self.choose_next_node(world, 0);
        self.end_operation(world, 0, outcome, cause);
    }

    fn end_operation(&mut self, world: &mut World<'_>, from: NodeId, outcome: Outcome, cause: u64) {
        let Operation { id, op, .. } = self.operation.take().expect("an operation is in flight");
        self.script_index = None;
        if matches!(outcome, Outcome::Unknown(_)) {
            self.session = None;
        }
        if world.phases.phase() == Phase::DurabilityCheck && matches!(outcome, Outcome::Ok { .. }) {
            // The number of keys is unbounded, so the deadline only limits a lack of progress.
            world.extend_deadline(world.deadlines.settle());
        }
        if matches!(outcome, Outcome::Ok { .. }) {
            self.restart_read_retries(world);
        }
        self.observe_end(world.phases.phase(), world.now(), (id, op), &outcome);
        world.record(cause, EventKind::Return { id, outcome: Box::new(outcome), node: from });
        self.schedule_next_op(world);
    }

    /// Returns the ID of an end-of-run read that still failed when the client stopped retrying, if
    /// any.
    pub(crate) fn failed_read(&self) -> Option<OpId> {
        self.read_failed
    }

    /// Returns `true` once the client has read all keys assigned to it.
    pub(crate) fn has_read_all(&self) -> bool {
        self.is_idle() && self.pending_reads.is_empty()
    }

    /// Returns a liveness failure if the client has not completed its end-of-run write.
    pub(crate) fn final_write_failure(&self) -> Option<LivenessFailure> {
        if !self.needs_final_write {
            return None;
        }
        let last = self.write_failed.as_ref().map_or(String::new(), |(id, reason)| {
            format!(" (last attempt: operation {id}, {reason})")
        });
        let message = format!("client c{} did not complete its final write{last}", self.id);
        let last = self.write_failed.as_ref().map(|(id, _)| *id);
        Some(LivenessFailure::new(Liveness::NoWrite, message).with_op(last))
    }

    /// Updates the progress of the end-of-run reads and write after an operation ends.
    fn observe_end(&mut self, phase: Phase, now: Nanos, (id, op): (OpId, Op), outcome: &Outcome) {
        match (phase, outcome) {
            // A key that the system rejects as too large cannot hold data that might be lost.
            (Phase::FinalReads | Phase::DurabilityCheck, Outcome::Failed(reason))
                if *reason == Refusal::TooLarge.name() => {}
            // The network's baseline loss rate can drop every reply to an operation, and a
            // membership change from the fault phase can still force an election or a snapshot.
            (Phase::FinalReads, Outcome::Failed(_) | Outcome::Unknown(_))
                if !self.has_retried_read || now < self.retry_reads_until =>
            {
                self.has_retried_read = true;
                self.pending_reads.push_back(op);
            }
            (Phase::FinalReads, Outcome::Failed(_) | Outcome::Unknown(_)) => {
                self.read_failed = Some(id);
            }
            (Phase::FinalWrites, Outcome::Failed(reason) | Outcome::Unknown(reason))
                if !is_permanent_refusal(reason) =>
            {
                self.write_failed = Some((id, reason.clone()));
            }
            (Phase::FinalWrites, _) => self.needs_final_write = false,
            // Restarting nodes can take a while, so keep retrying until the phase times out.
            (Phase::DurabilityCheck, Outcome::Failed(_) | Outcome::Unknown(_)) => {
                self.pending_reads.push_back(op);
            }
            _ => {}
        }
    }

    /// Starts this client's share of the end-of-run `reads`, which are distributed round-robin
    /// among the clients.
    pub(crate) fn begin_final_reads(&mut self, world: &mut World<'_>, reads: &[Op]) {
        let clients = world.scenario().cluster.clients as usize;
        self.pending_reads =
            reads.iter().skip(self.id as usize - 1).step_by(clients).cloned().collect();
        self.restart_read_retries(world);
        self.begin_phase(world);
    }

    /// Allows the next end-of-run read to be retried at least once, and for as long as the cluster
    /// may take to recover.
    fn restart_read_retries(&mut self, world: &World<'_>) {
        self.has_retried_read = false;
        self.retry_reads_until = world.now().saturating_add(world.deadlines.settle());
    }

    /// Starts the client's end-of-run write, unless the workload is read-only.
    pub(crate) fn begin_final_write(&mut self, world: &mut World<'_>) {
        let write = self.generator.final_write(&world.scenario().workload, self.number + 1);
        self.needs_final_write = write.is_some();
        self.begin_phase(world);
    }

    /// Resumes the client at the start of a phase. If its preferred node was left down or isolated
    /// after the fault phase, the client switches to another node.
    fn begin_phase(&mut self, world: &mut World<'_>) {
        if !world.phases.healed.contains(self.preferred_node) {
            self.choose_next_node(world, 0);
        }
        self.schedule_next_op(world);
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
    pub(crate) fn end_override(&mut self, world: &mut World<'_>, fault: FaultId) {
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

/// A temporary change to a client's behavior, imposed by a `load` fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadOverride {
    pub(crate) fault: FaultId,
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
