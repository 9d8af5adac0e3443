//! What waits in the queue for its time.

use squall_system::{ClientId, Input, NodeId, Reply, Request, RequestId};
use squall_trace::FaultId;

use super::wires::Arrival;

/// Something that is due at a time.
pub(crate) enum Due<M> {
    /// A message reaches its receiver.
    Arrival(Arrival<M>),
    /// A request reaches a node.
    Request { to: NodeId, id: RequestId, request: Box<Request>, cause: u64 },
    /// A reply reaches a client.
    Reply { id: RequestId, from: NodeId, reply: Box<Reply>, cause: u64 },
    /// Something for a node, if it still runs as it did when this was scheduled.
    Node { node: NodeId, incarnation: u64, due: NodeDue<M> },
    /// A client may have something to do.
    Client { client: ClientId },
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
    /// A crashed node restarts.
    Restart { node: NodeId, incarnation: u64 },
    /// A removed node restarts if another node still counts it as a member.
    Recall { node: NodeId, incarnation: u64 },
    /// The phase may be over.
    Phase,
    /// The liveness of the cluster is checked.
    Watch,
}

/// What is due at a node that runs.
pub(crate) enum NodeDue<M> {
    /// A timer fires.
    Timer { generation: u64 },
    /// The effect under way ends.
    EffectDone,
    /// A submitted effect ends.
    Submitted,
    /// The transport reports something.
    Notice { input: Box<Input<M>>, cause: u64 },
    /// It is in a crash loop, and crashes again.
    CrashAgain,
    /// It was asked to stop, and should have stopped.
    StopOverdue,
}
