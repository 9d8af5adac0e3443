//! The constant text of a message, which tells apart failures that share a signature.

/// The number of words that count in a message whose end has been cut off. The place of the cut
/// depends on the lengths of the numbers before it.
const WORDS_BEFORE_CUT: usize = 32;

/// The names in the timestamps of log lines.
const DATE_WORDS: [&str; 19] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Mon",
    "Tue", "Wed", "Thu", "Fri", "Sat", "Sun",
];

/// The constant text of a message: the parts that stay the same whenever one statement prints it.
///
/// A signature only has a message's first words and no operators, so `applied <= commit` and
/// `applied != commit` share one. Their wordings differ. Words with digits, such as times, nodes and
/// indexes, are left out, because they differ between two occurrences of the same failure.
///
/// ```
/// use squall_trace::Wording;
///
/// let wording = Wording::of("n2 cannot apply entry 17: term 3 > 2");
/// assert_eq!(wording, Wording::of("n1 cannot apply entry 9: term 12 > 4"));
/// assert_ne!(wording, Wording::of("n1 cannot apply entry 9: term 4 < 12"));
/// assert_eq!(wording.to_filter(), r#"wording:"cannot apply entry*term*>""#);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wording(Vec<String>);

impl Wording {
    /// Returns the constant text of `message`.
    #[must_use]
    pub fn of(message: &str) -> Wording {
        let message = message.replace(char::is_control, " ");
        let is_cut = message.contains("...") && message.len() > 500;
        let mut words_left = if is_cut { WORDS_BEFORE_CUT } else { usize::MAX };

        // Split the message at its variable words, and at the characters that a filter can't quote.
        let mut pieces = vec![String::new()];
        for token in tokens(&message) {
            if is_variable(token) || token == "\"" || token == "*" {
                pieces.push(String::new());
                continue;
            }

            pieces.last_mut().expect("there is always a piece").push_str(token);
            words_left -= usize::from(token.starts_with(char::is_alphabetic));
            if words_left == 0 {
                break;
            }
        }

        // Drop the padding and the punctuation around numbers, so that `[1, 2]` equals `[1, 2, 3]`.
        let is_filler = |c: char| c.is_whitespace() || ".,:;|()[]{}\\".contains(c);
        let pieces = pieces.iter().map(|piece| piece.trim_matches(is_filler));
        Wording(pieces.filter(|piece| !piece.is_empty()).map(str::to_owned).collect())
    }

    /// Returns the event filter that selects the violations whose message has this text.
    #[must_use]
    pub fn to_filter(&self) -> String {
        format!("wording:\"{}\"", self.joined())
    }

    /// Returns the text with a `*` for each variable part. Users' known failures contain this, so it
    /// must stay the same for a message.
    pub(crate) fn joined(&self) -> String {
        self.0.join("*")
    }
}

/// Splits text into words, which include paths and IDs with hyphens, and single other characters.
fn tokens(text: &str) -> impl Iterator<Item = &str> {
    let is_in_word = |c: char| c.is_ascii_alphanumeric() || "_-+./µ".contains(c);

    let mut rest = text;
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let word_end = rest.find(|c| !is_in_word(c)).unwrap_or(rest.len());
        let token;
        (token, rest) = rest.split_at(word_end.max(first.len_utf8()));
        Some(token)
    })
}

fn is_variable(word: &str) -> bool {
    word.contains(|c: char| c.is_ascii_digit()) || DATE_WORDS.contains(&word)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Wording;
    use crate::{Event, EventKind, Query, Signature, Violation};

    fn selects(wording: &Wording, message: &str) -> bool {
        let found = Box::new(Violation::new(Signature::new("sut", "halt"), message));
        let kind = EventKind::Violation { found };
        let query = Query::parse(&wording.to_filter()).unwrap();
        query.matches(&Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind })
    }

    #[test]
    fn only_constant_text_tells_messages_apart() {
        for (first, second, is_same) in [
            ("applied <= commit", "applied != commit", false),
            ("applied < commit", "applied <= commit", false),
            ("len(log) > 0", "len(log) >= 0", false),
            ("a * b < c", "a + b < c", false),
            ("cannot apply", "cannot apply because the log is corrupt", false),
            ("entry 7 has expired", "entry 7 is missing", false),
            ("日志12损坏", "快照12损坏", false),
            ("日志12损坏", "日志7损坏", true),
            ("Tue Jan  5 10:00:01 FATAL\tbad", "Wed Feb 17 09:12:44 FATAL\tbad", true),
            ("voters [1, 2] in 3µs", "voters [1, 2, 3] in 1.5ms", true),
            ("no /data/abcd-12ef/wal", "no /data/9f00-beef/wal", true),
            (r#"{"ts":1.5,"msg":"no vote"}"#, r#"{"ts":22.25,"msg":"no vote"}"#, true),
        ] {
            assert_eq!(Wording::of(first) == Wording::of(second), is_same, "{first}");
            assert_eq!(selects(&Wording::of(first), second), is_same, "{first}");
        }
    }

    #[test]
    fn place_at_which_a_long_message_is_cut_does_not_count() {
        let cut = |index| format!("{:.600}...", format!("entry {index} {}", "is lost ".repeat(99)));
        assert_eq!(Wording::of(&cut(7)), Wording::of(&cut(12345)));
    }

    proptest! {
        #[test]
        fn filter_selects_its_own_message(message in r#"[aB1 .*"'\\<:\t\né-]{0,30}"#) {
            prop_assert!(selects(&Wording::of(&message), &message));
        }
    }
}
