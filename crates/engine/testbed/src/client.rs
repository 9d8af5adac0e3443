//! Clients: each has one operation open at a time, and retries it where that is safe.
//!
//! * An attempt that gets no reply in time leaves the operation *ambiguous*: it may have happened. It
//!   is tried again at another node only if a session makes that safe, or if it is a read. An
//!   operation that ends ambiguous has the outcome `unknown`, never `fail`.
//! * After an unknown outcome a client opens a new session, as a restarted process would: the old
//!   request may still take effect, and the new session must not answer for it.

mod end;
mod order;
mod replies;
mod turns;

use std::collections::VecDeque;

use squall_history::{OpId, Word};
use squall_scenario::{ScriptedOp, Workload};
use squall_sim::Chance;
use squall_system::{ClientId, Nanos, NodeId, Op, SessionSeq};

use crate::workload::Generator;
pub(crate) use order::{Order, mean};

/// Before a refused attempt is repeated.
const BACKOFF: Nanos = 10_000_000;

pub(crate) struct Client {
    id: ClientId,
    generator: Generator,
    /// What is left of its script; `None` if operations are drawn.
    script: Option<VecDeque<ScriptedOp>>,
    /// Operations begun.
    number: u64,
    session: Option<u64>,
    /// Requests of the session so far.
    seq: u64,
    /// The node to ask next.
    prefer: NodeId,
    operation: Option<Operation>,
    /// What a fault has it do.
    order: Option<Order>,
    wake_at: Nanos,
    scheduled: Option<Nanos>,
    /// When the next operation of an open workload was due.
    pace_at: Nanos,
    /// Whether it has still to complete a write after all was healed.
    owes_write: bool,
    /// The last of those that it did not complete, and why.
    write_failed: Option<(OpId, Word)>,
    /// Keys still to be read at the end.
    last_keys: VecDeque<Op>,
    /// A read at the end that did not succeed.
    read_failed: Option<OpId>,
    /// Whether one has failed and is tried again.
    reads_again: bool,
}

/// An operation under way.
struct Operation {
    op: Op,
    /// The number of its key, if it was drawn.
    key: Option<usize>,
    id: OpId,
    to: Option<NodeId>,
    deadline: Nanos,
    attempt: u32,
    /// How often it was sent to another node after the cluster had settled.
    hints: u32,
    /// Whether an earlier attempt may have happened.
    ambiguous: bool,
    awaits: Awaits,
    session: Option<SessionSeq>,
    cause: u64,
}

/// What an operation waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaits {
    /// The reply that opens a session.
    Session,
    /// The reply.
    Reply,
    /// The time of the next attempt.
    Retry,
}

impl Client {
    pub(crate) fn new(id: ClientId, workload: &Workload, chance: &Chance) -> Self {
        let own = || workload.script.iter().filter(|op| op.client == id).cloned().collect();
        Client {
            id,
            generator: Generator::new(workload, id, chance),
            script: (!workload.script.is_empty()).then(own),
            number: 0,
            session: None,
            seq: 0,
            prefer: 1,
            operation: None,
            order: None,
            wake_at: 0,
            scheduled: None,
            pace_at: 0,
            owes_write: false,
            write_failed: None,
            last_keys: VecDeque::new(),
            read_failed: None,
            reads_again: false,
        }
    }

    /// Draws from another chance from now on.
    pub(crate) fn reseed(&mut self, chance: &Chance) {
        self.generator.reseed(chance);
    }

    /// The operation that is open, if one is.
    pub(crate) fn waits_for(&self) -> Option<OpId> {
        self.operation.as_ref().map(|operation| operation.id)
    }

    /// Whether no operation is open.
    fn is_idle(&self) -> bool {
        self.operation.is_none()
    }

    /// The operation that is open.
    fn operation(&mut self) -> &mut Operation {
        self.operation.as_mut().expect("an operation is open")
    }
}
