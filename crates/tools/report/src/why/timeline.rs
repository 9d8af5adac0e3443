//! Collects the rows of a timeline in order of importance, and adds a node's own log lines.
//!
//! A screen has room for about ten rows, and a history can have hundreds. Each view therefore offers
//! its rows with the most important one first. A reader with room for `n` rows gets the first `n`,
//! sorted by time.

use std::collections::BTreeMap;

use squall_system::{NodeId, NodeSet, RaftEvent};
use squall_trace::text::constant_words;
use squall_trace::{Event, EventKind, FaultKind};

use super::fact::{Claim, Fact};
use super::index::{Trace, node_of, node_set, sent};
use super::server::is_problem;

/// The number of rows that are more important than any log line.
const ROWS_BEFORE_LOG: usize = 3;

/// The number of a node's log lines in a timeline.
pub(super) const MAX_LOG_LINES: usize = 5;

/// The rows of a timeline, most important first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Timeline {
    pub(super) rows: Vec<Fact>,
}

impl Timeline {
    /// Adds each of the `facts`, unless its event already has a row.
    pub(super) fn add(&mut self, facts: impl IntoIterator<Item = Fact>) {
        for fact in facts {
            match self.rows.iter_mut().find(|row| is_same_row(row, &fact)) {
                Some(row) if row.claim == Claim::Happened {} => *row = fact,
                Some(_) => {}
                None => self.rows.push(fact),
            }
        }
    }

    /// Adds a row for each of the `events` that has none.
    pub(super) fn show<'a>(&mut self, events: impl IntoIterator<Item = &'a Event>) {
        self.add(events.into_iter().map(Fact::event));
    }

    /// Adds log `lines`, which take turns with the less important rows.
    pub(super) fn weave(&mut self, lines: impl IntoIterator<Item = Fact>) {
        let mut position = ROWS_BEFORE_LOG;
        for line in lines.into_iter().take(MAX_LOG_LINES) {
            if !self.rows.iter().any(|row| is_same_row(row, &line)) {
                self.rows.insert(position.min(self.rows.len()), line);
                position += 3;
            }
        }
    }
}

fn is_same_row(row: &Fact, other: &Fact) -> bool {
    if row.is_event() && other.is_event() { row.step == other.step } else { row == other }
}

/// Sorts rows by time. The states of the nodes come last.
pub(super) fn sort_by_time(rows: &mut [Fact]) {
    rows.sort_by_key(|row| match row.claim {
        Claim::State { .. } => (u64::MAX, row.node),
        Claim::Logged { at, .. } | Claim::StateAtReply { at, .. } => (row.step, Some(at.0)),
        _ => (row.step, None),
    });
}

/// Returns the lines that the server `node` logged around `step`, most telling first.
///
/// Lines are ranked by their distance from `step`. A line ranks higher if it reports a problem, or if
/// it never appeared in the server's trial. A repeated line is shown once.
/// Routine lines only count from the event `since` on.
pub(super) fn own_words(trace: Trace<'_>, node: NodeId, step: &Event, since: u64) -> Vec<Fact> {
    let lines = trace.at(node, 0..u64::MAX).filter(|event| match &event.kind {
        EventKind::Log { program, text, unusual, .. } => {
            program.is_empty() && !is_stack_frame(text) && (*unusual || event.seq >= since)
        }
        _ => false,
    });

    let mut nearest = Vec::new();
    for lines in group(lines) {
        let position = (0..lines.len()).min_by_key(|at| lines[*at].seq.abs_diff(step.seq));
        let lines = &lines[position.unwrap_or(0)..];
        let EventKind::Log { text, unusual, .. } = &lines[0].kind else { continue };

        // Each of these qualities makes up for a tenfold distance.
        let weight = 10_u64.pow(u32::from(*unusual) + u32::from(is_problem(text)));
        let distance = lines[0].at.abs_diff(step.at) / weight;
        nearest.extend(first_of(lines).map(|fact| (distance, fact.step.abs_diff(step.seq), fact)));
    }
    nearest.sort_by_key(|(time, events, _)| (*time, *events));
    nearest.into_iter().map(|(.., fact)| fact).collect()
}

/// Returns `true` if a log line is part of a stack trace, and so is of little use by itself.
pub(crate) fn is_stack_frame(line: &str) -> bool {
    let first_word = line.split(' ').next().unwrap_or(line);
    line.starts_with(['\t', ' ']) && !is_problem(line)
        || first_word.contains('(') && line.ends_with(')')
        || line.starts_with("goroutine ") && line.ends_with("]:")
        || line.starts_with("created by ")
}

/// Groups events that have the same kind, node, peer and outcome, in order of first occurrence.
pub(super) fn group<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<Vec<&'a Event>> {
    let mut groups: BTreeMap<_, Vec<&Event>> = BTreeMap::new();
    for event in events {
        let subject = event.kind.subject();
        let outcome = match (&event.kind, sent(event)) {
            (_, Some((_, summary))) if summary.reject == Some(true) => "rejected".to_owned(),
            (EventKind::Reply { error: Some(error), .. }, _) => error.to_string(),
            (EventKind::Drop { why, .. }, _) => why.name().to_owned(),
            (EventKind::Raft { raft_event: RaftEvent::Role { role, .. }, .. }, _)
            | (EventKind::Role { role, .. }, _) => role.name().to_owned(),
            (EventKind::Log { text, .. } | EventKind::WireResponse { text, .. }, _) => {
                constant_words(text).join(" ")
            }
            _ => String::new(),
        };
        let link = subject.message.map(|message| (message.from, message.to));
        let kind = (event.kind.name(), event.kind.message_label());
        groups.entry((subject.node, link, kind, outcome)).or_default().push(event);
    }

    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|events| events[0].seq);
    groups
}

/// Returns a row for the last of a group of similar events.
pub(super) fn last_of(events: &[&Event]) -> Option<Fact> {
    let (first, last) = (*events.first()?, *events.last()?);
    let claim = Claim::Repeated { count: events.len() };
    Some(if events.len() == 1 { Fact::event(last) } else { Fact::new(last, claim).citing([first]) })
}

/// Returns a row for the first of a group of similar events.
pub(super) fn first_of(events: &[&Event]) -> Option<Fact> {
    let (first, last) = (*events.first()?, *events.last()?);
    let claim = Claim::Recurs { count: events.len() };
    Some(if events.len() == 1 {
        Fact::event(first)
    } else {
        Fact::new(first, claim).citing([last])
    })
}

/// Returns `true` if `event` is a fault or a crash that hits one of the `nodes`.
pub(super) fn is_fault_of(event: &Event, nodes: NodeSet) -> bool {
    let victims = match &event.kind {
        // Each of these faults causes more specific events, which are shown instead.
        EventKind::FaultStart {
            kind:
                FaultKind::Admin
                | FaultKind::Destroy
                | FaultKind::Crash
                | FaultKind::CrashLoop
                | FaultKind::ThreadStall
                | FaultKind::Reconfigure
                | FaultKind::Membership
                | FaultKind::Transfer,
            ..
        } => return false,
        EventKind::FaultStart { detail, .. } if !detail.links.is_empty() => {
            return separates(&detail.links, nodes);
        }
        EventKind::FaultStart { detail, .. } if detail.nodes.is_empty() => nodes,
        EventKind::FaultStart { detail, .. } => detail.nodes,
        EventKind::Crash { .. } | EventKind::DiskFault { .. } | EventKind::ThreadStall { .. } => {
            node_set(node_of(event))
        }
        _ => return false,
    };
    !victims.intersection(nodes).is_empty()
}

/// Returns `true` if a fault of the `links` comes between two of the `nodes`, or if one of them loses as
/// many peers as any other node does.
///
/// For example, the isolation of n5 cuts a link of every node, but is only a fault of n5.
fn separates(links: &[(NodeId, NodeId)], nodes: NodeSet) -> bool {
    let mut lost_peers: BTreeMap<NodeId, NodeSet> = BTreeMap::new();
    for (node, peer) in links.iter().flat_map(|&(from, to)| [(from, to), (to, from)]) {
        let peers = lost_peers.entry(node).or_default();
        *peers = peers.union(node_set([peer]));
    }

    let most = lost_peers.values().map(|peers| peers.len()).max();
    nodes
        .iter()
        .filter_map(|node| lost_peers.get(&node))
        .any(|peers| Some(peers.len()) == most || !peers.intersection(nodes).is_empty())
}
