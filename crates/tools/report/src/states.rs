//! What was each node at each moment? For the page, as changes: so its script need not know what
//! events mean.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use squall_system::NodeId;
use squall_trace::{Event, NodeState, StateTable};

/// Of how many terms the page knows where they begin in a log: it draws the end of the log.
const TERMS_MAX: usize = 8;

/// The fields of a state, as the page reads them.
type Fields = Map<String, Value>;

/// The changes of the state of each node.
#[derive(Default)]
pub(crate) struct States {
    table: StateTable,
    last: BTreeMap<NodeId, Fields>,
    changes: BTreeMap<NodeId, Vec<Value>>,
}

impl States {
    /// Takes in the next event. `place` is where it is among the events of the page, or, if it is
    /// left out there, where the last one before it is.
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

    /// The changes of each node: the place of an event, and the fields that have other values
    /// after it.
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
