//! The comparison of the digests that the replicas have given in one round.
//!
//! A digest has one of three forms:
//!
//! | Form | Compared by | Signature |
//! |---|---|---|
//! | `{"state": {"users": {"ann": {"epoch": 6}}}}` | [Row and field](squall_trace::state) | `#users.epoch` |
//! | `keys=71c3 users=09af` | Table | `#users` |
//! | Any other text | As a whole | No location |
//!
//! A known failure can thus be limited to one table or field.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use squall_simulator::observer::states;
use squall_simulator::operator::{Difference, Obstacle, RowKeys};
use squall_system::diagnostics::format_truncated;
use squall_system::{Nanos, NodeId, NodeSet};
use squall_trace::state::{self, Rows};

use super::output::log::Log;

const MAX_DIGEST_BYTES: usize = 100;

/// Each node's digest, or the reason why it has given none.
type Round = BTreeMap<NodeId, Result<String, String>>;

/// Compares the successive rounds of one comparison.
#[derive(Default)]
pub(super) struct Comparer {
    /// The tables and fields that are not compared.
    ignored: BTreeSet<String>,
    /// The tables and fields that have differed in every round, once there has been one.
    persistent: Option<BTreeSet<String>>,
}

impl Comparer {
    pub(super) fn ignoring(tables: BTreeSet<String>) -> Self {
        Comparer { ignored: tables, ..Comparer::default() }
    }

    /// Returns the obstacle in a complete round, or `None` if the digests agree. The nodes in `previous`
    /// have not been upgraded.
    ///
    /// Two releases may format the same state differently, so only a difference within one release
    /// proves that replicas have diverged.
    pub(super) fn compare(&mut self, round: Round, previous: NodeSet) -> Option<Obstacle> {
        let (old, new) = round.into_iter().partition(|(node, _)| previous.contains(*node));
        self.compare_release(&old).or_else(|| self.compare_release(&new))
    }

    fn compare_release(&mut self, round: &Round) -> Option<Obstacle> {
        let mut digests = BTreeMap::new();
        for (&node, result) in round {
            match result {
                Ok(digest) => digests.insert(node, digest.as_str()),
                Err(failure) => {
                    let problem = format!("n{node} has no digest: {failure}");
                    return Some(Obstacle::NoDigest(node, problem));
                }
            };
        }

        let differences = if let Some(states) = parse_all(&digests, state_rows) {
            let earlier = state::describe_earlier(&self.ignored);
            let found = self.compare_rows(&states);
            found.iter().map(|found| state_difference(found, &earlier)).collect()
        } else if let Some(checksums) = parse_all(&digests, checksum_rows) {
            self.compare_rows(&checksums).iter().filter_map(checksum_difference).collect()
        } else {
            Vec::from_iter(difference(None, &digests))
        };
        (!differences.is_empty()).then_some(Obstacle::Diverged(differences))
    }

    fn compare_rows(&mut self, states: &[(NodeId, Rows)]) -> Vec<state::Difference<NodeId>> {
        let mut found = Vec::new();
        for key in BTreeSet::from_iter(states.iter().flat_map(|(_, rows)| rows.keys())) {
            let row = |rows| Rows::get(rows, key).map(String::as_str);
            let versions = Vec::from_iter(states.iter().map(|(node, rows)| (*node, row(rows))));
            found.extend(state::compare(key, &versions));
        }

        // If a field differs in many rows, one example is enough for each way in which the nodes split.
        let mut examples = BTreeSet::new();
        found.retain(|found| {
            let groups = BTreeSet::from_iter(found.values.values().cloned());
            !self.ignored.contains(&found.name) && examples.insert((found.name.clone(), groups))
        });
        if found.is_empty() {
            return found;
        }

        // A server may write to a table by itself, and a round can catch that write on its way. That
        // table must not be blamed just because another one has kept the comparison going.
        let names = BTreeSet::from_iter(found.iter().map(|found| found.name.clone()));
        let persistent = self.persistent.get_or_insert_with(|| names.clone());
        persistent.retain(|name| names.contains(name));
        found.retain(|found| persistent.is_empty() || persistent.contains(&found.name));
        found
    }
}

/// Returns the digest that a program has printed last.
pub(super) fn read(log: &mut Log, now: Nanos) -> String {
    let line = log.exact_last_line(now);

    // A state must be parsed as it was written. One that the log has cut off is too long anyway, and its
    // start is enough to show that.
    let raw = log.raw_last_line();
    let is_intact = str::from_utf8(raw).is_ok() || states::check_length(raw).is_err();
    if is_intact && starts_with_state(raw) { String::from_utf8_lossy(raw).into() } else { line }
}

/// Checks that a digest is a valid state, if it is meant to be one.
pub(super) fn validate(digest: &str) -> Result<(), String> {
    let Some(tables) = state_tables(digest)? else { return Ok(()) };
    state::rows(tables).map(drop).map_err(|error| error.to_string())
}

fn starts_with_state(digest: &[u8]) -> bool {
    const START: &[u8] = br#"{"state":{"#;
    digest.iter().filter(|byte| !byte.is_ascii_whitespace()).take(START.len()).eq(START)
}

/// Returns the tables of a digest that is `{"state": TABLES}`, or `None` if it has another form.
fn state_tables(digest: &str) -> Result<Option<Map<String, Value>>, String> {
    if !starts_with_state(digest.as_bytes()) {
        return Ok(None);
    }

    let Value::Object(mut line) = states::parse(digest.as_bytes())? else { return Ok(None) };
    match line.remove("state") {
        Some(Value::Object(tables)) if line.is_empty() => Ok(Some(tables)),
        _ => Ok(None),
    }
}

fn state_rows(digest: &str) -> Option<Rows> {
    state::rows(state_tables(digest).ok()??).ok()
}

/// Returns the keys of the rows in some `digests`, or `None` unless all of them are states.
pub(super) fn row_keys(digests: &[String]) -> Option<RowKeys> {
    let mut replicas = Vec::new();
    for digest in digests {
        replicas.push(BTreeSet::from_iter(state_rows(digest)?.into_keys()));
    }

    let on_any = BTreeSet::from_iter(replicas.iter().flatten().cloned());
    let mut on_all = replicas.pop()?;
    on_all.retain(|key| replicas.iter().all(|keys| keys.contains(key)));
    Some(RowKeys { on_all, on_any })
}

/// Returns a row for each table of a digest that consists of checksums.
fn checksum_rows(digest: &str) -> Option<Rows> {
    let tables = split_tables(digest)?.into_iter();
    Some(tables.map(|(name, checksum)| (name.to_owned(), checksum.to_owned())).collect())
}

/// Returns each node's rows, or `None` unless all `digests` have the form that `parse` accepts.
fn parse_all(
    digests: &BTreeMap<NodeId, &str>,
    parse: fn(&str) -> Option<Rows>,
) -> Option<Vec<(NodeId, Rows)>> {
    digests.iter().map(|(node, digest)| Some((*node, parse(digest)?))).collect()
}

/// Describes a difference between states, with the rarest value first. The text ends with `earlier`.
fn state_difference(found: &state::Difference<NodeId>, earlier: &str) -> Difference {
    let mut values = Vec::from_iter(&found.values);
    values.sort_by_key(|(_, nodes)| (nodes.len(), Reverse(nodes[0])));

    let mut groups = Vec::new();
    let mut texts = Vec::new();
    for (value, nodes) in values {
        let nodes: NodeSet = nodes.iter().copied().collect();
        groups.push(nodes);
        texts.push(format!("{value} on {nodes}"));
    }

    let usual = texts.pop().expect("a difference has two values");
    let problem = format!("{} is {}, but {usual}{earlier}", found.place, texts.join(" and "));
    Difference { table: Some(found.name.clone()), groups, problem }
}

/// Describes a difference between the checksums of a table. A node that doesn't list it has lost it.
fn checksum_difference(found: &state::Difference<NodeId>) -> Option<Difference> {
    let mut checksums = BTreeMap::new();
    for (value, nodes) in &found.values {
        let checksum = if value == state::MISSING { "no such table" } else { value };
        checksums.extend(nodes.iter().map(|node| (*node, checksum)));
    }
    difference(Some(&found.name), &checksums)
}

/// Returns the names of the tables and fields in which a digest can differ from another.
pub(super) fn names(digest: &str) -> BTreeSet<String> {
    state::names(&Map::from_iter(tables(digest)))
}

/// Returns the names of the tables that are the same in the `first` digest and in all `later` ones.
pub(crate) fn unchanged_tables(first: &str, later: &[String]) -> Vec<String> {
    let mut unchanged = tables(first);
    for digest in later {
        let current = tables(digest);
        unchanged.retain(|table| current.contains(table));
    }
    unchanged.into_iter().map(|(name, _)| name).collect()
}

/// Returns the name of each table of a digest, with its contents or its checksum.
fn tables(digest: &str) -> Vec<(String, Value)> {
    if let Ok(Some(tables)) = state_tables(digest) {
        return Vec::from_iter(tables);
    }
    let checksums = split_tables(digest).unwrap_or_default().into_iter();
    checksums.map(|(name, checksum)| (name.to_owned(), checksum.into())).collect()
}

/// Splits a digest into the name and the checksum of each table. Returns `None` if it has another form.
///
/// A checksum lasts until the next word of the form `NAME=`, because `cksum` prints two words.
fn split_tables(digest: &str) -> Option<Vec<(&str, &str)>> {
    let digest = digest.trim();
    if !digest.chars().all(|c| c.is_ascii_alphanumeric() || " =-_./".contains(c)) {
        return None;
    }

    let (mut name, mut rest) = digest.split_once('=')?;
    let mut tables = Vec::new();
    while let Some((text, after)) = rest.split_once('=') {
        let (checksum, next_name) = text.rsplit_once(' ')?;
        tables.push((name, checksum));
        name = next_name;
        rest = after;
    }
    tables.push((name, rest));

    // Each name becomes part of a signature, so it must be a single word, and unique.
    let names = BTreeSet::from_iter(tables.iter().map(|(name, _)| *name));
    let is_word = |name: &&str| !name.is_empty() && !name.contains(' ');
    (names.len() == tables.len() && names.iter().all(is_word)).then_some(tables)
}

/// Returns the difference between the nodes' `digests` of one `table`, or of their whole state.
fn difference(table: Option<&str>, digests: &BTreeMap<NodeId, &str>) -> Option<Difference> {
    let mut holders: BTreeMap<&str, NodeSet> = BTreeMap::new();
    for (node, digest) in digests {
        holders.entry(digest).or_default().insert(*node);
    }
    if holders.len() <= 1 {
        return None;
    }

    // Show a long digest from shortly before its first difference from the most similar one.
    let mut excerpts = Vec::new();
    for (digest, nodes) in &holders {
        let mut common = 0;
        for other in holders.keys().filter(|other| *other != digest) {
            let pairs = digest.chars().zip(other.chars());
            common = common.max(pairs.take_while(|(a, b)| a == b).count());
        }

        let skipped = common.saturating_sub(MAX_DIGEST_BYTES / 2);
        let rest: String = digest.chars().skip(skipped).collect();
        let ellipsis = if skipped > 0 { "..." } else { "" };
        excerpts
            .push(format!("`{ellipsis}{}` at {nodes}", format_truncated(rest, MAX_DIGEST_BYTES)));
    }

    let place = table.map(|table| format!(" in the table `{table}`")).unwrap_or_default();
    Some(Difference {
        table: table.map(str::to_owned),
        groups: holders.into_values().collect(),
        problem: format!("the digests of the replicas differ{place}: {}", excerpts.join(", ")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(digests: &[&str]) -> Round {
        (1..).zip(digests.iter().map(|digest| Ok((*digest).to_owned()))).collect()
    }

    /// Returns the tables that differ in the next round, with `*` for a whole digest.
    fn differing(comparer: &mut Comparer, digests: &[&str]) -> Vec<String> {
        match comparer.compare(round(digests), NodeSet::EMPTY) {
            Some(Obstacle::Diverged(differences)) => {
                differences.into_iter().map(|found| found.table.unwrap_or("*".into())).collect()
            }
            Some(other) => panic!("{other:?}"),
            None => Vec::new(),
        }
    }

    #[test]
    fn three_long_digests_each_show_a_difference() {
        let middle = "-".repeat(2 * MAX_DIGEST_BYTES);
        let digests = [format!("1{middle}a"), format!("2{middle}b"), format!("2{middle}c")];
        let digests = (1..).zip(digests.iter().map(String::as_str)).collect();

        let text = difference(None, &digests).unwrap().problem;
        assert!(
            ["`1-", "-b` at {n2}", "-c` at {n3}"].iter().all(|part| text.contains(part)),
            "{text}"
        );
    }

    #[test]
    fn digests_only_prove_a_divergence_within_one_release() {
        let compare = |digests: [&str; 3], previous| {
            Comparer::default().compare(round(&digests), NodeSet::first_n(previous))
        };

        assert_eq!(compare(["a", "a", "a"], 1), None);
        assert_eq!(compare(["a", "b", "b"], 1), None);
        assert!(matches!(compare(["a", "b", "b"], 0), Some(Obstacle::Diverged(..))));
        assert!(matches!(compare(["a", "b", "b"], 2), Some(Obstacle::Diverged(..))));
    }

    #[test]
    fn difference_is_only_attributed_to_tables_if_every_digest_has_that_form() {
        let rows: [([&str; 2], &[&str]); 11] = [
            (["a=1 b=2", "a=1 b=2"], &[]),
            (["a=1 b=2", "a=1 b=3"], &["b"]),
            (["a=1 b=2", "a=4 b=3"], &["a", "b"]),
            (["a/x=1 7 b=2 7 ", "a/x=1 8 b=2 7 "], &["a/x"]),
            (["a=1 b=2\n", "a=1 b=3\n"], &["b"]),
            (["a=1 b=2", "a=1"], &["b"]),
            (["b=2", "a=1 b=2"], &["a"]),
            (["a=1 a=2", "a=1 a=3"], &["*"]),
            (["n1 a=1", "n2 a=1"], &["*"]),
            (["YQ==", "YQ==1"], &["*"]),
            // The log appends this to a line that it has changed, so any table may differ.
            (["a=1 b=2 (checksum: 1)", "a=1 b=2 (checksum: 2)"], &["*"]),
        ];
        for (digests, expected) in rows {
            assert_eq!(differing(&mut Comparer::default(), &digests), expected, "{digests:?}");
        }
    }

    #[test]
    fn state_is_compared_by_field_and_each_split_of_the_nodes_is_reported() {
        let state = |a, b, c| {
            format!(
                r#"{{"state": {{"t": {{"a": {{"x": {a}}}, "b": {{"x": {b}}}, "c": {{"x": {c}}}}}}}}}"#
            )
        };
        let states = [state(2, 2, 1), state(1, 1, 2), state(1, 1, 1)];
        let states = round(&states.each_ref().map(String::as_str));

        let obstacle = Comparer::ignoring(["t".to_owned()].into()).compare(states, NodeSet::EMPTY);
        let Some(Obstacle::Diverged(found)) = obstacle else { panic!("{obstacle:?}") };
        let expected = [
            r#"t["a"].x is 2 on {n1}, but 1 on {n2 n3}; already different: t"#,
            r#"t["c"].x is 2 on {n2}, but 1 on {n1 n3}; already different: t"#,
        ];
        assert_eq!(Vec::from_iter(found.iter().map(|found| &found.problem)), expected);
        assert!(found.iter().all(|found| found.table.as_deref() == Some("t.x")));
    }

    #[test]
    fn other_json_is_compared_as_a_whole() {
        for form in [r#"{"t":N}"#, r#"{"state":N}"#, r#"{"state":{},"index":N}"#] {
            let [one, two] = ["1", "2"].map(|number| form.replace('N', number));
            assert_eq!(validate(&one), Ok(()));
            assert_eq!(differing(&mut Comparer::default(), &[&one, &two]), ["*"]);
        }
    }

    #[test]
    fn lost_checksum_is_called_a_lost_table() {
        let obstacle = Comparer::default().compare(round(&["a=1 b=2", "a=1"]), NodeSet::EMPTY);
        let Some(Obstacle::Diverged(found)) = obstacle else { panic!("{obstacle:?}") };
        let expected = "the digests of the replicas differ in the table `b`: `2` at {n1}, \
                        `no such table` at {n2}";
        assert_eq!(found[0].problem, expected);
    }

    #[test]
    fn empty_table_of_a_state_counts_as_unchanged() {
        let before = r#"{"state":{"a":{},"b":{"k":1},"c":1}}"#;
        let later = [before.replace(r#""k":1"#, r#""k":2"#), before.to_owned()];
        assert_eq!(unchanged_tables(before, &later), ["a", "c"]);
    }

    #[test]
    fn table_that_has_agreed_is_only_blamed_if_no_other_keeps_differing() {
        let mut comparer = Comparer::default();
        assert_eq!(differing(&mut comparer, &["a=1 b=1", "a=2 b=1"]), ["a"]);
        assert_eq!(differing(&mut comparer, &["a=1 b=1", "a=2 b=2"]), ["a"]);
        assert_eq!(differing(&mut comparer, &["a=2 b=1", "a=2 b=2"]), ["b"]);
    }
}
