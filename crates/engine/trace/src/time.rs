//! Formatting of times.

use squall_system::Nanos;

const SECOND: Nanos = 1_000_000_000;

/// Formats a time in seconds at full precision, without trailing zeros: `1.303029958s`, `0.5s`.
#[must_use]
pub fn exact_time(nanos: Nanos) -> String {
    let (whole, rest) = (nanos / SECOND, nanos % SECOND);
    if rest == 0 {
        return format!("{whole}s");
    }
    let digits = format!("{rest:09}");
    format!("{whole}.{}s", digits.trim_end_matches('0'))
}

/// Formats a time in seconds, truncated to milliseconds: `1.303s`.
#[must_use]
pub fn time(nanos: Nanos) -> String {
    format!("{}.{:03}s", nanos / SECOND, nanos % SECOND / 1_000_000)
}
