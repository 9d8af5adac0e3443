//! A second table for the fixtures of both Rust observers, with a bug for each of its fields.
//!
//! With the option `tables`, a fixture keeps statistics about its writes, and reports its state as
//! tables. With `miscount`, n1 counts each write twice. With `lose-key`, n2 doesn't record the last key.

use std::collections::BTreeMap;

use serde_json::json;

use crate::{digest, has_option};

// The statistics are stored among the values, so that snapshots include them.
const COUNT: &str = "#count";
const LAST_KEY: &str = "#last-key";

fn has_bug(option: &str, address: &str) -> bool {
    has_option(option) && std::env::args().nth(1).is_some_and(|own| own == address)
}

pub(crate) fn record_write(values: &mut BTreeMap<String, String>, key: &str) {
    if !has_option("tables") {
        return;
    }

    let count: u64 = values.get(COUNT).map_or(0, |count| count.parse().expect("it is a number"));
    let step = if has_bug("miscount", "127.0.0.11") { 2 } else { 1 };
    values.insert(COUNT.to_owned(), (count + step).to_string());

    if !has_bug("lose-key", "127.0.0.12") {
        values.insert(LAST_KEY.to_owned(), key.to_owned());
    }
}

/// Returns the state as JSON, with a hash in place of the clients' keys, if the fixture has tables.
pub(crate) fn to_json(values: &BTreeMap<String, String>) -> Option<String> {
    if !has_option("tables") {
        return None;
    }

    let mut keys = values.clone();
    let writes = json!({ "count": keys.remove(COUNT), "last-key": keys.remove(LAST_KEY) });

    // An event is one line, but the observer must also accept JSON that isn't.
    Some(format!("{:#}", json!({ "keys": digest(&keys), "stats": { "writes": writes } })))
}
