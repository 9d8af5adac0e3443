//! The comparison of the digests that the replicas have given in one round.
//!
//! A digest such as `keys=71c3 users=09af` has a checksum for each table, and the tables are compared
//! separately. Each divergence then has the table's name in its signature, so that a known failure can
//! be limited to one table. Any other digest is compared as a whole.

use std::collections::{BTreeMap, BTreeSet};

use squall_simulator::operator::{Difference, Obstacle};
use squall_system::diagnostics::format_truncated;
use squall_system::{NodeId, NodeSet};

const MAX_DIGEST_BYTES: usize = 100;

/// Each node's digest, or the reason why it has given none.
type Round = BTreeMap<NodeId, Result<String, String>>;

/// Compares the successive rounds of one comparison.
#[derive(Default)]
pub(super) struct Comparer {
    /// The tables that are not compared.
    ignored: BTreeSet<String>,
    /// The tables that have not differed in some round.
    agreed: BTreeSet<String>,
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

        let differences = match checksums_by_table(&digests) {
            Some(tables) => self.compare_tables(&tables),
            None => Vec::from_iter(difference(None, &digests)),
        };
        (!differences.is_empty()).then_some(Obstacle::Diverged(differences))
    }

    fn compare_tables(&mut self, tables: &[Table<'_>]) -> Vec<Difference> {
        let mut persistent = Vec::new();
        let mut recent = Vec::new();
        let mut equal = Vec::new();
        for Table { name, checksums } in tables {
            match difference(Some(name), checksums) {
                _ if self.ignored.contains(*name) => {}
                Some(difference) if self.agreed.contains(*name) => recent.push(difference),
                Some(difference) => persistent.push(difference),
                None => equal.push((*name).to_owned()),
            }
        }
        if persistent.is_empty() && recent.is_empty() {
            return Vec::new();
        }

        // A server may write to a table by itself, and a round can catch that write on its way. That
        // table must not be blamed just because another one has kept the comparison going.
        self.agreed.extend(equal);
        if persistent.is_empty() { recent } else { persistent }
    }
}

/// One table, with each node's checksum of it.
struct Table<'a> {
    name: &'a str,
    checksums: BTreeMap<NodeId, &'a str>,
}

/// Returns the tables, or `None` unless all `digests` have that form. A node that doesn't list a table
/// has lost it, which is a difference like any other.
fn checksums_by_table<'a>(digests: &BTreeMap<NodeId, &'a str>) -> Option<Vec<Table<'a>>> {
    let mut tables: Vec<Table<'a>> = Vec::new();
    for (&node, digest) in digests {
        for (name, checksum) in split_tables(digest)? {
            if tables.iter().all(|table| table.name != name) {
                let checksums = digests.keys().map(|node| (*node, "no such table")).collect();
                tables.push(Table { name, checksums });
            }
            for table in tables.iter_mut().filter(|table| table.name == name) {
                table.checksums.insert(node, checksum);
            }
        }
    }
    Some(tables)
}

/// Returns the names of the tables that have the same checksum in two digests.
pub(crate) fn unchanged_tables<'a>(before: &str, after: &'a str) -> Vec<&'a str> {
    let before = split_tables(before).unwrap_or_default();
    let mut after = split_tables(after).unwrap_or_default();
    after.retain(|table| before.contains(table));
    after.into_iter().map(|(name, _)| name).collect()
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
    fn table_that_has_agreed_is_only_blamed_if_no_other_keeps_differing() {
        let mut comparer = Comparer::default();
        assert_eq!(differing(&mut comparer, &["a=1 b=1", "a=2 b=1"]), ["a"]);
        assert_eq!(differing(&mut comparer, &["a=1 b=1", "a=2 b=2"]), ["a"]);
        assert_eq!(differing(&mut comparer, &["a=2 b=1", "a=2 b=2"]), ["b"]);
    }
}
