//! Encodes the values of history files as the bytes that operations carry.
//!
//! The checker compares keys and values byte by byte, so an encoding must map two values to the
//! same bytes if and only if they are equal. Equality is that of Clojure's `=`: `1`, `1.0`, `"1"`
//! and `[1]` all differ, a list equals a vector with the same items, and the order within a set or
//! map is irrelevant. [`Datum::canonical`] produces such an encoding, which is itself valid EDN.

use serde_json::{Map, Value as Json};
use squall_system::{OpKind, Value};

use super::datum::Datum;
use super::{HistoryFileError, edn};
use crate::json::parse_bytes;

/// Selects whether an [`Encoder`] is encoding a key or a value. The two are encoded independently.
#[derive(Clone, Copy, Debug)]
pub(super) enum DatumKind {
    Key,
    Value,
}

/// Encodes the keys and the register values of one file.
///
/// If all values in a file are strings, they are used verbatim, which lets the checker append them
/// to each other. Otherwise, all of them are encoded as canonical EDN. The same goes for keys.
#[derive(Debug, Default)]
pub(super) struct Encoder {
    /// The first non-string key and the first non-string value found in the file, indexed by
    /// `DatumKind`.
    structured: [Option<String>; 2],
    must_restart: bool,
    /// Whether the file is JSON, in which case the initial value may be too.
    is_json: bool,
}

impl Encoder {
    /// Parses a file by calling `read` with an encoder. The first attempt assumes that all keys and
    /// values are strings. If that turns out to be false, `read` is called again.
    pub(super) fn run<T>(
        mut read: impl FnMut(&mut Encoder) -> Result<T, HistoryFileError>,
    ) -> Result<T, HistoryFileError> {
        let mut encoder = Encoder::default();
        loop {
            let result = read(&mut encoder);
            if !std::mem::take(&mut encoder.must_restart) {
                return result;
            }
        }
    }

    /// Encodes `datum`, or returns `None` if it is `nil`.
    pub(super) fn encode(
        &mut self,
        kind: DatumKind,
        datum: &Datum<'_>,
    ) -> Result<Option<Value>, String> {
        match (datum, &self.structured[kind as usize]) {
            (Datum::Nil, _) => Ok(None),
            (_, Some(_)) => Ok(Some(datum.canonical(' ')?.into_bytes().into_boxed_slice().into())),
            (Datum::Text(text), None) => Ok(Some(Value::copy_from_slice(text.as_bytes()))),
            (_, None) => {
                self.structured[kind as usize] = Some(datum.to_short_string());
                self.must_restart = true;
                Err("expected a string".to_owned())
            }
        }
    }

    /// Replaces the field `name`, if it is present and not null, with its encoding as a string.
    pub(super) fn encode_field(
        &mut self,
        kind: DatumKind,
        fields: &mut Map<String, Json>,
        name: &str,
    ) -> Result<(), String> {
        self.is_json = true;
        let Some(json) = fields.get_mut(name) else { return Ok(()) };

        // While the file seems to hold only strings, they and `{"hex":"..."}` are used verbatim.
        let is_hex = json.as_object().is_some_and(|object| object.len() == 1);
        let bytes = if is_hex { parse_bytes(json) } else { None };
        if self.structured[kind as usize].is_none() && (json.is_string() || bytes.is_some()) {
            return Ok(());
        }

        let datum = match bytes.map(String::from_utf8) {
            Some(Ok(text)) => Datum::Text(text.into()),
            Some(Err(error)) => {
                let escaped = error.as_bytes().escape_ascii().to_string();
                Datum::Tagged("bytes", Box::new(Datum::Text(escaped.into())))
            }
            None => Datum::from_json(json),
        };
        if let Some(value) = self.encode(kind, &datum)? {
            *json = String::from_utf8_lossy(&value).into();
        }
        Ok(())
    }

    /// Encodes the key, expected value and value fields of a JSON request, given the names of those
    /// fields.
    pub(super) fn encode_request(
        &mut self,
        kind: OpKind,
        fields: &mut Map<String, Json>,
        [key, expect, value]: [&str; 3],
    ) -> Result<(), String> {
        self.encode_field(DatumKind::Key, fields, key)?;
        if kind.takes_expected_value() {
            self.encode_field(DatumKind::Value, fields, expect)?;
        }
        if kind.takes_value() && kind != OpKind::Call {
            self.encode_field(DatumKind::Value, fields, value)?;
        }

        if kind == OpKind::Append { self.check_appendable() } else { Ok(()) }
    }

    /// Checks that values can be appended to each other, which is only defined for strings.
    pub(super) fn check_appendable(&self) -> Result<(), String> {
        match &self.structured[DatumKind::Value as usize] {
            Some(other) => Err(format!(
                "`append` is only defined for strings, but this history contains the value {other}"
            )),
            None => Ok(()),
        }
    }

    /// Encodes the initial value that the user specified. In a file of strings, `text` is a string
    /// whether or not it is quoted. In other files, it is EDN, or JSON if the file is.
    pub(super) fn initial(&mut self, text: &str) -> Result<Option<Value>, HistoryFileError> {
        let is_structured = self.structured[DatumKind::Value as usize].is_some();
        let json = if self.is_json && is_structured {
            serde_json::from_str::<Json>(text).ok()
        } else {
            None
        };
        let parsed = match &json {
            Some(json) => Ok(Datum::from_json(json)),
            None => edn::parse(text),
        };

        let datum = match parsed {
            Ok(datum) if is_structured || matches!(datum, Datum::Nil | Datum::Text(_)) => datum,
            Err(message) if is_structured => return Err(invalid_initial(&message)),
            _ => Datum::Text(text.into()),
        };
        self.encode(DatumKind::Value, &datum).map_err(|message| invalid_initial(&message))
    }
}

/// Returns the error for an unusable `--initial` value.
pub(super) fn invalid_initial(message: &str) -> HistoryFileError {
    HistoryFileError::whole_file(format!("invalid initial value: {message}"))
}
