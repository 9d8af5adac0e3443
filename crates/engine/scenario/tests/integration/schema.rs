//! Checks that the JSON schemas agree with the parser, and that the checked-in copies are current.
//! Run with `SQUALL_RECORD=1` to regenerate them.
#![allow(clippy::disallowed_methods, reason = "the test reads scenario files")]

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use squall_scenario::{case_schema, format_schema, parse_scenario, scenario_schema};

/// Validates a value against the subset of draft-07 that our schemas use. Ignores `pattern`.
fn accepts(root: &Value, schema: &Value, value: &Value) -> bool {
    let all = |key: &str| {
        let list = schema.get(key).and_then(Value::as_array);
        list.map(|list| list.iter().filter(|inner| accepts(root, inner, value)).count())
    };
    if let Some(reference) = schema.get("$ref").and_then(Value::as_str) {
        return accepts(root, root.pointer(reference.trim_start_matches('#')).unwrap(), value);
    }
    let kind = match schema.get("type").and_then(Value::as_str) {
        Some("object") => value.is_object(),
        Some("array") => value.is_array(),
        Some("string") => value.is_string(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.is_i64() || value.is_u64(),
        Some("number") => value.is_number(),
        _ => true,
    };
    let listed = schema.get("enum").is_none_or(|words| words.as_array().unwrap().contains(value));
    let any = all("anyOf").is_none_or(|count| count > 0);
    let one = all("oneOf").is_none_or(|count| count == 1);
    let every = all("allOf").is_none_or(|count| count == schema["allOf"].as_array().unwrap().len());
    kind && listed && any && one && every && inside(root, schema, value)
}

/// Validates the items of an array or the properties of an object.
fn inside(root: &Value, schema: &Value, value: &Value) -> bool {
    if let (Some(items), Some(schema)) = (value.as_array(), schema.get("items")) {
        return items.iter().all(|item| accepts(root, schema, item));
    }
    let Some(fields) = value.as_object() else { return true };
    let required = schema.get("required").and_then(Value::as_array);
    let complete = required
        .is_none_or(|keys| keys.iter().all(|key| fields.contains_key(key.as_str().unwrap())));
    let is_open = schema["additionalProperties"] == true || schema["patternProperties"].is_object();
    let known = schema.get("properties").is_none_or(|properties| {
        fields.iter().all(|(key, value)| {
            properties.get(key).map_or(is_open, |schema| accepts(root, schema, value))
        })
    });
    complete && known
}

/// Returns the keys in `table` and its subtables that have no description.
fn undescribed_keys(table: &Value, prefix: &str) -> Vec<String> {
    let mut keys = Vec::new();
    for (name, value) in table["properties"].as_object().into_iter().flatten() {
        // A reference inherits the description of its definition.
        if value.get("description").or(value.get("$ref")).is_none() {
            keys.push(format!("{prefix}{name}"));
        }
        for inner in [value, &value["items"]] {
            keys.extend(undescribed_keys(inner, &format!("{prefix}{name}.")));
        }
    }
    keys
}

#[test]
fn every_key_has_a_description() {
    let schema = scenario_schema(&[]);
    assert_eq!(undescribed_keys(&schema, ""), [""; 0]);

    let definitions = json!({ "properties": schema["definitions"] });
    assert_eq!(undescribed_keys(&definitions, ""), [""; 0]);
}

#[test]
fn formatted_schemas_are_complete_and_short_enough_to_review() {
    for schema in [scenario_schema(&[]), case_schema(&[])] {
        let text = format_schema(&schema);
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), schema);
        assert!(text.lines().count() < 2_000, "{} lines", text.lines().count());
    }
}

#[test]
fn keys_that_all_faults_share_are_described_once() {
    let text = format_schema(&scenario_schema(&[]));
    for description in ["The start time of the fault", "The condition that ends", "The mean time"] {
        assert_eq!(text.matches(description).count(), 1, "{description}");
    }
}

#[test]
fn schema_accepts_built_in_scenarios() {
    let schema = scenario_schema(&[]);
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../scenarios");
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "toml") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let written: Value = toml::from_str(&text).unwrap();
        assert!(accepts(&schema, &schema, &written), "{}", path.display());
        let scenario = parse_scenario("x.toml", &text, &[]).unwrap();
        assert!(accepts(&schema, &schema, &scenario.to_json_document()), "{}", path.display());
    }
}

/// Returns `true` if the parser considers `value` to be in range for the option. Other errors are
/// ignored.
fn is_in_range(section: &str, key: &str, value: u64) -> bool {
    let nodes = if section == "cluster" && key != "nodes" { "nodes = 1\n" } else { "" };
    let text = format!("about = \"x\"\n[{section}]\n{nodes}{key} = {value}");
    let diagnostics = parse_scenario("x.toml", &text, &[])
        .map_or_else(|diagnostics| diagnostics.list, |_| vec![]);
    let refuses = ["is out of range", "invalid cluster size"];
    !diagnostics
        .iter()
        .any(|diagnostic| refuses.iter().any(|text| diagnostic.message.contains(text)))
}

#[test]
fn schema_maximums_match_parser() {
    let schema = scenario_schema(&[]);
    let mut count = 0;
    for section in ["cluster", "node", "workload", "net", "disk", "allow", "limits"] {
        for (key, option) in schema["properties"][section]["properties"].as_object().unwrap() {
            let Some(max) = option["maximum"].as_u64() else { continue };
            assert!(is_in_range(section, key, max), "{section}.{key}: {max} should be accepted");
            assert!(
                !is_in_range(section, key, max + 1),
                "{section}.{key}: {} should be rejected",
                max + 1
            );
            count += 1;
        }
    }
    assert_eq!(count, 25, "number of integer options");
}

#[test]
fn schema_rejects_misspelled_keys() {
    let schema = scenario_schema(&[]);
    for bad in [
        json!({}),
        json!({ "about": "x", "nett": {} }),
        json!({ "about": "x", "net": { "los": 0.1 } }),
        json!({ "about": "x", "fault": [{ "partiton": { "at": "1s", "for": "1s" } }] }),
        json!({ "about": "x", "fault": [{ "crash": { "at": "1s" } }] }),
        json!({ "about": "x", "fault": [{ "crash": { "when": { "evnt": "x" }, "for": "1s" } }] }),
        json!({ "about": "x", "fault": [{ "crash": { "at": "1s", "until": { "times": 2 } } }] }),
        json!({ "about": "x", "net": { "delay": { "dist": "fixed", "min": "1s" } } }),
    ] {
        assert!(!accepts(&schema, &schema, &bad), "{bad}");
    }
}

#[test]
fn case_schema_rejects_plain_scenarios() {
    let schema = case_schema(&[]);
    let good = json!({
        "squall-case": "1.0",
        "title": "x",
        "seed": "18446744073709551615",
        "expect": { "verdict": "fail", "signatures": ["a/b"] },
        "net": { "loss": 0.1 },
        "fault": [{ "crash": { "at": "1s", "for": "1s", "node": "n1" } }],
    });
    assert!(accepts(&schema, &schema, &good));
    for (key, bad) in [("net", json!({ "los": 1 })), ("expect", json!({})), ("sead", json!(1))] {
        let mut case = good.clone();
        case[key] = bad;
        assert!(!accepts(&schema, &schema, &case), "{case}");
    }
    assert!(!accepts(&schema, &schema, &json!({ "about": "x" })));
}
