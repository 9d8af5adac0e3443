//! A program to start, and the ways in which it can end.

use std::io;
use std::path::PathBuf;

/// A program with its arguments and environment.
#[derive(Clone, Debug)]
pub struct Program {
    /// The host's path of the executable file.
    pub path: PathBuf,
    /// The arguments that follow the program's name.
    pub arguments: Vec<String>,
    /// The names and values of the environment variables. None is inherited.
    pub environment: Vec<(String, String)>,
}

/// The reason why a process or a machine has ended.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Exit {
    /// The process has exited with this status.
    #[error("the process exited with status {0}")]
    Status(i32),
    /// The process has been killed by this signal.
    #[error("the process was killed by signal {0}")]
    Signal(i32),
    /// Squall cannot continue to run the program. The text gives the problem and the remedy.
    #[error("{0}")]
    Unsupported(String),
}

impl From<io::Error> for Exit {
    fn from(error: io::Error) -> Self {
        Exit::Unsupported(format!("Squall lost control of the server's process: {error}"))
    }
}
