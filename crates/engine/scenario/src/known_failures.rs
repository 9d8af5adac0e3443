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
use squall_trace::{Circumstance, LINE_SEPARATOR, Query, Signature, SignaturePattern, Violation};

use crate::expect::signature;
use crate::syntax::quantity::format_duration;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{self, list, one_of, one_or_more, properties, reference, table, text};
use crate::syntax::source::Node;
use crate::trigger::event_filter;

/// The start of the names of the known failures in which a case lists the other failures of its run.
pub const OTHER_FAILURES: &str = "seen-with-this-bug";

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
        let circumstance = reader.optional(table, "circumstance", |reader, node| {
            let names = Circumstance::ALL.map(|circumstance| (circumstance.name(), circumstance));
            reader.keyword(node, "circumstance", &names)
        });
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
            "circumstance": one_of(&Circumstance::ALL.map(Circumstance::name)),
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

    /// Returns `true` if the entry seems to be for a violation with this `signature` and `message`, but
    /// has only a part of its identity: its first line, the start of its wording, or `-` for the letters of a field.
    #[must_use]
    pub fn is_incomplete_for(&self, signature: &Signature, message: &str) -> bool {
        /// The fewest words in a wording that has been cut. An apostrophe splits a word in two.
        const MIN_CUT_WORDS: usize = 16;
        const MAX_COLUMNS: usize = 16;

        if !self.signatures.iter().any(|pattern| pattern.matches(signature)) {
            let ascii = signature.replace(|c: char| !c.is_ascii(), "-").parse();
            let matches = |ascii| self.signatures.iter().any(|pattern| pattern.matches(&ascii));
            return ascii.is_ok_and(matches);
        }

        let Some(whole) = signature.wording(message) else { return false };
        self.events.iter().filter_map(Query::wording).any(|wording| {
            // The first line may itself contain the separator, between the columns of a log.
            let mut line_ends = message.match_indices(LINE_SEPARATOR).take(MAX_COLUMNS);
            if whole != *wording
                && line_ends
                    .any(|(end, _)| signature.wording(&message[..end]).as_ref() == Some(wording))
            {
                return true;
            }

            let words = wording.as_str().split(|c: char| !c.is_alphabetic());
            let is_long = words.filter(|word| !word.is_empty()).count() >= MIN_CUT_WORDS;
            is_long && whole != *wording && whole.as_str().starts_with(wording.as_str())
        })
    }

    /// Returns all of the entry's filters.
    pub(crate) fn filters(&self) -> impl Iterator<Item = &Query> {
        self.events.iter().chain(&self.earlier).chain(&self.absent)
    }
}
