//! Draws a run as text, with time running down and one column (lane) per node.
//!
//! | Symbol | Meaning |
//! |---|---|
//! | `L2` | leader in term 2 |
//! | `?3` | candidate or pre-candidate in term 3 |
//! | `\|` | follower |
//! | `:` | learner |
//! | `x` | down |
//! | `o--->` | a message that is delivered |
//! | `o--x` | a message that is dropped |

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{NodeId, RaftEvent, RaftTerm, Role};
use squall_trace::{Event, EventKind, MessageId, Query, text};

/// The default maximum number of rows in a text timeline.
pub const DEFAULT_MAX_ROWS: usize = 60;

/// The rows after the violation may take one in this many of a timeline's rows.
const LATER_ROWS_DIVISOR: usize = 6;

/// The width of each node's column, in characters: first for small clusters, then for large ones.
const LANE_WIDTHS: [usize; 2] = [7, 5];
/// The maximum number of nodes for which the wider column width is used.
const MAX_WIDE_LANES: usize = 5;
/// The target width of a row, in characters.
const ROW_WIDTH: usize = 80;
/// The minimum width of the event description.
const MIN_TEXT_WIDTH: usize = 24;

/// Draws a text timeline with one row for each event that matches `query`. Without a query, draws
/// role changes, crashes, faults and other significant events.
///
/// Events that are evidence for the first violation are marked with `!`. If there are more than
/// `max_rows` rows, only those that lead up to the violation and a few after it are shown.
#[must_use]
pub fn render_lanes(events: &[Event], query: Option<&Query>, max_rows: usize) -> String {
    let core = evidence(events);
    let last = core.last().copied().unwrap_or(u64::MAX);

    let mut drawn = Lanes::new(events);
    let mut rows = Vec::new();
    let mut rows_until_violation = 0;
    for event in events {
        drawn.observe(event);
        let is_evidence = core.contains(&event.seq);
        let is_wanted = match query {
            Some(query) => query.matches(event),
            None => is_evidence || is_significant(&event.kind),
        };
        if is_wanted {
            rows.push(drawn.render_row(event, is_evidence));
            if event.seq <= last {
                rows_until_violation = rows.len();
            }
        }
    }

    let end = rows.len().min(rows_until_violation + max_rows / LATER_ROWS_DIVISOR);
    let begin = end.saturating_sub(max_rows);
    let mut out = drawn.render_header();
    if begin > 0 {
        out += &format!("{begin} earlier rows are not shown\n");
    }
    out += &rows[begin..end].concat();
    if end < rows.len() {
        out += &format!("{} later rows are not shown\n", rows.len() - end);
    }
    out
}

/// Returns the sequence numbers of the events that the earliest violation cites as evidence.
/// Violations are ordered by the last event that they cite.
fn evidence(events: &[Event]) -> Vec<u64> {
    let violations = events.iter().filter_map(|event| event.kind.violation());
    let evidence = violations.map(|violation| &violation.core).filter(|core| !core.is_empty());
    evidence.min_by_key(|core| core.last().copied()).cloned().unwrap_or_default()
}

/// Returns `true` if an event is significant enough to be drawn by default.
fn is_significant(kind: &EventKind) -> bool {
    match kind {
        EventKind::Raft { raft_event, .. } => matches!(
            raft_event,
            RaftEvent::Role { .. }
                | RaftEvent::Conf { .. }
                | RaftEvent::SnapshotInstalled { .. }
                | RaftEvent::TornTail { .. }
                | RaftEvent::Transfer { .. }
        ),
        EventKind::Start { .. }
        | EventKind::Role { .. }
        | EventKind::Crash { .. }
        | EventKind::Halt { .. }
        | EventKind::Panic { .. }
        | EventKind::ThreadPanic { .. }
        | EventKind::AssertionFailed { .. }
        | EventKind::DiskFault { .. }
        | EventKind::FaultStart { .. }
        | EventKind::FaultEnd { .. }
        | EventKind::Phase { .. }
        | EventKind::Violation { .. } => true,
        _ => false,
    }
}

fn role_symbol(role: Role, term: Option<u64>) -> String {
    let term = term.map_or(String::new(), |term| RaftTerm(term).number().to_string());
    match role {
        Role::Leader => format!("L{term}"),
        Role::Candidate | Role::PreCandidate => format!("?{term}"),
        Role::Follower => "|".to_owned(),
        Role::Learner => ":".to_owned(),
    }
}

/// The state needed to draw a timeline: the current symbol in each node's column, and the set of
/// messages that are dropped during the run.
struct Lanes {
    states: BTreeMap<NodeId, String>,
    lost: BTreeSet<MessageId>,
}

impl Lanes {
    fn new(events: &[Event]) -> Lanes {
        let mut states = BTreeMap::new();
        let mut lost = BTreeSet::new();
        for event in events {
            match &event.kind {
                EventKind::Start { node, .. } => {
                    states.insert(*node, String::new());
                }
                EventKind::Drop { message, .. } => {
                    lost.insert(*message);
                }
                _ => {}
            }
        }
        Lanes { states, lost }
    }

    fn observe(&mut self, event: &Event) {
        let (node, state) = match &event.kind {
            EventKind::Start { node, .. } => (node, "|".to_owned()),
            EventKind::Crash { node, .. }
            | EventKind::Halt { node, .. }
            | EventKind::Panic { node, .. } => (node, "x".to_owned()),
            EventKind::Raft { node, raft_event: RaftEvent::Role { role, term, .. } } => {
                (node, role_symbol(*role, Some(*term)))
            }
            EventKind::Role { node, role, term } => (node, role_symbol(*role, *term)),
            _ => return,
        };
        self.states.insert(*node, state);
    }

    /// Returns the width of each lane, in characters.
    fn width(&self) -> usize {
        LANE_WIDTHS[usize::from(self.states.len() > MAX_WIDE_LANES)]
    }

    fn render_header(&self) -> String {
        let width = self.width();
        let names = self.states.keys().map(|node| format!("{:^width$}", format!("n{node}")));
        format!("{:>9} {}\n", "", names.collect::<String>()).trim_end().to_owned() + "\n"
    }

    /// Returns the character position of the center of a node's column.
    fn column(&self, node: NodeId) -> Option<usize> {
        let lane = self.states.keys().position(|other| *other == node)?;
        Some(lane * self.width() + (self.width() - 1) / 2)
    }

    fn render_row(&self, event: &Event, is_evidence: bool) -> String {
        let width = self.width();
        let lanes: String = self.states.values().map(|state| format!("{state:^width$}")).collect();
        let mut lanes: Vec<char> = lanes.chars().collect();
        if let EventKind::Send { message, .. } = &event.kind {
            self.arrow(*message, &mut lanes);
        }
        let lanes: String = lanes.into_iter().collect();

        let description =
            format!("{} {}", text::actor_name(&event.kind), text::describe_event(&event.kind));
        let mark = if is_evidence { '!' } else { ' ' };
        let row = format!("{:>9}{mark}{lanes} ", text::format_time(event.at));
        let room = ROW_WIDTH.saturating_sub(row.len()).max(MIN_TEXT_WIDTH);
        let description = text::truncate(&description, room);
        format!("{row}{description}\n")
    }

    /// Draws the arrow for a message across the lanes between its sender and receiver.
    fn arrow(&self, message: MessageId, lanes: &mut [char]) {
        let (Some(from), Some(to)) = (self.column(message.from), self.column(message.to)) else {
            return;
        };

        let is_lost = self.lost.contains(&message);
        // A dropped message stops halfway.
        let end = if is_lost { (from + to) / 2 } else { to };
        lanes[from.min(end)..=from.max(end)].fill('-');

        lanes[from] = 'o';
        lanes[end] = match (is_lost, from < to) {
            (true, _) => 'x',
            (false, true) => '>',
            (false, false) => '<',
        };
    }
}
