//! What did the nodes do, side by side? A run as text: time runs down, and each node has a lane.
//!
//! | In a lane | |
//! |---|---|
//! | `L2` | leads term 2 |
//! | `?3` | asks for votes in term 3 |
//! | `\|` | follows |
//! | `:` | learns, without a vote |
//! | `x` | does not run |
//! | `o--->`, `o--x` | a message that arrives, one that is lost |

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{NodeId, Note, Role};
use squall_trace::{Event, Kind, MessageId, Query, text};

/// How many rows are drawn, if nobody asks for more.
pub const ROWS_MAX: usize = 60;

/// How wide a lane is, of a few nodes and of many.
const LANE_WIDTHS: [usize; 2] = [7, 5];
/// Nodes whose lanes are wide.
const FEW: usize = 5;
/// How wide a row is.
const ROW_WIDTH: usize = 80;
/// How wide the words beside the lanes are at least.
const WHAT_WIDTH_MIN: usize = 24;

/// The lanes of all nodes, with a row for each event that the query wants; without one, for each that
/// changes what a node is. The events that prove the first violation are marked by `!`, and of more than
/// `rows_max` rows those before the last of them are drawn.
#[must_use]
pub fn lanes(events: &[Event], query: Option<&Query>, rows_max: usize) -> String {
    let core = core(events);
    let last = core.last().copied().unwrap_or(u64::MAX);
    let mut drawn = Lanes::new(events);
    let (mut rows, mut until) = (Vec::new(), 0);
    for event in events {
        drawn.observe(event);
        let is_proof = core.contains(&event.seq);
        let wanted = query.map_or(matters(&event.kind), |query| query.matches(event));
        if wanted || is_proof && query.is_none() {
            rows.push(drawn.row(event, is_proof));
            until = if event.seq <= last { rows.len() } else { until };
        }
    }
    let end = rows.len().min(until + rows_max / 6);
    let begin = end.saturating_sub(rows_max);
    let mut out = drawn.head();
    if begin > 0 {
        out += &format!("{begin} earlier rows are not shown\n");
    }
    out += &rows[begin..end].concat();
    if end < rows.len() {
        out += &format!("{} later rows are not shown\n", rows.len() - end);
    }
    out
}

/// The events that prove the violation that was proven first.
fn core(events: &[Event]) -> Vec<u64> {
    let found = events.iter().filter_map(|event| match &event.kind {
        Kind::Violation { found } if !found.core.is_empty() => Some(&found.core),
        _ => None,
    });
    found.min_by_key(|core| core.last().copied()).cloned().unwrap_or_default()
}

/// Whether an event changes the role of a node, or whether it runs.
fn matters(kind: &Kind) -> bool {
    match kind {
        Kind::Note { note, .. } => matches!(
            note,
            Note::Role { .. }
                | Note::Conf { .. }
                | Note::SnapshotInstalled { .. }
                | Note::TailCut { .. }
                | Note::Transfer { .. }
        ),
        Kind::Start { .. }
        | Kind::Crash { .. }
        | Kind::Halt { .. }
        | Kind::Panic { .. }
        | Kind::DiskFault { .. }
        | Kind::FaultStart { .. }
        | Kind::FaultEnd { .. }
        | Kind::Phase { .. }
        | Kind::Violation { .. } => true,
        _ => false,
    }
}

/// The content of each lane, and the fate of each message.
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
                Kind::Start { node, .. } => {
                    states.insert(*node, String::new());
                }
                Kind::Drop { message, .. } => {
                    lost.insert(*message);
                }
                _ => {}
            }
        }
        Lanes { states, lost }
    }

    fn observe(&mut self, event: &Event) {
        let (node, state) = match &event.kind {
            Kind::Start { node, .. } => (node, "|".to_owned()),
            Kind::Crash { node, .. } | Kind::Halt { node, .. } | Kind::Panic { node, .. } => {
                (node, "x".to_owned())
            }
            Kind::Note { node, note: Note::Role { role, term, .. } } => {
                let state = match role {
                    Role::Leader => format!("L{term}"),
                    Role::Candidate | Role::PreCandidate => format!("?{term}"),
                    Role::Follower => "|".to_owned(),
                    Role::Learner => ":".to_owned(),
                };
                (node, state)
            }
            _ => return,
        };
        self.states.insert(*node, state);
    }

    /// How wide a lane is.
    fn width(&self) -> usize {
        LANE_WIDTHS[usize::from(self.states.len() > FEW)]
    }

    fn head(&self) -> String {
        let width = self.width();
        let names = self.states.keys().map(|node| format!("{:^width$}", format!("n{node}")));
        format!("{:>9} {}\n", "", names.collect::<String>()).trim_end().to_owned() + "\n"
    }

    /// The column in the middle of a node's lane.
    fn column(&self, node: NodeId) -> Option<usize> {
        let lane = self.states.keys().position(|other| *other == node)?;
        Some(lane * self.width() + (self.width() - 1) / 2)
    }

    fn row(&self, event: &Event, is_proof: bool) -> String {
        let width = self.width();
        let lanes: String = self.states.values().map(|state| format!("{state:^width$}")).collect();
        let mut lanes: Vec<char> = lanes.chars().collect();
        if let Kind::Send { message, .. } = &event.kind {
            self.arrow(*message, &mut lanes);
        }
        let lanes: String = lanes.into_iter().collect();
        let words = format!("{} {}", text::who(&event.kind), text::what(&event.kind));
        let mark = if is_proof { '!' } else { ' ' };
        let row = format!("{:>9}{mark}{lanes} ", text::time(event.at));
        let room = ROW_WIDTH.saturating_sub(row.len()).max(WHAT_WIDTH_MIN);
        let words = match words.chars().count() > room {
            true => words.chars().take(room - 2).chain("..".chars()).collect(),
            false => words,
        };
        format!("{row}{words}\n")
    }

    /// Draws a message over the lanes that it passes.
    fn arrow(&self, message: MessageId, lanes: &mut [char]) {
        let (Some(from), Some(to)) = (self.column(message.from), self.column(message.to)) else {
            return;
        };
        let is_lost = self.lost.contains(&message);
        // A lost message gets half of the way.
        let end = if is_lost { (from + to) / 2 } else { to };
        for place in from.min(end)..=from.max(end) {
            if let Some(cell) = lanes.get_mut(place) {
                *cell = '-';
            }
        }
        let head = match (is_lost, from < to) {
            (true, _) => 'x',
            (false, true) => '>',
            (false, false) => '<',
        };
        for (place, mark) in [(from, 'o'), (end, head)] {
            if let Some(cell) = lanes.get_mut(place) {
                *cell = mark;
            }
        }
    }
}
