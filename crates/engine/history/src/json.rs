//! Reads the fields of JSON objects, with errors that name the field.

use bytes::Bytes;
use serde_json::{Map, Value};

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

    /// Reads `null`, or bytes in the encoding of [`parse_bytes`].
    pub fn optional_bytes(self, key: &str) -> Result<Option<Bytes>, String> {
        if self.require(key)?.is_null() { Ok(None) } else { Ok(Some(self.bytes(key)?.into())) }
    }

    /// Reads bytes in the encoding of [`parse_bytes`].
    pub fn bytes(self, key: &str) -> Result<Vec<u8>, String> {
        let value = self.require(key)?;
        parse_bytes(value)
            .ok_or_else(|| invalid_field_message(key, "a string or {\"hex\":\"...\"}", value))
    }
}

/// Parses bytes, which are written as a string if they are valid UTF-8, and as `{"hex":"..."}`
/// otherwise.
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
    const MAX_BYTES: usize = 60;
    const ELLIPSIS: &str = "...";

    let mut found = value.to_string();
    if found.len() > MAX_BYTES {
        let room = MAX_BYTES - ELLIPSIS.len();
        let cut = (0..=room).rev().find(|at| found.is_char_boundary(*at)).unwrap_or(0);
        found.truncate(cut);
        found.push_str(ELLIPSIS);
    }

    format!("field `{key}` should be {what}, found {found}")
}
