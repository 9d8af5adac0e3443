use serde_json::{Value, json};

use crate::faults::ends;

use super::build::{one_of, one_or_more, reference, table, text};

const SHAPE: &str = "Which links. halves: a minority and the others do not hear each other. \
    majority-ring: each node hears a majority, and no two the same one. bridge: only one node hears \
    both sides. pair: two nodes do not hear each other. one-way: one node does not hear one other. \
    isolate-, mute- and deaf- with a target: that node is cut off, is not heard, does not hear.";

pub(super) fn definitions() -> Value {
    json!({
        "duration": {
            "type": "string",
            "pattern": "^[0-9]+(\\.[0-9]+)? ?(ns|us|µs|ms|s|m)$",
            "description": "A duration: \"100ns\", \"5us\", \"10ms\", \"1.5s\", \"2m\".",
        },
        "durations": {
            "anyOf": [
                reference("duration"),
                { "type": "array", "items": reference("duration"), "minItems": 2, "maxItems": 2 },
            ],
            "description": "A duration, or a list of two: the shortest and the longest.",
        },
        "chance": {
            "anyOf": [
                { "type": "number", "minimum": 0, "maximum": 1 },
                { "type": "string", "pattern": "^[0-9]+(\\.[0-9]+)? ?(%|ppm)$" },
            ],
            "description": "A probability: 0.02, \"2%\" or \"20000ppm\".",
        },
        "node": { "type": "string", "pattern": "^n[1-9][0-9]*$", "description": "A node: \"n2\"." },
        "target": {
            "type": "string",
            "pattern": "^(leader|follower|any|all|n[1-9][0-9]*)$",
            "description": "A node, \"leader\", \"follower\", \"any\" or \"all\".",
        },
        "groups": {
            "type": "array",
            "minItems": 1,
            "items": one_or_more(reference("node")),
            "description": "Lists of nodes. Nodes of different groups do not hear each other, and a node in no group hears no other.",
        },
        "pairs": {
            "type": "array",
            "minItems": 1,
            "items": { "type": "array", "items": reference("node"), "minItems": 2, "maxItems": 2 },
            "description": "Pairs of nodes: the two do not hear each other.",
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
            "description": "Text, or { hex = \"00ff\" }.",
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
        "description": "How long something takes: always the same duration, or a distribution of durations.",
    })
}
