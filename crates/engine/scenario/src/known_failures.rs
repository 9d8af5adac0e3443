//! The list of known failures: bugs that are not fixed yet, and that must not hide new ones.
//!
//! A signature doesn't identify a bug. One bug often has several, and different bugs share one. An
//! entry therefore has patterns for its signatures, and event filters for the evidence of its cause:
//!
//! ```toml
//! [[failure]]
//! name = "empty-log"
//! reason = "A node that is killed in its first start restarts without any members."
//! signatures = ["liveness/*"]
//! circumstance = "first-start"
//! events = ['k:log "restarting member" "at commit index 0"']
//! absent = ["k:disk.damage-read"]
//! ```
//!
//! The [judge](crate::judge) decides which events count as evidence for a violation.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_trace::runtimes::is_built_in_message;
use squall_trace::{Circumstance, Query, Signature, SignaturePattern, Status, Violation, Wording};

use crate::Scenario;
use crate::expect::signature;
use crate::syntax::codec::{Choice, ValueCodec};
use crate::syntax::quantity::format_duration;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{self, list, one_or_more, properties, reference, table, text};
use crate::syntax::source::Node;
use crate::trigger::event_filter;

/// The start of the names of the known failures in which a case lists the other failures of its run.
pub const OTHER_FAILURES: &str = "seen-with-this-bug";

const CIRCUMSTANCE: Choice<Circumstance> = Choice::new("circumstance");

/// A `[[failure]]` entry, which describes one bug.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownFailure {
    /// The name under which a sweep counts the failure. It is unique within its list.
    pub name: String,
    /// The reason why the failure is tolerated, or a link to its report.
    pub reason: String,
    /// The patterns of which a violation's signature must match one.
    pub signatures: Vec<SignaturePattern>,
    /// The circumstance that the violation must have.
    pub circumstance: Option<Circumstance>,
    /// The filters that must all match on one of the violation's nodes.
    pub events: Vec<Query>,
    /// The longest time by which those events may precede the violation or its operations.
    pub within: Option<Nanos>,
    /// The filters that must each match on any node, at any time up to the violation.
    pub earlier: Vec<Query>,
    /// The filters that must not match any event up to the violation.
    pub absent: Vec<Query>,
}

impl KnownFailure {
    /// Creates an entry that tolerates `signatures` without asking for any evidence.
    #[must_use]
    pub fn new(name: &str, reason: &str, signatures: Vec<SignaturePattern>) -> Self {
        KnownFailure {
            name: name.to_owned(),
            reason: reason.to_owned(),
            signatures,
            circumstance: None,
            events: Vec::new(),
            within: None,
            earlier: Vec::new(),
            absent: Vec::new(),
        }
    }

    /// Parses the `[[failure]]` entries of a file's top-level table.
    pub(crate) fn read_list(reader: &mut Reader, top: Table<'_>) -> Vec<KnownFailure> {
        let mut names = BTreeSet::new();
        let entries = reader.optional(top, "failure", |reader, node| {
            reader.list(node, |reader, node| KnownFailure::read(reader, node, &mut names))
        });
        entries.unwrap_or_default()
    }

    /// Parses an entry, and adds its name to the `names` of the earlier ones.
    fn read(reader: &mut Reader, node: &Node, names: &mut BTreeSet<String>) -> Option<Self> {
        let keys = [
            "name",
            "reason",
            "signatures",
            "circumstance",
            "events",
            "within",
            "earlier",
            "absent",
        ];
        let table = reader.table(node, "[[failure]]", &keys);

        let name = reader.required(table, "name", |reader, node| {
            let name = reader.nonempty(node)?;
            if !names.insert(name.clone()) {
                let message = format!("duplicate name `{name}`");
                reader.error("S013", message, node.span, "an earlier entry has this name");
            }
            Some(name)
        });
        let reason = reader.required(table, "reason", Reader::nonempty);
        let signatures = reader.required(table, "signatures", |r, n| r.nonempty_list(n, signature));
        let circumstance = reader.optional(table, "circumstance", |r, n| CIRCUMSTANCE.read(r, n));
        let [events, earlier, absent] = ["events", "earlier", "absent"].map(|key| {
            reader.optional(table, key, |r, n| r.list(n, event_filter)).unwrap_or_default()
        });

        // Evidence is often copied from a log, whose bars must not let the entry match more.
        let [events, earlier] = [events, earlier]
            .map(|filters| Vec::from_iter(filters.into_iter().map(Query::without_alternatives)));

        let within = reader.optional(table, "within", |r, n| r.duration_at_least(n, 0));
        if let Some(span) = table.key_span("within")
            && events.is_empty()
        {
            reader.error("S014", "`within` requires `events`", span, "it limits only `events`");
        }

        let signatures = signatures?;
        Some(Self {
            name: name?,
            reason: reason?,
            signatures,
            circumstance,
            events,
            within,
            earlier,
            absent,
        })
    }

    /// Serializes the entry, without its empty lists.
    pub(crate) fn document(&self) -> Json {
        let KnownFailure {
            name,
            reason,
            signatures,
            circumstance,
            events,
            within,
            earlier,
            absent,
        } = self;
        let mut document = json!({ "name": name, "reason": reason, "signatures": signatures });
        for (key, filters) in [("events", events), ("earlier", earlier), ("absent", absent)] {
            if !filters.is_empty() {
                document[key] = filters.iter().map(Query::as_str).collect();
            }
        }
        if let Some(circumstance) = circumstance {
            document["circumstance"] = circumstance.name().into();
        }
        if let Some(within) = within {
            document["within"] = format_duration(*within).into();
        }
        document
    }

    /// Returns the JSON schema of an entry.
    pub(crate) fn schema() -> Json {
        let fields = properties! {
            /// The name under which a sweep counts the failure.
            "name": text(),
            /// The reason why the failure is tolerated, or a link to its report.
            "reason": text(),
            /// The patterns of which a violation's signature must match one.
            "signatures": one_or_more(schema::signature()),
            /// The circumstance that the violation must have.
            "circumstance": CIRCUMSTANCE.schema(),
            /// Filters that must all match on one of the violation's nodes, before the violation. For
            /// wrong data, they must match while that node handles an operation that it cites.
            "events": list(text()),
            /// The longest time by which the `events` may precede the violation or that operation.
            "within": reference("duration"),
            /// Filters that must each match on any node, at any time before the violation.
            "earlier": list(text()),
            /// Filters that must not match any event before the violation.
            "absent": list(text()),
        };
        table(&["name", "reason", "signatures"], fields)
    }

    /// Returns `true` if `violation` has one of the entry's signatures, and its circumstance.
    pub(crate) fn accepts(&self, violation: &Violation) -> bool {
        self.signatures.iter().any(|pattern| pattern.matches(&violation.signature))
            && self.circumstance.is_none_or(|required| violation.circumstances.contains(&required))
    }

    /// Returns `true` if the entry accepts a symptom without any evidence of its cause, so that it
    /// would also hide other bugs.
    ///
    /// A stall, for example, is often caused by an `earlier` event on another node. But wrong data
    /// needs `events`, because only those are tied to the operations that have seen it. An entry for
    /// one table is tied to that table instead.
    #[must_use]
    pub fn is_broad(&self) -> bool {
        if !self.events.is_empty() {
            return false;
        }

        let others = self.signatures.iter().filter(|pattern| !pattern.names_table());
        let mut checks = others.flat_map(SignaturePattern::checks);
        let has_wrong_data = checks.any(|check| check.category().is_wrong_data());
        let has_symptom = self.signatures.iter().any(SignaturePattern::has_symptom);
        has_wrong_data || has_symptom && self.earlier.is_empty()
    }

    /// Returns `true` if a case has this entry for the other failures of its run.
    #[must_use]
    pub fn is_seen_with_bug(&self) -> bool {
        self.name.starts_with(OTHER_FAILURES)
    }

    /// Returns the lines that would make the entry match a violation with this `signature` and `message`,
    /// if the entry seems to be for that violation. See [`Scenario::replacements_for`].
    fn replacement_for(&self, signature: &Signature, message: &str) -> Vec<String> {
        let stored = self.events.iter().find_map(Query::wording);
        let changes = IdentityChange::between(&self.signatures, stored, signature, message);

        let mut lines = Vec::new();
        if changes.signature {
            lines.push(signatures_line(signature, message));
        }
        if changes.wording {
            let others = self.events.iter().filter(|filter| filter.wording().is_none());
            lines.extend(events_line(signature, message, others.map(Query::as_str)));
        }
        lines
    }

    /// Returns the lines of an entry that select only the failure with this `signature` and `message`.
    #[must_use]
    pub fn identity_lines(signature: &Signature, message: &str) -> Vec<String> {
        let mut lines = vec![signatures_line(signature, message)];
        lines.extend(events_line(signature, message, []));
        lines
    }

    /// Returns all of the entry's filters.
    pub(crate) fn filters(&self) -> impl Iterator<Item = &Query> {
        self.events.iter().chain(&self.earlier).chain(&self.absent)
    }
}

impl Scenario {
    /// Returns the remarks on a `violation`. For a new one, they include the
    /// [replacements](Self::replacements_for) for the stored identities that nearly match it.
    #[must_use]
    pub fn remarks_on(&self, violation: &Violation) -> Vec<String> {
        let mut remarks = violation.remarks.clone();
        if violation.status == Status::New {
            remarks.extend(self.replacements_for(&violation.signature, &violation.message));
        }
        remarks
    }

    /// Returns a remark for each stored identity that seems to be for a new violation with this `signature`
    /// and `message`, but doesn't match it: those of the known failures, and that of a case's own bug.
    ///
    /// That happens if a panic moves to another line, or a release of Squall quotes more or less of a
    /// message. Only the user knows whether it is the same bug, so the violation stays new.
    #[must_use]
    pub fn replacements_for(&self, signature: &Signature, message: &str) -> Vec<String> {
        let mut replacements = Vec::new();
        for entry in &self.known_failures {
            let subject = format!("the known failure `{}`", entry.name);
            replacements.push((subject, entry.replacement_for(signature, message)));
        }

        let stored = self.expect.wording.as_ref();
        let changes = IdentityChange::between(&self.expect.signatures, stored, signature, message);
        let mut lines = Vec::new();
        if changes.signature {
            lines.push(format!("signatures = [{}]", quote(signature)));
        }
        if changes.wording {
            lines.push(format!("wording = {}", quote(Wording::of(message).as_str())));
        }
        replacements.push(("`expect`".to_owned(), lines));

        replacements.retain(|(_, lines)| !lines.is_empty());
        Vec::from_iter(replacements.iter().map(|(subject, lines)| {
            format!("{subject} nearly matches; if this is its bug, use:\n{}", lines.join("\n"))
        }))
    }
}

/// The parts of a stored identity that must change for it to match a violation.
#[derive(Default)]
struct IdentityChange {
    signature: bool,
    wording: bool,
}

impl IdentityChange {
    /// Compares the `patterns` and the `stored` wording with a violation. Nothing is to change if they
    /// match it, or seem to be for another failure.
    fn between(
        patterns: &[SignaturePattern],
        stored: Option<&Wording>,
        signature: &Signature,
        message: &str,
    ) -> Self {
        let wording = signature.wording(message);
        let change = IdentityChange {
            signature: !patterns.iter().any(|pattern| pattern.matches(signature)),
            wording: stored.is_some() && stored != wording.as_ref(),
        };

        // A signature without a wording is Squall's own, and may only differ in its digits or its script.
        let is_near = |pattern: &SignaturePattern| match wording {
            Some(_) => is_similar(pattern, signature),
            None => words(pattern).eq(words(signature)),
        };
        let has_near_signature = !change.signature || patterns.iter().any(is_near);
        let is_same_failure = match (stored, &wording) {
            (None, _) => has_near_signature,
            (Some(stored), Some(wording)) => {
                stored == wording
                    || has_near_signature && is_similar(stored.as_str(), wording.as_str())
            }
            (Some(_), None) => false,
        };
        if is_same_failure { change } else { IdentityChange::default() }
    }
}

/// Returns whether one text has all the words of the other, in the same order. A word may be cut short.
fn is_similar(first: &str, second: &str) -> bool {
    let contains = |whole, part| {
        let mut remaining = words(whole);
        words(part).all(|word| remaining.any(|other| other.starts_with(word)))
    };
    contains(first, second) || contains(second, first)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty())
}

/// Returns an entry's line for the signature of a violation.
///
/// Any edit moves a library's panic to another line. The entry therefore leaves the number out, unless the
/// message is the runtime's own, and would be the same for other bugs in that file.
fn signatures_line(signature: &Signature, message: &str) -> String {
    let exact = SignaturePattern::from(signature.clone());
    let pattern = match exact.panic_on_any_line() {
        Some(any_line) if !is_built_in_message(message) => any_line,
        _ => exact,
    };
    format!("signatures = [{}]", quote(&pattern))
}

/// Returns an entry's line that requires the wording of a violation, if it has one, and `other` evidence.
fn events_line<'a>(
    signature: &Signature,
    message: &str,
    other: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let literal =
        |filter: &str| if filter.contains('\'') { quote(filter) } else { format!("'{filter}'") };
    let mut filters = vec![literal(&signature.wording(message)?.to_filter())];
    filters.extend(other.into_iter().map(literal));
    Some(format!("events = [{}]", filters.join(", ")))
}

/// Formats `text` as a TOML string. JSON's escapes are valid there too.
fn quote(text: &str) -> String {
    Json::from(text).to_string()
}
