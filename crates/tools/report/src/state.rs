//! The state of the cluster at any point in a run, for display.
//!
//! A [`StateTable`] feeds events to the checker's model of each node, and hides the values that the
//! system doesn't report.

use std::collections::BTreeMap;

use serde::Serialize;
use squall_checker::{Configuration, Replica};
use squall_system::{
    DiskError, Nanos, NodeId, NodeSet, RaftEvent, RaftEventKind, RaftEventKinds, RaftTerm, Role,
};
use squall_trace::{Event, EventKind, FaultDetail, FaultId, FaultKind, text};

/// The state of one node. Values that the node has not reported since it last started are `None`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeState {
    /// Whether the node is running.
    pub up: bool,
    /// Whether the node has been removed from the cluster, although it may not know that.
    pub removed: bool,
    /// The number of times that the node has restarted.
    pub inc: u64,
    /// The reason the node is down, such as `crashed (f2)`, `halted: corrupt` or `panicked`.
    pub down: String,
    /// The name of the node's Raft role.
    pub role: Option<&'static str>,
    /// The node's current term.
    pub term: Option<u64>,
    /// The leader that the node knows of, or 0.
    pub leader: NodeId,
    /// The candidate that the node has voted for in its term, or 0.
    pub vote: NodeId,
    /// The node's commit index.
    pub commit: Option<u64>,
    /// The index of the last entry applied to the state machine.
    pub applied: Option<u64>,
    /// The index and term of the last log entry. The term is 0 if it is unknown.
    pub last: Option<(u64, u64)>,
    /// The first index and the term of each run of log entries with the same term. The first run
    /// starts with the entry just before the start of the log.
    pub terms: Vec<(u64, u64)>,
    /// The index of the last durable log entry.
    pub synced: Option<u64>,
    /// Whether the node has cast a vote that it has not yet reported as durable.
    pub unsynced_vote: bool,
    /// The last index included in the node's snapshot, or 0 if it has none.
    pub snapshot: u64,
    /// The error from the most recent disk operation, if that operation failed.
    pub error: Option<&'static str>,
    /// The configuration that the node uses.
    #[serde(serialize_with = "serialize_members")]
    pub members: Option<Configuration>,
}

fn serialize_members<S: serde::Serializer>(
    used: &Option<Configuration>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let sets = used.iter().flat_map(|used| [used.voters, used.outgoing, used.learners]);
    let ids = sets.map(|set| set.iter().collect::<Vec<_>>());
    to.collect_map(["voters", "outgoing", "learners"].into_iter().zip(ids))
}

#[derive(Clone, Debug, Default)]
struct Node {
    replica: Replica,
    incarnation: u64,
    down: String,
    disk_error: Option<DiskError>,
    /// Whether the node has reported any Raft event since it last started.
    has_reported: bool,
    /// The term and the candidate of the last vote that was recovered or reported as durable.
    durable_vote: (u64, NodeId),
    /// The role and term in the status of a node that reports no role events.
    status: Option<(Role, Option<u64>)>,
}

/// The state of every node and the set of active faults, at one point in a run.
#[derive(Clone, Debug, Default)]
pub struct StateTable {
    nodes: BTreeMap<NodeId, Node>,
    /// The active faults, in the order in which they started.
    faults: Vec<(FaultId, (FaultKind, FaultDetail))>,
    reported: RaftEventKinds,
    /// The nodes that a probe has given ideal conditions.
    probed: Option<NodeSet>,
}

impl StateTable {
    /// Returns the state after `events`, which must be a prefix of a run.
    pub fn after<'a>(events: impl IntoIterator<Item = &'a Event>) -> Self {
        let mut table = StateTable::default();
        events.into_iter().for_each(|event| _ = table.observe(event));
        table
    }

    /// Updates the table with the next event of the run. Returns the node whose state may have
    /// changed.
    pub fn observe(&mut self, event: &Event) -> Option<NodeId> {
        match &event.kind {
            EventKind::FaultStart { fault, kind, detail } => {
                self.faults.retain(|(id, _)| id != fault);
                self.faults.push((*fault, (*kind, (**detail).clone())));
            }
            EventKind::FaultEnd { fault, .. } => self.faults.retain(|(id, _)| id != fault),
            EventKind::Probe { healthy, .. } => self.probed = Some(*healthy),
            EventKind::Send { .. } | EventKind::Receive { .. } => return None,
            _ => {}
        }
        self.reported = self.reported.union(event.kind.reported_raft_events());

        let id = event.kind.subject().node.filter(|id| (1..=NodeSet::MAX).contains(id))?;
        // A spare node refuses requests before it has ever started.
        let node = match event.kind {
            EventKind::Start { .. } => self.nodes.entry(id).or_default(),
            _ => self.nodes.get_mut(&id)?,
        };

        node.replica.apply(event);
        match &event.kind {
            &EventKind::Start { incarnation, .. } => {
                *node = Node {
                    replica: std::mem::take(&mut node.replica),
                    incarnation,
                    ..Node::default()
                };
            }
            EventKind::Crash { fault: None, .. } => node.down = "crashed".to_owned(),
            EventKind::Crash { fault: Some(fault), .. } => node.down = format!("crashed ({fault})"),
            EventKind::Halt { reason, .. } => node.down = format!("stopped: {}", reason.name()),
            EventKind::Panic { .. } => node.down = "panicked".to_owned(),
            EventKind::Disk { error, .. } => node.disk_error = *error,
            EventKind::Raft { raft_event, .. } => {
                node.has_reported = true;
                if let RaftEvent::Persisted { term, vote, .. }
                | RaftEvent::Recovered { term: Some(term), vote, .. } = *raft_event
                {
                    node.durable_vote = (term, vote);
                }
            }
            &EventKind::Role { role, term, .. } => node.status = Some((role, term)),
            _ => return None,
        }
        Some(id)
    }

    /// Returns the state of the node `id`, or `None` if it has never started.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<NodeState> {
        let Node { replica, incarnation, down, disk_error, has_reported, durable_vote, status } =
            self.nodes.get(&id)?;

        // A recovery reveals values whose later changes the system may not report.
        let is_known = |kind| *has_reported && self.reported.contains(kind);
        let log = &replica.log;
        let up = replica.live;
        let last = (log.last_index(), log.term_at(log.last_index()).unwrap_or(0));

        let reported_status = (replica.role, Some(replica.term));
        let status = if is_known(RaftEventKind::Role) { Some(reported_status) } else { *status };

        Some(NodeState {
            up,
            removed: self.is_removed(id),
            inc: *incarnation,
            down: down.clone(),
            role: if up { status.map(|(role, _)| role.name()) } else { None },
            term: status.and_then(|(_, term)| term),
            leader: if up { replica.leader } else { 0 },
            vote: replica.vote,
            commit: is_known(RaftEventKind::Commit).then_some(replica.commit),
            applied: is_known(RaftEventKind::Apply).then_some(replica.applied),
            last: is_known(RaftEventKind::Append).then_some(last),
            terms: if is_known(RaftEventKind::Append) { log.terms() } else { Vec::new() },
            synced: is_known(RaftEventKind::Persisted).then_some(replica.durable),
            unsynced_vote: is_known(RaftEventKind::Persisted)
                && replica.vote != 0
                && *durable_vote < (replica.term, replica.vote),
            snapshot: replica.snapshot,
            error: disk_error.map(DiskError::name),
            members: replica.configuration,
        })
    }

    /// Returns the state of every node that has started, in order of node ID.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, NodeState)> {
        self.nodes.keys().filter_map(|id| Some((*id, self.node(*id)?)))
    }

    /// Returns the model of a node, which also knows the events that set each value.
    pub(crate) fn replica(&self, id: NodeId) -> Option<&Replica> {
        self.nodes.get(&id).map(|node| &node.replica)
    }

    /// Returns whether `node` has been a member of the cluster, but is not in the configuration of
    /// the node with the highest commit index. A removed node may never learn of its removal.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        let has_joined = self.replica(node).is_some_and(|replica| replica.configuration.is_some());
        if !has_joined || !self.reported.contains(RaftEventKind::Commit) {
            return false;
        }

        let replicas = self.nodes.values().map(|node| &node.replica);
        let newest = replicas
            .filter(|one| one.configuration.is_some())
            .max_by_key(|one| (one.commit, one.applied));
        newest.and_then(|one| one.configuration).is_some_and(|used| !used.members().contains(node))
    }

    /// Returns the IDs of the active faults.
    pub fn faults(&self) -> impl Iterator<Item = FaultId> {
        self.faults.iter().map(|(id, _)| *id)
    }

    /// Formats the table as JSON Lines: a `raft.state` line for each node, then a `fault.state` line
    /// for each active fault. `at` is the time of the state, in nanoseconds.
    #[must_use]
    pub fn to_json_lines(&self, at: Nanos) -> String {
        let mut out = String::new();
        for (id, state) in self.nodes() {
            let fields = serde_json::to_string(&state).expect("a state is plain data");
            out += &format!(r#"{{"k":"raft.state","t":{at},"node":"n{id}",{}"#, &fields[1..]);
            out.push('\n');
        }
        for (fault, (kind, detail)) in &self.faults {
            detail.write_state(at, *fault, *kind, &mut out);
            out.push('\n');
        }
        out
    }

    /// Formats the table as text: the time `at`, then one row per node, then the active faults.
    /// A `?` stands for an unknown value, and a column without any known value is omitted.
    #[must_use]
    pub fn render(&self, at: Nanos) -> String {
        let partition = self
            .faults
            .iter()
            .map(|(_, fault)| fault)
            .rfind(|(kind, _)| *kind == FaultKind::Partition);
        let groups = partition.map_or(&[][..], |(_, detail)| &detail.groups);
        let mut rows = vec![
            ["node", "role", "term", "commit", "applied", "last entry", "disk", "restarts", "side"]
                .map(String::from),
        ];
        rows.extend(self.nodes().map(|(id, state)| {
            let side = groups.iter().zip('A'..='Z').find(|(group, _)| group.contains(id));
            state.row(id, side.map_or('-', |(_, letter)| letter))
        }));

        let mut out = format!("at {}\n{}", text::format_exact_time(at), format_columns(&rows));
        for (id, (kind, detail)) in &self.faults {
            out += &text::active_fault(*id, *kind, detail);
            out.push('\n');
        }
        if let Some(nodes) = self.probed
            && !self.faults.is_empty()
        {
            out += &format!(
                "probe: {nodes} are free of faults, and the other nodes keep their faults\n"
            );
        }
        out
    }
}

impl NodeState {
    /// Describes the node's role, or why it is down.
    pub(crate) fn condition(&self) -> String {
        let role = if self.up { self.role.unwrap_or("running") } else { &self.down };
        if self.removed && !role.ends_with("removed") {
            format!("{role} (removed)")
        } else {
            role.to_owned()
        }
    }

    fn row(&self, id: NodeId, side: char) -> [String; 9] {
        let show = |value: Option<u64>| value.map_or("?".to_owned(), |value| value.to_string());
        let disk = match (self.error, self.synced) {
            (Some(error), _) => format!("failed: {error}"),
            (None, Some(index)) if self.unsynced_vote => {
                format!("synced to {index}, vote unsynced")
            }
            (None, Some(index)) => format!("synced to {index}"),
            (None, None) => "?".to_owned(),
        };
        let last = self.last.map_or("?".to_owned(), |(index, term)| {
            format!("{index} (term {term})", term = RaftTerm(term))
        });
        let term = self.term.map_or("?".to_owned(), |term| RaftTerm(term).to_string());
        let [commit, applied] = [self.commit, self.applied].map(show);
        let id = format!("n{id}");
        let restarts = self.inc.to_string();
        [id, self.condition(), term, commit, applied, last, disk, restarts, side.to_string()]
    }
}

/// Formats a heading and its `rows` as left-aligned columns, without trailing whitespace and without
/// the columns in which every value is `?`.
fn format_columns<const N: usize>(rows: &[[String; N]]) -> String {
    let width =
        |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let is_known = |column: usize| rows.len() < 2 || rows[1..].iter().any(|row| row[column] != "?");
    let line = |row: &[String; N]| {
        let cells = row.iter().enumerate().filter(|(at, _)| is_known(*at));
        let cells = cells.map(|(at, cell)| format!("{cell:<0$}  ", width(at)));
        String::from_iter(cells).trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use squall_system::{EffectKind, EntryKind, NodeSet, RaftEvent, Role};

    use super::StateTable;
    use squall_system::{NodeId, RaftEventKinds};
    use squall_trace::{CrashKind, Event, EventKind, FaultDetail, FaultId, FaultKind};

    fn table(kinds: Vec<EventKind>) -> StateTable {
        let mut table = StateTable::default();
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
            EventKind::FaultStart {
                fault: FaultId::numbered(1),
                kind: FaultKind::Partition,
                detail,
            },
            EventKind::Crash {
                node: 3,
                how: CrashKind::Power,
                fault: Some(FaultId::numbered(2)),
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
    fn faults_that_outlast_the_fault_phase_are_explained_by_the_probe() {
        let mut events = vec![
            EventKind::FaultStart {
                fault: FaultId::numbered(1),
                kind: FaultKind::Links,
                detail: Box::default(),
            },
            EventKind::Probe { healthy: NodeSet::first_n(2), patience: 1 },
        ];
        assert!(table(events.clone()).render(0).contains("probe: {n1 n2} are free of faults"));
        events.push(EventKind::FaultEnd { fault: FaultId::numbered(1), kind: FaultKind::Links });
        assert!(!table(events).render(0).contains("probe"));
    }

    #[test]
    fn node_that_missed_its_removal_is_marked_as_removed() {
        let conf = |node, index, voters| {
            let voters = NodeSet::first_n(voters);
            let none = NodeSet::EMPTY;
            raft_event(
                node,
                RaftEvent::Conf { index: Some(index), voters, outgoing: none, learners: none },
            )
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
            (state.last, state.synced, state.snapshot, state.applied),
            (Some((7, 3)), Some(7), 5, Some(5))
        );
        events.extend([raft_event(2, RaftEvent::Truncate { from: 6 })]);
        let state = table(events.clone());
        let state = state.node(2).expect("the node has started");
        assert_eq!((state.last, state.synced), (Some((5, 2)), Some(5)));
        events.extend([append(2, 6, 4), raft_event(2, RaftEvent::Compact { first_index: 7 })]);
        let state = table(events);
        let state = state.node(2).expect("the node has started");
        assert_eq!((state.last, state.synced), (Some((6, 4)), Some(5)));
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
        assert_eq!((state.last, state.synced, state.snapshot), (Some((3, 2)), Some(3), 3));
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
        assert_eq!((state.last, state.synced), (Some((3, 2)), Some(0)));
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
        assert_eq!(row, ["n1", "running", "4", "0", "-"]);
        assert!(text.contains("node  role     applied  restarts"), "{text}");
    }

    #[test]
    fn fully_truncated_log_is_empty() {
        let state = table(vec![
            start(1, 0),
            append(1, 1, 1),
            append(1, 2, 1),
            raft_event(1, RaftEvent::Truncate { from: 1 }),
        ]);
        assert_eq!(state.node(1).expect("the node has started").last, Some((0, 0)));
    }
}
