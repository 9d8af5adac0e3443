//! Event filters, as used by `squall inspect` and by fault triggers in scenarios.
//!
//! A filter is a list of conditions separated by whitespace, such as `node:n1 k:msg -type:Heartbeat
//! t:1.2s..1.5s`. An event matches if it satisfies every condition. A leading `-` negates a
//! condition.
//!
//! | Condition | Matches |
//! |---|---|
//! | `node:n1` | events that involve the node, including messages and snapshots that it sends or receives |
//! | `node:op`, `node:workload` | events of the operator's programs, or of an in-process workload |
//! | `from:n1`, `to:n3` | messages and snapshots with this sender or receiver |
//! | `client:c2` | events that belong to one of the client's operations |
//! | `op:c2.4` | events that belong to the operation, and violations that involve it |
//! | `msg:n1>n3#88` | events for this message |
//! | `fault:f1` | the start and end of the fault, and the events that it causes directly |
//! | `k:raft.role`, `k:raft` | events of this kind, or of any kind in this family |
//! | `type:Append` | message events of this message type |
//! | `name:MsgAppend` | messages with the system's own name for their type, reached coverage points and programs with this name |
//! | `role:leader` | `raft.role` events in which a node takes this role |
//! | `entry:conf` | `raft.append` events for this kind of entry: `command`, `empty` or `conf` |
//! | `term:2`, `index:>=9`, `seq:1..5` | events that have this field, with a value in the range |
//! | `t:1.2s..1.5s`, `t:>1s` | events in this time range |
//! | `word`, `"some text"` | events whose [text form](crate::text::format_event_line) contains the text, ignoring case |
//! | `"checksum*mismatch"` | the same, with any text in place of the `*` |
//! | `"checksum\|corrupt"` | the same, with either text. A `\|` next to a space is plain text |
//! | `"\"level\":\"error\""` | the same, with a double quote for each `\"` |
//! | `"^level=(error\|fatal)"` | the same, with a group of alternatives, at the start of the message. A `$` marks its end |
//! | `wording:"entry*is lost"` | violations whose message has exactly this [`Wording`] |
//!
//! A system's log records have the kind `k:log`, and also match `node:`, `seq:`, `t:` and text. So do
//! the lines of a server, which are events and can therefore trigger faults.
//!
//! Ranges of the form `a..b` include both ends, and either end may be omitted.

mod audit;
mod index;
mod search;

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::LazyLock;

use squall_history::line::{parse_op_id, parse_prefixed_number};
use squall_history::{ClientName, OpId};
use squall_system::diagnostics::LogRecord;
use squall_system::{EntryKind, MessageKind, MessageName, Named, RaftEvent, RaftTerm, Role};

use self::search::{TextPattern, normalize};
use crate::codec::{KindName, KindTable};
use crate::event::{Event, EventKind};
use crate::quantity::parse_duration;
use crate::signature::Wording;
use crate::subject::{FaultId, MessageId};
use crate::text::{describe_event, format_event_line, format_log_line};

pub use audit::{FilterAudit, RunSize};
pub use index::QueryIndex;

/// An error in an event filter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid filter at column {}: {message}", .offset + 1)]
pub struct QueryError {
    /// The byte offset in the filter at which the invalid condition starts.
    pub offset: usize,
    /// A description of the error and of the expected syntax.
    pub message: String,
}

/// A parsed event filter. See the [module documentation](self) for the syntax.
///
/// The default filter is empty and matches every event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    text: String,
    terms: Vec<Term>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    /// The byte offset of the condition in the filter.
    offset: usize,
    expected: bool,
    test: Predicate,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Predicate {
    Node(u64),
    /// The name under which a timeline shows the user's own code: `op` or `workload`.
    Actor(String),
    From(u64),
    To(u64),
    Client(u64),
    Op(OpId),
    Message(MessageId),
    Fault(FaultId),
    Kind(String),
    Type(MessageKind),
    Name(String),
    Role(Role),
    Entry(EntryKind),
    Number(Number, Range),
    Text(TextPattern),
    Wording(Wording),
}

/// An event that several filters test. Its text is formatted at most once, however many search it.
#[derive(Debug)]
pub struct Candidate<'a> {
    event: &'a Event,
    normalized_line: OnceCell<String>,
}

impl<'a> Candidate<'a> {
    /// Prepares `event` for [`Query::accepts`].
    #[must_use]
    pub fn new(event: &'a Event) -> Self {
        Candidate { event, normalized_line: OnceCell::new() }
    }

    /// Returns the event.
    #[must_use]
    pub fn event(&self) -> &'a Event {
        self.event
    }

    fn normalized_line(&self) -> &str {
        self.normalized_line.get_or_init(|| normalize(&format_event_line(self.event)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Number {
    Term,
    Index,
    Seq,
    Time,
}

impl Number {
    fn of(self, event: &Event) -> Option<u64> {
        match self {
            Number::Term => event.kind.subject().term.map(|term| RaftTerm(term).number()),
            Number::Index => event.kind.subject().index,
            Number::Seq => Some(event.seq),
            Number::Time => Some(event.at),
        }
    }
}

/// An inclusive range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Range {
    from: u64,
    to: u64,
}

impl Query {
    /// Parses an event filter, such as `node:n1 k:msg`.
    ///
    /// # Errors
    ///
    /// Returns an error that describes the first invalid condition in the filter.
    pub fn parse(text: &str) -> Result<Query, QueryError> {
        let mut terms = Vec::new();
        let mut at = 0;
        while let Some(start) = text[at..].find(|c: char| !c.is_whitespace()) {
            let start = at + start;
            let (word, end) = next_term(text, start)?;
            at = end;

            let (wanted, word) = match word.strip_prefix('-') {
                Some(rest) if !rest.is_empty() => (false, rest),
                _ => (true, word),
            };
            let error = |message| QueryError { offset: start, message };
            check_quoting(word).map_err(error)?;
            let test = parse_predicate(word).map_err(error)?;
            terms.push(Term { offset: start, expected: wanted, test });
        }
        Ok(Query { text: text.to_owned(), terms })
    }

    /// Makes each `|` in the filter's text plain text, instead of a separator of alternatives.
    #[must_use]
    pub fn without_alternatives(mut self) -> Query {
        for term in &mut self.terms {
            if let Predicate::Text(pattern) = &mut term.test {
                pattern.keep_only_plain_text();
            }
        }
        self
    }

    /// Returns the wording that the filter requires of a violation, if it has such a condition.
    #[must_use]
    pub fn wording(&self) -> Option<&Wording> {
        self.terms.iter().find_map(|term| match &term.test {
            Predicate::Wording(wording) if term.expected => Some(wording),
            _ => None,
        })
    }

    /// Returns the source text of this filter.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns `true` if `event` satisfies every condition in this filter.
    #[must_use]
    pub fn matches(&self, event: &Event) -> bool {
        self.accepts(&Candidate::new(event))
    }

    /// Returns `true` if the event of `candidate` satisfies every condition in this filter.
    #[must_use]
    pub fn accepts(&self, candidate: &Candidate<'_>) -> bool {
        self.terms.iter().all(|term| term.test.matches(candidate) == term.expected)
    }

    /// Returns `true` if an event that has no time or sequence number yet could match once it has.
    #[must_use]
    pub fn may_match_pending(&self, event: &Event) -> bool {
        let candidate = Candidate::new(event);
        self.terms.iter().all(|term| {
            matches!(term.test, Predicate::Number(Number::Seq | Number::Time, _))
                || term.test.matches(&candidate) == term.expected
        })
    }

    /// Returns `true` if a log record satisfies every condition in this filter.
    #[must_use]
    pub fn matches_log(&self, record: &LogRecord) -> bool {
        let matches = |test: &Predicate| match test {
            Predicate::Node(id) => record.turn.node == *id,
            Predicate::Actor(name) => crate::SourceName(record.turn.node).to_string() == *name,
            Predicate::Kind(kind) => kind == LOG_KIND,
            Predicate::Number(Number::Seq, range) => range.contains(Some(record.turn.events)),
            Predicate::Number(Number::Time, range) => range.contains(Some(record.turn.at)),
            Predicate::Text(text) => {
                text.is_in(&format_log_line(record)) || text.fits_message(&record.message)
            }
            _ => false,
        };
        self.terms.iter().all(|term| matches(&term.test) == term.expected)
    }

    /// Returns `true` if a line that this build doesn't know satisfies every condition in this filter.
    #[must_use]
    pub fn matches_unknown(&self, line: &crate::UnknownLine) -> bool {
        let matches = |test: &Predicate| match test {
            Predicate::Node(id) => line.node == Some(*id),
            Predicate::Kind(family) => is_in_family(&line.kind, family),
            Predicate::Number(Number::Seq, range) => range.contains(Some(line.events)),
            Predicate::Number(Number::Time, range) => range.contains(Some(line.at)),
            Predicate::Text(text) => text.is_in(&line.format_line()),
            _ => false,
        };
        self.terms.iter().all(|term| matches(&term.test) == term.expected)
    }

    /// Returns the names of the event kinds that the filter's `k:` conditions allow.
    pub fn allowed_kinds(&self) -> impl Iterator<Item = &'static str> {
        KIND_NAMES.iter().copied().filter(|name| {
            self.terms.iter().all(|term| match &term.test {
                Predicate::Kind(family) => is_in_family(name, family) == term.expected,
                _ => true,
            })
        })
    }
}

/// Returns the filter condition that begins at byte offset `start`, along with its end offset. A
/// condition ends at the first whitespace outside quotes.
fn next_term(text: &str, start: usize) -> Result<(&str, usize), QueryError> {
    let mut quoted = false;
    for (offset, c) in text[start..].char_indices() {
        if c == '"' && !text[start..start + offset].ends_with('\\') {
            quoted = !quoted;
        } else if c.is_whitespace() && !quoted {
            return Ok((&text[start..start + offset], start + offset));
        }
    }

    if quoted {
        return Err(QueryError { offset: start, message: "unterminated quote".into() });
    }
    Ok((&text[start..], text.len()))
}

/// Rejects a condition that is quoted as in another language. Its marks would count as text, so it
/// would match nothing, and a `never` would hold.
fn check_quoting(word: &str) -> Result<(), String> {
    let value = match word.split_once(':') {
        Some((key, value)) if KEYS.contains(&key) => value,
        _ => word,
    };
    if value.starts_with(['\'', '`', '‘', '“', '„', '«', '»', '「'])
        || value.starts_with(ESCAPED_QUOTE)
    {
        return Err(format!(
            "invalid quotes in `{word}`: put text in plain double quotes, as in \"some text\""
        ));
    }

    let mut unquoted = value.split('"').step_by(2);
    if value != word && unquoted.any(|text| text.contains('*')) {
        return Err(format!(
            "invalid `*` in `{word}`: it only stands for any text in a search, as in \
             \"checksum*mismatch\""
        ));
    }
    if value != word && value.split('"').step_by(2).any(|text| text.contains('|')) {
        return Err(format!(
            "invalid `|` in `{word}`: it only separates alternatives in a search, as in \
             \"checksum|corrupt\""
        ));
    }
    Ok(())
}

/// Parses the value of a `k:` condition, which is an event kind such as `raft.role` or a family of
/// kinds such as `raft`.
fn parse_kind(value: &str) -> Result<Predicate, String> {
    if value == LOG_KIND || KIND_NAMES.iter().any(|name| is_in_family(name, value)) {
        return Ok(Predicate::Kind(value.into()));
    }

    let family_of = |name: &'static str| name.split('.').next().unwrap_or(name);
    let families = BTreeSet::from_iter(KIND_NAMES.iter().copied().map(family_of));
    let families = Vec::from_iter(families);

    // Suggest a similar name, or one whose family has been left out, as in `k:crash`.
    let similar = crate::closest_match(value, &[&KIND_NAMES[..], &families[..]].concat());
    let suffix = format!(".{value}");
    let completed = KIND_NAMES.iter().copied().find(|name| name.ends_with(&suffix));
    if let Some(name) = completed.or(similar) {
        return Err(format!("unknown event kind `{value}`; did you mean `{name}`?"));
    }

    // There are too many kinds to list, so show those of the given family, or else the families.
    let family = value.split('.').next().unwrap_or(value);
    let mut members = KIND_NAMES.clone();
    members.retain(|name| is_in_family(name, family));
    let (what, names) =
        if members.is_empty() { ("one of the families", families) } else { ("one of", members) };
    Err(format!("unknown event kind `{value}`; expected {what}: {}", names.join(", ")))
}

/// Formats the error for an unknown name, with a suggestion if there is a similar one.
fn unknown_name_error(what: &str, word: &str, known: &[&str]) -> String {
    let near = crate::closest_match(word, known);
    let near = near.map_or(String::new(), |near| format!(" (did you mean `{near}`?)"));
    format!("unknown {what} `{word}`{near}; expected one of: {}", known.join(", "))
}

fn parse_predicate(word: &str) -> Result<Predicate, String> {
    let (key, value) = match word.split_once(':') {
        Some(condition) if !word.starts_with('"') => condition,
        _ => return TextPattern::new(word).map(Predicate::Text),
    };

    let expected = |what: &str| format!("invalid condition `{word}`: expected {what}");
    let node = |example: &str| {
        parse_prefixed_number(value, 'n').ok_or(expected(&format!("a node, as in `{example}`")))
    };
    let range = |number| {
        let range = Range::parse(value, |text| text.parse().ok());
        let forms = "a number, a range such as `1..5`, or a comparison such as `>=2`";
        range.map(|range| Predicate::Number(number, range)).ok_or(expected(forms))
    };
    match key {
        "node" if matches!(value, "op" | "workload") => Ok(Predicate::Actor(value.to_owned())),
        "node" => node("node:n1").map(Predicate::Node),
        "from" => node("from:n1").map(Predicate::From),
        "to" => node("to:n3").map(Predicate::To),
        "client" => ClientName::parse(value)
            .map(Predicate::Client)
            .ok_or(expected("a client, as in `client:c2`")),
        "op" => parse_op_id(value)
            .map(Predicate::Op)
            .ok_or(expected("an operation ID, as in `op:c2.4`")),
        "msg" => MessageId::parse(value)
            .map(Predicate::Message)
            .ok_or(expected("a message ID, as in `msg:n1>n3#88`")),
        "fault" if value.is_empty() => Err(expected("a fault ID, as in `fault:f1`")),
        "fault" => Ok(Predicate::Fault(FaultId::new(value.trim_matches('"')))),
        "k" => parse_kind(value),
        "type" => message_type(value),
        "name" => MessageName::new(&value.replace('"', ""))
            .map(|_| Predicate::Name(value.replace('"', "")))
            .ok_or(expected("a name, as in `name:MsgAppend`")),
        "wording" => Ok(Predicate::Wording(Wording::from_text(value))),
        "role" => parse_name("role", value).map(Predicate::Role),
        "entry" => parse_name("kind of entry", value).map(Predicate::Entry),
        "term" => range(Number::Term),
        "index" => range(Number::Index),
        "seq" => range(Number::Seq),
        "t" => Range::parse(value, parse_duration)
            .map(|range| Predicate::Number(Number::Time, range))
            .ok_or(expected("a time with a unit, as in `t:1.2s..1.5s` or `t:>=20ms`")),
        _ => Err(unknown_name_error("key", key, &KEYS)
            + ". To search for text that contains a colon, put it in quotes"),
    }
}

/// The text that stands for a double quote within a search.
const ESCAPED_QUOTE: &str = "\\\"";

/// The pseudo event kind that selects log records in a filter, as in `k:log`.
const LOG_KIND: &str = "log";

const KEYS: [&str; 17] = [
    "node", "from", "to", "client", "op", "msg", "fault", "k", "type", "name", "role", "entry",
    "term", "index", "seq", "t", "wording",
];

fn parse_name<T: Named>(what: &str, word: &str) -> Result<T, String> {
    T::VALUES.iter().copied().find(|value| value.value_name() == word).ok_or_else(|| {
        let names: Vec<_> = T::VALUES.iter().map(|value| value.value_name()).collect();
        unknown_name_error(what, word, &names)
    })
}

fn message_type(value: &str) -> Result<Predicate, String> {
    let found = MessageKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(value));
    let names = MessageKind::ALL.map(MessageKind::name);
    found.map(Predicate::Type).ok_or_else(|| {
        let error = unknown_name_error("message type", value, &names);
        format!("{error}. To match a system-specific message name, use `name:{value}`")
    })
}

impl Range {
    fn parse(text: &str, value: fn(&str) -> Option<u64>) -> Option<Range> {
        if let Some(low) = text.strip_prefix(">=") {
            return Some(Range { from: value(low)?, to: u64::MAX });
        }
        if let Some(high) = text.strip_prefix("<=") {
            return Some(Range { from: 0, to: value(high)? });
        }
        if let Some(low) = text.strip_prefix('>') {
            return Some(Range { from: value(low)?.checked_add(1)?, to: u64::MAX });
        }
        if let Some(high) = text.strip_prefix('<') {
            return Some(Range { from: 0, to: value(high)?.checked_sub(1)? });
        }
        if let Some((low, high)) = text.split_once("..") {
            let from = if low.is_empty() { 0 } else { value(low)? };
            let to = if high.is_empty() { u64::MAX } else { value(high)? };
            return Some(Range { from, to });
        }

        let exact = value(text)?;
        Some(Range { from: exact, to: exact })
    }

    fn contains(self, value: Option<u64>) -> bool {
        value.is_some_and(|value| (self.from..=self.to).contains(&value))
    }
}

impl Predicate {
    fn matches(&self, candidate: &Candidate<'_>) -> bool {
        let event = candidate.event;
        let kind = &event.kind;
        let about = || kind.subject();
        match self {
            Predicate::Node(id) => involves_node(kind, *id),
            Predicate::Actor(name) => crate::text::actor_name(kind) == *name,
            Predicate::From(id) => endpoints(kind).is_some_and(|(from, _)| from == *id),
            Predicate::To(id) => endpoints(kind).is_some_and(|(_, to)| to == *id),
            Predicate::Client(id) => about().op.is_some_and(|op| op.client == *id),
            Predicate::Op(id) => match kind {
                EventKind::Violation { found } => found.ops.contains(id),
                _ => about().op == Some(*id),
            },
            Predicate::Message(id) => about().message == Some(*id),
            Predicate::Fault(id) => about().fault == Some(*id),
            Predicate::Kind(family) => is_in_family(kind.name(), family),
            Predicate::Type(kind) => about().message_kind == Some(*kind),
            Predicate::Name(wanted) => match kind {
                EventKind::Sometimes { name, reached: true, .. }
                | EventKind::ProgramStart { program: name, .. }
                | EventKind::ProgramExit { program: name, .. } => **name == **wanted,
                _ => {
                    kind.message_label()
                        == MessageName::new(wanted).as_ref().map(MessageName::as_str)
                }
            },
            Predicate::Role(wanted) => match kind {
                EventKind::Raft { raft_event: RaftEvent::Role { role, .. }, .. }
                | EventKind::Role { role, .. } => role == wanted,
                _ => false,
            },
            Predicate::Entry(wanted) => matches!(
                kind,
                EventKind::Raft { raft_event: RaftEvent::Append { kind, .. }, .. } if kind == wanted
            ),
            Predicate::Number(number, range) => range.contains(number.of(event)),
            Predicate::Text(text) if text.is_in_normalized(candidate.normalized_line()) => true,
            Predicate::Text(pattern) => match kind {
                EventKind::Log { text, .. } => pattern.fits_message(text),
                _ => pattern.has_anchor() && pattern.fits_message(&describe_event(kind)),
            },
            Predicate::Wording(wanted) => {
                kind.violation().is_some_and(|found| Wording::of(&found.message) == *wanted)
            }
        }
    }
}

/// Returns `true` if an event involves the node `id`, which is the meaning of `node:` in a filter.
#[must_use]
pub fn involves_node(kind: &EventKind, id: u64) -> bool {
    match kind {
        EventKind::Attempt { to, .. } => *to == id,
        EventKind::Return { node, .. } => *node == id,
        EventKind::Violation { found } => found.nodes.contains(&id),
        EventKind::AdminInvoke { admin, .. } => admin.nodes().contains(id),
        EventKind::FaultStart { detail, .. } => detail.nodes.contains(id),
        _ => match endpoints(kind) {
            Some((from, to)) => from == id || to == id,
            None => kind.subject().node == Some(id),
        },
    }
}

/// Returns the sender and the receiver of a message or a snapshot.
fn endpoints(kind: &EventKind) -> Option<(u64, u64)> {
    match kind {
        EventKind::Raft { node, raft_event: RaftEvent::SnapshotSent { to, .. } } => {
            Some((*node, *to))
        }
        _ => kind.subject().message.map(|message| (message.from, message.to)),
    }
}

/// The names of all event kinds. They are cached because collecting them requires building the
/// schema, which takes about as long as a short simulation.
static KIND_NAMES: LazyLock<Vec<&str>> =
    LazyLock::new(|| EventKind::kinds().iter().map(|(name, _)| *name).collect());

/// Returns `true` if `kind` equals `family` or belongs to it, as `raft.role` belongs to `raft`.
fn is_in_family(kind: &str, family: &str) -> bool {
    let rest = kind.strip_prefix(family);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// A fast test for whether any of a set of filters could match an event, based only on the event's
/// kind and message type.
///
/// The test has occasional false positives but no false negatives. The default value rejects every
/// event.
#[derive(Clone, Copy, Debug, Default)]
pub struct KindPrefilter {
    /// A Bloom filter over kind names, with a single hash function.
    kinds: [u64; 8],
    /// A bit set of the message types whose `msg.send` events may match.
    sent: u32,
    /// A bit set of the message types whose `msg.recv` events may match.
    received: u32,
}

impl KindPrefilter {
    /// Extends the prefilter to accept every event kind that `query` could match.
    pub fn add_query(&mut self, query: &Query) {
        let types = query.terms.iter().fold(u32::MAX, |types, term| match term.test {
            Predicate::Type(kind) if term.expected => types & 1 << kind as u32,
            _ => types,
        });

        for name in query.allowed_kinds() {
            match name {
                "msg.send" => self.sent |= types,
                "msg.recv" => self.received |= types,
                _ => {
                    let (word, bit) = bit_position(KindName::new(name));
                    self.kinds[word] |= 1 << bit;
                }
            }
        }
    }

    /// Returns `false` if none of the added filters can match an event of this kind.
    #[inline]
    #[must_use]
    pub fn may_match(&self, kind: &EventKind) -> bool {
        match kind {
            EventKind::Send { summary, .. } => self.sent >> summary.kind as u32 & 1 == 1,
            EventKind::Receive { kind, .. } => self.received >> *kind as u32 & 1 == 1,
            _ => {
                let (word, bit) = bit_position(KindTable::name(kind));
                self.kinds[word] >> bit & 1 == 1
            }
        }
    }
}

#[inline]
fn bit_position(name: KindName) -> (usize, u64) {
    ((name.hash >> 6) as usize % 8, name.hash % 64)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use squall_history::OpId;
    use squall_system::{MessageKind, MessageSummary, RaftEvent, Role};

    use super::{KindPrefilter, Query};
    use crate::FaultId;
    use crate::event::{Event, EventKind};
    use crate::line::arbitrary::event;
    use crate::subject::MessageId;

    const MESSAGE: MessageId = MessageId { from: 1, to: 3, number: 88 };

    fn matches(query: &str, kind: EventKind) -> bool {
        let event = Event { seq: 40, at: 1_500_000_000, cause: Event::NO_CAUSE, kind };
        Query::parse(query).unwrap_or_else(|error| panic!("{query}: {error}")).matches(&event)
    }

    fn append() -> EventKind {
        let summary = MessageSummary::new(MessageKind::Append)
            .with_entries(1)
            .with_term(2)
            .with_index(11)
            .with_log_term(1)
            .with_commit(10);
        EventKind::Send { message: MESSAGE, summary, contents: None }
    }

    #[test]
    fn prefilter_distinguishes_message_types() {
        for (query, expected) in [
            ("k:msg.send type:Append", true),
            ("type:Append", true),
            ("k:msg -type:Vote", true),
            ("k:msg.send type:Vote", false),
            ("k:msg.recv type:Append", false),
        ] {
            let mut prefilter = KindPrefilter::default();
            prefilter.add_query(&Query::parse(query).unwrap());
            assert_eq!(prefilter.may_match(&append()), expected, "{query}");
        }
    }

    #[test]
    fn event_must_match_every_term() {
        for query in [
            "",
            "node:n1",
            "node:n3 type:Append -type:AppendResp",
            "type:append term:>=2 term:<=2 term:2 term:1..3 index:>10",
            "k:msg.send k:msg -k:raft -k:op",
            "msg:n1>n3#88 -node:n2 -msg:n1>n3#8",
            "t:1.2s..1.5s t:1.5s t:>=1500ms t:<1.500000001s t:1s.. -t:..1.4s",
            "seq:40 -seq:41",
            "\"to n3: term 2\" n1>n3 -\"dropped\"",
        ] {
            assert!(matches(query, append()), "{query}");
        }
        for query in ["node:n2", "type:AppendResp", "term:>2", "t:>1.5s", "-k:msg", "\"term 3\""] {
            assert!(!matches(query, append()), "{query}");
        }
    }

    #[test]
    fn filters_match_operations_roles_and_faults() {
        let id = OpId { client: 2, number: 4 };
        let attempt = || EventKind::Attempt { id, to: 1, attempt: 1 };
        assert!(matches("op:c2.4 client:c2 node:n1", attempt()));
        assert!(!matches("op:c2.40", attempt()));
        let leader = RaftEvent::Role { role: Role::Leader, term: 2, leader: 3 };
        assert!(matches("k:raft.role leader", EventKind::Raft { node: 3, raft_event: leader }));
        let end = || EventKind::FaultEnd {
            fault: FaultId::numbered(1),
            kind: crate::FaultKind::Partition,
        };
        assert!(matches("fault:f1 partition", end()));
        assert!(
            !matches("term:>=0", end()),
            "an event without a term must not match any term range"
        );
    }

    #[test]
    fn syntax_error_points_to_invalid_term() {
        for (query, at, part) in [
            ("node:n1 nod:n1", 8, "unknown key `nod`"),
            ("  node:1", 2, "as in `node:n1`"),
            ("type:Apend", 0, "(did you mean `Append`?); expected one of: PreVote"),
            ("t:soon", 0, "as in `t:1.2s..1.5s`"),
            ("k:phase \"open", 8, "unterminated quote"),
            ("term:>x", 0, "a number, a range"),
        ] {
            let error = Query::parse(query).expect_err(query);
            assert_eq!(error.offset, at, "{error}");
            assert!(error.message.contains(part), "{error}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_filter_does_not_panic(text in ".{0,24}", event in event()) {
            if let Ok(query) = Query::parse(&text) {
                let _ = query.matches(&event);
            }
        }

        /// Every event matches either a filter condition or its negation, but not both.
        #[test]
        fn minus_negates_a_term(event in event()) {
            for term in ["node:n1", "k:raft", "type:Append", "term:>=5", "t:..1s", "\"term\""] {
                let with = Query::parse(term).expect("well-formed").matches(&event);
                let without = Query::parse(&format!("-{term}")).expect("well-formed").matches(&event);
                prop_assert_ne!(with, without);
            }
        }
    }

    #[test]
    fn unknown_kind_is_rejected_with_suggestion() {
        for right in ["k:raft.role", "k:raft", "k:msg", "k:op.ok", "k:phase"] {
            assert!(Query::parse(right).is_ok(), "{right}");
        }
        for (wrong, advice) in [
            ("k:raft.rolle", "did you mean `raft.role`?"),
            ("k:raf", "did you mean `raft`?"),
            ("k:crash", "did you mean `node.crash`?"),
            ("k:raft.everything", "raft.vote"),
            ("k:nothing", "msg, node"),
            ("k:", "msg, node"),
        ] {
            let message = Query::parse(wrong).unwrap_err().message;
            assert!(message.contains(advice) && !message.contains("msg.send"), "{message}");
        }
    }

    #[test]
    fn quotes_of_other_languages_are_rejected() {
        for wrong in [
            "'bad page'",
            "-'bad'",
            "name:'x'",
            "“bad page”",
            "`bad page`",
            "«bad»",
            r#"\"bad page\""#,
        ] {
            assert!(Query::parse(wrong).unwrap_err().message.contains("double quotes"), "{wrong}");
        }
        for wrong in ["name:Msg*", "k:raft.*"] {
            assert!(Query::parse(wrong).unwrap_err().message.contains("`*`"), "{wrong}");
        }
    }

    #[test]
    fn star_in_text_stands_for_any_text() {
        let text = "can't read 'a': checksum 7 mismatch in (*fsm).Apply";
        let log =
            || EventKind::Log { node: 1, program: "".into(), text: text.into(), unusual: false };
        for query in ["sum*mis", "\"sum*mis\"", "\"sum.*mis\"", "\"(*fsm).apply\"", "can't \"'a'\""]
        {
            assert!(matches(query, log()), "{query}");
        }
        assert!(!matches("\"mismatch*checksum\"", log()));
    }

    #[test]
    fn search_is_also_read_as_a_regular_expression_and_with_its_inner_quotes() {
        for (query, text, other) in [
            (r#""level=(error|fatal)""#, "level=fatal x", "level=info (not fatal)"),
            (r#""(corrupt|checksum)""#, "bad checksum 7", "intact"),
            (r#""(?i)a(?:b|c(d|e))f|x y""#, "acef", "acf"),
            (r#""flags (a|b)""#, "flags (a|b)", "flags (c)"),
            (r#""level":"error""#, r#"{"level":"error"}"#, r#"{"level":"info","error":0}"#),
            (r#""level": "error""#, r#"{"level": "error"}"#, r#"{"level": "info"}"#),
            (r#"msg="no space""#, r#"msg="no space""#, r#"err="no space""#),
            (r#""C:\\tmp""#, r"in C:\tmp", "in C:tmp"),
            (r#""C:\\tmp""#, r"in C:\\tmp", "in C:tmp"),
            (r#""\[error\]""#, "[ERROR] x", "error"),
            (r#""^level=error""#, "level=error x", "x level=error"),
            (r#""^(a|b)*lost$""#, "b is lost", "b is lost again"),
            (r#""^C""#, "got ^C", "got C"),
        ] {
            let log = |text: &str| EventKind::Log {
                node: 1,
                program: "".into(),
                text: text.into(),
                unusual: false,
            };
            assert!(matches(query, log(text)), "{query}");
            assert!(!matches(query, log(other)), "{query}");
        }

        let error = Query::parse(&"(a|b)".repeat(40)).unwrap_err();
        assert!(error.message.contains("too many"), "{error}");
    }

    #[test]
    fn snapshot_has_a_sender_and_a_recipient() {
        let raft_event = RaftEvent::SnapshotSent { to: 4, index: 9 };
        for (condition, expected) in [
            ("node:n4", true),
            ("node:n1", true),
            ("from:n1 to:n4", true),
            ("to:n1", false),
            ("node:n2", false),
        ] {
            let query = format!("k:raft.snap-sent {condition}");
            assert_eq!(Query::parse(&query).unwrap().check_satisfiable(), Ok(()));
            assert_eq!(
                matches(&query, EventKind::Raft { node: 1, raft_event }),
                expected,
                "{query}"
            );
        }
    }

    fn prefilter_for(query: &Query) -> KindPrefilter {
        let mut prefilter = KindPrefilter::default();
        prefilter.add_query(query);
        prefilter
    }

    #[test]
    fn prefilter_rejects_other_kinds() {
        let query = Query::parse("k:raft.role leader").expect("the filter is valid");
        assert!(!prefilter_for(&query).may_match(&append()));
    }

    proptest! {
        #[test]
        fn prefilter_has_no_false_negatives(event in event()) {
            for text in ["", "k:raft", "-k:raft", "k:raft -k:raft.role", &format!("k:{}", event.kind.name())] {
                let query = Query::parse(text).expect("the filter is valid");
                prop_assert!(prefilter_for(&query).may_match(&event.kind) || !query.matches(&event), "{text}");
            }
        }
    }
}
