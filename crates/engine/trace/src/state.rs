//! Reconstruction of the cluster state from events.
//!
//! Feeding a prefix of a run's events to a [`StateTable`] yields the state of every node at that
//! point.

use std::collections::BTreeMap;

use squall_history::CowStr;
use squall_system::{
    DiskError, Nanos, NodeId, NodeSet, RaftEvent, RaftEventKind, RaftEventKinds, Role,
};

use crate::codec::{
    Codec as _, Flag, Flatten, IfTrue, LogTerms, MaybeName, MaybePeer, NonEmptyNodes, NonEmptyText,
    NonZero, Number, ReportedNumber, ReportedTerm, fields,
};
use crate::event::{Event, EventKind, Phase};
use crate::fault::{self, FaultDetail};
use crate::json::{FieldSink as _, JsonObjectWriter};
use crate::subject::FaultId;
use crate::text;

fields! {
    /// The state of one node, reconstructed from its events. Values that the system doesn't report
    /// are absent.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    NodeState {
        /// Whether the node is running.
        up: bool = Flag,
        /// The number of times that the node has restarted.
        incarnation: u64 = Number("inc"),
        /// The reason the node is down, such as `crashed (f2)`, `halted: corrupt` or `panicked`.
        down: String = NonEmptyText,
        /// The node's Raft role.
        role: Option<Role> = MaybeName,
        /// The node's current term.
        term: Option<u64> = ReportedTerm,
        /// The current leader according to this node. If the leader is unknown, the field is
        /// omitted from the trace and is 0 in the Rust API.
        leader: NodeId = MaybePeer("lead"),
        /// The candidate that the node most recently voted for. If it has not voted, the field is
        /// omitted from the trace and is 0 in the Rust API.
        vote: NodeId = MaybePeer,
        /// The term in which the node cast its most recent vote.
        vote_term: u64 = NonZero,
        /// The node's commit index.
        commit: Option<u64> = ReportedNumber,
        /// The index of the last entry applied to the state machine.
        applied: Option<u64> = ReportedNumber,
        /// The index of the first log entry.
        first_index: Option<u64> = ReportedNumber("first"),
        /// The index of the last log entry.
        last_index: Option<u64> = ReportedNumber("last"),
        /// The terms in the log, run-length encoded as (first index, term) pairs. The first pair
        /// may describe the entry just before the start of the log.
        terms: Vec<(u64, u64)> = LogTerms,
        /// The index of the last durable log entry.
        synced: Option<u64> = ReportedNumber,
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
    /// For each active crash or restart fault, the targets that have not restarted yet.
    awaiting_restart: BTreeMap<FaultId, NodeSet>,
    reported: RaftEventKinds,
}

impl StateTable {
    /// Creates an empty table, which represents the state before the first event.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Updates the table with the next event of the run.
    pub fn observe(&mut self, event: &Event) {
        self.reported = self.reported.union(event.kind.reported_raft_events());
        match &event.kind {
            EventKind::Start { node, incarnation, .. } => {
                // A restart discards all volatile state. Recovery reports the durable state again.
                let role = self.reported.contains(RaftEventKind::Role).then_some(Role::Follower);
                let state =
                    NodeState { up: true, incarnation: *incarnation, role, ..NodeState::default() };
                self.nodes.insert(*node, state);
                self.restarted(*node);
            }
            EventKind::Crash { node, fault, .. } => {
                let by = if *fault == 0 { String::new() } else { format!(" (f{fault})") };
                self.mark_down(*node, format!("crashed{by}"));
            }
            EventKind::Halt { node, reason, .. } => {
                self.mark_down(*node, format!("halted: {}", reason.name()));
            }
            EventKind::Panic { node, .. } => self.mark_down(*node, "panicked".into()),
            EventKind::Raft { node, raft_event } => {
                let state = self.nodes.entry(*node).or_default();
                state.apply_raft_event(raft_event);
                state.clear_unreported(self.reported);
            }
            EventKind::Role { node, role, term } => {
                let state = self.nodes.entry(*node).or_default();
                (state.role, state.term) = (Some(*role), *term);
            }
            EventKind::Disk { node, error, .. } => {
                self.nodes.entry(*node).or_default().disk_error = *error;
            }
            // A jump is over as soon as it has happened.
            EventKind::FaultStart { name, .. } if name == fault::JUMP_KIND => {}
            EventKind::FaultStart { fault, name, detail } => {
                if name == fault::CRASH_KIND || name == fault::RESTART_KIND {
                    self.awaiting_restart.insert(*fault, detail.nodes);
                }
                self.faults.insert(*fault, (name.clone(), (**detail).clone()));
            }
            EventKind::FaultEnd { fault, .. } => {
                self.faults.remove(fault);
            }
            EventKind::Phase { name: Phase::Heal | Phase::Settle } => self.faults.clear(),
            _ => {}
        }
    }

    /// Ends the crash and restart faults for which `node` was the last target to come back.
    fn restarted(&mut self, node: NodeId) {
        self.awaiting_restart.retain(|fault, nodes| {
            *nodes = nodes.iter().filter(|target| *target != node).collect();
            if nodes.is_empty() {
                self.faults.remove(fault);
            }
            !nodes.is_empty()
        });
    }

    fn mark_down(&mut self, node: NodeId, why: String) {
        let state = self.nodes.entry(node).or_default();
        state.up = false;
        state.down = why;
        state.role = state.role.and(Some(Role::Follower));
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

    /// Returns whether `node` has been a member of the cluster, but is not in the configuration of
    /// the node with the highest commit index. A removed node may never learn of its removal.
    #[must_use]
    pub fn is_removed(&self, node: NodeId) -> bool {
        let configured = || self.nodes().filter(|(_, state)| !state.voters.is_empty());
        let newest = configured().max_by_key(|(_, state)| (state.commit, state.applied));
        let Some((_, newest)) = newest.filter(|(_, state)| state.commit.is_some()) else {
            return false;
        };
        let members = newest.voters.union(newest.outgoing).union(newest.learners);
        configured().any(|(id, _)| id == node) && members.iter().all(|member| member != node)
    }

    /// Returns the ID, kind and details of each active fault.
    pub fn faults(&self) -> impl Iterator<Item = (FaultId, &CowStr, &FaultDetail)> {
        self.faults.iter().map(|(id, (name, detail))| (*id, name, detail))
    }

    /// Returns the groups of nodes that the current network partition separates. If several
    /// partitions are active, the one with the highest fault ID is used.
    ///
    /// The result is empty if there is no partition, or if the partition cuts individual links
    /// instead of separating groups.
    fn partition_groups(&self) -> &[NodeSet] {
        let partition = self.faults.values().rev().find(|(name, _)| name == fault::PARTITION_KIND);
        partition.map_or(&[], |(_, detail)| &detail.groups)
    }

    /// Formats the table as JSON Lines: a `raft.state` line for each node, then a `fault.state` line
    /// for each active fault. `at` is the time of the state, in nanoseconds.
    #[must_use]
    pub fn to_json_lines(&self, at: Nanos) -> String {
        let mut out = String::new();
        let mut write = |kind, fields: &dyn Fn(&mut JsonObjectWriter<'_>)| {
            let mut line = JsonObjectWriter::open(&mut out);
            line.text("k", kind);
            line.number("t", at);
            fields(&mut line);
            line.close();
            out.push('\n');
        };
        for (node, state) in self.nodes() {
            write("raft.state", &|line| {
                line.node("node", node);
                Flatten::write(&Box::new(state.clone()), "", line);
            });
        }
        for (fault, name, detail) in self.faults() {
            write("fault.state", &|line| {
                line.fault("fault", fault);
                line.text("kind", name);
                Flatten::write(&Box::new(detail.clone()), "", line);
            });
        }
        out
    }

    /// Formats the table as text: the time `at`, then one row per node, then the active faults.
    /// A `?` stands for a value that the system doesn't report.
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
            rows.push(state.row(*id, letter, self.is_removed(*id)));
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
    /// Returns the index and term of the last log entry, or `None` if the node doesn't report its
    /// log.
    ///
    /// For an empty log, the term is that of the entry just before the start of the log, or 0 if
    /// that term is unknown.
    #[must_use]
    pub fn last_entry(&self) -> Option<(u64, u64)> {
        Some((self.last_index?, self.terms.last().map_or(0, |(_, term)| *term)))
    }

    /// Clears the fields for which the system doesn't report changes. An event such as a recovery
    /// may reveal the value of such a field, but that value could become stale immediately.
    fn clear_unreported(&mut self, reported: RaftEventKinds) {
        for (value, kind) in [
            (&mut self.term, RaftEventKind::Role),
            (&mut self.commit, RaftEventKind::Commit),
            (&mut self.applied, RaftEventKind::Apply),
            (&mut self.first_index, RaftEventKind::Append),
            (&mut self.last_index, RaftEventKind::Append),
            (&mut self.synced, RaftEventKind::Persisted),
        ] {
            value.take_if(|_| !reported.contains(kind));
        }
    }

    fn apply_raft_event(&mut self, raft_event: &RaftEvent) {
        self.recovering &= matches!(raft_event, RaftEvent::Append { .. } | RaftEvent::Conf { .. });
        match *raft_event {
            RaftEvent::Recovered {
                term,
                vote,
                commit,
                first_index,
                base_term,
                snapshot_index,
                ..
            } => {
                self.term = term;
                (self.vote, self.vote_term) = term.map_or((0, 0), |term| (vote, term));
                (self.commit, self.applied) = (Some(commit), Some(snapshot_index));
                self.snapshot_index = snapshot_index;
                self.reset_log(first_index, base_term);
                self.synced = self.last_index;
                self.recovering = true;
            }
            RaftEvent::Role { role, term, leader } => {
                (self.role, self.term, self.leader) = (Some(role), Some(term), leader);
            }
            RaftEvent::Vote { term, candidate } => (self.vote, self.vote_term) = (candidate, term),
            RaftEvent::Append { index, term, .. } => {
                self.truncate_log(index);
                self.last_index = Some(index);
                if self.terms.last().is_none_or(|(_, last)| *last != term) {
                    self.terms.push((index, term));
                }
                if self.recovering {
                    self.synced = Some(index);
                }
            }
            RaftEvent::Truncate { from } => {
                self.truncate_log(from);
                self.synced = self.synced.min(self.last_index);
            }
            RaftEvent::Persisted { last_index, .. } => self.synced = Some(last_index),
            RaftEvent::Commit { index } => self.commit = Some(index),
            RaftEvent::Apply { index, .. } => self.applied = Some(index),
            RaftEvent::SnapshotTaken { index, .. } => self.snapshot_index = index,
            RaftEvent::SnapshotInstalled { index, term, .. } => {
                (self.snapshot_index, self.applied) = (index, Some(index));
                self.commit = self.commit.max(Some(index));
                self.reset_log(index.saturating_add(1), term.unwrap_or(0));
                self.synced = self.synced.min(Some(index));
            }
            RaftEvent::Compact { first_index } => {
                let before = first_index.saturating_sub(1);
                let held = self.terms.iter().rev().find(|(index, _)| *index <= before);
                let term = held.map_or(0, |(_, term)| *term);
                self.terms.retain(|(index, _)| *index > before);
                self.terms.insert(0, (before, term));
                self.first_index = Some(first_index);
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
        (self.first_index, self.last_index) = (Some(first_index), Some(before));
        self.terms = vec![(before, term)];
    }

    /// Removes all entries at or after index `from`.
    fn truncate_log(&mut self, from: u64) {
        self.terms.retain(|(index, _)| *index < from);
        self.last_index = Some(from.saturating_sub(1));
    }

    fn row(&self, id: NodeId, group: String, is_removed: bool) -> [String; 9] {
        let show = |value: Option<u64>| value.map_or("?".to_owned(), |value| value.to_string());
        let role = if self.up { self.role.map_or("?", Role::name) } else { &self.down };
        let disk = match (self.disk_error, self.synced) {
            (Some(error), _) => format!("failed: {}", error.name()),
            (None, Some(index)) => format!("synced to {index}"),
            (None, None) => "?".to_owned(),
        };
        let last_entry = self.last_entry();
        [
            format!("n{id}"),
            if is_removed { format!("{role} (removed)") } else { role.to_owned() },
            show(self.term),
            show(self.commit),
            show(self.applied),
            last_entry.map_or("?".to_owned(), |(index, term)| format!("{index} (term {term})")),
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
    use squall_system::{EffectKind, EntryKind, NodeSet, RaftEvent, Role};

    use super::StateTable;
    use crate::event::{CrashKind, Event, EventKind};
    use crate::fault::FaultDetail;
    use squall_system::{NodeId, RaftEventKinds};

    fn table(kinds: Vec<EventKind>) -> StateTable {
        let mut table = StateTable::new();
        for (seq, kind) in (0..).zip(kinds) {
            table.observe(&Event { seq, at: seq, cause: Event::NO_CAUSE, kind });
        }
        table
    }

    fn raft_event(node: u64, raft_event: RaftEvent) -> EventKind {
        EventKind::Raft { node, raft_event }
    }

    fn append(node: u64, index: u64, term: u64) -> EventKind {
        raft_event(node, RaftEvent::Append { index, term, kind: EntryKind::Command, digest: 0 })
    }

    #[test]
    fn table_shows_roles_logs_disks_and_partition_sides() {
        let groups = vec![NodeSet::first_n(2), [3].into_iter().collect()];
        let detail = Box::new(FaultDetail { groups, ..FaultDetail::default() });
        let table = table(vec![
            start(1, 0),
            start(3, 2),
            raft_event(1, RaftEvent::Role { role: Role::Leader, term: 1, leader: 1 }),
            append(1, 1, 1),
            append(1, 2, 1),
            raft_event(1, RaftEvent::Persisted { term: 1, vote: 1, commit: 0, last_index: 2 }),
            append(1, 3, 1),
            raft_event(1, RaftEvent::Commit { index: 2 }),
            raft_event(1, RaftEvent::Apply { index: 1, term: Some(1), digest: Some(5) }),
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
n3    crashed (f2)  ?     ?       ?        ?           ?            2         B
fault f1 (partition): {n1 n2}|{n3}
";
        assert_eq!(table.render(1_490_500_000), expected);
        let json = table.to_json_lines(7);
        let lines: Vec<&str> = json.lines().collect();
        assert!(
            lines[0].starts_with(r#"{"k":"raft.state","t":7,"node":"n1","up":true,"#),
            "{json}"
        );
        assert!(lines[2].starts_with(r#"{"k":"fault.state","t":7,"fault":"f1","kind":"part"#));
    }

    #[test]
    fn crash_ends_with_the_last_restart_and_healing_ends_the_rest() {
        let fault = |fault, name: &'static str| {
            let detail = Box::new(FaultDetail::for_nodes("", NodeSet::first_n(2)));
            EventKind::FaultStart { fault, name: name.into(), detail }
        };
        let mut events = vec![fault(1, "crash"), fault(2, "partition"), fault(3, "jump")];
        for (next, active) in [
            (start(3, 1), &[1, 2][..]),
            (start(1, 1), &[1, 2]),
            (start(2, 1), &[2]),
            (EventKind::Phase { name: super::Phase::Settle }, &[]),
        ] {
            events.push(next);
            let found: Vec<u32> = table(events.clone()).faults().map(|(id, ..)| id).collect();
            assert_eq!(found, active);
        }
    }

    #[test]
    fn node_that_missed_its_removal_is_marked_as_removed() {
        let conf = |node, index, voters| {
            let (voters, none) = (NodeSet::first_n(voters), NodeSet::EMPTY);
            raft_event(node, RaftEvent::Conf { index, voters, outgoing: none, learners: none })
        };
        let commit = |node, index| raft_event(node, RaftEvent::Commit { index });
        let mut events = vec![start(1, 0), start(3, 0), start(4, 0), conf(1, 0, 3), conf(3, 0, 3)];
        events.extend([commit(3, 4), commit(1, 5)]);
        assert!(!table(events.clone()).render(0).contains("removed"));
        events.push(conf(1, 5, 2));
        let table = table(events);
        assert_eq!([1, 3, 4].map(|node| table.is_removed(node)), [false, true, false]);
        assert!(table.render(0).contains("n3    follower (removed)"));
    }

    #[test]
    fn synced_index_follows_recovery_and_truncation() {
        let recovered = RaftEvent::Recovered {
            term: Some(3),
            vote: 0,
            commit: 6,
            first_index: 6,
            base_term: 2,
            snapshot_index: 5,
            snapshot_digest: Some(1),
        };
        let mut events =
            vec![start(2, 1), raft_event(2, recovered), append(2, 6, 2), append(2, 7, 3)];
        let state = table(events.clone());
        let state = state.node(2).expect("the node has started");
        assert_eq!(
            (state.last_entry(), state.synced, state.snapshot_index, state.applied),
            (Some((7, 3)), Some(7), 5, Some(5))
        );
        events.extend([raft_event(2, RaftEvent::Truncate { from: 6 })]);
        let state = table(events.clone());
        let state = state.node(2).expect("the node has started");
        assert_eq!((state.last_entry(), state.synced), (Some((5, 2)), Some(5)));
        events.extend([append(2, 6, 4), raft_event(2, RaftEvent::Compact { first_index: 7 })]);
        let state = table(events);
        let state = state.node(2).expect("the node has started");
        assert_eq!((state.last_entry(), state.synced), (Some((6, 4)), Some(5)));
    }

    #[test]
    fn installed_snapshot_replaces_whole_log() {
        let mut events = vec![start(1, 0)];
        events.extend((1..=5).map(|index| append(1, index, 1)));
        events.push(raft_event(
            1,
            RaftEvent::Persisted { term: 1, vote: 0, commit: 0, last_index: 5 },
        ));
        events.push(raft_event(
            1,
            RaftEvent::SnapshotInstalled { index: 3, term: Some(2), digest: Some(1) },
        ));
        let state = table(events);
        let state = state.node(1).expect("the node has started");
        assert_eq!(
            (state.last_entry(), state.synced, state.snapshot_index),
            (Some((3, 2)), Some(3), 3)
        );
        // An installed snapshot doesn't count as durable until the node reports it as persisted.
        let state = table(vec![
            start(1, 0),
            append(1, 1, 1),
            raft_event(
                1,
                RaftEvent::SnapshotInstalled { index: 3, term: Some(2), digest: Some(1) },
            ),
        ]);
        let state = state.node(1).expect("the node has started");
        assert_eq!((state.last_entry(), state.synced), (Some((3, 2)), None));
    }

    fn start(node: NodeId, incarnation: u64) -> EventKind {
        EventKind::Start { node, incarnation, reports: RaftEventKinds::ALL }
    }

    #[test]
    fn unreported_values_are_unknown() {
        let table = table(vec![
            EventKind::Start { node: 1, incarnation: 0, reports: RaftEventKinds::NONE },
            // This implies a commit index and a log, but their later changes are not reported.
            raft_event(1, RaftEvent::SnapshotInstalled { index: 3, term: None, digest: None }),
            raft_event(1, RaftEvent::Apply { index: 4, term: None, digest: None }),
        ]);
        let text = table.render(0);
        let row: Vec<&str> =
            text.lines().nth(2).expect("n1 has a row").split_whitespace().collect();
        assert_eq!(row, ["n1", "?", "?", "?", "4", "?", "?", "0", "-"]);
    }

    #[test]
    fn fully_truncated_log_is_empty() {
        let state = table(vec![
            start(1, 0),
            append(1, 1, 1),
            append(1, 2, 1),
            raft_event(1, RaftEvent::Truncate { from: 1 }),
        ]);
        assert_eq!(state.node(1).expect("the node has started").last_entry(), Some((0, 0)));
    }
}
