//! The wording of a message, which tells apart failures that share a signature.

use std::fmt;

use squall_system::Digest;

/// The bytes that an [abridged](abridge) message may take for each letter that it keeps. The rest is
/// room for its numbers and punctuation.
const BYTES_PER_LETTER: usize = 16;

/// The text between the lines of a message that a violation quotes.
pub const LINE_SEPARATOR: &str = " | ";

/// The names in the timestamps of log lines. Each may be abbreviated to three or more letters.
const DATE_WORDS: &str = "January February March April May June July August September October \
    November December Monday Tuesday Wednesday Thursday Friday Saturday Sunday UTC GMT";

/// The extensions of the source files whose paths compilers put into messages.
const SOURCE_EXTENSIONS: [&str; 10] = ["c", "cc", "cpp", "cxx", "go", "h", "hpp", "js", "py", "rs"];

/// The endings that Squall's remark on a node's ID has in the wordings that users have stored.
const STORED_REMARKS: [&str; 2] = ["*has the ID*formerly", "*has the ID"];

/// The wording of a message: the parts that stay the same whenever one statement prints it.
///
/// A signature only has a message's first words and no operators, so `applied <= commit` and
/// `applied != commit` share one. Their wordings differ. Dates, the directory of a build and words with
/// digits, such as nodes and indexes, are left out, because they differ between two occurrences of the
/// same failure.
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
pub struct Wording(String);

impl Wording {
    /// Returns the wording of `message`.
    #[must_use]
    pub fn of(message: &str) -> Wording {
        let message = message.replace(char::is_control, " ");

        // Split the message at its variable words, and at the characters that a filter can't quote.
        let mut pieces = vec![String::new()];
        for token in tokens(&message) {
            if is_variable(token) || token == "\"" || token == "*" {
                pieces.push(String::new());
                continue;
            }

            pieces.last_mut().expect("there is always a piece").push_str(token);
        }

        // Drop the padding and the punctuation around numbers, so that `[1, 2]` equals `[1, 2, 3]`.
        let is_filler = |c: char| c.is_whitespace() || ".,:;|()[]{}\\".contains(c);
        let pieces = pieces.iter().map(|piece| piece.trim_matches(is_filler));
        let text = Vec::from_iter(pieces.filter(|piece| !piece.is_empty())).join("*");

        let without_remark = STORED_REMARKS.iter().find_map(|remark| text.strip_suffix(remark));
        Wording(without_remark.unwrap_or(&text).to_owned())
    }

    /// Creates a wording from the text that it is displayed as.
    #[must_use]
    pub fn from_text(text: &str) -> Wording {
        Wording::of(&text.replace('"', ""))
    }

    /// Returns whether `text` has this wording. A `*` at its start or end stands for any further words.
    #[must_use]
    pub fn fits(&self, text: &str) -> bool {
        let Wording(part) = Wording::of(text);
        match (text.starts_with('*'), text.ends_with('*')) {
            (false, false) => self.0 == part,
            (false, true) => self.0.starts_with(&part),
            (true, false) => self.0.ends_with(&part),
            (true, true) => self.0.contains(&part),
        }
    }

    /// Returns whether `word` is part of a date, such as `Jan` or `PM`.
    #[must_use]
    pub fn is_date(word: &str) -> bool {
        let word = word.trim_matches('.');
        let is_name = word.len() >= 3
            && word.starts_with(char::is_uppercase)
            && DATE_WORDS.split(' ').any(|name| name.starts_with(word));
        is_name || matches!(word, "AM" | "PM")
    }

    /// Returns the text with a `*` for each variable part. Users' known failures and cases contain this,
    /// so it must stay the same for a message.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the event filter that selects the violations whose message has this text.
    #[must_use]
    pub fn to_filter(&self) -> String {
        format!("wording:\"{self}\"")
    }
}

impl fmt::Display for Wording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Shortens a message of the system under test whose wording has more than `max_letters`.
///
/// Two long messages may only differ in the part that is left out, and must still count as different
/// failures. That part is therefore replaced by a checksum of the whole message's [`Wording`], spelled
/// in letters so that it is part of the wording itself. The numbers in a message don't count toward the
/// limit, so two occurrences of one failure are cut at the same words.
///
/// ```
/// use squall_trace::{Wording, abridge};
///
/// let wording = |text| Wording::of(&abridge(text, 20));
/// let first = "entry 7 has an invalid header, and so it can't be applied";
/// assert_ne!(wording(first), wording("entry 7 has an invalid footer, and so it can't be applied"));
/// assert_eq!(wording(first), wording("entry 4096 has an invalid header, and so it can't be applied"));
/// ```
#[must_use]
pub fn abridge(message: &str, max_letters: usize) -> String {
    let fits = |max_letters: usize| {
        let mut letters = 0;
        let mut bytes = 0;
        move |token: &&str| {
            if !is_variable(token) {
                letters += token.chars().filter(|c| c.is_alphabetic()).count();
            }
            bytes += token.len();
            letters <= max_letters && bytes <= max_letters * BYTES_PER_LETTER
        }
    };
    let tokens = Vec::from_iter(tokens(message));
    if tokens.iter().copied().take_while(fits(max_letters)).count() == tokens.len() {
        return message.to_owned();
    }

    // The start of a message says what has failed, and its end often has the cause.
    let head = tokens.iter().copied().take_while(fits(max_letters / 2)).count();
    let tail = tokens.iter().copied().rev().take_while(fits(max_letters / 4)).count();
    let head = tokens[..head].concat();
    let tail = tokens[tokens.len() - tail..].concat();

    let digest = Digest::new().add_bytes(Wording::of(message).as_str().as_bytes()).finish();
    let nibbles = digest.to_le_bytes().into_iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let checksum = String::from_iter(nibbles.map(|nibble| char::from(b'a' + nibble)));
    format!("{head} ... (checksum {checksum}) ... {tail}")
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
    let extension = word.trim_end_matches('.').rsplit_once('.').map_or("", |(_, end)| end);

    // zap names a file with its directory, which is the checkout itself at the root of a module.
    let has_checkout =
        word.starts_with('/') || word.starts_with("../") || extension == "go" && word.contains('/');
    let is_build_path = has_checkout && SOURCE_EXTENSIONS.contains(&extension);
    word.contains(|c: char| c.is_ascii_digit()) || Wording::is_date(word) || is_build_path
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Wording, abridge};
    use crate::{Event, EventKind, Query, Signature, Violation};

    fn selects(wording: &Wording, message: &str) -> bool {
        let found = Box::new(Violation::new(Signature::new("sut", "halt"), message));
        let kind = EventKind::Violation { found };
        let query = Query::parse(&wording.to_filter()).unwrap();
        query.matches(&Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind })
    }

    #[test]
    fn only_the_wording_tells_messages_apart() {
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
            ("January 5, 2027 9:00:01 AM bad", "December 31, 2026 11:59:01 PM bad", true),
            ("/home/ann/kv/log.c:7: no vote", "/build/log.c:9: no vote", true),
            ("FATAL\tkv/main.go:7\tno vote", "FATAL\tbuild-7/main.go:9\tno vote", true),
            ("no /data/wal", "no /data/snap", false),
            ("voters [1, 2] in 3µs", "voters [1, 2, 3] in 1.5ms", true),
            ("no /data/abcd-12ef/wal", "no /data/9f00-beef/wal", true),
            (r#"{"ts":1.5,"msg":"no vote"}"#, r#"{"ts":22.25,"msg":"no vote"}"#, true),
        ] {
            assert_eq!(Wording::of(first) == Wording::of(second), is_same, "{first}");
            assert_eq!(selects(&Wording::of(first), second), is_same, "{first}");
        }
    }

    #[test]
    fn stored_wording_loses_the_parts_that_are_variable() {
        let remarks = ["no vote*has the ID", "no vote*has the ID*formerly"];
        for stored in ["UTC*no vote", "kv/main.go*no vote"].into_iter().chain(remarks) {
            assert_eq!(Wording::from_text(stored), Wording::of("no vote"));
        }
    }

    #[test]
    fn text_must_cover_a_wording_unless_it_has_a_star_at_that_end() {
        let wording = Wording::of("cannot sync segment 7 of alpha");
        for text in ["cannot sync segment*of alpha", "cannot sync*", "*of alpha", "*segment 9*"] {
            assert!(wording.fits(text), "{text}");
        }
        for text in ["cannot sync", "of alpha", "cannot*alpha", "*sync"] {
            assert!(!wording.fits(text), "{text}");
        }
    }

    #[test]
    fn abridged_message_has_a_bounded_length() {
        assert_eq!(abridge("entry 7 is lost", 11), "entry 7 is lost");
        for long in ["is lost ".repeat(9999), "7, ".repeat(9999), "x".repeat(99_999)] {
            assert!(abridge(&long, 100).len() < 1600);
        }
    }

    proptest! {
        #[test]
        fn abridged_messages_differ_only_if_the_whole_ones_do(
            words in prop::collection::vec("[a-z]{1,9}[ ,:]", 1..200),
            changed: prop::sample::Index,
            numbers: [u32; 2],
        ) {
            let wording = |words: &[String], number: u32| {
                let pieces = Vec::from_iter(words.chunks(7).map(<[String]>::concat));
                Wording::of(&abridge(&pieces.join(&format!(" {number} ")), 100))
            };
            prop_assert_eq!(wording(&words, numbers[0]), wording(&words, numbers[1]));

            let mut others = words.clone();
            changed.get_mut(&mut others).insert(0, 'x');
            prop_assert_ne!(wording(&words, numbers[0]), wording(&others, numbers[0]));
        }

        #[test]
        fn filter_selects_its_own_message(message in r#"[aB1 .*"'\\<:\t\né-]{0,30}"#) {
            prop_assert!(selects(&Wording::of(&message), &message));
        }
    }
}
