//! Helpers for writing JSON objects with a fixed key order, and for reading their fields back.
//!
//! Traces and histories share these helpers. Code that serializes an event writes to a
//! [`FieldSink`], so the same code can produce JSON text with an [`ObjectWriter`] or feed the trace
//! hash. [`JsonFields`] reads the values back, with errors that name the field.

mod fields;

use std::fmt::{self, Write as _};

use bytes::Bytes;
use squall_system::NodeSet;

pub use fields::{Fields, bytes, hash_digits, nodes, wrong};

/// A consumer of an object's fields, such as a JSON writer or a hasher.
///
/// Inside a list, pass an empty string as the key.
pub trait Sink: Sized {
    /// Writes a value in two representations: `text` is its JSON, and `words` identifies it for
    /// hashing. A field that is derived from other fields passes no words.
    fn value<const N: usize>(&mut self, key: &str, text: impl fmt::Display, words: [u64; N]);

    /// Writes a string.
    fn text(&mut self, key: &str, value: &str);

    /// Writes bytes as a string if they are valid UTF-8, and as `{"hex":"..."}` otherwise.
    fn bytes(&mut self, key: &str, value: &[u8]);

    /// Records that an optional field is omitted. This produces no JSON, but lets a hasher tell
    /// which field is missing.
    fn absent(&mut self);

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

    /// Writes `name` as a string without escaping it. `words` identifies the name for hashing.
    #[inline]
    fn name<const N: usize>(&mut self, key: &str, name: impl fmt::Display, words: [u64; N]) {
        self.value(key, format_args!("\"{name}\""), words);
    }

    /// Writes a node id, such as `"n1"`.
    #[inline]
    fn node(&mut self, key: &str, node: u64) {
        self.name(key, format_args!("n{node}"), [node]);
    }

    /// Writes a fault id, such as `"f1"`.
    #[inline]
    fn fault(&mut self, key: &str, fault: u32) {
        self.name(key, format_args!("f{fault}"), [fault.into()]);
    }

    /// Writes a set of nodes as an array, such as `["n1","n3"]`.
    #[inline]
    fn nodes(&mut self, key: &str, nodes: NodeSet) {
        self.value(key, Names(nodes), [nodes.bits()]);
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
struct Names(NodeSet);

impl fmt::Display for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (position, id) in self.0.iter().enumerate() {
            write!(f, "{}\"n{id}\"", if position == 0 { "" } else { "," })?;
        }
        f.write_str("]")
    }
}

/// Appends a JSON object to a string, one field at a time.
pub struct Object<'a> {
    out: &'a mut String,
    empty: bool,
}

impl<'a> Object<'a> {
    /// Starts an object at the end of `out`.
    pub fn open(out: &'a mut String) -> Self {
        out.push('{');
        Object { out, empty: true }
    }

    /// Writes the closing brace.
    pub fn close(self) {
        self.out.push('}');
    }

    /// Starts a field and returns the buffer, to which the caller must append the value. An empty
    /// `key` starts an array element.
    pub fn key(&mut self, key: &str) -> &mut String {
        if !self.empty {
            self.out.push(',');
        }
        self.empty = false;
        if !key.is_empty() {
            quote(self.out, key);
            self.out.push(':');
        }
        self.out
    }

    fn within(&mut self, key: &str, [open, close]: [char; 2], fields: impl FnOnce(&mut Self)) {
        self.key(key).push(open);
        self.empty = true;
        fields(self);
        self.out.push(close);
        self.empty = false;
    }
}

impl Sink for Object<'_> {
    fn value<const N: usize>(&mut self, key: &str, text: impl fmt::Display, _words: [u64; N]) {
        write!(self.key(key), "{text}").expect("writing to a String cannot fail");
    }

    fn text(&mut self, key: &str, value: &str) {
        quote(self.key(key), value);
    }

    fn bytes(&mut self, key: &str, value: &[u8]) {
        if let Ok(text) = std::str::from_utf8(value) {
            return self.text(key, text);
        }
        let out = self.key(key);
        out.push_str("{\"hex\":\"");
        for byte in value {
            write!(out, "{byte:02x}").expect("writing to a String cannot fail");
        }
        out.push_str("\"}");
    }

    fn absent(&mut self) {}

    fn object(&mut self, key: &str, fields: impl FnOnce(&mut Self)) {
        self.within(key, ['{', '}'], fields);
    }

    fn list<T>(
        &mut self,
        key: &str,
        items: impl ExactSizeIterator<Item = T>,
        mut item: impl FnMut(&mut Self, T),
    ) {
        self.within(key, ['[', ']'], |list| items.for_each(|each| item(list, each)));
    }
}

/// Appends `text` to `out` as a quoted and escaped JSON string.
pub fn quote(out: &mut String, text: &str) {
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
