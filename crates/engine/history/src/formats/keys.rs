//! Decides whether the operations of a Jepsen history have keys, and where.
//!
//! A `:key` field is unambiguous. Without one, `:value [0 1]` could be a write of 1 to key 0, as in
//! `jepsen.independent`, or a write of a vector to a single register. The question is decided once
//! for the whole file, from the invocations and the results of reads:
//!
//! | Event | Evidence for |
//! |---|---|
//! | A read, delete, acquire or release invoked with `[key nil]` | keys |
//! | A cas of `[key [from to]]` | keys |
//! | A value, including `nil`, that isn't a pair starting with a scalar | a single object |
//! | A write, append or read result of `[key value]` | either |
//!
//! Reads that return `nil` are ignored. If all evidence is ambiguous, the history is taken to have
//! keys, because Jepsen commonly writes such pairs, and a register that is only written is
//! linearizable anyway. Contradictory evidence is an error.

use super::HistoryFileError;
use super::edn::EdnValue;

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

/// What a single event indicates about whether the history's values are `[key value]` pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyEvidence {
    One,
    Pair,
    Either,
}

/// Determines where the history stores its keys. If `known` is set, it specifies whether operations
/// have keys; otherwise, this is inferred from the values.
pub(super) fn infer_key_layout(
    forms: &[(u64, EdnValue)],
    known: Option<bool>,
) -> Result<Keys, HistoryFileError> {
    let clients = || forms.iter().filter(|(_, form)| !is_nemesis(form));
    if let Some((line, _)) = clients().find(|(_, form)| form.get("key").is_some()) {
        return match known {
            Some(false) => {
                Err(HistoryFileError::new(*line, "this operation has a `:key`; remove --plain"))
            }
            _ => Ok(Keys::Field),
        };
    }
    match known {
        Some(true) => return Ok(Keys::Pair),
        Some(false) => return Ok(Keys::One),
        None => {}
    }
    let (mut one, mut pair, mut either) = (None, None, false);
    for (line, form) in clients() {
        match evidence(form) {
            Some(KeyEvidence::One) => one = one.or(Some((*line, form))),
            Some(KeyEvidence::Pair) => pair = pair.or(Some((*line, form))),
            Some(KeyEvidence::Either) => either = true,
            None => {}
        }
    }
    match (one, pair) {
        (Some(one), Some(pair)) => Err(contradiction(one, pair)),
        (None, Some(_)) => Ok(Keys::Pair),
        (None, None) if either => Ok(Keys::Pair),
        _ => Ok(Keys::One),
    }
}

fn contradiction(one: (u64, &EdnValue), pair: (u64, &EdnValue)) -> HistoryFileError {
    let value = |form: &EdnValue| form.get("value").unwrap_or(&EdnValue::Nil).to_short_string();
    let message = format!(
        "`:value` {} has no key, but the value on line {} has one: {}; pass --keyed or \
             --plain to specify whether values are [key value] pairs",
        value(one.1),
        pair.0,
        value(pair.1),
    );
    HistoryFileError::new(one.0, message)
}

fn is_nemesis(form: &EdnValue) -> bool {
    matches!(form.get("process"), Some(EdnValue::Keyword(_)))
}

fn evidence(form: &EdnValue) -> Option<KeyEvidence> {
    let (Some(EdnValue::Keyword(kind)), Some(EdnValue::Keyword(f))) =
        (form.get("type"), form.get("f"))
    else {
        return None;
    };
    let value = form.get("value").unwrap_or(&EdnValue::Nil);
    let is_read = matches!(f.as_str(), "read" | "get");
    match kind.as_str() {
        "invoke" => {}
        "ok" if is_read && *value != EdnValue::Nil => {}
        _ => return None,
    }
    let EdnValue::List(items) = value else { return Some(KeyEvidence::One) };
    let [EdnValue::Word(_) | EdnValue::Text(_) | EdnValue::Keyword(_), inner] = items.as_slice()
    else {
        return Some(KeyEvidence::One);
    };
    let is_pair = matches!(inner, EdnValue::List(items) if items.len() == 2);
    Some(match (f.as_str(), inner) {
        ("cas", _) if is_pair => KeyEvidence::Pair,
        ("cas", _) => KeyEvidence::One,
        ("write" | "put" | "append", _) => KeyEvidence::Either,
        (_, EdnValue::Nil) if kind == "invoke" => KeyEvidence::Pair,
        _ => KeyEvidence::Either,
    })
}

#[cfg(test)]
mod tests {
    use super::super::edn::forms;
    use super::*;

    fn decided(lines: &[&str]) -> Result<Keys, HistoryFileError> {
        let maps = lines.iter().map(|line| {
            let mut words = line.splitn(3, ' ');
            let mut word = || words.next().expect("the line has three fields");
            let (kind, f, value) = (word(), word(), word());
            format!("{{:process 1 :type :{kind} :f :{f} :value {value}}}\n")
        });
        infer_key_layout(&forms(&maps.collect::<String>()).expect("EDN"), None)
    }

    #[test]
    fn key_layout_is_inferred_from_the_whole_file() {
        let cases: [(&[&str], Keys); 14] = [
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
        assert_eq!(error.line, 3, "{error}");
        assert!(error.message.contains("nil has no key, but the value on line 1 has one: [0 nil]"));
        assert!(decided(&["invoke write 3", "invoke cas [0 [1 2]]"]).is_err());
        assert!(decided(&["invoke read [0 nil]", "ok read 3"]).is_err());
    }
}
