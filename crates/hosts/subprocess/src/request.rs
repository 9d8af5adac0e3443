//! The lines that Squall writes to a process. The doc comments appear in the schema.

use std::collections::BTreeMap;

#[cfg(test)]
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, DiskError, DiskFailure, Input, Nanos, NodeId, OpKind,
    ReadMode, Request, RequestId,
};
use squall_trace::Word;
use squall_trace::raft_json::JsonNodeSet;

use crate::wire::{Base64, JsonBytes};

/// A line that Squall writes to a process. The process responds with exactly one line.
#[derive(Serialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum HostRequest<'a> {
    /// Asks the program for its name, version and capabilities. The response is a
    /// `JsonDescription`.
    Describe {
        /// The version of the protocol that Squall speaks.
        protocol: u64,
    },
    /// Starts a node. This request counts as turn 0, and the response is a `TurnResponse`.
    Boot(Box<BootRequest>),
    /// Applies an operation of a custom model. The response is a `StepResponse`.
    Step { model: &'a str, state: &'a str, call: &'a str, argument: &'a str },
    /// Generates an operation of a custom model. The response is a `GenerateResponse`.
    Generate {
        model: &'a str,
        /// A 64-bit random seed, in decimal.
        seed: String,
        client: u64,
        /// The operation's sequence number, which is unique within its client.
        number: u64,
    },
    /// Delivers a batch of inputs. The response is a `TurnResponse`.
    #[serde(untagged)]
    Turn {
        /// The number of this turn, starting at 1.
        turn: u64,
        /// The node's clock, in nanoseconds.
        now: Nanos,
        /// How far the node's clock has jumped since the last turn, in nanoseconds. The jump is
        /// already included in `now`.
        #[serde(skip_serializing_if = "Option::is_none")]
        clock_jump: Option<i64>,
        inputs: &'a [JsonInput],
    },
}

/// The identity, settings and files of a starting node.
#[derive(Serialize)]
#[cfg_attr(test, derive(JsonSchema))]
pub(crate) struct BootRequest {
    pub(crate) id: NodeId,
    /// The number of times this node has been started before.
    pub(crate) incarnation: u64,
    /// The node's clock, in nanoseconds.
    pub(crate) now: Nanos,
    /// The initial voters. Empty if `join` is set.
    pub(crate) voters: JsonNodeSet,
    /// The initial learners.
    pub(crate) learners: JsonNodeSet,
    /// Whether a node without files must wait to be added to an existing cluster.
    pub(crate) join: bool,
    /// Whether the node has sent messages or replies before, or had a durable term when its disk
    /// was wiped. If so, it must not start without files.
    pub(crate) has_prior_state: bool,
    /// A 64-bit random seed. It is sent as a decimal string because some JSON parsers can't
    /// represent 64-bit integers.
    pub(crate) seed: String,
    /// The contents of each file, by path.
    pub(crate) files: BTreeMap<String, Base64>,
    /// The length of one tick in nanoseconds. `election_ticks` and `heartbeat_ticks` are measured
    /// in ticks.
    pub(crate) tick: Nanos,
    pub(crate) election_ticks: u32,
    pub(crate) heartbeat_ticks: u32,
    pub(crate) pre_vote: bool,
    pub(crate) check_quorum: bool,
    pub(crate) snapshot_every: u64,
    pub(crate) catch_up_entries: u64,
    pub(crate) read_mode: Word<ReadMode>,
    /// The value of every declared option.
    pub(crate) options: BTreeMap<&'static str, Value>,
    /// The ID of the declared bug that the scenario injects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bug: Option<&'static str>,
}

/// An event that is delivered to a node.
#[derive(Serialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, schemars(rename = "Input"))]
pub(crate) enum JsonInput {
    /// The timer with this name fired.
    Timer(&'static str),
    /// A message arrived.
    Message { from: NodeId, body: Value },
    /// A client request arrived.
    Request {
        id: RequestId,
        #[serde(flatten)]
        request: JsonRequest,
    },
    /// Reports whether a message that was sent with `token` was delivered or lost.
    Delivery { to: NodeId, token: u64, delivered: bool },
    /// A peer became reachable or unreachable.
    Link { peer: NodeId, up: bool },
    /// The connection from a peer was reset, so some of its messages may have been lost.
    Reset { peer: NodeId },
    /// A file effect failed, and the effects after it were discarded.
    DiskFailed(JsonFailure),
    /// The background file effects that were submitted with `token` have completed or failed.
    Completed { token: u64, failure: Option<JsonFailure> },
    /// The node should reply to its pending requests and halt.
    Stop {},
}

#[derive(Serialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(tag = "op", rename_all = "kebab-case")]
pub(crate) enum JsonRequest {
    /// Returns the key's value.
    Get(Operands),
    /// Sets the key to `value`.
    Put(Operands),
    /// Removes the key.
    Delete(Operands),
    /// Sets the key to `value` if its current value equals `expect`. An `expect` of `null` matches
    /// an absent key.
    Cas(Operands),
    /// Appends `value` to the key's value.
    Append(Operands),
    /// Calls an operation of a model. `value` holds the operation and its argument, such as
    /// `queue.enqueue 7`.
    Call(Operands),
    /// Opens a client session.
    OpenSession,
    /// Adds, promotes, demotes and removes nodes. `joint` forces joint consensus.
    Reconfigure { voters: JsonNodeSet, learners: JsonNodeSet, remove: JsonNodeSet, joint: bool },
    /// Transfers leadership.
    Transfer { to: NodeId },
}

#[derive(Serialize)]
#[cfg_attr(test, derive(JsonSchema))]
pub(crate) struct Operands {
    key: JsonBytes,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<JsonBytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expect: Option<Option<JsonBytes>>,
    /// The requested read mode. Only present for reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    read: Option<Word<ReadMode>>,
    /// The client session. Present if the operation must take effect only once, even when it is
    /// retried.
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<Session>,
}

/// A client session's ID, and the request's sequence number within that session.
#[derive(Serialize)]
#[cfg_attr(test, derive(JsonSchema))]
struct Session {
    id: u64,
    seq: u64,
}

/// A failed file effect.
#[derive(Serialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[cfg_attr(test, schemars(rename = "DiskFailure"))]
pub(crate) struct JsonFailure {
    effect: &'static str,
    path: String,
    error: Word<DiskError>,
    /// The number of later effects that were discarded.
    dropped: usize,
}

impl From<DiskFailure> for JsonFailure {
    fn from(DiskFailure { effect, path, error, dropped }: DiskFailure) -> Self {
        JsonFailure { effect, path: path.to_string(), error: Word(error), dropped }
    }
}

impl From<Input<Value>> for JsonInput {
    fn from(input: Input<Value>) -> Self {
        match input {
            Input::Timer(timer) => JsonInput::Timer(timer.0),
            Input::Message { from, message } => JsonInput::Message { from, body: message },
            Input::Request { id, request } => JsonInput::Request { id, request: request.into() },
            Input::Delivery { to, token, delivered } => {
                JsonInput::Delivery { to, token, delivered }
            }
            Input::Link { peer, up } => JsonInput::Link { peer, up },
            Input::DiskFailed(failure) => JsonInput::DiskFailed(failure.into()),
            Input::Completed { token, failure } => {
                JsonInput::Completed { token, failure: failure.map(Into::into) }
            }
            Input::Stop => JsonInput::Stop {},
        }
    }
}

impl From<Request> for JsonRequest {
    fn from(request: Request) -> Self {
        match request {
            Request::Op { op, read, session } => {
                let variant = match op.kind() {
                    OpKind::Get => JsonRequest::Get,
                    OpKind::Put => JsonRequest::Put,
                    OpKind::Delete => JsonRequest::Delete,
                    OpKind::Cas => JsonRequest::Cas,
                    OpKind::Append => JsonRequest::Append,
                    OpKind::Call => JsonRequest::Call,
                };
                variant(Operands {
                    key: JsonBytes::new(op.key()),
                    value: op.value().map(JsonBytes::new),
                    expect: op.expected_value().map(|expect| expect.map(JsonBytes::new)),
                    read: op.is_read().then_some(Word(read)),
                    session: session.map(|at| Session { id: at.session, seq: at.seq }),
                })
            }
            Request::OpenSession => JsonRequest::OpenSession,
            Request::Admin(AdminRequest::Transfer { to }) => JsonRequest::Transfer { to },
            Request::Admin(AdminRequest::Reconfigure { changes, transition }) => {
                let nodes = |kind: fn(NodeId) -> ConfChange| {
                    let nodes = changes.iter().map(|change| change.node());
                    JsonNodeSet(nodes.filter(|node| changes.contains(&kind(*node))).collect())
                };
                JsonRequest::Reconfigure {
                    voters: nodes(ConfChange::AddVoter),
                    learners: nodes(ConfChange::AddLearner),
                    remove: nodes(ConfChange::Remove),
                    joint: transition == ConfTransition::Joint,
                }
            }
        }
    }
}
