//! The lines that a node's process writes. The doc comments appear in the schema.

#[cfg(test)]
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;
use squall_system::{
    CallStage, HaltReason, MessageKind, MessageName, MessageSummary, Nanos, NodeId, NodeStatus,
    Output, RaftEventKind, ReadPath, Refusal, Reply, RequestId, Response, Role,
};
use squall_trace::raft_json::{JsonNodeSet, JsonRaftEvent};
use squall_trace::{Word, present};

use crate::wire::{Base64, JsonBytes};

/// The response to `boot` or to a batch of inputs.
#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields, expecting = "an object with `turn` and `effects`")]
pub(crate) struct TurnResponse {
    /// The number of the turn being answered, or 0 for `boot`. If it is omitted, Squall has to wait
    /// after every turn to detect extra output lines, which is slower.
    pub(crate) turn: Option<u64>,
    /// The effects to execute, in order.
    pub(crate) effects: Option<Vec<JsonEffect>>,
    pub(crate) status: Option<StatusUpdate>,
}

/// A partial update of a node's status. Omitted fields keep their previous values.
#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields, expecting = "the fields of `status`")]
pub(crate) struct StatusUpdate {
    role: Option<Word<Role>>,
    term: Option<u64>,
    vote: Option<NodeId>,
    leader: Option<NodeId>,
    commit: Option<u64>,
    applied: Option<u64>,
    first_index: Option<u64>,
    last_index: Option<u64>,
    digest: Option<u64>,
    voters: Option<JsonNodeSet>,
    outgoing: Option<JsonNodeSet>,
    learners: Option<JsonNodeSet>,
}

impl StatusUpdate {
    pub(crate) fn apply_to(self, old: NodeStatus) -> NodeStatus {
        let nodes = |new: Option<JsonNodeSet>, old| new.map_or(old, |nodes| nodes.0);
        NodeStatus {
            role: self.role.map(|role| role.0).or(old.role),
            term: self.term.or(old.term),
            vote: self.vote.or(old.vote),
            leader: self.leader.or(old.leader),
            commit: self.commit.or(old.commit),
            applied: self.applied.or(old.applied),
            first_index: self.first_index.or(old.first_index),
            last_index: self.last_index.or(old.last_index),
            digest: self.digest.or(old.digest),
            voters: nodes(self.voters, old.voters),
            outgoing: nodes(self.outgoing, old.outgoing),
            learners: nodes(self.learners, old.learners),
            ..NodeStatus::default()
        }
    }
}

/// An action that a node asks Squall to perform.
#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[cfg_attr(test, schemars(rename = "Effect"))]
pub(crate) enum JsonEffect {
    /// Appends to a file, creating it if necessary.
    Append { path: String, data: Base64 },
    /// Writes to a file at an offset, creating it if necessary.
    Write { path: String, offset: u64, data: Base64 },
    /// Shortens a file to `len` bytes.
    Truncate { path: String, len: u64 },
    /// Makes a file's contents durable.
    Sync { path: String },
    /// Renames a file.
    Rename { from: String, to: String },
    /// Removes a file, if it exists.
    Remove { path: String },
    /// Makes file creations, renames and removals in a directory durable. `dir` defaults to the
    /// top-level directory.
    SyncDir { dir: Option<String> },
    /// Executes file effects in the background. When they finish, the node receives a `completed`
    /// input with the same token.
    Submit { token: u64, effects: Option<Vec<JsonEffect>> },
    /// Asks whether a read of a file succeeds. The process already has the contents, so it only
    /// receives a `completed` input with the same token, after those of earlier submissions.
    Read { token: u64, path: String },
    /// Reports that a call of one of the declared `storage_methods` begins, succeeds or fails.
    StorageCall { method: String, stage: Word<CallStage> },
    /// Sends a message.
    Send(SendArgs),
    /// Replies to a request.
    Reply(ReplyArgs),
    /// Starts or replaces a timer that fires in `after` nanoseconds.
    SetTimer { name: String, after: Nanos, periodic: Option<bool> },
    /// Cancels a timer, if it is running.
    CancelTimer { name: String },
    /// Reports a Raft event to the checks.
    Raft(JsonRaftEvent),
    /// Shuts the node down.
    Halt { reason: Word<HaltReason>, detail: Option<String> },
}

/// A message to send. `kind` and the fields after it are an optional summary of the body. Omitted
/// ones are treated as unknown.
#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields, expecting = "the fields of `send`")]
pub(crate) struct SendArgs {
    pub(crate) to: NodeId,
    /// Any JSON value.
    #[serde(default)]
    pub(crate) body: Value,
    /// If set, the node later receives a `delivery` input with this token, which says whether the
    /// message arrived.
    pub(crate) token: Option<u64>,
    kind: Option<Word<MessageKind>>,
    /// The library's own name for the message type.
    name: Option<String>,
    reject: Option<bool>,
    entries: Option<u32>,
    /// The message's size. The default is the length of the body's JSON.
    bytes: Option<u32>,
    term: Option<u64>,
    index: Option<u64>,
    log_term: Option<u64>,
    commit: Option<u64>,
}

impl SendArgs {
    pub(crate) fn summary(&self) -> MessageSummary {
        let &SendArgs { reject, entries, term, index, log_term, commit, .. } = self;
        let kind = self.kind.map_or(MessageKind::Other, |kind| kind.0);
        let name = self.name.as_deref().and_then(MessageName::new);
        let bytes = self.bytes.unwrap_or_else(|| self.body.to_string().len() as u32);
        MessageSummary { kind, name, reject, entries, bytes, term, index, log_term, commit }
    }
}

/// A reply to a client request. Exactly one of `value`, `done`, `swapped`, `changed`, `session`,
/// `refused` and `unknown` must be set.
#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(deny_unknown_fields, expecting = "the fields of `reply`")]
pub(crate) struct ReplyArgs {
    pub(crate) id: RequestId,
    /// The result of a read or call, which is `null` for an absent key.
    #[serde(default, deserialize_with = "present")]
    #[cfg_attr(
        test,
        schemars(with = "Option<JsonBytes>", skip_serializing_if = "Option::is_none")
    )]
    value: Option<Option<JsonBytes>>,
    /// True if the operation succeeded. Used for put, delete, append, and model calls that return
    /// no result.
    done: Option<bool>,
    /// The result of a compare-and-swap.
    swapped: Option<bool>,
    /// True if a membership change or leadership transfer is in effect.
    changed: Option<bool>,
    /// The ID of a new session.
    session: Option<u64>,
    /// The reason that the request did not take effect and never will.
    refused: Option<JsonRefusal>,
    /// True if the request may have taken effect, or may do so later.
    unknown: Option<bool>,
    /// The current leader, if known. Used when `refused` is `not-leader`.
    leader: Option<NodeId>,
    /// The log index at which the request took effect or was read.
    index: Option<u64>,
    /// How the request was served. The default is `log`.
    path: Option<Word<ReadPath>>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(test, schemars(rename = "Refusal"))]
enum JsonRefusal {
    NotLeader,
    Dropped,
    Overloaded,
    SessionExpired,
    Superseded,
    ChangePending,
    InvalidChange,
    ReadTimeout,
    TransferFailed,
    Stopping,
    Unsupported,
    TooLarge,
}

impl ReplyArgs {
    /// Converts the arguments to a reply. Returns `None` unless exactly one outcome field is set.
    pub(crate) fn into_reply(self) -> Option<Reply> {
        let index = self.index.unwrap_or(0);
        let path = self.path.map_or(ReadPath::Log, |p| p.0);
        let ok = |response| Reply::Ok { response, index, path };
        let output = |output| ok(Response::Output(output));

        let refusal = self.refused.map(|refusal| match refusal {
            JsonRefusal::NotLeader => Refusal::NotLeader { hint: self.leader.unwrap_or(0) },
            JsonRefusal::Dropped => Refusal::Dropped,
            JsonRefusal::Overloaded => Refusal::Overloaded,
            JsonRefusal::SessionExpired => Refusal::SessionExpired,
            JsonRefusal::Superseded => Refusal::Superseded,
            JsonRefusal::ChangePending => Refusal::ChangePending,
            JsonRefusal::InvalidChange => Refusal::InvalidChange,
            JsonRefusal::ReadTimeout => Refusal::ReadTimeout,
            JsonRefusal::TransferFailed => Refusal::TransferFailed,
            JsonRefusal::Stopping => Refusal::Stopping,
            JsonRefusal::Unsupported => Refusal::Unsupported,
            JsonRefusal::TooLarge => Refusal::TooLarge,
        });

        let outcomes = [
            self.value.map(|value| output(Output::Value(value.map(JsonBytes::into_value)))),
            (self.done == Some(true)).then(|| output(Output::Done)),
            self.swapped.map(|swapped| output(Output::Swapped(swapped))),
            (self.changed == Some(true)).then(|| ok(Response::Changed)),
            self.session.map(|session| ok(Response::Session(session))),
            refusal.map(Reply::Failed),
            (self.unknown == Some(true)).then_some(Reply::Unknown("reported by the process")),
        ];

        let mut outcomes = outcomes.into_iter().flatten();
        match (outcomes.next(), outcomes.next()) {
            (Some(only), None) => Some(only),
            _ => None,
        }
    }
}

/// Returns the protocol's name for a kind of Raft event, such as `snapshot_taken`.
#[must_use]
pub fn raft_event_name(kind: RaftEventKind) -> String {
    let mut name = String::new();
    for letter in format!("{kind:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use squall_system::RaftEvent;

    use super::*;
    use crate::wire::parse;

    #[test]
    fn invalid_response_error_names_the_problem() {
        for (line, expected) in [
            ("hello", "not JSON: `hello`"),
            ("7", "expected an object with `turn` and `effects`"),
            (r#"{"effects":[{"sync_dir":{}},{"sync":{}}]}"#, "missing field `path`"),
            (r#"{"effects":[{"shout":{}}]}"#, "`shout`, expected one of `append`"),
            (r#"{"effects":[{"append":{"path":"a","data":"?"}}]}"#, "invalid base64"),
            (r#"{"effects":[{"reply":{"id":1,"value":5}}]}"#, "expected a string"),
            (r#"{"effects":[{"raft":{"conf":{"index":1,"voters":[64]}}}]}"#, "invalid node ID 64"),
            (r#"{"effects":[{"raft":{"commit":{"idx":1}}}]}"#, "unknown field `idx`"),
            (r#"{"status":{"role":"king"}}"#, "expected one of follower"),
        ] {
            let problem = parse::<TurnResponse>(line.as_bytes()).err().unwrap_or_default();
            assert!(problem.contains(expected), "{line}: {problem}");
        }
    }

    #[test]
    fn optional_event_fields_may_be_omitted() {
        let event = parse::<JsonRaftEvent>(br#"{"apply":{"index":7,"term":null}}"#).unwrap();
        assert_eq!(RaftEvent::from(event), RaftEvent::Apply { index: 7, term: None, digest: None });
    }

    #[test]
    fn reply_needs_exactly_one_outcome() {
        let reply = |text: &str| parse::<ReplyArgs>(text.as_bytes()).unwrap().into_reply();
        assert_eq!(reply(r#"{"id":1}"#), None);
        assert_eq!(reply(r#"{"id":1,"done":true,"unknown":true}"#), None);
        let value = |value: Option<&'static [u8]>| {
            let response = Response::Output(Output::Value(value.map(Into::into)));
            Some(Reply::Ok { response, index: 0, path: ReadPath::Log })
        };
        assert_eq!(reply(r#"{"id":1,"value":null}"#), value(None));
        assert_eq!(reply(r#"{"id":1,"value":{"base64":"/w=="}}"#), value(Some(b"\xff")));
    }
}
