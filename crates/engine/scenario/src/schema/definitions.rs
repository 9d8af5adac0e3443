use serde_json::{Value, json};

use crate::faults::ends;

use super::build::{one_of, one_or_more, reference, table, text};

const SHAPE: &str = "The affected links. halves: splits the nodes into two random groups. majority-ring: every \
     node reaches a different majority. bridge: two groups that only one node can reach. pair: \
     two random nodes cannot reach each other. one-way: one random link fails in one direction. \
     isolate-<target>, mute-<target>, deaf-<target>: the target cannot communicate, send or \
     receive, respectively.";

pub(super) fn definitions() -> Value {
    json!({
        "duration": {
            "type": "string",
            "pattern": "^[0-9]+(\\.[0-9]+)? ?(ns|us|µs|ms|s|m)$",
            "description": "A duration, such as \"100ns\", \"5us\", \"10ms\", \"1.5s\" or \"2m\".",
        },
        "durations": {
            "anyOf": [
                reference("duration"),
                { "type": "array", "items": reference("duration"), "minItems": 2, "maxItems": 2 },
            ],
            "description": "A duration, or a range [min, max] of durations.",
        },
        "chance": {
            "anyOf": [
                { "type": "number", "minimum": 0, "maximum": 1 },
                { "type": "string", "pattern": "^[0-9]+(\\.[0-9]+)? ?(%|ppm)$" },
            ],
            "description": "A probability: 0.02, \"2%\" or \"20000ppm\".",
        },
        "node": { "type": "string", "pattern": "^n[1-9][0-9]*$", "description": "A node name, such as \"n2\"." },
        "target": {
            "type": "string",
            "pattern": "^(leader|follower|any|all|n[1-9][0-9]*)$",
            "description": "A node name, or one of \"leader\", \"follower\", \"any\" and \"all\".",
        },
        "groups": {
            "type": "array",
            "minItems": 1,
            "items": one_or_more(reference("node")),
            "description": "Groups of nodes. Selects the links between different groups, and all links of \
                 nodes that are in no group.",
        },
        "pairs": {
            "type": "array",
            "minItems": 1,
            "items": { "type": "array", "items": reference("node"), "minItems": 2, "maxItems": 2 },
            "description": "Pairs of nodes. Selects the links between the two nodes of each pair, in both \
                 directions.",
        },
        "shape": {
            "anyOf": [
                one_of(&[
                    "halves", "majority-ring", "bridge", "pair", "one-way", "isolate-leader", "isolate-any",
                    "mute-leader", "deaf-leader",
                ]),
                {
                    "type": "string",
                    "pattern": "^(isolate|mute|deaf)-(leader|follower|any|all|n[1-9][0-9]*)$",
                },
                table(&[], ends::schemas()),
            ],
            "description": SHAPE,
        },
        "delay": delay(),
        "bytes": {
            "anyOf": [text(), table(&["hex"], [("hex", text())])],
            "description": "A string, or { hex = \"00ff\" } for binary data.",
        },
    })
}

fn delay() -> Value {
    let kind = |name: &str, keys: &[&'static str]| {
        let fields = keys.iter().map(|key| (*key, reference("duration")));
        let required: Vec<&str> = std::iter::once("dist").chain(keys.iter().copied()).collect();
        table(&required, fields.chain([("dist", one_of(&[name]))]))
    };
    json!({
        "anyOf": [
            reference("duration"),
            kind("fixed", &["value"]),
            kind("uniform", &["min", "max"]),
            kind("long-tail", &["min", "median", "max"]),
        ],
        "description": "A fixed duration or a distribution of durations.",
    })
}
