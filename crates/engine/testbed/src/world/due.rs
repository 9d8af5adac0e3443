use squall_system::{ClientId, Input, NodeId, Reply, Request, RequestId};
use squall_trace::FaultId;

use super::transport::Arrival;

/// An entry in the simulation's event queue.
pub(crate) enum ScheduledEvent<M> {
    /// A peer message reaches its receiver.
    Arrival(Arrival<M>),
    /// A request reaches a node.
    Request { to: NodeId, id: RequestId, request: Box<Request>, cause: u64 },
    /// A reply reaches a client or the nemesis.
    Reply { id: RequestId, from: NodeId, reply: Box<Reply>, cause: u64 },
    /// An event for one incarnation of a node. It is ignored if that incarnation has ended.
    Node { node: NodeId, incarnation: u64, due: ScheduledNodeEvent<M> },
    /// A client wakes up to start an operation, retry or time out.
    Client { client: ClientId },
    /// The nemesis retries an administrative request.
    Admin { index: usize },
    /// The disks are backed up for a later `restore` fault.
    Backup(FaultId),
    /// A planned fault starts.
    FaultStart(FaultId),
    /// A planned fault ends.
    FaultEnd(FaultId),
    /// A flapping partition toggles.
    Flap { fault: FaultId },
    /// A crashed node restarts.
    Restart { node: NodeId, incarnation: u64 },
    /// A removed node restarts if another node still counts it as a member.
    Recall { node: NodeId, incarnation: u64 },
    /// The simulation checks whether the current phase is complete.
    PhaseCheck,
    /// The periodic liveness check runs.
    LivenessCheck,
}

/// A scheduled event for a running node.
pub(crate) enum ScheduledNodeEvent<M> {
    /// A timer fires.
    Timer { generation: u64 },
    /// The node's blocking effect or pending latency is over.
    EffectDone,
    /// The latency of a submitted disk operation is over.
    Submitted,
    /// The transport reports a delivery result or a change in link state.
    Notice { input: Box<Input<M>>, cause: u64 },
    /// The node's uptime in a crash loop expires.
    CrashAgain,
    /// The deadline for a graceful stop expires.
    StopOverdue,
}
