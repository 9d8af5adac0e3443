//! The messages between a parent process and its workers.
//!
//! A worker is a process that runs nodes on behalf of its parent. It writes each [`Reply`] to a pipe
//! on a line of its own, after a marker, because the system under test may print there too.
//!
//! Its work comes from one of two sources. The parent of `squall __worker` writes one [`Request`] per
//! line to stdin, as JSON, and reads the replies from stdout. A worker can also perform the user's
//! command, with the user's standard streams. [`REPLIES_VARIABLE`] then names the pipe.

use std::time::Duration;

use serde::{Deserialize, Serialize};

const REPLY_MARKER: &str = "squall-worker: ";

/// The environment variable that makes a command a worker. Its value is `PARENT:FD`: the parent's
/// process ID, which keeps it from applying to descendants, and the descriptor for replies.
pub const REPLIES_VARIABLE: &str = "_SQUALL_REPLIES";

/// A message from the parent to a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Sets the sweep plan that later requests for seeds refer to. Holds its JSON text, and has no
    /// reply.
    Plan(String),
    /// Runs some seeds of a chunk. The replies are a [`Reply::Started`] for each seed, and then a
    /// [`Reply::Record`]. A provisional record may precede the rerun of a seed.
    Seeds(SeedsRequest),
    /// Repeats one run. The last reply is a [`Reply::Answer`].
    Rerun {
        /// The header of the run's trace.
        header: String,
        /// The information to return about the run.
        job: Job,
    },
}

/// A range of seeds within one chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedsRequest {
    /// The number of the chunk.
    pub chunk: u64,
    /// The index of the first seed to run.
    pub from: u64,
    /// The index after the last seed to run.
    pub to: u64,
    /// The wall-clock time after which the worker starts no further seed. The first seed always
    /// runs.
    pub time_left: Option<Duration>,
}

/// The purpose of a rerun, which determines its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Job {
    /// Returns the run hash.
    Hash,
    /// Returns the [`RunRecord`](crate::RunRecord), with an explanation of its first finding.
    Explain,
    /// Sends every event as a [`Reply::Event`], and returns the run hash.
    Events,
    /// Returns the call into a node that handles or produces the event with this sequence number.
    Locate(u64),
}

/// The name of a run in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunName {
    /// The name of the scenario.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
}

/// A message from a worker to its parent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The worker starts a run. If it dies before its next reply, that run is to blame.
    Started(RunName),
    /// The run has ended, and the worker continues with the rest of its command.
    Finished,
    /// The results of the requested seeds, as the JSON lines of a [`ChunkRecord`](crate::ChunkRecord).
    Record(String),
    /// One event of a rerun, as a line of a trace.
    Event(String),
    /// The result of a [`Job`].
    Answer(serde_json::Value),
    /// The request has failed for a reason other than the outcome of a run. No further replies to it
    /// follow.
    Error {
        /// Whether the user's input is to blame, as opposed to the environment.
        is_invalid_input: bool,
        /// A description of the problem.
        message: String,
    },
}

impl Request {
    /// Formats the request as a line, including its newline.
    #[must_use]
    pub fn to_line(&self) -> String {
        format!("{}\n", serde_json::json!(self))
    }
}

impl Reply {
    /// Formats the reply as a line. It starts with a newline too, because the system under test may
    /// have printed an incomplete line.
    #[must_use]
    pub fn to_line(&self) -> String {
        format!("\n{REPLY_MARKER}{}\n", serde_json::json!(self))
    }

    /// Parses a line of a worker's output. Returns `None` if it is not a complete reply.
    #[must_use]
    pub fn from_line(line: &[u8]) -> Option<Reply> {
        serde_json::from_slice(line.strip_prefix(REPLY_MARKER.as_bytes())?).ok()
    }
}
