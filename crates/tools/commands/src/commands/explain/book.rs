//! The definitions that `squall explain` takes from the book, so that the two never disagree.
//!
//! A definition is a section with a third-level heading, which lists its terms with commas between
//! them. The pages in this directory are links to those of the book.

use crate::printing::format;

const PAGES: [&str; 3] =
    [include_str!("glossary.md"), include_str!("health.md"), include_str!("exemptions.md")];

/// Returns the book's definition of `word` as plain text, with one line for each paragraph.
pub(super) fn definition(word: &str) -> Option<String> {
    let (_, body) = sections()
        .find(|(heading, _)| heading.split(", ").any(|term| normalize(term) == normalize(word)))?;

    let paragraphs: Vec<String> = without_links(body).split("\n\n").map(format::one_line).collect();
    Some(format!("{word}: {}\n", paragraphs.join("\n\n    ")))
}

/// Returns the heading and the body of each definition.
fn sections() -> impl Iterator<Item = (&'static str, &'static str)> {
    PAGES.iter().flat_map(|page| page.split("\n##").skip(1)).filter_map(|section| {
        let (heading, body) = section.strip_prefix("# ")?.split_once('\n')?;
        Some((heading.trim(), body.trim()))
    })
}

/// Returns a spelling in which "Known failure" and "known-failures" are equal.
fn normalize(term: &str) -> String {
    term.strip_suffix('s').unwrap_or(term).to_lowercase().replace(' ', "-")
}

/// Replaces each Markdown link with its text.
fn without_links(markdown: &str) -> String {
    let mut text = String::new();
    let mut rest = markdown;
    while let Some((head, tail)) = rest.split_once("](")
        && let Some((before, label)) = head.rsplit_once('[')
        && let Some((_target, after)) = tail.split_once(')')
    {
        text.extend([before, label]);
        rest = after;
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use squall_trace::{Circumstance, Exemption, HealthCheck, HealthResult};

    use super::*;

    #[test]
    fn book_defines_the_names_that_results_print() {
        let mut words = vec!["health", "trial", "exempt", "known-failures", "basic test"];
        words.extend(["observer", "capability", "inconclusive", "not-tested", "plan", "manifest"]);
        words.extend(Exemption::ALL.map(Exemption::name));
        words.extend(HealthCheck::ALL.map(HealthCheck::name));
        words.extend(HealthResult::ALL.map(HealthResult::name));
        words.extend(Circumstance::ALL.map(Circumstance::name));

        words.retain(|word| definition(word).is_none());
        assert!(words.is_empty(), "the book doesn't define {words:?}");
    }

    #[test]
    fn each_term_has_one_definition_without_markup() {
        let mut seen = std::collections::BTreeSet::new();
        for term in sections().flat_map(|(heading, _)| heading.split(", ")) {
            assert!(seen.insert(normalize(term)), "`{term}` is defined twice");

            let text = definition(term).unwrap();
            for markup in ["](", "*", "```", "|", "##"] {
                assert!(!text.contains(markup), "{text}");
            }
        }
    }

    #[test]
    fn brackets_outside_of_links_are_kept() {
        assert_eq!(without_links("`a = [2]` ([see](b.md#c)) [d](e)"), "`a = [2]` (see) d");
    }
}
