//! The request for, and the result of, writing core files of a server's processes.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use squall_system::NodeId;
use squall_trace::RunHash;

/// The node and the event of which core files are wanted.
#[derive(Clone, Copy, Debug)]
pub struct CoreRequest<'a> {
    /// The node.
    pub node: NodeId,
    /// The sequence number of the event.
    pub seq: u64,
    /// The expected hash of the events up to and including that one.
    pub hash: RunHash,
    /// The directory for the files.
    pub directory: &'a Path,
}

/// A core file of one of a server's processes.
#[derive(Clone, Debug)]
pub struct CoreFile {
    /// The path of the core file.
    pub path: PathBuf,
    /// The path of the program that the process runs.
    pub program: PathBuf,
    /// The directories in which a debugger finds the libraries.
    pub library_directories: BTreeSet<PathBuf>,
}

/// The reason why core files cannot be written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CoreError {
    /// The run doesn't have the expected events.
    #[error("no core file was written, because the run is not deterministic")]
    Diverged,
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
