//! Logging to standard error, as text or JSON. This uses `slog` because the `raft` crate does.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use slog::{Drain, Level, Logger, o};
use squall_system::NodeId;

use crate::args::LogFormat;

/// Creates a logger that includes the node id in every line.
pub(crate) fn logger(id: NodeId, quiet: bool, format: LogFormat) -> Logger {
    let least = if quiet { Level::Warning } else { Level::Info };
    if format == LogFormat::Json {
        let drain =
            Mutex::new(slog_json::Json::default(std::io::LineWriter::new(std::io::stderr())));
        return Logger::root(drain.filter_level(least).ignore_res(), o!("node" => id));
    }
    let decorator = slog_term::PlainSyncDecorator::new(std::io::stderr());
    let drain = slog_term::FullFormat::new(decorator).use_utc_timestamp().build();
    Logger::root(drain.filter_level(least).fuse(), o!("node" => id))
}

/// The maximum number of rate-limited lines per second.
const LINES_MAX: u64 = 10;

/// Limits the rate of log lines that unauthenticated connections can trigger.
#[derive(Debug, Default)]
pub(crate) struct Sparse(Mutex<Second>);

#[derive(Debug, Default)]
struct Second {
    start: Option<Instant>,
    lines: u64,
}

impl Sparse {
    /// Returns `None` if the line must be suppressed. Otherwise returns the number of suppressed
    /// lines that have not been reported yet.
    pub(crate) fn due(&self, now: Instant) -> Option<u64> {
        let mut second = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut left_out = 0;
        if second.start.is_none_or(|start| now >= start + Duration::from_secs(1)) {
            left_out = second.lines.saturating_sub(LINES_MAX);
            *second = Second { start: Some(now), lines: 0 };
        }
        second.lines += 1;
        (second.lines <= LINES_MAX).then_some(left_out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_in_a_second_are_bounded() {
        let (lines, start) = (Sparse::default(), Instant::now());
        let due = |millis| lines.due(start + Duration::from_millis(millis));
        assert_eq!((0..12).filter(|millis| due(*millis) == Some(0)).count(), 10);
        assert_eq!([999, 1_000, 1_001, 2_000].map(due), [None, Some(3), Some(0), Some(0)]);
    }
}
