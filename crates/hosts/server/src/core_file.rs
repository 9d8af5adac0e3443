//! The result of writing core files of a server's processes.

use std::io;
use std::path::PathBuf;

/// A core file of one of a server's processes.
#[derive(Clone, Debug)]
pub struct CoreFile {
    /// The path of the core file.
    pub path: PathBuf,
    /// The path of the program that the process runs.
    pub program: PathBuf,
}

/// The reason why core files cannot be written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CoreError {
    /// The run ends before the chosen event.
    #[error("there is no event {seq}; the last event in this run is {last}")]
    NoSuchEvent {
        /// The sequence number of the chosen event.
        seq: u64,
        /// The sequence number of the run's last event.
        last: u64,
    },
    /// The chosen event doesn't occur at a node whose server has processes.
    #[error(
        "no server is running at event {seq} ({event}); choose a request, response, log line or \
         disk operation that precedes the server's end"
    )]
    NotRunning {
        /// The sequence number of the chosen event.
        seq: u64,
        /// The event, as a line of text.
        event: String,
    },
    /// A file cannot be written.
    #[error("cannot write {}: {error}", path.display())]
    Write {
        /// The path of the core file.
        path: PathBuf,
        /// The error from the operating system.
        error: io::Error,
    },
    /// The host is not x86-64 Linux.
    #[error("Squall can run servers only on x86-64 Linux")]
    UnsupportedPlatform,
}
