//! Assertions over the events of a run: the `[[assert]]` entries of a scenario.

use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_system::options::MAX_INT_OPTION;
use squall_trace::{Query, QueryError};

use crate::syntax::quantity::format_duration;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{int, matching, properties, reference, table, text};
use crate::syntax::source::Node;
use crate::trigger::event_filter;

/// The keys that hold an assertion's event filter. An entry has exactly one of them.
const FORMS: [&str; 3] = ["never", "eventually", "count"];

/// A requirement on the number of events that match a filter within a time window.
///
/// Filters use the syntax of `squall inspect`, and times are in nanoseconds of virtual time. By
/// default, the window covers the whole run except for the final durability check, in which Squall
/// cuts the power of every node.
///
/// # Examples
///
/// ```
/// # use squall_scenario::Assertion;
/// const SECOND: u64 = 1_000_000_000;
///
/// let stable = Assertion::never("k:raft.role candidate")?.after(2 * SECOND).named("leader-stays");
/// let few_snapshots = Assertion::count("k:msg.send type:Snapshot")?.at_least(1).at_most(3);
/// # Ok::<(), squall_trace::QueryError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Assertion {
    /// A name made of ASCII letters, digits and hyphens. It is appended to the failure signature,
    /// as in `assertion/too-many#leader-stays`.
    pub name: Option<String>,
    /// The events to count.
    pub filter: Query,
    /// The minimum number of matching events.
    pub at_least: u64,
    /// The maximum number of matching events, or `None` for no limit.
    pub at_most: Option<u64>,
    /// The start of the window, inclusive.
    pub after: Nanos,
    /// The end of the window, exclusive, or `None` if it lasts until the final durability check.
    pub before: Option<Nanos>,
}

impl Assertion {
    /// Creates an assertion that no event matches `filter`.
    ///
    /// # Errors
    ///
    /// Returns an error if `filter` is not a valid event filter.
    pub fn never(filter: &str) -> Result<Self, QueryError> {
        Ok(Assertion::count(filter)?.at_most(0))
    }

    /// Creates an assertion that at least one event matches `filter`.
    ///
    /// # Errors
    ///
    /// Returns an error if `filter` is not a valid event filter.
    pub fn eventually(filter: &str) -> Result<Self, QueryError> {
        Ok(Assertion::count(filter)?.at_least(1))
    }

    /// Creates an assertion on the number of events that match `filter`. It must be given a bound
    /// with [`at_least`](Self::at_least) or [`at_most`](Self::at_most).
    ///
    /// # Errors
    ///
    /// Returns an error if `filter` is not a valid event filter.
    pub fn count(filter: &str) -> Result<Self, QueryError> {
        let filter = Query::parse(filter)?;
        filter.check_satisfiable()?;
        Ok(Assertion { name: None, filter, at_least: 0, at_most: None, after: 0, before: None })
    }

    /// Requires at least `count` matching events.
    pub fn at_least(self, count: u64) -> Self {
        Assertion { at_least: count, ..self }
    }

    /// Allows at most `count` matching events.
    pub fn at_most(self, count: u64) -> Self {
        Assertion { at_most: Some(count), ..self }
    }

    /// Ignores the events that occur before `time`.
    pub fn after(self, time: Nanos) -> Self {
        Assertion { after: time, ..self }
    }

    /// Ignores the events that occur at or after `time`.
    pub fn before(self, time: Nanos) -> Self {
        Assertion { before: Some(time), ..self }
    }

    /// Sets the name that identifies the assertion in failure signatures.
    pub fn named(self, name: &str) -> Self {
        Assertion { name: Some(name.to_owned()), ..self }
    }

    /// Parses one `[[assert]]` entry.
    pub(crate) fn read(reader: &mut Reader, node: &Node) -> Option<Assertion> {
        let known = [&FORMS[..], &["name", "at-least", "at-most", "after", "before"]].concat();
        let entry = reader.table(node, "[[assert]]", &known);
        let name = reader.optional(entry, "name", name);

        let after = reader.optional(entry, "after", Reader::duration).unwrap_or(0);
        let before = reader.optional(entry, "before", Reader::duration);
        if let Some(node) = entry.get("before")
            && before.is_some_and(|before| before <= after)
        {
            let label = format!("expected a time later than {}", format_duration(after));
            reader.error("S019", "the time window of this assertion is empty", node.span, label);
        }

        let form = reader.exactly_one(entry, &FORMS)?;
        let filter = reader.optional(entry, form, event_filter);
        let (at_least, at_most) = bounds(reader, entry, form);
        Some(Assertion { name, filter: filter?, at_least, at_most, after, before })
    }

    /// Serializes the assertion in scenario syntax.
    pub(crate) fn document(&self) -> Json {
        let filter = self.filter.as_str();
        let mut entry = match (self.at_least, self.at_most) {
            (0, Some(0)) => json!({ "never": filter }),
            (1, None) => json!({ "eventually": filter }),
            (min, None) => json!({ "count": filter, "at-least": min }),
            (0, Some(max)) => json!({ "count": filter, "at-most": max }),
            (min, Some(max)) => json!({ "count": filter, "at-least": min, "at-most": max }),
        };

        if let Some(name) = &self.name {
            entry["name"] = name.as_str().into();
        }
        if self.after > 0 {
            entry["after"] = format_duration(self.after).into();
        }
        if let Some(before) = self.before {
            entry["before"] = format_duration(before).into();
        }
        entry
    }

    /// Returns the JSON schema of an `[[assert]]` entry.
    pub(crate) fn schema() -> Json {
        let fields = properties! {
            /// An event filter that no event may match.
            "never": text(),
            /// An event filter that at least one event must match.
            "eventually": text(),
            /// An event filter whose matches are counted.
            "count": text(),
            /// The minimum number of events that must match the `count` filter.
            "at-least": int(0, MAX_INT_OPTION),
            /// The maximum number of events that may match the `count` filter.
            "at-most": int(0, MAX_INT_OPTION),
            /// The start of the time window. Default: 0s.
            "after": reference("duration"),
            /// The end of the time window. Default: the start of the final durability check.
            "before": reference("duration"),
            /// The name of the assertion, which is appended to the failure signature if it fails.
            "name": matching("^[A-Za-z0-9-]+$"),
        };
        let mut schema = table(&[], fields);
        schema["oneOf"] = FORMS.iter().map(|form| json!({ "required": [form] })).collect();
        schema
    }
}

/// Parses the minimum and maximum number of matches for an `[[assert]]` entry. `form` is the key
/// that holds its filter: `never`, `eventually` or `count`.
fn bounds(reader: &mut Reader, entry: Table<'_>, form: &str) -> (u64, Option<u64>) {
    if form != "count" {
        for key in ["at-least", "at-most"] {
            if let Some(span) = entry.key_span(key) {
                let message = format!("`{key}` cannot be used with `{form}`");
                reader.error("S014", message, span, "only applies to `count`");
            }
        }
        return if form == "never" { (0, Some(0)) } else { (1, None) };
    }

    let errors = reader.diagnostics.len();
    let mut bound = |key| reader.optional(entry, key, |r, n| r.int(n, 0..=MAX_INT_OPTION));
    let at_least = bound("at-least").unwrap_or(0);
    let at_most = bound("at-most");

    // An invalid bound counts as absent here, which must not cause a second error.
    let has_valid_bounds = reader.diagnostics.len() == errors;
    if at_most.is_some_and(|max| max < at_least) {
        let label = "`at-least` exceeds `at-most`";
        reader.error("S019", "this assertion can never hold", entry.span(), label);
    } else if at_least == 0 && at_most.is_none() && has_valid_bounds {
        let label = "set `at-most`, or set `at-least` to a positive number";
        reader.error("S014", "this assertion can never fail", entry.span(), label);
    }
    (at_least, at_most)
}

fn name(reader: &mut Reader, node: &Node) -> Option<String> {
    let name = reader.nonempty(node)?;
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        let message = format!("invalid assertion name `{name}`");
        reader.error("S028", message, node.span, "expected ASCII letters, digits and hyphens");
    }
    Some(name)
}
