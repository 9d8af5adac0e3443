//! Which links does a fault cut, hold or let flap?

use serde_json::{Value as Json, json};
use squall_sim::Stream;
use squall_system::{NodeId, NodeSet};
use squall_trace::nearest;

use super::part::Part;
use super::{Target, ends};
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Value};
use crate::schema::build::{one_or_more, reference};

/// Which links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Nodes of different groups do not hear each other; a node in no group hears nobody.
    Groups(Vec<NodeSet>),
    /// Two groups, drawn, the smaller one a minority.
    Halves,
    /// One node, resolved when the fault begins, hears nobody and is heard by nobody.
    Isolate(Target),
    /// Each node hears a majority, but no two the same one.
    MajorityRing,
    /// Two groups that only one node, drawn, can both hear.
    Bridge,
    /// One node, resolved when the fault begins, is not heard, but hears.
    Mute(Target),
    /// One node, resolved when the fault begins, does not hear, but is heard.
    Deaf(Target),
    /// Two nodes, drawn, do not hear each other; all others hear both.
    Pair,
    /// One node, drawn, does not hear one other; all else is heard.
    OneWay,
    /// Two nodes each that do not hear each other; all else is heard.
    Pairs(Vec<(NodeId, NodeId)>),
    /// The nodes of the second list, resolved when the fault begins, do not hear those of the first.
    FromTo(Vec<Target>, Vec<Target>),
}

/// The shapes without a target.
const PLAIN: [Shape; 5] =
    [Shape::Halves, Shape::MajorityRing, Shape::Bridge, Shape::Pair, Shape::OneWay];

/// The shapes with a target, which is written after their name: `isolate-leader`, `mute-n2`.
const AIMED: [fn(Target) -> Shape; 3] = [Shape::Isolate, Shape::Mute, Shape::Deaf];

impl Shape {
    /// Its name in scenarios, without the target.
    fn name(&self) -> &'static str {
        match self {
            Shape::Groups(_) => "groups",
            Shape::Halves => "halves",
            Shape::Isolate(_) => "isolate",
            Shape::MajorityRing => "majority-ring",
            Shape::Bridge => "bridge",
            Shape::Mute(_) => "mute",
            Shape::Deaf(_) => "deaf",
            Shape::Pair => "pair",
            Shape::OneWay => "one-way",
            Shape::Pairs(_) => "pairs",
            Shape::FromTo(..) => "from-to",
        }
    }

    /// The shapes from which a seed draws if the scenario names none.
    fn defaults() -> Vec<Shape> {
        vec![
            Shape::Halves,
            Shape::Isolate(Target::Leader),
            Shape::Isolate(Target::Any),
            Shape::MajorityRing,
            Shape::Bridge,
            Shape::Mute(Target::Leader),
            Shape::Deaf(Target::Leader),
            Shape::Pair,
        ]
    }

    /// A word, or a table that names the ends.
    pub(super) fn read_one(reader: &mut Reader, node: &Node) -> Option<Shape> {
        if matches!(node.value, Value::Table(_)) {
            let table = reader.table(node, "this shape", &ends::KEYS);
            let key = ends::key(reader, table, &[])?;
            return ends::read(reader, table, key);
        }
        let text = reader.text(node)?;
        if let Some(shape) = PLAIN.into_iter().find(|shape| shape.name() == text) {
            return Some(shape);
        }
        for aimed in AIMED {
            let rest = text.strip_prefix(aimed(Target::Any).name());
            if let Some(target) = rest.and_then(|rest| rest.strip_prefix('-')) {
                return Target::parse(reader, target, node.span).map(aimed);
            }
        }
        let names = PLAIN.iter().map(Shape::name).chain(["isolate-leader", "isolate-any"]);
        let help = match nearest(&text, &names.collect::<Vec<_>>()) {
            Some(near) => format!("there is a shape named `{near}`"),
            None => "expected halves, majority-ring, bridge, pair, one-way, or isolate-, mute- or \
                     deaf- with a target, as in isolate-leader"
                .to_owned(),
        };
        reader.problem("S017", format!("unknown shape `{text}`"), node.span, "").help = Some(help);
        None
    }

    pub(super) fn write_one(&self) -> Json {
        let mut table = json!({});
        match self {
            named if ends::write(named, &mut table) => table,
            Shape::Isolate(target) | Shape::Mute(target) | Shape::Deaf(target) => {
                format!("{}-{target}", self.name()).into()
            }
            plain => plain.name().into(),
        }
    }

    /// Reads the one that a fault has.
    pub(super) fn read(reader: &mut Reader, table: Table<'_>) -> Option<Shape> {
        match ends::key(reader, table, &["shape"])? {
            "shape" => reader.optional(table, "shape", Shape::read_one),
            key => ends::read(reader, table, key),
        }
    }

    /// Writes what [`Shape::read`] reads.
    pub(super) fn write(&self, table: &mut Json) {
        if !ends::write(self, table) {
            table["shape"] = self.write_one();
        }
    }

    /// Aims at this node what is aimed at a kind of node.
    pub(super) fn aim(&mut self, node: NodeId) {
        if let Shape::Isolate(target) | Shape::Mute(target) | Shape::Deaf(target) = self {
            *target = Target::Node(node);
        }
    }
}

/// The shape of a fault. If it has defaults, a drawn fault need not name any.
pub(crate) struct Shapes<const HAS_DEFAULTS: bool>;

impl<const HAS_DEFAULTS: bool> Part for Shapes<HAS_DEFAULTS> {
    type Range = Vec<Shape>;
    type One = Shape;
    const NEEDS: [&'static [&'static str]; 2] = [if HAS_DEFAULTS { &[] } else { &["shape"] }, &[]];

    /// Of a partition. Other faults have the same shapes, and a sweep need not see them again.
    fn variants() -> Vec<&'static str> {
        let aimed = AIMED.map(|aimed| aimed(Target::Any));
        let named = [Shape::Groups(vec![]), Shape::Pairs(vec![]), Shape::FromTo(vec![], vec![])];
        let all = [&named[..], &PLAIN, &aimed].concat();
        all.iter().filter(|_| HAS_DEFAULTS).map(Shape::name).collect()
    }

    fn variants_of(shape: &Shape) -> Vec<&'static str> {
        if HAS_DEFAULTS { vec![shape.name()] } else { Vec::new() }
    }

    fn keys(is_drawn: bool) -> Vec<(&'static str, Json)> {
        match is_drawn {
            true => vec![("shape", one_or_more(reference("shape")))],
            false => [ends::schemas().to_vec(), vec![("shape", reference("shape"))]].concat(),
        }
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<Shape>> {
        if HAS_DEFAULTS && table.get("shape").is_none() {
            return Some(Shape::defaults());
        }
        reader.required(table, "shape", |r, n| r.some(n, Shape::read_one))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Shape> {
        Shape::read(reader, table)
    }

    fn write_range(shapes: &Vec<Shape>, table: &mut Json) {
        table["shape"] = shapes.iter().map(Shape::write_one).collect();
    }

    fn write(shape: &Shape, table: &mut Json) {
        shape.write(table);
    }

    fn draw(shapes: &Vec<Shape>, stream: &mut Stream) -> Shape {
        stream.pick(shapes).clone()
    }

    fn aim(shape: &mut Shape, node: NodeId) {
        shape.aim(node);
    }
}
