//! Shrinking passes that remove nodes and clients, and renumber the remaining ones.

use serde_json::Value;
use squall_scenario::parse_scenario;

use super::{Search, ShrinkCandidate};

/// Tries to remove each node, starting with the highest id.
pub(super) fn fewer_nodes(search: &mut Search<'_>) {
    search.pass = "nodes";
    let mut node = search.best.size.nodes;
    while node > 0 && !search.is_stopped {
        if let Some(smaller) = without_node(&search.best.candidate, node) {
            search.attempt(smaller);
        }
        node -= 1;
    }
}

/// Removes the clients that have no operations in a scripted workload.
pub(super) fn fewer_clients(search: &mut Search<'_>) {
    search.pass = "clients";
    if search.best.candidate.scenario.workload.script.is_empty() {
        return;
    }

    search.attempt_change(|scenario| {
        let script = &mut scenario.workload.script;
        let mut clients: Vec<u64> = script.iter().map(|op| op.client).collect();
        clients.sort_unstable();
        clients.dedup();

        for op in script {
            op.client = clients.partition_point(|client| *client < op.client) as u64 + 1;
        }
        scenario.cluster.clients = clients.len() as u64;
    });
}

/// Removes a node and the faults that target it, and renumbers the nodes after it. Returns `None`
/// if the result is not a valid scenario.
pub(super) fn without_node(best: &ShrinkCandidate, gone: u64) -> Option<ShrinkCandidate> {
    let cluster = &best.scenario.cluster;
    let mut smaller = best.scenario.clone();
    if gone <= cluster.nodes {
        smaller.cluster.nodes = cluster.nodes.checked_sub(1).filter(|nodes| *nodes > 0)?;
        // If only a minority could lose data, keep it that way. Otherwise even a correct system
        // could fail.
        if smaller.allow.data_loss <= cluster.nodes / 2 {
            smaller.allow.data_loss = smaller.allow.data_loss.min(smaller.cluster.nodes / 2);
        }
    } else if gone <= cluster.nodes + cluster.learners {
        smaller.cluster.learners -= 1;
    } else if let Some(tier) = cluster.tier_of(gone) {
        *smaller.cluster.tiers.get_mut(&tier).filter(|count| **count > 1)? -= 1;
    } else {
        smaller.cluster.spares -= 1;
    }

    let mut document = smaller.to_json_document();
    document["fault"].as_array_mut()?.retain_mut(|fault| rename(fault, gone));
    for op in document["op"].as_array_mut()? {
        // Renumber only `to`, because keys and values may happen to look like node names.
        if op.get_mut("to").is_some_and(|to| !rename(to, gone))
            && let Some(fields) = op.as_object_mut()
        {
            fields.remove("to");
        }
    }

    let scenario = parse_scenario(&smaller.name, &document.to_string(), &[]).ok()?;
    Some(ShrinkCandidate { scenario, seed: best.seed })
}

/// Updates the node names in a JSON value after node `gone` has been removed: higher-numbered nodes
/// move down by one, and list items that refer to `gone` are dropped. Returns `false` if the whole
/// value must be dropped too.
fn rename(value: &mut Value, gone: u64) -> bool {
    match value {
        Value::String(text) => {
            let number = text.strip_prefix('n').and_then(|number| number.parse::<u64>().ok());
            if let Some(number) = number.filter(|number| *number > gone) {
                *text = format!("n{}", number - 1);
            }
            number != Some(gone)
        }
        Value::Array(entries) => {
            let before = entries.len();
            entries.retain_mut(|entry| rename(entry, gone));
            before == 0 || !entries.is_empty()
        }
        Value::Object(fields) => fields.values_mut().all(|field| rename(field, gone)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_node_keeps_data_loss_a_minority() {
        for (nodes, before, after) in [(2, 1, 0), (4, 2, 1), (5, 1, 1), (3, 2, 2)] {
            let text = format!("about = 'x'\ncluster.nodes = {nodes}\nallow.data-loss = {before}");
            let scenario = parse_scenario("s.toml", &text, &[]).expect("valid scenario");
            let smaller =
                without_node(&ShrinkCandidate { scenario, seed: 1 }, 1).expect("a voter remains");
            assert_eq!(smaller.scenario.allow.data_loss, after);
        }
    }

    #[test]
    fn tier_keeps_its_last_node() {
        let text = "about = 'x'\ncluster = { nodes = 1, tiers = { a = 1, b = 2 } }";
        let scenario = parse_scenario("s.toml", text, &[]).expect("valid scenario");
        let best = ShrinkCandidate { scenario, seed: 1 };

        assert!(without_node(&best, 2).is_none());
        let smaller = without_node(&best, 3).expect("the tier has another node");
        assert_eq!(Vec::from_iter(smaller.scenario.cluster.tiers.into_values()), [1, 1]);
    }

    #[test]
    fn removing_node_renumbers_the_rest() {
        let text = r#"
            about = "x"
            cluster = { nodes = 4 }
            op = [{ client = 1, at = "1s", to = "n2", put = { key = "n2", value = "n4" } }]
            fault = [
              { crash = { at = "1s", for = "1s", node = "n2" } },
              { crash = { at = "2s", for = "1s", node = "n3" } },
              { partition = { at = "3s", for = "1s", groups = [["n1", "n2"], ["n3", "n4"]] } },
            ]
        "#;
        let scenario = parse_scenario("s.toml", text, &[]).expect("valid scenario");
        let smaller =
            without_node(&ShrinkCandidate { scenario, seed: 1 }, 2).expect("three nodes remain");
        let document = smaller.scenario.to_json_document();
        assert_eq!(document["cluster"]["nodes"], 3);
        let faults = document["fault"].as_array().expect("`fault` is an array");
        assert_eq!(faults.len(), 2, "the removed node's fault should be dropped");
        assert_eq!(faults[0]["crash"]["node"], "n2");
        let groups = serde_json::json!([["n1"], ["n2", "n3"]]);
        assert_eq!(faults[1]["partition"]["groups"], groups);
        let op = &document["op"][0];
        assert_eq!((op.get("to"), &op["put"]["value"]), (None, &Value::from("n4")));
    }
}
