//! Parameters of the clock faults `drift` and `jump`.

use serde_json::Value as Json;
use squall_environment::RngStream;
use squall_system::Nanos;
use squall_system::options::Ppm;

use super::field::{FaultField, PerNodeRange};
use crate::parse::codec::{Choice, ValueCodec};
use crate::parse::quantity::{format_duration, format_ppm};
use crate::parse::reader::{Reader, Table};
use crate::parse::source::Node;
use crate::schema::build::{one_or_more, one_or_range, property, reference};

/// The maximum drift. It is below 100%, so a slow clock never stops.
const MAX_RATE: Ppm = 900_000;

const MAX_JUMP: Nanos = 3_600 * squall_system::options::SECOND;

/// The `rate` field of a `drift` fault.
pub(crate) struct Rate;

impl PerNodeRange for Rate {
    type Value = Ppm;
    const KEY: &'static str = "rate";
    const ABOUT: &'static str = "The clock's drift rate, as a fraction of real time: 0.1 means 10% fast or slow. At \
         most 0.9.";

    fn schema() -> Json {
        one_or_range(reference("chance"))
    }

    fn read(reader: &mut Reader, node: &Node) -> Option<(Ppm, Ppm)> {
        let range = reader.range(node, Reader::ppm)?;
        if range.1 > MAX_RATE {
            let message = "clock drift rate is too high";
            return reader.reject("S018", message, node.span, "expected at most 0.9");
        }
        Some(range)
    }

    fn write(parts: Ppm) -> String {
        format_ppm(parts)
    }
}

/// The `by` field of a `jump` fault.
pub(crate) struct Distance;

impl PerNodeRange for Distance {
    type Value = Nanos;
    const KEY: &'static str = "by";
    const ABOUT: &'static str = "The size of the clock jump, at most one hour.";

    fn schema() -> Json {
        reference("durations")
    }

    fn read(reader: &mut Reader, node: &Node) -> Option<(Nanos, Nanos)> {
        let range = reader.range(node, Reader::duration)?;
        if range.1 > MAX_JUMP {
            let message = format!("clock jump of {} is too large", format_duration(range.1));
            return reader.reject("S018", message, node.span, "expected at most \"60m\"");
        }
        Some(range)
    }

    fn write(nanos: Nanos) -> String {
        format_duration(nanos)
    }
}

squall_system::named! {
    /// The direction in which a clock deviates from the true time.
    pub enum ClockSkewDirection {
        /// The clock runs fast or jumps forward.
        Ahead = "ahead",
        /// The clock runs slow or jumps backward.
        Behind = "behind",
    }
}

const DIRECTION: Choice<ClockSkewDirection> = Choice::new("direction");

/// The `direction` field of a clock fault. The plan keeps the whole list of directions, because
/// each affected clock picks its own when the fault starts.
impl FaultField for Vec<ClockSkewDirection> {
    type Range = Vec<ClockSkewDirection>;
    type One = Vec<ClockSkewDirection>;

    fn keys(_: bool) -> Vec<(&'static str, Json)> {
        let direction = one_or_more(DIRECTION.schema());
        vec![property(
            "direction",
            direction,
            "Whether the clock gets ahead of the true time or falls behind it. Default: \
                 chosen at random.",
        )]
    }

    fn read_range(reader: &mut Reader, table: Table<'_>) -> Option<Vec<ClockSkewDirection>> {
        let read = |r: &mut Reader, n: &_| r.nonempty_list(n, |r, n| DIRECTION.read(r, n));
        let found = reader.optional(table, "direction", read);
        Some(found.unwrap_or_else(|| ClockSkewDirection::ALL.to_vec()))
    }

    fn read(reader: &mut Reader, table: Table<'_>) -> Option<Vec<ClockSkewDirection>> {
        Self::read_range(reader, table)
    }

    fn write_range(directions: &Vec<ClockSkewDirection>, table: &mut Json) {
        table["direction"] = directions.iter().map(|way| way.name()).collect();
    }

    fn write(directions: &Vec<ClockSkewDirection>, table: &mut Json) {
        Self::write_range(directions, table);
    }

    fn draw(directions: &Vec<ClockSkewDirection>, _: &mut RngStream) -> Vec<ClockSkewDirection> {
        directions.clone()
    }
}
