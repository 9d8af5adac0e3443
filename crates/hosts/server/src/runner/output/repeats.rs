//! Detects a retry loop by the line that it keeps logging.
//!
//! Such a loop often sends messages and waits for them, so the kernel can't tell it from useful work.
//! Each wording has a leaky bucket, which time and the clients' requests drain. A server may thus
//! log an error for every request, and retry with any delay of at least [`MIN_INTERVAL`].

use std::collections::BTreeMap;

use squall_system::Nanos;
use squall_system::options::MILLISECOND;

/// The number of unexplained repetitions at which a loop counts as endless.
pub(crate) const MAX_REPEATS: u64 = 2_000;

const MIN_INTERVAL: Nanos = 2 * MILLISECOND;
const LINES_PER_REQUEST: u64 = 4;

/// The number of buckets from which the empty ones are dropped.
const MAX_BUCKETS: usize = 1024;

/// For each wording, the number of explained lines at which its bucket will be empty.
#[derive(Default)]
pub(crate) struct Repeats(BTreeMap<u32, u64>);

impl Repeats {
    /// Counts a line, and returns whether it has been repeated too often. `requests` is the total so far.
    pub(crate) fn is_excessive(&mut self, wording: u32, now: Nanos, requests: u64) -> bool {
        let explained = now / MIN_INTERVAL + requests * LINES_PER_REQUEST;
        if self.0.len() >= MAX_BUCKETS {
            self.0.retain(|_, empty_at| *empty_at > explained + 1);
        }

        let empty_at = self.0.entry(wording).or_default();
        *empty_at = explained.max(*empty_at) + 1;

        // A node that replays its log may also write a line for every earlier request at once.
        *empty_at - explained >= MAX_REPEATS + requests * LINES_PER_REQUEST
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
    fn earlier_requests_explain_a_replay_but_not_a_loop() {
        let mut repeats = Repeats::default();
        let lines = (1..100_000).find(|_| repeats.is_excessive(7, 0, 5_000));
        assert_eq!(lines, Some(22_000));
    }
}
