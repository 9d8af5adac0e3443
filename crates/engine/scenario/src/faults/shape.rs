//! Selection of the links and nodes that a fault affects.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value as Json, json};
use squall_environment::RngStream;
use squall_history::ClientName;
use squall_history::client::MAX_WORKLOAD_CLIENTS;
use squall_system::{ClientId, NodeId, NodeSet};

use crate::diagnostic::suggestion;
use crate::faults::field::FaultField;
use crate::syntax::reader::{Reader, Table, parse_node_name};
use crate::syntax::schema::{described, one_or_more, properties, reference};
use crate::syntax::source::{Node, Span, Value};
use crate::tier::TierName;

/// The TOML keys that select links by naming the nodes at their ends. The keys are mutually
/// exclusive, except that `from` and `to` can be combined.
pub(crate) const ENDPOINT_KEYS: [&str; 4] = ["groups", "pairs", "from", "to"];

/// A selection of directed network links, also called a shape.
///
/// Each variant is described by its effect in a partition, which cuts the selected links. Targets
/// and random nodes are resolved when the fault starts. A client's links are selected only if the
/// shape names that client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkSelector {
    /// Nodes and clients can communicate only within their group. A node that is in no group is
    /// isolated from the other nodes.
    Groups(Vec<LinkGroup>),
    /// The nodes are split randomly into two groups, the smaller of which is not a majority.
    Halves,
    /// The target can neither send nor receive.
    Isolate(FaultTarget),
    /// Every node can reach a majority, but no two nodes reach the same majority.
    MajorityRing,
    /// The nodes are split into two groups, and one random node can still reach both.
    Bridge,
    /// The target can receive but not send.
    Mute(FaultTarget),
    /// The target can send but not receive.
    Deaf(FaultTarget),
    /// Two random nodes cannot reach each other.
    Pair,
    /// One random link is cut in one direction.
    OneWay,
    /// The two ends of each pair cannot reach each other.
    Pairs(Vec<(Endpoint, Endpoint)>),
    /// The endpoints in the first list cannot send to those in the second.
    FromTo(Vec<Endpoint>, Vec<Endpoint>),
}

/// The nodes and clients on one side of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkGroup {
    /// The nodes in the group.
    pub nodes: NodeSet,
    /// Further nodes, selected by role when the fault starts. Each role selects a node that no group
    /// has yet. [`FaultTarget::All`], which is written `rest`, selects all remaining nodes.
    pub roles: Vec<FaultTarget>,
    /// The clients that can reach only the nodes in this group.
    pub clients: Vec<ClientId>,
}

/// The name in `groups` for the nodes that no other entry selects.
const REST: &str = "rest";

/// A node, set of nodes or client at one end of the links that a fault selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// One node or all nodes.
    Nodes(FaultTarget),
    /// One client, or the operator's machine, which is client 0.
    Client(ClientId),
}

/// The name of client 0.
const OPERATOR: &str = "operator";

impl Endpoint {
    /// Returns `true` if the endpoint depends on the state of the cluster or on a random choice.
    pub(crate) fn is_role(self) -> bool {
        !matches!(
            self,
            Endpoint::Client(_) | Endpoint::Nodes(FaultTarget::Node(_) | FaultTarget::All)
        )
    }

    fn client(self) -> Option<ClientId> {
        match self {
            Endpoint::Client(id) => Some(id),
            Endpoint::Nodes(_) => None,
        }
    }

    fn read(reader: &mut Reader, node: &Node) -> Option<Endpoint> {
        if matches!(&node.value, Value::String(name) if name == OPERATOR) {
            Some(Endpoint::Client(0))
        } else if is_client_name(node) {
            read_client(reader, node).map(Endpoint::Client)
        } else {
            FaultTarget::read_one(reader, node).map(Endpoint::Nodes)
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::Nodes(target) => target.fmt(f),
            Endpoint::Client(0) => f.write_str(OPERATOR),
            Endpoint::Client(id) => ClientName(*id).fmt(f),
        }
    }
}

/// Returns `true` if the value has the form of a client name, such as `c2` or `w1`.
fn is_client_name(node: &Node) -> bool {
    let Value::String(text) = &node.value else { return false };
    text.strip_prefix(['c', 'w']).is_some_and(|number| number.parse::<u64>().is_ok())
}

/// Parses the name of a client. The size of a workload depends on the system, so its clients
/// are only checked before a run.
fn read_client(reader: &mut Reader, node: &Node) -> Option<ClientId> {
    match &node.value {
        Value::String(name) if name.starts_with('w') => ClientName::parse(name).or_else(|| {
            let label = format!("expected a client from w1 to w{MAX_WORKLOAD_CLIENTS}");
            reader.reject("S025", "this client does not exist", node.span, label)
        }),
        _ => reader.client(node),
    }
}

/// The link selectors that take no parameters, such as `halves`.
const PLAIN: [LinkSelector; 5] = [
    LinkSelector::Halves,
    LinkSelector::MajorityRing,
    LinkSelector::Bridge,
    LinkSelector::Pair,
    LinkSelector::OneWay,
];

/// The link selectors that take a target node, which is written as a suffix: `isolate-leader`,
/// `mute-n2`.
const TARGETED: [fn(FaultTarget) -> LinkSelector; 3] =
    [LinkSelector::Isolate, LinkSelector::Mute, LinkSelector::Deaf];

impl LinkSelector {
    /// Returns the clients that this selector names explicitly.
    #[must_use]
    pub fn clients(&self) -> Vec<ClientId> {
        match self {
            LinkSelector::Groups(groups) => {
                groups.iter().flat_map(|group| &group.clients).copied().collect()
            }
            other => other.endpoints().into_iter().filter_map(Endpoint::client).collect(),
        }
    }

    /// Returns the endpoints that are listed in `pairs`, `from` or `to`, and the roles in `groups`.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        match self {
            LinkSelector::Groups(groups) => {
                groups.iter().flat_map(|group| &group.roles).copied().map(Endpoint::Nodes).collect()
            }
            LinkSelector::Pairs(pairs) => pairs.iter().flat_map(|&(a, b)| [a, b]).collect(),
            LinkSelector::FromTo(from, to) => [&from[..], to].concat(),
            _ => Vec::new(),
        }
    }

    /// Returns the selector's name as written in scenario files, without any target suffix.
    fn name(&self) -> &'static str {
        match self {
            LinkSelector::Groups(_) => "groups",
            LinkSelector::Halves => "halves",
            LinkSelector::Isolate(_) => "isolate",
            LinkSelector::MajorityRing => "majority-ring",
            LinkSelector::Bridge => "bridge",
            LinkSelector::Mute(_) => "mute",
            LinkSelector::Deaf(_) => "deaf",
            LinkSelector::Pair => "pair",
            LinkSelector::OneWay => "one-way",
            LinkSelector::Pairs(_) => "pairs",
            LinkSelector::FromTo(..) => "from-to",
        }
    }

    /// Returns the partition shapes that a random partition chooses from by default.
    fn defaults() -> Vec<LinkSelector> {
        vec![
            LinkSelector::Halves,
            LinkSelector::Isolate(FaultTarget::Leader),
            LinkSelector::Isolate(FaultTarget::Any),
            LinkSelector::MajorityRing,
            LinkSelector::Bridge,
            LinkSelector::Mute(FaultTarget::Leader),
            LinkSelector::Deaf(FaultTarget::Leader),
            LinkSelector::Pair,
        ]
    }

    /// Parses a link selection, written either as a shape name such as `halves` or as a table with
    /// `groups`, `pairs`, or `from` and `to`.
    pub(super) fn read_one(reader: &mut Reader, node: &Node) -> Option<LinkSelector> {
        if matches!(node.value, Value::Table(_)) {
            let table = reader.table(node, "this shape", &ENDPOINT_KEYS);
            let key = exclusive_selector_key(reader, table, &[])?;
            return read_endpoints(reader, table, key);
        }

        let text = reader.text(node)?;
        if let Some(shape) = PLAIN.into_iter().find(|shape| shape.name() == text) {
            return Some(shape);
        }
        for targeted in TARGETED {
            let rest = text.strip_prefix(targeted(FaultTarget::Any).name());
            if let Some(target) = rest.and_then(|rest| rest.strip_prefix('-')) {
                return FaultTarget::parse(reader, target, node.span).map(targeted);
            }
        }

        let names = PLAIN.iter().map(LinkSelector::name).chain(["isolate-leader", "isolate-any"]);
        let help = match suggestion("shape", &text, &names.collect::<Vec<_>>()) {
            Some(help) => help,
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
            named if write_endpoints(named, &mut table) => table,
            LinkSelector::Isolate(target)
            | LinkSelector::Mute(target)
            | LinkSelector::Deaf(target) => format!("{}-{target}", self.name()).into(),
            plain => plain.name().into(),
        }
    }

    /// Parses the links that a fault affects, from its `shape`, `groups`, `pairs`, or `from` and
    /// `to` keys.
    pub(super) fn read(reader: &mut Reader, table: Table<'_>) -> Option<LinkSelector> {
        match exclusive_selector_key(reader, table, &["shape"])? {
            "shape" => reader.optional(table, "shape", LinkSelector::read_one),
            key => read_endpoints(reader, table, key),
        }
    }

    /// Serializes the link selection into a fault's table, as the inverse of
    /// [`LinkSelector::read`].
    pub(super) fn write(&self, table: &mut Json) {
        if !write_endpoints(self, table) {
            table["shape"] = self.write_one();
        }
    }

    /// Returns every target that this selector refers to.
    pub(super) fn targets_mut(&mut self) -> Vec<&mut FaultTarget> {
        let ends: Vec<&mut Endpoint> = match self {
            LinkSelector::Isolate(target)
            | LinkSelector::Mute(target)
            | LinkSelector::Deaf(target) => return vec![target],
            LinkSelector::Groups(groups) => {
                return groups.iter_mut().flat_map(|group| &mut group.roles).collect();
            }
            LinkSelector::Pairs(pairs) => pairs.iter_mut().flat_map(|(a, b)| [a, b]).collect(),
            LinkSelector::FromTo(from, to) => from.iter_mut().chain(to).collect(),
            _ => Vec::new(),
        };

        let targets = ends.into_iter().filter_map(|end| match end {
            Endpoint::Nodes(target) => Some(target),
            Endpoint::Client(_) => None,
        });
        targets.collect()
    }
}

/// The `shape` field of a fault, which selects the affected links. If `HAS_DEFAULTS` is true, a
/// `[[swarm]]` table may omit the field and gets a default list of shapes.
pub(crate) struct Shapes<const HAS_DEFAULTS: bool>;

impl<const HAS_DEFAULTS: bool> FaultField for Shapes<HAS_DEFAULTS> {
    type Range = Vec<LinkSelector>;
    type One = LinkSelector;
    const REQUIRED_KEYS: [&'static [&'static str]; 2] =
        [if HAS_DEFAULTS { &[] } else { &["shape"] }, &[]];

    /// Returns the names of all shapes for partitions, and nothing for other faults. Sweeps report
    /// the coverage of each shape only for partitions.
    fn variants() -> Vec<&'static str> {
        if !HAS_DEFAULTS {
            return Vec::new();
        }

        let targeted = TARGETED.map(|targeted| targeted(FaultTarget::Any));
        let named = [
            LinkSelector::Groups(vec![]),
            LinkSelector::Pairs(vec![]),
            LinkSelector::FromTo(vec![], vec![]),
        ];
        let all = [&named[..], &PLAIN, &targeted].concat();
        all.iter().map(LinkSelector::name).collect()
    }

    fn variants_of(shape: &LinkSelector) -> Vec<&'static str> {
        if HAS_DEFAULTS { vec![shape.name()] } else { Vec::new() }
    }

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        if !is_swarm {
            return [endpoint_schemas(), vec![("shape", reference("shape"))]].concat();
        }

        let mut description = "The links to affect. Each generated fault picks one of these \
                               shapes. See `squall explain fault.partition.shape`."
            .to_owned();
        if HAS_DEFAULTS {
            let shapes = LinkSelector::defaults();
            let names: Vec<_> = shapes.iter().map(|shape| shape.write_one().to_string()).collect();
            description += &format!(" Default: {}.", names.join(", "));
        }
        vec![("shape", described(one_or_more(reference("shape")), &description))]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<LinkSelector>> {
        if HAS_DEFAULTS && table.get("shape").is_none() {
            return Some(LinkSelector::defaults());
        }
        reader.required(table, "shape", |r, n| r.nonempty_list(n, LinkSelector::read_one))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<LinkSelector> {
        LinkSelector::read(reader, table)
    }

    fn write_range(shapes: &Vec<LinkSelector>, table: &mut Json) {
        table["shape"] = shapes.iter().map(LinkSelector::write_one).collect();
    }

    fn write(shape: &LinkSelector, table: &mut Json) {
        shape.write(table);
    }

    fn draw(shapes: &Vec<LinkSelector>, stream: &mut RngStream) -> LinkSelector {
        stream.choose(shapes).clone()
    }

    fn may_need_trigger(shapes: &Vec<LinkSelector>) -> bool {
        let mut shapes = shapes.clone();
        shapes.iter_mut().flat_map(LinkSelector::targets_mut).any(|target| target.needs_trigger())
    }

    fn targets_mut(shape: &mut LinkSelector) -> Vec<&mut FaultTarget> {
        shape.targets_mut()
    }
}

/// Returns the JSON schemas of the keys `groups`, `pairs`, `from` and `to`.
pub(crate) fn endpoint_schemas() -> Vec<(&'static str, Json)> {
    properties! {
        "groups": reference("groups"),
        "pairs": reference("pairs"),
        /// The nodes or clients at the sending end of the affected links. Default: all nodes.
        "from": one_or_more(reference("endpoint")),
        /// The nodes or clients at the receiving end of the affected links. Default: all nodes.
        "to": one_or_more(reference("endpoint")),
    }
}

/// Returns the key that the table uses to select links: `groups`, `pairs`, `from` or `to`, or a key
/// in `others`. Reports an error if the table has none of them, or has conflicting ones.
pub(super) fn exclusive_selector_key(
    reader: &mut Reader,
    table: Table<'_>,
    others: &[&'static str],
) -> Option<&'static str> {
    let has_only_to = table.get("from").is_none() && table.get("to").is_some();
    let end = if has_only_to { "to" } else { "from" };
    reader.exactly_one(table, &[&["groups", "pairs", end], others].concat())
}

/// Parses a link selection that names nodes explicitly. `key` must be `groups`, `pairs`, `from` or
/// `to`.
pub(super) fn read_endpoints(
    reader: &mut Reader,
    table: Table<'_>,
    key: &str,
) -> Option<LinkSelector> {
    match key {
        "groups" => reader.optional(table, "groups", groups),
        "pairs" => reader.optional(table, "pairs", pairs),
        _ => {
            let mut ends = |key| match table.get(key) {
                Some(node) => reader.nonempty_list(node, Endpoint::read),
                None => Some(vec![Endpoint::Nodes(FaultTarget::All)]),
            };
            let from = ends("from");
            let to = ends("to");
            Some(LinkSelector::FromTo(from?, to?))
        }
    }
}

/// Serializes a link selector that uses the `groups`, `pairs`, or `from` and `to` keys, and returns
/// `true`. For any other selector, writes nothing and returns `false`.
pub(super) fn write_endpoints(shape: &LinkSelector, table: &mut Json) -> bool {
    match shape {
        LinkSelector::Groups(groups) => {
            let names = |group: &LinkGroup| {
                let nodes = group.nodes.iter().map(|id| format!("n{id}"));
                let roles = group.roles.iter().map(|role| match role {
                    FaultTarget::All => REST.to_owned(),
                    role => role.to_string(),
                });
                nodes
                    .chain(roles)
                    .chain(group.clients.iter().map(|id| ClientName(*id).to_string()))
                    .collect::<Vec<_>>()
            };
            table["groups"] = groups.iter().map(names).collect();
        }
        LinkSelector::Pairs(pairs) => {
            table["pairs"] =
                pairs.iter().map(|(a, b)| json!([a.to_string(), b.to_string()])).collect();
        }
        LinkSelector::FromTo(from, to) => {
            table["from"] = from.iter().map(Endpoint::to_string).collect();
            table["to"] = to.iter().map(Endpoint::to_string).collect();
        }
        _ => return false,
    }
    true
}

/// Parses a list of disjoint groups of nodes and clients.
fn groups(reader: &mut Reader, node: &Node) -> Option<LinkSelector> {
    let Value::List(lists) = &node.value else {
        return reader.wrong_type(node, "a list of groups, such as [[\"n1\", \"n2\"], [\"n3\"]]");
    };
    if lists.is_empty() {
        reader.error("S024", "`groups` is empty", node.span, "expected at least one group");
    }

    let mut seen = BTreeSet::new();
    let mut groups = Vec::new();
    for list in lists {
        let mut group = LinkGroup::default();
        reader
            .nonempty_list(list, |reader, node| add_member(reader, node, &mut group, &mut seen))?;
        groups.push(group);
    }
    Some(LinkSelector::Groups(groups))
}

/// Parses a node, role or client and adds it to `group`. `seen` describes the members of all groups
/// so far, which must not be repeated.
fn add_member(
    reader: &mut Reader,
    node: &Node,
    group: &mut LinkGroup,
    seen: &mut BTreeSet<String>,
) -> Option<()> {
    let name = if is_client_name(node) {
        let id = read_client(reader, node)?;
        group.clients.push(id);
        format!("client `{}`", ClientName(id))
    } else if matches!(&node.value, Value::String(text) if text == REST) {
        group.roles.push(FaultTarget::All);
        format!("`{REST}`")
    } else {
        match FaultTarget::read_one(reader, node)? {
            FaultTarget::Node(id) => {
                group.nodes.insert(id);
                format!("node `n{id}`")
            }
            FaultTarget::All => {
                let label = format!("use \"{REST}\" for the nodes that no other entry selects");
                return reader.reject("S023", "a group can't contain `all`", node.span, label);
            }
            role => {
                group.roles.push(role);
                // A random role may be repeated, because it selects another node each time.
                if role.is_random() {
                    return Some(());
                }
                format!("`{role}`")
            }
        }
    };

    let message = format!("{name} appears more than once in `groups`");
    if !seen.insert(name) {
        reader.error("S027", message, node.span, "again");
    }
    Some(())
}

/// Parses a list of pairs of endpoints.
fn pairs(reader: &mut Reader, node: &Node) -> Option<LinkSelector> {
    let Value::List(lists) = &node.value else {
        return reader.wrong_type(node, "a list of pairs, such as [[\"n1\", \"n2\"]]");
    };
    if lists.is_empty() {
        reader.error("S024", "`pairs` is empty", node.span, "expected at least one pair");
    }

    let pair = |reader: &mut Reader, list: &Node| {
        let Value::List(ends) = &list.value else {
            return reader.wrong_type(list, "a pair of nodes, such as [\"n1\", \"n2\"]");
        };
        let ends: Option<Vec<_>> = ends.iter().map(|end| Endpoint::read(reader, end)).collect();
        match ends?[..] {
            [a, b] if a != b && (a.client().is_none() || b.client().is_none()) => Some((a, b)),
            _ => {
                let label = "expected two different nodes, or a client and a node";
                reader.reject("S027", "invalid pair of nodes", list.span, label)
            }
        }
    };
    let pairs: Option<Vec<_>> = lists.iter().map(|list| pair(reader, list)).collect();
    pairs.map(LinkSelector::Pairs)
}

/// The node or nodes that a fault affects, resolved when the fault starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultTarget {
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
    /// A random running node that is not a voter: a learner, or a node that is joining or has been
    /// removed. If there is none, a random follower.
    NonVoter,
    /// A random running node of one of the cluster's [tiers](crate::ClusterOptions::tiers).
    Tier(TierName),
    /// The node at which the triggering event occurred. For a membership change or transfer
    /// request and for its outcome, this is the node that the request names.
    Subject,
    /// The other node in the event that triggered the fault, such as the recipient of a message or
    /// the candidate of a vote. If the event has none, this is the leader, or a random follower if
    /// the subject is the leader.
    Peer,
}

impl fmt::Display for FaultTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FaultTarget::Node(id) => return write!(f, "n{id}"),
            FaultTarget::Tier(tier) => return write!(f, "tier:{tier}"),
            FaultTarget::Leader => "leader",
            FaultTarget::Follower => "follower",
            FaultTarget::Any => "any",
            FaultTarget::All => "all",
            FaultTarget::NonVoter => "non-voter",
            FaultTarget::Subject => "subject",
            FaultTarget::Peer => "peer",
        })
    }
}

impl FaultTarget {
    /// The targets that don't name a node.
    pub(crate) const ROLES: [FaultTarget; 7] = {
        use FaultTarget::{All, Any, Follower, Leader, NonVoter, Peer, Subject};
        [Leader, Follower, Any, All, NonVoter, Subject, Peer]
    };

    /// Returns `true` if the target is a node of the event that triggered the fault.
    #[must_use]
    pub fn needs_trigger(self) -> bool {
        matches!(self, FaultTarget::Subject | FaultTarget::Peer)
    }

    /// Returns `true` if the target is chosen at random from several nodes.
    #[must_use]
    pub fn is_random(self) -> bool {
        matches!(
            self,
            FaultTarget::Follower | FaultTarget::Any | FaultTarget::NonVoter | FaultTarget::Tier(_)
        )
    }

    /// Parses a target from `text`, reporting errors at `span`.
    pub(super) fn parse(reader: &mut Reader, text: &str, span: Span) -> Option<FaultTarget> {
        if let Some(id) = parse_node_name(text) {
            return reader.known_node(id, span).map(FaultTarget::Node);
        }
        if let Some(tier) = text.strip_prefix("tier:") {
            return TierName::parse_known(reader, tier, span).map(FaultTarget::Tier);
        }

        let found = FaultTarget::ROLES.into_iter().find(|role| role.to_string() == text);
        if found.is_none() {
            let roles = FaultTarget::ROLES.map(|role| format!("\"{role}\"")).join(", ");
            let label = format!("expected a node such as \"n2\", \"tier:NAME\", or one of {roles}");
            reader.error("S023", format!("invalid target `{text}`"), span, label);
        }
        found
    }

    pub(super) fn read_one(reader: &mut Reader, node: &Node) -> Option<FaultTarget> {
        let text = reader.text(node)?;
        FaultTarget::parse(reader, &text, node.span)
    }
}

/// Parses the node that a fault affects from the `target` key or, in a scripted fault,
/// alternatively from the `node` key.
impl FaultField for FaultTarget {
    type Range = Vec<FaultTarget>;
    type One = FaultTarget;

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        match is_swarm {
            true => properties! {
                /// The nodes to affect. Each generated fault picks one of these targets. Default:
                /// any. See `squall explain fault.crash.target`.
                "target": one_or_more(reference("target")),
            },
            false => vec![("node", reference("node")), ("target", reference("target"))],
        }
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<FaultTarget>> {
        let targets =
            reader.optional(table, "target", |r, n| r.nonempty_list(n, FaultTarget::read_one));
        Some(targets.unwrap_or_else(|| vec![FaultTarget::Any]))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<FaultTarget> {
        match reader.exactly_one(table, &["node", "target"]) {
            Some("node") => reader.optional(table, "node", Reader::node_id).map(FaultTarget::Node),
            _ => reader.optional(table, "target", FaultTarget::read_one),
        }
    }

    fn write_range(targets: &Vec<FaultTarget>, table: &mut Json) {
        table["target"] = targets.iter().map(FaultTarget::to_string).collect();
    }

    fn write(target: &FaultTarget, table: &mut Json) {
        let key = if matches!(target, FaultTarget::Node(_)) { "node" } else { "target" };
        table[key] = target.to_string().into();
    }

    fn draw(targets: &Vec<FaultTarget>, stream: &mut RngStream) -> FaultTarget {
        *stream.choose(targets)
    }

    fn may_need_trigger(targets: &Vec<FaultTarget>) -> bool {
        targets.iter().any(|target| target.needs_trigger())
    }

    fn targets_mut(target: &mut FaultTarget) -> Vec<&mut FaultTarget> {
        vec![target]
    }
}
