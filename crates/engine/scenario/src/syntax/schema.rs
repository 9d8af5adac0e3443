//! Helpers for building JSON schemas.

use serde_json::{Value, json};

/// Lists the keys of a table with their schemas. A key's doc comment becomes its description, as
/// with `#[derive(JsonSchema)]`.
macro_rules! properties {
    ($($(#[doc = $line:literal])* $key:literal: $schema:expr,)*) => {
        vec![$(($key, crate::syntax::schema::described($schema, concat!($($line),*).trim()))),*]
    };
}
pub(crate) use properties;

/// Returns the schema of a table with the `common` keys and exactly one of the keys in `kinds`.
pub(crate) fn one_kind(
    common: &[(&'static str, Value)],
    needs: &[&str],
    kinds: &[(&'static str, Value)],
) -> Value {
    let mut entry = table(needs, common.iter().chain(kinds).cloned());
    entry["oneOf"] = kinds.iter().map(|(kind, _)| json!({ "required": [kind] })).collect();
    entry
}

pub(crate) fn table(
    required: &[&str],
    fields: impl IntoIterator<Item = (&'static str, Value)>,
) -> Value {
    json!({
        "type": "object",
        "additionalProperties": false,
        "required": required,
        "properties": object(fields.into_iter().collect()),
    })
}

/// Builds a JSON object from key-value pairs.
pub(crate) fn object(fields: Vec<(&'static str, Value)>) -> Value {
    Value::Object(fields.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
}

pub(crate) fn list(item: Value) -> Value {
    json!({ "type": "array", "items": item })
}

/// Returns a schema that accepts one item or a list of items.
pub(crate) fn one_or_more(item: Value) -> Value {
    any_of([item.clone(), list(item)])
}

/// Returns a schema that accepts one item or a `[min, max]` pair.
pub(crate) fn one_or_range(item: Value) -> Value {
    any_of([item.clone(), pair(item)])
}

/// Adds a description to a schema, unless the description is empty.
pub(crate) fn described(mut value: Value, description: &str) -> Value {
    if description.is_empty() {
        return value;
    }
    // Draft-07 ignores the siblings of `$ref`.
    if value.get("$ref").is_some() {
        value = json!({ "allOf": [value] });
    }
    value["description"] = description.into();
    value
}

pub(crate) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/definitions/{name}") })
}

/// Returns a schema that accepts one of the given strings.
pub(crate) fn one_of(words: &[&str]) -> Value {
    json!({ "enum": words })
}

pub(crate) fn text() -> Value {
    json!({ "type": "string" })
}

pub(crate) fn flag() -> Value {
    json!({ "type": "boolean" })
}

pub(crate) fn int(min: u64, max: u64) -> Value {
    json!({ "type": "integer", "minimum": min, "maximum": max })
}

/// Returns the schema of a string that matches a regular expression.
pub(crate) fn matching(pattern: &str) -> Value {
    json!({ "type": "string", "pattern": pattern })
}

/// Returns the schema of a failure signature.
pub(crate) fn signature() -> Value {
    matching("^[A-Za-z0-9|-]+/[A-Za-z0-9*-]+(#.*)?$")
}

/// Returns a schema that accepts whatever one of `schemas` accepts.
pub(crate) fn any_of<const N: usize>(schemas: [Value; N]) -> Value {
    json!({ "anyOf": &schemas[..] })
}

/// Returns the schema of a list of exactly two items.
pub(crate) fn pair(item: Value) -> Value {
    json!({ "type": "array", "items": item, "minItems": 2, "maxItems": 2 })
}

/// Returns the schema of a seed, which may be written as a string.
pub(crate) fn seed() -> Value {
    any_of([json!({ "type": "integer", "minimum": 0 }), matching("^[0-9]+$")])
}
