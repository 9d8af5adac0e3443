//! Checks that every line that the writer can produce conforms to the schema.

use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::Value;

use super::trace_schema;
use crate::checkpoint::Checkpoint;
use crate::event::Kind;
use crate::line::arbitrary::{Any as _, event};
use crate::line::{KindName, KindTable as _, write_line};

/// Validates `value` against the subset of JSON Schema that the trace schema uses, ignoring
/// `pattern`.
fn valid(root: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    if let Some(name) = schema["$ref"].as_str() {
        let target =
            root.pointer(name.trim_start_matches('#')).expect("a reference leads somewhere");
        return valid(root, target, value);
    }
    if let Some(any) = schema["anyOf"].as_array() {
        let fits = any.iter().any(|each| valid(root, each, value).is_ok());
        return if fits { Ok(()) } else { Err(format!("{value} is none of {any:?}")) };
    }
    if let Some(constant) = schema.get("const")
        && constant != value
    {
        return Err(format!("{value} is not {constant}"));
    }
    if let Some(choices) = schema["enum"].as_array()
        && !choices.contains(value)
    {
        return Err(format!("{value} is none of {choices:?}"));
    }
    let fits = match schema["type"].as_str() {
        Some("object") => value.is_object(),
        Some("array") => value.is_array(),
        Some("string") => value.is_string(),
        Some("integer") => value.is_u64(),
        Some("boolean") => value.is_boolean(),
        Some("null") => value.is_null(),
        None => true,
        Some(other) => panic!("the check knows no {other}"),
    };
    if !fits {
        return Err(format!("{value} is no {}", schema["type"]));
    }
    for name in schema["required"].as_array().into_iter().flatten() {
        let name = name.as_str().expect("names are strings");
        value.get(name).ok_or_else(|| format!("{value} lacks {name}"))?;
    }
    if let (Some(properties), Some(fields)) = (schema["properties"].as_object(), value.as_object())
    {
        for (name, field) in fields {
            let schema = properties.get(name).ok_or_else(|| format!("{name} is not described"))?;
            valid(root, schema, field)?;
        }
    }
    if let (Some(items), Some(list)) = (schema.get("items"), value.as_array()) {
        list.iter().try_for_each(|item| valid(root, items, item))?;
    }
    Ok(())
}

fn check(text: &str) {
    let schema = trace_schema();
    let line: Value = serde_json::from_str(text).expect("a line is JSON");
    let lines = schema["oneOf"].as_array().expect("there are kinds of line");
    let fitting = lines.iter().filter(|each| valid(&schema, each, &line).is_ok()).count();
    assert_eq!(fitting, 1, "{text}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn every_line_fits_one_kind(event in event()) {
        let mut text = String::new();
        write_line(&event, &mut text);
        check(&text);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn every_checkpoint_fits_one_kind(checkpoint in Checkpoint::any()) {
        let mut text = String::new();
        checkpoint.write_line(&mut text);
        check(&text);
    }
}

#[test]
fn every_kind_of_line_has_a_name_and_a_hash_of_its_own() {
    let mut kinds = Kind::kinds();
    kinds.extend(Checkpoint::kinds());
    let names: BTreeSet<&str> = kinds.iter().map(|kind| kind.name).collect();
    assert_eq!(names.len(), kinds.len(), "two kinds have the same name");
    // Compare only the upper bits, because the run hash XORs the cause into the lower ones.
    let hashes: BTreeSet<u64> = names.iter().map(|name| KindName::new(name).hash >> 32).collect();
    assert_eq!(hashes.len(), names.len(), "two names have the same hash");
}

#[test]
fn every_field_is_described() {
    fn look(schema: &Value, place: &str) {
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let about = field["description"].as_str().unwrap_or_default();
            assert!(!about.is_empty(), "{place}.{name} has no description");
        }
        let parts = schema.as_object().map(|parts| parts.iter()).into_iter().flatten();
        parts.for_each(|(name, part)| look(part, &format!("{place}.{name}")));
        schema.as_array().into_iter().flatten().for_each(|part| look(part, place));
    }
    look(&trace_schema(), "");
}
