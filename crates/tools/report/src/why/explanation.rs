//! The structure of an explanation, and its rendering as text and JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use squall_system::MessageKind;
use squall_trace::{Event, EventKind, text};

use super::fact::{Claim, Fact};

/// The default limit on the number of rows in each part of a rendered explanation.
pub const DEFAULT_MAX_ROWS: usize = 8;

/// The text to show when an explanation has no findings.
const NO_FINDINGS: &str = "No cause was identified beyond the violation itself.";

/// An explanation of a violation, or of another item in a trace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// A description of the violation or item.
    pub about: String,
    /// Whether a violation is being explained.
    pub is_violation: bool,
    /// The violated property, or `None` if the check that failed is unknown.
    pub property: Option<&'static str>,
    /// The steps in which a node misbehaved, starting with the most likely cause.
    pub findings: Vec<Fact>,
    /// Sections that give context, such as related events and node states.
    pub sections: Vec<ExplanationSection>,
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
    pub(super) const CITED: &'static str = "Events involved";
    pub(super) const OPERATIONS: &'static str = "Operations that contradict each other";
    pub(super) const CHAIN: &'static str = "Causal chain";
    pub(super) const CHANGES: &'static str = "Last notable events at the node";
    pub(super) const DISK: &'static str = "Storage events (at most two appends or syncs are shown)";
    pub(super) const OTHER: &'static str = "Irregularities that may be unrelated";
    pub(super) const STATES: &'static str = "Last reported states";
    pub(super) const REPEATS: &'static str = "Repeating events";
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

    /// Formats the whole explanation for an 80-column terminal, with at most `max_rows` rows for
    /// each finding and section.
    #[must_use]
    pub fn render(&self, max_rows: usize) -> String {
        const COLUMNS: usize = 80;
        let mut blocks = vec![wrap(&self.about, "", "    ", COLUMNS)];
        blocks.extend(
            self.property.map(|text| wrap(&format!("Property: {text}."), "", "    ", COLUMNS)),
        );
        blocks.extend(self.finding_blocks(usize::MAX, max_rows, COLUMNS));
        blocks.extend(self.sections.iter().map(|section| self.section(section, max_rows, COLUMNS)));
        blocks.join("\n\n") + "\n"
    }

    /// Formats the main findings and the step that triggered the violation, in lines of at most
    /// `columns` characters.
    #[must_use]
    pub fn summary(&self, columns: usize) -> String {
        let mut blocks = self.finding_blocks(2, 5, columns);
        let section = |title| self.sections.iter().find(|section| section.title == title);
        let titles: &[(&str, usize)] = match self.findings.first().map(|fact| &fact.claim) {
            Some(Claim::FirstSign {}) => {
                &[(ExplanationSection::CHANGES, 3), (ExplanationSection::OTHER, 2)]
            }
            None => &[
                (ExplanationSection::OPERATIONS, 0),
                (ExplanationSection::CITED, 4),
                (ExplanationSection::CHAIN, 5),
                (ExplanationSection::CHANGES, 3),
                (ExplanationSection::REPEATS, 4),
                (ExplanationSection::OTHER, 2),
                (ExplanationSection::STATES, 0),
            ],
            _ if section(ExplanationSection::DISK).is_some() => &[(ExplanationSection::DISK, 6)],
            _ if section(ExplanationSection::CITED).is_some() => &[(ExplanationSection::CHAIN, 3)],
            _ if section(ExplanationSection::OPERATIONS).is_some() => {
                &[(ExplanationSection::CHAIN, 3)]
            }
            _ => &[(ExplanationSection::STATES, 0)],
        };
        let shown = titles.iter().filter_map(|(title, rows)| Some((section(title)?, *rows)));
        blocks.extend(shown.map(|(section, rows)| self.section(section, rows, columns)));
        blocks.join("\n\n")
    }

    /// Returns the explanation as a JSON object. Each fact has the fields `kind`, `node`, `seq`,
    /// `text` and `evidence`, which lists the cited events.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let event = |seq: &u64| {
            let (event, row) = (self.events.get(seq)?, self.event_row(*seq)?);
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
        let section = |section: &ExplanationSection| json!({ "title": section.title, "facts": facts(&section.facts) });
        json!({
            "type": "why",
            "about": self.about,
            "property": self.property,
            "findings": facts(&self.findings),
            "sections": self.sections.iter().map(section).collect::<Vec<_>>(),
        })
    }

    fn finding_blocks(&self, max_findings: usize, max_rows: usize, columns: usize) -> Vec<String> {
        if self.findings.is_empty() && self.is_violation {
            return vec![wrap(NO_FINDINGS, "", "", columns)];
        }
        let findings = self.findings.iter().take(max_findings);
        findings.map(|fact| self.finding(fact, max_rows, columns)).collect()
    }

    /// Formats a fact as a sentence, followed by the events that prove it. The event that the fact
    /// refers to is marked.
    fn finding(&self, fact: &Fact, max_rows: usize, columns: usize) -> String {
        let rows = fact.evidence.iter().filter_map(|seq| self.event_row(*seq)).collect();
        wrap(&fact.to_string(), "", "", columns)
            + &self.table(rows, Some(fact.step), max_rows, columns)
    }

    fn section(&self, section: &ExplanationSection, max_rows: usize, columns: usize) -> String {
        let rows: Vec<Row> = section.facts.iter().filter_map(|fact| self.row(fact)).collect();
        let is_indivisible =
            [ExplanationSection::STATES, ExplanationSection::OPERATIONS].contains(&section.title);
        let max_rows = if is_indivisible { usize::MAX } else { max_rows };
        let mut text = format!("{}:{}", section.title, self.table(rows, None, max_rows, columns));
        for fact in section.facts.iter().filter(|fact| self.row(fact).is_none()) {
            text = format!(
                "{text}\n{}",
                wrap(&format!("seq {}: {fact}", fact.step), "  ", "    ", columns)
            );
        }
        text
    }

    fn event_row(&self, seq: u64) -> Option<Row> {
        let event = self.events.get(&seq)?;
        let mut described = text::describe_event(&event.kind);
        if let EventKind::Send { summary, contents: Some(contents), .. } = &event.kind
            && summary.kind == MessageKind::Other
        {
            described = format!("{described}: {}", crate::lanes::truncate(contents, 100));
        }
        // A restarting node reports the log that it recovered as a series of appends.
        if self.recovered_entries.contains(&seq) {
            described = described.replacen("appends", "recovers", 1);
        }
        // The sequence number already identifies a message, so its ID is left out.
        let id = event.kind.subject().message.map_or(String::new(), |id| format!(" [{id}]"));
        let (time, actor) = (text::format_time(event.at), text::actor_name(&event.kind));
        Some(Row { seq: Some(seq), time, actor, text: abbreviate(&described.replacen(&id, "", 1)) })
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

    /// Formats the last `max_rows` rows of a table, and also the `marked` row. Each row is preceded
    /// by a newline.
    fn table(
        &self,
        rows: Vec<Row>,
        marked: Option<u64>,
        max_rows: usize,
        columns: usize,
    ) -> String {
        let last = self.events.values().next_back();
        let seq_width = last.map_or(0, |event| event.seq.to_string().len());
        let time_width = last.map_or(0, |event| text::format_time(event.at).len());
        let is_marked = |row: &Row| marked.is_some() && row.seq == marked;
        let (count, first) = (rows.len(), rows.len().saturating_sub(max_rows));
        let rows = rows.into_iter().enumerate().filter(|(at, row)| *at >= first || is_marked(row));
        let lines = rows.map(|(_, row)| {
            let (mark, Row { time, actor, .. }) = (if is_marked(&row) { '>' } else { ' ' }, &row);
            let head = match row.seq {
                Some(seq) => {
                    format!("{mark} seq {seq:<seq_width$} {time:>time_width$} {actor:<2}  ")
                }
                None => format!("  {actor}  "),
            };
            format!("\n{}", wrap(&row.text, &head, &" ".repeat(head.len() + 2), columns))
        });
        let lines: Vec<String> = lines.collect();
        match count - lines.len() {
            0 => lines.concat(),
            hidden => format!("\n  ({hidden} more not shown){}", lines.concat()),
        }
    }
}

/// Wraps `text` without breaking a set of nodes such as `{n1 n2}`.
fn wrap(text: &str, first: &str, rest: &str, columns: usize) -> String {
    const NO_BREAK_SPACE: &str = "\u{a0}";
    let protect = |part: &str| match part.split_once('}') {
        Some((set, after)) if set.len() < 40 => {
            format!("{}}}{after}", set.replace(' ', NO_BREAK_SPACE))
        }
        _ => part.to_owned(),
    };
    let text: String = text.split_inclusive('{').map(protect).collect();
    let options = textwrap::Options::new(columns).initial_indent(first).subsequent_indent(rest);
    let options = options.word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::fill(&text, options.break_words(false)).replace(NO_BREAK_SPACE, " ")
}

/// Shortens very long words, which are usually padded keys or values, and very long messages.
pub(super) fn abbreviate(text: &str) -> String {
    const MAX_WORD_CHARS: usize = 56;
    const MAX_WORDS: usize = 120;
    let words =
        text.split_whitespace().enumerate().take(MAX_WORDS + 1).map(|(at, word)| match word {
            _ if at == MAX_WORDS => "..".to_owned(),
            _ if word.chars().count() <= MAX_WORD_CHARS => word.to_owned(),
            _ => word.chars().take(MAX_WORD_CHARS / 2).chain("..".chars()).collect(),
        });
    words.collect::<Vec<String>>().join(" ")
}
