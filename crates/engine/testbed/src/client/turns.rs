use squall_history::OpId;
use squall_scenario::Pace;
use squall_system::{Nanos, NodeId, Op, ReadMode, Request, SessionSeq};
use squall_trace::{Event, EventKind};

use super::{BACKOFF, Client, Operation, WaitingFor};
use crate::phase::Phase;

use crate::world::{ScheduledEvent, World, request_id};

impl Client {
    pub(crate) fn begin<M>(&mut self, world: &mut World<'_, M>) {
        self.preferred_node = 1 + (self.id - 1) % world.scenario().cluster.nodes;
        self.schedule_next_op(world);
    }

    /// Sets the client's wake-up time. An earlier wake-up in the queue is reused: when it fires, it
    /// reschedules itself.
    pub(super) fn sleep_until<M>(&mut self, world: &mut World<'_, M>, at: Nanos) {
        self.wake_at = at;
        if self.scheduled.is_none_or(|scheduled| scheduled > at) {
            self.scheduled = Some(at);
            world.schedule(at, ScheduledEvent::Client { client: self.id });
        }
    }

    /// Schedules the start of the client's next operation, if the current phase has one.
    pub(super) fn schedule_next_op<M>(&mut self, world: &mut World<'_, M>) {
        let now = world.now();
        let workload = &world.scenario().workload;
        let at = match world.phases().phase() {
            Phase::Faults => match (&self.script, workload.pace) {
                (Some(script), _) => match script.front() {
                    Some(next) => next.at.max(now),
                    None => return,
                },
                (None, pace) => {
                    let pause = self.generator.pause(workload, self.number + 1);
                    let pause =
                        self.load_override.map_or(pause, |order| order.scale_pause(pause, pace));
                    let at = match pace {
                        Pace::Closed { .. } => now + pause,
                        Pace::Open { .. } => {
                            self.pace_at += pause;
                            self.pace_at.max(now)
                        }
                    };
                    at.max(self.load_override.map_or(0, |order| order.earliest()))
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
    pub(crate) fn wake<M>(&mut self, world: &mut World<'_, M>) {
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

    /// Returns the next operation, its key index if it has one, and the node to contact if that
    /// overrides the preferred node.
    fn next_operation<M>(
        &mut self,
        world: &World<'_, M>,
    ) -> Option<(Op, Option<usize>, Option<NodeId>)> {
        let workload = &world.scenario().workload;
        let nodes = world.nodes();
        match world.phases().phase() {
            Phase::Faults => match &mut self.script {
                Some(script) => script.pop_front().map(|next| (next.op, None, next.to)),
                None => {
                    let drawn = self.generator.generate(workload, self.number + 1);
                    let ordered = self.load_override.and_then(|order| order.to);
                    let to = ordered.or(drawn.roams.map(|word| 1 + word % nodes));
                    Some((drawn.op, Some(drawn.key), to))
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

    fn begin_operation<M>(&mut self, world: &mut World<'_, M>) {
        let deadline = world.now() + world.scenario().workload.op_timeout;
        let Some((op, key, to)) = self.next_operation(world) else { return };
        self.number += 1;
        let id = OpId { client: self.id, number: self.number };
        let cause =
            world.record(Event::NO_CAUSE, EventKind::Invoke { id, op: Box::new(op.clone()) });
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

    /// Sends the operation to a node or, if it needs a session that isn't open yet, the request to
    /// open one.
    pub(super) fn attempt<M>(&mut self, world: &mut World<'_, M>) {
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
        let name = request_id(id.client, id.number, attempt);
        world.send_request(id.client, to, name, request, cause);
        self.sleep_until(world, wake);
    }

    /// Chooses the node for the next attempt: the hinted leader if the hint is usable, or else the
    /// next node in order.
    pub(super) fn choose_next_node<M>(&mut self, world: &World<'_, M>, hint: NodeId) {
        let nodes = world.nodes();
        let prefer = &mut self.preferred_node;
        let has_changed = hint > 0 && hint <= nodes && hint != *prefer;
        *prefer = if has_changed { hint } else { 1 + *prefer % nodes };
        // After the fault phase, skip the nodes that were not healed.
        for _ in 0..nodes {
            if !world.phases().includes(*prefer) {
                *prefer = 1 + *prefer % nodes;
            }
        }
    }
}
