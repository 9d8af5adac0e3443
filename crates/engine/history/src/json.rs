//! JSON objects with keys in the order of writing, and their fields when read back.

mod fields;

use std::fmt::{self, Write as _};

use bytes::Bytes;
use squall_system::NodeSet;

pub use fields::{Fields, bytes, hash_digits, nodes, wrong};

/// Takes fields: an object of JSON writes them, the hash of a run takes their numbers alone. Items
/// of a list have no keys.
pub trait Sink: Sized {
    /// A value: `text` is how it is written, and `words` are the numbers that distinguish it from
    /// others. Without numbers, the value repeats another field for the reader.
    fn value<const N: usize>(&mut self, key: &str, text: impl fmt::Display, words: [u64; N]);

    /// A string.
    fn text(&mut self, key: &str, value: &str);

    /// Bytes: a string if they are UTF-8, else `{"hex":"..."}`.
    fn bytes(&mut self, key: &str, value: &[u8]);

    /// Notes that a field is left out.
    fn absent(&mut self);

    /// A nested object.
    fn object(&mut self, key: &str, fields: impl FnOnce(&mut Self));

    /// A list, of which `item` writes one.
    fn list<T>(
        &mut self,
        key: &str,
        items: impl ExactSizeIterator<Item = T>,
        item: impl FnMut(&mut Self, T),
    );

    /// An unsigned integer.
    #[inline]
    fn number(&mut self, key: &str, value: u64) {
        self.value(key, value, [value]);
    }

    /// An unsigned integer, left out if it is zero.
    #[inline]
    fn nonzero(&mut self, key: &str, value: u64) {
        if value == 0 { self.absent() } else { self.number(key, value) }
    }

    /// `true` or `false`.
    #[inline]
    fn flag(&mut self, key: &str, value: bool) {
        self.value(key, value, [value.into()]);
    }

    /// A name that needs no escapes, and the numbers in it.
    #[inline]
    fn name<const N: usize>(&mut self, key: &str, name: impl fmt::Display, words: [u64; N]) {
        self.value(key, format_args!("\"{name}\""), words);
    }

    /// A node: `n1`.
    #[inline]
    fn node(&mut self, key: &str, node: u64) {
        self.name(key, format_args!("n{node}"), [node]);
    }

    /// A fault: `f1`.
    #[inline]
    fn fault(&mut self, key: &str, fault: u32) {
        self.name(key, format_args!("f{fault}"), [fault.into()]);
    }

    /// A set of nodes, as a list.
    #[inline]
    fn nodes(&mut self, key: &str, nodes: NodeSet) {
        self.value(key, Names(nodes), [nodes.bits()]);
    }

    /// A hash, as 16 hex digits.
    #[inline]
    fn hex(&mut self, key: &str, value: u64) {
        self.name(key, format_args!("{value:016x}"), [value]);
    }

    /// Bytes, or `null`.
    fn optional_bytes(&mut self, key: &str, value: Option<&Bytes>) {
        match value {
            Some(value) => self.bytes(key, value),
            None => self.null(key),
        }
    }

    /// `null`.
    fn null(&mut self, key: &str) {
        self.value(key, "null", [u64::MAX]);
    }
}

/// `["n1","n3"]`.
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

/// An object that is being written at the end of a text.
pub struct Object<'a> {
    out: &'a mut String,
    empty: bool,
}

impl<'a> Object<'a> {
    /// Opens an object.
    pub fn open(out: &'a mut String) -> Self {
        out.push('{');
        Object { out, empty: true }
    }

    /// Closes the object.
    pub fn close(self) {
        self.out.push('}');
    }

    /// Begins a field and returns the text, to which the caller adds the value. In a list the key is
    /// empty.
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
        write!(self.key(key), "{text}").expect("a String takes everything");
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
            write!(out, "{byte:02x}").expect("a String takes everything");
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

/// A string with its quotes.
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
                write!(out, "\\u{:04x}", u32::from(c)).expect("a String takes everything");
            }
            c => out.push(c),
        }
    }
    out.push('"');
}
