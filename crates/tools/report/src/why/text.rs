//! How is an explanation read in a terminal?

use super::reason::{Explanation, Reason};

/// How many lines a tree has, if nobody asks for all of it.
pub const LINES_MAX: usize = 30;

/// How wide the words of a reason are at most.
const WHAT_WIDTH: usize = 84;

/// Columns of a terminal. The numbers of events are below each other as far as they fit.
const COLUMNS: usize = 80;

/// A line before it is aligned.
struct Line {
    time: String,
    who: String,
    what: String,
    seq: Option<u64>,
}

impl Explanation {
    /// The sentence and the tree, newest first. Of more than `lines_max` reasons the deepest ones are
    /// left out.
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

/// How many reasons there are down to a depth.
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
        folded => format!(" (and {folded} more)"),
    };
    lines.push(Line {
        time: reason.at.map_or("never".into(), squall_trace::text::time),
        who: reason.actor.clone(),
        what: cut(&format!("{}{}{more}", "  ".repeat(indent), reason.description)),
        seq: reason.seq,
    });
    reason.because.iter().for_each(|reason| add(reason, indent + 1, depth - 1, lines));
}

/// The words of a reason, not wider than their column.
fn cut(what: &str) -> String {
    if what.chars().count() <= WHAT_WIDTH {
        return what.to_owned();
    }
    what.chars().take(WHAT_WIDTH - 2).chain("..".chars()).collect()
}
