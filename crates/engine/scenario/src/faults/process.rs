//! Fields of faults of processes: how a node ends, on which effect, and for how long it is up.

use serde_json::Value as Json;
use squall_sim::Stream;
use squall_system::Nanos;
use squall_system::options::MILLI;

use super::part::{NodeRange, Part};
use crate::parse::form::{Choice, Form};
use crate::parse::quantity::{write_duration, write_ppm};
use crate::parse::reader::{Reader, Table};
use crate::parse::source::{Node, Value};
use crate::schema::build::{described, int, one_or_more, reference};

/// A crash at an effect falls on one of this many effects after the fault's start.
pub const CRASH_EFFECTS: u64 = 40;

/// The same, if only effects of one class count.
const CRASH_EFFECTS_OF: u64 = 10;

/// The greatest number of an outcome that a file can hold.
const OUTCOME_MAX: u64 = 1 << 52;

squall_system::named! {
    /// How a node ends.
    pub enum CrashHow {
        /// Loss of power.
        Power = "power",
        /// Kill of the process.
        Kill = "kill",
        /// An orderly end: the process is asked to stop ([`squall_system::Input::Stop`], SIGTERM), sends and
        /// writes what it still wants to, and ends. One that has not ended after a bound is killed.
        /// Does not wait for an effect: see [`CrashPoint`].
        Stop = "stop",
    }
}

const HOW: Choice<CrashHow> = Choice::new("crash");

impl Part for CrashHow {
    type Range = Vec<CrashHow>;
    type One = CrashHow;

    fn variants() -> Vec<&'static str> {
        CrashHow::ALL.map(CrashHow::name).to_vec()
    }

    fn variants_of(how: &CrashHow) -> Vec<&'static str> {
        vec![how.name()]
    }

    fn keys(is_drawn: bool) -> Vec<(&'static str, Json)> {
        vec![("how", if is_drawn { one_or_more(HOW.schema()) } else { HOW.schema() })]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<CrashHow>> {
        let how = reader.optional(table, "how", |r, n| r.some(n, |r, n| HOW.read(r, n)));
        Some(how.unwrap_or_else(|| vec![CrashHow::Power]))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<CrashHow> {
        let how = reader.optional(table, "how", |r, n| HOW.read(r, n));
        Some(how.unwrap_or(CrashHow::Power))
    }

    fn write_range(how: &Vec<CrashHow>, table: &mut Json) {
        table["how"] = how.iter().map(|how| how.name()).collect();
    }

    fn write(how: &CrashHow, table: &mut Json) {
        table["how"] = how.name().into();
    }

    fn draw(how: &Vec<CrashHow>, stream: &mut Stream) -> CrashHow {
        *stream.pick(how)
    }
}

/// On which effect a crash falls. A [`CrashHow::Stop`] falls on none: it is an input, which waits
/// until what is under way has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPoint {
    /// Wherever the node is when the fault begins.
    Now,
    /// On the n-th effect (from 1) that it performs from then on.
    Effect {
        /// Which.
        n: u32,
        /// Of which class; others are not counted.
        of: EffectClass,
        /// Before, inside or after it.
        place: EffectStage,
        /// Which outcome the loss of power has, of all that are possible (`squall_sim::Disk::power_loss_with`);
        /// `None`: chance decides.
        outcome: Option<u64>,
    },
}

/// What a crash at an effect is drawn from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EffectRange {
    /// Chance that the crash waits for an effect and falls before, inside or after it; of no effect
    /// on a stop.
    pub chance: squall_system::options::Ppm,
    /// Which effects those are; each occurrence draws one class. Empty: any effect.
    pub of: Vec<EffectClass>,
}

squall_system::named! {
    /// Which effects a crash may wait for.
    #[derive(Default)]
    pub enum EffectClass {
        /// Any.
        #[default]
        Any = "any",
        /// Those that write into a file: where a crash tears.
        Write = "write",
        /// Those that make something durable: where it is open how much of it is.
        Sync = "sync",
        /// Those that change names: renames and removals.
        Name = "name",
        /// Messages and answers.
        Send = "send",
    }
}

squall_system::named! {
    /// Where in an effect a crash falls.
    pub enum EffectStage {
        /// It is not begun.
        Before = "before",
        /// It is begun and not ended: a write is torn, a sync has reached some of it.
        Inside = "inside",
        /// It is ended, the next one not begun.
        After = "after",
    }
}

const EFFECT: Choice<EffectClass> = Choice::new("effect");
const PLACE: Choice<EffectStage> = Choice::new("place");

impl Part for CrashPoint {
    type Range = EffectRange;
    type One = CrashPoint;

    fn variants() -> Vec<&'static str> {
        vec!["at an effect", "inside an effect"]
    }

    fn variants_of(point: &CrashPoint) -> Vec<&'static str> {
        match point {
            CrashPoint::Now => Vec::new(),
            CrashPoint::Effect { place: EffectStage::Inside, .. } => vec!["inside an effect"],
            CrashPoint::Effect { .. } => vec!["at an effect"],
        }
    }

    fn keys(is_drawn: bool) -> Vec<(&'static str, Json)> {
        if is_drawn {
            let about = "Chance that the crash waits for an effect, and falls before, inside or \
                         after it.";
            let chance = described(reference("chance"), about);
            return vec![("at-effect", chance), ("of", one_or_more(EFFECT.schema()))];
        }
        let effect = int(1, u32::MAX.into(), "The crash waits for the n-th effect from then on.");
        let about = "For power: what was not synced ends in the outcome with this number; 0 loses all of \
                     it. Default: chance decides. See `squall certify`.";
        let outcome = int(0, OUTCOME_MAX, about);
        vec![
            ("effect", effect),
            ("of", EFFECT.schema()),
            ("place", PLACE.schema()),
            ("outcome", outcome),
        ]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<EffectRange> {
        let chance = reader.optional(table, "at-effect", Reader::ppm);
        let of = reader.optional(table, "of", |r, n| r.some(n, |r, n| EFFECT.read(r, n)));
        Some(EffectRange { chance: chance.unwrap_or(0), of: of.unwrap_or_default() })
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<CrashPoint> {
        let place = reader.optional(table, "place", |r, n| PLACE.read(r, n));
        let effect = reader.optional(table, "effect", |r, n| r.int32(n, 1..=u32::MAX));
        let of = reader.optional(table, "of", |r, n| EFFECT.read(r, n)).unwrap_or_default();
        let outcome = reader.optional(table, "outcome", |r, n| r.int(n, 0..=OUTCOME_MAX));
        for key in ["place", "of", "outcome"] {
            if let (Some(span), None) = (table.key_span(key), table.get("effect")) {
                let message = format!("`{key}` belongs to an effect");
                reader.problem("S014", message, span, "needs `effect`, too");
            }
        }
        let is_stop =
            |node: &Node| matches!(&node.value, Value::Text(how) if how == CrashHow::Stop.name());
        if let (Some(span), Some(true)) = (table.key_span("effect"), table.get("how").map(is_stop))
        {
            let message = "a stop does not wait for an effect".to_owned();
            reader.problem("S014", message, span, "the node decides what it still does");
        }
        Some(match effect {
            Some(n) => {
                let place = place.unwrap_or(EffectStage::Inside);
                CrashPoint::Effect { n, of, place, outcome }
            }
            None => CrashPoint::Now,
        })
    }

    fn write_range(range: &EffectRange, table: &mut Json) {
        table["at-effect"] = write_ppm(range.chance).into();
        if !range.of.is_empty() {
            table["of"] = range.of.iter().map(|class| class.name()).collect();
        }
    }

    fn write(point: &CrashPoint, table: &mut Json) {
        if let CrashPoint::Effect { n, of, place, outcome } = point {
            table["effect"] = (*n).into();
            if *of != EffectClass::Any {
                table["of"] = of.name().into();
            }
            table["place"] = place.name().into();
            if let Some(outcome) = outcome {
                table["outcome"] = (*outcome).into();
            }
        }
    }

    fn draw(range: &EffectRange, stream: &mut Stream) -> CrashPoint {
        let EffectRange { chance, of } = range;
        if !stream.chance(*chance) {
            return CrashPoint::Now;
        }
        let among = if of.is_empty() { CRASH_EFFECTS } else { CRASH_EFFECTS_OF };
        let n = 1 + stream.below(among) as u32;
        let place = *stream.pick(&EffectStage::ALL);
        let of = if of.is_empty() { EffectClass::Any } else { *stream.pick(of) };
        CrashPoint::Effect { n, of, place, outcome: None }
    }
}

/// How long a node in a crash loop is up each time, and down.
pub(crate) struct UpTime;

impl NodeRange for UpTime {
    type Value = Nanos;
    const KEY: &'static str = "up";
    const ABOUT: &'static str = "How long the node is up each time, and then down.";

    fn schema() -> Json {
        reference("durations")
    }

    fn read(reader: &mut Reader, node: &Node) -> Option<(Nanos, Nanos)> {
        reader.range(node, |r, n| r.duration_from(n, MILLI))
    }

    fn write(nanos: Nanos) -> String {
        write_duration(nanos)
    }
}
