//! The JSON Schema of trace files, for tools written in other languages.

use serde_json::{Map, Value, json};
use squall_system::{MessageKind, ReadPath};

use crate::checkpoint::Checkpoint;
use crate::codec::{FieldSchema, KindSchema, KindTable as _, field};
use crate::event::EventKind;
use crate::header::TRACE_VERSION;

/// Returns the JSON Schema for one line of a trace: the header, an event, a checkpoint or the
/// footer.
#[must_use]
pub fn trace_schema() -> Value {
    let mut lines = vec![json!({"$ref": "#/$defs/header"})];
    lines.extend(Checkpoint::kinds().into_iter().map(|kind| line(kind, Vec::new())));
    lines.extend(EventKind::kinds().into_iter().map(event));
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": format!("A line of a Squall trace, format version {TRACE_VERSION}"),
        "oneOf": lines,
        "$defs": definitions(),
    })
}

/// Returns the schema for an event kind, including the fields that all events share.
fn event(kind: KindSchema) -> Value {
    let common = vec![
        field("seq", "number", "The zero-based position of the event in the run."),
        field("t", "number", "The virtual time since the start of the run, in nanoseconds."),
        field("cause", "number?", "The `seq` number of the event that caused this event."),
    ];
    line(kind, common)
}

fn line(kind: KindSchema, mut fields: Vec<FieldSchema>) -> Value {
    let schema = json!({"const": kind.name});
    let name = FieldSchema {
        key: "k",
        about: "The type of this line: an event kind or a checkpoint kind.",
        schema,
        is_required: true,
    };
    fields.insert(0, name);
    fields.extend(kind.fields);
    let mut line = object(fields);
    line["description"] = description(kind.about);
    line
}

fn object(fields: Vec<FieldSchema>) -> Value {
    let (mut properties, mut required) = (Map::new(), Vec::new());
    for FieldSchema { key, about, mut schema, is_required } in fields {
        schema["description"] = description(about);
        properties.insert(key.into(), schema);
        if is_required {
            required.push(key);
        }
    }
    json!({"type": "object", "properties": properties, "required": required})
}

/// Converts a doc comment to a schema description by removing its intra-doc link brackets.
fn description(about: &str) -> Value {
    about.trim().replace("[`", "`").replace("`]", "`").into()
}

fn definitions() -> Value {
    let pattern = |pattern: &str| json!({"type": "string", "pattern": pattern});
    let names = |names: &[&str]| json!({"type": "string", "enum": names});
    let list = |of: &str| json!({"type": "array", "items": {"$ref": format!("#/$defs/{of}")}});
    let pairs = || json!({"type": "array", "items": {"type": "array"}});
    let hex = json!({
        "type": "object",
        "properties": {
            "hex": {"type": "string", "pattern": "^([0-9a-f]{2})*$", "description": "The bytes, hex-encoded."},
        },
        "required": ["hex"],
    });
    json!({
        "number": {"type": "integer", "minimum": 0},
        "flag": {"type": "boolean"},
        "text": {"type": "string"},
        "object": {"type": "object"},
        "counts": {"type": "object", "additionalProperties": {"$ref": "#/$defs/number"}},
        "node": pattern("^n[0-9]+$"),
        "client": pattern("^c[0-9]+$"),
        "op": pattern("^c[0-9]+\\.[0-9]+$"),
        "fault": pattern("^f[0-9]+$"),
        "link": pattern("^n[0-9]+>n[0-9]+$"),
        "message": pattern("^n[0-9]+>n[0-9]+#[0-9]+$"),
        "digest": pattern("^[0-9a-f]{16}$"),
        "version": pattern("^[0-9]+\\.[0-9]+$"),
        "run": pattern("^[0-9a-f]{12}$"),
        "numbers": list("number"),
        "nodes": list("node"),
        "clients": list("client"),
        "ops": list("op"),
        "links": list("link"),
        "groups": list("nodes"),
        "entries": pairs(),
        "changes": pairs(),
        "settings": pairs(),
        "type": names(&MessageKind::ALL.map(MessageKind::name)),
        "serve": names(&ReadPath::ALL.map(ReadPath::name)),
        "bytes": {"anyOf": [{"type": "string"}, hex]},
        "answer": {"anyOf": [{"type": "null"}, {"type": "boolean"}, {"$ref": "#/$defs/bytes"}]},
        "texts": {"type": "array", "items": {"type": "string"}},
        "summary": object(vec![
            field("entries", "number?", "The number of log entries in the message."),
            field("index", "number?", "The log index that the message refers to."),
            field("log_term", "number?", "The term of the log entry at `index`."),
            field("commit", "number?", "The commit index that the sender advertises."),
            field("reject", "flag?", "Whether the message rejects a request. Absent if the system does not report \
                 this."),
        ]),
        "header": header(),
        "plan": object(vec![
            field("faults", "plans", "All planned faults, both scripted and random. The first one has the ID `f1`."),
            field("knobs", "counts?", "The parameters, such as fault rates, that were chosen at random for this seed."),
        ]),
        "plans": {"type": "array", "items": {"type": "object"}},
        "system": object(vec![
            field("name", "text", "The name of the system under test."),
            field("version", "text", "The version of the system under test."),
        ]),
        "build": object(vec![
            field("squall", "text", "The version of Squall."),
            field("profile", "text", "The Cargo profile of the build."),
            field("target", "text?", "The target triple of the build."),
            field("rustc", "text?", "The Rust compiler version."),
            field("lock", "text?", "A prefix of the git hash of the Cargo.lock file used for the build."),
        ]),
        "cluster": object(vec![
            field("nodes", "nodes", "All nodes, including those that may join later."),
            field("clients", "clients", "All clients."),
        ]),
    })
}

fn header() -> Value {
    let schema = json!({"const": "trace"});
    let about = "Identifies the file as a Squall trace.";
    let mut fields = vec![FieldSchema { key: "squall", about, schema, is_required: true }];
    fields.extend([
        field("v", "version", "The format version."),
        field("run", "run", "The input hash, which is a hash of the run's inputs."),
        field("name", "text", "The name of the scenario."),
        field("scenario", "object", "The scenario, with any command-line overrides applied."),
        field("seed", "number", "The seed from which all random choices are derived."),
        field("plan", "plan", "The fault schedule and the randomly chosen parameters of this run."),
        field(
            "overrides",
            "changes",
            "The scenario keys that were overridden on the command line, as [key, value] pairs.",
        ),
        field("inject-bug", "text?", "The name of the bug that was injected into the nodes."),
        field("system", "system", "The system under test."),
        field("build", "build", "The build that wrote the trace."),
        field("cluster", "cluster", "The nodes and clients in the run."),
    ]);
    object(fields)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use serde_json::Value;

    use super::trace_schema;
    use crate::checkpoint::Checkpoint;
    use crate::codec::{KindName, KindTable as _};
    use crate::event::EventKind;
    use crate::line::arbitrary::{AnyValue as _, event};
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
        let names: BTreeSet<&str> = kinds.iter().map(|kind| kind.name).collect();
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
