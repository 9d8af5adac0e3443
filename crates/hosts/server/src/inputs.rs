//! The inputs that a run takes from its host, and their comparison.

use std::collections::BTreeMap;

use squall_trace::ChangedInput;

use crate::layout::Layout;

/// The facts about each input, by its path in the simulation or by a name such as "the kernel". A file
/// that was only looked up lacks the last fact, its checksum.
pub(crate) type Inputs = BTreeMap<String, Vec<String>>;

/// The words that begin the facts which differ between most checkouts, and rarely matter.
pub(crate) const ENTRIES: &str = "entries";
pub(crate) const MODIFIED: &str = "modified at";

/// The word that begins the fact about the contents of a file.
pub(crate) const CHECKSUM: &str = "checksum";

/// The names of the inputs that differ between most hosts.
pub(crate) const KERNEL: &str = "the kernel";
pub(crate) const PROCESSOR: &str = "the processor";

/// Returns whether the input with this `name` is a path, and not something like the kernel.
pub(crate) fn is_path(name: &str) -> bool {
    name.starts_with('/')
}

/// Returns whether these `facts` cover the contents of a file or a directory, because it was read.
pub(crate) fn has_contents(facts: &[String]) -> bool {
    facts.last().is_some_and(|fact| fact.starts_with(CHECKSUM) || fact.starts_with(ENTRIES))
}

/// Returns the inputs that differ, starting with the likeliest causes of a divergence.
///
/// Two runs use the same paths until they diverge, so the cause is among those that both have used.
/// A path that only the record names is never looked at, so a forged one reveals nothing.
pub(crate) fn compare(layout: &Layout, recorded: &Inputs, now: &Inputs) -> Vec<ChangedInput> {
    let mut changes = Vec::new();
    for (name, facts) in now {
        let Some(old) = recorded.get(name) else { continue };
        let Some((old_fact, fact)) = old.iter().zip(facts).rfind(|(old, new)| old != new) else {
            continue;
        };

        let is_minor = [KERNEL, PROCESSOR].contains(&name.as_str())
            || fact.starts_with(ENTRIES)
            || old[0] == facts[0] && fact.starts_with(MODIFIED)
            || [old_fact, fact].iter().any(|fact| *fact == "directory");
        let rank = (is_minor, fact.starts_with(MODIFIED), !fact.starts_with(CHECKSUM));
        let (recorded, now) = if name == PROCESSOR {
            (describe_processor(old, facts), describe_processor(facts, old))
        } else {
            (old.join(", "), facts.join(", "))
        };
        let name = layout.host_path(name).map_or(name.clone(), |path| path.display().to_string());
        changes.push((rank, ChangedInput { name, recorded, now, is_minor }));
    }

    changes.sort_by_key(|(rank, _)| *rank);
    changes.into_iter().map(|(_, change)| change).collect()
}

/// Describes a processor by its name, and by the features that the `other` one lacks. The whole list
/// would be too long to read.
fn describe_processor(facts: &[String], other: &[String]) -> String {
    let ([name, features], [_, others]) = (facts, other) else { return facts[0].clone() };
    let mut extra = Vec::from_iter(features.split(' '));
    extra.retain(|feature| others.split(' ').all(|other| other != *feature));
    if extra.is_empty() { name.clone() } else { format!("{name} with {}", extra.join(" ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processors_are_described_by_the_features_that_differ() {
        let old = ["AMD EPYC", "aes avx"].map(String::from);
        let new = ["AMD EPYC", "aes avx avx2 sha_ni"].map(String::from);
        assert_eq!(describe_processor(&new, &old), "AMD EPYC with avx2 sha_ni");
        assert_eq!(describe_processor(&old, &new), "AMD EPYC");
    }
}
