//! The comparison of the states that nodes report as [tables](squall_trace::state).
//!
//! A Raft event only has a digest. A `state.rows` event defines each digest once, by the rows in which
//! it differs from the previous definition.
//!
//! The first node to report a state may be the wrong one, so the states are compared at the end of the
//! run, in the order of the log. A value is reported where it starts to differ, and again only after
//! it has agreed. For example, if n1 sets a wrong flag in entry 3 and keeps it, that is one violation at
//! index 3. A wrong counter in the same row at index 8 is another, with a signature of its own.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use squall_system::{Nanos, NodeSet};
use squall_trace::Violation;
use squall_trace::state::{self, Difference};

use crate::invariants::convergence;
use crate::state_digests::{ReportedState, Source};

/// The states that the nodes have reported as tables.
#[derive(Debug, Default)]
pub(crate) struct StateTables {
    /// The version of each digest, which is the position of its definition.
    versions: BTreeMap<u64, usize>,
    /// The keys of the rows that each version has changed.
    changes: Vec<Vec<String>>,
    /// The text of each row from each version on, or `None` if the row is missing.
    rows: BTreeMap<String, BTreeMap<usize, Option<String>>>,
    /// The reports that have yet to be compared, by their log index.
    reports: BTreeMap<u64, Vec<Report>>,
    has_diverged: bool,
    violations: Vec<Violation>,
}

#[derive(Debug)]
struct Report {
    state: ReportedState,
    at: Nanos,
    version: usize,
}

/// A difference that has been reported, and that may still exist.
struct OpenDifference {
    name: String,
    /// The nodes that have been blamed for it, and have not agreed with the others since.
    suspects: NodeSet,
}

impl StateTables {
    /// Defines the state that `digest` stands for, by its `changes` since the previous definition.
    pub(crate) fn define(&mut self, digest: u64, changes: &[String]) {
        let version = self.changes.len();
        let mut keys = Vec::new();
        for change in changes {
            let (key, row) = match change.split_once('\t') {
                Some((key, row)) => (key, Some(row.to_owned())),
                None => (change.as_str(), None),
            };
            self.rows.entry(key.to_owned()).or_default().insert(version, row);
            keys.push(key.to_owned());
        }
        self.versions.insert(digest, version);
        self.changes.push(keys);
    }

    /// Returns `true` if the nodes report their states as tables, and not only as digests.
    pub(crate) fn is_used(&self) -> bool {
        !self.versions.is_empty()
    }

    /// Returns `true` if two reports for one index have differed.
    pub(crate) fn has_diverged(&self) -> bool {
        self.has_diverged
    }

    /// Keeps a node's report of its state at `index`, if that state has been defined.
    pub(crate) fn record(&mut self, index: u64, at: Nanos, state: ReportedState) {
        let Some(&version) = state.digest.and_then(|digest| self.versions.get(&digest)) else {
            return;
        };
        if index == 0 {
            return;
        }

        let reports = self.reports.entry(index).or_default();
        self.has_diverged |= reports.first().is_some_and(|first| first.version != version);
        reports.push(Report { state, at, version });
    }

    /// Compares the reports so far, and forgets them.
    pub(crate) fn compare(&mut self) {
        let mut open = BTreeMap::new();
        for (index, reports) in std::mem::take(&mut self.reports) {
            if reports.len() > 1 {
                self.compare_index(index, &reports, &mut open);
            }
        }
    }

    /// Returns the violations of the whole run.
    pub(crate) fn finish(&mut self) -> Vec<Violation> {
        self.compare();
        std::mem::take(&mut self.violations)
    }

    /// Compares the `reports` for one index, and updates the `open` differences, which are stored under
    /// their places.
    fn compare_index(
        &mut self,
        index: u64,
        reports: &[Report],
        open: &mut BTreeMap<String, OpenDifference>,
    ) {
        let differences = self.differences(reports);
        let witnesses = nodes(reports);

        // A suspect is cleared once it agrees with the others. Two suspects that only agree with each
        // other may share the wrong value, unless all of them do.
        let places = BTreeSet::from_iter(differences.iter().map(|difference| &difference.place));
        open.retain(|place, OpenDifference { suspects, .. }| {
            let is_conclusive =
                witnesses == *suspects || !witnesses.difference(*suspects).is_empty();
            if is_conclusive && !places.contains(place) {
                *suspects = suspects.difference(witnesses);
            }
            !suspects.is_empty()
        });

        let earlier = state::describe_earlier(open.values().map(|difference| &difference.name));
        let mut reported = BTreeSet::new();
        for difference in differences {
            let violations = blame(&difference, index, &earlier);
            let suspects: NodeSet =
                violations.iter().flat_map(|violation| violation.nodes.iter().copied()).collect();

            // A snapshot can pass a wrong value on, which adds a suspect but is no new difference. It
            // is new if none of the old suspects has a part in it.
            let Difference { name, place, .. } = difference;
            let entry = open
                .entry(place)
                .or_insert(OpenDifference { name: name.clone(), suspects: NodeSet::EMPTY });
            let is_new = entry.suspects.intersection(witnesses).is_empty();
            entry.suspects = entry.suspects.union(suspects);

            // One entry may change the same field in many rows, and the first serves as the example.
            if is_new && reported.insert((name, Vec::from_iter(suspects.iter()))) {
                self.violations.extend(violations);
            }
        }
    }

    fn differences<'a>(&self, reports: &'a [Report]) -> Vec<Difference<&'a Report>> {
        // Only a row that has changed between the oldest and the newest version can differ.
        let versions = reports.iter().map(|report| report.version);
        let oldest = versions.clone().min().expect("there are reports");
        let newest = versions.max().expect("there are reports");
        let keys = if newest - oldest < self.rows.len() {
            BTreeSet::from_iter(self.changes[oldest..=newest].iter().skip(1).flatten())
        } else {
            BTreeSet::from_iter(self.rows.keys())
        };

        let mut differences = Vec::new();
        for key in keys {
            let rows = reports.iter().map(|report| (report, self.row(key, report.version)));
            differences.extend(state::compare(key, &Vec::from_iter(rows)));
        }
        differences
    }

    fn row(&self, key: &str, version: usize) -> Option<&str> {
        let (_, row) = self.rows[key].range(..=version).next_back()?;
        row.as_deref()
    }
}

fn nodes<'a>(reports: impl IntoIterator<Item = &'a Report>) -> NodeSet {
    reports.into_iter().map(|report| report.state.node).collect()
}

fn nodes_with(source: Source, reports: &[&Report]) -> NodeSet {
    nodes(reports.iter().copied().filter(|report| report.state.source == source))
}

/// Returns the number of nodes that have reached a value by applying the entry. Restored states have no
/// vote, because all nodes may have restored the same wrong value.
fn votes(reports: &[&Report]) -> usize {
    nodes_with(Source::Applied, reports).len()
}

/// Returns a violation for each value but the one with the most votes. It blames the value's holders,
/// or both sides in a tie. Each message ends with `earlier`.
fn blame(difference: &Difference<&Report>, index: u64, earlier: &str) -> Vec<Violation> {
    let mut values = Vec::from_iter(&difference.values);
    values.sort_by_key(|(_, holders)| (Reverse(votes(holders)), holders[0].state.seq));
    let (usual_value, usual) = values.remove(0);

    let mut violations = Vec::new();
    for (value, holders) in values {
        // A node can be on both sides, before and after a restart.
        let mut suspects = nodes(holders.iter().copied());
        let both = suspects.intersection(nodes(usual.iter().copied()));
        let change =
            if both.is_empty() { String::new() } else { format!(" ({both} had each in turn)") };
        let message = format!(
            "{} is {value} on {}, but {usual_value} on {}, at index {index}{change}{earlier}",
            difference.place,
            describe_holders(holders),
            describe_holders(usual),
        );

        // Another node is the better witness.
        let other = usual.iter().find(|report| !suspects.contains(report.state.node));
        let witness = other.unwrap_or(&usual[0]);

        // The evidence for a known failure is sought before the time at which the suspect went wrong.
        let mut at = holders[0].at;
        if votes(holders) == votes(usual) {
            suspects = suspects.union(nodes(usual.iter().copied()));
            at = at.max(witness.at);
        }

        let violation = convergence::diverged(message)
            .with_location(&difference.name)
            .with_events(&[(0, holders[0].state.seq), (0, witness.state.seq)]);
        let nodes = suspects.iter().collect();
        let happened = Some(squall_trace::Moment { seq: holders[0].state.seq, at: holders[0].at });
        violations.push(Violation { nodes, at, happened, indexes: vec![index], ..violation });
    }
    violations
}

/// Lists the nodes of some `reports`, and says which of them have not applied the entry themselves.
fn describe_holders(reports: &[&Report]) -> String {
    let origins = [
        (Source::Applied, ""),
        (Source::Snapshot, " (from a snapshot)"),
        (Source::Recovered, " (restored at a restart)"),
    ];

    let mut listed = NodeSet::EMPTY;
    let mut parts = Vec::new();
    for (source, origin) in origins {
        let nodes = nodes_with(source, reports).difference(listed);
        if !nodes.is_empty() {
            parts.push(format!("{nodes}{origin}"));
        }
        listed = listed.union(nodes);
    }
    parts.join(" and ")
}

#[cfg(test)]
mod tests {
    use squall_system::{Digest, NodeId};

    use super::*;

    /// Compares the states of the nodes at consecutive indexes, and returns the violations.
    ///
    /// Each word is a report, such as `2:xy`, in which n2 has the letters as the values of the fields `a`
    /// and `b`. With `s` in place of the colon, the node has restored them from a snapshot.
    fn compare(indexes: &[&str]) -> Vec<Violation> {
        let mut tables = StateTables::default();
        let mut seq = 0;
        for (index, reports) in (1..).zip(indexes) {
            for report in reports.split(' ') {
                let [node, source, a, b] = Vec::from_iter(report.chars())[..] else {
                    panic!("invalid report {report}")
                };
                let digest = Digest::of(&(a, b));
                if !tables.versions.contains_key(&digest) {
                    tables.define(digest, &[format!("t[\"k\"]\t{{\"a\":\"{a}\",\"b\":\"{b}\"}}")]);
                }

                seq += 1;
                let node = NodeId::from(node.to_digit(10).unwrap());
                let source = if source == 's' { Source::Snapshot } else { Source::Applied };
                let state = ReportedState { term: None, digest: Some(digest), source, node, seq };
                tables.record(index, seq, state);
            }
        }
        tables.finish()
    }

    /// Returns the field, the index and the suspects of each violation.
    fn found(indexes: &[&str]) -> Vec<String> {
        let describe = |violation: &Violation| {
            let field = violation.signature.strip_prefix("convergence/diverged#t.").unwrap();
            format!("{field} at {} on {:?}", violation.indexes[0], violation.nodes)
        };
        compare(indexes).iter().map(describe).collect()
    }

    #[test]
    fn minority_of_the_nodes_that_applied_the_entry_is_blamed() {
        assert_eq!(found(&["1:xx 2:xx 3:xx"]), [""; 0]);
        assert_eq!(found(&["1:yx 2:xx 3:xx"]), ["a at 1 on [1]"]);
        assert_eq!(found(&["1:yx 2:xx"]), ["a at 1 on [1, 2]"]);
        assert_eq!(found(&["1:yx 2:zx 3:xx 4:xx"]), ["a at 1 on [1]", "a at 1 on [2]"]);
        assert_eq!(found(&["1syx 2syx 3:xx"]), ["a at 1 on [1, 2]"]);
    }

    #[test]
    fn value_is_reported_again_only_after_it_has_agreed() {
        let wrong = "1:yx 2:xx 3:xx";
        assert_eq!(found(&[wrong, wrong]), ["a at 1 on [1]"]);
        assert_eq!(found(&[wrong, "1:xx 2:xx", wrong]), ["a at 1 on [1]", "a at 3 on [1]"]);

        // The suspect hasn't agreed if it is absent, alone, or has passed its value on in a snapshot.
        assert_eq!(found(&[wrong, "2:xx 3:xx", "1:yx", wrong]), ["a at 1 on [1]"]);
        let spread = [wrong, "1:yx 2:xx 3syx", "1:yx 3:yx", "2:xx 3:yx"];
        assert_eq!(found(&spread), ["a at 1 on [1]"]);
    }

    #[test]
    fn absent_suspect_does_not_hide_a_difference_among_the_others() {
        let found = found(&["1:yx 2:xx 3:xx", "2:xx 3:zx 4:xx"]);
        assert_eq!(found, ["a at 1 on [1]", "a at 2 on [3]"]);
    }

    #[test]
    fn message_has_the_values_their_origin_and_the_earlier_differences() {
        let violations = compare(&["1:yx 2:xx 3:xx", "1:yx 2:xx 3sxz"]);
        let expected = "t[\"k\"].b is \"z\" on {n3} (from a snapshot), but \"x\" on {n1 n2}, at index 2; \
                        already different: t.a";
        assert_eq!(violations[1].message, expected);

        let message = &compare(&["1:xx 2:xx 2syx"])[0].message;
        assert!(message.ends_with("on {n1 n2}, at index 1 ({n2} had each in turn)"), "{message}");
    }
}
