//! Parameters of the faults that stop a process: `crash`, `crash-loop`, `restart` and `pause`.

use serde_json::Value as Json;
use squall_environment::RngStream;
use squall_system::Nanos;
use squall_system::options::MILLISECOND;

use super::field::{FaultField, PerNodeRange};
use crate::parse::codec::{Choice, ValueCodec};
use crate::parse::quantity::{format_duration, format_ppm};
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Value};
use crate::schema::build::{described, flag, int, one_or_more, property, reference};

/// The number of upcoming effects (writes, syncs, sends and so on) from which a randomly timed
/// crash picks the one to interrupt.
pub const CRASH_POINT_CANDIDATES: u64 = 40;

/// The equivalent of [`CRASH_POINT_CANDIDATES`] for a crash that targets only one class of effect, such as
/// syncs.
const CRASH_POINT_CANDIDATES_PER_CLASS: u64 = 10;

/// The maximum value of a crash's `outcome` key. That key selects which unsynced data survives a
/// power failure.
const MAX_OUTCOME: u64 = 1 << 52;

squall_system::named! {
    /// The way in which a fault terminates a node.
    pub enum CrashMode {
        /// A power failure. Data that has not been synced may be lost or torn.
        Power = "power",
        /// The process is killed, as by SIGKILL. Written data survives in the page cache.
        Kill = "kill",
        /// A graceful shutdown, as by SIGTERM. The node receives [`squall_system::Input::Stop`] and
        /// can still send and write. It is killed if it doesn't exit in time.
        Stop = "stop",
    }
}

const HOW: Choice<CrashMode> = Choice::new("crash");

impl FaultField for CrashMode {
    type Range = Vec<CrashMode>;
    type One = CrashMode;

    fn variants() -> Vec<&'static str> {
        CrashMode::ALL.map(CrashMode::name).to_vec()
    }

    fn variants_of(how: &CrashMode) -> Vec<&'static str> {
        vec![how.name()]
    }

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        let schema = if is_swarm { one_or_more(HOW.schema()) } else { HOW.schema() };
        let description = "How the node terminates: `power` (a power failure, which can lose unsynced \
             data), `kill` (SIGKILL; written data survives) or `stop` (a graceful shutdown, like \
             SIGTERM). Default: power.";
        vec![property("how", schema, description)]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<CrashMode>> {
        let how = HOW.read_list(reader, table, "how");
        Some(how.unwrap_or_else(|| vec![CrashMode::Power]))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<CrashMode> {
        let how = reader.optional(table, "how", |r, n| HOW.read(r, n));
        Some(how.unwrap_or(CrashMode::Power))
    }

    fn write_range(how: &Vec<CrashMode>, table: &mut Json) {
        table["how"] = how.iter().map(|how| how.name()).collect();
    }

    fn write(how: &CrashMode, table: &mut Json) {
        table["how"] = how.name().into();
    }

    fn draw(how: &Vec<CrashMode>, stream: &mut RngStream) -> CrashMode {
        *stream.choose(how)
    }
}

/// The point in a node's execution at which it crashes.
///
/// A graceful stop always uses [`CrashPoint::Now`], because it is delivered as an ordinary input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPoint {
    /// The node crashes as soon as the fault starts.
    Now,
    /// The node crashes at one of the effects (such as a write, sync or send) that it performs
    /// after the fault starts.
    Effect {
        /// Which effect triggers the crash: 1 is the first matching effect after the fault starts.
        n: u32,
        /// The class of effects that count toward `n`, such as writes or syncs.
        class: EffectClass,
        /// Whether the crash happens before, during or after the effect.
        stage: EffectStage,
        /// Selects which unsynced data survives a power failure, as an index into the possible disk
        /// states. `None` picks a state at random.
        outcome: Option<u64>,
    },
}

/// The distribution from which crash points are sampled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CrashPointDistribution {
    /// The probability that a crash is timed to hit a write, sync or other effect instead of
    /// happening immediately. Ignored for graceful stops.
    pub chance: squall_system::options::Ppm,
    /// The classes of effect that a crash can be timed to hit. Each generated crash picks one
    /// class; an empty list allows any effect.
    pub classes: Vec<EffectClass>,
}

squall_system::named! {
    /// A class of node actions, such as writes or syncs, that a crash can be timed to hit.
    #[derive(Default)]
    pub enum EffectClass {
        /// Any effect.
        #[default]
        Any = "any",
        /// File writes, which a crash can tear.
        Write = "write",
        /// File and directory syncs, which a crash can leave partly complete.
        Sync = "sync",
        /// File renames and removals.
        Name = "name",
        /// Messages to peers and replies to clients.
        Send = "send",
        /// Replies to clients.
        Reply = "reply",
    }
}

squall_system::named! {
    /// Whether a crash happens before, during or after an effect, such as a write or a send.
    pub enum EffectStage {
        /// The node's I/O operation has not started.
        Before = "before",
        /// The operation is in progress: a write is torn, or a sync is partly complete. If the sync is
        /// asynchronous, the node keeps running for a random part of its duration.
        Inside = "inside",
        /// The operation is complete, and the next one has not started.
        After = "after",
    }
}

const EFFECT: Choice<EffectClass> = Choice::new("effect");
const PLACE: Choice<EffectStage> = Choice::new("place");

impl FaultField for CrashPoint {
    type Range = CrashPointDistribution;
    type One = CrashPoint;

    fn variants() -> Vec<&'static str> {
        vec!["at an effect", "inside an effect"]
    }

    fn variants_of(point: &CrashPoint) -> Vec<&'static str> {
        match point {
            CrashPoint::Now => Vec::new(),
            CrashPoint::Effect { stage: EffectStage::Inside, .. } => vec!["inside an effect"],
            CrashPoint::Effect { .. } => vec!["at an effect"],
        }
    }

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        let of = "The class of I/O operations that the crash is timed to hit. \"name\" stands for file \
             renames and removals. Default: any.";
        if is_swarm {
            let description = "The probability that the crash is timed to happen just before, during or just \
                 after an I/O operation, such as a write, sync or send.";
            let chance = described(reference("chance"), description);
            return vec![("at-effect", chance), property("of", one_or_more(EFFECT.schema()), of)];
        }
        let effect = int(
            1,
            u32::MAX.into(),
            "Delays the crash until the node's n-th I/O operation (such as a write, sync or \
                 send), counted from the start of the fault.",
        );
        let description = "For power failures: a number that selects which unsynced data survives; 0 means \
             that none does. Default: random. See `squall crash-test`.";
        let outcome = int(0, MAX_OUTCOME, description);
        let place = "When the node crashes, relative to the I/O operation that `effect` selects: \
             `before`, `inside` (partway through it) or `after`. Default: inside.";
        vec![
            ("effect", effect),
            property("of", EFFECT.schema(), of),
            property("place", PLACE.schema(), place),
            ("outcome", outcome),
        ]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<CrashPointDistribution> {
        let chance = reader.optional(table, "at-effect", Reader::ppm);
        let classes = EFFECT.read_list(reader, table, "of");
        Some(CrashPointDistribution {
            chance: chance.unwrap_or(0),
            classes: classes.unwrap_or_default(),
        })
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<CrashPoint> {
        let stage = reader.optional(table, "place", |r, n| PLACE.read(r, n));
        let effect = reader.optional(table, "effect", |r, n| r.int32(n, 1..=u32::MAX));
        let class = reader.optional(table, "of", |r, n| EFFECT.read(r, n)).unwrap_or_default();
        let outcome = reader.optional(table, "outcome", |r, n| r.int(n, 0..=MAX_OUTCOME));
        for key in ["place", "of", "outcome"] {
            if let (Some(span), None) = (table.key_span(key), table.get("effect")) {
                let message = format!("`{key}` requires `effect`");
                reader.error(
                    "S014",
                    message,
                    span,
                    "add the `effect` key to choose the I/O operation at which the node crashes",
                );
            }
        }
        let is_stop = |node: &Node| matches!(&node.value, Value::String(how) if how == CrashMode::Stop.name());
        if let (Some(span), Some(true)) = (table.key_span("effect"), table.get("how").map(is_stop))
        {
            let message = "`effect` cannot be combined with `how = \"stop\"`".to_owned();
            reader.error(
                "S014",
                message,
                span,
                "a graceful stop never interrupts an I/O operation; remove the `effect` key or \
                 change `how`",
            );
        }
        Some(match effect {
            Some(n) => {
                let stage = stage.unwrap_or(EffectStage::Inside);
                CrashPoint::Effect { n, class, stage, outcome }
            }
            None => CrashPoint::Now,
        })
    }

    fn write_range(range: &CrashPointDistribution, table: &mut Json) {
        table["at-effect"] = format_ppm(range.chance).into();
        if !range.classes.is_empty() {
            table["of"] = range.classes.iter().map(|class| class.name()).collect();
        }
    }

    fn write(point: &CrashPoint, table: &mut Json) {
        if let CrashPoint::Effect { n, class, stage, outcome } = point {
            table["effect"] = (*n).into();
            if *class != EffectClass::Any {
                table["of"] = class.name().into();
            }
            table["place"] = stage.name().into();
            if let Some(outcome) = outcome {
                table["outcome"] = (*outcome).into();
            }
        }
    }

    fn draw(range: &CrashPointDistribution, stream: &mut RngStream) -> CrashPoint {
        let CrashPointDistribution { chance, classes } = range;
        if !stream.with_probability(*chance) {
            return CrashPoint::Now;
        }
        let among = if classes.is_empty() {
            CRASH_POINT_CANDIDATES
        } else {
            CRASH_POINT_CANDIDATES_PER_CLASS
        };
        let n = 1 + stream.uniform_below(among) as u32;
        let stage = *stream.choose(&EffectStage::ALL);
        let class = if classes.is_empty() { EffectClass::Any } else { *stream.choose(classes) };
        CrashPoint::Effect { n, class, stage, outcome: None }
    }
}

/// The `gradual` field of a `pause` fault.
pub(crate) struct Gradual;

impl FaultField for Gradual {
    type Range = squall_system::options::Ppm;
    type One = bool;

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        let about = "Whether the node then receives its backlog one input at a time, with the \
            senders in random order, instead of all at once. Default: false.";
        let chance = "The probability that the node then receives its backlog gradually.";
        vec![match is_swarm {
            true => ("gradual", described(reference("chance"), chance)),
            false => property("gradual", flag(), about),
        }]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Self::Range> {
        Some(reader.optional(table, "gradual", Reader::ppm).unwrap_or(0))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<bool> {
        Some(reader.optional(table, "gradual", Reader::flag).unwrap_or(false))
    }

    fn write_range(chance: &Self::Range, table: &mut Json) {
        if *chance > 0 {
            table["gradual"] = format_ppm(*chance).into();
        }
    }

    fn write(is_gradual: &bool, table: &mut Json) {
        if *is_gradual {
            table["gradual"] = true.into();
        }
    }

    fn draw(chance: &Self::Range, stream: &mut RngStream) -> bool {
        *chance > 0 && stream.with_probability(*chance)
    }
}

/// The `up` field of a `crash-loop` fault.
pub(crate) struct UpTime;

impl PerNodeRange for UpTime {
    type Value = Nanos;
    const KEY: &'static str = "up";
    const ABOUT: &'static str = "How long the node stays up, and then down, in each cycle. Each duration is sampled \
         from this range.";

    fn schema() -> Json {
        reference("durations")
    }

    fn read(reader: &mut Reader, node: &Node) -> Option<(Nanos, Nanos)> {
        reader.range(node, |r, n| r.duration_at_least(n, MILLISECOND))
    }

    fn write(nanos: Nanos) -> String {
        format_duration(nanos)
    }
}
