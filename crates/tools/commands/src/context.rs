//! The values that every command receives.

use std::time::Duration;

use squall_sweep::workers::WorkerLauncher;

use crate::execution::supervisor;
use crate::input::registry::Systems;
use crate::printing::output::Color;

/// The systems that a command can test, and the flags that most commands share.
pub(crate) struct Context {
    pub(crate) systems: Systems,
    pub(crate) color: Color,
    /// The wall-clock time after which a call into a node counts as hung.
    pub(crate) hang_limit: Duration,
}

impl Context {
    /// Returns the way to start this binary as a worker.
    pub(crate) fn workers(&self) -> WorkerLauncher {
        WorkerLauncher { command: supervisor::new_process, hang_limit: self.hang_limit }
    }
}

#[cfg(test)]
impl Context {
    /// Creates the context of a binary that only includes the demo system.
    pub(crate) fn for_test() -> Self {
        let systems = Systems::new(vec![squall::demo::sut()], Duration::MAX, Color::Never);
        Context { systems, color: Color::Never, hang_limit: Duration::MAX }
    }
}
