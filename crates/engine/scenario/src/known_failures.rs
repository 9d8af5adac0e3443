//! The list of known failures: bugs that are not fixed yet, and that must not hide new ones.
//!
//! A signature doesn't identify a bug. One bug often has several, and different bugs share one. An
//! entry therefore has patterns for its signatures, and event filters for the evidence of its cause:
//!
//! ```toml
//! [[failure]]
//! name = "empty-log"
//! reason = "A node that is killed in its first start restarts without any members."
//! signatures = ["liveness/*first-start"]
//! events = ['k:log "restarting member" "at commit index 0"']
//! absent = ["k:disk.damage-read"]
//! ```
//!
//! Each violation of a run is judged separately, and only by the events up to its own time. A known
//! bug therefore doesn't excuse a second violation, and the power failure that ends every run is no
//! evidence for a violation that came before it.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::Nanos;
use squall_trace::{Event, Query, Violation};

use crate::diagnostic::Diagnostics;
use crate::expect::{signature, signature_matches};
use crate::parse::{decode_text, finish, parse_tree};
use crate::syntax::reader::Reader;
use crate::syntax::source::Node;
use crate::trigger::event_filter;

/// A list of known failures. The default is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownFailures {
    entries: Vec<KnownFailure>,
}

/// A `[[failure]]` entry, which describes one bug.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownFailure {
    /// The name under which a sweep counts the failure. It is unique within its list.
    pub name: String,
    /// The reason why the failure is tolerated, or a link to its report.
    pub reason: String,
    /// The [patterns](signature_matches) of which a violation's signature must match one.
    pub signatures: Vec<String>,
    /// The filters that must each match an event up to the violation.
    pub events: Vec<Query>,
    /// The filters that must not match any event up to the violation.
    pub absent: Vec<Query>,
}

impl KnownFailures {
    /// Parses a list from the contents of a file. `file_name` appears in diagnostics.
    ///
    /// # Errors
    ///
    /// Returns diagnostics for invalid TOML, or else for every invalid key, pattern and filter, and
    /// for every repeated name.
    pub fn parse(file_name: &str, bytes: &[u8]) -> Result<KnownFailures, Diagnostics> {
        let text = decode_text(file_name, bytes)?;
        let root = parse_tree(file_name, text)?;

        let mut reader = Reader::new();
        let top = reader.table(&root, "the list of known failures", &["failure"]);
        let mut names = BTreeSet::new();
        let entries = reader.optional(top, "failure", |reader, node| {
            reader.list(node, |reader, node| KnownFailure::read(reader, node, &mut names))
        });

        let list = KnownFailures { entries: entries.unwrap_or_default() };
        finish(reader, Some(list), file_name, text, &[])
    }

    /// Returns the entries, in the order of the file.
    #[must_use]
    pub fn entries(&self) -> &[KnownFailure] {
        &self.entries
    }

    /// Starts to collect the evidence of one run.
    #[must_use]
    pub fn matcher(&self) -> Matcher<'_> {
        let filters =
            self.entries.iter().flat_map(|entry| entry.events.iter().chain(&entry.absent));
        Matcher { list: self, first_matches: filters.map(|filter| (filter, None)).collect() }
    }

    /// Returns the first entry that accepts `signature` and has no filters. Only such an entry can
    /// apply to a run whose events are unknown.
    #[must_use]
    pub fn find_unconditional(&self, signature: &str) -> Option<&KnownFailure> {
        self.entries.iter().find(|entry| entry.is_unconditional() && entry.accepts(signature))
    }
}

impl KnownFailure {
    /// Parses an entry, and adds its name to the `names` of the earlier ones.
    fn read(reader: &mut Reader, node: &Node, names: &mut BTreeSet<String>) -> Option<Self> {
        let keys = ["name", "reason", "signatures", "events", "absent"];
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
        let events = reader.optional(table, "events", |r, n| r.list(n, event_filter));
        let absent = reader.optional(table, "absent", |r, n| r.list(n, event_filter));

        Some(KnownFailure {
            name: name?,
            reason: reason?,
            signatures: signatures?,
            events: events.unwrap_or_default(),
            absent: absent.unwrap_or_default(),
        })
    }

    /// Returns `true` if `signature` matches one of the entry's patterns.
    #[must_use]
    pub fn accepts(&self, signature: &str) -> bool {
        self.signatures.iter().any(|pattern| signature_matches(pattern, signature))
    }

    /// Returns `true` if the entry has no filters, so that it applies by signature alone.
    fn is_unconditional(&self) -> bool {
        self.events.is_empty() && self.absent.is_empty()
    }
}

/// Matches the violations of one run against a list of [`KnownFailures`].
#[derive(Debug)]
pub struct Matcher<'a> {
    list: &'a KnownFailures,
    /// Each filter of the list, with the time of the first event that has matched it.
    first_matches: Vec<(&'a Query, Option<Nanos>)>,
}

impl Matcher<'_> {
    /// Examines the next event of the run.
    pub fn observe(&mut self, event: &Event) {
        for (filter, first) in &mut self.first_matches {
            if first.is_none() && filter.matches(event) {
                // Some checks only report a violation at the end of the run.
                *first = Some(event.kind.violation().map_or(event.at, |found| found.at));
            }
        }
    }

    /// Returns the signature of each known violation, with the name of the first entry that applies
    /// to it. A signature is left out if any of its violations is new.
    #[must_use]
    pub fn classify(&self, violations: &[Violation]) -> BTreeMap<String, String> {
        let mut known = BTreeMap::new();
        let mut new = BTreeSet::new();
        for violation in violations {
            if let Some(entry) = self.find(violation) {
                known.entry(violation.signature()).or_insert_with(|| entry.name.clone());
            } else {
                new.insert(violation.signature());
            }
        }

        known.retain(|signature, _| !new.contains(signature));
        known
    }

    fn find(&self, violation: &Violation) -> Option<&KnownFailure> {
        // A violation without a time is about the whole run.
        let end = if violation.at == 0 { Nanos::MAX } else { violation.at };
        let has_matched = |filter: &Query| {
            let mut matches = self.first_matches.iter();
            matches.any(|(own, first)| *own == filter && first.is_some_and(|at| at <= end))
        };

        let signature = violation.signature();
        self.list.entries.iter().find(|entry| {
            entry.accepts(&signature)
                && entry.events.iter().all(has_matched)
                && !entry.absent.iter().any(has_matched)
        })
    }
}

#[cfg(test)]
mod tests {
    use squall_trace::EventKind;

    use super::*;

    const LIST: &str = r#"
        [[failure]]
        name = "stale"
        reason = "It retries."
        signatures = ["linearizable/*", "durability/*"]
        events = ["k:log retrying", "k:log resumed"]
        absent = ["k:log corrupt"]
    "#;

    /// Returns the known signatures of a run that logs `lines` at the times 1, 2 and so on, and has
    /// the given violations.
    fn known(lines: &[&str], violations: &[(&str, Nanos)]) -> Vec<String> {
        let list = KnownFailures::parse("list.toml", LIST.as_bytes()).expect("the list is valid");
        let mut matcher = list.matcher();
        for (at, line) in (1..).zip(lines) {
            let kind = EventKind::Log { node: 1, program: "".into(), text: (*line).into() };
            matcher.observe(&Event { seq: at, at, cause: Event::NO_CAUSE, kind });
        }

        let violation = |&(signature, at): &(&str, Nanos)| {
            let (check, kind) = signature.split_once('/').expect("the signature has a check");
            let check = check.to_owned().into();
            Violation { check, kind: kind.to_owned(), at, ..Violation::default() }
        };
        let violations: Vec<Violation> = violations.iter().map(violation).collect();
        matcher.classify(&violations).into_keys().collect()
    }

    #[test]
    fn violation_is_known_only_with_all_of_its_evidence() {
        let stale = [("linearizable/stale-read", 9)];
        assert_eq!(known(&["retrying", "resumed"], &stale), ["linearizable/stale-read"]);
        assert!(known(&["retrying"], &stale).is_empty());
        assert!(known(&["retrying", "resumed", "corrupt"], &stale).is_empty());
    }

    #[test]
    fn events_after_the_violation_are_no_evidence() {
        let stale = [("linearizable/stale-read", 2)];
        assert!(known(&["retrying", "other", "resumed"], &stale).is_empty());
        assert_eq!(known(&["retrying", "resumed", "corrupt"], &stale).len(), 1);
    }

    #[test]
    fn known_violation_does_not_excuse_another() {
        let lines = ["retrying", "resumed", "corrupt"];
        let violations = [("durability/acked-write-lost", 2), ("sut/halt", 2)];
        assert_eq!(known(&lines, &violations), ["durability/acked-write-lost"]);

        let repeated = [("linearizable/stale-read", 2), ("linearizable/stale-read", 3)];
        assert!(known(&lines, &repeated).is_empty());
    }

    #[test]
    fn mistakes_are_reported_with_their_location() {
        for (text, expected) in [
            (LIST.replace("reason", "resaon"), "there is a key named `reason`"),
            (LIST.replace("durability/*", "durability"), "invalid failure signature"),
            (LIST.replace("k:log corrupt", "k:lgo corrupt"), "unknown event kind `lgo`"),
            (LIST.repeat(2), "duplicate name `stale`"),
        ] {
            let error = KnownFailures::parse("list.toml", text.as_bytes()).expect_err(expected);
            let error = error.render(false);
            assert!(error.contains(expected) && error.contains("list.toml:"), "{error}");
        }
        assert_eq!(KnownFailures::parse("list.toml", b"# Empty."), Ok(KnownFailures::default()));
    }
}
