use serde_json::{Value, json};
use squall_system::OptionSpec;
use squall_system::options::INT_MAX;

use super::build::{described, int, one_of, table, text};
use super::scenario_schema;

/// Returns the JSON Schema of case files for a system with the given system-specific `options`.
#[must_use]
pub fn case_schema(options: &[OptionSpec]) -> Value {
    let mut schema = scenario_schema(options);
    let signature =
        json!({ "type": "string", "pattern": "^[A-Za-z0-9-]+/([A-Za-z0-9-]+(#[!-~]*)?|\\*)$" });
    let expect = table(
        &["verdict"],
        [
            ("verdict", one_of(&["pass", "fail"])),
            (
                "sig",
                described(
                    signature,
                    "The expected failure signature (check/kind) or, for a passing case, the former \
                 one.",
                ),
            ),
        ],
    );
    let seed = json!({ "anyOf": [
        { "type": "integer", "minimum": 0 },
        { "type": "string", "pattern": "^[0-9]+$" },
    ]});
    let hash = json!({ "type": "string", "pattern": "^[0-9a-f]{12}$" });
    let recorded = table(
        &["squall", "system", "hash", "events"],
        [
            ("squall", described(text(), "The version of Squall that performed the run.")),
            ("system", described(text(), "The name and version of the system under test.")),
            ("hash", described(hash, "The trace hash.")),
            ("events", int(0, INT_MAX, "The number of events in the trace.")),
        ],
    );
    let version = json!({ "type": "string", "pattern": "^1\\.[0-9]+$" });
    let own = [
        ("squall-case", described(version, "The version of the case format: \"1.0\".")),
        (
            "title",
            described(text(), "A one-sentence summary of the behavior that the case demonstrates."),
        ),
        ("expect", described(expect, "The expected verdict.")),
        (
            "scenario",
            described(
                text(),
                "The base scenario that this case overrides. Without it, the case must be a \
                     complete scenario.",
            ),
        ),
        ("seed", described(seed, "The seed to run the scenario with.")),
        ("recorded", described(recorded, "Metadata about the run that the case was saved from.")),
    ];
    for (key, value) in own {
        schema["properties"][key] = value;
    }
    schema["required"] = json!(["squall-case", "title", "expect", "seed"]);
    schema["title"] = "Squall case".into();
    schema
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::case::CASE_KEYS;
    use crate::parse::sections::TOP_KEYS;

    #[test]
    fn schema_keys_match_parser() {
        let schema = case_schema(&[]);
        let properties = schema["properties"].as_object().expect("`properties` is an object");
        let mut found: Vec<&str> = properties.keys().map(String::as_str).collect();
        let mut known = [CASE_KEYS, TOP_KEYS].concat();
        found.sort_unstable();
        known.sort_unstable();
        known.dedup();
        assert_eq!(found, known);
    }
}
