//! Trace lines as flat JSON objects, and the scalar types that occur in them.
//!
//! A line is assembled from fields. serde encodes and decodes each field, and schemars describes it.
//! A struct that is stored under the key [`FLAT`] contributes its own fields to the line.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};
use squall_history::line::{parse_op_id, parse_prefixed_number};
use squall_history::{ClientName, OpId};
use squall_system::{Named, NodeId, NodeSet};

use crate::subject::{FaultId, MessageId, SourceName};

/// The key of a struct whose fields are stored directly in the line.
pub(crate) const FLAT: &str = "";

/// A line that is being written.
pub(crate) struct Line(Vec<u8>);

impl Line {
    /// Appends a line to `out`, without a newline. `fields` must add at least one field.
    pub(crate) fn write(out: &mut String, fields: impl FnOnce(&mut Line)) {
        let mut line = Line(Vec::with_capacity(256));
        fields(&mut line);

        // Every field starts with a comma.
        line.0[0] = b'{';
        line.0.push(b'}');
        out.push_str(str::from_utf8(&line.0).expect("JSON is UTF-8"));
    }

    pub(crate) fn field(&mut self, key: &str, value: &impl Serialize) {
        let start = self.0.len();
        if key != FLAT {
            [",\"", key, "\":"].iter().for_each(|part| self.0.extend_from_slice(part.as_bytes()));
        }
        serde_json::to_writer(&mut self.0, value).expect("trace fields are plain data");

        // Turn the struct's own object into a list of fields by replacing its braces.
        if key == FLAT {
            self.0[start] = b',';
            self.0.pop();
        }
    }
}

/// Decodes the field `key` of a line.
pub(crate) fn read<T: DeserializeOwned>(key: &str, line: &Value) -> Result<T, String> {
    if key == FLAT {
        return T::deserialize(line).map_err(|error| error.to_string());
    }
    let value = line.get(key).ok_or_else(|| format!("field `{key}` is missing"))?;
    T::deserialize(value).map_err(|error| format!("field `{key}`: {error}"))
}

/// The schema of one kind of line, while its fields are being added.
pub(crate) struct LineSchema<'a> {
    pub(crate) generator: &'a mut SchemaGenerator,
    /// The name of the kind of line.
    pub(crate) kind: &'static str,
    pub(crate) properties: serde_json::Map<String, Value>,
    pub(crate) required: Vec<Value>,
}

impl LineSchema<'_> {
    pub(crate) fn field<T: JsonSchema>(&mut self, key: &str, about: &str) {
        if key == FLAT {
            let schema = T::json_schema(self.generator).to_value();
            self.properties.extend(schema["properties"].as_object().cloned().unwrap_or_default());
            self.required.extend(schema["required"].as_array().cloned().unwrap_or_default());
        } else {
            let mut schema = self.generator.subschema_for::<T>().to_value();
            schema["description"] = description(about);
            self.properties.insert(key.to_owned(), schema);
            self.required.push(key.into());
        }
    }
}

/// Converts a doc comment to a description in a schema.
pub(crate) fn description(about: &str) -> Value {
    about.trim().replace("[`", "`").replace("`]", "`").into()
}

/// Declares types that are stored as strings. Each has a pattern for the schema, a description for
/// error messages, a format and a parser.
macro_rules! strings {
    ($($Name:ident($Type:ty): $pattern:literal, $expected:literal,
        |$value:pat_param| $format:literal $(with $shown:expr)?, |$text:ident| $parse:expr;)*) => {$(
        #[derive(Clone, Copy, Debug, Hash)]
        pub(crate) struct $Name(pub(crate) $Type);

        impl Serialize for $Name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let $value = self.0;
                serializer.collect_str(&format_args!($format $(, $shown)?))
            }
        }

        impl<'de> Deserialize<'de> for $Name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                parse_string(deserializer, || $expected.to_owned(), |$text| $parse).map($Name)
            }
        }

        impl JsonSchema for $Name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($Name).trim_end_matches("Text").to_lowercase().into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({"type": "string", "pattern": $pattern})
            }
        }
    )*};
}

strings! {
    NodeText(NodeId): "^n[0-9]+$", "a node like \"n1\"",
        |id| "n{id}", |text| parse_prefixed_number(text, 'n');
    SourceText(NodeId): "^(n[0-9]+|workload)$", "a node like \"n1\"",
        |id| "{}" with SourceName(id), |text| SourceName::parse(text);
    ClientText(u64): "^[cw][0-9]+$", "a client like \"c1\"",
        |id| "{}" with ClientName(id), |text| ClientName::parse(text);
    FaultText(FaultId): ".", "a fault like \"f1\"",
        |id| "{id}", |text| (!text.is_empty()).then(|| FaultId::new(text));
    OpText(OpId): "^[cw][0-9]+\\.[0-9]+$", "an operation ID like \"c2.5\"",
        |id| "{id}", |text| parse_op_id(text);
    MessageText(MessageId): "^n[0-9]+>n[0-9]+#[0-9]+$", "a message ID like \"n1>n3#88\"",
        |id| "{id}", |text| MessageId::parse(text);
    LinkText((NodeId, NodeId)): "^n[0-9]+>n[0-9]+$", "a link like \"n1>n3\"",
        |(from, to)| "n{from}>n{to}", |text| MessageId::parse_link(text);
    DigestText(u64): "^[0-9a-f]{16}$", "16 hex digits",
        |digest| "{digest:016x}", |text| u64::from_str_radix(text, 16).ok();
}

fn parse_string<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    expected: impl FnOnce() -> String,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, D::Error> {
    let text = String::deserialize(deserializer)?;
    let error = || D::Error::custom(format!("expected {}, found {text:.60?}", expected()));
    parse(&text).ok_or_else(error)
}

/// An enum that is stored as the name of its variant.
#[derive(Clone, Copy, Debug)]
pub struct Word<T>(pub T);

impl<T: Named> Word<T> {
    fn names() -> Vec<&'static str> {
        T::VALUES.iter().map(|value| value.value_name()).collect()
    }
}

impl<T: Named> Hash for Word<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0.name_hash());
    }
}

impl<T: Named> Serialize for Word<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.value_name())
    }
}

impl<'de, T: Named> Deserialize<'de> for Word<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let named = |text: &str| T::VALUES.iter().copied().find(|value| value.value_name() == text);
        parse_string(deserializer, || format!("one of {}", Self::names().join(", ")), named)
            .map(Word)
    }
}

impl<T: Named> JsonSchema for Word<T> {
    fn schema_name() -> Cow<'static, str> {
        std::any::type_name::<T>().rsplit(':').next().unwrap_or_default().into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "enum": Self::names()})
    }
}

/// A set of nodes.
#[derive(Clone, Copy, Debug, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(into = "Vec<NodeText>", try_from = "Vec<NodeText>")]
pub(crate) struct NodeList(pub(crate) NodeSet);

impl From<NodeList> for Vec<NodeText> {
    fn from(nodes: NodeList) -> Self {
        nodes.0.iter().map(NodeText).collect()
    }
}

impl TryFrom<Vec<NodeText>> for NodeList {
    type Error = &'static str;

    fn try_from(nodes: Vec<NodeText>) -> Result<Self, Self::Error> {
        let ids = nodes.iter().map(|node| (1..=NodeSet::MAX).contains(&node.0).then_some(node.0));
        ids.collect::<Option<_>>().map(NodeList).ok_or("expected nodes from \"n1\" to \"n63\"")
    }
}

/// Stores a plain [`NodeSet`] as a [`NodeList`].
pub(crate) mod node_list {
    use super::{Deserialize, Deserializer, NodeList, NodeSet, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(nodes: &NodeSet, to: S) -> Result<S::Ok, S::Error> {
        NodeList(*nodes).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<NodeSet, D::Error> {
        NodeList::deserialize(from).map(|list| list.0)
    }
}

/// A key or a value: a string, or `{"hex": "00ff"}` if the bytes are not valid UTF-8.
#[derive(Clone, Debug, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(into = "Value", try_from = "Value")]
#[schemars(extend("type" = ["string", "object"]))]
pub(crate) struct Data(pub(crate) Bytes);

/// Serializes bytes as a string if they are valid UTF-8, and in hexadecimal otherwise.
#[must_use]
pub fn bytes_to_json(bytes: &[u8]) -> Value {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.into();
    }

    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    json!({"hex": hex})
}

impl From<Data> for Value {
    fn from(Data(bytes): Data) -> Value {
        bytes_to_json(&bytes)
    }
}

impl TryFrom<Value> for Data {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let bytes = squall_history::json::parse_bytes(&value);
        bytes.map(|bytes| Data(bytes.into())).ok_or("expected a string or {\"hex\":\"...\"}")
    }
}

/// Decodes a field that is present as `Some`, so that `null` differs from a missing field. Use it
/// with `#[serde(default, deserialize_with = "present")]`.
///
/// # Errors
///
/// Returns an error if the field is not a valid `T`.
pub fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}
