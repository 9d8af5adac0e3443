//! Filler data, which makes snapshots and restarts expensive.

use std::time::{Duration, Instant};

use squall_history::Violation;
use squall_system::{Key, Op, Output, ReadMode, Value};

use super::{Error, POLL_INTERVAL, Run, TIMEOUT};
use crate::api::Answer;

/// Timeout for one read or write of filler data.
const ANSWER_TIME: Duration = Duration::from_secs(6);

impl Run<'_> {
    /// Writes `count` filler values of 1 MiB each.
    ///
    /// They are kept out of the in-memory history. Because they never change, reading them back is
    /// a sufficient check.
    pub(super) fn write_ballast(&self, count: u64) -> Result<(), Error> {
        for (key, value) in (0..count).map(pair) {
            if self.ask_leader(&Op::Put { key, value })?.is_none() {
                return Err(Error::Environment(
                    "the cluster did not accept the filler data".into(),
                ));
            }
        }
        Ok(())
    }

    /// Reads the filler values back, and returns a violation for the first one that is wrong or
    /// unreadable.
    pub(super) fn read_ballast(&self, count: u64) -> Result<Option<Violation>, Error> {
        for (key, value) in (0..count).map(pair) {
            let message =
                format!("filler key {} is unreadable or has the wrong value", key.escape_ascii());
            if self.ask_leader(&Op::Get { key })? != Some(Output::Value(Some(value))) {
                return Ok(Some(self.finding(crate::FINAL_READ, message, Vec::new())));
            }
        }
        Ok(None)
    }

    /// Retries `op` on the leader until it succeeds. Returns `None` on timeout.
    fn ask_leader(&self, op: &Op) -> Result<Option<Output>, Error> {
        let begun = Instant::now();
        self.rest(Duration::ZERO)?;
        while begun.elapsed() < TIMEOUT {
            let leader = self.cluster().roster().map_or(0, |roster| roster.leader);
            if leader != 0 {
                let server = self.cluster().process(leader).url();
                let answer = self.api.operate(&server, op, ReadMode::ReadIndex, None, ANSWER_TIME);
                if let Answer::Done(done) = answer {
                    return Ok(Some(done.output));
                }
            }
            self.rest(POLL_INTERVAL)?;
        }
        Ok(None)
    }
}

fn pair(number: u64) -> (Key, Value) {
    (format!("squall-ballast-{number}").into(), format!("{number:015} ").repeat(1 << 16).into())
}
