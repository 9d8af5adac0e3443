//! Decides whether the operations of a Jepsen history have keys, and where.
//!
//! A `:key` field is unambiguous. Without one, `:value [0 1]` could be a write of 1 to key 0, as in
//! `jepsen.independent`, or a write of a vector to a single register. The question is decided once
//! for the whole file, from the invocations and the results of reads:
//!
//! | Event | Evidence for |
//! |---|---|
//! | A read, delete, acquire or release invoked with `[key nil]` | keys |
//! | A cas of `[key [from to]]` or `[key from to]` | keys |
//! | A value, including `nil`, that isn't a pair | a single object |
//! | A write, append or read result of `[key value]` | either |
//! | The same, or a cas, with a collection as the key | either, but probably a single object |
//!
//! Reads that return `nil` are ignored. If all evidence is ambiguous, the history is taken to have
//! keys, because Jepsen commonly writes such pairs, unless one of the keys would be a collection.
//! Contradictory evidence is an error.

use super::HistoryFileError;
use super::datum::{Datum, keyword, value_of};

/// The location of the keys in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keys {
    /// There are no keys; all operations apply to one object.
    One,
    /// The key is in the `:key` field.
    Field,
    /// `:value` is a `[key value]` pair.
    Pair,
}

/// The evidence that a single event gives about whether the history's values are `[key value]`
/// pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyEvidence {
    One,
    Pair,
    ProbablyOne,
    ProbablyPair,
}

/// The evidence collected so far about where a history file stores its keys.
#[derive(Debug, Default)]
pub(super) struct KeySurvey {
    /// The line of the first `:key` field.
    field: Option<u64>,
    /// The line and text of the first value without a key.
    one: Option<(u64, String)>,
    /// The line and text of the first value with a key.
    pair: Option<(u64, String)>,
    /// Whether the ambiguous values suggest that operations have keys, or `None` if there are no
    /// ambiguous values.
    suggests_pairs: Option<bool>,
}

impl KeySurvey {
    /// Records what one client event reveals about where keys are stored.
    pub(super) fn observe(&mut self, line: u64, form: &Datum<'_>) {
        if self.field.is_none() && form.get("key").is_some() {
            self.field = Some(line);
        }

        let example = || (line, value_of(form).to_short_string());
        match evidence(form) {
            Some(KeyEvidence::One) => drop(self.one.get_or_insert_with(example)),
            Some(KeyEvidence::Pair) => drop(self.pair.get_or_insert_with(example)),
            Some(KeyEvidence::ProbablyOne) => self.suggests_pairs = Some(false),
            Some(KeyEvidence::ProbablyPair) => {
                self.suggests_pairs.get_or_insert(true);
            }
            None => {}
        }
    }

    /// Determines where the history stores its keys. `known` specifies whether operations have
    /// keys; if it is `None`, this is inferred from the values.
    pub(super) fn layout(&self, known: Option<bool>) -> Result<Keys, HistoryFileError> {
        match (self.field, known, &self.one, &self.pair) {
            (Some(line), Some(false), ..) => Err(HistoryFileError::new(
                line,
                "this operation has a `:key`, but --plain is for histories without keys; \
                     remove --plain",
            )),
            (Some(_), ..) => Ok(Keys::Field),
            (_, None, Some((line, one)), Some((pair_line, pair))) => Err(HistoryFileError::new(
                *line,
                format!(
                    "`:value` {one} has no key, but the value on line {pair_line} has one: {pair}; \
                     pass --keyed or --plain to specify whether values are [key value] pairs"
                ),
            )),
            (_, Some(true), ..) | (_, None, None, Some(_)) => Ok(Keys::Pair),
            (_, None, None, None) if self.suggests_pairs == Some(true) => Ok(Keys::Pair),
            _ => Ok(Keys::One),
        }
    }
}

fn evidence(form: &Datum<'_>) -> Option<KeyEvidence> {
    let kind = keyword(form, "type")?;
    let f = keyword(form, "f")?;
    let value = value_of(form);
    let is_read = matches!(f, "read" | "get" | "contains");
    if kind != "invoke" && !(kind == "ok" && is_read && *value != Datum::Nil) {
        return None;
    }

    let takes_value =
        matches!(f, "write" | "put" | "append" | "enqueue" | "add" | "remove" | "contains");
    let (key, inner) = match value.list() {
        Some([_, _, _]) if f == "cas" => return Some(KeyEvidence::Pair),
        Some([key, inner]) if *key != Datum::Nil => (key, inner),
        _ => return Some(KeyEvidence::One),
    };

    let is_scalar = !matches!(key, Datum::List(_) | Datum::Set(_) | Datum::Map(_));
    Some(match (f, inner.list()) {
        ("cas", Some([_, _])) if is_scalar => KeyEvidence::Pair,
        ("cas", Some([_, _])) => KeyEvidence::ProbablyOne,
        ("cas", _) => KeyEvidence::One,
        _ if *inner == Datum::Nil && kind == "invoke" && !takes_value => KeyEvidence::Pair,
        _ if is_scalar => KeyEvidence::ProbablyPair,
        _ => KeyEvidence::ProbablyOne,
    })
}

#[cfg(test)]
mod tests {
    use super::super::edn::for_each_map;
    use super::*;

    fn decided(lines: &[&str]) -> Result<Keys, HistoryFileError> {
        let maps = lines.iter().map(|line| {
            let mut words = line.splitn(3, ' ');
            let mut word = || words.next().expect("the line has three fields");
            let kind = word();
            let f = word();
            let value = word();
            format!("{{:process 1 :type :{kind} :f :{f} :value {value}}}\n")
        });
        let mut survey = KeySurvey::default();
        for_each_map(&maps.collect::<String>(), &mut |line, form| {
            survey.observe(line, form);
            Ok(())
        })?;
        survey.layout(None)
    }

    #[test]
    fn key_layout_is_inferred_from_the_whole_file() {
        let cases: [(&[&str], Keys); 17] = [
            (&["invoke cas [a 1 2]"], Keys::Pair),
            (&["invoke write [[1 2] 3]", "invoke read [[1 2] nil]"], Keys::Pair),
            (&["invoke enqueue [1 nil]", "invoke dequeue nil"], Keys::One),
            (&["invoke read nil", "ok read 3"], Keys::One),
            (&["invoke read nil", "ok read [1 3]", "invoke write [1 3]"], Keys::One),
            (&["invoke write 3"], Keys::One),
            (&["invoke cas [1 2]"], Keys::One),
            (&["invoke cas [nil 2]"], Keys::One),
            (&["invoke cas [[1 2] [3 4]]"], Keys::One),
            (&["invoke write [[1 2] 3]"], Keys::One),
            (&["invoke acquire nil"], Keys::One),
            (&["invoke read [0 nil]", "ok read nil"], Keys::Pair),
            (&["invoke read [0 nil]", "info read nil", "info read :timeout"], Keys::Pair),
            (&["invoke cas [a [nil 1]]", "ok cas [a [nil 1]]"], Keys::Pair),
            (&["invoke write [0 1]", "fail write 1"], Keys::Pair),
            (&["invoke delete [\"a\" nil]"], Keys::Pair),
            (&["invoke acquire [:a nil]"], Keys::Pair),
        ];
        for (lines, keys) in cases {
            assert_eq!(decided(lines), Ok(keys), "{lines:?}");
        }
    }

    #[test]
    fn contradictory_key_layouts_are_rejected() {
        let error = decided(&["invoke read [0 nil]", "ok read [0 1]", "invoke read nil"]);
        let error = error.expect_err("both");
        assert_eq!(error.line, Some(3), "{error}");
        assert!(error.message.contains("nil has no key, but the value on line 1 has one: [0 nil]"));
        assert!(decided(&["invoke write 3", "invoke cas [0 [1 2]]"]).is_err());
        assert!(decided(&["invoke read [0 nil]", "ok read 3"]).is_err());
    }
}
