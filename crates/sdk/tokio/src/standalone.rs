//! A simulated process that is not a node of the cluster, on which a system's own workload runs.

use std::rc::Rc;

use squall_system::{BootContext, Nanos, Random, StartMode};

use crate::Application;
use crate::process::Process;

/// A process that has a node's runtime, clocks and randomness, but no disk or network. Its clocks show
/// the true time.
pub struct Standalone(Rc<Process>);

impl Standalone {
    /// Creates a process for the application `A`, which starts in the first turn.
    ///
    /// # Errors
    ///
    /// Returns the reason if this machine or executable can't simulate a process.
    pub fn start<A: Application>(
        config: &A::Config,
        random: Box<dyn Random>,
    ) -> Result<Self, String> {
        let boot = BootContext {
            id: 0,
            incarnation: 0,
            now: 0,
            start: StartMode::Join,
            has_prior_state: false,
            random,
        };
        Process::start::<A>(config, boot).map(Standalone)
    }

    /// Runs the process at the time `now`, until all of its threads are blocked. Returns the time at
    /// which it needs another turn, if any.
    ///
    /// # Errors
    ///
    /// Returns a description of the call, if the application has made one that can't be simulated.
    ///
    /// # Panics
    ///
    /// Resumes a panic of the application. Also panics if its threads are stuck.
    pub fn run(&self, now: Nanos) -> Result<Option<Nanos>, String> {
        // A process takes a moment to start, during which its clocks stand still. Skip that moment.
        let Standalone(process) = self;
        let started_at = process.started_at();
        process.advance(started_at + now);
        let deadline = process.run();

        if let Some(exit) = process.node.take_exit()
            && let Some(halt) = exit.into_halt()
        {
            return Err(halt.detail);
        }
        if !process.node.state().outbox.is_empty() {
            return Err(
                "it used a `Node` or a socket, but only a `Client` reaches the nodes".to_owned()
            );
        }
        Ok(deadline.map(|at| at - started_at))
    }
}

impl Drop for Standalone {
    fn drop(&mut self) {
        self.0.kill();
    }
}
