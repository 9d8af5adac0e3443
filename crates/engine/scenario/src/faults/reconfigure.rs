use serde_json::{Value as Json, json};
use squall_sim::RngStream;
use squall_system::{ConfChange, NodeId, Transition};

use super::field::{FaultField, never_drawn};
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Value};
use crate::schema::build::{described, flag, one_or_more, reference};

pub(super) const JOINT: &str = "Use joint consensus even for a single-node change.";

/// A key that lists nodes, paired with the constructor of the change to apply to each.
type List = (&'static str, fn(NodeId) -> ConfChange);

const LISTS: [List; 3] = [
    ("add", ConfChange::AddVoter),
    ("learner", ConfChange::AddLearner),
    ("remove", ConfChange::Remove),
];

impl FaultField for Vec<ConfChange> {
    type One = Vec<ConfChange>;
    never_drawn!();

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        let change = json!({ "type": "string", "pattern": "^(add|learner|remove) n[1-9][0-9]*$" });
        let lists = LISTS.iter().map(|(key, _)| (*key, one_or_more(reference("node"))));
        let changes = described(
            one_or_more(change),
            "The changes as an ordered list, such as [\"add n4\", \"remove n1\"].",
        );
        lists.chain([("changes", changes)]).collect()
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Vec<ConfChange>> {
        let mut changes = Vec::new();
        for (key, make) in LISTS {
            let nodes = reader.optional(table, key, |r, n| r.list(n, Reader::node_id));
            changes.extend(nodes.unwrap_or_default().into_iter().map(make));
        }
        let listed = reader.optional(table, "changes", |r, n| r.list(n, change));
        let unread = ["add", "learner", "remove", "changes"].iter().any(|key| {
            let node = table.get(key);
            node.is_some_and(|node| !matches!(&node.value, Value::List(l) if l.is_empty()))
        });
        changes.extend(listed.unwrap_or_default());
        if changes.is_empty() && !unread {
            let message = "this `reconfigure` fault lists no changes".to_owned();
            let label = "expected `add`, `learner` or `remove`";
            reader.error("S024", message, table.span(), label);
        }
        Some(changes)
    }

    /// Uses the `add`, `learner` and `remove` lists if they preserve the order, and `changes`
    /// otherwise.
    fn write(changes: &Vec<ConfChange>, table: &mut Json) {
        if changes.is_empty() || !changes.is_sorted_by_key(list_of) {
            let lines = changes.iter().map(|c| format!("{} n{}", LISTS[list_of(c)].0, c.node()));
            table["changes"] = lines.collect();
            return;
        }
        for (nth, (key, _)) in LISTS.iter().enumerate() {
            let own = changes.iter().filter(|change| list_of(change) == nth);
            let names: Vec<String> = own.map(|change| format!("n{}", change.node())).collect();
            if !names.is_empty() {
                table[*key] = json!(names);
            }
        }
    }
}

/// Returns the index into [`LISTS`] for this type of change.
fn list_of(change: &ConfChange) -> usize {
    match change {
        ConfChange::AddVoter(_) => 0,
        ConfChange::AddLearner(_) => 1,
        ConfChange::Remove(_) => 2,
    }
}

/// Parses one item of `changes`, such as `add n4`.
fn change(reader: &mut Reader, node: &Node) -> Option<ConfChange> {
    let text = reader.text(node)?;
    let (verb, name) = text.split_once(' ').unwrap_or((&text, ""));
    let Some((_, make)) = LISTS.iter().find(|(known, _)| *known == verb) else {
        let label = "expected \"add n4\", \"learner n4\" or \"remove n4\"";
        reader.error("S017", format!("invalid membership change `{text}`"), node.span, label);
        return None;
    };
    let name = Node { span: node.span, value: Value::String(name.to_owned()) };
    reader.node_id(&name).map(make)
}

impl FaultField for Transition {
    type One = Transition;
    never_drawn!();

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        vec![("joint", described(flag(), JOINT))]
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Transition> {
        let joint = reader.optional(table, "joint", Reader::flag).unwrap_or(false);
        Some(if joint { Transition::Joint } else { Transition::Auto })
    }

    fn write(transition: &Transition, table: &mut Json) {
        table["joint"] = (*transition == Transition::Joint).into();
    }
}

/// The `to` field of a `transfer` fault.
pub(crate) struct TransferTarget;

impl FaultField for TransferTarget {
    type One = NodeId;
    never_drawn!();
    const REQUIRED_KEYS: [&'static [&'static str]; 2] = [&[], &["to"]];

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        vec![("to", reference("node"))]
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<NodeId> {
        reader.required(table, "to", Reader::node_id)
    }

    fn write(to: &NodeId, table: &mut Json) {
        table["to"] = format!("n{to}").into();
    }
}
