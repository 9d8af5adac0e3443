//! Changes of the membership that the nemesis makes by itself: which kinds, and within which bounds.
//! Which nodes change is found when the change begins, from what the leader knows then.

use serde_json::{Value as Json, json};
use squall_sim::Stream;
use squall_system::options::Ppm;

use super::part::Part;
use crate::parse::form::{Choice, Form};
use crate::parse::quantity::write_ppm;
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Value};
use crate::schema::build::{described, flag, one_or_more, reference};

squall_system::named! {
    /// A kind of change. "An outsider" is a node that is no member: it never was one, or it was
    /// removed.
    pub enum MemberKind {
        /// An outsider becomes a voter at once.
        Add = "add",
        /// An outsider becomes a learner.
        AddLearner = "add-learner",
        /// A learner becomes a voter.
        Promote = "promote",
        /// A voter becomes a learner; it may be the leader.
        Demote = "demote",
        /// A voter that does not lead, or a learner, is removed.
        Remove = "remove",
        /// The leader removes itself.
        RemoveLeader = "remove-leader",
        /// An outsider takes the place of a voter, in one joint change.
        Replace = "replace",
        /// A voter is removed and, when that is done, added again.
        Rejoin = "rejoin",
        /// Several outsiders become voters in one joint change.
        Grow = "grow",
        /// Several voters are removed in one joint change.
        Shrink = "shrink",
        /// A new set of voters, drawn from all nodes, in one joint change.
        Reshape = "reshape",
        /// Leadership is handed to another voter.
        Transfer = "transfer",
    }
}

/// How many voters the nemesis leaves: it makes no change that would lead out of this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterBounds {
    /// The fewest, from 1.
    pub least: u64,
    /// The most, not below `least`.
    pub most: u64,
}

impl Default for VoterBounds {
    fn default() -> Self {
        VoterBounds { least: 3, most: 7 }
    }
}

/// What random changes of the membership are drawn from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRange {
    /// The kinds, each as likely as the others. Not empty.
    pub kinds: Vec<MemberKind>,
    /// Chance that a change of one node goes by joint consensus, too.
    pub joint: Ppm,
    /// How many voters there may be.
    pub voters: VoterBounds,
}

/// One change, to be resolved when it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberChange {
    /// Its kind.
    pub kind: MemberKind,
    /// The number that chooses among the nodes that fit.
    pub draw: u64,
    /// Whether it goes by joint consensus even if one step would do.
    pub joint: bool,
    /// How many voters there may be.
    pub voters: VoterBounds,
}

const KIND: Choice<MemberKind> = Choice::new("change");

impl Part for MemberChange {
    type Range = MemberRange;
    type One = MemberChange;
    const NEEDS: [&'static [&'static str]; 2] = [&[], &["kind"]];

    fn variants() -> Vec<&'static str> {
        MemberKind::ALL.map(MemberKind::name).to_vec()
    }

    fn variants_of(change: &MemberChange) -> Vec<&'static str> {
        vec![change.kind.name()]
    }

    fn keys(is_drawn: bool) -> Vec<(&'static str, Json)> {
        let kind = KIND.schema();
        let voters = json!({
            "type": "array",
            "items": { "type": "integer", "minimum": 1, "maximum": 63 },
            "minItems": 2,
            "maxItems": 2,
        });
        let voters = described(voters, "The fewest and the most voters. Default: [3, 7].");
        if is_drawn {
            let joint = "Chance that a change of one node goes by joint consensus, too.";
            return vec![
                ("kind", described(one_or_more(kind), "What changes. Default: any of these.")),
                ("joint", described(reference("chance"), joint)),
                ("voters", voters),
            ];
        }
        let draw = json!({ "anyOf": [
            { "type": "integer", "minimum": 0 },
            { "type": "string", "pattern": "^[0-9]+$" },
        ]});
        vec![
            ("kind", described(kind, "What changes.")),
            ("draw", described(draw, "Chooses among the nodes that fit. Default: 0.")),
            ("joint", described(flag(), super::reconfigure::JOINT)),
            ("voters", voters),
        ]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<MemberRange> {
        let kinds = reader.optional(table, "kind", |r, n| r.some(n, |r, n| KIND.read(r, n)));
        Some(MemberRange {
            kinds: kinds.unwrap_or_else(|| MemberKind::ALL.to_vec()),
            joint: reader.optional(table, "joint", Reader::ppm).unwrap_or(0),
            voters: reader.optional(table, "voters", voters).unwrap_or_default(),
        })
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<MemberChange> {
        let kind = reader.required(table, "kind", |r, n| KIND.read(r, n));
        let draw = reader.optional(table, "draw", draw).unwrap_or(0);
        let joint = reader.optional(table, "joint", Reader::flag).unwrap_or(false);
        let voters = reader.optional(table, "voters", voters).unwrap_or_default();
        Some(MemberChange { kind: kind?, draw, joint, voters })
    }

    fn write_range(swarm: &MemberRange, table: &mut Json) {
        table["kind"] = swarm.kinds.iter().map(|kind| kind.name()).collect();
        table["joint"] = write_ppm(swarm.joint).into();
        table["voters"] = json!([swarm.voters.least, swarm.voters.most]);
    }

    fn write(change: &MemberChange, table: &mut Json) {
        table["kind"] = change.kind.name().into();
        // Beyond the integers of TOML: as digits.
        table["draw"] = match i64::try_from(change.draw) {
            Ok(draw) => json!(draw),
            Err(_) => json!(change.draw.to_string()),
        };
        table["joint"] = change.joint.into();
        table["voters"] = json!([change.voters.least, change.voters.most]);
    }

    fn draw(swarm: &MemberRange, stream: &mut Stream) -> MemberChange {
        MemberChange {
            kind: *stream.pick(&swarm.kinds),
            draw: stream.next_u64() >> 16,
            joint: stream.chance(swarm.joint),
            voters: swarm.voters,
        }
    }
}

/// The number from which a change is drawn: any 64 bits, as digits in a string where TOML's
/// integers end.
fn draw(reader: &mut Reader, node: &Node) -> Option<u64> {
    match &node.value {
        Value::Text(digits) if digits.parse::<u64>().is_ok() => digits.parse().ok(),
        _ => reader.int(node, 0..=u64::MAX),
    }
}

/// `[3, 7]`: the fewest and the most.
fn voters(reader: &mut Reader, node: &Node) -> Option<VoterBounds> {
    let items = match &node.value {
        Value::List(items) => &items[..],
        _ => &[],
    };
    let [least, most] = items else {
        reader.wrong_type(node, "a list of two: the fewest and the most voters, [3, 7]");
        return None;
    };
    let (least, most) = (reader.int(least, 1..=63), reader.int(most, 1..=63));
    let (least, most) = (least?, most?);
    if least > most {
        let message = "this range is reversed".to_owned();
        reader.problem("S019", message, node.span, "the smaller number comes first");
        return None;
    }
    Some(VoterBounds { least, most })
}
