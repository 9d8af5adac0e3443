//! Parameters of the clock faults `drift` and `jump`.

use squall_system::Nanos;
use squall_system::options::{OptionKind, Ppm, SECOND};

use super::field::parameters;
use crate::syntax::codec::{Between, Choice, OneOrMore};

squall_system::named! {
    /// The direction in which a clock deviates from the true time.
    pub enum ClockSkewDirection {
        /// The clock runs fast or jumps forward.
        Ahead = "ahead",
        /// The clock runs slow or jumps backward.
        Behind = "behind",
    }
}

/// The maximum drift is below 100%, so a slow clock never stops.
const RATE: Between<Ppm> = Between(OptionKind::Probability, 900_000);
const DISTANCE: Between<Nanos> = Between(OptionKind::Duration(0), 3_600 * SECOND);
const DIRECTIONS: OneOrMore<Choice<ClockSkewDirection>> = OneOrMore(Choice::new("direction"));

parameters! {
    /// The clock's drift rate, as a fraction of real time: 0.1 means 10% fast or slow. At most 0.9.
    Rate("rate"): (Ppm, Ppm) = RATE => (Ppm, Ppm) = RATE;
    /// The size of the clock jump, at most one hour.
    Distance("by"): (Nanos, Nanos) = DISTANCE => (Nanos, Nanos) = DISTANCE;
    /// Whether the clock gets ahead of the true time or falls behind it. Default: chosen at random.
    Directions("direction"): Vec<ClockSkewDirection> = DIRECTIONS
        => Vec<ClockSkewDirection> = DIRECTIONS,
        or (ClockSkewDirection::ALL.to_vec(), ClockSkewDirection::ALL.to_vec());
}
