//! A command with which the user examines a run from within.

use std::cell::RefCell;

use squall_simulator::operator::Moment;
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{Nanos, NodeId};

use crate::description::CommandLine;

/// The `program` of the events that mark the start and the end of the command. No task has this name.
pub const EXEC_PROGRAM: &str = "--exec";

/// The virtual time after the end of a command in which the servers may still respond to it.
pub const EXEC_RESPONSE_TIME: Nanos = SECOND;

/// The pause in the logs that ends a longer response, such as the stacks of many goroutines.
pub const EXEC_RESPONSE_PAUSE: Nanos = 50 * MILLISECOND;

/// A shell command, and the moment and the machine at which it starts.
#[derive(Clone, Debug)]
pub struct Exec {
    /// The text for `sh -c`, with the placeholders of a task.
    pub script: String,
    /// The moment after which the command starts. If the run ends earlier, it starts then.
    pub moment: Moment,
    /// The node, or 0 for the operator's machine.
    pub machine: NodeId,
}

/// The results of an [`Exec`].
#[derive(Clone, Debug, Default)]
pub struct ExecOutput {
    /// The command's standard output.
    pub stdout: Vec<u8>,
    /// The command's standard error.
    pub stderr: Vec<u8>,
    /// Whether the command has written more than is kept.
    pub is_truncated: bool,
    /// Whether the command has exited with the status 0.
    pub has_succeeded: bool,
    /// The way in which the command has ended, or the reason why it could not start. `None` if it was
    /// still running at the end.
    pub ending: Option<Result<String, String>>,
}

/// An [`Exec`] that has been checked against a description, with the results of its latest simulation.
pub(crate) struct PlannedExec {
    pub(crate) command: CommandLine,
    pub(crate) moment: Moment,
    pub(crate) machine: NodeId,
    pub(crate) output: RefCell<ExecOutput>,
}
