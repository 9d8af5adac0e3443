//! JSON schemas of scenario and case files, for completion and validation in editors.
//!
//! The schemas use draft-07, which TOML language servers support. They are weaker than the parser:
//! for example, they don't check that a node exists or that a range is ordered.
//!
//! Users commit a copy, so it must be short enough to review. Its `definitions` have the types of
//! values, such as `duration`, and the keys that all faults share, whose names have a dot, such as
//! `fault.when`.

use serde_json::{Value, json};
use squall_system::options::{MAX_INT_OPTION, OptionValue as Plain};
use squall_system::{OptionSpec, PortableSettings};
use squall_trace::CoveragePoint;

use crate::assertion::Assertion;
use crate::case::GuardKind;
use crate::expect::expect_schema;
use crate::faults::{
    LinkOptions, endpoint_schemas, fault_schema, scheduling_definitions, swarm_schema,
};
use crate::known_failures::KnownFailure;
use crate::needs::Needs;
use crate::parse::draw::DRAW_SECTIONS;
use crate::scenario::{ClusterOptions, DiskOptions, FaultLimits, Limits};
use crate::syntax::codec::{Section as _, ValueCodec};
use crate::syntax::schema::{
    any_of, described, flag, int, list, matching, object, one_of, one_or_more, one_or_range, pair,
    properties, reference, seed, table, text,
};
use crate::syntax::settings::write_option;
use crate::workload::{Workload, op_schema};

/// Returns the JSON Schema of scenario files for a system with the given system-specific `options`.
///
/// Without options, the schema accepts any additional key in `[node]`.
#[must_use]
pub fn scenario_schema(options: &[OptionSpec]) -> Value {
    let points: Vec<&str> = CoveragePoint::ALL.iter().map(|point| point.name()).collect();
    let require = properties! {
        /// The coverage points that a sweep must reach. See `squall list coverage`.
        "coverage": list(one_of(&points)),
    };

    let keys = properties! {
        /// The scenario's name. Default: the file name without its extension.
        "name": text(),
        /// A one- or two-sentence description of what the scenario tests.
        "about": text(),
        /// A behavior profile that the system declares, or `correct` for its normal behavior. The
        /// built-in node has the profile `raftexample`, which imitates etcd's raftexample as of
        /// 2018 and loses acknowledged writes.
        "profile": text(),
        /// For server binaries: the theme of `swarm`, or the one that a case came from.
        "theme": text(),
        /// The ID of a bug to inject into the system under test. See `squall list bugs`.
        "inject-bug": text(),
        /// The system under test. See `squall list systems`; the default is the first one listed.
        "sut": text(),
        "cluster": ClusterOptions::schema(),
        "node": PortableSettings::schema(),
        "workload": Workload::schema(),
        /// Scripted client operations. If there are any, they replace the random workload.
        "op": list(op_schema()),
        "net": LinkOptions::network_schema(),
        "disk": DiskOptions::schema(),
        "allow": FaultLimits::schema(),
        /// Whether each seed also samples the options that the system under test declares, except
        /// those that the scenario sets or draws. A random `restart` then also samples new values
        /// for the node settings that it may change.
        "sample-options": flag(),
        /// Scenario options that vary by seed. Each table maps quoted key paths, such as
        /// "cluster.nodes", to lists of values. If a table has several keys, each seed takes the
        /// value at the same position from every list. With `harsh = 2`, the last two positions
        /// are harsh. Half of all seeds take a harsh position in every table that has one.
        "draw": list(draw()),
        /// Random faults. Each seed samples its own schedule from these entries.
        "swarm": list(swarm_schema()),
        /// Scripted faults, which start at a fixed time or when a condition is met.
        "fault": list(fault_schema()),
        /// Assertions on the number of events that match a filter within a time window.
        "assert": list(Assertion::schema()),
        /// Conditions that a sweep must meet, in addition to passing its checks.
        "require": table(&[], require),
        "limits": Limits::schema(),
        "expect": expect_schema(),
        /// Known failures. `--known-failures` adds the entries of a separate file.
        "failure": list(KnownFailure::schema()),
    };

    let mut top = table(&["about"], keys);
    top["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    top["title"] = "Squall scenario".into();
    top["definitions"] = definitions();
    add_options(&mut top, options);
    top
}

/// Adds system-specific options to `[node]` and to the `setup` of restarts.
fn add_options(top: &mut Value, options: &[OptionSpec]) {
    let node = &mut top["properties"]["node"];
    node["additionalProperties"] = options.is_empty().into();
    for option in options {
        let mut schema = described(ValueCodec::<Plain>::schema(&option.kind), option.about);
        schema["default"] = write_option(option.default).into();
        node["properties"][option.key] = schema;
    }

    for list in ["fault", "swarm"] {
        let path = format!("/properties/{list}/items/properties/restart/properties/setup");
        let setup = top.pointer_mut(&path).expect("the schema of a restart has a setup");
        setup["additionalProperties"] = options.is_empty().into();
        for option in options.iter().filter(|option| option.per_node) {
            let values = one_or_more(ValueCodec::<Plain>::schema(&option.kind));
            setup["properties"][option.key] = described(values, option.about);
        }
    }
}

fn draw() -> Value {
    let sections = DRAW_SECTIONS.join("|");
    json!({
        "type": "object",
        "minProperties": 1,
        "properties": { "harsh": { "type": "integer", "minimum": 0, "description": "The number of positions at the end of the lists to which half of all seeds are confined." } },
        "patternProperties": {
            format!("^({sections})\\.[a-z0-9.-]+$"): { "type": "array", "minItems": 1 },
        },
        "additionalProperties": false,
    })
}

/// Returns the JSON Schema of case files for a system with the given system-specific `options`.
#[must_use]
pub fn case_schema(options: &[OptionSpec]) -> Value {
    let mut schema = scenario_schema(options);

    schema["properties"]["expect"]["required"] = json!(["verdict"]);
    schema["properties"]["expect"]["properties"]["checks"] =
        described(one_or_more(text()), "The checks that a passing run must test.");

    let failure_rate = properties! {
        /// The guard whose seeds were run.
        "of": one_of(&GuardKind::ALL.map(GuardKind::name)),
        /// The number of seeds that had the case's failure.
        "failed": int(0, MAX_INT_OPTION),
        /// The number of seeds that were run.
        "seeds": int(1, MAX_INT_OPTION),
        /// The fewest faults and scripted operations that took place in a seed that failed. A seed
        /// with fewer doesn't count toward a fix.
        "actions": int(0, MAX_INT_OPTION),
        /// The number of those seeds that passed without the `needs.coverage` of the case.
        "uncovered": int(0, MAX_INT_OPTION),
        /// The cost of those seeds, in events.
        "events": int(1, MAX_INT_OPTION),
        /// Whether `failed` may include the failures of another bug. The case then can't pass.
        "mixed": flag(),
        /// Only formats before 1.7 have this key, which is now `needs.except`.
        "unsupported": list(text()),
        /// Only format 1.6 has this key, which is now `needs.assertions` and `needs.keys`.
        "exercised": list(text()),
        /// Ignored. Only formats before 1.4 have this key.
        "exemptions": one_or_more(text()),
    };
    let origin = properties! {
        /// The name or path of the scenario.
        "scenario": text(),
        /// The overrides, each as KEY=VALUE.
        "set": one_or_more(text()),
    };
    let recorded = properties! {
        /// The version of Squall that performed the run.
        "squall": text(),
        /// The name and version of the system under test.
        "system": text(),
        /// The trace hash.
        "hash": matching("^[0-9a-f]{12}$"),
        /// The number of events in the trace.
        "events": int(0, MAX_INT_OPTION),
    };
    let case_properties = properties! {
        /// The version of the case format: "1.7".
        "squall-case": matching("^1\\.[0-9]+$"),
        /// A one-sentence summary of the behavior that the case demonstrates.
        "title": text(),
        /// The seed to run the scenario with.
        "seed": seed(),
        /// The scenario that the case came from. Sweeping it shows whether the bug is fixed.
        "origin": table(&["scenario"], origin),
        /// The share of other seeds that failed while the bug was present. It determines how many
        /// seeds verify the case.
        "failure-rate": table(&["failed", "seeds"], failure_rate),
        /// The features of the runs that had the bug. A seed that lacks one doesn't count toward a fix.
        "needs": Needs::schema(),
        /// The settings and faults of the run that the case was shrunk from, as a scenario.
        "full-run": json!({ "type": "object" }),
        /// The scenario that the case came from, as it was then.
        "origin-copy": json!({ "type": "object" }),
        /// Metadata about the run that the case was saved from.
        "recorded": table(&["squall", "system", "hash", "events"], recorded),
    };

    for (key, value) in case_properties {
        schema["properties"][key] = value;
    }
    schema["required"] = json!(["squall-case", "title", "expect", "seed"]);
    schema["title"] = "Squall case".into();
    schema
}

/// Formats a scenario or case schema as JSON with one line for each key, unless that key is a table.
///
/// A diff then shows the keys that have changed. The usual layout, with a line for each token, is
/// several times as long.
#[must_use]
pub fn format_schema(schema: &Value) -> String {
    format!("{}\n", format_value(schema, "", false))
}

/// Formats `value` for a line that begins with `indent`. `is_key_list` says whether its members are
/// the keys of a table.
fn format_value(value: &Value, indent: &str, is_key_list: bool) -> String {
    let inner = format!("{indent}  ");
    let lines = |items: Vec<String>| items.join(&format!(",\n{inner}"));

    match value {
        Value::Object(members) if is_key_list || has_keys(value) => {
            let members = members.iter().map(|(name, member)| {
                let text = format_value(member, &inner, name == "properties");
                format!("{}: {text}", json!(name))
            });
            format!("{{\n{inner}{}\n{indent}}}", lines(members.collect()))
        }
        Value::Array(items) if has_keys(value) => {
            let items = items.iter().map(|item| format_value(item, &inner, false));
            format!("[\n{inner}{}\n{indent}]", lines(items.collect()))
        }
        _ => value.to_string(),
    }
}

/// Returns whether a part of a schema describes the keys of a table, at any depth.
fn has_keys(value: &Value) -> bool {
    match value {
        Value::Object(members) => {
            members.contains_key("properties") || members.values().any(has_keys)
        }
        Value::Array(items) => items.iter().any(has_keys),
        _ => false,
    }
}

fn definitions() -> Value {
    let tier = format!("tier:{}", crate::tier::NAME_PATTERN);
    let targets = format!("leader|follower|any|all|non-voter|subject|peer|{tier}");
    let member =
        &format!("^(leader|follower|any|rest|non-voter|subject|peer|{tier}|[ncw][1-9][0-9]*)$");
    let nonempty = |item| json!({ "type": "array", "minItems": 1, "items": item });
    let fraction = json!({ "type": "number", "minimum": 0, "maximum": 1 });
    let shapes = [
        "halves",
        "majority-ring",
        "bridge",
        "pair",
        "one-way",
        "isolate-leader",
        "isolate-any",
        "mute-leader",
        "deaf-leader",
    ];
    let shape = any_of([
        one_of(&shapes),
        matching(&format!("^(isolate|mute|deaf)-({targets}|n[1-9][0-9]*)$")),
        table(&[], endpoint_schemas()),
    ]);

    let values = properties! {
        /// A duration, such as "100ns", "5us", "10ms", "1.5s" or "2m".
        "duration": matching("^([0-9]+(\\.[0-9]+)? ?(ns|us|µs|ms|s|m|h) ?)+$"),
        /// A duration, or a range [min, max] of durations.
        "durations": one_or_range(reference("duration")),
        /// A probability: 0.02, "2%" or "20000ppm".
        "chance": any_of([fraction, matching("^[0-9]+(\\.[0-9]+)? ?(%|ppm)$")]),
        /// A node name, such as "n2".
        "node": matching("^n[1-9][0-9]*$"),
        /// A node name, or one of "leader", "follower", "non-voter", "any" and "all". In a
        /// triggered fault, "subject" is the node at which the event occurred, and "peer" is the
        /// other node that it involves. "tier:NAME" is a node of one of `cluster.tiers`.
        "target": matching(&format!("^({targets}|n[1-9][0-9]*)$")),
        /// A client name such as "c1" or "w1", a node name, or a target such as "leader" or "subject".
        "endpoint": matching(&format!("^({targets}|operator|[ncw][1-9][0-9]*)$")),
        /// Groups of nodes, roles and clients; `rest` is all other nodes. Selects the links between
        /// different groups, and every link between a node that is in no group and another node.
        "groups": nonempty(one_or_more(matching(member))),
        /// Pairs of nodes, or of a node and a client or `operator`. Selects the links between the two ends of
        /// each pair, in both directions.
        "pairs": nonempty(pair(reference("endpoint"))),
        /// The affected links. halves: splits the nodes into two random groups. majority-ring:
        /// every node reaches a different majority. bridge: splits the nodes into two groups, with
        /// one node that can reach both. pair: two random nodes cannot reach each other. one-way:
        /// one random link fails in one direction. isolate-<target>: the target can neither send
        /// nor receive. mute-<target>: the target cannot send. deaf-<target>: the target cannot
        /// receive.
        "shape": shape,
        /// A fixed duration or a distribution of durations.
        "delay": delay(),
        /// A string, or { hex = "00ff" } for binary data.
        "bytes": any_of([text(), table(&["hex"], [("hex", text())])]),
    };
    object([values, scheduling_definitions()].concat())
}

fn delay() -> Value {
    let kind = |name: &str, keys: &[&'static str]| {
        let fields = keys.iter().map(|key| (*key, reference("duration")));
        let required: Vec<&str> = std::iter::once("dist").chain(keys.iter().copied()).collect();
        table(&required, fields.chain([("dist", one_of(&[name]))]))
    };
    any_of([
        reference("duration"),
        kind("fixed", &["value"]),
        kind("uniform", &["min", "max"]),
        kind("long-tail", &["min", "median", "max"]),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::case::CASE_KEYS;
    use crate::parse::sections::TOP_KEYS;
    use squall_system::OpKind;

    #[test]
    fn schema_keys_match_parser() {
        let schema = scenario_schema(&[]);
        let pairs: [(&str, &[&str], &[&str]); 2] = [
            ("", TOP_KEYS, &[]),
            ("/properties/op/items", &OpKind::NAMES, &["client", "at", "when", "to", "optional"]),
        ];
        for (pointer, keys, more) in pairs {
            let properties = schema.pointer(&format!("{pointer}/properties")).unwrap();
            let mut found: Vec<&str> =
                properties.as_object().unwrap().keys().map(String::as_str).collect();
            let mut known = [keys, more].concat();
            found.sort_unstable();
            known.sort_unstable();
            assert_eq!(found, known, "{pointer}");
        }
    }

    #[test]
    fn case_schema_keys_match_parser() {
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
