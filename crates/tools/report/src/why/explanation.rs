//! The structure of an explanation, and its rendering as text and JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use squall_system::diagnostics::LogRecord;
use squall_system::{DiskFault, MessageKind, NodeId};
use squall_trace::text::STACKS_TARGET;
use squall_trace::{Event, EventKind, SourceName, text};

use super::fact::{Claim, DisplayTime, Fact};
use super::timeline::{MAX_LOG_LINES, Timeline, sort_by_time};

/// The maximum number of characters shown of the contents of a message of an unknown kind.
const MAX_CONTENTS_CHARS: usize = 100;

/// The length of a request or a response in a table. It suffices for one with a short value.
const MAX_WIRE_CHARS: usize = 480;

/// The number of unsynced files that the row of a power failure names.
const MAX_NAMED_FILES: usize = 3;

/// The length of a log line in a table.
const MAX_LOG_CHARS: usize = 160;

/// The number of rows of the timeline that a summary needs more than anything but the first clue.
const ESSENTIAL_ROWS: usize = 4;

/// The number of groups of stacks that are shown for the suspect node, and for each other node.
const MAX_STACKS: [usize; 2] = [20, 3];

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
    pub clues: Vec<Fact>,
    /// The timeline and quotes of a server's output, followed by sections that give more context.
    pub sections: Vec<ExplanationSection>,
    /// A sentence that explains how the system numbers its terms, if that is unusual.
    pub(super) notation: Option<String>,
    /// The step in which a node deviated, if the events show one.
    pub(super) marked: Option<u64>,
    /// The rows of the timeline, most important first.
    pub(super) timeline: Timeline,
    /// Whether the violation is a stall.
    pub(super) is_stall: bool,
    /// The suspect node, and the event around which its log is quoted.
    pub(super) focus: Option<(NodeId, u64)>,
    /// The events that the facts cite, by sequence number.
    pub(super) events: BTreeMap<u64, Event>,
    /// The cited events in which a restarting node reports an entry from its disk.
    pub(super) recovered_entries: BTreeSet<u64>,
    /// The files with unsynced writes at each cited power failure that has lost data.
    pub(super) files_at_risk: BTreeMap<u64, Vec<String>>,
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
    const STACKS: &'static str = "Stacks at the deadline";

    /// The sections that a summary shows, in order.
    const LEADING: [&'static str; 4] =
        [Self::TIMELINE, Self::STACKS, Self::EXCHANGES, Self::RELEASES];

    /// Returns `true` if a summary shows this section.
    fn is_leading(&self) -> bool {
        Self::LEADING.contains(&self.title)
    }

    /// Returns a key that sorts the leading sections first.
    fn position(&self) -> usize {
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
        self.clues.iter().chain(self.sections.iter().flat_map(|section| &section.facts))
    }

    /// Adds the log records of a run: the suspect node's lines around the decisive step, and the
    /// stacks of a stall. The output of a server needs no records, because it consists of events.
    #[must_use]
    pub fn with_logs(mut self, logs: &[LogRecord]) -> Explanation {
        let Some((suspect, step)) = self.focus else { return self };
        let fact = |record: &LogRecord, claim| {
            let step = record.turn.events.saturating_sub(1);
            Fact { node: Some(record.turn.node), step, claim, evidence: vec![step] }
        };

        let (mut stacks, mut lines): (Vec<_>, Vec<_>) =
            logs.iter().partition(|record| record.target == STACKS_TARGET);
        lines.retain(|record| record.turn.node == suspect);
        lines.sort_by_key(|record| (record.turn.events.abs_diff(step), record.level));
        self.timeline.weave(lines.iter().take(MAX_LOG_LINES).map(|record| {
            let at = DisplayTime(record.turn.at);
            fact(record, Claim::Logged { at, text: record.message.clone() })
        }));

        if self.is_stall && !stacks.is_empty() {
            stacks.sort_by_key(|record| (record.turn.node != suspect, record.turn.node));
            let stack =
                |record: &LogRecord| fact(record, Claim::Stack { text: record.message.clone() });
            let nodes = stacks.chunk_by(|one, next| one.turn.node == next.turn.node);
            let shown = nodes.flat_map(|groups| {
                groups.iter().take(MAX_STACKS[usize::from(groups[0].turn.node != suspect)])
            });
            let facts = shown.copied().map(stack).collect();
            self.sections.push(ExplanationSection { title: ExplanationSection::STACKS, facts });
        }
        self.arrange();
        self
    }

    /// Turns the rows of the timeline into its section, and sorts the sections.
    pub(super) fn arrange(&mut self) {
        let title = ExplanationSection::TIMELINE;
        self.sections.retain(|section| section.title != title);

        let mut facts = self.timeline.rows.clone();
        self.sort(&mut facts);
        if !facts.is_empty() {
            self.sections.push(ExplanationSection { title, facts });
        }
        self.sections.sort_by_key(ExplanationSection::position);
    }

    /// Sorts the rows of a timeline in the order in which they have happened.
    ///
    /// A server's failed or damaged reads are only recorded at the end of its turn, after the log lines
    /// in which it has reacted to them. So each moves ahead of its node's lines of the same instant.
    fn sort(&self, rows: &mut [Fact]) {
        sort_by_time(rows);

        let event_of = |row: &Fact| self.events.get(&row.step).filter(|_| row.is_event());
        for position in 1..rows.len() {
            let Some(read) = event_of(&rows[position]).filter(|event| is_bad_read(event)) else {
                continue;
            };
            let is_reaction = |row: &&Fact| {
                event_of(row).is_some_and(|event| {
                    let is_line = matches!(event.kind, EventKind::Log { .. });
                    is_line && event.at == read.at && row.node == rows[position].node
                })
            };
            let reactions = rows[..position].iter().rev().take_while(is_reaction).count();
            rows[position - reactions..=position].rotate_right(1);
        }
    }

    /// Formats the explanation for an 80-column terminal: the violation, the clues, the timeline
    /// and quotes of a server's output. `max_rows` adds all other sections, with at most that many
    /// rows each.
    #[must_use]
    pub fn render(&self, max_rows: Option<usize>) -> String {
        const COLUMNS: usize = 80;
        let mut blocks = vec![wrap(&self.about, "", "    ", COLUMNS)];
        if let Some(property) = self.property {
            blocks.push(wrap(&format!("Property: {property}."), "", "    ", COLUMNS));
        }
        blocks.extend(self.clues.iter().map(|fact| paragraph(fact, COLUMNS)));
        blocks.extend(self.notation.iter().map(|text| wrap(text, "", "", COLUMNS)));

        for section in &self.sections {
            let max_rows = if section.is_leading() { Some(usize::MAX) } else { max_rows };
            blocks.extend(max_rows.map(|max_rows| self.section(section, max_rows, COLUMNS)));
        }
        blocks.join("\n\n") + "\n"
    }

    /// Formats the most important clues and rows that fit into `max_lines` lines of at most
    /// `columns` characters.
    #[must_use]
    pub fn summary(&self, columns: usize, max_lines: usize) -> String {
        // List the facts in order of importance, each with the title of its section.
        let rows = |title| {
            let section = self.sections.iter().filter(move |section| section.title == title);
            section.flat_map(|section| &section.facts).map(move |fact| (title, fact))
        };
        let mut clues = self.clues.iter().map(|fact| ("", fact)).peekable();
        let mut timeline =
            self.timeline.rows.iter().map(|fact| (ExplanationSection::TIMELINE, fact));
        let mut stacks = rows(ExplanationSection::STACKS);

        let is_circumstance = |fact: &Fact| {
            matches!(fact.claim, Claim::EarlierViolation { .. } | Claim::FinalPowerFailure { .. })
        };
        let mut candidates = Vec::from_iter(clues.next_if(|(_, fact)| !is_circumstance(fact)));
        candidates.extend(timeline.by_ref().take(ESSENTIAL_ROWS));

        // If a node doesn't answer at all, its stacks are better evidence than the timeline.
        if self.clues.iter().any(|fact| matches!(fact.claim, Claim::TimedOut { .. })) {
            let position = candidates.len().saturating_sub(1);
            candidates.splice(position..position, stacks.by_ref().take(ESSENTIAL_ROWS));
        } else {
            // Show one group anyway, so that the reader learns that the trace has stacks.
            candidates.extend(stacks.next());
        }
        let (circumstances, clues): (Vec<_>, Vec<_>) =
            clues.partition(|(_, fact)| is_circumstance(fact));
        candidates.extend(clues.into_iter().chain(timeline).chain(circumstances).chain(stacks));
        candidates.extend(
            rows(ExplanationSection::EXCHANGES).rev().chain(rows(ExplanationSection::RELEASES)),
        );

        let mut chosen = Vec::new();
        for candidate in candidates {
            chosen.push(candidate);
            if self.brief(&chosen, columns).lines().count() > max_lines {
                chosen.pop();
            }
        }
        self.brief(&chosen, columns)
    }

    /// Formats the `chosen` facts under their titles, without sequence numbers. A clue has no title.
    fn brief(&self, chosen: &[(&str, &Fact)], columns: usize) -> String {
        let facts_of = |wanted: &str| {
            let facts = chosen.iter().filter(|(title, _)| *title == wanted);
            Vec::from_iter(facts.map(|(_, fact)| (*fact).clone()))
        };
        let mut blocks = Vec::from_iter(facts_of("").iter().map(|fact| paragraph(fact, columns)));
        blocks.extend(self.notation.iter().map(|text| wrap(text, "", "", columns)));

        for section in self.sections.iter().filter(|section| section.is_leading()) {
            let mut facts = facts_of(section.title);
            if section.title != ExplanationSection::STACKS {
                self.sort(&mut facts);
            }
            let mut lines = match section.facts.len() {
                _ if facts.is_empty() => continue,
                total if total > facts.len() => {
                    vec![format!("{} ({} of {total} rows):", section.title, facts.len())]
                }
                _ => vec![format!("{}:", section.title)],
            };

            let rows = Vec::from_iter(facts.iter().filter_map(|fact| self.row(fact)));
            let time_width = rows.iter().map(|row| row.time.len()).max().unwrap_or(0);
            for Row { seq, time, actor, text } in rows {
                let head = format!("{} {time:>time_width$} {actor:<2}  ", self.mark(seq));
                // A row has at most two lines, and wrapping leaves the end of the first one unused.
                let room = columns.saturating_sub(head.len() + 2) * 7 / 4;
                lines.push(wrap(&clip(&text, room), &head, &" ".repeat(head.len() + 2), columns));
            }
            blocks.push(lines.join("\n"));
        }
        blocks.join("\n\n")
    }

    fn mark(&self, seq: Option<u64>) -> char {
        if seq.is_some() && seq == self.marked { '>' } else { ' ' }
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
                "node": fact.node.map(|node| SourceName(node).to_string()),
                "seq": fact.step,
                "t": match fact.claim {
                    Claim::Logged { at, .. } | Claim::StateAtReply { at, .. } => Some(at.0),
                    _ => None,
                },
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
            "deviant": self.marked.and(self.focus).map(|(node, _)| format!("n{node}")),
            "needs_cause": self.needs_cause,
            "about": self.about,
            "property": self.property,
            "notation": self.notation,
            "clues": facts(&self.clues),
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
            let mark = self.mark(seq);
            let head = match seq {
                Some(seq) => {
                    format!("{mark} seq {seq:<seq_width$} {time:>time_width$} {actor:<2}  ")
                }
                None if time.is_empty() => format!("  {actor}  "),
                None => format!("      {:seq_width$} {time:>time_width$} {actor:<2}  ", ""),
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
            && !is_binary(contents)
        {
            let contents = clip(contents, MAX_CONTENTS_CHARS);
            described = format!("{described}: {contents}");
        }

        // A restarting node reports the log that it recovered as a series of appends.
        if self.recovered_entries.contains(&seq) {
            described = described.replacen("appends", "recovers", 1);
        }

        if let Some(files) = self.files_at_risk.get(&seq) {
            let (named, others) = files.split_at(files.len().min(MAX_NAMED_FILES));
            described += &format!("; unsynced: {}", named.join(", "));
            if !others.is_empty() {
                described += &format!(" and {} more", others.len());
            }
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
            EventKind::Log { ref text, ref program, .. } if program.is_empty() => {
                describe_log_line(text)
            }
            _ => abbreviate(&described.replacen(&id, "", 1)),
        };
        Some(Row { seq: Some(seq), time, actor, text })
    }

    /// Returns the table row for a fact, or `None` if the fact is displayed as a sentence instead.
    fn row(&self, fact: &Fact) -> Option<Row> {
        let (time, text) = match &fact.claim {
            Claim::Happened {} => return self.event_row(fact.step),
            claim if fact.is_event() => {
                let row = self.event_row(fact.step)?;
                return Some(Row { text: format!("{} ({claim})", row.text), ..row });
            }
            Claim::Logged { at, text } => (at.to_string(), describe_log_line(text)),
            Claim::StateAtReply { at, state } => {
                (at.to_string(), format!("replies in this state: {state}"))
            }
            claim @ (Claim::State { .. } | Claim::Stack { .. }) => {
                (String::new(), text::escape_controls(&claim.to_string()))
            }
            _ => return None,
        };
        Some(Row { seq: None, time, actor: SourceName(fact.node?).to_string(), text })
    }
}

/// Returns whether `event` is a server's read that has failed, or has returned damaged bytes.
fn is_bad_read(event: &Event) -> bool {
    match event.kind {
        EventKind::DiskFault { what: DiskFault::IoError, .. } => event.cause == Event::NO_CAUSE,
        EventKind::DamageRead { .. } => true,
        _ => false,
    }
}

/// Formats a clue as a paragraph.
fn paragraph(clue: &Fact, columns: usize) -> String {
    wrap(&abbreviate(&clue.to_string()), "", "", columns)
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
    textwrap::fill(&text, options).replace(NO_BREAK_SPACE, " ")
}

/// Returns the text of the row for a log line.
fn describe_log_line(line: &str) -> String {
    format!("logs: {}", clip(&shorten_log_line(line), MAX_LOG_CHARS))
}

/// Returns a log line without the time and the other parts that would push its message out of view.
pub(crate) fn shorten_log_line(line: &str) -> String {
    let line = without_timestamp(line);
    flatten_json_line(line).unwrap_or_else(|| line.to_owned())
}

/// Rewrites a structured log line as `LEVEL MESSAGE KEY=VALUE ...`, or returns `None` for any other.
///
/// A long row loses its middle, which is just where such a line has its message. So the message comes
/// first and the error last, and the time and the place in the source are left out.
fn flatten_json_line(line: &str) -> Option<String> {
    const OMITTED: [&str; 5] = ["ts", "time", "timestamp", "caller", "stacktrace"];

    let mut fields: Map<String, Value> = serde_json::from_str(line).ok()?;
    let message = fields.remove("msg").or_else(|| fields.remove("message"))?;
    let level = fields.remove("level");
    let error = fields.remove_entry("error");
    fields.retain(|name, _| !OMITTED.contains(&name.as_str()));

    let unquoted = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut words = Vec::from_iter(level.into_iter().chain([message]).map(unquoted));
    for (name, value) in fields.into_iter().chain(error) {
        words.push(format!("{name}={}", unquoted(value)));
    }
    Some(words.join(" "))
}

/// Returns a log line without its leading date and time.
fn without_timestamp(line: &str) -> &str {
    let mut rest = line.trim_start();
    while let Some((word, after)) = rest.split_once(' ')
        && is_timestamp(word)
    {
        rest = after.trim_start();
    }
    rest
}

/// Returns `true` if `word` is a date or a time, and not a JSON object that contains one.
fn is_timestamp(word: &str) -> bool {
    let shape = word.replace(|c: char| c.is_ascii_digit(), "0");
    let formats = ["00:00:00", "0000/00/00", "0000-00-00"];
    !word.contains('{') && formats.iter().any(|format| shape.contains(format))
}

/// Returns `true` if most of the escaped `contents` of a message are not text.
fn is_binary(contents: &str) -> bool {
    contents.matches(r"\x").count() * r"\x00".len() > contents.len() / 2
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
