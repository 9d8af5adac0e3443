//! Parsing of durations and other decimal quantities, and formatting of counts.
//!
//! All conversions use integer arithmetic on the decimal digits, so values are exact and identical
//! on every platform.

use squall_system::Nanos;

const UNITS: [(&str, Nanos); 7] = [
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("µs", 1_000),
    ("ns", 1),
];

/// Parses a duration such as `7ns`, `3us`, `20ms`, `1.5s`, `2m` or `1h30m` into nanoseconds.
///
/// Returns `None` if the text is malformed, is not a whole number of nanoseconds, or overflows.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Nanos> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';

    // Add up the parts, whose units must decrease.
    let mut total: Nanos = 0;
    let mut previous_unit = Nanos::MAX;
    let mut rest = text;
    loop {
        let (digits, after) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let unit = if after.is_empty() { unit.trim_start() } else { unit.trim() };
        let &(_, nanos) =
            UNITS.iter().find(|(name, nanos)| *name == unit && *nanos < previous_unit)?;
        total = total.checked_add(scale_decimal(digits, u128::from(nanos))?)?;

        if after.is_empty() {
            return Some(total);
        }
        previous_unit = nanos;
        rest = after;
    }
}

/// Multiplies the decimal number in `digits` by `scale`. Returns `None` unless the product is an
/// integer that fits in a `u64`.
#[must_use]
pub fn scale_decimal(digits: &str, scale: u128) -> Option<u64> {
    let (mantissa, exponent) = match digits.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (digits, 0),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || mantissa.ends_with('.') || !plain(whole) || !plain(fraction) {
        return None;
    }

    // Read all digits as one integer, and move the decimal point into the exponent.
    let fraction = fraction.trim_end_matches('0');
    let append =
        |number: u128, digit: u8| number.checked_mul(10)?.checked_add((digit - b'0').into());
    let number = whole.bytes().chain(fraction.bytes()).try_fold(0, append)?;
    let exponent = exponent.checked_sub(i32::try_from(fraction.len()).ok()?)?;

    let power = 10_u128.checked_pow(exponent.unsigned_abs())?;
    let product = number.checked_mul(scale)?;
    let product = if exponent >= 0 {
        product.checked_mul(power)?
    } else if product.is_multiple_of(power) {
        product / power
    } else {
        return None;
    };
    u64::try_from(product).ok()
}

/// Formats a number with thousands separators, such as `41,377`.
#[must_use]
pub fn format_thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (position, digit) in digits.char_indices() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number with the singular or plural form of a noun, such as `1,200 runs`.
#[must_use]
pub fn format_count(number: u64, one: &str, many: &str) -> String {
    format!("{} {}", format_thousands(number), if number == 1 { one } else { many })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_parse_without_rounding() {
        assert_eq!(parse_duration("1.303029958s"), Some(1_303_029_958));
        assert_eq!(parse_duration("20ms"), Some(20_000_000));
        assert_eq!(parse_duration("3us"), Some(3_000));
        assert_eq!(parse_duration("2m"), Some(120_000_000_000));
        assert_eq!(parse_duration("0.5h"), Some(1_800_000_000_000));
        assert_eq!(parse_duration("7ns"), Some(7));
        assert_eq!(parse_duration("1h30m"), parse_duration("90m"));
        assert_eq!(parse_duration("1m 2.5s"), parse_duration("62500ms"));
        for bad in
            ["1h30", "1s1m", "1m1m", "", "7", "s", ".5s", "-1s", "1.2.3s", "1.5ns", "20000000000s"]
        {
            assert_eq!(parse_duration(bad), None, "{bad}");
        }
    }
}
