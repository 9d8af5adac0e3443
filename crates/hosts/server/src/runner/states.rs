//! The [states](squall_trace::state) that servers offer as JSON, in a Raft event or as a digest.

use std::collections::BTreeSet;

use serde_json::{Map, Value};
use squall_system::{Digest, NodeId, RaftEvent};
use squall_trace::EventKind;
use squall_trace::state::{self, Rows};

/// The length of the longest line with a state.
const MAX_STATE_BYTES: usize = 256 << 10;

/// Checks the length of a `line` with a state, which may still be unfinished.
pub(super) fn check_length(line: &[u8]) -> Result<(), String> {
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
pub(super) fn parse(line: &[u8]) -> Result<Value, String> {
    check_length(line)?;
    serde_json::from_slice(&quote_inexact_numbers(line))
        .map_err(|error| format!("a `state` is not valid JSON: {error}"))
}

/// Turns each number other than a 64-bit integer into a string. The parser would round it, and two
/// different values could become equal.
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
            quoted.extend([b"\"", token, b"\""].concat());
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
        let expected = r#"[18446744073709551615,-3,"18446744073709551617","0.10","1e999",true,"\"1.5\\","2.5"]"#;
        assert_eq!(parse(line).unwrap().to_string(), expected);
        assert!(parse(br#"["open\"#).is_err());
    }
}
