//! Reads the fields of JSON objects, with errors that name the field.

use bytes::Bytes;
use serde_json::{Map, Value};

/// A field of a JSON object that is missing or has an unexpected value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FieldError {
    /// A required field is missing.
    #[error("field `{key}` is missing")]
    Missing {
        /// The name of the field.
        key: String,
    },
    /// A field has the wrong type or an invalid value.
    #[error("field `{key}` should be {expected}, found {found}")]
    Invalid {
        /// The name of the field.
        key: String,
        /// A description of a valid value.
        expected: &'static str,
        /// The actual value as JSON, truncated if it is long.
        found: String,
    },
}

impl FieldError {
    fn invalid(key: &str, expected: &'static str, value: &Value) -> FieldError {
        FieldError::Invalid { key: key.to_owned(), expected, found: to_short_string(value) }
    }
}

/// Lets a parser whose errors are messages apply `?` to a field.
impl From<FieldError> for String {
    fn from(error: FieldError) -> String {
        error.to_string()
    }
}

/// Typed access to the fields of a parsed JSON object.
///
/// Methods that return a `Result` fail with a [`FieldError`] if the field is missing or has the
/// wrong type.
#[derive(Clone, Copy)]
pub struct JsonFields<'a>(pub &'a Map<String, Value>);

impl<'a> JsonFields<'a> {
    /// Returns the field `key`, if it is present.
    pub fn get(self, key: &str) -> Option<&'a Value> {
        self.0.get(key)
    }

    /// Returns the field `key`, which must be present.
    pub fn require(self, key: &str) -> Result<&'a Value, FieldError> {
        self.get(key).ok_or_else(|| FieldError::Missing { key: key.to_owned() })
    }

    /// Reads an unsigned integer.
    pub fn number(self, key: &str) -> Result<u64, FieldError> {
        let value = self.require(key)?;
        value.as_u64().ok_or_else(|| FieldError::invalid(key, "an unsigned integer", value))
    }

    /// Reads an unsigned integer, or returns 0 if the field is missing.
    pub fn number_or_zero(self, key: &str) -> Result<u64, FieldError> {
        if self.get(key).is_some() { self.number(key) } else { Ok(0) }
    }

    /// Reads a boolean.
    pub fn flag(self, key: &str) -> Result<bool, FieldError> {
        let value = self.require(key)?;
        value.as_bool().ok_or_else(|| FieldError::invalid(key, "true or false", value))
    }

    /// Reads a string.
    pub fn string(self, key: &str) -> Result<&'a str, FieldError> {
        let value = self.require(key)?;
        value.as_str().ok_or_else(|| FieldError::invalid(key, "a string", value))
    }

    /// Reads a string and converts it with `parse`. `what` describes a valid value, for use in
    /// error messages.
    pub fn parse_field<T>(
        self,
        key: &str,
        what: &'static str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<T, FieldError> {
        let value = self.require(key)?;
        value.as_str().and_then(parse).ok_or_else(|| FieldError::invalid(key, what, value))
    }

    /// Reads `null`, or bytes in the encoding of [`parse_bytes`].
    pub fn optional_bytes(self, key: &str) -> Result<Option<Bytes>, FieldError> {
        if self.require(key)?.is_null() { Ok(None) } else { Ok(Some(self.bytes(key)?.into())) }
    }

    /// Reads bytes in the encoding of [`parse_bytes`].
    pub fn bytes(self, key: &str) -> Result<Vec<u8>, FieldError> {
        let value = self.require(key)?;
        parse_bytes(value)
            .ok_or_else(|| FieldError::invalid(key, "a string or {\"hex\":\"...\"}", value))
    }
}

/// Parses bytes, which are written as a string if they are valid UTF-8, and as `{"hex":"..."}`
/// otherwise.
pub fn parse_bytes(value: &Value) -> Option<Vec<u8>> {
    if let Some(text) = value.as_str() {
        return Some(text.as_bytes().to_vec());
    }
    decode_hex(value.as_object()?.get("hex")?.as_str()?)
}

/// Decodes pairs of hexadecimal digits. Returns `None` if `text` contains anything else.
pub fn decode_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let half = |digit: u8| char::from(digit).to_digit(16);
    pairs.iter().map(|&[high, low]| u8::try_from(half(high)? * 16 + half(low)?).ok()).collect()
}

/// Formats a value for an error message, and truncates it if it is long.
fn to_short_string(value: &Value) -> String {
    const MAX_BYTES: usize = 60;
    const ELLIPSIS: &str = "...";

    let mut found = value.to_string();
    if found.len() > MAX_BYTES {
        found.truncate(found.floor_char_boundary(MAX_BYTES - ELLIPSIS.len()));
        found.push_str(ELLIPSIS);
    }

    found
}
