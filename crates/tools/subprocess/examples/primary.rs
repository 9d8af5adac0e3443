//! The smallest possible subprocess system: node 1 holds the store, and the other nodes redirect
//! clients to it.
//!
//! Run it with `squall run steady --sut 'exec:target/debug/examples/primary'`. An optional argument
//! injects a bug:
//!
//! * `stale`: reads return the previous value.
//! * `die`: the process panics on the first write.
//! * `babble`: the process responds with an invalid effect.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::collections::BTreeMap;
use std::io::{stdin, stdout};

use serde_json::{Value, json};

const PRIMARY: u64 = 1;

struct Node {
    id: u64,
    bug: String,
    /// The current and previous value of each key.
    store: BTreeMap<String, [Value; 2]>,
}

impl Node {
    fn reply(&mut self, request: &Value) -> Value {
        if self.id != PRIMARY {
            return json!({ "id": request["id"], "refused": "not-leader", "leader": PRIMARY });
        }
        let key = request["key"].as_str().expect("requests have a key").to_owned();
        let values = self.store.entry(key).or_default();
        if request["op"] == "get" {
            let index = usize::from(self.bug == "stale");
            return json!({ "id": request["id"], "value": values[index], "path": "local" });
        }
        assert!(self.bug != "die", "it dies of {}", request["op"]);
        *values = [request["value"].clone(), values[0].clone()];
        json!({ "id": request["id"], "done": true })
    }
}

fn main() {
    let bug = std::env::args().nth(1).unwrap_or_default();
    let mut node = Node { id: 0, bug, store: BTreeMap::new() };
    for line in stdin().lines() {
        let line: Value = serde_json::from_str(&line.expect("stdin is readable"))
            .expect("the host writes valid JSON");
        let response = if line.get("describe").is_some() {
            json!({ "name": "primary", "version": "1", "links": "streams", "offers": ["answers"] })
        } else {
            node.id = line["boot"]["id"].as_u64().unwrap_or(node.id);
            let requests = line["inputs"].as_array().into_iter().flatten();
            let requests = requests.filter_map(|input| input.get("request"));
            let mut effects: Vec<Value> =
                requests.map(|request| json!({ "reply": node.reply(request) })).collect();
            if node.bug == "babble" {
                effects.push(json!({ "shout": {} }));
            }
            let role = if node.id == PRIMARY { "leader" } else { "follower" };
            json!({ "effects": effects, "view": { "role": role, "term": 1, "leader": PRIMARY } })
        };
        serde_json::to_writer(stdout(), &response).expect("stdout is writable");
        println!();
    }
}
