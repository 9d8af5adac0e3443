//! Parameters of the `links`, `clog`, `flap` and `hold` faults, and the link overrides in
//! `[[net.link]]`.

use serde_json::{Value as Json, json};
use squall_environment::network::MAX_BANDWIDTH;
use squall_environment::{LinkConditions, NetworkOptions, RngStream};
use squall_system::options::{Delay, MILLISECOND, OptionKind, OptionValue, Options as _, Ppm};
use squall_system::{MessageKind, MessageName, Nanos};

use super::shape::{
    ENDPOINT_KEYS, Shapes, endpoint_schemas, exclusive_selector_key, read_endpoints,
};
use super::{FaultTarget, LinkSelector};
use crate::faults::field::{FaultField, KnobValues, parameters};
use crate::syntax::codec::{Between, Choice, ValueCodec};
use crate::syntax::quantity::{format_ppm, write_delay};
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{
    described, flag, list, one_or_more, one_or_range, properties, table, text,
};
use crate::syntax::source::Node;

const KIND: Choice<MessageKind> = Choice::new("message type");

/// The ranges from which each seed samples the link conditions of a `links` fault. Conditions that
/// are `None` stay unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkConditionsDistribution {
    /// The distribution of message delays.
    pub delay: Option<Delay>,
    /// The minimum and maximum probability that a message is lost.
    pub loss: Option<(Ppm, Ppm)>,
    /// The minimum and maximum probability that a message is duplicated.
    pub duplicate: Option<(Ppm, Ppm)>,
    /// The minimum and maximum probability that a message is reordered.
    pub reorder: Option<(Ppm, Ppm)>,
    /// The minimum and maximum probability that a message is corrupted.
    pub corrupt: Option<(Ppm, Ppm)>,
    /// The minimum and maximum bandwidth of each directed link, in bytes per second.
    pub bandwidth: Option<(u64, u64)>,
    /// Whether messages are delivered in the order in which they were sent.
    pub in_order: Option<bool>,
}

/// The `[net]` options that can be overridden per link.
const KEYS: [&str; 7] =
    ["delay", "loss", "duplicate", "reorder", "corrupt", "bandwidth", "in-order"];

/// The link conditions that are probabilities, in the order in which they are sampled.
const CHANCE_KEYS: [&str; 4] = ["loss", "duplicate", "reorder", "corrupt"];

impl LinkConditionsDistribution {
    fn read(reader: &mut Reader, table: Table<'_>, is_swarm: bool) -> LinkConditionsDistribution {
        let mut chance = |key| {
            reader.optional(table, key, |r, n| match is_swarm {
                true => r.range(n, Reader::ppm),
                false => r.ppm(n).map(|parts| (parts, parts)),
            })
        };
        let [loss, duplicate, reorder, corrupt] = CHANCE_KEYS.map(&mut chance);

        let bytes = |r: &mut Reader, n: &_| r.int(n, 1..=MAX_BANDWIDTH);
        LinkConditionsDistribution {
            delay: reader.optional(table, "delay", Reader::delay),
            loss,
            duplicate,
            reorder,
            corrupt,
            bandwidth: reader.optional(table, "bandwidth", |r, n| match is_swarm {
                true => r.range(n, bytes),
                false => bytes(r, n).map(|bytes| (bytes, bytes)),
            }),
            in_order: reader.optional(table, "in-order", Reader::flag),
        }
    }

    /// Returns link conditions that use the minimum of every range. After per-seed sampling, each
    /// range holds a single value, so these are the sampled conditions.
    fn lower_bounds(&self) -> LinkConditions {
        let min = |range: Option<(Ppm, Ppm)>| range.map(|range| range.0);
        LinkConditions {
            delay: self.delay,
            loss: min(self.loss),
            duplicate: min(self.duplicate),
            reorder: min(self.reorder),
            corrupt: min(self.corrupt),
            bandwidth: self.bandwidth.map(|range| range.0),
            in_order: self.in_order,
        }
    }
}

impl From<LinkConditions> for LinkConditionsDistribution {
    /// Converts fixed link conditions to a distribution in which each range holds a single value.
    fn from(conditions: LinkConditions) -> Self {
        let only = |value: Option<Ppm>| value.map(|value| (value, value));
        LinkConditionsDistribution {
            delay: conditions.delay,
            loss: only(conditions.loss),
            duplicate: only(conditions.duplicate),
            reorder: only(conditions.reorder),
            corrupt: only(conditions.corrupt),
            bandwidth: conditions.bandwidth.map(|value| (value, value)),
            in_order: conditions.in_order,
        }
    }
}

/// The link conditions of a fault, written with the same keys as in `[net]`.
impl FaultField for LinkConditions {
    type Range = LinkConditionsDistribution;
    type One = LinkConditions;

    fn variants() -> Vec<&'static str> {
        KEYS.to_vec()
    }

    fn variants_of(conditions: &LinkConditions) -> Vec<&'static str> {
        let mut table = json!({});
        LinkConditions::write(conditions, &mut table);
        KEYS.into_iter().filter(|key| table.get(key).is_some()).collect()
    }

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        let options = NetworkOptions::FIELDS.iter().filter(|field| KEYS.contains(&field.key));
        let key = |field: &'static squall_system::options::OptionField<NetworkOptions>| {
            let one = ValueCodec::<OptionValue>::schema(&field.kind);
            let has_range = is_swarm && !matches!(field.kind, OptionKind::Delay | OptionKind::Flag);
            let schema = if has_range { one_or_range(one) } else { one };
            (field.key, described(schema, field.description))
        };
        options.map(key).collect()
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<LinkConditionsDistribution> {
        Some(LinkConditionsDistribution::read(reader, table, true))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<LinkConditions> {
        Some(LinkConditionsDistribution::read(reader, table, false).lower_bounds())
    }

    fn write_range(links: &LinkConditionsDistribution, table: &mut Json) {
        if let Some(delay) = links.delay {
            table["delay"] = write_delay(delay);
        }

        let LinkConditionsDistribution { loss, duplicate, reorder, corrupt, .. } = *links;
        for (key, chance) in CHANCE_KEYS.into_iter().zip([loss, duplicate, reorder, corrupt]) {
            match chance {
                Some((min, max)) if min == max => table[key] = format_ppm(min).into(),
                Some((min, max)) => table[key] = json!([format_ppm(min), format_ppm(max)]),
                None => {}
            }
        }

        match links.bandwidth {
            Some((min, max)) if min == max => table["bandwidth"] = min.into(),
            Some((min, max)) => table["bandwidth"] = json!([min, max]),
            None => {}
        }

        if let Some(in_order) = links.in_order {
            table["in-order"] = in_order.into();
        }
    }

    fn write(conditions: &LinkConditions, table: &mut Json) {
        LinkConditions::write_range(&LinkConditionsDistribution::from(*conditions), table);
    }

    /// Samples each link condition for one seed. A random number is consumed even for absent
    /// conditions, so that adding or removing one doesn't change the values of the others.
    fn sample_knobs(
        links: &mut LinkConditionsDistribution,
        knobs: &mut RngStream,
        knob_values: &mut KnobValues,
    ) {
        let LinkConditionsDistribution { loss, duplicate, reorder, corrupt, bandwidth, .. } = links;
        for (name, range) in CHANCE_KEYS.into_iter().zip([loss, duplicate, reorder, corrupt]) {
            let (min, max) = range.unwrap_or_default();
            let value = knobs.uniform_between(min.into(), max.into());
            if let Some(range) = range {
                *range = (value as u32, value as u32);
                knob_values.push((name, value));
            }
        }

        let (min, max) = bandwidth.unwrap_or_default();
        let value = knobs.uniform_between(min, max);
        if let Some(range) = bandwidth {
            *range = (value, value);
            knob_values.push(("bandwidth", value));
        }
    }

    fn draw(range: &LinkConditionsDistribution, _: &mut RngStream) -> LinkConditions {
        range.lower_bounds()
    }
}

const PERIOD: OptionKind = OptionKind::Duration(MILLISECOND);

parameters! {
    /// The length of each half of a cycle: the links are down for this long, and then up for this
    /// long.
    Period("period"): (Nanos, Nanos) = Between(PERIOD, Nanos::MAX) => Nanos = PERIOD;
    /// Whether messages that are already in flight when the clog starts are held too. If false, only
    /// messages that are sent during the clog are held. Default: true.
    InFlight("in-flight"): bool = OptionKind::Flag => bool = OptionKind::Flag, or (true, true);
    /// Whether the message is delivered on time and a duplicate is held instead. Default: false.
    HoldsCopy("copy"): bool = OptionKind::Flag => bool = OptionKind::Flag, or (false, false);
}

/// The optional field that selects the links affected by a `links` fault. If it is omitted, the
/// fault affects all links.
pub(crate) struct OptionalShape;

impl FaultField for OptionalShape {
    type Range = Vec<LinkSelector>;
    type One = Option<LinkSelector>;

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        Shapes::<false>::keys(is_swarm)
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<LinkSelector>> {
        match table.get("shape") {
            Some(node) => reader.nonempty_list(node, LinkSelector::read_one),
            None => Some(Vec::new()),
        }
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Option<LinkSelector>> {
        let is_given = ENDPOINT_KEYS.iter().chain(&["shape"]).any(|key| table.get(key).is_some());
        if is_given { LinkSelector::read(reader, table).map(Some) } else { Some(None) }
    }

    fn write_range(shapes: &Vec<LinkSelector>, table: &mut Json) {
        if !shapes.is_empty() {
            table["shape"] = shapes.iter().map(LinkSelector::write_one).collect();
        }
    }

    fn write(shape: &Option<LinkSelector>, table: &mut Json) {
        if let Some(shape) = shape {
            shape.write(table);
        }
    }

    fn draw(shapes: &Vec<LinkSelector>, stream: &mut RngStream) -> Option<LinkSelector> {
        if shapes.is_empty() { None } else { Some(stream.choose(shapes).clone()) }
    }

    fn may_need_trigger(shapes: &Vec<LinkSelector>) -> bool {
        Shapes::<false>::may_need_trigger(shapes)
    }

    fn targets_mut(shape: &mut Option<LinkSelector>) -> Vec<&mut FaultTarget> {
        shape.as_mut().map(LinkSelector::targets_mut).unwrap_or_default()
    }
}

/// Selects messages by their type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageSelector {
    /// Selects messages by their role in the Raft protocol, regardless of the system under test.
    Kind(MessageKind),
    /// Selects messages by the type name that the system under test gives them.
    Name(MessageName),
}

impl MessageSelector {
    /// Returns the scenario key and the value that specify this selector.
    #[must_use]
    pub fn key_and_value(&self) -> (&'static str, &str) {
        match self {
            MessageSelector::Kind(kind) => ("kind", kind.name()),
            MessageSelector::Name(name) => ("message-name", name.as_str()),
        }
    }
}

/// The message types that a fault affects. An empty list selects all of them.
impl FaultField for Vec<MessageSelector> {
    type Range = Vec<MessageSelector>;
    type One = Vec<MessageSelector>;

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        properties! {
            /// The affected message types. Default: all.
            "kind": one_or_more(KIND.schema()),
            /// Message types to affect in addition to those in `kind`, named as the system under
            /// test names them in traces.
            "message-name": one_or_more(text()),
        }
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<MessageSelector>> {
        let kind =
            |reader: &mut Reader, node: &Node| KIND.read(reader, node).map(MessageSelector::Kind);
        let name = |reader: &mut Reader, node: &Node| {
            MessageName::new(&reader.nonempty(node)?).map(MessageSelector::Name)
        };

        let kinds =
            table.get("kind").map_or(Some(Vec::new()), |node| reader.nonempty_list(node, kind));
        let names = table
            .get("message-name")
            .map_or(Some(Vec::new()), |node| reader.nonempty_list(node, name));
        Some([kinds?, names?].concat())
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Vec<MessageSelector>> {
        Self::read_range(reader, table)
    }

    fn write_range(kinds: &Vec<MessageSelector>, table: &mut Json) {
        for (key, value) in kinds.iter().map(MessageSelector::key_and_value) {
            match table[key].as_array_mut() {
                Some(values) => values.push(value.into()),
                None => table[key] = json!([value]),
            }
        }
    }

    fn write(kinds: &Vec<MessageSelector>, table: &mut Json) {
        Self::write_range(kinds, table);
    }

    fn draw(kinds: &Vec<MessageSelector>, _: &mut RngStream) -> Vec<MessageSelector> {
        kinds.clone()
    }
}

/// A `[[net.link]]` entry: conditions that apply to some links for the whole run, such as the
/// latency between regions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkOptions {
    /// The affected links, selected by explicit node names.
    pub shape: LinkSelector,
    /// The affected message types. An empty list selects all of them.
    pub kinds: Vec<MessageSelector>,
    /// The conditions that override `[net]` on these links.
    pub quality: LinkConditions,
    /// Whether a run can pass even if this entry matches no message.
    pub optional: bool,
}

/// Returns the keys of a `[[net.link]]` entry with their schemas.
fn keys() -> Vec<(&'static str, Json)> {
    let optional = properties! {
        /// Allows the run to pass even if the entry matches no message. By default, such a run is
        /// inconclusive.
        "optional": flag(),
    };
    let selectors = Vec::<MessageSelector>::keys(false);
    [endpoint_schemas(), selectors, LinkConditions::keys(false), optional].concat()
}

impl LinkOptions {
    /// Parses one `[[net.link]]` entry.
    pub(crate) fn read(reader: &mut Reader, node: &Node) -> Option<LinkOptions> {
        let known: Vec<&str> = keys().into_iter().map(|(key, _)| key).collect();
        let table = reader.table(node, "[[net.link]]", &known);
        let kinds = Vec::<MessageSelector>::read(reader, table);
        let conditions = LinkConditions::read(reader, table);

        let key = exclusive_selector_key(reader, table, &[])?;
        let shape = read_endpoints(reader, table, key)?;
        if shape.endpoints().iter().any(|end| end.is_role()) {
            let message = "[[net.link]] cannot select nodes by role";
            reader.error("S023", message, node.span, "expected node or client names, or \"all\"");
        }

        if KEYS.iter().all(|key| table.get(key).is_none()) {
            let message = "this [[net.link]] entry changes nothing";
            let label = "expected `delay`, `loss` or another link condition";
            reader.error("S014", message, node.span, label);
        }

        let optional = reader.optional(table, "optional", Reader::flag).unwrap_or(false);
        Some(LinkOptions { shape, kinds: kinds?, quality: conditions?, optional })
    }

    /// Serializes the entry in scenario syntax.
    pub(crate) fn document(&self) -> Json {
        let mut entry = json!({});
        self.shape.write(&mut entry);
        Vec::<MessageSelector>::write(&self.kinds, &mut entry);
        LinkConditions::write(&self.quality, &mut entry);
        if self.optional {
            entry["optional"] = true.into();
        }
        entry
    }

    /// Returns the JSON schema of `[net]`, including `[[net.link]]`.
    pub(crate) fn network_schema() -> Json {
        let description = "Conditions for specific links that apply for the whole run, such as \
            the latency between regions.";
        let mut schema = <NetworkOptions as crate::syntax::codec::Section>::schema();
        schema["properties"]["link"] = described(list(table(&[], keys())), description);
        schema
    }
}
