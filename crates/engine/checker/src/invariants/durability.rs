//! Every acknowledged write is on the disks of a quorum at the end of the run (Raft §5.4, figure
//! 2).
//!
//! The run ends with a simulated power failure, after which each node's state is recovered from its
//! disk alone. For each acknowledged write, this check looks up the entry that was committed at the
//! write's index. A disk holds that entry if its log has the same term and digest at the index, or
//! if it has a snapshot with the expected digest that covers the index.
//!
//! A voter that has stored an entry may refuse to start, because a fault has corrupted its disk. It still
//! counts as holding the entry. This is safe because the corrupted node never votes again, so it cannot help
//! to elect a leader that lacks the entry. Once the membership has changed, any such voter counts, because
//! the change may have removed the voters that have intact copies.
//!
//! The disks can't show whether a write that was acknowledged without a log index is durable. If
//! there is such a write, clients also read every key after a power failure, so that
//! [`super::lost_writes`] and the linearizability check detect its loss.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{ClientId, Key, NodeId, NodeSet, Op, Output, RaftTerm};
use squall_trace::{DiskContents, Moment, Violation};

use crate::advice;
use crate::committed::{Committed, CommittedEntry};
use crate::configuration::voter_list;
use crate::roster::Roster;
use crate::state_digests::StateDigests;
use crate::violation_log::ViolationLog;

invariant! {
    /// acknowledged writes last until the end of the run, even through a power failure
    Durability needs Write, ReadBack {
        /// an acknowledged write is missing at the end of the run
        AckedWriteLost = "acked-write-lost" from [LOG, COMMIT, CONF_INDEX, SNAPSHOT_TAKEN],
        /// a write was acknowledged at an index that was never committed
        AckedNotCommitted = "acked-not-committed" from [APPLY],
        /// an acknowledged write is on a quorum only if unrecoverable disks are counted
        Unreadable = "unreadable" from [LOG, COMMIT, CONF_INDEX, SNAPSHOT_TAKEN],
        /// a row that every replica of a server had is missing after the final power failure
        RowLost = "row-lost" from [],
        /// a row that no replica of a server had is there after the final power failure
        RowReturned = "row-returned" from [],
    }
}

/// A change of a server's rows that only the final power failure can have caused.
#[derive(Clone, Copy, Debug)]
pub enum RowChange {
    /// A row has vanished.
    Lost,
    /// A row has appeared, so its deletion was presumably lost.
    Returned,
}

impl RowChange {
    /// Every kind of change.
    pub const ALL: [RowChange; 2] = [RowChange::Lost, RowChange::Returned];

    /// Returns the violation for the row `key`, and a number of `others` in the same table.
    #[must_use]
    pub fn violation(self, key: &str, others: usize) -> Violation {
        let mut message = match self {
            RowChange::Lost => format!(
                "every replica had {key} before the final power failure, and none has it afterward, \
                 although it stays if the nodes keep running"
            ),
            RowChange::Returned => format!(
                "no replica had {key} before the final power failure, and all have it afterward, \
                 although it doesn't appear if the nodes are only killed"
            ),
        };
        if others > 0 {
            message += &format!(" (and {others} more in that table)");
        }
        if let RowChange::Lost = self {
            message += advice::ROWS_DROPPED_AT_START;
        }
        Violation::new(self.kind(), message)
    }

    /// Returns whether `violation` is about this kind of change.
    #[must_use]
    pub fn is_reported_by(self, violation: &Violation) -> bool {
        violation.is(self.kind())
    }

    fn kind(self) -> Kind {
        match self {
            RowChange::Lost => Kind::RowLost,
            RowChange::Returned => Kind::RowReturned,
        }
    }
}

/// The maximum number of lost operations that a violation lists.
const MAX_LISTED_OPS: usize = 8;

/// The state of the `durability` check, which collects the contents of each disk after the final
/// power failure.
#[derive(Debug, Default)]
pub(crate) struct Durability {
    disks: BTreeMap<NodeId, (Moment, DiskContents)>,
    /// The nodes whose disk a fault has damaged, each with the last index that it had persisted.
    damaged: BTreeMap<NodeId, u64>,
    /// The sequence number at which the cluster converged after the fault phase, before the final
    /// writes. A write that was acknowledged before this point can't be at an index that was first
    /// committed after it.
    recovered_seq: Option<u64>,
    /// The clients whose latest operation is a write.
    writers: BTreeSet<ClientId>,
    /// Whether a write was acknowledged without a log index.
    pub(crate) has_unindexed_write: bool,
}

impl Durability {
    /// Records the start of a client operation.
    pub(crate) fn invoke(&mut self, id: OpId, op: &Op) {
        if op.is_read() {
            self.writers.remove(&id.client);
        } else {
            self.writers.insert(id.client);
        }
    }

    /// Records the outcome of a client operation.
    pub(crate) fn complete(&mut self, id: OpId, outcome: &Outcome) {
        if matches!(outcome, Outcome::Ok { index: 0, output, .. } if *output != Output::Swapped(false))
        {
            self.has_unindexed_write |= self.writers.contains(&id.client);
        }
    }

    /// Records the state recovered from a node's disk. If a fault has damaged that disk, `damaged_log` is the
    /// last index that the node had persisted.
    pub(crate) fn observe(
        &mut self,
        moment: Moment,
        node: NodeId,
        found: &DiskContents,
        damaged_log: Option<u64>,
    ) {
        self.damaged.extend(damaged_log.map(|last_index| (node, last_index)));
        self.disks.insert(node, (moment, found.clone()));
    }

    /// Records the sequence number of the event at which the cluster converged after the fault
    /// phase.
    pub(crate) fn cluster_recovered(&mut self, seq: u64) {
        self.recovered_seq = Some(seq);
    }
}

/// The final state of a run, against which the acknowledged writes are checked.
pub(crate) struct FinalState<'a> {
    pub(crate) durability: &'a Durability,
    pub(crate) roster: &'a Roster,
    pub(crate) committed: &'a Committed,
    pub(crate) states: &'a StateDigests,
}

impl FinalState<'_> {
    /// Checks that every acknowledged write in `history` is durable.
    ///
    /// The check is skipped if no disk was read, no node ever reported a commit or a state digest,
    /// or the final voters are unknown.
    pub(crate) fn check(&self, history: &History, violations: &mut ViolationLog) {
        if !self.can_check() {
            return;
        }

        let mut lost: BTreeMap<(Kind, &Key), (Vec<&Operation>, String)> = BTreeMap::new();
        for operation in &history.operations {
            let Some(index) = acknowledged_at(operation) else { continue };
            let found = if self.committed_too_late(operation.returned_seq, index) {
                Some((Kind::AckedNotCommitted, never_committed(index)))
            } else {
                self.check_index(index)
            };
            let Some((kind, message)) = found else { continue };
            let entry =
                lost.entry((kind, operation.op.key())).or_insert_with(|| (Vec::new(), message));
            entry.0.push(operation);
        }

        // All of these violations end with the disks' contents, so order them by their first write.
        let mut lost = Vec::from_iter(lost);
        lost.sort_by_key(|((kind, _), (operations, _))| (*kind, operations[0].invoked_seq));
        for ((kind, _), (operations, message)) in lost {
            if violations.is_enabled(kind) {
                let mut violation = self.violation(kind, &operations, &message);
                let disk = self.disk_at_fault(kind, operations[0]);
                violation.happened = disk.or(violation.happened);
                violations.add(violation);
            }
        }
    }

    fn can_check(&self) -> bool {
        !self.durability.disks.is_empty()
            && self.roster.quorums().uncertain.is_empty()
            && (self.committed.last_index() > 0 || !self.states.is_empty())
    }

    /// Returns `true` if the entry at `index` was committed too late to belong to an operation that
    /// returned at the event `returned_seq`. That is the case if the operation returned before the
    /// cluster converged, and the entry was first committed afterward.
    fn committed_too_late(&self, returned_seq: u64, index: u64) -> bool {
        let FinalState { durability, committed, states, .. } = *self;
        let Some(recovered_seq) = durability.recovered_seq else { return false };
        let known = [committed.at(index).map(|entry| entry.seq), states.reported_at(index)];
        let known = known.into_iter().flatten().min();
        returned_seq < recovered_seq && known.is_some_and(|known| known > recovered_seq)
    }

    /// Returns the kind and description of the violation if the entry at `index` is not durable.
    fn check_index(&self, index: u64) -> Option<(Kind, String)> {
        let FinalState { durability, roster, committed, states } = *self;
        let Durability { disks, damaged, .. } = durability;
        let Some(entry) = committed.at(index) else {
            let unknown = index > committed.last_index() && states.reported_at(index).is_none();
            return unknown.then(|| (Kind::AckedNotCommitted, never_committed(index)));
        };

        let configuration = roster.configuration();
        let is_durable_on = |holders| {
            configuration.is_durable_on(holders)
                || roster.allows_half_quorums() && configuration.meets_every_quorum(holders)
        };

        let voters = configuration.all_voters();
        let holders: NodeSet = voters.iter().filter(|&node| self.holds(node, entry)).collect();
        if is_durable_on(holders) {
            return None;
        }

        // The module documentation explains why a corrupted voter may count as a holder.
        let refused: NodeSet = voters.iter().filter(|&node| self.failed_recovery(node)).collect();
        let corrupted = refused.iter().filter(|node| {
            damaged.get(node).is_some_and(|last| *last >= index || !configuration.is_initial())
        });
        if is_durable_on(holders.union(corrupted.collect())) {
            return None;
        }

        let place = format!("index {index} (term {})", RaftTerm(entry.term));
        if is_durable_on(holders.union(refused)) {
            let message = format!(
                "{place}, but at the end it can be recovered on {}; recovery fails on {} \
                 ({configuration})",
                voter_list(holders),
                voter_list(refused)
            );
            return Some((Kind::Unreadable, message));
        }

        // Such a snapshot looks like a copy of the entry in a timeline, so say why it doesn't count.
        let has_wrong_snapshot = |node: &NodeId| {
            disks.get(node).is_some_and(|(_, found)| {
                found.snapshot_index >= index && !is_in_snapshot(found, index, states)
            })
        };
        let wrong: NodeSet = voters.iter().filter(has_wrong_snapshot).collect();

        let mut message =
            format!("{place}, but at the end it is durable on {}", voter_list(holders));
        if !wrong.is_empty() {
            message += &format!("; the snapshot has the wrong state on {}", voter_list(wrong));
        }
        Some((Kind::AckedWriteLost, format!("{message} ({configuration})")))
    }

    /// Returns the reading of the first voter's disk that shows the violation of `kind` for `write`.
    fn disk_at_fault(&self, kind: Kind, write: &Operation) -> Option<Moment> {
        let disks = &self.durability.disks;
        let entry = self.committed.at(acknowledged_at(write)?)?;
        let node = self.roster.configuration().all_voters().iter().find(|&node| match kind {
            Kind::Unreadable => self.failed_recovery(node),
            Kind::AckedWriteLost => disks.contains_key(&node) && !self.holds(node, entry),
            Kind::AckedNotCommitted | Kind::RowLost | Kind::RowReturned => false,
        })?;
        disks.get(&node).map(|(moment, _)| *moment)
    }

    fn failed_recovery(&self, node: NodeId) -> bool {
        self.durability.disks.get(&node).is_some_and(|(_, found)| found.refused.is_some())
    }

    fn holds(&self, node: NodeId, entry: CommittedEntry) -> bool {
        let Some((_, found)) = self.durability.disks.get(&node) else { return false };
        if found.refused.is_some() {
            return false;
        }

        let place = entry.index.checked_sub(found.first_index);
        let held = place
            .and_then(|place| usize::try_from(place).ok())
            .and_then(|place| found.entries.get(place));
        match held {
            Some(held) => *held == (entry.term, entry.digest),
            None => is_in_snapshot(found, entry.index, self.states),
        }
    }

    /// Builds a violation whose evidence is the first of `operations` and the contents of every
    /// disk.
    fn violation(&self, kind: Kind, operations: &[&Operation], message: &str) -> Violation {
        let first = operations[0];
        let more = match operations.len() {
            1 => String::new(),
            many => format!("; other writes affected: {}", many - 1),
        };
        let name = first.op.name();
        let message = format!("op {} ({name}) was acknowledged at {message}{more}", first.id);

        let disks = self.durability.disks.iter();
        let disks: Vec<_> = disks.map(|(node, (read, _))| (*node, read.seq)).collect();
        let found = Violation::new(kind, message).with_operations(&[first]).with_events(&disks);
        let ops = operations.iter().take(MAX_LISTED_OPS).map(|operation| operation.id);
        Violation { ops: ops.collect(), ..found }
    }
}

/// Returns `true` if the disk has a snapshot that covers `index` and whose digest is consistent
/// with the state digests that nodes reported.
fn is_in_snapshot(found: &DiskContents, index: u64, states: &StateDigests) -> bool {
    let digests = states.digest_at(found.snapshot_index).zip(found.snapshot_digest);
    found.snapshot_index >= index && digests.is_none_or(|(expected, found)| expected == found)
}

fn never_committed(index: u64) -> String {
    format!("index {index}, but no node had committed that index")
}

/// Returns the log index at which a write was acknowledged, or `None` for reads, unsuccessful
/// operations and compare-and-swaps that didn't swap.
fn acknowledged_at(operation: &Operation) -> Option<u64> {
    match &operation.outcome {
        Outcome::Ok { output: Output::Value(_) | Output::Swapped(false), .. } => None,
        Outcome::Ok { index, .. } if *index > 0 => Some(*index),
        _ => None,
    }
}
