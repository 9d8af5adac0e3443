//! Parameters of the faults that change the membership or the leader.
//!
//! `reconfigure` and `transfer` name the affected nodes. `membership` only gives a kind of change
//! and bounds on the number of voters; the nemesis picks the nodes when the fault starts, based on
//! the leader's configuration at that time.

use serde_json::{Value as Json, json};
use squall_environment::RngStream;
use squall_system::options::Ppm;
use squall_system::{ConfChange, ConfTransition, NodeId};

use crate::faults::field::{FaultField, never_drawn};
use crate::syntax::codec::{Choice, ValueCodec};
use crate::syntax::quantity::{format_ppm, write_seed};
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{
    described, flag, int, matching, one_or_more, pair, properties, reference, seed,
};
use crate::syntax::source::{Node, Value};

pub(super) const JOINT: &str = "Use joint consensus even for a single-node change.";

const LISTS: [List; 3] = [
    ("add", ConfChange::AddVoter),
    ("learner", ConfChange::AddLearner),
    ("remove", ConfChange::Remove),
];

squall_system::named! {
    /// A kind of random membership change.
    ///
    /// A non-member is a node that has never joined the cluster or has been removed from it.
    pub enum MemberChangeKind {
        /// Adds a non-member directly as a voter.
        Add = "add",
        /// Adds a non-member as a learner.
        AddLearner = "add-learner",
        /// Promotes a learner to voter. If there is no learner, adds one first.
        Promote = "promote",
        /// Demotes a voter, possibly the leader, to learner.
        Demote = "demote",
        /// Removes a learner, or a voter other than the leader.
        Remove = "remove",
        /// Removes the leader.
        RemoveLeader = "remove-leader",
        /// Replaces a voter with a non-member in one joint change.
        Replace = "replace",
        /// Removes a voter and then adds it again.
        Rejoin = "rejoin",
        /// Adds one or more non-members as voters in a single change.
        Grow = "grow",
        /// Removes one or more voters in a single change.
        Shrink = "shrink",
        /// Switches to a random set of voters in a single change.
        Reshape = "reshape",
        /// Transfers leadership to another voter.
        Transfer = "transfer",
    }
}

/// The minimum and maximum number of voters. Random membership changes always keep the cluster
/// within these bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterBounds {
    /// The minimum number of voters, at least 1.
    pub min: u64,
    /// The maximum number of voters. Must not be less than the minimum.
    pub max: u64,
}

impl Default for VoterBounds {
    fn default() -> Self {
        VoterBounds { min: 3, max: 7 }
    }
}

/// The distribution from which random membership changes are sampled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberChangeDistribution {
    /// The kinds of change, sampled uniformly. Must not be empty.
    pub kinds: Vec<MemberChangeKind>,
    /// The probability that a single-node change also uses joint consensus.
    pub joint: Ppm,
    /// The bounds on the number of voters.
    pub voters: VoterBounds,
}

/// A random membership change, whose nodes are chosen when the fault starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberChange {
    /// The kind of change.
    pub kind: MemberChangeKind,
    /// The random seed that determines which of the eligible nodes are added or removed.
    pub seed: u64,
    /// Whether to use joint consensus even for a single-node change.
    pub joint: bool,
    /// The bounds on the number of voters.
    pub voters: VoterBounds,
}

const KIND: Choice<MemberChangeKind> = Choice::new("change");

impl FaultField for MemberChange {
    type Range = MemberChangeDistribution;
    type One = MemberChange;
    const REQUIRED_KEYS: [&'static [&'static str]; 2] = [&[], &["kind"]];

    fn variants() -> Vec<&'static str> {
        MemberChangeKind::ALL.map(MemberChangeKind::name).to_vec()
    }

    fn variants_of(change: &MemberChange) -> Vec<&'static str> {
        vec![change.kind.name()]
    }

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        let voters = "The minimum and maximum number of voters. Default: [3, 7].";
        let voters = described(pair(int(1, 63)), voters);
        match is_swarm {
            true => properties! {
                /// The kinds of change to choose from. Default: all.
                "kind": one_or_more(KIND.schema()),
                /// The probability that a single-node change also uses joint consensus.
                "joint": reference("chance"),
                "voters": voters,
            },
            false => properties! {
                /// The kind of change.
                "kind": KIND.schema(),
                /// The random seed used to choose which eligible nodes to change. Default: 0.
                "draw": seed(),
                "joint": described(flag(), JOINT),
                "voters": voters,
            },
        }
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<MemberChangeDistribution> {
        let kinds = KIND.read_list(reader, table, "kind");
        Some(MemberChangeDistribution {
            kinds: kinds.unwrap_or_else(|| MemberChangeKind::ALL.to_vec()),
            joint: reader.optional(table, "joint", Reader::ppm).unwrap_or(0),
            voters: reader.optional(table, "voters", voters).unwrap_or_default(),
        })
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<MemberChange> {
        let kind = reader.required(table, "kind", |r, n| KIND.read(r, n));
        let seed = reader.optional(table, "draw", Reader::seed).unwrap_or(0);
        let joint = reader.optional(table, "joint", Reader::flag).unwrap_or(false);
        let voters = reader.optional(table, "voters", voters).unwrap_or_default();
        Some(MemberChange { kind: kind?, seed, joint, voters })
    }

    fn write_range(swarm: &MemberChangeDistribution, table: &mut Json) {
        table["kind"] = swarm.kinds.iter().map(|kind| kind.name()).collect();
        table["joint"] = format_ppm(swarm.joint).into();
        table["voters"] = json!([swarm.voters.min, swarm.voters.max]);
    }

    fn write(change: &MemberChange, table: &mut Json) {
        table["kind"] = change.kind.name().into();
        table["draw"] = write_seed(change.seed);
        table["joint"] = change.joint.into();
        table["voters"] = json!([change.voters.min, change.voters.max]);
    }

    fn draw(swarm: &MemberChangeDistribution, stream: &mut RngStream) -> MemberChange {
        MemberChange {
            kind: *stream.choose(&swarm.kinds),
            seed: stream.next_u64() >> 16,
            joint: stream.with_probability(swarm.joint),
            voters: swarm.voters,
        }
    }
}

/// Parses voter bounds such as `[3, 7]`.
fn voters(reader: &mut Reader, node: &Node) -> Option<VoterBounds> {
    if node.items().len() != 2 {
        return reader.wrong_type(node, "the minimum and maximum number of voters, such as [3, 7]");
    }
    let (min, max) = reader.range(node, |r, n| r.int(n, 1..=63))?;
    Some(VoterBounds { min, max })
}

/// A key of a `reconfigure` fault, such as `add`, and a function that builds the membership change
/// for each node listed under that key.
type List = (&'static str, fn(NodeId) -> ConfChange);

impl FaultField for Vec<ConfChange> {
    type One = Vec<ConfChange>;
    never_drawn!();

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        properties! {
            /// The nodes to add as voters.
            "add": one_or_more(reference("node")),
            /// The nodes to add as learners.
            "learner": one_or_more(reference("node")),
            /// The nodes to remove.
            "remove": one_or_more(reference("node")),
            /// The changes as an ordered list, such as ["add n4", "remove n1"].
            "changes": one_or_more(matching("^(add|learner|remove) n[1-9][0-9]*$")),
        }
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Vec<ConfChange>> {
        let mut changes = Vec::new();
        for (key, make) in LISTS {
            let nodes = reader.optional(table, key, |r, n| r.list(n, Reader::node_id));
            changes.extend(nodes.unwrap_or_default().into_iter().map(make));
        }
        let listed = reader.optional(table, "changes", |r, n| r.list(n, change));
        changes.extend(listed.unwrap_or_default());

        // A key whose items are invalid has already caused an error.
        let has_items = ["add", "learner", "remove", "changes"].iter().any(|key| {
            let node = table.get(key);
            node.is_some_and(|node| !matches!(&node.value, Value::List(l) if l.is_empty()))
        });
        if changes.is_empty() && !has_items {
            let message = "this `reconfigure` fault lists no changes";
            let label = "list at least one node under `add`, `learner` or `remove`";
            reader.error("S024", message, table.span(), label);
        }
        Some(changes)
    }

    /// Serializes the changes as separate `add`, `learner` and `remove` lists if that preserves
    /// their order, and as a single `changes` list otherwise.
    fn write(changes: &Vec<ConfChange>, table: &mut Json) {
        if changes.is_empty() || !changes.is_sorted_by_key(list_of) {
            let lines = changes.iter().map(|c| format!("{} n{}", LISTS[list_of(c)].0, c.node()));
            table["changes"] = lines.collect();
            return;
        }

        for (nth, (key, _)) in LISTS.iter().enumerate() {
            let listed = changes.iter().filter(|change| list_of(change) == nth);
            let names: Vec<String> = listed.map(|change| format!("n{}", change.node())).collect();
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
        let message = format!("invalid membership change `{text}`");
        let label = "expected \"add n4\", \"learner n4\" or \"remove n4\"";
        return reader.reject("S017", message, node.span, label);
    };

    let name = Node { span: node.span, value: Value::String(name.to_owned()) };
    reader.node_id(&name).map(make)
}

impl FaultField for ConfTransition {
    type One = ConfTransition;
    never_drawn!();

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        vec![("joint", described(flag(), JOINT))]
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<ConfTransition> {
        let joint = reader.optional(table, "joint", Reader::flag).unwrap_or(false);
        Some(if joint { ConfTransition::Joint } else { ConfTransition::Auto })
    }

    fn write(transition: &ConfTransition, table: &mut Json) {
        table["joint"] = (*transition == ConfTransition::Joint).into();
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
