use std::fmt;

use serde_json::Value as Json;
use squall_sim::RngStream;
use squall_system::NodeId;

use super::field::FaultField;
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Span};
use crate::parse::values::parse_node;
use crate::schema::build::{one_or_more, reference};

/// The node or nodes that a fault affects, resolved when the fault starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A specific node.
    Node(NodeId),
    /// The leader with the highest term, or a random running node if there is no leader.
    Leader,
    /// A random running node other than the leader.
    Follower,
    /// A random running node.
    Any,
    /// All running nodes.
    All,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Target::Node(id) => return write!(f, "n{id}"),
            Target::Leader => "leader",
            Target::Follower => "follower",
            Target::Any => "any",
            Target::All => "all",
        })
    }
}

impl Target {
    /// Parses a target from `text`, reporting errors at `span`.
    pub(super) fn parse(reader: &mut Reader, text: &str, span: Span) -> Option<Target> {
        if let Some(id) = parse_node(text) {
            return reader.known_node(id, span).map(Target::Node);
        }
        let roles = [Target::Leader, Target::Follower, Target::Any, Target::All];
        let found = roles.into_iter().find(|role| role.to_string() == text);
        if found.is_none() {
            let label =
                "expected a node such as \"n2\", or \"leader\", \"follower\", \"any\" or \"all\"";
            reader.error("S023", format!("invalid target `{text}`"), span, label);
        }
        found
    }

    pub(super) fn read_one(reader: &mut Reader, node: &Node) -> Option<Target> {
        let text = reader.text(node)?;
        Target::parse(reader, &text, node.span)
    }
}

/// The `target` key. A scripted fault can use `node` instead.
impl FaultField for Target {
    type Range = Vec<Target>;
    type One = Target;

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        match is_swarm {
            true => vec![("target", one_or_more(reference("target")))],
            false => vec![("node", reference("node")), ("target", reference("target"))],
        }
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<Target>> {
        let targets = reader.optional(table, "target", |r, n| r.nonempty_list(n, Target::read_one));
        Some(targets.unwrap_or_else(|| vec![Target::Any]))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Target> {
        match reader.exactly_one(table, &["node", "target"]) {
            Some("node") => reader.optional(table, "node", Reader::node_id).map(Target::Node),
            _ => reader.optional(table, "target", Target::read_one),
        }
    }

    fn write_range(targets: &Vec<Target>, table: &mut Json) {
        table["target"] = targets.iter().map(Target::to_string).collect();
    }

    fn write(target: &Target, table: &mut Json) {
        let key = if matches!(target, Target::Node(_)) { "node" } else { "target" };
        table[key] = target.to_string().into();
    }

    fn draw(targets: &Vec<Target>, stream: &mut RngStream) -> Target {
        *stream.pick(targets)
    }

    fn pin_target(target: &mut Target, node: NodeId) {
        *target = Target::Node(node);
    }
}
