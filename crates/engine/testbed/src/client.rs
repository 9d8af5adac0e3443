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

mod end;
mod order;
mod replies;
mod turns;

use std::collections::VecDeque;

use squall_history::{CowStr, OpId};
use squall_scenario::{ScriptedOp, Workload};
use squall_sim::KeyedRng;
use squall_system::{ClientId, Nanos, NodeId, Op, SessionSeq};

use crate::workload::WorkloadGenerator;
pub(crate) use order::{LoadOverride, mean_interval};

/// The delay before retrying a rejected attempt.
const BACKOFF: Nanos = 10_000_000;

pub(crate) struct Client {
    id: ClientId,
    generator: WorkloadGenerator,
    /// The remaining scripted operations, or `None` if operations are generated randomly.
    script: Option<VecDeque<ScriptedOp>>,
    /// The number of operations started so far.
    number: u64,
    session: Option<u64>,
    /// The sequence number of the latest request in the current session.
    seq: u64,
    /// The node that receives the next attempt.
    preferred_node: NodeId,
    operation: Option<Operation>,
    /// The override from the active `load` fault, if any.
    load_override: Option<LoadOverride>,
    wake_at: Nanos,
    scheduled: Option<Nanos>,
    /// The scheduled start of the latest operation in an open-loop workload.
    pace_at: Nanos,
    /// Whether the client still has to complete its final write.
    needs_final_write: bool,
    /// The most recent unsuccessful final write, and the reason.
    write_failed: Option<(OpId, CowStr)>,
    /// The keys that the client still has to read in the current phase.
    pending_reads: VecDeque<Op>,
    /// The final read that failed after the client had used up its retry.
    read_failed: Option<OpId>,
    /// Whether the client has used its one retry of a final read.
    has_retried_read: bool,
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
    /// The number of leader redirects received after the cluster settled.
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
    /// The reply to the operation itself.
    Reply,
    /// The end of the backoff before the next attempt.
    Retry,
}

impl Client {
    pub(crate) fn new(id: ClientId, workload: &Workload, rng: &KeyedRng) -> Self {
        let own = || workload.script.iter().filter(|op| op.client == id).cloned().collect();
        Client {
            id,
            generator: WorkloadGenerator::new(workload, id, rng),
            script: (!workload.script.is_empty()).then(own),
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
        }
    }

    /// Switches the workload generator to another RNG.
    pub(crate) fn reseed(&mut self, rng: &KeyedRng) {
        self.generator.reseed(rng);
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
}
