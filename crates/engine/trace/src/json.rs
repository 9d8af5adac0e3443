//! The JSON encoding of the values in a trace.
//!
//! Code that serializes an event writes to a [`FieldSink`], so the same code can produce JSON text
//! with a [`JsonObjectWriter`] or feed the trace hash. [`JsonFields`] and [`TraceFields`] read the
//! values back.

use std::fmt::{self, Write as _};

use serde_json::Value;
use squall_history::json::{JsonFields, invalid_field_message};
use squall_history::line::parse_prefixed_number;
use squall_history::{OpId, Outcome};
use squall_system::{NodeSet, Op, Output, ReadPath};

/// A consumer of an object's fields, such as a JSON writer or a hasher.
///
/// Inside a list, pass an empty string as the key.
pub(crate) trait FieldSink: Sized {
    /// Writes a field in two representations: a JSON writer uses `text`, and a hasher uses the
    /// integers in `words`. Pass an empty `words` for a field that is derived from other fields and
    /// needs no hashing.
    fn value<const N: usize>(&mut self, key: &str, text: impl fmt::Display, words: [u64; N]);

    /// Writes a string.
    fn text(&mut self, key: &str, value: &str);

    /// Writes bytes as a string if they are valid UTF-8, and as `{"hex":"..."}` otherwise.
    fn bytes(&mut self, key: &str, value: &[u8]);

    /// Records that an optional field is omitted. This produces no JSON, but lets a hasher tell
    /// which field is missing.
    fn absent(&mut self);

    /// Returns `true` if the fields are hashed instead of written.
    #[inline]
    fn is_hash(&self) -> bool {
        false
    }

    /// Writes a nested object, whose fields are written by `fields`.
    fn object(&mut self, key: &str, fields: impl FnOnce(&mut Self));

    /// Writes an array, calling `item` for each element.
    fn list<T>(
        &mut self,
        key: &str,
        items: impl ExactSizeIterator<Item = T>,
        item: impl FnMut(&mut Self, T),
    );

    /// Writes an unsigned integer.
    #[inline]
    fn number(&mut self, key: &str, value: u64) {
        self.value(key, value, [value]);
    }

    /// Writes an unsigned integer, or omits the field if it is zero.
    #[inline]
    fn nonzero(&mut self, key: &str, value: u64) {
        if value == 0 { self.absent() } else { self.number(key, value) }
    }

    /// Writes a boolean.
    #[inline]
    fn flag(&mut self, key: &str, value: bool) {
        self.value(key, value, [value.into()]);
    }

    /// Writes `name` as a string without escaping it. A hasher uses the integers in `words` instead
    /// of the text, so they must identify the name.
    #[inline]
    fn name<const N: usize>(&mut self, key: &str, name: impl fmt::Display, words: [u64; N]) {
        self.value(key, format_args!("\"{name}\""), words);
    }

    /// Writes a node ID, such as `"n1"`.
    #[inline]
    fn node(&mut self, key: &str, node: u64) {
        self.name(key, format_args!("n{node}"), [node]);
    }

    /// Writes a fault ID, such as `"f1"`.
    #[inline]
    fn fault(&mut self, key: &str, fault: u32) {
        self.name(key, format_args!("f{fault}"), [fault.into()]);
    }

    /// Writes a set of nodes as an array, such as `["n1","n3"]`.
    #[inline]
    fn nodes(&mut self, key: &str, nodes: NodeSet) {
        self.value(key, NodeList(nodes), [nodes.bits()]);
    }

    /// Writes a number as a string of 16 hex digits.
    #[inline]
    fn hex(&mut self, key: &str, value: u64) {
        self.name(key, format_args!("{value:016x}"), [value]);
    }

    /// Writes bytes, or `null` if `value` is `None`.
    fn optional_bytes(&mut self, key: &str, value: Option<&squall_system::Value>) {
        match value {
            Some(value) => self.bytes(key, value),
            None => self.null(key),
        }
    }

    /// Writes `null`.
    fn null(&mut self, key: &str) {
        self.value(key, "null", [u64::MAX]);
    }
}

/// Displays a set of nodes as a JSON array.
struct NodeList(NodeSet);

impl fmt::Display for NodeList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (position, id) in self.0.iter().enumerate() {
            write!(f, "{}\"n{id}\"", if position == 0 { "" } else { "," })?;
        }
        f.write_str("]")
    }
}

/// Appends a JSON object to a string, one field at a time.
pub(crate) struct JsonObjectWriter<'a> {
    out: &'a mut String,
    empty: bool,
}

impl<'a> JsonObjectWriter<'a> {
    /// Starts an object at the end of `out`.
    pub(crate) fn open(out: &'a mut String) -> Self {
        out.push('{');
        JsonObjectWriter { out, empty: true }
    }

    /// Writes the closing brace.
    pub(crate) fn close(self) {
        self.out.push('}');
    }

    /// Starts a field and returns the buffer, to which the caller must append the value. An empty
    /// `key` starts an array element.
    pub(crate) fn write_key(&mut self, key: &str) -> &mut String {
        if !self.empty {
            self.out.push(',');
        }
        self.empty = false;
        if !key.is_empty() {
            write_quoted(self.out, key);
            self.out.push(':');
        }
        self.out
    }

    /// Writes a nested object or array, whose contents are written by `fields`.
    fn write_nested(
        &mut self,
        key: &str,
        [open, close]: [char; 2],
        fields: impl FnOnce(&mut Self),
    ) {
        self.write_key(key).push(open);
        self.empty = true;
        fields(self);
        self.out.push(close);
        self.empty = false;
    }
}

impl FieldSink for JsonObjectWriter<'_> {
    fn value<const N: usize>(&mut self, key: &str, text: impl fmt::Display, _words: [u64; N]) {
        write!(self.write_key(key), "{text}").expect("writing to a String cannot fail");
    }

    fn text(&mut self, key: &str, value: &str) {
        write_quoted(self.write_key(key), value);
    }

    fn bytes(&mut self, key: &str, value: &[u8]) {
        if let Ok(text) = std::str::from_utf8(value) {
            return self.text(key, text);
        }
        let out = self.write_key(key);
        out.push_str("{\"hex\":\"");
        for byte in value {
            write!(out, "{byte:02x}").expect("writing to a String cannot fail");
        }
        out.push_str("\"}");
    }

    fn absent(&mut self) {}

    fn object(&mut self, key: &str, fields: impl FnOnce(&mut Self)) {
        self.write_nested(key, ['{', '}'], fields);
    }

    fn list<T>(
        &mut self,
        key: &str,
        items: impl ExactSizeIterator<Item = T>,
        mut item: impl FnMut(&mut Self, T),
    ) {
        self.write_nested(key, ['[', ']'], |list| items.for_each(|each| item(list, each)));
    }
}

/// Appends `text` to `out` as a quoted and escaped JSON string.
fn write_quoted(out: &mut String, text: &str) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if c < ' ' || c == '\u{7f}' => {
                write!(out, "\\u{:04x}", u32::from(c)).expect("writing to a String cannot fail");
            }
            c => out.push(c),
        }
    }
    out.push('"');
}

/// Parses a number that consists of exactly `digits` lowercase hex digits.
pub(crate) fn parse_hex(text: &str, digits: usize) -> Option<u64> {
    let plain = text.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte));
    if text.len() != digits || !plain {
        return None;
    }
    u64::from_str_radix(text, 16).ok()
}

/// Reads the kinds of value that only traces contain.
pub(crate) trait TraceFields {
    /// Reads a node ID, such as `"n1"`.
    fn node(self, key: &str) -> Result<u64, String>;

    /// Reads a fault ID, such as `"f1"`.
    fn fault(self, key: &str) -> Result<u32, String>;

    /// Reads an array of node IDs.
    fn nodes(self, key: &str) -> Result<NodeSet, String>;

    /// Reads a string of 16 hex digits as a number.
    fn hex(self, key: &str) -> Result<u64, String>;
}

impl TraceFields for JsonFields<'_> {
    fn node(self, key: &str) -> Result<u64, String> {
        self.parse_field(key, "a node like \"n1\"", |text| parse_prefixed_number(text, 'n'))
    }

    fn fault(self, key: &str) -> Result<u32, String> {
        self.parse_field(key, "a fault like \"f1\"", |text| {
            parse_prefixed_number(text, 'f').and_then(|number| u32::try_from(number).ok())
        })
    }

    fn nodes(self, key: &str) -> Result<NodeSet, String> {
        let value = self.require(key)?;
        parse_nodes(value).ok_or_else(|| {
            invalid_field_message(key, "an array of node IDs from \"n1\" to \"n63\"", value)
        })
    }

    fn hex(self, key: &str) -> Result<u64, String> {
        self.parse_field(key, "16 hex digits", |text| parse_hex(text, 16))
    }
}

/// Parses a set of nodes in the encoding of [`FieldSink::nodes`].
pub(crate) fn parse_nodes(value: &Value) -> Option<NodeSet> {
    let node = |value: &Value| parse_prefixed_number(value.as_str()?, 'n');
    let ids = value.as_array()?.iter();
    ids.map(|id| node(id).filter(|id| (1..=NodeSet::MAX).contains(id))).collect()
}

/// Writes an operation ID as the `op` field.
pub(crate) fn write_op_id(line: &mut impl FieldSink, id: OpId) {
    line.name("op", id, [id.client, id.number]);
}

/// Writes a request as the fields `f` and `key`, plus `expect` and `in` where they apply.
pub(crate) fn write_op(line: &mut impl FieldSink, op: &Op) {
    line.text("f", op.name());
    line.bytes("key", op.key());
    if let Some(expect) = op.expected_value() {
        line.optional_bytes("expect", expect);
    }
    if let Some(value) = op.value() {
        line.bytes("in", value);
    }
}

/// Writes an outcome: `out`, `serve` and `index` for a success, or `err` otherwise. `out` is
/// omitted if the operation returns no value.
pub(crate) fn write_outcome(line: &mut impl FieldSink, outcome: &Outcome) {
    match outcome {
        Outcome::Ok { output, path, index } => {
            match output {
                Output::Value(value) => line.optional_bytes("out", value.as_ref()),
                Output::Done => line.absent(),
                Output::Swapped(swapped) => line.flag("out", *swapped),
            }
            line.name("serve", path.name(), [*path as u64]);
            line.nonzero("index", *index);
        }
        Outcome::Failed(why) | Outcome::Unknown(why) => line.text("err", why),
    }
}

/// Reads the outcome of an `op.ok`, `op.fail` or `op.info` event. `name` is the part after `op.`.
pub(crate) fn parse_outcome(name: &str, line: JsonFields<'_>) -> Result<Outcome, String> {
    if name != "ok" {
        let why = line.string("err")?.to_owned().into();
        return Ok(if name == "fail" { Outcome::Failed(why) } else { Outcome::Unknown(why) });
    }
    let output = match line.get("out") {
        None => Output::Done,
        Some(Value::Bool(swapped)) => Output::Swapped(*swapped),
        Some(_) => Output::Value(line.optional_bytes("out")?),
    };
    let path = line.parse_field("serve", "the name of a read path", ReadPath::named)?;
    Ok(Outcome::Ok { output, path, index: line.number_or_zero("index")? })
}
