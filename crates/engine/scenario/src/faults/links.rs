//! Parameters of the `links` and `flap` faults, and the permanent link overrides in `[[net.link]]`.

use serde_json::{Value as Json, json};
use squall_sim::network::BANDWIDTH_MAX;
use squall_sim::{NetworkOptions, Quality, Stream};
use squall_system::Nanos;
use squall_system::options::{Delay, Kind, MILLI, Options as _, Ppm, Value};

use super::part::{Part, Strengths};
use crate::parse::delay::{delay, write_delay};
use crate::parse::form::Form;
use crate::parse::quantity::{write_duration, write_ppm};
use crate::parse::reader::{Reader, Table};
use crate::schema::build::{described, one_or_range, reference};

/// The ranges from which a seed samples the conditions of a `links` fault. Conditions that are
/// `None` stay unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkRange {
    /// The distribution of message delays.
    pub delay: Option<Delay>,
    /// The range of the probability that a message is lost.
    pub loss: Option<(Ppm, Ppm)>,
    /// The range of the probability that a message is duplicated.
    pub duplicate: Option<(Ppm, Ppm)>,
    /// The range of the probability that a message is reordered.
    pub reorder: Option<(Ppm, Ppm)>,
    /// The range of the probability that a message is corrupted.
    pub corrupt: Option<(Ppm, Ppm)>,
    /// The range of the bandwidth of each directed link, in bytes per second.
    pub bandwidth: Option<(u64, u64)>,
    /// Whether messages are delivered in the order in which they were sent.
    pub in_order: Option<bool>,
}

/// The `[net]` options that can be overridden per link.
const KEYS: [&str; 7] =
    ["delay", "loss", "duplicate", "reorder", "corrupt", "bandwidth", "in-order"];

impl LinkRange {
    fn read(reader: &mut Reader, table: Table<'_>, is_drawn: bool) -> LinkRange {
        let mut chance = |key| {
            reader.optional(table, key, |r, n| match is_drawn {
                true => r.range(n, Reader::ppm),
                false => r.ppm(n).map(|parts| (parts, parts)),
            })
        };
        let [loss, duplicate, reorder, corrupt] =
            ["loss", "duplicate", "reorder", "corrupt"].map(&mut chance);
        let bytes = |r: &mut Reader, n: &_| r.int(n, 1..=BANDWIDTH_MAX);
        LinkRange {
            delay: reader.optional(table, "delay", delay),
            loss,
            duplicate,
            reorder,
            corrupt,
            bandwidth: reader.optional(table, "bandwidth", |r, n| match is_drawn {
                true => r.range(n, bytes),
                false => bytes(r, n).map(|bytes| (bytes, bytes)),
            }),
            in_order: reader.optional(table, "in-order", Reader::flag),
        }
    }

    fn chances(&self) -> [(&'static str, Option<(Ppm, Ppm)>); 4] {
        [
            ("loss", self.loss),
            ("duplicate", self.duplicate),
            ("reorder", self.reorder),
            ("corrupt", self.corrupt),
        ]
    }

    /// Returns the conditions at the lower end of every range. Once the knobs have been sampled,
    /// each range holds only that value.
    fn least(&self) -> Quality {
        let least = |range: Option<(Ppm, Ppm)>| range.map(|range| range.0);
        Quality {
            delay: self.delay,
            loss: least(self.loss),
            duplicate: least(self.duplicate),
            reorder: least(self.reorder),
            corrupt: least(self.corrupt),
            bandwidth: self.bandwidth.map(|range| range.0),
            in_order: self.in_order,
        }
    }
}

impl From<Quality> for LinkRange {
    /// Creates ranges that each contain a single value.
    fn from(quality: Quality) -> Self {
        let only = |value: Option<Ppm>| value.map(|value| (value, value));
        LinkRange {
            delay: quality.delay,
            loss: only(quality.loss),
            duplicate: only(quality.duplicate),
            reorder: only(quality.reorder),
            corrupt: only(quality.corrupt),
            bandwidth: quality.bandwidth.map(|value| (value, value)),
            in_order: quality.in_order,
        }
    }
}

/// The link conditions of a fault, written with the same keys as in `[net]`.
impl Part for Quality {
    type Range = LinkRange;
    type One = Quality;

    fn variants() -> Vec<&'static str> {
        KEYS.to_vec()
    }

    fn variants_of(quality: &Quality) -> Vec<&'static str> {
        let mut table = json!({});
        Quality::write(quality, &mut table);
        KEYS.into_iter().filter(|key| table.get(key).is_some()).collect()
    }

    fn keys(is_drawn: bool) -> Vec<(&'static str, Json)> {
        let options = NetworkOptions::FIELDS.iter().filter(|field| KEYS.contains(&field.key));
        let key = |field: &'static squall_system::options::Field<NetworkOptions>| {
            let one = Form::<Value>::schema(&field.kind);
            let has_range = is_drawn && !matches!(field.kind, Kind::Delay | Kind::Flag);
            (field.key, described(if has_range { one_or_range(one) } else { one }, field.about))
        };
        options.map(key).collect()
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<LinkRange> {
        Some(LinkRange::read(reader, table, true))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Quality> {
        Some(LinkRange::read(reader, table, false).least())
    }

    fn write_range(links: &LinkRange, table: &mut Json) {
        if let Some(delay) = links.delay {
            table["delay"] = write_delay(delay);
        }
        for (key, chance) in links.chances() {
            match chance {
                Some((least, most)) if least == most => table[key] = write_ppm(least).into(),
                Some((least, most)) => table[key] = json!([write_ppm(least), write_ppm(most)]),
                None => {}
            }
        }
        match links.bandwidth {
            Some((least, most)) if least == most => table["bandwidth"] = least.into(),
            Some((least, most)) => table["bandwidth"] = json!([least, most]),
            None => {}
        }
        if let Some(in_order) = links.in_order {
            table["in-order"] = in_order.into();
        }
    }

    fn write(quality: &Quality, table: &mut Json) {
        Quality::write_range(&LinkRange::from(*quality), table);
    }

    fn strengths(links: &LinkRange) -> Vec<(&'static str, (u64, u64))> {
        let chances = links.chances().into_iter().filter_map(|(name, range)| {
            let (least, most) = range?;
            Some((name, (least.into(), most.into())))
        });
        chances.chain(links.bandwidth.map(|range| ("bandwidth", range))).collect()
    }

    /// Consumes a random number for every condition, even an absent one, so that adding or removing
    /// a condition doesn't change the others.
    fn settle(links: &mut LinkRange, knobs: &mut Stream, strengths: &mut Strengths) {
        let LinkRange { loss, duplicate, reorder, corrupt, bandwidth, .. } = links;
        let chances =
            [("loss", loss), ("duplicate", duplicate), ("reorder", reorder), ("corrupt", corrupt)];
        for (name, range) in chances {
            let (least, most) = range.unwrap_or_default();
            let value = knobs.between(least.into(), most.into());
            if let Some(range) = range {
                *range = (value as u32, value as u32);
                strengths.push((name, value));
            }
        }
        let (least, most) = bandwidth.unwrap_or_default();
        let value = knobs.between(least, most);
        if let Some(range) = bandwidth {
            *range = (value, value);
            strengths.push(("bandwidth", value));
        }
    }

    fn draw(range: &LinkRange, _: &mut Stream) -> Quality {
        range.least()
    }
}

/// The `period` field of a `flap` fault.
pub(crate) struct Period;

impl Part for Period {
    type Range = (Nanos, Nanos);
    type One = Nanos;
    const NEEDS: [&'static [&'static str]; 2] = [&["period"], &["period"]];

    fn keys(is_drawn: bool) -> Vec<(&'static str, Json)> {
        let kind = if is_drawn { "durations" } else { "duration" };
        vec![(
            "period",
            described(
                reference(kind),
                "How long the links stay cut, and then healed, in each cycle.",
            ),
        )]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<(Nanos, Nanos)> {
        reader.required(table, "period", |r, n| r.range(n, |r, n| r.duration_from(n, MILLI)))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Nanos> {
        reader.required(table, "period", |r, n| r.duration_from(n, MILLI))
    }

    fn write_range(period: &(Nanos, Nanos), table: &mut Json) {
        table["period"] = json!([write_duration(period.0), write_duration(period.1)]);
    }

    fn write(period: &Nanos, table: &mut Json) {
        table["period"] = write_duration(*period).into();
    }

    fn strengths(period: &(Nanos, Nanos)) -> Vec<(&'static str, (u64, u64))> {
        vec![("period", *period)]
    }

    fn settle(period: &mut (Nanos, Nanos), knobs: &mut Stream, strengths: &mut Strengths) {
        period.1 = knobs.between(period.0, period.1);
        strengths.push(("period", period.1));
    }

    fn draw(period: &(Nanos, Nanos), stream: &mut Stream) -> Nanos {
        stream.between(period.0, period.1)
    }
}
