//! Link selections that name their endpoints explicitly, with `groups`, `pairs` or `from` and `to`.

use serde_json::{Value as Json, json};
use squall_system::{NodeId, NodeSet};

use super::{LinkShape, Target};
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Value};
use crate::schema::build::{described, one_or_more, reference};

/// The keys that select links by their endpoints. They are mutually exclusive, except that `from`
/// and `to` can be combined.
pub(crate) const KEYS: [&str; 4] = ["groups", "pairs", "from", "to"];

/// Returns the schemas of the endpoint keys.
pub(crate) fn schemas() -> [(&'static str, Json); 4] {
    let ends = |description| described(one_or_more(reference("target")), description);
    let from = "The sending ends of the selected links. Default: all nodes.";
    [
        ("groups", reference("groups")),
        ("pairs", reference("pairs")),
        ("from", ends(from)),
        ("to", ends("The receiving ends of the selected links. Default: all nodes.")),
    ]
}

/// Returns the one endpoint key, or key from `others`, that the table contains. Reports an error if
/// there is none or more than one.
pub(super) fn key(
    reader: &mut Reader,
    table: Table<'_>,
    others: &[&'static str],
) -> Option<&'static str> {
    let has_only_to = table.get("from").is_none() && table.get("to").is_some();
    let end = if has_only_to { "to" } else { "from" };
    reader.exactly_one(table, &[&["groups", "pairs", end], others].concat())
}

/// Parses the shape under `key`, which must be an endpoint key.
pub(super) fn read(reader: &mut Reader, table: Table<'_>, key: &str) -> Option<LinkShape> {
    match key {
        "groups" => reader.optional(table, "groups", groups),
        "pairs" => reader.optional(table, "pairs", pairs),
        _ => {
            let mut ends = |key| match table.get(key) {
                Some(node) => reader.nonempty_list(node, Target::read_one),
                None => Some(vec![Target::All]),
            };
            let (from, to) = (ends("from"), ends("to"));
            Some(LinkShape::FromTo(from?, to?))
        }
    }
}

/// Serializes a shape that names its endpoints. Returns `false` for any other shape.
pub(super) fn write(shape: &LinkShape, table: &mut Json) -> bool {
    let name = |id: &NodeId| format!("n{id}");
    match shape {
        LinkShape::Groups(groups) => {
            let group = |group: &NodeSet| group.iter().map(|id| name(&id)).collect::<Vec<_>>();
            table["groups"] = groups.iter().map(group).collect();
        }
        LinkShape::Pairs(pairs) => {
            table["pairs"] = pairs.iter().map(|(a, b)| json!([name(a), name(b)])).collect();
        }
        LinkShape::FromTo(from, to) => {
            table["from"] = from.iter().map(Target::to_string).collect();
            table["to"] = to.iter().map(Target::to_string).collect();
        }
        _ => return false,
    }
    true
}

/// Parses a list of disjoint groups of nodes.
fn groups(reader: &mut Reader, node: &Node) -> Option<LinkShape> {
    let Value::List(lists) = &node.value else {
        reader.wrong_type(node, "a list of groups, such as [[\"n1\", \"n2\"], [\"n3\"]]");
        return None;
    };
    if lists.is_empty() {
        reader.error(
            "S024",
            "`groups` is empty".to_owned(),
            node.span,
            "expected at least one group",
        );
    }
    let mut seen = NodeSet::EMPTY;
    let mut groups = Vec::new();
    for list in lists {
        let mut group = NodeSet::EMPTY;
        reader.nonempty_list(list, |reader, node| {
            let id = reader.node_id(node)?;
            if seen.contains(id) {
                let message = format!("node `n{id}` appears more than once in `groups`");
                reader.error("S027", message, node.span, "again");
            }
            seen.insert(id);
            group.insert(id);
            Some(id)
        })?;
        groups.push(group);
    }
    Some(LinkShape::Groups(groups))
}

/// Parses a list of node pairs.
fn pairs(reader: &mut Reader, node: &Node) -> Option<LinkShape> {
    let Value::List(lists) = &node.value else {
        reader.wrong_type(node, "a list of pairs, such as [[\"n1\", \"n2\"]]");
        return None;
    };
    if lists.is_empty() {
        reader.error(
            "S024",
            "`pairs` is empty".to_owned(),
            node.span,
            "expected at least one pair",
        );
    }
    let pair = |reader: &mut Reader, list: &Node| {
        let Value::List(ends) = &list.value else {
            reader.wrong_type(list, "a pair of nodes, such as [\"n1\", \"n2\"]");
            return None;
        };
        let ids: Option<Vec<NodeId>> = ends.iter().map(|end| reader.node_id(end)).collect();
        match ids?[..] {
            [a, b] if a != b => Some((a, b)),
            _ => {
                let message = "invalid pair of nodes".to_owned();
                reader.error("S027", message, list.span, "expected two different nodes");
                None
            }
        }
    };
    let pairs: Option<Vec<_>> = lists.iter().map(|list| pair(reader, list)).collect();
    pairs.map(LinkShape::Pairs)
}
