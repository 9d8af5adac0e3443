//! The changes in each node's state.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use squall_system::NodeId;
use squall_trace::{Event, NodeState, StateTable};

/// The number of most recent terms to include for each log. The report draws only the end of a log.
const TERMS_MAX: usize = 8;

/// A node's state, as the JSON fields that the script reads.
type Fields = Map<String, Value>;

/// Records each node's state as a list of changes, so that the report's script doesn't have to
/// interpret events.
#[derive(Default)]
pub(crate) struct States {
    table: StateTable,
    last: BTreeMap<NodeId, Fields>,
    changes: BTreeMap<NodeId, Vec<Value>>,
}

impl States {
    /// Processes the next event. `index` is its position among the report's events or, if it is
    /// omitted from the report, the position of the last event before it.
    pub(crate) fn observe(&mut self, event: &Event, place: usize) {
        self.table.observe(event);
        let Some(node) = event.kind.about().node else { return };
        let Some(state) = self.table.node(node) else { return };
        let now = fields(state);
        let before = self.last.entry(node).or_default();
        let is_new = |(key, value): &(&String, &Value)| before.get(*key) != Some(*value);
        let change: Fields =
            now.iter().filter(is_new).map(|(key, value)| (key.clone(), value.clone())).collect();
        if !change.is_empty() {
            self.changes.entry(node).or_default().push(json!([place, change]));
            *before = now;
        }
    }

    /// Returns a list for each node, in which each item is an event index and the fields that
    /// changed at that event.
    pub(crate) fn finish(self) -> Value {
        let named = self.changes.into_iter().map(|(node, list)| (format!("n{node}"), list.into()));
        Value::Object(named.collect())
    }
}

fn fields(state: &NodeState) -> Fields {
    let fields = json!({
        "up": state.up,
        "inc": state.incarnation,
        "down": state.down,
        "role": state.role.name(),
        "term": state.term,
        "leader": state.leader,
        "commit": state.commit,
        "applied": state.applied,
        "last": state.last(),
        "terms": state.terms[state.terms.len().saturating_sub(TERMS_MAX)..],
        "synced": state.synced,
        "snapshot": state.snapshot_index,
        "error": state.disk_error.map(|error| error.name()),
    });
    match fields {
        Value::Object(fields) => fields,
        _ => unreachable!("an object was written"),
    }
}
