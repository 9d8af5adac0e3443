use serde_json::{Value as Json, json};
use squall_sim::{LinkConditions, NetworkOptions, RngStream};
use squall_system::MessageKind;

use super::field::FaultField;
use super::{LinkShape, Target, ends};
use crate::parse::codec::{Choice, ValueCodec};
use crate::parse::reader::{Reader, Table};
use crate::parse::source::Node;
use crate::schema::build::{described, one_or_more, reference, table};

/// The optional link selection of a `links` fault. Without one, the fault affects all links.
pub(crate) struct OptionalShape;

impl FaultField for OptionalShape {
    type Range = Vec<LinkShape>;
    type One = Option<LinkShape>;

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        match is_swarm {
            true => vec![("shape", one_or_more(reference("shape")))],
            false => [ends::schemas().to_vec(), vec![("shape", reference("shape"))]].concat(),
        }
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<LinkShape>> {
        match table.get("shape") {
            Some(node) => reader.nonempty_list(node, LinkShape::read_one),
            None => Some(Vec::new()),
        }
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Option<LinkShape>> {
        let is_given = ends::KEYS.iter().chain(&["shape"]).any(|key| table.get(key).is_some());
        if is_given { LinkShape::read(reader, table).map(Some) } else { Some(None) }
    }

    fn write_range(shapes: &Vec<LinkShape>, table: &mut Json) {
        if !shapes.is_empty() {
            table["shape"] = shapes.iter().map(LinkShape::write_one).collect();
        }
    }

    fn write(shape: &Option<LinkShape>, table: &mut Json) {
        if let Some(shape) = shape {
            shape.write(table);
        }
    }

    fn draw(shapes: &Vec<LinkShape>, stream: &mut RngStream) -> Option<LinkShape> {
        if shapes.is_empty() { None } else { Some(stream.pick(shapes).clone()) }
    }

    fn pin_target(shape: &mut Option<LinkShape>, node: squall_system::NodeId) {
        if let Some(shape) = shape {
            shape.pin_target(node);
        }
    }
}

const KIND: Choice<MessageKind> = Choice::new("message type");

/// The message types that a fault affects. An empty list selects all of them.
impl FaultField for Vec<MessageKind> {
    type Range = Vec<MessageKind>;
    type One = Vec<MessageKind>;

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        vec![(
            "kind",
            described(one_or_more(KIND.schema()), "The affected message types. Default: all."),
        )]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<MessageKind>> {
        match table.get("kind") {
            Some(node) => reader.nonempty_list(node, |r, n| KIND.read(r, n)),
            None => Some(Vec::new()),
        }
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Vec<MessageKind>> {
        Self::read_range(reader, table)
    }

    fn write_range(kinds: &Vec<MessageKind>, table: &mut Json) {
        if !kinds.is_empty() {
            table["kind"] = kinds.iter().map(|kind| kind.name()).collect();
        }
    }

    fn write(kinds: &Vec<MessageKind>, table: &mut Json) {
        Self::write_range(kinds, table);
    }

    fn draw(kinds: &Vec<MessageKind>, _: &mut RngStream) -> Vec<MessageKind> {
        kinds.clone()
    }
}

/// A `[[net.link]]` entry: conditions that apply to some links for the whole run, such as the
/// latency between regions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkOptions {
    /// The affected links, selected by explicit node names.
    pub shape: LinkShape,
    /// The affected message types. An empty list selects all of them.
    pub kinds: Vec<MessageKind>,
    /// The conditions that override `[net]` on these links.
    pub quality: LinkConditions,
}

/// Returns the keys of a `[[net.link]]` entry with their schemas.
fn keys() -> Vec<(&'static str, Json)> {
    [ends::schemas().to_vec(), Vec::<MessageKind>::keys(false), LinkConditions::keys(false)]
        .concat()
}

impl LinkOptions {
    /// Parses one `[[net.link]]` entry.
    pub(crate) fn read(reader: &mut Reader, node: &Node) -> Option<LinkOptions> {
        let known: Vec<&str> = keys().into_iter().map(|(key, _)| key).collect();
        let table = reader.table(node, "[[net.link]]", &known);
        let kinds = Vec::<MessageKind>::read(reader, table);
        let conditions = LinkConditions::read(reader, table);
        let key = ends::key(reader, table, &[])?;
        let shape = ends::read(reader, table, key)?;
        if let LinkShape::FromTo(from, to) = &shape
            && from.iter().chain(to).any(|end| !matches!(end, Target::Node(_) | Target::All))
        {
            let message = "[[net.link]] cannot select nodes by role".to_owned();
            reader.error("S023", message, node.span, "expected node names or \"all\"");
        }
        if LinkConditions::keys(false).iter().all(|(key, _)| table.get(key).is_none()) {
            let message = "this [[net.link]] entry changes nothing".to_owned();
            reader.error(
                "S014",
                message,
                node.span,
                "expected `delay`, `loss` or another link condition",
            );
        }
        Some(LinkOptions { shape, kinds: kinds?, quality: conditions? })
    }

    /// Serializes the entry in scenario syntax.
    pub(crate) fn document(&self) -> Json {
        let mut entry = json!({});
        self.shape.write(&mut entry);
        Vec::<MessageKind>::write(&self.kinds, &mut entry);
        LinkConditions::write(&self.quality, &mut entry);
        entry
    }

    /// Returns the JSON schema of `[net]`, including `[[net.link]]`.
    pub(crate) fn network_schema() -> Json {
        let description = "Conditions for specific links that apply for the whole run, such as the latency \
             between regions.";
        let mut schema = <NetworkOptions as crate::parse::codec::Section>::schema();
        schema["properties"]["link"] = crate::schema::build::list(table(&[], keys()), description);
        schema
    }
}
