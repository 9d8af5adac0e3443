//! Filler data, which makes snapshots and restarts expensive.

use std::time::{Duration, Instant};

use squall_history::Violation;
use squall_system::{Key, Op, Output, ReadMode, Value};

use super::{POLL_INTERVAL, Run, TIMEOUT, TortureError};
use crate::api::RequestOutcome;

/// Timeout for one read or write of filler data.
const FILLER_TIMEOUT: Duration = Duration::from_secs(6);

impl Run<'_> {
    /// Writes `count` filler values of 1 MiB each.
    ///
    /// They are kept out of the in-memory history. Because they never change, reading them back is
    /// a sufficient check.
    pub(super) fn write_filler(&self, count: u64) -> Result<(), TortureError> {
        for (key, value) in (0..count).map(filler_pair) {
            if self.execute_on_leader(&Op::Put { key, value })?.is_none() {
                return Err(TortureError::Environment(
                    "the cluster did not accept the filler data".into(),
                ));
            }
        }
        Ok(())
    }

    /// Reads the filler values back, and returns a violation for the first one that is wrong or
    /// unreadable.
    pub(super) fn verify_filler(&self, count: u64) -> Result<Option<Violation>, TortureError> {
        for (key, value) in (0..count).map(filler_pair) {
            let message =
                format!("filler key {} is unreadable or has the wrong value", key.escape_ascii());
            if self.execute_on_leader(&Op::Get { key })? != Some(Output::Value(Some(value))) {
                return Ok(Some(self.finding(crate::FINAL_READ, message, Vec::new())));
            }
        }
        Ok(None)
    }

    /// Retries `op` on the leader until it succeeds. Returns `None` on timeout.
    fn execute_on_leader(&self, op: &Op) -> Result<Option<Output>, TortureError> {
        let begun = Instant::now();
        self.sleep(Duration::ZERO)?;
        while begun.elapsed() < TIMEOUT {
            let leader = self.cluster().roster().map_or(0, |roster| roster.leader);
            if leader != 0 {
                let server = self.cluster().process(leader).url();
                let answer =
                    self.api.execute(&server, op, ReadMode::ReadIndex, None, FILLER_TIMEOUT);
                if let RequestOutcome::Succeeded(done) = answer {
                    return Ok(Some(done.output));
                }
            }
            self.sleep(POLL_INTERVAL)?;
        }
        Ok(None)
    }
}

fn filler_pair(number: u64) -> (Key, Value) {
    (format!("squall-ballast-{number}").into(), format!("{number:015} ").repeat(1 << 16).into())
}
