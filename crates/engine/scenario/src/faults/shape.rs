//! Selection of the links and nodes that a fault affects.

use serde_json::{Value as Json, json};
use squall_sim::RngStream;
use squall_system::{NodeId, NodeSet};
use squall_trace::closest_match;

use super::field::FaultField;
use super::{Target, ends};
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Value};
use crate::schema::build::{one_or_more, reference};

/// A set of directed links between nodes. The variants are described for a partition, which cuts
/// the selected links.
///
/// Targets and random nodes are resolved when the fault starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkShape {
    /// Nodes can communicate only within their group. A node that is in no group is isolated.
    Groups(Vec<NodeSet>),
    /// The nodes are split randomly into two groups, the smaller of which is not a majority.
    Halves,
    /// The target can neither send nor receive.
    Isolate(Target),
    /// Every node can reach a majority, but no two nodes reach the same majority.
    MajorityRing,
    /// The nodes are split into two groups, and one random node can still reach both.
    Bridge,
    /// The target can receive but not send.
    Mute(Target),
    /// The target can send but not receive.
    Deaf(Target),
    /// Two random nodes cannot reach each other.
    Pair,
    /// One random link is cut in one direction.
    OneWay,
    /// The two nodes of each pair cannot reach each other.
    Pairs(Vec<(NodeId, NodeId)>),
    /// Nodes in the first list cannot send to nodes in the second.
    FromTo(Vec<Target>, Vec<Target>),
}

/// The shapes that take no parameters.
const PLAIN: [LinkShape; 5] = [
    LinkShape::Halves,
    LinkShape::MajorityRing,
    LinkShape::Bridge,
    LinkShape::Pair,
    LinkShape::OneWay,
];

/// The shapes that take a target, written as a suffix: `isolate-leader`, `mute-n2`.
const TARGETED: [fn(Target) -> LinkShape; 3] =
    [LinkShape::Isolate, LinkShape::Mute, LinkShape::Deaf];

impl LinkShape {
    /// Returns the shape's name in scenario files, without its target.
    fn name(&self) -> &'static str {
        match self {
            LinkShape::Groups(_) => "groups",
            LinkShape::Halves => "halves",
            LinkShape::Isolate(_) => "isolate",
            LinkShape::MajorityRing => "majority-ring",
            LinkShape::Bridge => "bridge",
            LinkShape::Mute(_) => "mute",
            LinkShape::Deaf(_) => "deaf",
            LinkShape::Pair => "pair",
            LinkShape::OneWay => "one-way",
            LinkShape::Pairs(_) => "pairs",
            LinkShape::FromTo(..) => "from-to",
        }
    }

    /// Returns the shapes that a random partition chooses from by default.
    fn defaults() -> Vec<LinkShape> {
        vec![
            LinkShape::Halves,
            LinkShape::Isolate(Target::Leader),
            LinkShape::Isolate(Target::Any),
            LinkShape::MajorityRing,
            LinkShape::Bridge,
            LinkShape::Mute(Target::Leader),
            LinkShape::Deaf(Target::Leader),
            LinkShape::Pair,
        ]
    }

    /// Parses a shape given either by name or as a table of endpoints.
    pub(super) fn read_one(reader: &mut Reader, node: &Node) -> Option<LinkShape> {
        if matches!(node.value, Value::Table(_)) {
            let table = reader.table(node, "this shape", &ends::KEYS);
            let key = ends::key(reader, table, &[])?;
            return ends::read(reader, table, key);
        }
        let text = reader.text(node)?;
        if let Some(shape) = PLAIN.into_iter().find(|shape| shape.name() == text) {
            return Some(shape);
        }
        for aimed in TARGETED {
            let rest = text.strip_prefix(aimed(Target::Any).name());
            if let Some(target) = rest.and_then(|rest| rest.strip_prefix('-')) {
                return Target::parse(reader, target, node.span).map(aimed);
            }
        }
        let names = PLAIN.iter().map(LinkShape::name).chain(["isolate-leader", "isolate-any"]);
        let help = match closest_match(&text, &names.collect::<Vec<_>>()) {
            Some(near) => format!("there is a shape named `{near}`"),
            None => "expected halves, majority-ring, bridge, pair, one-way, isolate-<target>, \
                 mute-<target> or deaf-<target> (for example, isolate-leader)"
                .to_owned(),
        };
        reader.error("S017", format!("unknown shape `{text}`"), node.span, "").help = Some(help);
        None
    }

    pub(super) fn write_one(&self) -> Json {
        let mut table = json!({});
        match self {
            named if ends::write(named, &mut table) => table,
            LinkShape::Isolate(target) | LinkShape::Mute(target) | LinkShape::Deaf(target) => {
                format!("{}-{target}", self.name()).into()
            }
            plain => plain.name().into(),
        }
    }

    /// Parses a fault's link selection, given by `shape` or by the endpoint keys.
    pub(super) fn read(reader: &mut Reader, table: Table<'_>) -> Option<LinkShape> {
        match ends::key(reader, table, &["shape"])? {
            "shape" => reader.optional(table, "shape", LinkShape::read_one),
            key => ends::read(reader, table, key),
        }
    }

    /// Serializes the shape into a fault's table, as the inverse of [`Shape::read`].
    pub(super) fn write(&self, table: &mut Json) {
        if !ends::write(self, table) {
            table["shape"] = self.write_one();
        }
    }

    /// Replaces the shape's target, if it has one, with `node`.
    pub(super) fn pin_target(&mut self, node: NodeId) {
        if let LinkShape::Isolate(target) | LinkShape::Mute(target) | LinkShape::Deaf(target) = self
        {
            *target = Target::Node(node);
        }
    }
}

/// The `shape` field of a fault. With `HAS_DEFAULTS`, a `[[swarm]]` entry may omit it.
pub(crate) struct Shapes<const HAS_DEFAULTS: bool>;

impl<const HAS_DEFAULTS: bool> FaultField for Shapes<HAS_DEFAULTS> {
    type Range = Vec<LinkShape>;
    type One = LinkShape;
    const REQUIRED_KEYS: [&'static [&'static str]; 2] =
        [if HAS_DEFAULTS { &[] } else { &["shape"] }, &[]];

    /// Only partitions track their shapes as variants. Covering each shape again for clogs and
    /// flaps would add little.
    fn variants() -> Vec<&'static str> {
        let aimed = TARGETED.map(|aimed| aimed(Target::Any));
        let named = [
            LinkShape::Groups(vec![]),
            LinkShape::Pairs(vec![]),
            LinkShape::FromTo(vec![], vec![]),
        ];
        let all = [&named[..], &PLAIN, &aimed].concat();
        all.iter().filter(|_| HAS_DEFAULTS).map(LinkShape::name).collect()
    }

    fn variants_of(shape: &LinkShape) -> Vec<&'static str> {
        if HAS_DEFAULTS { vec![shape.name()] } else { Vec::new() }
    }

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        match is_swarm {
            true => vec![("shape", one_or_more(reference("shape")))],
            false => [ends::schemas().to_vec(), vec![("shape", reference("shape"))]].concat(),
        }
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<LinkShape>> {
        if HAS_DEFAULTS && table.get("shape").is_none() {
            return Some(LinkShape::defaults());
        }
        reader.required(table, "shape", |r, n| r.nonempty_list(n, LinkShape::read_one))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<LinkShape> {
        LinkShape::read(reader, table)
    }

    fn write_range(shapes: &Vec<LinkShape>, table: &mut Json) {
        table["shape"] = shapes.iter().map(LinkShape::write_one).collect();
    }

    fn write(shape: &LinkShape, table: &mut Json) {
        shape.write(table);
    }

    fn draw(shapes: &Vec<LinkShape>, stream: &mut RngStream) -> LinkShape {
        stream.pick(shapes).clone()
    }

    fn pin_target(shape: &mut LinkShape, node: NodeId) {
        shape.pin_target(node);
    }
}
