//! Helpers for building JSON schemas.

use serde_json::{Value, json};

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

pub(crate) fn list(item: Value, description: &str) -> Value {
    json!({ "type": "array", "items": item, "description": description })
}

/// Returns a schema that accepts one item or a list of items.
pub(crate) fn one_or_more(item: Value) -> Value {
    json!({ "anyOf": [item.clone(), { "type": "array", "items": item }] })
}

/// Returns a schema that accepts one item or a `[min, max]` pair.
pub(crate) fn one_or_range(item: Value) -> Value {
    json!({ "anyOf": [
        item.clone(),
        { "type": "array", "items": item, "minItems": 2, "maxItems": 2 },
    ]})
}

/// Adds a description to a schema.
pub(crate) fn described(mut value: Value, description: &str) -> Value {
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

pub(crate) fn int(min: u64, max: u64, description: &str) -> Value {
    json!({ "type": "integer", "minimum": min, "maximum": max, "description": description })
}

/// Returns the schema of a seed, which may be written as a string.
pub(crate) fn seed() -> Value {
    json!({ "anyOf": [
        { "type": "integer", "minimum": 0 },
        { "type": "string", "pattern": "^[0-9]+$" },
    ]})
}

/// Returns a key paired with its schema, after adding `description` to the schema.
pub(crate) fn property(
    key: &'static str,
    schema: Value,
    description: &str,
) -> (&'static str, Value) {
    (key, described(schema, description))
}
