use serde_json::{Map, Value};
use squall_system::NodeSet;

use crate::line::parse_tagged;

/// Parses a number that consists of exactly `digits` lowercase hex digits.
pub fn hash_digits(text: &str, digits: usize) -> Option<u64> {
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
pub struct Fields<'a>(pub &'a Map<String, Value>);

impl<'a> Fields<'a> {
    /// Returns the field `key`, if it is present.
    pub fn get(self, key: &str) -> Option<&'a Value> {
        self.0.get(key)
    }

    /// Returns the field `key`, which must be present.
    pub fn need(self, key: &str) -> Result<&'a Value, String> {
        self.get(key).ok_or_else(|| format!("field `{key}` is missing"))
    }

    /// Reads an unsigned integer.
    pub fn number(self, key: &str) -> Result<u64, String> {
        let value = self.need(key)?;
        value.as_u64().ok_or_else(|| wrong(key, "an unsigned integer", value))
    }

    /// Reads an unsigned integer, or returns 0 if the field is missing.
    pub fn number_or_zero(self, key: &str) -> Result<u64, String> {
        if self.get(key).is_some() { self.number(key) } else { Ok(0) }
    }

    /// Reads an unsigned integer that fits in 32 bits.
    pub fn small(self, key: &str) -> Result<u32, String> {
        let value = self.number(key)?;
        u32::try_from(value).map_err(|_| format!("field `{key}` must be below 2^32"))
    }

    /// Reads a boolean.
    pub fn flag(self, key: &str) -> Result<bool, String> {
        let value = self.need(key)?;
        value.as_bool().ok_or_else(|| wrong(key, "true or false", value))
    }

    /// Reads a string.
    pub fn text(self, key: &str) -> Result<&'a str, String> {
        let value = self.need(key)?;
        value.as_str().ok_or_else(|| wrong(key, "a string", value))
    }

    /// Reads an array.
    pub fn list(self, key: &str) -> Result<&'a [Value], String> {
        let value = self.need(key)?;
        value.as_array().map(Vec::as_slice).ok_or_else(|| wrong(key, "an array", value))
    }

    /// Reads an array and converts each element with `parse`. Errors describe the expected value as
    /// `what`.
    pub fn each<T>(
        self,
        key: &str,
        what: &str,
        parse: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Vec<T>, String> {
        let item = |value| parse(value).ok_or_else(|| wrong(key, what, value));
        self.list(key)?.iter().map(item).collect()
    }

    /// Reads a string and converts it with `parse`. Errors describe the expected value as `what`.
    pub fn parsed<T>(
        self,
        key: &str,
        what: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<T, String> {
        let value = self.need(key)?;
        value.as_str().and_then(parse).ok_or_else(|| wrong(key, what, value))
    }

    /// Reads a node id, such as `"n1"`.
    pub fn node(self, key: &str) -> Result<u64, String> {
        self.parsed(key, "a node like \"n1\"", |text| parse_tagged(text, 'n'))
    }

    /// Reads a fault id, such as `"f1"`.
    pub fn fault(self, key: &str) -> Result<u32, String> {
        self.parsed(key, "a fault like \"f1\"", |text| {
            parse_tagged(text, 'f').and_then(|number| u32::try_from(number).ok())
        })
    }

    /// Reads an array of node ids.
    pub fn nodes(self, key: &str) -> Result<NodeSet, String> {
        let value = self.need(key)?;
        nodes(value).ok_or_else(|| wrong(key, "an array of node ids from \"n1\" to \"n63\"", value))
    }

    /// Reads a string of 16 hex digits as a number.
    pub fn hex(self, key: &str) -> Result<u64, String> {
        self.parsed(key, "16 hex digits", |text| hash_digits(text, 16))
    }

    /// Reads bytes in the encoding of [`FieldSink::bytes`].
    pub fn bytes(self, key: &str) -> Result<Vec<u8>, String> {
        let value = self.need(key)?;
        bytes(value).ok_or_else(|| wrong(key, "a string or {\"hex\":\"...\"}", value))
    }
}

/// Parses a set of nodes in the encoding of [`FieldSink::nodes`].
pub fn nodes(value: &Value) -> Option<NodeSet> {
    let node = |value: &Value| parse_tagged(value.as_str()?, 'n');
    let ids = value.as_array()?.iter();
    ids.map(|id| node(id).filter(|id| (1..=NodeSet::MAX).contains(id))).collect()
}

/// Parses bytes in the encoding of [`FieldSink::bytes`].
pub fn bytes(value: &Value) -> Option<Vec<u8>> {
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

/// Formats the error for a field `key` that should be `what` but is `value`. Long values are
/// truncated.
pub fn wrong(key: &str, what: &str, value: &Value) -> String {
    let mut found = value.to_string();
    if found.len() > 60 {
        let cut = (0..=57).rev().find(|at| found.is_char_boundary(*at)).unwrap_or(0);
        found.truncate(cut);
        found.push_str("...");
    }
    format!("field `{key}` should be {what}, found {found}")
}
