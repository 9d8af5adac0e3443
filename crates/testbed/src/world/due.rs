//! What waits in the queue for its time.

use system::{Input, NodeId, Reply, Request, RequestId};
use trace::FaultId;

use crate::world::wires::Arrival;

/// Something that is due at a time.
pub(crate) enum Due<M> {
    /// A message reaches its receiver.
    Arrival(Arrival<M>),
    /// A request reaches a node.
    Request { to: NodeId, id: RequestId, request: Box<Request>, cause: u64 },
    /// A reply reaches a client.
    Reply { id: RequestId, from: NodeId, reply: Box<Reply>, cause: u64 },
    /// The transport reports something to a node.
    Notice { to: NodeId, incarnation: u64, input: Box<Input<M>>, cause: u64 },
    /// The effect under way at a node ends.
    EffectDone { node: NodeId, incarnation: u64 },
    /// A submitted effect of a node ends.
    Submitted { node: NodeId, incarnation: u64 },
    /// A timer of a node fires.
    Timer { node: NodeId, incarnation: u64, generation: u64 },
    /// A client may have something to do.
    Client { client: usize },
    /// The nemesis has a change of the cluster under way.
    Admin { index: usize },
    /// The disks are copied for a fault that is to come.
    Backup(FaultId),
    /// A fault begins.
    FaultStart(FaultId),
    /// A fault ends.
    FaultEnd(FaultId),
    /// A flapping partition begins or ends.
    Flap { fault: FaultId },
    /// A node in a crash loop crashes again.
    CrashAgain { node: NodeId, incarnation: u64 },
    /// A node that was asked to stop should have stopped.
    StopOverdue { node: NodeId, incarnation: u64 },
    /// A crashed node restarts.
    Restart { node: NodeId, incarnation: u64 },
    /// A removed node restarts if another node still counts it as a member.
    Recall { node: NodeId, incarnation: u64 },
    /// The phase may be over.
    Phase,
    /// The liveness of the cluster is checked.
    Watch,
}
