//! The client workload: the `[workload]` section and scripted `[[op]]` entries.

use bytes::Bytes;
use serde_json::{Value as Json, json};
use squall_history::client::MAX_WORKLOAD_CLIENTS;
use squall_history::json::decode_hex;
use squall_system::options::{MILLISECOND, OptionKind, Ppm, SECOND};
use squall_system::{Model, Nanos, NodeId, Op, OpKind, ReadMode, model, options};
use squall_trace::bytes_to_json;

use crate::syntax::codec::{Choice, Section as _, ValueCodec, section};
use crate::syntax::quantity::{format_duration, format_ppm};
use crate::syntax::reader::Reader;
use crate::syntax::schema::{
    any_of, described, flag, int, matching, one_kind, one_of, properties, reference, table,
};
use crate::syntax::source::{Node, Value};
use crate::trigger::TriggerCondition;

/// The value of `model` that selects the plain key-value store.
const STORE: &str = "kv";

const OP_KINDS: &[&str] = &OpKind::NAMES;

/// A reference to the model (such as a queue or a lock) that specifies the objects in a workload.
///
/// The parser resolves built-in models immediately. A custom model is known only by name until the
/// system under test supplies its implementation. Two references are equal if they have the same
/// name.
#[derive(Clone, Debug)]
pub struct ModelRef {
    name: String,
    model: Option<&'static dyn Model>,
}

impl ModelRef {
    /// Creates a reference to the built-in or custom model called `name`.
    #[must_use]
    pub fn named(name: &str) -> Self {
        ModelRef { name: name.to_owned(), model: squall_system::model::find_built_in_model(name) }
    }

    /// Returns the model's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the model, or `None` if it is a custom model that has not been resolved.
    #[must_use]
    pub fn resolve(&self) -> Option<&'static dyn Model> {
        self.model
    }
}

impl From<&'static dyn Model> for ModelRef {
    fn from(model: &'static dyn Model) -> Self {
        ModelRef { name: model.name().to_owned(), model: Some(model) }
    }
}

impl PartialEq for ModelRef {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for ModelRef {}

section! {
    /// The operations that clients issue.
    pub struct Workload {
        /// Determines when a client starts its next operation: after a pause that follows the
        /// previous one (`closed`), or at a fixed mean rate (`open`).
        pub pace: Pacing = Pacing::Closed { think: 5 * MILLISECOND }, PaceCodec;
        /// The number of distinct keys.
        pub keys: u64 = 5, OptionKind::Int(1, 1_000_000);
        /// How keys are chosen: `uniform`, `zipf`, or `{ hot = 0.9 }` to direct that fraction of
        /// the operations to one key.
        pub distribution: KeyDistribution = KeyDistribution::Uniform, DistributionCodec;
        /// The data type stored under each key: `kv` for plain values, or a model from
        /// `squall list models`. With a model, the weight of `get` in `mix` is used for reads, and
        /// the other weights for the model's own operations.
        pub model: Option<ModelRef> = None, ModelCodec, if changed;
        /// The relative weights of the operation types. Omitted types have weight 0.
        pub mix: OperationMix = OperationMix { get: 50, put: 30, delete: 5, cas: 10, append: 5 }, MixCodec;
        /// The number of read-only clients, starting with `c1`. Such clients are better at exposing
        /// stale reads: a client that writes soon abandons a partitioned leader, while a read-only
        /// client stays as long as it gets responses.
        pub readers: u64 = 0, OptionKind::Int(0, 10_000), if changed;
        /// The length of written values, in bytes. Values are made longer where necessary to keep
        /// them unique.
        pub value_bytes: u32 = 16, OptionKind::Int(1, 1 << 20);
        /// Occasional large values: the probability that a write uses one, and their length in
        /// bytes.
        pub large_values: Option<LargeValueOptions> = None, LargeValuesCodec;
        /// The probability that a written value is empty or one byte long.
        pub small_values: Ppm = 0, OptionKind::Probability, if changed;
        /// The minimum length of a key, in bytes. Keys are padded so that they share a long prefix.
        pub key_bytes: u32 = 0, OptionKind::Int(0, 4_096), if changed;
        /// The probability that a client tries a random node first, instead of the node that last
        /// responded to it.
        pub roam: Ppm = 0, OptionKind::Probability, if changed;
        /// The read mode that clients request.
        pub read: ReadMode = ReadMode::ReadIndex, Choice::new("read mode");
        /// Whether writes use client sessions, which makes it safe to retry them. Without sessions,
        /// a write that a follower forwards is applied twice if the network duplicates it.
        pub sessions: bool = true, OptionKind::Flag;
        /// Whether a client retries a generated write that a node has refused. If not, it records
        /// the write as failed and starts its next operation. This exposes a node that refuses a
        /// write and applies it anyway, which a retry would hide.
        pub retry_refused: bool = true, OptionKind::Flag, if changed;
        /// Whether the system's own workload runs alongside the clients: the function given to
        /// `Sut::with_workload`, or the `workload` and `check` in a server's description. A server's
        /// always runs if it has no other clients.
        pub external: bool = true, OptionKind::Flag, if changed;
        /// The number of clients of the function given to `Sut::with_workload`, named `w1`, `w2` and so
        /// on. Squall sets this key, so that a case or a trace records whether it needs that workload.
        pub external_clients: u64 = 0, OptionKind::Int(0, MAX_WORKLOAD_CLIENTS), if changed;
        /// How long a client waits for a response before it tries another node.
        pub attempt_timeout: Nanos = 500 * MILLISECOND, OptionKind::Duration(MILLISECOND);
        /// How long a client keeps retrying an operation. After that, the outcome of a write that
        /// may have been applied is recorded as unknown.
        pub op_timeout: Nanos = 3 * SECOND, OptionKind::Duration(MILLISECOND);
    } and {
        /// Scripted operations. If the list is not empty, it replaces the random workload.
        pub script: Vec<ScriptedOp> = Vec::new();
    }
}

impl Workload {
    /// Returns whether a run should include the function given to `Sut::with_workload`.
    #[doc(hidden)]
    #[must_use]
    pub fn has_external_clients(&self) -> bool {
        self.external && self.external_clients > 0
    }
}

/// The policy that decides when a client starts its next operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pacing {
    /// A closed loop: the client pauses after each operation completes.
    Closed {
        /// The mean pause in nanoseconds. Actual pauses are uniform between 0.5 and 1.5 times this
        /// value.
        think: Nanos,
    },
    /// An open loop: operations are scheduled independently of response times. If an operation is
    /// due while the previous operation is still in flight, it waits for the previous operation to
    /// complete.
    Open {
        /// The mean interval between operations, in nanoseconds.
        every: Nanos,
    },
}

impl Pacing {
    /// Returns the mean pause between operations.
    #[must_use]
    pub fn mean_interval(self) -> Nanos {
        let (Pacing::Closed { think: interval } | Pacing::Open { every: interval }) = self;
        interval
    }
}

/// The distribution from which clients choose keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyDistribution {
    /// All keys are equally likely.
    Uniform,
    /// The k-th key has weight 1/k.
    Zipf,
    /// The first key is chosen with this probability, and the other keys share the rest equally.
    Hot(Ppm),
}

options! {
    /// The relative weights of the operation types.
    pub struct OperationMix {
        /// The weight of `get` operations.
        pub get: u32 = 0, OptionKind::Int(0, 1_000_000);
        /// The weight of `put` operations.
        pub put: u32 = 0, OptionKind::Int(0, 1_000_000);
        /// The weight of `delete` operations.
        pub delete: u32 = 0, OptionKind::Int(0, 1_000_000);
        /// The weight of compare-and-swap operations.
        pub cas: u32 = 0, OptionKind::Int(0, 1_000_000);
        /// The weight of `append` operations.
        pub append: u32 = 0, OptionKind::Int(0, 1_000_000);
    }
}

impl OperationMix {
    /// Returns the weight of an operation type.
    #[must_use]
    pub fn weight(&self, kind: OpKind) -> u32 {
        match kind {
            OpKind::Get => self.get,
            OpKind::Put => self.put,
            OpKind::Delete => self.delete,
            OpKind::Cas => self.cas,
            OpKind::Append => self.append,
            OpKind::Call => 0,
        }
    }
}

/// Settings for occasional large values, which stress the log, the network and snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LargeValueOptions {
    /// The probability that a write uses a large value.
    pub probability: Ppm,
    /// The length of a large value in bytes, from 1 to 1 MiB.
    pub bytes: u32,
}

/// The codec for `pace`: `{ closed = { think = ... } }` or `{ open = { every = ... } }`.
pub(crate) struct PaceCodec;

impl ValueCodec<Pacing> for PaceCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<Pacing> {
        let table = reader.table_of(node, "`pace`", &["closed", "open"], ("S010", "pace"));
        let kind = reader.exactly_one(table, &["closed", "open"])?;
        let inner = table.get(kind)?;
        if kind == "closed" {
            let table = reader.table(inner, "`closed`", &["think"]);
            reader.required(table, "think", Reader::duration).map(|think| Pacing::Closed { think })
        } else {
            let table = reader.table(inner, "`open`", &["every"]);
            let every = reader.required(table, "every", |r, n| r.duration_at_least(n, 1_000));
            every.map(|every| Pacing::Open { every })
        }
    }

    fn write(&self, pace: &Pacing) -> Option<Json> {
        Some(match *pace {
            Pacing::Closed { think } => json!({ "closed": { "think": format_duration(think) } }),
            Pacing::Open { every } => json!({ "open": { "every": format_duration(every) } }),
        })
    }

    fn schema(&self) -> Json {
        let closed = table(&["think"], [("think", reference("duration"))]);
        let open = table(&["every"], [("every", reference("duration"))]);
        any_of([table(&["closed"], [("closed", closed)]), table(&["open"], [("open", open)])])
    }
}

/// The codec for `distribution`: `uniform`, `zipf` or `{ hot = ... }`.
pub(crate) struct DistributionCodec;

impl ValueCodec<KeyDistribution> for DistributionCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<KeyDistribution> {
        if matches!(node.value, Value::Table(_)) {
            let table = reader.table(node, "`distribution`", &["hot"]);
            return reader.required(table, "hot", Reader::ppm).map(KeyDistribution::Hot);
        }
        let words = [("uniform", KeyDistribution::Uniform), ("zipf", KeyDistribution::Zipf)];
        reader.keyword(node, "distribution", &words)
    }

    fn write(&self, distribution: &KeyDistribution) -> Option<Json> {
        Some(match *distribution {
            KeyDistribution::Uniform => json!("uniform"),
            KeyDistribution::Zipf => json!("zipf"),
            KeyDistribution::Hot(share) => json!({ "hot": format_ppm(share) }),
        })
    }

    fn schema(&self) -> Json {
        let hot = table(&["hot"], [("hot", reference("chance"))]);
        any_of([one_of(&["uniform", "zipf"]), hot])
    }
}

/// The codec for `large-values`: `{ chance = ..., bytes = ... }`.
pub(crate) struct LargeValuesCodec;

impl ValueCodec<Option<LargeValueOptions>> for LargeValuesCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<Option<LargeValueOptions>> {
        let keys = ["chance", "bytes"];
        let table = reader.table(node, "`large-values`", &keys);
        let chance = reader.required(table, "chance", Reader::ppm);
        let bytes = reader.required(table, "bytes", |r, n| r.int32(n, 1..=1 << 20));
        Some(Some(LargeValueOptions { probability: chance?, bytes: bytes? }))
    }

    fn write(&self, large: &Option<LargeValueOptions>) -> Option<Json> {
        let LargeValueOptions { probability, bytes } = (*large)?;
        Some(json!({ "chance": format_ppm(probability), "bytes": bytes }))
    }

    fn schema(&self) -> Json {
        let bytes = described(int(1, 1 << 20), "The length of a large value, in bytes.");
        table(&["chance", "bytes"], [("chance", reference("chance")), ("bytes", bytes)])
    }
}

/// The codec for `model`: the name of a model, or `kv`.
pub(crate) struct ModelCodec;

impl ValueCodec<Option<ModelRef>> for ModelCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<Option<ModelRef>> {
        // Only the system under test knows its custom models, so the name is validated later.
        let name = reader.nonempty(node)?;
        Some((name != STORE).then(|| ModelRef::named(&name)))
    }

    fn write(&self, model: &Option<ModelRef>) -> Option<Json> {
        Some(model.as_ref().map_or(STORE, ModelRef::name).into())
    }

    /// Accepts any string, because users can register their own models.
    fn schema(&self) -> Json {
        json!({ "type": "string", "examples": model::built_in_models().map(Model::name).collect::<Vec<_>>() })
    }
}

/// The codec for `mix`, which requires at least one positive weight.
pub(crate) struct MixCodec;

impl ValueCodec<OperationMix> for MixCodec {
    fn read(&self, reader: &mut Reader, node: &Node) -> Option<OperationMix> {
        let before = reader.diagnostics.len();
        let table = reader.table_of(node, "`mix`", &OperationMix::keys(), ("S010", "operation"));
        let mix = OperationMix::read(reader, table);
        let sum = mix.get + mix.put + mix.delete + mix.cas + mix.append;
        if sum == 0 && reader.diagnostics.len() == before {
            let message = "all weights in `mix` are zero";
            reader.error("S024", message, node.span, "expected at least one positive weight");
        }
        Some(mix)
    }

    fn write(&self, mix: &OperationMix) -> Option<Json> {
        Some(mix.document())
    }

    fn schema(&self) -> Json {
        OperationMix::schema()
    }
}

/// An `[[op]]` entry: one operation of a scripted workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptedOp {
    /// The ID of the client that issues the operation, starting at 1.
    pub client: u64,
    /// The earliest start time. The operation starts later if the client's previous operation is
    /// still in flight. If `when` is set, events before this time don't count toward the condition.
    pub at: Nanos,
    /// The condition that the operation waits for, if any.
    pub when: Option<TriggerCondition>,
    /// Whether the run can pass even if this operation never starts or is unsupported.
    pub optional: bool,
    /// The node that the client tries first. `None` leaves the choice to the client.
    pub to: Option<NodeId>,
    /// The operation to issue.
    pub op: Op,
}

impl ScriptedOp {
    /// Creates a scripted operation that `client` must start at or after time `at`. The client
    /// chooses which node to send it to.
    #[must_use]
    pub fn new(client: u64, at: Nanos, op: Op) -> Self {
        ScriptedOp { client, at, when: None, optional: false, to: None, op }
    }
}

/// Returns the TOML keys that an `[[op]]` entry accepts for this type of operation.
fn accepted_keys(kind: OpKind) -> &'static [&'static str] {
    match (kind.takes_expected_value(), kind.takes_value()) {
        (true, _) => &["key", "expect", "value"],
        (false, true) => &["key", "value"],
        (false, false) => &["key"],
    }
}

/// Parses one `[[op]]` entry.
pub(crate) fn scripted_op(reader: &mut Reader, node: &Node) -> Option<ScriptedOp> {
    let known = [&["client", "at", "when", "to", "optional"], OP_KINDS].concat();
    let entry = reader.table(node, "[[op]]", &known);
    let client = reader.required(entry, "client", Reader::client);

    let when = reader.optional(entry, "when", |r, n| TriggerCondition::read_once(r, n, "`when`"));
    let at = match entry.get("when") {
        Some(_) => reader.optional(entry, "at", Reader::duration).or(Some(0)),
        None => reader.required(entry, "at", Reader::duration),
    };
    let optional = reader.optional(entry, "optional", Reader::flag).unwrap_or(false);
    let to = reader.optional(entry, "to", Reader::node_id);

    let name = reader.exactly_one(entry, OP_KINDS)?;
    let kind = OpKind::from_name(name)?;
    let table = reader.table(entry.get(name)?, "this operation", accepted_keys(kind));
    let key = reader.required(table, "key", bytes);
    let value = if kind.takes_value() {
        reader.required(table, "value", bytes)
    } else {
        Some(Bytes::new())
    };
    let expect = reader.optional(table, "expect", bytes);

    let op = kind.to_op(key?, expect, value?);
    Some(ScriptedOp { client: client?, at: at?, when, optional, to, op })
}

/// Parses a byte string, written as text or as `{ hex = "00ff" }`.
fn bytes(reader: &mut Reader, node: &Node) -> Option<Bytes> {
    if let Value::String(text) = &node.value {
        return Some(Bytes::copy_from_slice(text.as_bytes()));
    }
    if !matches!(node.value, Value::Table(_)) {
        return reader.wrong_type(node, "a string, or { hex = \"...\" }");
    }

    let table = reader.table(node, "this byte string", &["hex"]);
    let text = reader.required(table, "hex", Reader::text)?;
    let bytes = decode_hex(&text).map(Bytes::from);
    bytes.or_else(|| reader.wrong_type(node, "pairs of hexadecimal digits"))
}

/// Serializes an `[[op]]` entry.
pub(crate) fn op_document(scripted: &ScriptedOp) -> Json {
    let mut fields = json!({ "key": bytes_to_json(scripted.op.key()) });
    if let Some(value) = scripted.op.value() {
        fields["value"] = bytes_to_json(value);
    }
    if let Some(expect) = scripted.op.expected_value().flatten() {
        fields["expect"] = bytes_to_json(expect);
    }

    let mut document = json!({
        "client": scripted.client,
        "at": format_duration(scripted.at),
        scripted.op.name(): fields,
    });

    if let Some(to) = scripted.to {
        document["to"] = format!("n{to}").into();
    }
    if let Some(when) = &scripted.when {
        document["when"] = when.document_once();
    }
    if scripted.optional {
        document["optional"] = true.into();
    }
    document
}

/// Returns the JSON schema of an `[[op]]` entry.
pub(crate) fn op_schema() -> Json {
    let client = any_of([json!({ "type": "integer", "minimum": 1 }), matching("^c[1-9][0-9]*$")]);
    let kinds = OpKind::ALL.map(|kind| {
        let keys = accepted_keys(kind);
        let needs: Vec<&str> = keys.iter().copied().filter(|key| *key != "expect").collect();
        let description = match kind {
            OpKind::Get => "Reads a key.",
            OpKind::Put => "Sets a key to `value`.",
            OpKind::Delete => "Removes a key.",
            OpKind::Cas => {
                "Sets a key to `value` if its current value equals `expect`. If `expect` is \
                 omitted, the key must be absent."
            }
            OpKind::Append => "Appends `value` to a key's current value.",
            OpKind::Call => {
                "Invokes an operation on the object stored at `key`. `value` gives the \
                 operation, such as \"queue.enqueue 7\"."
            }
        };
        let fields = keys.iter().map(|key| (*key, reference("bytes")));
        (kind.name(), described(table(&needs, fields), description))
    });

    let common = properties! {
        /// The client that sends the operation, such as 1 or "c1".
        "client": client,
        "at": reference("duration"),
        /// The condition that starts the operation, given as an event filter or a table. Events
        /// before the `at` time are ignored.
        "when": TriggerCondition::schema_once(),
        "to": reference("node"),
        /// Allows the run to pass even if this operation never starts or is unsupported. By
        /// default, such a run is inconclusive.
        "optional": flag(),
    };

    let mut schema = one_kind(&common, &["client"], &kinds);
    schema["allOf"] = json!([{ "anyOf": [{ "required": ["at"] }, { "required": ["when"] }] }]);
    schema
}
