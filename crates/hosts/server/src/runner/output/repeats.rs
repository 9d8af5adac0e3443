//! Detects a retry loop by the line that it keeps logging.
//!
//! Such a loop often sends messages and waits for them, so the kernel can't tell it from useful work.
//! Each wording has a leaky bucket, which time and the clients' requests drain. A server may thus
//! log an error for every request, and retry with any delay of at least [`MIN_INTERVAL`].
//!
//! A loop also has to last. A server that lists thousands of keys at once is not stuck, so only the
//! first lines of each [`PERIOD`] count.

use std::collections::BTreeMap;

use squall_system::Nanos;
use squall_system::options::MILLISECOND;

/// The number of unexplained repetitions at which a loop counts as endless.
pub(crate) const MAX_REPEATS: u64 = 2_000;

const MIN_INTERVAL: Nanos = 2 * MILLISECOND;
const LINES_PER_REQUEST: u64 = 4;

/// The time within which at most [`LINES_PER_PERIOD`] lines of one wording count.
const PERIOD: Nanos = 100 * MILLISECOND;
const LINES_PER_PERIOD: u64 = 200;

/// The number of buckets from which the empty ones are dropped.
const MAX_BUCKETS: usize = 1024;

/// The bucket of each wording.
#[derive(Default)]
pub(crate) struct Repeats(BTreeMap<u32, Bucket>);

#[derive(Default)]
struct Bucket {
    /// The number of explained lines at which the bucket will be empty.
    empty_at: u64,
    /// The number of the latest period with a line, and the number of its lines.
    period: u64,
    lines: u64,
}

impl Repeats {
    /// Counts a line, and returns whether it has been repeated too often. `requests` is the total so far.
    pub(crate) fn is_excessive(&mut self, wording: u32, now: Nanos, requests: u64) -> bool {
        let explained = now / MIN_INTERVAL + requests * LINES_PER_REQUEST;
        if self.0.len() >= MAX_BUCKETS {
            self.0.retain(|_, bucket| bucket.empty_at > explained + 1);
        }

        let bucket = self.0.entry(wording).or_default();
        if bucket.period != now / PERIOD {
            bucket.period = now / PERIOD;
            bucket.lines = 0;
        }
        bucket.lines += 1;
        if bucket.lines > LINES_PER_PERIOD {
            return false;
        }
        bucket.empty_at = explained.max(bucket.empty_at) + 1;

        // A node that replays its log may also write a line for every earlier request at once.
        bucket.empty_at - explained >= MAX_REPEATS + requests * LINES_PER_REQUEST
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_loop(interval: Nanos, requests_per_line: u64) -> bool {
        let mut repeats = Repeats::default();
        (0..3 * MAX_REPEATS)
            .any(|line| repeats.is_excessive(7, line * interval, line * requests_per_line))
    }

    #[test]
    fn delays_and_requests_explain_repeated_lines() {
        assert!(is_loop(MIN_INTERVAL / 2, 0));
        assert!(!is_loop(MIN_INTERVAL, 0));
        assert!(!is_loop(0, 1));
    }

    #[test]
    fn burst_is_no_loop_until_it_has_lasted() {
        let mut repeats = Repeats::default();
        assert!(!(0..1_000_000).any(|line| repeats.is_excessive(7, line * 1_000, 0)));
        assert!((1_000_000..2_000_000).any(|line| repeats.is_excessive(7, line * 1_000, 0)));
    }

    #[test]
    fn earlier_requests_explain_a_replay_but_not_a_loop() {
        let mut repeats = Repeats::default();
        let lines =
            (1..100_000).find(|line| repeats.is_excessive(7, line * MIN_INTERVAL / 4, 5_000));
        assert!(lines.is_some_and(|lines| lines > 22_000), "{lines:?}");
    }
}
