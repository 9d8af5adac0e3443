//! JSON representations of the values that both requests and responses contain.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
#[cfg(test)]
use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use squall_trace::raft_json::{MAX_QUOTED_BYTES, message_of, quote};

/// Parses one line of a process's output.
pub(crate) fn parse<T: DeserializeOwned>(line: &[u8]) -> Result<T, String> {
    serde_json::from_slice(line).map_err(|error| describe_error(line, &error))
}

/// Explains why `line` could not be parsed, and quotes the relevant part of it.
fn describe_error(line: &[u8], error: &serde_json::Error) -> String {
    if !error.is_data() {
        let text = quote(&line[..line.len().min(2 * MAX_QUOTED_BYTES)]);
        return format!(
            "the process wrote a line that is not JSON: `{text}`; logs belong on stderr"
        );
    }

    // Quote the text up to the error, which is more useful than its column in a long line.
    let end = error.column().min(line.len());
    let text = quote(&line[end.saturating_sub(MAX_QUOTED_BYTES / 2)..end]);
    let message = message_of(error);
    format!("the process wrote an invalid response: {message}; the error is at the end of `{text}`")
}

/// Bytes in standard base64, with padding.
#[cfg_attr(test, derive(JsonSchema))]
pub(crate) struct Base64(#[cfg_attr(test, schemars(with = "String"))] pub(crate) Vec<u8>);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let data = STANDARD.decode(String::deserialize(from)?);
        data.map(Base64).map_err(|error| D::Error::custom(format!("invalid base64: {error}")))
    }
}

/// A key or value. Valid UTF-8 is encoded as a string, and anything else as an object with a
/// `base64` field.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(untagged, expecting = "expected a string, or an object with `base64`")]
pub(crate) enum JsonBytes {
    Text(String),
    Binary { base64: Base64 },
}

impl JsonBytes {
    pub(crate) fn new(bytes: &squall_system::Value) -> Self {
        String::from_utf8(bytes.to_vec()).map_or_else(
            |error| JsonBytes::Binary { base64: Base64(error.into_bytes()) },
            JsonBytes::Text,
        )
    }

    pub(crate) fn into_value(self) -> squall_system::Value {
        match self {
            JsonBytes::Text(text) => text.into(),
            JsonBytes::Binary { base64 } => base64.0.into(),
        }
    }
}
