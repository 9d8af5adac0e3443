//! The interface to a system's own workload: a program that controls some clients, and judges their results.
//!
//! The workload runs in turns, like a node. After each turn, the simulator starts the calls that it has
//! requested, and sends its packets. It gets another turn when a call returns, a packet arrives, or one of
//! its timers is due.

use std::any::Any;
use std::sync::Arc;

use squall_history::Operation;
use squall_system::{Nanos, NodeId, NodeSet, Op, Random};

/// A workload that can be started once for each run.
#[derive(Clone)]
pub struct ExternalWorkload {
    /// The number of its clients.
    pub clients: u64,
    /// Starts the workload, or returns the reason why this machine can't.
    pub start: Arc<Start>,
}

type Start = dyn Fn(Streams) -> Result<Box<dyn RunningWorkload>, String> + Send + Sync;

/// The sources of all randomness in a workload.
pub struct Streams {
    /// The stream for the workload's runtime and libraries.
    pub process: Box<dyn Random>,
    /// One stream for each client.
    pub clients: Vec<Box<dyn Random + Send>>,
    /// One stream for the runtime and the libraries on each client's machine.
    pub machines: Vec<Box<dyn Random>>,
}

/// A workload during one run. Its clients have indexes that start at 0.
pub trait RunningWorkload {
    /// Gives the workload a turn. A panic fails the run.
    fn run(&mut self, view: View) -> Progress;

    /// Takes the next call of an idle client, if it has one.
    fn next_call(&mut self, index: usize) -> Option<Call>;

    /// Delivers the result of a client's call, for the next turn.
    fn complete(&mut self, index: usize, operation: Operation);

    /// Takes the packets that the workload has sent.
    fn take_packets(&mut self) -> Vec<Packet>;

    /// Delivers a node's packet, for the next turn. Returns whether it shows that the node has
    /// accepted a connection.
    fn receive(&mut self, now: Nanos, packet: Packet) -> bool;
}

/// A packet between a node and a [machine](squall_system::server_contract::WORKLOAD_MACHINE) of the workload.
pub struct Packet {
    /// The ID of the sender.
    pub from: NodeId,
    /// The ID of the recipient.
    pub to: NodeId,
    /// The contents, which must have the type of the system's messages.
    pub body: Box<dyn Any>,
}

/// The facts about the run that a workload can read during a turn.
#[derive(Clone, Copy, Debug, Default)]
pub struct View {
    /// The true time.
    pub now: Nanos,
    /// The current members of the cluster.
    pub members: NodeSet,
    /// Whether the fault phase is over.
    pub is_ending: bool,
}

/// The state of a workload after a turn.
#[derive(Clone, Debug)]
pub enum Progress {
    /// The workload is waiting for its calls and timers.
    Waiting {
        /// The time of its next timer, if it has one.
        wake_at: Option<Nanos>,
    },
    /// The workload has returned this verdict.
    Returned(Result<(), String>),
    /// The workload has made a system call that can't be simulated, which the text describes.
    Unsupported(String),
}

/// An operation for one of a workload's clients to perform.
#[derive(Clone, Debug)]
pub struct Call {
    /// The request.
    pub op: Op,
    /// The node that gets the only attempt, or `None` to let the client look for the leader.
    pub node: Option<NodeId>,
}
