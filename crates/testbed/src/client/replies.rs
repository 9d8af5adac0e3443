//! What a client makes of a reply, of a refusal, and of no reply.

use history::Outcome;
use system::{NodeId, Refusal, Reply, RequestId, Response, System};
use trace::Kind;

use super::{Awaits, BACKOFF, Operation};
use crate::world::World;
use crate::world::send::parts;

impl<S: System> World<'_, S> {
    /// A reply reaches its client.
    pub(crate) fn take_reply(&mut self, id: RequestId, from: NodeId, reply: Reply, cause: u64) {
        let (client, number, attempt) = parts(id);
        if client == 0 {
            return self.take_admin_reply(number, reply, cause);
        }
        let index = client as usize - 1;
        let client = &mut self.clients[index];
        let Some(operation) = &mut client.operation else { return };
        if operation.id.number != number {
            return;
        }
        let is_latest = operation.attempt == attempt && operation.awaits != Awaits::Retry;
        match reply {
            Reply::Ok { response: Response::Session(session), .. } => {
                if operation.awaits == Awaits::Session {
                    client.session = Some(session);
                    client.seq = 0;
                    self.attempt(index);
                }
            }
            Reply::Ok { response: Response::Output(output), index: at, path } => {
                if let Some(key) = operation.key {
                    client.generator.saw(key, &operation.op, &output);
                }
                client.prefer = from;
                self.end_operation(index, from, Outcome::Ok { output, path, index: at }, cause);
            }
            Reply::Ok { response: Response::Changed, .. } => {}
            Reply::Failed(refusal) if is_latest => self.refused(index, from, refusal, cause),
            Reply::Failed(_) => {}
            Reply::Unknown(_) if is_latest => self.attempt_timed_out(index),
            Reply::Unknown(_) => operation.ambiguous |= operation.awaits != Awaits::Session,
        }
    }

    /// An attempt had no reply in time, or one that leaves its outcome open.
    pub(super) fn attempt_timed_out(&mut self, index: usize) {
        let operation = self.clients[index].operation();
        if operation.awaits == Awaits::Reply {
            operation.ambiguous = true;
            if !operation.op.is_read() && operation.session.is_none() {
                return self.give_up(index, "timeout");
            }
        }
        self.ask_next(index, 0);
        self.attempt(index);
    }

    fn refused(&mut self, index: usize, from: NodeId, refusal: Refusal, cause: u64) {
        let client = &mut self.clients[index];
        let operation = client.operation.as_mut().expect("an operation is open");
        let is_read = operation.op.is_read();
        let is_safe = is_read || operation.session.is_some() || !operation.ambiguous;
        match refusal {
            Refusal::NotLeader { hint } => self.ask_next(index, hint),
            // A read may always be asked again.
            Refusal::SessionExpired if !operation.ambiguous || is_read => {
                client.session = None;
                operation.session = None;
            }
            Refusal::SessionExpired | Refusal::Superseded => {
                return self.give_up(index, refusal.name());
            }
            Refusal::TooLarge | Refusal::Unsupported => {
                let outcome = Outcome::Failed(refusal.name().into());
                return self.end_operation(index, from, outcome, cause);
            }
            _ => self.ask_next(index, 0),
        }
        if !is_safe {
            return self.give_up(index, refusal.name());
        }
        let at = self.now() + BACKOFF;
        let operation = self.clients[index].operation();
        operation.awaits = Awaits::Retry;
        operation.cause = cause;
        let at = at.min(operation.deadline);
        self.sleep_until(index, at);
    }

    /// Ends the operation without a reply.
    pub(super) fn give_up(&mut self, index: usize, why: &'static str) {
        let operation = self.clients[index].operation();
        let is_pending = operation.awaits == Awaits::Reply && operation.attempt > 0;
        let outcome = match !operation.op.is_read() && (operation.ambiguous || is_pending) {
            true => Outcome::Unknown(why.into()),
            false => Outcome::Failed(why.into()),
        };
        let cause = operation.cause;
        self.ask_next(index, 0);
        self.end_operation(index, 0, outcome, cause);
    }

    fn end_operation(&mut self, index: usize, from: NodeId, outcome: Outcome, cause: u64) {
        let client = &mut self.clients[index];
        let Operation { id, key, .. } = client.operation.take().expect("an operation is open");
        if matches!(outcome, Outcome::Unknown(_)) {
            client.session = None;
        }
        client.observe_end(self.stage.phase(), (id, key), &outcome);
        self.record(cause, Kind::Return { id, outcome: Box::new(outcome), node: from });
        self.rest(index);
    }
}
