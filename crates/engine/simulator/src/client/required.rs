//! The operations that the probe and the final checks require of a client, and their failures.

use std::fmt;

use squall_checker::liveness::{Liveness, is_permanent_refusal};
use squall_history::{ClientName, OpId, Outcome};
use squall_scenario::{Scenario, Workload};
use squall_system::{Nanos, NodeId, Op, ReadPath, Refusal};
use squall_trace::Violation;
use squall_trace::text::format_bytes;

use super::{Client, Replies, StaleReads};
use crate::workload::{has_long_key, large_size, read_of};
use crate::world::World;

/// An endless series of writes, which keeps the cluster busy.
#[derive(Clone, Copy)]
pub(super) struct SteadyWrites {
    pub(super) pause: Nanos,
    has_succeeded: bool,
}

/// A required operation that failed.
pub(super) struct Failure {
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
    pub(super) is_stale: bool,
}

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

impl Client {
    pub(super) fn has_required_ops(&self) -> bool {
        self.needs_write || !self.pending_reads.is_empty() || !self.last_writes.is_empty()
    }

    /// Returns the next required operation.
    pub(super) fn next_required_op(&mut self, workload: &Workload) -> Option<Op> {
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

    /// Returns `true` if a required operation has succeeded.
    pub(super) fn is_done(&self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Ok { path: ReadPath::Stale, .. } => {
                self.instructions.is_some_and(|rules| rules.stale_reads == StaleReads::Accepted)
            }
            Outcome::Ok { .. } => true,
            Outcome::Failed(_) | Outcome::Unknown(_) => false,
        }
    }

    /// Records that the required operation `id` has ended with an `outcome` that doesn't fulfill it.
    pub(super) fn reject_outcome(
        &mut self,
        world: &World<'_>,
        id: OpId,
        op: Op,
        mut replies: Replies,
        outcome: &Outcome,
    ) {
        let contradiction = describe_contradiction(world, &op, outcome);
        if contradiction.is_some() {
            // Another node may accept the operation.
            self.choose_next_node(world, 0);
        }

        // The failure inherits the replies to the previous one, if that had the same kind and key.
        if let Some(earlier) = self.last_failure.take()
            && earlier.op.kind() == op.kind()
            && earlier.op.key() == op.key()
        {
            replies = earlier.replies.into_iter().chain(replies).collect();
        }

        let has_long_key = has_long_key(&world.scenario().workload, &op);
        let large_size = large_size(&world.scenario().workload, &op);
        let is_stale = matches!(outcome, Outcome::Ok { .. });
        self.last_failure =
            Some(Failure { id, op, has_long_key, large_size, replies, contradiction, is_stale });
    }

    /// Removes the requirement that `op` has met, which counts as progress.
    pub(super) fn complete_required(&mut self, world: &mut World<'_>, op: &Op) {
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
    pub(super) fn end_replica_op(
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
        let result = ReplicaResult { request, id, is_served, is_redirected, is_stale };
        self.replica_results.push(result);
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

        let mut message = format!("client {} could not complete {problem}", ClientName(self.id));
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
