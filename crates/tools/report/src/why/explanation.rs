//! The structure of an explanation, and its rendering as text and JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use squall_system::{HaltReason, MessageKind};
use squall_trace::{CrashKind, Event, EventKind, text};

use super::fact::{Claim, Fact};

/// The maximum number of characters shown of the contents of a message of an unknown kind.
const MAX_CONTENTS_CHARS: usize = 100;

/// The length of a request or a response in a table. It suffices for one with a short value.
const MAX_WIRE_CHARS: usize = 480;

/// The number of lines that a screen has for the sections of a summary. If there are more, the
/// timeline may be left out, so the summary of an unexplained failure first lists its faults.
const SCREEN_SECTION_LINES: usize = 12;

/// An explanation of a violation, or of another item in a trace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// A description of the violation or item.
    pub about: String,
    /// Whether a cause was sought. A broken protocol rule is its own cause.
    pub needs_cause: bool,
    /// The violated property, or `None` if the check that failed is unknown.
    pub property: Option<&'static str>,
    /// The steps in which a node misbehaved, starting with the most likely cause.
    pub findings: Vec<Fact>,
    /// Quotes of a server's output and the timeline, followed by sections that give more context, such as node states.
    pub sections: Vec<ExplanationSection>,
    /// A sentence that explains how the system numbers its terms, if that is unusual.
    pub(super) notation: Option<String>,
    /// The event that the timeline marks as the most important one.
    pub(super) marked: Option<u64>,
    /// The events that the facts cite, by sequence number.
    pub(super) events: BTreeMap<u64, Event>,
    /// The cited events in which a restarting node reports an entry from its disk.
    pub(super) recovered_entries: BTreeSet<u64>,
}

/// A list of related facts in an [`Explanation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplanationSection {
    /// The heading.
    pub title: &'static str,
    /// The facts. If not all of them can be shown, the last ones are the most relevant.
    pub facts: Vec<Fact>,
}

impl ExplanationSection {
    pub(super) const TIMELINE: &'static str = "Timeline";
    pub(super) const EXCHANGES: &'static str = "Requests and responses";
    pub(super) const RELEASES: &'static str = "Releases";
    pub(super) const ERRORS: &'static str = "Errors that the logs keep repeating";
    pub(super) const UNUSUAL: &'static str = "Errors and warnings that the trial never saw";

    /// The sections that a summary shows, in order.
    const LEADING: [&'static str; 4] =
        [Self::ERRORS, Self::EXCHANGES, Self::RELEASES, Self::TIMELINE];

    /// Returns `true` if a summary shows this section.
    fn is_leading(&self) -> bool {
        Self::LEADING.contains(&self.title)
    }

    /// Returns a key that sorts the leading sections before all others.
    pub(super) fn position(&self) -> usize {
        Self::LEADING.iter().position(|title| *title == self.title).unwrap_or(Self::LEADING.len())
    }
}

/// One line of a table: an event, or the state of a node.
struct Row {
    seq: Option<u64>,
    time: String,
    actor: String,
    text: String,
}

impl Explanation {
    /// Returns every fact in the explanation.
    pub fn facts(&self) -> impl Iterator<Item = &Fact> {
        self.findings.iter().chain(self.sections.iter().flat_map(|section| &section.facts))
    }

    /// Formats the explanation for an 80-column terminal: the violation, the findings and the
    /// timeline. A server's unusual errors follow. `max_rows` adds all other sections, with at most
    /// that many rows each.
    #[must_use]
    pub fn render(&self, max_rows: Option<usize>) -> String {
        const COLUMNS: usize = 80;
        let mut blocks = vec![wrap(&self.about, "", "    ", COLUMNS)];
        if let Some(property) = self.property {
            blocks.push(wrap(&format!("Property: {property}."), "", "    ", COLUMNS));
        }
        blocks.extend(self.conclusions(COLUMNS));

        blocks.extend(self.leading().map(|section| self.section(section, usize::MAX, COLUMNS)));
        for section in self.sections.iter().filter(|section| !section.is_leading()) {
            if section.title == ExplanationSection::UNUSUAL {
                blocks.push(self.section(section, usize::MAX, COLUMNS));
            } else if let Some(max_rows) = max_rows {
                blocks.push(self.section(section, max_rows, COLUMNS));
            }
        }
        blocks.join("\n\n") + "\n"
    }

    /// Formats the findings, brief quotes of a server's output, and the timeline, in lines of at
    /// most `columns` characters.
    #[must_use]
    pub fn summary(&self, columns: usize) -> String {
        let sections = self.leading().map(|section| match section.title {
            ExplanationSection::TIMELINE => self.section(section, usize::MAX, columns),
            _ => self.quotes(section, columns),
        });
        let sections: Vec<String> = sections.collect();
        let lines: usize = sections.iter().map(|section| section.lines().count()).sum();

        let mut blocks = self.conclusions(columns);
        let is_unexplained = self.needs_cause && !self.findings.iter().any(Fact::is_cause);
        if is_unexplained && lines > SCREEN_SECTION_LINES {
            blocks.extend(self.faults().map(|text| wrap(&text, "", "", columns)));
        }
        blocks.extend(sections);
        blocks.join("\n\n")
    }

    /// Returns a sentence that lists the faults in the timeline, if it has any.
    fn faults(&self) -> Option<String> {
        let timeline =
            self.leading().find(|section| section.title == ExplanationSection::TIMELINE)?;
        let events = timeline.facts.iter().filter(|fact| fact.claim == Claim::Happened {});
        let events = events.filter_map(|fact| self.events.get(&fact.step));
        let faults: Vec<String> = events.filter_map(describe_fault).collect();
        (!faults.is_empty()).then(|| format!("Recent faults: {}.", faults.join(", ")))
    }

    fn leading(&self) -> impl Iterator<Item = &ExplanationSection> {
        self.sections.iter().filter(|section| section.is_leading())
    }

    /// Formats a section that quotes a server, with one line for a request or a response and two for
    /// a line of its log.
    fn quotes(&self, section: &ExplanationSection, columns: usize) -> String {
        let quote = |fact: &Fact| {
            let (head, text, lines) = match (&self.events.get(&fact.step)?.kind, &fact.claim) {
                (EventKind::WireRequest { node, id, text }, _) => {
                    (format!("  {id} > n{node}  "), &**text, 1)
                }
                (EventKind::WireResponse { node, id, text }, _) => {
                    (format!("  {id} < n{node}  "), &**text, 1)
                }
                (EventKind::Launch { node, release, command, .. }, _) => {
                    (format!("  n{node}  {release:<8}  "), command.first()?.as_str(), 1)
                }
                (EventKind::Log { node, text, .. }, Claim::Repeated { count, .. }) => {
                    (format!("  n{node}, {count} times: "), without_timestamp(text), 2)
                }
                _ => return None,
            };
            // Wrapping leaves the end of a line unused.
            let room = (columns * lines).saturating_sub(head.len() + (lines - 1) * columns / 4);
            Some(wrap(&clip(text, room), &head, "    ", columns))
        };

        let mut lines = vec![format!("{}:", section.title)];
        lines.extend(section.facts.iter().filter_map(quote));
        lines.join("\n")
    }

    /// Formats each finding, and then the notation, as a paragraph.
    fn conclusions(&self, columns: usize) -> Vec<String> {
        let paragraph = |fact: &Fact| wrap(&abbreviate(&fact.to_string()), "", "", columns);
        let notation = self.notation.iter().map(|text| wrap(text, "", "", columns));
        self.findings.iter().map(paragraph).chain(notation).collect()
    }

    /// Returns the explanation as a JSON object. Each fact has the fields `kind`, `node`, `seq`,
    /// `text` and `evidence`, which lists the cited events.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let event = |seq: &u64| {
            let event = self.events.get(seq)?;
            let row = self.event_row(*seq)?;
            Some(json!({ "seq": seq, "t": event.at, "who": row.actor, "text": row.text }))
        };
        let fact = |fact: &Fact| {
            json!({
                "kind": fact.claim.name(),
                "node": fact.node.map(|node| format!("n{node}")),
                "seq": fact.step,
                "text": self.row(fact).map_or_else(|| fact.to_string(), |row| row.text),
                "evidence": fact.evidence.iter().filter_map(event).collect::<Vec<_>>(),
            })
        };
        let facts = |facts: &[Fact]| facts.iter().map(fact).collect::<Vec<_>>();
        let section = |section: &ExplanationSection| {
            let facts = facts(&section.facts);
            json!({ "title": section.title, "facts": facts })
        };

        json!({
            "type": "why",
            "marked": self.marked,
            "needs_cause": self.needs_cause,
            "about": self.about,
            "property": self.property,
            "notation": self.notation,
            "findings": facts(&self.findings),
            "sections": self.sections.iter().map(section).collect::<Vec<_>>(),
        })
    }

    /// Formats a section's title and its last `max_rows` rows.
    fn section(&self, section: &ExplanationSection, max_rows: usize, columns: usize) -> String {
        let last = self.events.values().next_back();
        let seq_width = last.map_or(0, |event| event.seq.to_string().len());
        let time_width = last.map_or(0, |event| text::format_time(event.at).len());

        let mut lines = vec![format!("{}:", section.title)];
        let hidden = section.facts.len().saturating_sub(max_rows);
        if hidden > 0 {
            lines.push(format!("  ({hidden} more not shown)"));
        }

        for Row { seq, time, actor, text } in
            section.facts[hidden..].iter().filter_map(|fact| self.row(fact))
        {
            let mark = if seq == self.marked { '>' } else { ' ' };
            let head = match seq {
                Some(seq) => {
                    format!("{mark} seq {seq:<seq_width$} {time:>time_width$} {actor:<2}  ")
                }
                None => format!("  {actor}  "),
            };
            lines.push(wrap(&text, &head, &" ".repeat(head.len() + 2), columns));
        }
        lines.join("\n")
    }

    fn event_row(&self, seq: u64) -> Option<Row> {
        let event = self.events.get(&seq)?;
        let mut described = text::describe_event(&event.kind);
        if let EventKind::Send { summary, contents: Some(contents), .. } = &event.kind
            && summary.kind == MessageKind::Other
        {
            let contents = crate::lanes::truncate(contents, MAX_CONTENTS_CHARS);
            described = format!("{described}: {contents}");
        }

        // A restarting node reports the log that it recovered as a series of appends.
        if self.recovered_entries.contains(&seq) {
            described = described.replacen("appends", "recovers", 1);
        }

        // The sequence number already identifies a message, so its ID is left out.
        let id = event.kind.subject().message.map_or(String::new(), |id| format!(" [{id}]"));
        let time = text::format_time(event.at);
        let actor = text::actor_name(&event.kind);
        let text = match event.kind {
            // A long word is often the whole body, so it must not be abbreviated like a value.
            EventKind::WireRequest { .. } | EventKind::WireResponse { .. } => {
                clip(&described, MAX_WIRE_CHARS)
            }
            _ => abbreviate(&described.replacen(&id, "", 1)),
        };
        Some(Row { seq: Some(seq), time, actor, text })
    }

    /// Returns the table row for a fact, or `None` if the fact is displayed as a sentence instead.
    fn row(&self, fact: &Fact) -> Option<Row> {
        match &fact.claim {
            Claim::Happened {} => self.event_row(fact.step),
            Claim::Repeated { .. } => self
                .event_row(fact.step)
                .map(|row| Row { text: format!("{} ({})", row.text, fact.claim), ..row }),
            Claim::State { state } => {
                let actor = format!("n{}", fact.node?);
                Some(Row { seq: None, time: String::new(), actor, text: state.to_string() })
            }
            _ => None,
        }
    }
}

/// Describes a fault, a crash or a restart in a few words.
fn describe_fault(event: &Event) -> Option<String> {
    let description = match &event.kind {
        EventKind::Crash { node, how: CrashKind::Power, .. } => format!("n{node} lost power"),
        EventKind::Crash { node, .. } => format!("n{node} was killed"),
        EventKind::Halt { node, reason: HaltReason::Stopped, .. } => format!("n{node} was stopped"),
        EventKind::Halt { node, .. } | EventKind::Panic { node, .. } => format!("n{node} exited"),
        EventKind::Start { node, incarnation: 1.., .. } => format!("n{node} restarted"),
        EventKind::ThreadStall { node, .. } => format!("a thread of n{node} stalled"),
        EventKind::DiskFault { node, what, .. } => format!("{} on n{node}", what.name()),
        EventKind::FaultStart { kind, detail, .. } if detail.nodes.is_empty() => {
            kind.name().to_owned()
        }
        EventKind::FaultStart { kind, detail, .. } => {
            format!("{} of {}", kind.name(), detail.nodes)
        }
        _ => return None,
    };
    Some(format!("{description} at {}", text::format_time(event.at)))
}

/// Wraps `text` without breaking a set of nodes such as `{n1 n2}`.
fn wrap(text: &str, first: &str, rest: &str, columns: usize) -> String {
    const NO_BREAK_SPACE: &str = "\u{a0}";
    // Longer text in braces may be broken, so that it fits on a line.
    const MAX_SET_BYTES: usize = 40;

    let protect = |part: &str| match part.split_once('}') {
        Some((set, after)) if set.len() < MAX_SET_BYTES => {
            format!("{}}}{after}", set.replace(' ', NO_BREAK_SPACE))
        }
        _ => part.to_owned(),
    };
    let text: String = text.split_inclusive('{').map(protect).collect();

    let options = textwrap::Options::new(columns).initial_indent(first).subsequent_indent(rest);
    let options = options.word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::fill(&text, options.break_words(false)).replace(NO_BREAK_SPACE, " ")
}

/// Returns a log line without its leading words that contain digits.
fn without_timestamp(line: &str) -> &str {
    let mut rest = line.trim_start();
    while let Some((word, after)) = rest.split_once(' ')
        && word.contains(|c: char| c.is_ascii_digit())
        && !word.contains('{')
    {
        rest = after.trim_start();
    }
    rest
}

/// Puts `text` on one line of at most `width` characters, by omitting its middle.
fn clip(text: &str, width: usize) -> String {
    const GAP: &str = " .. ";
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let chars: Vec<char> = text.chars().filter(|c| !c.is_control()).collect();
    if chars.len() <= width {
        return String::from_iter(chars);
    }

    let half = width.saturating_sub(GAP.len()) / 2;
    let start = String::from_iter(&chars[..half]);
    let end = String::from_iter(&chars[chars.len() - half..]);
    format!("{start}{GAP}{end}")
}

/// Shortens very long words, which are usually padded keys or values, and very long messages.
pub(super) fn abbreviate(text: &str) -> String {
    const MAX_WORD_CHARS: usize = 56;
    // A path is only useful if it is complete.
    const MAX_PATH_CHARS: usize = 160;
    const MAX_WORDS: usize = 120;

    let words =
        text.split_whitespace().enumerate().take(MAX_WORDS + 1).map(|(at, word)| match word {
            _ if at == MAX_WORDS => "..".to_owned(),
            _ if word.contains('/') && word.len() <= MAX_PATH_CHARS => word.to_owned(),
            _ if word.chars().count() <= MAX_WORD_CHARS => word.to_owned(),
            _ => word.chars().take(MAX_WORD_CHARS / 2).chain("..".chars()).collect(),
        });
    words.collect::<Vec<String>>().join(" ")
}
