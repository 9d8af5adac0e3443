//! The attempts at one operation: their targets, their timeouts, and when a retry is safe.

use squall_history::Outcome;
use squall_history::client::workload_number;
use squall_scenario::Workload;
use squall_system::{
    Nanos, NodeId, NodeSet, Output, ReadMode, ReadPath, Refusal, Reply, Request, RequestId,
    Response, SessionSeq,
};
use squall_trace::EventKind;

use super::{Client, Instructions, Operation, StaleReads, WaitingFor, exempt_stale_reads};
use crate::plan::contract::OPERATION;
use crate::recorder::missed::MissReason;
use crate::world::phase::Phase;
use crate::world::{World, request_id, split_request_id};

/// Under ideal conditions, the time without progress is divided among the nodes to get the timeout
/// of an attempt. This is the least number of shares.
const MIN_TURNS: u64 = 8;

impl Client {
    /// Sends the current operation to a node. If the operation needs a session and none is open,
    /// sends a request to open a session instead.
    pub(super) fn attempt(&mut self, world: &mut World<'_>) {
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
        let wake = operation.deadline.min(world.now() + self.timeouts(world).attempt);

        let cause = world.record(cause, EventKind::Attempt { id, to, attempt });
        let request_id = request_id(id.client, id.number, attempt);
        world.send_request(id.client, to, request_id, request, cause);
        self.sleep_until(world, wake);
    }

    /// Chooses the node for the next attempt. Follows the leader hint if it is usable, and
    /// otherwise moves on to the next node in round-robin order.
    pub(super) fn choose_next_node(&mut self, world: &World<'_>, hint: NodeId) {
        let nodes = world.serving;
        let current = self.preferred_node;
        let is_usable =
            nodes.contains(hint) && hint != current && world.phases.ideal_timeout.is_none();
        self.preferred_node = if is_usable { hint } else { node_after(nodes, current) };

        for _ in 0..nodes.len() {
            if !self.avoids(world, self.preferred_node) {
                break;
            }
            self.preferred_node = node_after(nodes, self.preferred_node);
        }
    }

    /// Returns whether the client skips `node`, because healing has left it out.
    pub(super) fn avoids(&self, world: &World<'_>, node: NodeId) -> bool {
        let needs_healed = match self.instructions {
            Some(rules) => !rules.tries_unhealed_nodes,
            None => world.phases.phase().has_reached(Phase::Recovery),
        };
        needs_healed && !world.phases.healed.contains(node)
    }

    /// Returns the client's timeouts. A workload's client always uses the scenario's, because
    /// they limit how long a call can wait.
    pub(super) fn timeouts(&self, world: &World<'_>) -> Timeouts {
        match world.phases.ideal_timeout {
            Some(least) if workload_number(self.id).is_none() => Timeouts::ideal(world, least),
            _ => Timeouts::of_scenario(world),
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
            Reply::Unknown(reason) if is_latest => self.handle_unknown_outcome(world, reason),
            Reply::Unknown(_) => {
                operation.ambiguous |= operation.waiting_for != WaitingFor::Session
            }
        }
    }

    /// Handles an attempt that timed out or whose reply reported an unknown outcome. If that ends the
    /// operation, the history records the `reason`.
    pub(super) fn handle_unknown_outcome(&mut self, world: &mut World<'_>, reason: &'static str) {
        let operation = self.operation();
        if operation.replica.is_some() {
            return self.give_up(world, reason);
        }

        // The attempt may still take effect, so only a session makes it safe to repeat a write.
        if operation.waiting_for == WaitingFor::Reply {
            operation.ambiguous = true;
            if !operation.op.is_read() && operation.session.is_none() {
                return self.give_up(world, reason);
            }
        }

        self.choose_next_node(world, 0);
        self.attempt(world);
    }

    /// Handles the refusal of the attempt in flight, by scheduling a retry or ending the operation.
    pub(super) fn handle_refusal(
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
            // A workload must learn that its only attempt was refused, and is no longer pending.
            if self.operation().id.is_from_workload() {
                self.operation().waiting_for = WaitingFor::Retry;
            }
            return self.give_up(world, refusal.name());
        }

        // A generated write that was definitely refused fails, unless the workload retries those.
        let at = world.now() + self.timeouts(world).backoff;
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
    pub(super) fn operation_timed_out(&mut self, world: &mut World<'_>) {
        let due = self.preferred_node;
        self.give_up(world, "timeout");
        if world.phases.ideal_timeout.is_some() && world.phases.healed.contains(due) {
            self.preferred_node = due;
        }
    }

    /// Stops retrying the current operation. Its outcome is recorded as unknown if it is a write
    /// that may have been applied, and as failed otherwise.
    pub(super) fn give_up(&mut self, world: &mut World<'_>, reason: &'static str) {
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
pub(super) fn pick_node(nodes: NodeSet, position: u64) -> NodeId {
    let position = position % nodes.len() as u64;
    nodes.iter().nth(position as usize).expect("the position is in range")
}

/// Returns the node that follows `current` in `nodes`, which wraps around.
fn node_after(nodes: NodeSet, current: NodeId) -> NodeId {
    nodes.iter().find(|node| *node > current).unwrap_or(pick_node(nodes, 0))
}

/// The timeouts of a client, in nanoseconds.
pub(super) struct Timeouts {
    pub(super) attempt: Nanos,
    pub(super) operation: Nanos,
    pub(super) backoff: Nanos,
}

impl Timeouts {
    fn of_scenario(world: &World<'_>) -> Self {
        let Workload { attempt_timeout, op_timeout, .. } = world.scenario().workload;
        Timeouts { attempt: attempt_timeout, operation: op_timeout, backoff: world.backoff() }
    }

    /// Returns the timeouts under ideal conditions, which start at `least` and grow with the time since
    /// the last progress. They leave enough time to try every node repeatedly, and eventually outlast a
    /// slow leader.
    fn ideal(world: &World<'_>, least: Nanos) -> Self {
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
