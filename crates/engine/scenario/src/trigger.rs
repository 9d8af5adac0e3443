//! The `when` and `until` keys, which start or end a fault or scripted operation on an event
//! instead of at a fixed time.

use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_trace::{CoveragePoint, Query};

use crate::diagnostic::suggestion;
use crate::syntax::quantity::format_duration;
use crate::syntax::reader::Reader;
use crate::syntax::schema::{any_of, described, int, properties, reference, table, text};
use crate::syntax::source::{Node, Value};

/// The error message and label for a `hold` fault whose trigger never selects a message.
pub(crate) const HOLD_WITHOUT_SEND: (&str, &str) = (
    "a `hold` delays the message that triggers it, but this condition never matches a send",
    "expected a filter such as \"k:msg.send type:VoteResp\"",
);

/// A condition that starts a fault or a scripted operation, or ends a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TriggerCondition {
    /// The event or coverage point to wait for.
    pub trigger: Trigger,
    /// The number of times that the trigger must match, at least 1.
    pub nth: u32,
    /// The delay between the trigger matching and the resulting action, in nanoseconds.
    pub after: Nanos,
    /// The number of times the fault is injected. Each repetition waits for `nth` further matches.
    pub times: u32,
    /// How long further matches are ignored after the trigger fires, in nanoseconds.
    pub cooldown: Nanos,
}

/// The event, coverage point or storage call that a [`TriggerCondition`] waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// An event matches this filter.
    Event(Query),
    /// The run hits this coverage point.
    Coverage(CoveragePoint),
    /// A node calls this storage method. A crash or a disk error that the call triggers on that node
    /// happens before the call returns.
    Call(String),
}

impl Trigger {
    /// The name that stands for every method in a [`Trigger::Call`].
    pub const ANY_METHOD: &str = "*";

    /// Returns `true` if this trigger waits for a call of `method`.
    #[must_use]
    pub fn matches_call(&self, method: &str) -> bool {
        matches!(self, Trigger::Call(name) if name == method || name == Trigger::ANY_METHOD)
    }
}

const MAX_TIMES: u32 = 1_000;

/// The keys allowed when a trigger condition is written as a table. A condition that cannot repeat
/// allows only the first [`KEYS_ONCE`] of them.
const KEYS: [&str; 7] = ["event", "coverage", "call", "nth", "after", "times", "every"];
const KEYS_ONCE: usize = 5;

impl TriggerCondition {
    /// Returns this condition with a delay between the match and the action, in nanoseconds.
    #[must_use]
    pub fn delayed(self, after: Nanos) -> Self {
        TriggerCondition { after, ..self }
    }

    /// Returns this condition with a [`cooldown`](Self::cooldown), in nanoseconds.
    #[must_use]
    pub fn spaced(self, cooldown: Nanos) -> Self {
        TriggerCondition { cooldown, ..self }
    }

    /// Returns the one-shot condition for a single repetition of a repeating fault. Repetitions are
    /// numbered from 1.
    ///
    /// Without a cooldown, repetition `k` waits for `k * nth` matches. With a cooldown, the count
    /// restarts each time the fault fires.
    #[must_use]
    pub fn for_repetition(&self, repetition: u32) -> TriggerCondition {
        let times = if self.cooldown > 0 { 1 } else { repetition };
        TriggerCondition { nth: self.nth.saturating_mul(times), times: 1, ..self.clone() }
    }

    /// Returns `true` if the condition may match a `msg.send` event, as a `hold` fault requires.
    pub(crate) fn may_match_send(&self) -> bool {
        match &self.trigger {
            Trigger::Event(query) => query.allowed_kinds().any(|kind| kind == "msg.send"),
            Trigger::Coverage(_) | Trigger::Call(_) => false,
        }
    }

    /// Parses a condition, given either as an event filter or as a table.
    pub(crate) fn read(reader: &mut Reader, node: &Node) -> Option<TriggerCondition> {
        TriggerCondition::read_keys(reader, node, "`when`", &KEYS)
    }

    /// Parses a trigger condition that cannot repeat. `what` is the name to use for the condition
    /// in error messages.
    pub(crate) fn read_once(
        reader: &mut Reader,
        node: &Node,
        what: &'static str,
    ) -> Option<TriggerCondition> {
        TriggerCondition::read_keys(reader, node, what, &KEYS[..KEYS_ONCE])
    }

    fn read_keys(
        reader: &mut Reader,
        node: &Node,
        what: &'static str,
        known: &[&str],
    ) -> Option<TriggerCondition> {
        if !matches!(node.value, Value::Table(_)) {
            let trigger = event_filter(reader, node).map(Trigger::Event)?;
            return Some(TriggerCondition { trigger, nth: 1, after: 0, times: 1, cooldown: 0 });
        }

        let table = reader.table(node, what, known);
        let trigger = match reader.exactly_one(table, &["event", "coverage", "call"])? {
            "call" => reader.optional(table, "call", Reader::nonempty).map(Trigger::Call),
            "event" => reader.optional(table, "event", event_filter).map(Trigger::Event),
            _ => reader.optional(table, "coverage", coverage_point).map(Trigger::Coverage),
        };

        let nth = reader.optional(table, "nth", |r, n| r.int32(n, 1..=u32::MAX)).unwrap_or(1);
        let after = reader.optional(table, "after", Reader::duration).unwrap_or(0);
        let times = reader.optional(table, "times", |r, n| r.int32(n, 1..=MAX_TIMES)).unwrap_or(1);
        let cooldown = reader.optional(table, "every", Reader::duration).unwrap_or(0);
        Some(TriggerCondition { trigger: trigger?, nth, after, times, cooldown })
    }

    /// Serializes the condition in scenario syntax.
    pub(crate) fn document(&self) -> Json {
        let mut table = self.document_once();
        table["times"] = self.times.into();
        if self.cooldown > 0 {
            table["every"] = format_duration(self.cooldown).into();
        }
        table
    }

    /// Serializes a condition that cannot repeat.
    pub(crate) fn document_once(&self) -> Json {
        let mut table = match &self.trigger {
            Trigger::Event(query) => json!({ "event": query.as_str() }),
            Trigger::Coverage(point) => json!({ "coverage": point.name() }),
            Trigger::Call(method) => json!({ "call": method }),
        };
        table["nth"] = self.nth.into();
        table["after"] = format_duration(self.after).into();
        table
    }

    /// Returns the JSON schema of a fault's `when` key.
    pub(crate) fn schema() -> Json {
        let description = "The condition that triggers the fault, given as an event filter or a table. Events \
             before the `at` time are ignored.";
        described(TriggerCondition::schema_with_keys(KEYS.len()), description)
    }

    /// Returns the JSON schema of a condition that cannot repeat.
    pub(crate) fn schema_once() -> Json {
        TriggerCondition::schema_with_keys(KEYS_ONCE)
    }

    fn schema_with_keys(count: usize) -> Json {
        let fields = properties! {
            /// An event filter, in the syntax of `squall inspect`: "k:raft.role node:n2 candidate".
            "event": text(),
            /// The name of a coverage point. See `squall list coverage`.
            "coverage": text(),
            /// A storage method, or "*" for any. A crash or disk error on the `subject` then happens
            /// inside the call. A `swarm` entry with "*" is repeated for each method.
            "call": text(),
            /// How many times the condition must match before it triggers. Default: 1.
            "nth": int(1, u32::MAX.into()),
            /// How long to wait after the condition matches before triggering the fault or
            /// operation.
            "after": reference("duration"),
            /// How many times to inject the fault. Before each repetition, the condition must match
            /// another `nth` times.
            "times": int(1, MAX_TIMES.into()),
            /// A cooldown after each trigger, during which matches are ignored. With "1s", the
            /// fault is injected at most once per second.
            "every": reference("duration"),
        };
        any_of([text(), table(&[], fields.into_iter().take(count))])
    }
}

/// Parses an event filter. Rejects a filter that is empty or can never match.
pub(crate) fn event_filter(reader: &mut Reader, node: &Node) -> Option<Query> {
    let text = reader.nonempty(node)?;
    match Query::parse(&text).and_then(|query| query.check_satisfiable().map(|()| query)) {
        Ok(query) => Some(query),
        Err(diagnostic) => {
            let label = "expected an event filter, such as \"k:msg.recv type:Snapshot to:n3\"";
            reader.reject("S032", diagnostic.to_string(), node.span, label)
        }
    }
}

/// Parses the name of a coverage point.
pub(crate) fn coverage_point(reader: &mut Reader, node: &Node) -> Option<CoveragePoint> {
    let text = reader.nonempty(node)?;
    let found = CoveragePoint::from_name(&text);
    if found.is_none() {
        let names: Vec<&str> = CoveragePoint::ALL.iter().map(|known| known.name()).collect();
        let help = suggestion("coverage point", &text, &names)
            .unwrap_or_else(|| "run `squall list coverage` to see all coverage points".to_owned());
        reader.error("S030", format!("unknown coverage point `{text}`"), node.span, "").help =
            Some(help);
    }
    found
}
