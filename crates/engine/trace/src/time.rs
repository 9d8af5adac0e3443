//! How does a person read a time?

use squall_system::Nanos;

const SECOND: Nanos = 1_000_000_000;

/// A time to be compared: `1.303029958s`, without trailing zeros.
#[must_use]
pub fn exact_time(nanos: Nanos) -> String {
    let (whole, rest) = (nanos / SECOND, nanos % SECOND);
    if rest == 0 {
        return format!("{whole}s");
    }
    let digits = format!("{rest:09}");
    format!("{whole}.{}s", digits.trim_end_matches('0'))
}

/// A time to be looked at: `1.303s`, cut to the millisecond.
#[must_use]
pub fn time(nanos: Nanos) -> String {
    format!("{}.{:03}s", nanos / SECOND, nanos % SECOND / 1_000_000)
}
