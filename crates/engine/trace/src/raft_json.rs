//! Raft events in the JSON form in which other programs write them: an adapter in the subprocess
//! protocol, and an observer in its file. The doc comments of the types appear in that protocol's schema.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_system::diagnostics::format_truncated;
use squall_system::{
    EntryKind, NodeId, NodeSet, RaftEvent, RaftEventKind, ReadPath, RequestId, Role,
};

use crate::Word;

/// The maximum number of bytes of process output to quote in an error message.
pub const MAX_QUOTED_BYTES: usize = 200;

/// The maximum length of the JSON parser's message, which can itself quote the process's output.
const MAX_ERROR_BYTES: usize = 1000;

/// A type that can appear as a field of a Raft event, and its conversion from JSON.
pub trait EventField {
    /// The form in which programs write the field.
    type Json;

    /// Converts the field from that form.
    fn from_json(json: Self::Json) -> Self;
}

macro_rules! event_fields {
    ($($Type:ty: $Json:ty = $convert:expr,)*) => {$(
        impl EventField for $Type {
            type Json = $Json;

            fn from_json(json: $Json) -> Self {
                let convert: fn($Json) -> Self = $convert;
                convert(json)
            }
        }
    )*};
}

event_fields! {
    u64: u64 = |number| number,
    Option<u64>: Option<u64> = |number| number,
    bool: bool = |flag| flag,
    NodeSet: Option<JsonNodeSet> = |nodes| nodes.map_or(NodeSet::EMPTY, |nodes| nodes.0),
    Role: Word<Role> = |name| name.0,
    EntryKind: Word<EntryKind> = |name| name.0,
    ReadPath: Word<ReadPath> = |name| name.0,
}

/// Generates the JSON types for Raft events and their kinds from the event declarations in
/// `squall-system`.
macro_rules! json_events {
    ($(#[$about:meta])* $Type:ident { $(
        $(#[$doc:meta])* $Kind:ident $name:tt {
            $($(#[$part:meta])* $field:ident: $Value:ty = $Form:ident $(($key:literal))?,)*
        },
    )* }) => {
        /// A change in a node's Raft state.
        #[derive(Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case", deny_unknown_fields)]
        #[schemars(rename = "RaftEvent")]
        pub enum JsonRaftEvent {
            $($(#[$doc])* $Kind { $($(#[$part])* $field: <$Value as EventField>::Json,)* },)*
        }

        impl From<JsonRaftEvent> for RaftEvent {
            fn from(event: JsonRaftEvent) -> Self {
                match event {$(
                    JsonRaftEvent::$Kind { $($field,)* } => {
                        RaftEvent::$Kind { $($field: <$Value>::from_json($field),)* }
                    }
                )*}
            }
        }

        #[derive(Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        #[schemars(rename = "RaftEventKind")]
        #[expect(missing_docs, reason = "comments would appear in the schema")]
        pub enum JsonEventKind { $($Kind,)* }

        impl From<JsonEventKind> for RaftEventKind {
            fn from(kind: JsonEventKind) -> Self {
                match kind { $(JsonEventKind::$Kind => RaftEventKind::$Kind,)* }
            }
        }
    };
}

squall_system::raft_events!(json_events);

/// Parses a `raft` effect that is on a line of its own, which is how a server reports its events.
///
/// # Errors
///
/// Returns a message that names the problem and quotes the line.
pub fn parse_raft_event(line: &[u8]) -> Result<RaftEvent, String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields, expecting = "an object with `raft`")]
    struct Line {
        raft: JsonRaftEvent,
    }

    match serde_json::from_slice::<Line>(line) {
        Ok(line) => Ok(line.raft.into()),
        Err(error) => Err(format!("{} in `{}`", message_of(&error), quote(line))),
    }
}

/// Returns the JSON parser's message without its position.
#[must_use]
pub fn message_of(error: &serde_json::Error) -> String {
    let message = format_truncated(error, MAX_ERROR_BYTES);
    message.rsplit_once(" at line ").map_or(&*message, |(message, _)| message).to_owned()
}

/// Converts a process's output to text that is short and safe to print on a terminal.
#[must_use]
pub fn quote(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes).replace(char::is_control, "\u{fffd}");
    format_truncated(text, MAX_QUOTED_BYTES)
}

/// A list of node IDs.
#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "Vec<NodeId>", into = "Vec<NodeId>")]
pub struct JsonNodeSet(pub NodeSet);

impl TryFrom<Vec<NodeId>> for JsonNodeSet {
    type Error = String;

    fn try_from(ids: Vec<NodeId>) -> Result<Self, String> {
        match ids.iter().find(|id| !(1..=NodeSet::MAX).contains(id)) {
            Some(id) => Err(format!("invalid node ID {id}, expected 1 to {}", NodeSet::MAX)),
            None => Ok(JsonNodeSet(ids.into_iter().collect())),
        }
    }
}

impl From<JsonNodeSet> for Vec<NodeId> {
    fn from(nodes: JsonNodeSet) -> Self {
        nodes.0.iter().collect()
    }
}
