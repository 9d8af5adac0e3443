//! Reconstruction of the cluster state from events.
//!
//! Feeding a prefix of a run's events to a [`StateTable`] yields the state of every node at that
//! point. Traces also store this state in a [checkpoint](crate::checkpoint) every
//! [`crate::CHECKPOINT_INTERVAL`] events, so that a reader doesn't have to start at the beginning.

use std::collections::BTreeMap;

use squall_history::CowStr;
use squall_system::{DiskError, Nanos, NodeId, NodeSet, RaftEvent, Role};

use crate::codec::{
    Flag, IfTrue, LogTerms, MaybeName, MaybePeer, Name, NonEmptyNodes, NonEmptyText, NonZero,
    Number, Term, fields,
};
use crate::event::{Event, EventKind, FaultId};
use crate::fault::{self, FaultDetail};
use crate::text;

fields! {
    /// The state of one node, reconstructed from its events.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    NodeState {
        /// Whether the node is running.
        up: bool = Flag,
        /// The number of times that the node has restarted.
        incarnation: u64 = Number("inc"),
        /// The reason the node is down, such as `crashed (f2)`, `halted: corrupt` or `panicked`.
        down: String = NonEmptyText,
        /// The node's Raft role.
        role: Role = Name,
        /// The node's current term.
        term: u64 = Term,
        /// The leader that the node knows of. If it knows of none, the field is absent from the
        /// trace and 0 in Rust.
        leader: NodeId = MaybePeer("lead"),
        /// The candidate that the node most recently voted for. If it has not voted, the field is
        /// absent from the trace and 0 in Rust.
        vote: NodeId = MaybePeer,
        /// The term in which the node cast its most recent vote.
        vote_term: u64 = NonZero,
        /// The node's commit index.
        commit: u64 = Number,
        /// The index of the last entry applied to the state machine.
        applied: u64 = Number,
        /// The index of the first log entry.
        first_index: u64 = Number("first"),
        /// The index of the last log entry.
        last_index: u64 = Number("last"),
        /// The terms in the log, run-length encoded as (first index, term) pairs. The first pair
        /// may describe the entry just before the start of the log.
        terms: Vec<(u64, u64)> = LogTerms,
        /// The index of the last durable log entry.
        synced: u64 = Number,
        /// The last index included in the node's snapshot, or 0 if it has none.
        snapshot_index: u64 = NonZero("snap"),
        /// The voters in the node's current configuration.
        voters: NodeSet = NonEmptyNodes,
        /// The outgoing voters. Empty unless the configuration is joint.
        outgoing: NodeSet = NonEmptyNodes,
        /// The learners in the node's current configuration.
        learners: NodeSet = NonEmptyNodes,
        /// The error from the most recent disk operation, if that operation failed.
        disk_error: Option<DiskError> = MaybeName("err"),
        /// Whether the node is replaying its log from disk.
        recovering: bool = IfTrue,
    }
}

/// The state of every node and the set of active faults, at one point in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateTable {
    nodes: BTreeMap<NodeId, NodeState>,
    faults: BTreeMap<FaultId, (CowStr, FaultDetail)>,
}

impl StateTable {
    /// Creates an empty table, which represents the state before the first event.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Updates the table with the next event of the run.
    pub fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::Start { node, incarnation } => {
                // A restart discards all volatile state. Recovery reports the durable state again.
                let state =
                    NodeState { up: true, incarnation: *incarnation, ..NodeState::default() };
                self.nodes.insert(*node, state);
            }
            EventKind::Crash { node, fault, .. } => {
                let by = if *fault == 0 { String::new() } else { format!(" (f{fault})") };
                self.mark_down(*node, format!("crashed{by}"));
            }
            EventKind::Halt { node, reason, .. } => {
                self.mark_down(*node, format!("halted: {}", reason.name()));
            }
            EventKind::Panic { node, .. } => self.mark_down(*node, "panicked".into()),
            EventKind::Note { node, note } => {
                self.nodes.entry(*node).or_default().apply_raft_event(note)
            }
            EventKind::Disk { node, error, .. } => {
                self.nodes.entry(*node).or_default().disk_error = *error;
            }
            EventKind::FaultStart { fault, name, detail } => {
                self.faults.insert(*fault, (name.clone(), (**detail).clone()));
            }
            EventKind::FaultEnd { fault, .. } => {
                self.faults.remove(fault);
            }
            _ => {}
        }
    }

    fn mark_down(&mut self, node: NodeId, why: String) {
        let state = self.nodes.entry(node).or_default();
        state.up = false;
        state.down = why;
        state.role = Role::Follower;
        state.leader = 0;
    }

    /// Returns the state of `node`, or `None` if it has never started.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<&NodeState> {
        self.nodes.get(&node)
    }

    /// Returns the state of every node that has started, in order of node ID.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &NodeState)> {
        self.nodes.iter().map(|(id, state)| (*id, state))
    }

    /// Returns the ID, kind and details of each active fault.
    pub fn faults(&self) -> impl Iterator<Item = (FaultId, &CowStr, &FaultDetail)> {
        self.faults.iter().map(|(id, (name, detail))| (*id, name, detail))
    }

    /// Returns the groups of nodes that the current network partition separates. If several
    /// partitions are active, the one with the highest fault ID is used. The result is empty if
    /// there is no partition, or if it cuts individual links instead.
    fn partition_groups(&self) -> &[NodeSet] {
        let partition = self.faults.values().rev().find(|(name, _)| name == fault::PARTITION);
        partition.map_or(&[], |(_, detail)| &detail.groups)
    }

    /// Formats the table as text: the time `at`, then one row per node, then the active faults.
    #[must_use]
    pub fn render(&self, at: Nanos) -> String {
        let groups = self.partition_groups();
        let mut rows = vec![
            ["node", "role", "term", "commit", "applied", "last entry", "disk", "restarts", "side"]
                .map(String::from),
        ];
        for (id, state) in &self.nodes {
            let group = groups.iter().position(|group| group.contains(*id)).unwrap_or(26);
            let letter = u8::try_from(group).ok().filter(|group| *group < 26);
            let letter = letter.map_or("-".into(), |group| char::from(b'A' + group).to_string());
            rows.push(state.row(*id, letter));
        }
        let faults = self
            .faults
            .iter()
            .map(|(id, (name, detail))| text::active_fault(*id, name, detail) + "\n");
        let head = format!("at {}\n", text::format_exact_time(at));
        head + &format_columns(&rows) + &faults.collect::<String>()
    }
}

impl NodeState {
    /// Returns the index and term of the last log entry.
    #[must_use]
    pub fn last_entry(&self) -> (u64, u64) {
        (self.last_index, self.terms.last().map_or(0, |(_, term)| *term))
    }

    fn apply_raft_event(&mut self, note: &RaftEvent) {
        self.recovering &= matches!(note, RaftEvent::Append { .. } | RaftEvent::Conf { .. });
        match *note {
            RaftEvent::Recovered {
                term,
                vote,
                commit,
                first_index,
                base_term,
                snapshot_index,
                ..
            } => {
                (self.term, self.vote, self.vote_term) = (term, vote, term);
                (self.commit, self.applied) = (commit, snapshot_index);
                self.snapshot_index = snapshot_index;
                self.reset_log(first_index, base_term);
                self.synced = self.last_index;
                self.recovering = true;
            }
            RaftEvent::Role { role, term, leader } => {
                (self.role, self.term, self.leader) = (role, term, leader);
            }
            RaftEvent::Vote { term, candidate } => (self.vote, self.vote_term) = (candidate, term),
            RaftEvent::Append { index, term, .. } => {
                self.truncate_log(index);
                self.last_index = index;
                if self.terms.last().is_none_or(|(_, last)| *last != term) {
                    self.terms.push((index, term));
                }
                if self.recovering {
                    self.synced = index;
                }
            }
            RaftEvent::Truncate { from } => {
                self.truncate_log(from);
                self.synced = self.synced.min(self.last_index);
            }
            RaftEvent::Persisted { last_index, .. } => self.synced = last_index,
            RaftEvent::Commit { index } => self.commit = index,
            RaftEvent::Apply { index, .. } => self.applied = index,
            RaftEvent::SnapshotTaken { index, .. } => self.snapshot_index = index,
            RaftEvent::SnapshotInstalled { index, term, .. } => {
                (self.snapshot_index, self.applied) = (index, index);
                self.commit = self.commit.max(index);
                self.reset_log(index.saturating_add(1), term);
                self.synced = self.synced.min(index);
            }
            RaftEvent::Compact { first_index } => {
                let before = first_index.saturating_sub(1);
                let held = self.terms.iter().rev().find(|(index, _)| *index <= before);
                let term = held.map_or(0, |(_, term)| *term);
                self.terms.retain(|(index, _)| *index > before);
                self.terms.insert(0, (before, term));
                self.first_index = first_index;
            }
            RaftEvent::Conf { voters, outgoing, learners, .. } => {
                (self.voters, self.outgoing, self.learners) = (voters, outgoing, learners);
            }
            _ => {}
        }
    }

    /// Empties the log, so that its next entry will have the index `first_index`. `term` is the
    /// term of the entry just before that index.
    fn reset_log(&mut self, first_index: u64, term: u64) {
        let before = first_index.saturating_sub(1);
        (self.first_index, self.last_index) = (first_index, before);
        self.terms = vec![(before, term)];
    }

    /// Removes all entries at or after index `from`.
    fn truncate_log(&mut self, from: u64) {
        self.terms.retain(|(index, _)| *index < from);
        self.last_index = from.saturating_sub(1);
    }

    fn row(&self, id: NodeId, group: String) -> [String; 9] {
        let role = if self.up { self.role.name().to_string() } else { self.down.clone() };
        let disk = match self.disk_error {
            Some(error) => format!("failed: {}", error.name()),
            None => format!("synced to {}", self.synced),
        };
        [
            format!("n{id}"),
            role,
            self.term.to_string(),
            self.commit.to_string(),
            self.applied.to_string(),
            format!("{} (term {})", self.last_entry().0, self.last_entry().1),
            disk,
            self.incarnation.to_string(),
            group,
        ]
    }
}

/// Formats `rows` as left-aligned columns, without trailing whitespace.
fn format_columns<const N: usize>(rows: &[[String; N]]) -> String {
    let mut widths = [0; N];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut out = String::new();
    for row in rows {
        let mut line = String::new();
        for (width, cell) in widths.iter().zip(row) {
            line += &format!("{cell:<width$}  ");
        }
        out += line.trim_end();
        out.push('\n');
    }
    out
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use squall_history::json::JsonFields;
    use squall_system::{EffectKind, EntryKind, NodeSet, RaftEvent, Role};

    use super::StateTable;
    use crate::checkpoint::Checkpoint;
    use crate::event::{CrashKind, Event, EventKind};
    use crate::fault::FaultDetail;
    use crate::line::arbitrary::event;

    fn table(kinds: Vec<EventKind>) -> StateTable {
        let mut table = StateTable::new();
        for (seq, kind) in (0..).zip(kinds) {
            table.observe(&Event { seq, at: seq, cause: Event::NO_CAUSE, kind });
        }
        table
    }

    fn note(node: u64, note: RaftEvent) -> EventKind {
        EventKind::Note { node, note }
    }

    fn append(node: u64, index: u64, term: u64) -> EventKind {
        note(node, RaftEvent::Append { index, term, kind: EntryKind::Command, digest: 0 })
    }

    #[test]
    fn table_shows_roles_logs_disks_and_partition_sides() {
        let groups = vec![NodeSet::first_n(2), [3].into_iter().collect()];
        let detail = Box::new(FaultDetail { groups, ..FaultDetail::default() });
        let table = table(vec![
            EventKind::Start { node: 1, incarnation: 0 },
            EventKind::Start { node: 3, incarnation: 2 },
            note(1, RaftEvent::Role { role: Role::Leader, term: 1, leader: 1 }),
            append(1, 1, 1),
            append(1, 2, 1),
            note(1, RaftEvent::Persisted { term: 1, vote: 1, commit: 0, last_index: 2 }),
            append(1, 3, 1),
            note(1, RaftEvent::Commit { index: 2 }),
            note(1, RaftEvent::Apply { index: 1, term: 1, digest: 5 }),
            EventKind::FaultStart { fault: 1, name: "partition".into(), detail },
            EventKind::Crash {
                node: 3,
                how: CrashKind::Power,
                fault: 2,
                during: Some(EffectKind::Sync),
                lost_bytes: 9,
                torn_writes: 1,
            },
        ]);
        let expected = "\
at 1.4905s
node  role          term  commit  applied  last entry  disk         restarts  side
n1    leader        1     2       1        3 (term 1)  synced to 2  0         A
n3    crashed (f2)  0     0       0        0 (term 0)  synced to 0  2         B
fault f1 (partition): {n1 n2}|{n3}
";
        assert_eq!(table.render(1_490_500_000), expected);
    }

    #[test]
    fn synced_index_follows_recovery_and_truncation() {
        let recovered = RaftEvent::Recovered {
            term: 3,
            vote: 0,
            commit: 6,
            first_index: 6,
            base_term: 2,
            snapshot_index: 5,
            snapshot_digest: 1,
        };
        let mut events = vec![
            EventKind::Start { node: 2, incarnation: 1 },
            note(2, recovered),
            append(2, 6, 2),
            append(2, 7, 3),
        ];
        let state = table(events.clone());
        let state = state.node(2).expect("the node has started");
        assert_eq!(
            (state.last_entry(), state.synced, state.snapshot_index, state.applied),
            ((7, 3), 7, 5, 5)
        );
        events.extend([note(2, RaftEvent::Truncate { from: 6 })]);
        let state = table(events.clone());
        let state = state.node(2).expect("the node has started");
        assert_eq!((state.last_entry(), state.synced), ((5, 2), 5));
        events.extend([append(2, 6, 4), note(2, RaftEvent::Compact { first_index: 7 })]);
        let state = table(events);
        let state = state.node(2).expect("the node has started");
        assert_eq!((state.last_entry(), state.synced), ((6, 4), 5));
    }

    #[test]
    fn installed_snapshot_replaces_whole_log() {
        let mut events = vec![EventKind::Start { node: 1, incarnation: 0 }];
        events.extend((1..=5).map(|index| append(1, index, 1)));
        events.push(note(1, RaftEvent::Persisted { term: 1, vote: 0, commit: 0, last_index: 5 }));
        events.push(note(1, RaftEvent::SnapshotInstalled { index: 3, term: 2, digest: 1 }));
        let state = table(events);
        let state = state.node(1).expect("the node has started");
        assert_eq!((state.last_entry(), state.synced, state.snapshot_index), ((3, 2), 3, 3));
        // An installed snapshot doesn't count as durable until the node reports it as persisted.
        let state = table(vec![
            EventKind::Start { node: 1, incarnation: 0 },
            append(1, 1, 1),
            note(1, RaftEvent::SnapshotInstalled { index: 3, term: 2, digest: 1 }),
        ]);
        let state = state.node(1).expect("the node has started");
        assert_eq!((state.last_entry(), state.synced), ((3, 2), 0));
    }

    #[test]
    fn fully_truncated_log_is_empty() {
        let state = table(vec![
            EventKind::Start { node: 1, incarnation: 0 },
            append(1, 1, 1),
            append(1, 2, 1),
            note(1, RaftEvent::Truncate { from: 1 }),
        ]);
        assert_eq!(state.node(1).expect("the node has started").last_entry(), (0, 0));
    }

    /// Loads a checkpoint, as a reader that starts in the middle of a trace would.
    fn restore(table: &mut StateTable, checkpoint: Checkpoint) {
        match checkpoint {
            Checkpoint::Node { node, state, .. } => drop(table.nodes.insert(node, *state)),
            Checkpoint::Fault { fault, name, detail, .. } => {
                table.faults.insert(fault, (name, *detail));
            }
            Checkpoint::Mark { .. } | Checkpoint::End { .. } => {}
        }
    }

    /// Applies `events` to `table` and returns the result.
    fn fold(mut table: StateTable, events: &[Event]) -> StateTable {
        events.iter().for_each(|event| table.observe(event));
        table
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Starting at a checkpoint must give the same state as reading from the beginning.
        #[test]
        fn resuming_from_checkpoint_matches_full_replay(
            mut events in vec(event(), 1..40),
            cut: usize,
        ) {
            for (seq, event) in (0..).zip(&mut events) {
                event.seq = seq;
            }
            let (before, after) = events.split_at(1 + cut % events.len());
            let mut restored = StateTable::new();
            for checkpoint in fold(StateTable::new(), before).checkpoints(&before[before.len() - 1]) {
                let mut line = String::new();
                checkpoint.write_line(&mut line);
                let fields = serde_json::from_str(&line).expect("the line is valid JSON");
                let read = Checkpoint::parse_fields(JsonFields(&fields)).expect("the checkpoint is valid");
                prop_assert_eq!(read.as_ref(), Some(&checkpoint), "{}", line);
                restore(&mut restored, checkpoint);
            }
            prop_assert_eq!(fold(restored, after), fold(StateTable::new(), &events));
        }
    }
}
