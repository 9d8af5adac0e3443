//! The types that represent an explanation, and their formatting as text.

use squall_system::{Nanos, NodeId};
use squall_trace::{Event, text};

/// The default limit on the number of events in a formatted explanation.
pub const DEFAULT_MAX_LINES: usize = 30;

/// The maximum width of an event's description, in characters.
const MAX_DESCRIPTION_WIDTH: usize = 84;

/// The assumed terminal width. Sequence numbers are aligned in a column if they fit.
const COLUMNS: usize = 80;

/// An explanation of a violation or other event: a prose summary, and a tree of the events that
/// support it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// A description of the violation, event or other target that is explained.
    pub about: String,
    /// A summary of the cause, in a few sentences.
    pub sentence: String,
    /// The supporting events, newest first.
    pub reasons: Vec<Reason>,
}

/// One item in an explanation's tree of causes: either an event, or an event that should have
/// occurred but didn't.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reason {
    /// The sequence number of the event, or `None` for a missing event.
    pub seq: Option<u64>,
    /// The virtual time in nanoseconds, or `None` for a missing event.
    pub at: Option<Nanos>,
    /// The node or client at which the event occurred, or `--` for a cluster-wide event.
    pub actor: String,
    /// A description of the event.
    pub description: String,
    /// The number of additional, similar events that were omitted from the explanation in favor of
    /// this one.
    pub omitted: u64,
    /// The causes of the event, newest first.
    pub because: Vec<Reason>,
}

impl Explanation {
    pub(crate) fn new(sentence: impl Into<String>, reasons: Vec<Reason>) -> Explanation {
        Explanation { about: String::new(), sentence: sentence.into(), reasons }
    }

    /// Sorts the top-level reasons newest first and merges duplicates. A reason for a missing event
    /// has no time, so it stays directly after the reason that it originally followed.
    pub(crate) fn sorted(mut self) -> Explanation {
        let mut position = u64::MAX;
        let mut placed: Vec<(u64, Reason)> = Vec::new();
        for reason in self.reasons {
            position = reason.seq.unwrap_or(position);
            let same = placed.iter_mut().find(|(_, other)| other.seq == reason.seq);
            match same.filter(|_| reason.seq.is_some()) {
                Some((_, other)) if other.because.is_empty() => other.because = reason.because,
                Some(_) => {}
                None => placed.push((position, reason)),
            }
        }
        placed.sort_by_key(|(position, _)| std::cmp::Reverse(*position));
        self.reasons = placed.into_iter().map(|(_, reason)| reason).collect();
        self
    }

    /// Returns the number of reasons in the whole tree.
    #[must_use]
    pub fn len(&self) -> usize {
        self.reasons.iter().map(Reason::len).sum()
    }

    /// Returns `true` if there are no supporting events.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.reasons.is_empty()
    }

    /// Formats the summary followed by the tree of events, newest first. If there are more than
    /// `lines_max` events, the most deeply nested ones are omitted.
    #[must_use]
    pub fn render(&self, lines_max: usize) -> String {
        let deepest = (0..).find(|depth| {
            *depth > 12 || count(&self.reasons, depth + 1) == count(&self.reasons, *depth)
        });
        let mut depth = deepest.unwrap_or_default();
        while depth > 1 && count(&self.reasons, depth) > lines_max {
            depth -= 1;
        }
        let mut lines = Vec::new();
        self.reasons.iter().for_each(|reason| add(reason, 0, depth, &mut lines));
        let hidden = self.len().saturating_sub(lines.len().min(lines_max));
        lines.truncate(lines_max);
        let width = |cell: fn(&Line) -> &str| {
            lines.iter().map(|line| cell(line).chars().count()).max().unwrap_or(0)
        };
        let (time, who) = (width(|line| &line.time), width(|line| &line.who));
        let seq = lines.iter().filter_map(|line| line.seq).max().unwrap_or(0).to_string().len();
        let what = width(|line| &line.what).min(COLUMNS.saturating_sub(time + who + seq + 10));
        let mut text = format!("{}\n\n{}\n\n", self.about, self.sentence);
        for line in &lines {
            let seq = line.seq.map_or(String::new(), |seq| format!("  seq {seq}"));
            let words =
                format!("{:>time$}  {:<who$}  {:<what$}{seq}", line.time, line.who, line.what);
            text += words.trim_end();
            text.push('\n');
        }
        if hidden > 0 {
            text += &format!("{hidden} earlier causes are not shown\n");
        }
        text
    }
}

impl Reason {
    /// Creates a reason from an event, with its standard description.
    pub(crate) fn of(event: &Event) -> Reason {
        Reason::described(event, text::describe(&event.kind))
    }

    /// Creates a reason from an event, with a custom description.
    pub(crate) fn described(event: &Event, what: impl Into<String>) -> Reason {
        Reason {
            seq: Some(event.seq),
            at: Some(event.at),
            actor: text::actor_name(&event.kind),
            description: abbreviate(&what.into()),
            ..Reason::default()
        }
    }

    /// Creates a reason for an event that should have occurred but didn't.
    pub(crate) fn absent(who: impl Into<String>, what: impl Into<String>) -> Reason {
        Reason { actor: who.into(), description: what.into(), ..Reason::default() }
    }

    /// Creates a reason for an event that should have occurred at `node` but didn't.
    pub(crate) fn missing(node: NodeId, what: impl Into<String>) -> Reason {
        Reason::absent(format!("n{node}"), what)
    }

    /// Adds causes to this reason.
    pub(crate) fn because(mut self, reasons: impl IntoIterator<Item = Reason>) -> Reason {
        self.because.extend(reasons);
        self
    }

    /// Records that `count` more events similar to this one were omitted.
    pub(crate) fn with_similar(mut self, count: usize) -> Reason {
        self.omitted += count as u64;
        self
    }

    /// Returns the number of reasons in this subtree, including this one.
    fn len(&self) -> usize {
        1 + self.because.iter().map(Reason::len).sum::<usize>()
    }
}

/// Abbreviates very long words in `text`, which are usually padded keys or values.
pub(crate) fn abbreviate(text: &str) -> String {
    const MAX_WORD_LENGTH: usize = 48;
    let words = text.split(' ').map(|word| match word.chars().count() > MAX_WORD_LENGTH {
        true => word.chars().take(MAX_WORD_LENGTH / 4).chain("..".chars()).collect(),
        false => word.to_owned(),
    });
    words.collect::<Vec<String>>().join(" ")
}

/// The cells of one output line, before alignment.
struct Line {
    time: String,
    who: String,
    what: String,
    seq: Option<u64>,
}

/// Returns the number of reasons in the first `depth` levels of the tree.
fn count(reasons: &[Reason], depth: usize) -> usize {
    match depth {
        0 => 0,
        _ => reasons.iter().map(|reason| 1 + count(&reason.because, depth - 1)).sum(),
    }
}

fn add(reason: &Reason, indent: usize, depth: usize, lines: &mut Vec<Line>) {
    if depth == 0 {
        return;
    }
    let more = match reason.omitted {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    lines.push(Line {
        time: reason.at.map_or("never".into(), squall_trace::text::time),
        who: reason.actor.clone(),
        what: truncate(
            &format!("{}{}{more}", "  ".repeat(indent), reason.description),
            MAX_DESCRIPTION_WIDTH,
        ),
        seq: reason.seq,
    });
    reason.because.iter().for_each(|reason| add(reason, indent + 1, depth - 1, lines));
}

/// Shortens `text` to `width` characters, ending in `..` if it was longer.
pub(crate) fn truncate(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    text.chars().take(width - 2).chain("..".chars()).collect()
}
