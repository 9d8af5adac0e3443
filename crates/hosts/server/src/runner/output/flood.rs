//! Detects a machine that floods its log, as one that runs `yes` does.
//!
//! Output takes almost no virtual time, so a flood would keep a run from ending. It fills a leaky
//! bucket, which virtual time drains. A server may thus log any amount in all, and a lot at once.

use squall_system::Nanos;
use squall_system::options::SECOND;

const CAPACITY_BYTES: u64 = 512 << 20;
const DRAINED_BYTES_PER_SECOND: u64 = 64 << 20;

/// The amount that each line adds to its length, because Squall's work is mostly per line.
const LINE_BYTES: u64 = 256;

/// The leaky bucket for the output of one machine.
#[derive(Default)]
pub(crate) struct FloodMeter {
    level: u64,
    updated_at: Nanos,
}

impl FloodMeter {
    /// Counts the `output` of one write at the time `now`.
    pub(crate) fn add(&mut self, output: &[u8], now: Nanos) {
        let elapsed = now.saturating_sub(self.updated_at);
        self.level = self.level.saturating_sub(elapsed / (SECOND / DRAINED_BYTES_PER_SECOND));
        self.updated_at = now;

        let lines = output.split_inclusive(|byte| *byte == b'\n').count() as u64;
        self.level += output.len() as u64 + lines * LINE_BYTES;
    }

    /// Describes the flood, if there is one.
    pub(crate) fn problem(&self) -> Option<String> {
        (self.level > CAPACITY_BYTES).then(|| {
            let mebibytes = CAPACITY_BYTES >> 20;
            let millions = (CAPACITY_BYTES / LINE_BYTES) / 1_000_000;
            format!("it has logged {mebibytes} MiB or {millions} million lines without a pause")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_beyond_the_capacity_is_a_flood_but_steady_output_is_not() {
        let mebibyte = vec![b'y'; (1 << 20) - LINE_BYTES as usize];
        let mut meter = FloodMeter { level: CAPACITY_BYTES - (1 << 20), updated_at: 0 };
        for step in 0..4 {
            meter.add(&mebibyte, step * SECOND / 64);
            assert_eq!(meter.problem(), None);
        }

        let mut meter = FloodMeter { level: CAPACITY_BYTES, updated_at: 0 };
        assert_eq!(meter.problem(), None);
        meter.add(b"\n", 0);
        assert!(meter.problem().is_some());
    }
}
