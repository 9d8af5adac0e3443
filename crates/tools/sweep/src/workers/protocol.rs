//! The messages between a parent process and its workers.
//!
//! A worker is a process that runs nodes on behalf of its parent. It writes each [`Reply`] to a pipe
//! on a line of its own, after a marker, because the system under test may print there too.
//!
//! Its work comes from one of two sources. The parent of `squall __worker` writes one [`Request`] per
//! line to stdin, as JSON, and reads the replies from stdout. A worker can also perform the user's
//! command, with the user's standard streams. [`REPLIES_VARIABLE`] then names the pipe.

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use squall_trace::Signature;

use crate::RunId;

const REPLY_MARKER: &str = "squall-worker: ";

/// The environment variable that makes a command a worker. Its value is `PARENT:FD`: the parent's
/// process ID, which keeps it from applying to descendants, and the descriptor for replies.
pub const REPLIES_VARIABLE: &str = "_SQUALL_REPLIES";

/// A message from the parent to a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Sets the sweep manifest that later requests for seeds refer to. Holds its JSON text, and has no
    /// reply.
    Manifest(String),
    /// Runs some seeds of a chunk. The replies are a [`Reply::Started`] for each seed, and then a
    /// [`Reply::Record`]. Before a seed is repeated, there is a record that has it as unfinished. If
    /// stdin is closed in the middle of a seed, such a record is the last reply.
    Seeds(SeedsRequest),
    /// Repeats a failed run of the sweep, and saves its trace. The reply is a [`Reply::Answer`] with
    /// a [`TraceAnswer`].
    Trace(TraceRequest),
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
    /// runs, and one with a failure that the worker hasn't had before is always the last.
    pub time_limit: Duration,
}

/// A run of a sweep whose trace is needed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceRequest {
    /// The run to repeat.
    pub run: RunId,
    /// The hash that the run has had.
    pub hash: u64,
    /// A signature that the trace must have, even if the system is nondeterministic. A setup error has
    /// none.
    pub signature: Option<Signature>,
    /// The positions of the violations that each need an HTML report, counting from 0.
    pub positions: Vec<usize>,
    /// The sweep's results directory. Without one, the run is only repeated and explained.
    pub directory: Option<OsString>,
}

/// The result of a [`TraceRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceAnswer {
    /// Whether the run had the same events again.
    pub is_same: bool,
    /// The lines that explain the run's first violation, if there is no directory in which to save them.
    pub explanation: Option<Vec<String>>,
}

/// The purpose of a rerun, which determines its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Job {
    /// Returns the run hash.
    Hash,
    /// Returns the [`RunRecord`](crate::RunRecord), with an explanation of its first violation.
    Explain,
    /// Sends every event as a [`Reply::Event`], and returns the run hash.
    Events,
    /// Returns the call into a node that handles or produces the event with this sequence number.
    Locate(u64),
}

/// A message from a worker to its parent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The worker starts a run. If it dies before its next reply, that run is to blame.
    Started(RunId),
    /// The run has ended, and the worker continues with the rest of its command.
    Finished,
    /// The results of the requested seeds, as the JSON lines of a [`ChunkRecord`](crate::ChunkRecord).
    Record(String),
    /// One event of a rerun, as a line of a trace.
    Event(String),
    /// The result of a [`Job`].
    Answer(serde_json::Value),
    /// The request has failed for a reason other than the verdict of a run. No further replies to it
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
    /// Returns the reply, unless it is an error.
    ///
    /// # Errors
    ///
    /// Fails for a [`Reply::Error`].
    pub fn into_result(self) -> io::Result<Reply> {
        match self {
            Reply::Error { message, .. } => Err(io::Error::other(message)),
            reply => Ok(reply),
        }
    }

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
