//! The JSON Schema of trace files, for tools written in other languages.

use schemars::SchemaGenerator;
use serde_json::{Map, Value, json};

use crate::checkpoint::Checkpoint;
use crate::codec::KindTable;
use crate::event::EventKind;
use crate::header::{HeaderWire, TRACE_VERSION};
use crate::json::{LineSchema, description};

/// Returns the JSON Schema (draft 2020-12) that every line of a trace satisfies.
#[must_use]
pub fn trace_schema() -> Value {
    let generator = &mut SchemaGenerator::default();
    let mut all = vec![generator.subschema_for::<HeaderWire>().to_value()];
    all.extend(lines::<Checkpoint>(generator, |_| {}));
    all.extend(lines::<EventKind>(generator, |line| {
        line.field::<u64>("cause", "The `seq` number of the event that caused this event.");
        line.required.pop(); // Only `cause` is optional.
        line.field::<u64>("seq", "The zero-based position of the event in the run.");
        line.field::<u64>("t", "The virtual time since the start of the run, in nanoseconds.");
    }));
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": format!("A line of a Squall trace, format version {TRACE_VERSION}"),
        "oneOf": all,
        "$defs": generator.take_definitions(true),
    })
}

/// Returns the schema of each kind of line in `T`. `common` adds the fields that they share.
fn lines<T: KindTable>(
    generator: &mut SchemaGenerator,
    common: fn(&mut LineSchema<'_>),
) -> Vec<Value> {
    let line = |(kind, about)| {
        let name = json!({"const": kind, "description": "The kind of event or checkpoint."});
        let properties = Map::from_iter([("k".into(), name)]);
        let required = vec!["k".into()];
        let mut line = LineSchema { generator, kind, properties, required };
        common(&mut line);
        T::add_schema(&mut line);

        let LineSchema { properties, required, .. } = line;
        let about = description(about);
        json!({"type": "object", "properties": properties, "required": required, "description": about})
    };
    T::kinds().into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use serde_json::Value;

    use super::trace_schema;
    use crate::any_value::AnyValue as _;
    use crate::checkpoint::Checkpoint;
    use crate::codec::{KindName, KindTable as _};
    use crate::event::EventKind;
    use crate::line::arbitrary::event;
    use crate::line::write_line;

    /// Validates `value` against the subset of JSON Schema that the trace schema uses, ignoring
    /// `pattern`.
    fn valid(root: &Value, schema: &Value, value: &Value) -> Result<(), String> {
        if let Some(name) = schema["$ref"].as_str() {
            let target = root.pointer(name.trim_start_matches('#')).expect("every `$ref` resolves");
            return valid(root, target, value);
        }
        if let Some(any) = schema["anyOf"].as_array() {
            let fits = any.iter().any(|each| valid(root, each, value).is_ok());
            return if fits { Ok(()) } else { Err(format!("{value} matches none of {any:?}")) };
        }
        if let Some(constant) = schema.get("const")
            && constant != value
        {
            return Err(format!("{value} is not {constant}"));
        }
        if let Some(choices) = schema["enum"].as_array()
            && !choices.contains(value)
        {
            return Err(format!("{value} is not one of {choices:?}"));
        }
        let fits = match schema["type"].as_str() {
            Some("object") => value.is_object(),
            Some("array") => value.is_array(),
            Some("string") => value.is_string(),
            Some("integer") => value.is_u64(),
            Some("boolean") => value.is_boolean(),
            Some("null") => value.is_null(),
            None => true,
            Some(other) => panic!("unsupported schema type {other}"),
        };
        if !fits {
            return Err(format!("{value} is not of type {}", schema["type"]));
        }
        for name in schema["required"].as_array().into_iter().flatten() {
            let name = name.as_str().expect("names are strings");
            value
                .get(name)
                .ok_or_else(|| format!("{value} is missing the required field {name}"))?;
        }
        if let (Some(properties), Some(fields)) =
            (schema["properties"].as_object(), value.as_object())
        {
            for (name, field) in fields {
                let schema = properties
                    .get(name)
                    .ok_or_else(|| format!("field {name} is not in the schema"))?;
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
        let line: Value = serde_json::from_str(text).expect("the line is valid JSON");
        let lines = schema["oneOf"].as_array().expect("the schema has a `oneOf` list");
        let fitting = lines.iter().filter(|each| valid(&schema, each, &line).is_ok()).count();
        assert_eq!(fitting, 1, "{text}");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn every_event_matches_exactly_one_schema(event in event()) {
            let mut text = String::new();
            write_line(&event, &mut text);
            check(&text);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn every_checkpoint_matches_exactly_one_schema(checkpoint in Checkpoint::any()) {
            let mut text = String::new();
            checkpoint.write_line(&mut text);
            check(&text);
        }
    }

    #[test]
    fn kind_names_and_hashes_are_unique() {
        let mut kinds = EventKind::kinds();
        kinds.extend(Checkpoint::kinds());
        let names: BTreeSet<&str> = kinds.iter().map(|kind| kind.0).collect();
        assert_eq!(names.len(), kinds.len(), "two kinds have the same name");
        // Compare only the upper bits, because the run hash XORs the cause into the lower ones.
        let hashes: BTreeSet<u64> =
            names.iter().map(|name| KindName::new(name).hash >> 32).collect();
        assert_eq!(hashes.len(), names.len(), "two names have the same hash");
    }

    #[test]
    fn every_field_has_a_description() {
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
}
