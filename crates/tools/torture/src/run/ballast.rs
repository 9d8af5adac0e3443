//! A large state: values that every snapshot and every restart must carry.
//!
//! They are not in the history, which is held in memory. Each is written before the storm and never changed,
//! so reading it afterwards is the whole check.

use std::time::{Duration, Instant};

use squall_history::Violation;
use squall_system::{Key, Op, Output, ReadMode, Value};

use super::{Error, POLL_INTERVAL, Run, TIMEOUT};
use crate::api::Answer;

/// For one attempt.
const ANSWER_TIME: Duration = Duration::from_secs(6);

impl Run<'_> {
    /// Writes so many values of one MiB.
    pub(super) fn write_ballast(&self, count: u64) -> Result<(), Error> {
        for (key, value) in (0..count).map(pair) {
            if self.ask_leader(&Op::Put { key, value })?.is_none() {
                return Err(Error::Environment("the cluster does not take the ballast".into()));
            }
        }
        Ok(())
    }

    /// Reads them, up to the first one that is not as it was written.
    pub(super) fn read_ballast(&self, count: u64) -> Result<Option<Violation>, Error> {
        for (key, value) in (0..count).map(pair) {
            let message = format!("{} could not be read as it was written", key.escape_ascii());
            if self.ask_leader(&Op::Get { key })? != Some(Output::Value(Some(value))) {
                return Ok(Some(self.finding(crate::FINAL_READ, message, Vec::new())));
            }
        }
        Ok(None)
    }

    /// Asks until there is an answer, or the time is up.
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
