//! What a fault waits for, if it does not begin at a time.

use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_trace::{Query, Situation};

use crate::parse::quantity::write_duration;
use crate::parse::reader::Reader;
use crate::parse::sections::situation;
use crate::parse::source::{Node, Value};
use crate::schema::build::{described, int, reference, table, text};

/// A fault begins when this has happened often enough.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct When {
    /// What has to happen.
    pub what: Trigger,
    /// How often, from 1: with 3, the third time counts.
    pub nth: u32,
    /// How long after that it begins.
    pub after: Nanos,
    /// How often the fault happens: each time that `what` has happened `nth` times more.
    pub times: u32,
    /// What happens sooner than this after the event that let the fault happen does not count for its next
    /// time. 0: all counts.
    pub every: Nanos,
}

/// What has to happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// An event that this filter wants.
    Event(Query),
    /// The run comes into this situation.
    Situation(Situation),
}

/// How often a fault may happen at most.
const TIMES_MAX: u32 = 1_000;

impl When {
    /// The one condition of the fault's n-th time, from 1. With a distance, each time counts anew.
    #[must_use]
    pub fn of_time(&self, time: u32) -> When {
        let times = if self.every > 0 { 1 } else { time };
        When { nth: self.nth.saturating_mul(times), times: 1, ..self.clone() }
    }

    /// Reads a filter, or a table with a condition.
    pub(super) fn read(reader: &mut Reader, node: &Node) -> Option<When> {
        if !matches!(node.value, Value::Table(_)) {
            let what = query(reader, node).map(Trigger::Event)?;
            return Some(When { what, nth: 1, after: 0, times: 1, every: 0 });
        }
        let known = ["event", "situation", "nth", "after", "times", "every"];
        let table = reader.table(node, "`when`", &known);
        let what = match reader.exactly_one(table, &["event", "situation"])? {
            "event" => reader.optional(table, "event", query).map(Trigger::Event),
            _ => reader.optional(table, "situation", situation).map(Trigger::Situation),
        };
        let nth = reader.optional(table, "nth", |r, n| r.int32(n, 1..=u32::MAX));
        let after = reader.optional(table, "after", Reader::duration);
        let times = reader.optional(table, "times", |r, n| r.int32(n, 1..=TIMES_MAX));
        let every = reader.optional(table, "every", Reader::duration).unwrap_or(0);
        let (nth, after, times) = (nth.unwrap_or(1), after.unwrap_or(0), times.unwrap_or(1));
        Some(When { what: what?, nth, after, times, every })
    }

    /// The condition as people write it.
    pub(super) fn document(&self) -> Json {
        let mut table = match &self.what {
            Trigger::Event(query) => json!({ "event": query.text() }),
            Trigger::Situation(situation) => json!({ "situation": situation.name() }),
        };
        table["nth"] = self.nth.into();
        table["after"] = write_duration(self.after).into();
        table["times"] = self.times.into();
        if self.every > 0 {
            table["every"] = write_duration(self.every).into();
        }
        table
    }

    /// What an editor accepts.
    pub(super) fn schema() -> Json {
        let event = "A filter of events, as `squall inspect` takes it: \"k:raft.role node:n2 \
                     candidate\".";
        let situation = "The name of a situation: see `squall list situations`.";
        let times =
            "How often the fault happens: each time that this has happened `nth` times more.";
        let after = described(reference("duration"), "How long after that the fault begins.");
        let every = "What happens sooner than this after the last time does not count for the next one: with \
                     \"1s\", the fault happens once a second at most.";
        let fields = [
            ("event", described(text(), event)),
            ("situation", described(text(), situation)),
            ("nth", int(1, u32::MAX.into(), "With 3, the third time counts. Default: 1.")),
            ("after", after),
            ("times", int(1, TIMES_MAX.into(), times)),
            ("every", described(reference("duration"), every)),
        ];
        let about = "What the fault waits for: a filter of events, or a table. What happens before `at` \
                     does not count.";
        described(json!({ "anyOf": [text(), table(&[], fields)] }), about)
    }
}

/// A filter of events. The empty one would take any event.
fn query(reader: &mut Reader, node: &Node) -> Option<Query> {
    let text = reader.nonempty(node)?;
    match Query::parse(&text) {
        Ok(query) => Some(query),
        Err(problem) => {
            let label = "expected a filter, as in \"k:msg.recv type:Snapshot to:n3\"";
            reader.problem("S032", problem.to_string(), node.span, label);
            None
        }
    }
}
