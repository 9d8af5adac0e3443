//! The smallest possible subprocess system: node 1 holds the store, and the other nodes redirect
//! clients to it.
//!
//! Run it with `squall run steady --sut 'exec:target/debug/examples/primary'`. It declares one bug,
//! which `--inject-bug stale` turns on.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::collections::BTreeMap;
use std::io::stdin;

use serde_json::{Value, json};

const PRIMARY: u64 = 1;

#[derive(Default)]
struct Node {
    is_primary: bool,
    reads_stale: bool,
    /// The current and previous value of each key.
    store: BTreeMap<String, [Value; 2]>,
}

impl Node {
    fn reply(&mut self, request: &Value) -> Value {
        if !self.is_primary {
            return json!({ "id": request["id"], "refused": "not-leader", "leader": PRIMARY });
        }
        let values = self.store.entry(request["key"].to_string()).or_default();
        if request["op"] == "get" {
            let value = &values[usize::from(self.reads_stale)];
            return json!({ "id": request["id"], "value": value, "path": "local" });
        }
        *values = [request["value"].clone(), values[0].clone()];
        json!({ "id": request["id"], "done": true })
    }

    fn respond(&mut self, line: &Value) -> Value {
        if line.get("describe").is_some() {
            return json!({
                "protocol": 1, "name": "primary", "version": "1", "capabilities": ["always-replies"],
                "bugs": [{ "id": "stale", "about": "reads return the previous value" }],
            });
        }
        if let Some(boot) = line.get("boot") {
            self.is_primary = boot["id"] == PRIMARY;
            self.reads_stale = boot["bug"] == "stale";
            let role = if self.is_primary { "leader" } else { "follower" };
            return json!({ "turn": 0, "status": { "role": role, "term": 1, "leader": PRIMARY } });
        }
        let inputs = line["inputs"].as_array().into_iter().flatten();
        let requests = inputs.filter_map(|input| input.get("request"));
        let effects: Vec<_> =
            requests.map(|request| json!({ "reply": self.reply(request) })).collect();
        json!({ "turn": line["turn"], "effects": effects })
    }
}

fn main() {
    let mut node = Node::default();
    for line in stdin().lines() {
        let line = serde_json::from_str(&line.expect("stdin is readable"));
        println!("{}", node.respond(&line.expect("Squall writes valid JSON")));
    }
}
