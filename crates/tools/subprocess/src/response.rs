//! The JSON schema of a process's responses.
//!
//! Optional fields may also be `null`. Unknown fields are ignored.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use squall_system::{HaltReason, MessageKind, Named, Nanos, NodeId, ReadPath, RequestId, Role};

/// Parses a response line. On failure, returns a message that identifies the invalid effect, if
/// possible.
pub(crate) fn parse(line: &str) -> Result<TurnResponse, String> {
    serde_json::from_str(line).map_err(|error| {
        let Ok(response) = serde_json::from_str::<Value>(line) else {
            return format!("wrote invalid JSON: {error}: {line}");
        };
        let mut effects = (1..).zip(response["effects"].as_array().into_iter().flatten());
        let invalid = effects.find_map(|(number, effect)| {
            let error = JsonEffect::deserialize(effect).err()?;
            Some(format!(
                "returned an invalid effect at position {number}: {error}, in {:.200}",
                effect.to_string()
            ))
        });
        invalid.unwrap_or_else(|| format!("returned an invalid response: {error}"))
    })
}

#[derive(Deserialize)]
#[serde(expecting = "an object with `effects` and `view`")]
pub(crate) struct TurnResponse {
    pub(crate) effects: Option<Vec<JsonEffect>>,
    pub(crate) view: Option<StatusUpdate>,
}

/// A partial update of a node's status. Omitted fields keep their previous values.
#[derive(Deserialize)]
#[serde(expecting = "the fields of `view`")]
pub(crate) struct StatusUpdate {
    pub(crate) role: Option<Name<Role>>,
    pub(crate) term: Option<u64>,
    pub(crate) vote: Option<NodeId>,
    pub(crate) leader: Option<NodeId>,
    pub(crate) commit: Option<u64>,
    pub(crate) applied: Option<u64>,
    pub(crate) last: Option<u64>,
    pub(crate) digest: Option<u64>,
}

/// An effect in its JSON form.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum JsonEffect {
    Append { path: String, data: Base64 },
    Write { path: String, offset: u64, data: Base64 },
    Truncate { path: String, len: u64 },
    Sync { path: String },
    Rename { from: String, to: String },
    Remove { path: String },
    SyncDir(Value),
    Submit { token: u64, effects: Option<Vec<JsonEffect>> },
    Send(SendArgs),
    Reply(ReplyArgs),
    SetTimer { name: String, after: Nanos, periodic: Option<bool> },
    CancelTimer { name: String },
    Members { index: u64, voters: Ids, outgoing: Ids, learners: Ids },
    Halt { reason: Name<HaltReason>, detail: Option<String> },
}

pub(crate) type Ids = Option<Vec<NodeId>>;

/// The arguments of `send`: the message body and its summary for the trace.
#[derive(Deserialize)]
#[serde(expecting = "the fields of `send`")]
pub(crate) struct SendArgs {
    pub(crate) to: Option<NodeId>,
    #[serde(default)]
    pub(crate) body: Value,
    pub(crate) token: Option<u64>,
    pub(crate) kind: Option<Name<MessageKind>>,
    pub(crate) reject: Option<bool>,
    pub(crate) entries: Option<u32>,
    pub(crate) bytes: Option<u32>,
    pub(crate) term: Option<u64>,
    pub(crate) index: Option<u64>,
    pub(crate) log_term: Option<u64>,
    pub(crate) commit: Option<u64>,
}

#[derive(Deserialize)]
#[serde(expecting = "the fields of `reply`")]
pub(crate) struct ReplyArgs {
    pub(crate) id: RequestId,
    pub(crate) index: Option<u64>,
    pub(crate) path: Option<Name<ReadPath>>,
    /// The value that was read. The outer `None` means that the field is missing, and `Some(None)`
    /// that it is `null` because the key doesn't exist.
    #[serde(default, deserialize_with = "present")]
    pub(crate) value: Option<Option<String>>,
    pub(crate) done: Option<bool>,
    pub(crate) swapped: Option<bool>,
    pub(crate) changed: Option<bool>,
    pub(crate) refused: Option<String>,
    pub(crate) leader: Option<NodeId>,
    pub(crate) unknown: Option<bool>,
}

fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(from).map(Some)
}

/// An enum variant, deserialized from its name in traces.
pub(crate) struct Name<T>(pub(crate) T);

impl<'de, T: Named> Deserialize<'de> for Name<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let name = String::deserialize(from)?;
        let found = T::VALUES.iter().find(|value| value.value_name() == name);
        found.copied().map(Name).ok_or_else(|| {
            let names: Vec<&str> = T::VALUES.iter().map(|value| value.value_name()).collect();
            D::Error::custom(format!("found \"{name}\", expected one of {}", names.join(", ")))
        })
    }
}

/// Base64-encoded file contents.
pub(crate) struct Base64(pub(crate) Vec<u8>);

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let data = STANDARD.decode(String::deserialize(from)?);
        data.map(Base64)
            .map_err(|error| D::Error::custom(format!("`data` is not valid base64: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_response_error_names_the_problem() {
        for (line, expected) in [
            ("hello", "invalid JSON"),
            ("7", "expected an object with `effects` and `view`"),
            (r#"{"effects":[{"sync_dir":{}},{"sync":{}}]}"#, "position 2: missing field `path`"),
            (r#"{"effects":[{"shout":{}}]}"#, "`shout`, expected one of `append`"),
            (r#"{"effects":[{"append":{"path":"a","data":"?"}}]}"#, "`data` is not valid base64"),
            (r#"{"effects":[{"reply":{"id":1,"value":5}}]}"#, "`5`, expected a string"),
            (r#"{"view":{"role":"king"}}"#, r#""king", expected one of follower"#),
        ] {
            let problem = parse(line).err().unwrap_or_default();
            assert!(problem.contains(expected), "{line}: {problem}");
        }
    }

    #[test]
    fn optional_fields_may_be_null() {
        for line in ["{}", r#"{"effects":null,"view":{"vote":null,"mood":1}}"#] {
            assert_eq!(parse(line).err(), None);
        }
    }
}
