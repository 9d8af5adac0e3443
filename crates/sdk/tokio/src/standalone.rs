//! A simulated process that is not a node of the cluster, on which a system's own workload runs.

use std::rc::Rc;

use squall_system::{BootContext, Effect, Nanos, NodeId, Random, StartMode};

use crate::message::Body;
use crate::process::Process;
use crate::{Application, Packet};

/// A process that has a node's runtime, clocks, randomness and TCP stack, but no disk. Its clocks show
/// the true time.
pub struct Standalone(Rc<Process>);

impl Standalone {
    /// Creates a process for the application `A` on the machine `id`. It starts in the first turn.
    ///
    /// # Errors
    ///
    /// Returns the reason if this machine or executable can't simulate a process.
    pub fn start<A: Application>(
        id: NodeId,
        config: &A::Config,
        random: Box<dyn Random>,
    ) -> Result<Self, String> {
        let boot = BootContext {
            id,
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
        if !process.node.state().outbox.iter().all(is_packet) {
            return Err(
                "it used a `Node`, but only a `Client` or a socket reaches the nodes".to_owned()
            );
        }
        Ok(deadline.map(|at| at - started_at))
    }

    /// Returns whether another process has woken one of the threads since the latest turn.
    #[must_use]
    pub fn is_woken(&self) -> bool {
        self.0.has_runnable_thread()
    }

    /// Takes the packets that the process has sent, each with its recipient.
    #[must_use]
    pub fn take_packets(&self) -> Vec<(NodeId, Packet)> {
        let mut packets = Vec::new();
        for effect in self.0.node.state().outbox.extract_if(.., |effect| is_packet(effect)) {
            if let Effect::Send { to, message, .. } = effect {
                packets.push((to, message));
            }
        }
        packets
    }

    /// Delivers a packet of the node `from` at the time `now`. Returns whether it shows that the node has
    /// accepted a connection.
    pub fn receive(&self, now: Nanos, from: NodeId, Packet(body): Packet) -> bool {
        let Body::Tcp(segment) = body else { return false };
        let is_accepted = !segment.is_reset();

        let Standalone(process) = self;
        process.advance(process.started_at() + now);
        process.receive_packet(from, segment);
        is_accepted
    }
}

fn is_packet(effect: &Effect<Packet>) -> bool {
    matches!(effect, Effect::Send { message: Packet(Body::Tcp(_)), .. })
}

impl Drop for Standalone {
    fn drop(&mut self) {
        self.0.kill();
    }
}
