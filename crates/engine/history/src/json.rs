//! Helpers for writing JSON objects with a fixed key order, and for reading their fields back.
//!
//! Traces and histories share these helpers. Code that serializes an event writes to a
//! [`FieldSink`], so the same code can produce JSON text with a [`JsonObjectWriter`] or feed the
//! trace hash. [`JsonFields`] reads the values back, with errors that name the field.

use std::fmt::{self, Write as _};

use bytes::Bytes;
use serde_json::{Map, Value};
use squall_system::NodeSet;

use crate::line::parse_prefixed_number;

/// A consumer of an object's fields, such as a JSON writer or a hasher.
///
/// Inside a list, pass an empty string as the key.
pub trait FieldSink: Sized {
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
    fn optional_bytes(&mut self, key: &str, value: Option<&Bytes>) {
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
pub struct JsonObjectWriter<'a> {
    out: &'a mut String,
    empty: bool,
}

impl<'a> JsonObjectWriter<'a> {
    /// Starts an object at the end of `out`.
    pub fn open(out: &'a mut String) -> Self {
        out.push('{');
        JsonObjectWriter { out, empty: true }
    }

    /// Writes the closing brace.
    pub fn close(self) {
        self.out.push('}');
    }

    /// Starts a field and returns the buffer, to which the caller must append the value. An empty
    /// `key` starts an array element.
    pub fn write_key(&mut self, key: &str) -> &mut String {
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
pub fn write_quoted(out: &mut String, text: &str) {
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
pub fn parse_hex(text: &str, digits: usize) -> Option<u64> {
    let plain = text.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte));
    if text.len() != digits || !plain {
        return None;
    }
    u64::from_str_radix(text, 16).ok()
}

/// Typed access to the fields of a parsed JSON object.
///
/// Methods that return a `Result` fail if the field is missing or has the wrong type. The error is
/// a message that names the field.
#[derive(Clone, Copy)]
pub struct JsonFields<'a>(pub &'a Map<String, Value>);

impl<'a> JsonFields<'a> {
    /// Returns the field `key`, if it is present.
    pub fn get(self, key: &str) -> Option<&'a Value> {
        self.0.get(key)
    }

    /// Returns the field `key`, which must be present.
    pub fn require(self, key: &str) -> Result<&'a Value, String> {
        self.get(key).ok_or_else(|| format!("field `{key}` is missing"))
    }

    /// Reads an unsigned integer.
    pub fn number(self, key: &str) -> Result<u64, String> {
        let value = self.require(key)?;
        value.as_u64().ok_or_else(|| invalid_field_message(key, "an unsigned integer", value))
    }

    /// Reads an unsigned integer, or returns 0 if the field is missing.
    pub fn number_or_zero(self, key: &str) -> Result<u64, String> {
        if self.get(key).is_some() { self.number(key) } else { Ok(0) }
    }

    /// Reads an unsigned integer that fits in 32 bits.
    pub fn number_u32(self, key: &str) -> Result<u32, String> {
        let value = self.number(key)?;
        u32::try_from(value).map_err(|_| format!("field `{key}` must be below 2^32"))
    }

    /// Reads a boolean.
    pub fn flag(self, key: &str) -> Result<bool, String> {
        let value = self.require(key)?;
        value.as_bool().ok_or_else(|| invalid_field_message(key, "true or false", value))
    }

    /// Reads a string.
    pub fn string(self, key: &str) -> Result<&'a str, String> {
        let value = self.require(key)?;
        value.as_str().ok_or_else(|| invalid_field_message(key, "a string", value))
    }

    /// Reads an array.
    pub fn list(self, key: &str) -> Result<&'a [Value], String> {
        let value = self.require(key)?;
        value
            .as_array()
            .map(Vec::as_slice)
            .ok_or_else(|| invalid_field_message(key, "an array", value))
    }

    /// Reads an array and converts each element with `parse`. `what` describes a valid element, for
    /// use in error messages.
    pub fn parse_list_field<T>(
        self,
        key: &str,
        what: &str,
        parse: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Vec<T>, String> {
        let item = |value| parse(value).ok_or_else(|| invalid_field_message(key, what, value));
        self.list(key)?.iter().map(item).collect()
    }

    /// Reads a string and converts it with `parse`. `what` describes a valid value, for use in
    /// error messages.
    pub fn parse_field<T>(
        self,
        key: &str,
        what: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<T, String> {
        let value = self.require(key)?;
        value.as_str().and_then(parse).ok_or_else(|| invalid_field_message(key, what, value))
    }

    /// Reads a node ID, such as `"n1"`.
    pub fn node(self, key: &str) -> Result<u64, String> {
        self.parse_field(key, "a node like \"n1\"", |text| parse_prefixed_number(text, 'n'))
    }

    /// Reads a fault ID, such as `"f1"`.
    pub fn fault(self, key: &str) -> Result<u32, String> {
        self.parse_field(key, "a fault like \"f1\"", |text| {
            parse_prefixed_number(text, 'f').and_then(|number| u32::try_from(number).ok())
        })
    }

    /// Reads an array of node IDs.
    pub fn nodes(self, key: &str) -> Result<NodeSet, String> {
        let value = self.require(key)?;
        parse_nodes(value).ok_or_else(|| {
            invalid_field_message(key, "an array of node IDs from \"n1\" to \"n63\"", value)
        })
    }

    /// Reads a string of 16 hex digits as a number.
    pub fn hex(self, key: &str) -> Result<u64, String> {
        self.parse_field(key, "16 hex digits", |text| parse_hex(text, 16))
    }

    /// Reads bytes or `null`, in the encoding of [`FieldSink::optional_bytes`].
    pub fn optional_bytes(self, key: &str) -> Result<Option<Bytes>, String> {
        if self.require(key)?.is_null() { Ok(None) } else { Ok(Some(self.bytes(key)?.into())) }
    }

    /// Reads bytes in the encoding of [`FieldSink::bytes`].
    pub fn bytes(self, key: &str) -> Result<Vec<u8>, String> {
        let value = self.require(key)?;
        parse_bytes(value)
            .ok_or_else(|| invalid_field_message(key, "a string or {\"hex\":\"...\"}", value))
    }
}

/// Parses a set of nodes in the encoding of [`FieldSink::nodes`].
pub fn parse_nodes(value: &Value) -> Option<NodeSet> {
    let node = |value: &Value| parse_prefixed_number(value.as_str()?, 'n');
    let ids = value.as_array()?.iter();
    ids.map(|id| node(id).filter(|id| (1..=NodeSet::MAX).contains(id))).collect()
}

/// Parses bytes in the encoding of [`FieldSink::bytes`].
pub fn parse_bytes(value: &Value) -> Option<Vec<u8>> {
    if let Some(text) = value.as_str() {
        return Some(text.as_bytes().to_vec());
    }
    let digits = value.as_object()?.get("hex")?.as_str()?.as_bytes();
    if !digits.len().is_multiple_of(2) {
        return None;
    }
    let half = |digit: u8| char::from(digit).to_digit(16);
    digits
        .chunks_exact(2)
        .map(|pair| u8::try_from(half(pair[0])? * 16 + half(pair[1])?).ok())
        .collect()
}

/// Formats the error message for an invalid field. `what` describes the expected value, and `value`
/// is the actual one, which is truncated if it is long.
pub fn invalid_field_message(key: &str, what: &str, value: &Value) -> String {
    let mut found = value.to_string();
    if found.len() > 60 {
        let cut = (0..=57).rev().find(|at| found.is_char_boundary(*at)).unwrap_or(0);
        found.truncate(cut);
        found.push_str("...");
    }
    format!("field `{key}` should be {what}, found {found}")
}
