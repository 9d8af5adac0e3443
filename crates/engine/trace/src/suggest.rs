//! Spelling suggestions for error messages.

/// Returns the string in `known` with the smallest edit distance to `word`, or `None` if none is
/// close enough for `word` to be a likely typo.
#[must_use]
pub fn closest_match<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    let limit = match word.chars().count() {
        0..=3 => 1,
        4..=8 => 2,
        _ => 3,
    };

    let distances =
        known.iter().map(|candidate| (strsim::levenshtein(word, candidate), *candidate));
    distances.filter(|(distance, _)| *distance <= limit).min().map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_closest_word_for_typos() {
        let known = ["partition", "crash", "links"];
        assert_eq!(closest_match("partiton", &known), Some("partition"));
        assert_eq!(closest_match("crahs", &known), Some("crash"));
        assert_eq!(closest_match("crush", &known), Some("crash"));
        assert_eq!(closest_match("disk", &known), None);
    }
}
