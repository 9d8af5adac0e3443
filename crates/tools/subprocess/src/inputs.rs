//! Serializes a node's inputs as JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde_json::{Map, Value, json};
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, DiskError, DiskFailure, Effects, Halt, HaltReason,
    Input, Nanos, NodeId, NodeSet, Op, ReadMode, Request, files::parent_dir,
};

use crate::SubprocessMessage;

/// Returns the node IDs in ascending order.
pub(crate) fn nodes(set: NodeSet) -> Vec<u64> {
    set.iter().collect()
}

/// Returns a JSON object that maps the name of each file at the top level of the node's data
/// directory to its base64-encoded contents. If a read fails, returns an error that prevents the
/// node from starting.
pub(crate) fn files(effects: &Effects<SubprocessMessage>) -> Result<Value, Halt> {
    let halt = |path: &str, error: DiskError| Halt {
        reason: HaltReason::DiskFailed,
        detail: format!("cannot read {path}: {}", error.name()),
    };
    let mut files = Map::new();
    let paths = effects.list("").map_err(|error| halt("the directory", error))?;
    for path in paths.iter().filter(|path| parent_dir(path).is_empty()) {
        let content = effects.read(path).map_err(|error| halt(path, error))?.unwrap_or_default();
        files.insert(path.to_string(), STANDARD.encode(content).into());
    }
    Ok(files.into())
}

/// The request that delivers a batch of inputs and the current time to a process, sent as one line
/// of JSON.
#[derive(Serialize)]
pub(crate) struct TurnRequest {
    pub(crate) inputs: Vec<JsonInput>,
    pub(crate) now: Nanos,
}

/// An input in its JSON form.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum JsonInput {
    Timer(&'static str),
    Message { body: Value, from: NodeId },
    Request(Value),
    Delivery { delivered: bool, to: NodeId, token: u64 },
    Link { peer: NodeId, up: bool },
    DiskFailed(Value),
    Completed { failure: Option<Value>, token: u64 },
    Stop {},
}

pub(crate) fn input_to_json(input: Input<SubprocessMessage>) -> JsonInput {
    match input {
        Input::Timer(timer) => JsonInput::Timer(timer.0),
        Input::Message { from, message } => JsonInput::Message { from, body: message.body },
        Input::Request { id, request } => JsonInput::Request(request_to_json(id, &request)),
        Input::Delivery { to, token, delivered } => JsonInput::Delivery { to, token, delivered },
        Input::Link { peer, up } => JsonInput::Link { peer, up },
        Input::DiskFailed(failure) => JsonInput::DiskFailed(failure_to_json(&failure)),
        Input::Completed { token, failure } => {
            JsonInput::Completed { token, failure: failure.as_ref().map(failure_to_json) }
        }
        Input::Stop => JsonInput::Stop {},
    }
}

fn failure_to_json(failure: &DiskFailure) -> Value {
    json!({
        "effect": failure.effect,
        "path": &*failure.path,
        "error": failure.error.name(),
        "dropped": failure.dropped,
    })
}

fn request_to_json(id: u64, request: &Request) -> Value {
    match request {
        Request::Op { op, read, .. } => {
            let mut fields = op_to_json(op);
            fields["id"] = id.into();
            if op.is_read() && *read != ReadMode::ReadIndex {
                fields["read"] = read.name().into();
            }
            fields
        }
        Request::Admin(AdminRequest::Reconfigure { changes, transition }) => {
            let of = |kind: fn(u64) -> ConfChange| {
                let changes = changes.iter().filter(|change| **change == kind(change.node()));
                changes.map(|change| change.node()).collect::<Vec<_>>()
            };
            json!({
                "id": id, "op": "reconfigure", "joint": *transition == ConfTransition::Joint,
                "voters": of(ConfChange::AddVoter), "learners": of(ConfChange::AddLearner),
                "remove": of(ConfChange::Remove),
            })
        }
        // Never sent in practice, because a process can't declare sessions or transfers.
        Request::OpenSession => json!({ "id": id, "op": "open-session" }),
        Request::Admin(AdminRequest::Transfer { .. }) => json!({ "id": id, "op": "transfer" }),
    }
}

fn op_to_json(op: &Op) -> Value {
    // Keys and values are UTF-8 unless the scenario asks for binary data.
    let text = |bytes: &[u8]| Value::from(String::from_utf8_lossy(bytes));
    let mut fields = json!({ "op": op.name(), "key": text(op.key()) });
    if let Some(value) = op.value() {
        fields["value"] = text(value);
    }
    if let Some(expect) = op.expected() {
        fields["expect"] = expect.map_or(Value::Null, |value| text(value));
    }
    fields
}
