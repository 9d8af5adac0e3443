//! A program to start, and the ways in which it can end.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::path::PathBuf;

use squall_system::Nanos;

/// A program with its arguments and environment.
#[derive(Clone, Debug)]
pub struct Program {
    /// The absolute path of the executable file, as the machine [shows](crate::Mounts) it.
    pub path: PathBuf,
    /// The name under which the program is started, which is its `argv[0]`.
    pub name: OsString,
    /// The arguments that follow the program's name.
    pub arguments: Vec<String>,
    /// The names and values of the environment variables. None is inherited.
    pub environment: Vec<(String, String)>,
}

/// The reason why a process or a machine has ended.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Exit {
    /// The process has exited with this status.
    #[error("the process exited with status {0}")]
    Status(i32),
    /// The process has been killed by this signal.
    #[error("the process was killed by signal {0}")]
    Signal(i32),
    /// A thread was in a loop that nothing else could have ended, or that has made too many calls.
    /// The text says where.
    #[error("{0}")]
    Endless(String),
    /// The machine's memory was exhausted. The text says by what.
    #[error("{0}")]
    OutOfMemory(String),
    /// Squall cannot continue to run the program. The text gives the problem and the remedy.
    #[error("{0}")]
    Unsupported(String),
}

/// A process other than the main one that has failed, has listened on a port or has run a program.
#[derive(Clone, Debug)]
pub struct EndedChild {
    /// The way in which it has ended.
    pub exit: Exit,
    /// The monotonic time at which it was created. Earlier output can't be its own.
    pub started_at: Nanos,
    /// Its arguments, each followed by a zero byte, if it has executed a program of its own and exited.
    /// They are left out if it has succeeded, and another process lives on with the same arguments.
    pub command_line: Option<Vec<u8>>,
    /// Whether it has crashed, or exited with another status than 0. Being killed is no failure.
    pub has_failed: bool,
    /// Whether it, or a process that ended before it, has had a fatal hardware fault.
    pub follows_fault: bool,
    /// The TCP ports on which it has listened, with those of inherited sockets if it has outlived
    /// their other holders.
    pub ports: BTreeSet<u16>,
    /// The TCP ports on which the machine's other processes were still listening.
    pub remaining_ports: BTreeSet<u16>,
}

impl Exit {
    pub(crate) fn cannot_execute(path: &[u8], error: &io::Error) -> Exit {
        Exit::Unsupported(format!(
            "cannot execute {}: {error}; it must be an executable x86-64 program, or a script whose \
             interpreter exists",
            String::from_utf8_lossy(path)
        ))
    }

    /// Returns whether it was the kernel that gave up on the program, which did not end by itself.
    #[must_use]
    pub fn is_imposed(&self) -> bool {
        match self {
            Exit::Status(_) | Exit::Signal(_) => false,
            Exit::Endless(_) | Exit::OutOfMemory(_) | Exit::Unsupported(_) => true,
        }
    }
}

impl From<io::Error> for Exit {
    fn from(error: io::Error) -> Self {
        Exit::Unsupported(format!("Squall lost control of the server's process: {error}"))
    }
}
