//! Logging to standard error, as text or JSON. This uses `slog` because the `raft` crate does.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use slog::{Drain, Level, Logger, o};
use squall_system::NodeId;

use crate::args::LogFormat;

/// Creates a logger that includes the node ID in every line.
pub(crate) fn logger(id: NodeId, quiet: bool, format: LogFormat) -> Logger {
    let least = if quiet { Level::Warning } else { Level::Info };
    if format == LogFormat::Json {
        let drain =
            Mutex::new(slog_json::Json::default(std::io::LineWriter::new(std::io::stderr())));
        return Logger::root(drain.filter_level(least).ignore_res(), o!("node" => id));
    }

    let decorator = slog_term::PlainSyncDecorator::new(std::io::stderr());
    let drain = slog_term::FullFormat::new(decorator).use_utc_timestamp().build();
    // A log on a full disk must not crash the node.
    Logger::root(drain.filter_level(least).ignore_res(), o!("node" => id))
}

/// The maximum number of rate-limited lines per second.
const MAX_LINES: u64 = 10;

/// Limits the rate of log lines that unauthenticated connections can trigger.
#[derive(Debug, Default)]
pub(crate) struct LogRateLimiter(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    start: Option<Instant>,
    lines: u64,
}

impl LogRateLimiter {
    /// Checks whether a line may be logged now. If so, returns the number of suppressed lines that
    /// have not been reported yet. Returns `None` if this line must be suppressed too.
    pub(crate) fn admit(&self, now: Instant) -> Option<u64> {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut suppressed = 0;
        if window.start.is_none_or(|start| now >= start + Duration::from_secs(1)) {
            suppressed = window.lines.saturating_sub(MAX_LINES);
            *window = Window { start: Some(now), lines: 0 };
        }

        window.lines += 1;
        if window.lines <= MAX_LINES { Some(suppressed) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limiter_bounds_lines_per_second() {
        let lines = LogRateLimiter::default();
        let start = Instant::now();
        let admit = |millis| lines.admit(start + Duration::from_millis(millis));
        assert_eq!((0..12).filter(|millis| admit(*millis) == Some(0)).count(), 10);
        assert_eq!([999, 1_000, 1_001, 2_000].map(admit), [None, Some(3), Some(0), Some(0)]);
    }
}
