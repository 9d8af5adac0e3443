//! Parsing and formatting of durations, probabilities and delays.
//!
//! All conversions use integer arithmetic on the decimal digits, so values are exact and identical
//! on every platform.

use serde_json::{Value as Json, json};
use squall_system::Nanos;
use squall_system::options::{Delay, Ppm};
use squall_trace::quantity::scale_decimal;
pub use squall_trace::text::format_ppm;

/// A probability of 1, in parts per million.
pub const PPM_ONE: Ppm = 1_000_000;

/// The longest duration that a scenario can specify: one year.
pub const MAX_DURATION: Nanos = 365 * 24 * 3600 * 1_000_000_000;

/// The units in which durations are written, from the largest to the smallest.
const UNITS: [(&str, u64); 5] =
    [("m", 60_000_000_000), ("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1_000), ("ns", 1)];

/// Parses a duration such as `1.5s`.
///
/// Returns `None` if the text is malformed, is not a whole number of nanoseconds, or exceeds
/// [`MAX_DURATION`].
#[must_use]
pub fn parse_duration(text: &str) -> Option<Nanos> {
    squall_trace::quantity::parse_duration(text).filter(|nanos| *nanos <= MAX_DURATION)
}

/// Formats a duration without losing precision. Uses a whole number of at most four digits if
/// possible (`1500ms`), and a decimal otherwise (`1.090240998s`).
#[must_use]
pub fn format_duration(nanos: Nanos) -> String {
    if nanos == 0 {
        return "0s".to_owned();
    }

    let (exact_unit, exact_size) = UNITS
        .iter()
        .find(|(_, size)| nanos.is_multiple_of(*size))
        .expect("every duration is a multiple of 1ns");

    let smaller_than_minute = UNITS.iter().skip(1).find(|(_, size)| nanos >= *size);
    match smaller_than_minute {
        Some((unit, size)) if nanos / exact_size > 9_999 && !nanos.is_multiple_of(*size) => {
            let fraction = format!("{:01$}", nanos % size, size.ilog10() as usize);
            format!("{}.{}{unit}", nanos / size, fraction.trim_end_matches('0'))
        }
        _ => format!("{}{exact_unit}", nanos / exact_size),
    }
}

/// Parses a probability written as `0.02`, `2e-2`, `2%` or `20000ppm`.
///
/// Returns `None` if the text is malformed, the value is not between 0 and 1, or it is not a whole
/// number of parts per million.
#[must_use]
pub fn parse_ppm(text: &str) -> Option<Ppm> {
    let (digits, whole) = if let Some(digits) = text.strip_suffix("ppm") {
        (digits, 1)
    } else if let Some(digits) = text.strip_suffix('%') {
        (digits, 10_000)
    } else {
        (text, PPM_ONE.into())
    };

    let parts = scale_decimal(digits.trim_end(), whole)?;
    Ppm::try_from(parts).ok().filter(|parts| *parts <= PPM_ONE)
}

/// Serializes a seed. TOML integers are signed, so the largest seeds are written as strings.
pub(crate) fn write_seed(seed: u64) -> Json {
    i64::try_from(seed).map_or_else(|_| seed.to_string().into(), Json::from)
}

/// Serializes a delay distribution in scenario syntax.
pub(crate) fn write_delay(delay: Delay) -> Json {
    match delay {
        Delay::Fixed(value) => json!({ "dist": "fixed", "value": format_duration(value) }),
        Delay::Uniform { min, max } => {
            json!({ "dist": "uniform", "min": format_duration(min), "max": format_duration(max) })
        }
        Delay::LongTail { min, median, max } => json!({
            "dist": "long-tail",
            "min": format_duration(min),
            "median": format_duration(median),
            "max": format_duration(max),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_exactly() {
        for (text, nanos) in [
            ("100ns", 100),
            ("5us", 5_000),
            ("10ms", 10_000_000),
            ("1.5s", 1_500_000_000),
            ("2m", 120_000_000_000),
            ("0.000000001s", 1),
            ("0s", 0),
            ("3 ms", 3_000_000),
        ] {
            assert_eq!(parse_duration(text), Some(nanos), "{text}");
        }
        for text in
            ["5 parsecs", "5", "ms", "-5ms", "1.5ns", ".5s", "1.s", "1..5s", "9999999m", "1e3s"]
        {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn durations_are_written_with_the_largest_whole_unit() {
        for text in ["1500ms", "2m", "0s", "1ns", "61s"] {
            assert_eq!(format_duration(parse_duration(text).unwrap()), text);
        }
        for (nanos, text) in [(1_090_240_998, "1.090240998s"), (12_005_000, "12.005ms")] {
            assert_eq!((format_duration(nanos), parse_duration(text)), (text.into(), Some(nanos)));
        }
    }

    #[test]
    fn probabilities_are_read_exactly() {
        for (text, ppm) in [
            ("0.02", 20_000),
            ("2e-2", 20_000),
            ("2%", 20_000),
            ("20000ppm", 20_000),
            ("1", PPM_ONE),
            ("1.0", PPM_ONE),
            ("0", 0),
            ("0.0001%", 1),
        ] {
            assert_eq!(parse_ppm(text), Some(ppm), "{text}");
        }
        for text in ["1.1", "-0.1", "0.0000001", "101%", "1000001ppm", "often", "", "%"] {
            assert_eq!(parse_ppm(text), None, "{text}");
        }
    }
}
