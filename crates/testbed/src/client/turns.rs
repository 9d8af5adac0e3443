//! When a client wakes, what it begins, and which node it asks.

use history::OpId;
use scenario::Pace;
use system::{Nanos, NodeId, Op, ReadMode, Request, SessionSeq, System};
use trace::{Event, Kind};

use super::{Awaits, BACKOFF, Operation};
use crate::stage::Phase;
use crate::workload::{key_name, look, own_key};
use crate::world::send::request_id;
use crate::world::{Due, World};

impl<S: System> World<'_, S> {
    pub(crate) fn begin_client(&mut self, index: usize) {
        let client = &mut self.clients[index];
        client.prefer = 1 + (client.id - 1) % self.plan.scenario.cluster.nodes;
        self.rest(index);
    }

    /// Wakes the client at a time. One due per client suffices: it is armed again if it is early.
    pub(super) fn sleep_until(&mut self, index: usize, at: Nanos) {
        let client = &mut self.clients[index];
        client.wake_at = at;
        if client.scheduled.is_none_or(|scheduled| scheduled > at) {
            client.scheduled = Some(at);
            self.queue.push(at, Due::Client { client: index });
        }
    }

    /// The pause before the next operation.
    pub(crate) fn rest(&mut self, index: usize) {
        let now = self.now();
        let workload = &self.plan.scenario.workload;
        let client = &mut self.clients[index];
        let at = match self.stage.phase() {
            Phase::Storm => match (&client.script, workload.pace) {
                (Some(script), _) => match script.front() {
                    Some(next) => next.at.max(now),
                    None => return,
                },
                (None, pace) => {
                    let pause = client.generator.draw(workload, client.number + 1).pause;
                    let pause = client.order.map_or(pause, |order| order.pause(pause, pace));
                    let at = match pace {
                        Pace::Closed { .. } => now + pause,
                        Pace::Open { .. } => {
                            client.pace_at += pause;
                            client.pace_at.max(now)
                        }
                    };
                    at.max(client.order.map_or(0, |order| order.earliest()))
                }
            },
            Phase::FinalWrites if client.owes_write && client.write_failed.is_some() => {
                now + BACKOFF
            }
            Phase::FinalWrites if client.owes_write => now,
            Phase::FinalReads if !client.last_keys.is_empty() => now,
            Phase::Autopsy if !client.last_keys.is_empty() => now + BACKOFF,
            _ => return,
        };
        self.sleep_until(index, at);
    }

    /// A client may have something to do.
    pub(crate) fn wake_client(&mut self, index: usize) {
        let now = self.now();
        let client = &mut self.clients[index];
        if client.scheduled != Some(now) {
            return;
        }
        client.scheduled = None;
        if now < client.wake_at {
            let at = client.wake_at;
            return self.sleep_until(index, at);
        }
        match &client.operation {
            None => self.begin_operation(index),
            Some(operation) if now >= operation.deadline => self.give_up(index, "timeout"),
            Some(operation) if operation.awaits == Awaits::Retry => self.attempt(index),
            Some(_) => self.attempt_timed_out(index),
        }
    }

    /// What a client does next: the operation, the number of its key if it was drawn, and the node
    /// to ask if that is not the one that answered last.
    fn next_operation(&mut self, index: usize) -> Option<(Op, Option<usize>, Option<NodeId>)> {
        let workload = &self.plan.scenario.workload;
        let nodes = self.slots.len();
        let client = &mut self.clients[index];
        match self.stage.phase() {
            Phase::Storm => match &mut client.script {
                Some(script) => script.pop_front().map(|next| (next.op, None, next.to)),
                None => {
                    let drawn = client.generator.draw(workload, client.number + 1);
                    let ordered = client.order.and_then(|order| order.to);
                    let to = ordered.or(drawn.roams.map(|word| 1 + word % nodes));
                    Some((drawn.op, Some(drawn.key), to))
                }
            },
            Phase::FinalWrites if !client.owes_write => None,
            Phase::FinalWrites => {
                let write = client.generator.closing_write(workload, client.number + 1);
                write.map(|op| (op, None, None))
            }
            _ => {
                let number = client.last_keys.pop_front()?;
                let key = match number.checked_sub(workload.keys) {
                    Some(client) => own_key(client + 1),
                    None => key_name(number, workload.key_bytes),
                };
                Some((look(workload, key), Some(number as usize), None))
            }
        }
    }

    fn begin_operation(&mut self, index: usize) {
        let deadline = self.now() + self.plan.scenario.workload.op_timeout;
        let Some((op, key, to)) = self.next_operation(index) else { return };
        let client = &mut self.clients[index];
        client.number += 1;
        let id = OpId { client: client.id, number: client.number };
        let cause =
            self.recorder.record(Event::NO_CAUSE, Kind::Invoke { id, op: Box::new(op.clone()) });
        client.operation = Some(Operation {
            op,
            key,
            id,
            to,
            deadline,
            attempt: 0,
            ambiguous: false,
            awaits: Awaits::Reply,
            session: None,
            cause,
        });
        self.attempt(index);
    }

    /// Sends the operation, or first the request for a session, to a node.
    pub(super) fn attempt(&mut self, index: usize) {
        let workload = &self.plan.scenario.workload;
        let read = workload.read;
        let client = &mut self.clients[index];
        let operation = client.operation.as_mut().expect("an operation is open");
        let to = operation.to.take().unwrap_or(client.prefer);
        operation.attempt += 1;
        let is_logged = !operation.op.is_read() || read == ReadMode::Log;
        let needs_session = workload.sessions && is_logged;
        let request = if needs_session && client.session.is_none() {
            operation.awaits = Awaits::Session;
            Request::OpenSession
        } else {
            if needs_session && operation.session.is_none() {
                client.seq += 1;
                let session = client.session.expect("a session is open");
                operation.session = Some(SessionSeq { session, seq: client.seq });
            }
            operation.awaits = Awaits::Reply;
            Request::Op { op: operation.op.clone(), read, session: operation.session }
        };
        let (id, attempt, cause) = (operation.id, operation.attempt, operation.cause);
        let wake = (self.queue.now() + workload.attempt_timeout).min(operation.deadline);
        let cause = self.record(cause, Kind::Attempt { id, to, attempt });
        let name = request_id(id.client, id.number, attempt);
        self.send_request(id.client, to, name, request, cause);
        self.sleep_until(index, wake);
    }

    /// Chooses the node to ask next: the hint, or the one after the last.
    pub(super) fn ask_next(&mut self, index: usize, hint: NodeId) {
        let nodes = self.slots.len();
        let prefer = &mut self.clients[index].prefer;
        let is_news = hint > 0 && hint <= nodes && hint != *prefer;
        *prefer = if is_news { hint } else { 1 + *prefer % nodes };
        // After the storm nothing is demanded of nodes that stay broken.
        for _ in 0..nodes {
            if !self.stage.counts_on(*prefer) {
                *prefer = 1 + *prefer % nodes;
            }
        }
    }
}
