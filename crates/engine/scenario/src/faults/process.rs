//! Parameters of the faults that stop a process or a thread: `crash`, `crash-loop`, `restart`,
//! `pause` and `thread-stall`.

use serde_json::Value as Json;
use squall_environment::RngStream;
use squall_system::Nanos;
use squall_system::options::{MICROSECOND, MILLISECOND, OptionKind, Ppm};

use super::field::{FaultField, parameters};
use crate::syntax::codec::{Between, Choice, Name, OneOrMore, Optional, ValueCodec};
use crate::syntax::quantity::format_ppm;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::schema::{described, int, one_or_more, properties, reference};
use crate::syntax::source::{Node, Value};

/// The number of upcoming effects (writes, syncs, sends and so on) from which a randomly timed
/// crash picks the one to interrupt.
pub const CRASH_POINT_CANDIDATES: u64 = 40;

/// The equivalent of [`CRASH_POINT_CANDIDATES`] for a crash that targets only one class of effect, such as
/// syncs.
const CRASH_POINT_CANDIDATES_PER_CLASS: u64 = 10;

squall_system::named! {
    /// The way in which a fault terminates a node.
    pub enum CrashMode {
        /// A power failure. Data that has not been synced may be lost or torn.
        Power = "power",
        /// The process is killed, as by SIGKILL. Written data survives in the page cache.
        Kill = "kill",
        /// A graceful shutdown, as by SIGTERM. The node receives [`squall_system::Input::Stop`] and
        /// can still send and write. During the faults, it is killed if it doesn't exit in time.
        Stop = "stop",
    }
}

const HOW: Choice<CrashMode> = Choice::new("crash");

const UP: Between<Nanos> = Between(OptionKind::Duration(MILLISECOND), Nanos::MAX);

const LATE: OptionKind = OptionKind::Duration(MICROSECOND);

const MAX_CALL: u64 = 1_000_000;
const CALL: OptionKind = OptionKind::Int(1, MAX_CALL);

parameters! {
    /// How the node terminates: `power` (a power failure, which can lose unsynced data), `kill`
    /// (SIGKILL; written data survives) or `stop` (a graceful shutdown, like SIGTERM). Default:
    /// power.
    How("how"): Vec<CrashMode> = OneOrMore(HOW) => CrashMode = HOW,
        or (vec![CrashMode::Power], CrashMode::Power);
    /// How long the node stays up, and then down, in each cycle. Each duration is sampled from this
    /// range.
    UpTime("up"): (Nanos, Nanos) = UP => (Nanos, Nanos) = UP;
    /// Whether the node then receives its backlog one input at a time, with the senders in random
    /// order, instead of all at once. In a `swarm` entry, this is a probability. Default: false.
    Gradual("gradual"): Ppm = OptionKind::Probability => bool = OptionKind::Flag, or (0, false);
    /// The file operation, or the entry of the `function`, at which its thread stalls: 1 is the first
    /// in any of the node's threads after the start of the fault. With `late`, it counts the times that
    /// one thread wakes or starts another, and rules out the threads of the earlier ones. Default: 1.
    StalledCall("call"): (u64, u64) = Between(CALL, MAX_CALL) => u64 = CALL, or ((1, 1), 1);
    /// The function at whose entry a thread stalls. With `*`, `call` counts the different functions
    /// of a random sample. By default, a thread stalls after a file operation.
    StalledFunction("function"): Option<String> = Optional(Name) => Option<String> = Optional(Name),
        or (None, None);
    /// The time by which each wake-up of one thread is delayed, instead of holding the thread at a file
    /// operation or a `function`. All threads that start during the fault count as one.
    Late("late"): Option<(Nanos, Nanos)> = Optional(Between(LATE, Nanos::MAX))
        => Option<Nanos> = Optional(LATE), or (None, None);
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
    },
}

/// The distribution from which crash points are sampled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CrashPointDistribution {
    /// The probability that a crash is timed to hit a write, sync or other effect instead of
    /// happening immediately. Ignored for graceful stops.
    pub chance: Ppm,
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
        /// Like `inside`, but a write within one sector, which nothing can tear, passes the crash on to
        /// the next write that spans several. The crash only waits for a limited number of effects.
        Tearing = "tearing",
        /// The operation is complete, and the next one has not started.
        After = "after",
    }
}

impl EffectStage {
    /// The stages from which a random crash chooses. A small record seldom spans two sectors, so
    /// [`EffectStage::Inside`] would rarely tear one.
    pub const RANDOM: [EffectStage; 3] =
        [EffectStage::Before, EffectStage::Tearing, EffectStage::After];

    /// Returns whether the crash interrupts its operation.
    #[must_use]
    pub fn is_inside(self) -> bool {
        matches!(self, EffectStage::Inside | EffectStage::Tearing)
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
            CrashPoint::Effect { stage, .. } if stage.is_inside() => vec!["inside an effect"],
            CrashPoint::Effect { .. } => vec!["at an effect"],
        }
    }

    fn keys(is_swarm: bool) -> Vec<(&'static str, Json)> {
        let of = "The class of I/O operations that the crash is timed to hit. \"name\" stands for file \
             renames and removals. Default: any.";
        match is_swarm {
            true => properties! {
                /// The probability that the crash is timed to happen just before, during or just
                /// after an I/O operation, such as a write, sync or send.
                "at-effect": reference("chance"),
                "of": described(one_or_more(EFFECT.schema()), of),
            },
            false => properties! {
                /// Delays the crash until the node's n-th I/O operation (such as a write, sync or
                /// send), counted from the start of the fault.
                "effect": int(1, u32::MAX.into()),
                "of": described(EFFECT.schema(), of),
                /// When the node crashes, relative to the I/O operation that `effect` selects:
                /// `before`, `inside` (partway through it) or `after`. `tearing` is like `inside`, but
                /// instead of a write within one sector, it waits a while for one that it can tear.
                /// Default: inside.
                "place": PLACE.schema(),
            },
        }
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
        check_effect_keys(reader, table);

        let Some(n) = effect else { return Some(CrashPoint::Now) };
        let stage = stage.unwrap_or(EffectStage::Inside);
        Some(CrashPoint::Effect { n, class, stage })
    }

    fn write_range(range: &CrashPointDistribution, table: &mut Json) {
        table["at-effect"] = format_ppm(range.chance).into();
        if !range.classes.is_empty() {
            table["of"] = range.classes.iter().map(|class| class.name()).collect();
        }
    }

    fn write(point: &CrashPoint, table: &mut Json) {
        if let CrashPoint::Effect { n, class, stage } = point {
            table["effect"] = (*n).into();
            if *class != EffectClass::Any {
                table["of"] = class.name().into();
            }
            table["place"] = stage.name().into();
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
        let stage = *stream.choose(&EffectStage::RANDOM);
        let class = if classes.is_empty() { EffectClass::Any } else { *stream.choose(classes) };
        CrashPoint::Effect { n, class, stage }
    }
}

/// Reports the keys of a crash that need `effect` if it is missing, and `effect` itself if the crash
/// is a graceful stop.
fn check_effect_keys(reader: &mut Reader, table: Table<'_>) {
    let Some(effect) = table.key_span("effect") else {
        for key in ["place", "of"] {
            if let Some(span) = table.key_span(key) {
                let label =
                    "add the `effect` key to choose the I/O operation at which the node crashes";
                reader.error("S014", format!("`{key}` requires `effect`"), span, label);
            }
        }
        return;
    };

    if let Some(Node { value: Value::String(how), .. }) = table.get("how")
        && CrashMode::named(how) == Some(CrashMode::Stop)
    {
        let label = "a graceful stop never interrupts an I/O operation; remove the `effect` key or \
                     change `how`";
        reader.error("S014", "`effect` cannot be combined with `how = \"stop\"`", effect, label);
    }
}
