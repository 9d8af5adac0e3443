use squall_history::Outcome;
use squall_system::{NodeId, Refusal, Reply, RequestId, Response};
use squall_trace::EventKind;

use super::{BACKOFF, Client, Operation, WaitingFor};
use crate::phase::Phase;
use crate::world::{World, split_request_id};

/// The number of redirects that an operation follows in a settled cluster before it falls back to
/// round-robin. Removed nodes that don't know of their removal can otherwise redirect a client in a
/// cycle.
const MAX_REDIRECTS: u32 = 3;

impl Client {
    /// Handles a reply from a node. Replies to earlier operations are ignored.
    pub(crate) fn handle_reply<M>(
        &mut self,
        world: &mut World<'_, M>,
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
            Reply::Ok { response: Response::Output(output), index: at, path } => {
                if let Some(key) = operation.key {
                    self.generator.observe(key, &operation.op, &output);
                }
                self.preferred_node = from;
                self.end_operation(world, from, Outcome::Ok { output, path, index: at }, cause);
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
    pub(super) fn attempt_timed_out<M>(&mut self, world: &mut World<'_, M>) {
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

    fn handle_refusal<M>(
        &mut self,
        world: &mut World<'_, M>,
        from: NodeId,
        refusal: Refusal,
        cause: u64,
    ) {
        let operation = self.operation.as_mut().expect("an operation is in flight");
        let is_read = operation.op.is_read();
        let is_safe = is_read || operation.session.is_some() || !operation.ambiguous;
        match refusal {
            Refusal::NotLeader { hint } => {
                let has_settled = !matches!(world.phases().phase(), Phase::Faults | Phase::Settle);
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
                let outcome = Outcome::Failed(refusal.name().into());
                return self.end_operation(world, from, outcome, cause);
            }
            _ => self.choose_next_node(world, 0),
        }
        if !is_safe {
            return self.give_up(world, refusal.name());
        }
        let at = world.now() + BACKOFF;
        let operation = self.operation();
        operation.waiting_for = WaitingFor::Retry;
        operation.cause = cause;
        let at = at.min(operation.deadline);
        self.sleep_until(world, at);
    }

    /// Abandons the operation. The outcome is unknown for a write that may have been applied, and a
    /// failure otherwise.
    pub(super) fn give_up<M>(&mut self, world: &mut World<'_, M>, reason: &'static str) {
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

    fn end_operation<M>(
        &mut self,
        world: &mut World<'_, M>,
        from: NodeId,
        outcome: Outcome,
        cause: u64,
    ) {
        let Operation { id, op, .. } = self.operation.take().expect("an operation is in flight");
        if matches!(outcome, Outcome::Unknown(_)) {
            self.session = None;
        }
        self.observe_end(world.phases().phase(), (id, op), &outcome);
        world.record(cause, EventKind::Return { id, outcome: Box::new(outcome), node: from });
        self.schedule_next_op(world);
    }
}
