//! The [states](squall_trace::state) that servers offer as JSON, in a Raft event or as a digest.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};
use squall_system::diagnostics::format_truncated;
use squall_system::{Digest, NodeId, RaftEvent};
use squall_trace::EventKind;
use squall_trace::state::{self, Rows};

/// The length of the longest line with a state.
const MAX_STATE_BYTES: usize = 256 << 10;

/// The end of a string that stands for a number.
const NUMBER_SUFFIX: &[u8] = b" (number)\"";

/// Checks the length of a `line` with a state, which may still be unfinished.
///
/// # Errors
///
/// Returns advice if the line is too long.
pub fn check_length(line: &[u8]) -> Result<(), String> {
    if line.len() <= MAX_STATE_BYTES {
        return Ok(());
    }
    Err(format!(
        "a `state` exceeds {} KB; replace its largest table, such as the clients' keys, with a hash \
         of that table",
        MAX_STATE_BYTES >> 10
    ))
}

/// Parses a `line` with a state.
///
/// # Errors
///
/// Returns the problem if the line is too long, is not JSON, or repeats a key.
pub fn parse(line: &[u8]) -> Result<Value, String> {
    check_length(line)?;
    let json = quote_inexact_numbers(line);
    let invalid = |error| format!("a `state` is not valid JSON: {error}");
    serde_json::from_slice::<UniqueKeys>(&json).map_err(invalid)?;
    serde_json::from_slice(&json).map_err(invalid)
}

/// Any JSON value in which no object repeats a key. The parser would keep only the last of the values,
/// and so hide a row that only one replica has.
struct UniqueKeys;

impl<'de> Deserialize<'de> for UniqueKeys {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(UniqueKeys)
    }
}

impl<'de> Visitor<'de> for UniqueKeys {
    type Value = UniqueKeys;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self, A::Error> {
        let mut keys = BTreeSet::new();
        while let Some((key, UniqueKeys)) = object.next_entry::<String, _>()? {
            if let Some(key) = keys.replace(key) {
                let key = format_truncated(format_args!("{key:?}"), 100);
                return Err(de::Error::custom(format!("an object repeats the key {key}")));
            }
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<UniqueKeys>()?.is_some() {}
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }
}

/// Turns each number other than a 64-bit integer into a string, such as `"1.5 (number)"`. The parser
/// would round it, and two different values could become equal.
///
/// A string that already has that ending gets another, so that it never equals a number.
fn quote_inexact_numbers(json: &[u8]) -> Vec<u8> {
    let mut quoted = Vec::with_capacity(json.len());
    let mut rest = json;
    while let Some(&first) = rest.first() {
        let is_number = first == b'-' || first.is_ascii_digit();
        let length = if is_number {
            rest.iter().take_while(|byte| b"0123456789+-.eE".contains(byte)).count()
        } else if first == b'"' {
            string_length(rest)
        } else {
            1
        };

        let token;
        (token, rest) = rest.split_at(length);
        if is_number && !is_integer(token) {
            quoted.extend([b"\"", token, NUMBER_SUFFIX].concat());
        } else if token.ends_with(NUMBER_SUFFIX) {
            quoted.extend([&token[..token.len() - 1], NUMBER_SUFFIX].concat());
        } else {
            quoted.extend_from_slice(token);
        }
    }
    quoted
}

/// Returns the length of the string at the start of `json`, including its quotes.
fn string_length(json: &[u8]) -> usize {
    let mut position = 1;
    while position < json.len() && json[position] != b'"' {
        position += if json[position] == b'\\' { 2 } else { 1 };
    }
    json.len().min(position + 1)
}

fn is_integer(token: &[u8]) -> bool {
    str::from_utf8(token)
        .is_ok_and(|text| text.parse::<u64>().is_ok() || text.parse::<i64>().is_ok_and(|n| n < 0))
}

/// The states that the Raft events of a run have had. The events themselves only keep a digest.
#[derive(Default)]
pub(super) struct ReportedStates {
    digests: BTreeSet<u64>,
    /// The state that the trace has defined last.
    latest: Rows,
    /// Whether an event has had a digest of the server's own.
    has_own_digest: bool,
}

impl ReportedStates {
    /// Replaces the `state` among the `fields` of an event of this `kind` with a digest. Returns the
    /// event that defines the digest, if it is new.
    pub(super) fn replace_with_digest(
        &mut self,
        node: NodeId,
        kind: &str,
        fields: &mut Map<String, Value>,
    ) -> Result<Option<EventKind>, String> {
        let key = match kind {
            "apply" | "snapshot_taken" | "snapshot_installed" => "digest",
            "recovered" => "snapshot_digest",
            _ => return Err(format!("the event {kind:?} can't have a `state`")),
        };
        let rows = match fields.remove("state") {
            None | Some(Value::Null) => return Ok(None),
            Some(Value::Object(tables)) => {
                state::rows(tables).map_err(|error| error.to_string())?
            }
            Some(_) => return Err("a `state` must be an object, with a key for each table".into()),
        };

        let digest = Digest::of(&rows);
        if fields.insert(key.to_owned(), digest.into()).is_some_and(|own| !own.is_null()) {
            return Err(format!(
                "`{kind}` has both a `state` and a `{key}`; make the hash a table of the state"
            ));
        }
        if !self.digests.insert(digest) {
            return Ok(None);
        }

        let changed = rows.iter().filter(|(key, row)| self.latest.get(*key) != Some(row));
        let mut changes = Vec::from_iter(changed.map(|(key, row)| format!("{key}\t{row}")));
        changes.extend(self.latest.keys().filter(|key| !rows.contains_key(*key)).cloned());
        self.latest = rows;
        Ok(Some(EventKind::StateRows { node, digest, changes }))
    }

    /// Checks that the events don't mix states with digests, which can't be compared with each other.
    pub(super) fn check_event(&mut self, event: &RaftEvent) -> Result<(), String> {
        if let RaftEvent::Apply { digest: Some(digest), .. }
        | RaftEvent::SnapshotTaken { digest: Some(digest), .. }
        | RaftEvent::SnapshotInstalled { digest: Some(digest), .. }
        | RaftEvent::Recovered { snapshot_digest: Some(digest), .. } = event
        {
            self.has_own_digest |= !self.digests.contains(digest);
        }

        if self.has_own_digest && !self.digests.is_empty() {
            return Err("some events have a `state`, and others a digest; use one for all".into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_all_their_digits() {
        let line =
            br#"[18446744073709551615,-3,18446744073709551617,0.10,1e999,true,"\"1.5\\",2.5]"#;
        let expected = r#"[18446744073709551615,-3,"18446744073709551617 (number)","0.10 (number)","1e999 (number)",true,"\"1.5\\","2.5 (number)"]"#;
        assert_eq!(parse(line).unwrap().to_string(), expected);
        assert!(parse(br#"["open\"#).is_err());
    }

    #[test]
    fn number_never_equals_a_string() {
        let values = [r#"1.5"#, r#""1.5""#, r#""1.5 (number)""#].map(|json| parse(json.as_bytes()));
        assert_eq!(BTreeSet::from(values.map(|value| value.unwrap().to_string())).len(), 3);
    }

    #[test]
    fn repeated_key_is_refused_at_any_depth() {
        assert!(parse(br#"{"a":{"7":1},"b":[{"7":-1},{"7":null}]}"#).is_ok());
        for json in [r#"{"t":{"7":1,"7":1}}"#, r#"{"t":[{"7":1,"\u0037":2}]}"#] {
            let error = parse(json.as_bytes()).unwrap_err();
            assert!(error.contains(r#"repeats the key "7""#), "{error}");
        }
    }
}
