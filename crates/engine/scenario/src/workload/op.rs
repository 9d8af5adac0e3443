use bytes::Bytes;
use serde_json::{Value as Json, json};
use squall_system::{Nanos, NodeId, Op, OpKind};

use crate::parse::quantity::write_duration;
use crate::parse::reader::Reader;
use crate::parse::source::{Node, Value};
use crate::schema::build::{one_kind, reference, table as table_of};

const OP_KINDS: &[&str] = &OpKind::NAMES;

/// An `[[op]]` entry: one operation of a scripted workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptedOp {
    /// The id of the client that issues the operation, starting at 1.
    pub client: u64,
    /// The earliest start time. The operation starts later if the client's previous operation is
    /// still in flight.
    pub at: Nanos,
    /// The node that receives the first attempt. `None` leaves the choice to the client.
    pub to: Option<NodeId>,
    /// The operation to issue.
    pub op: Op,
}

/// Returns the keys that this type of operation accepts.
fn own_keys(kind: OpKind) -> &'static [&'static str] {
    match (kind.takes_expected(), kind.takes_value()) {
        (true, _) => &["key", "expect", "value"],
        (false, true) => &["key", "value"],
        (false, false) => &["key"],
    }
}

/// Parses one `[[op]]` entry.
pub(crate) fn scripted_op(reader: &mut Reader, node: &Node) -> Option<ScriptedOp> {
    let known = [&["client", "at", "to"], OP_KINDS].concat();
    let entry = reader.table_of(node, "[[op]]", &known, ("S010", "key"));
    let client = reader.required(entry, "client", client);
    let at = reader.required(entry, "at", Reader::duration);
    let to = reader.optional(entry, "to", Reader::node_id);
    let name = reader.exactly_one(entry, OP_KINDS)?;
    let kind = OpKind::named(name)?;
    let table = reader.table(entry.get(name)?, "this operation", own_keys(kind));
    let key = reader.required(table, "key", bytes);
    let value = match kind.takes_value() {
        true => reader.required(table, "value", bytes),
        false => Some(Bytes::new()),
    };
    let expect = reader.optional(table, "expect", bytes);
    let op = kind.op(key?, expect, value?);
    Some(ScriptedOp { client: client?, at: at?, to, op })
}

/// Parses a client, written as `2` or `"c2"`, and checks that it exists.
pub(crate) fn client(reader: &mut Reader, node: &Node) -> Option<u64> {
    let number = match &node.value {
        Value::Int(number) => u64::try_from(*number).ok(),
        Value::String(text) => text.strip_prefix('c').and_then(|digits| digits.parse().ok()),
        _ => {
            reader.wrong_type(node, "a client, such as 2 or \"c2\"");
            return None;
        }
    };
    let known = number.filter(|number| (1..=reader.clients).contains(number));
    if known.is_none() {
        let label = format!("expected a client from 1 to {}", reader.clients);
        reader.error("S025", "this client does not exist".to_owned(), node.span, label);
    }
    known
}

/// Parses a byte string, written as text or as `{ hex = "00ff" }`.
fn bytes(reader: &mut Reader, node: &Node) -> Option<Bytes> {
    if let Value::String(text) = &node.value {
        return Some(Bytes::copy_from_slice(text.as_bytes()));
    }
    if !matches!(node.value, Value::Table(_)) {
        reader.wrong_type(node, "a string, or { hex = \"...\" }");
        return None;
    }
    let table = reader.table(node, "this byte string", &["hex"]);
    let text = reader.required(table, "hex", Reader::text)?;
    let bytes = decode_hex(&text);
    if bytes.is_none() {
        reader.wrong_type(node, "pairs of hexadecimal digits");
    }
    bytes
}

fn decode_hex(text: &str) -> Option<Bytes> {
    let digits: Option<Vec<u8>> =
        text.chars().map(|c| c.to_digit(16).and_then(|digit| u8::try_from(digit).ok())).collect();
    let digits = digits.filter(|digits| digits.len().is_multiple_of(2))?;
    Some(digits.chunks_exact(2).map(|pair| pair[0] << 4 | pair[1]).collect())
}

/// Serializes an `[[op]]` entry.
pub(crate) fn op_document(scripted: &ScriptedOp) -> Json {
    let mut fields = json!({ "key": bytes_document(scripted.op.key()) });
    if let Some(value) = scripted.op.value() {
        fields["value"] = bytes_document(value);
    }
    if let Some(expect) = scripted.op.expected().flatten() {
        fields["expect"] = bytes_document(expect);
    }
    let mut document = json!({
        "client": scripted.client,
        "at": write_duration(scripted.at),
        scripted.op.name(): fields,
    });
    if let Some(to) = scripted.to {
        document["to"] = format!("n{to}").into();
    }
    document
}

/// Serializes bytes as a string if they are valid UTF-8, and in hexadecimal otherwise.
fn bytes_document(bytes: &[u8]) -> Json {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => {
            let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            json!({ "hex": digits })
        }
    }
}

/// Returns the JSON schema of an `[[op]]` entry.
pub(crate) fn op_schema() -> Json {
    let client = json!({ "anyOf": [
        { "type": "integer", "minimum": 1 },
        { "type": "string", "pattern": "^c[1-9][0-9]*$" },
    ]});
    let kinds = OpKind::ALL.map(|kind| {
        let keys = own_keys(kind);
        let needs: Vec<&str> = keys.iter().copied().filter(|key| *key != "expect").collect();
        (kind.name(), table_of(&needs, keys.iter().map(|key| (*key, reference("bytes")))))
    });
    let common = [("client", client), ("at", reference("duration")), ("to", reference("node"))];
    one_kind(&common, &["client", "at"], &kinds)
}
