//! The part of a contract that only Squall's own hosts set, mostly for server binaries.
//!
//! **This module is internal to Squall**, and may change in any release. Its values come from a
//! server's description and trial, so an adapter never sets them.

use std::any::Any;

use crate::{Halt, Nanos, NodeId, NodeSet, OpKinds, RaftEvent, Refusal};

/// The machine on which a workload's function runs, as the sender or recipient of packets. The machine
/// of its client number `n` has the ID `WORKLOAD_MACHINE + n`.
pub const WORKLOAD_MACHINE: NodeId = NodeSet::MAX + 1;

/// The properties of a server binary that affect how the engine runs and judges it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerContract {
    /// Whether the system may be stuck until NTP has corrected a clock that is behind the others.
    pub needs_synchronized_clocks: bool,
    /// Whether requests and runs take much real time. Clients then retry less often, and the shrinker
    /// tries fewer and shorter runs.
    pub is_expensive: bool,
    /// Whether the nodes can only be observed from the outside, as a server binary can.
    ///
    /// The simulator can't read such a node's messages, or ask it for its log and its progress. The
    /// node may still report roles and Raft events, but an observer that was added to it can miss
    /// things, such as the work of a recovery tool. So the cluster's progress is judged by what its
    /// clients see, and its members are those that the simulator has requested.
    pub is_black_box: bool,
    /// Whether nodes read their files through a page cache. Bit rot then only counts from the moment
    /// at which a restarted node reads the damaged bytes.
    pub has_page_cache: bool,
    /// The patterns of the files and directories that a power failure leaves intact, because the server
    /// doesn't sync them by design.
    pub unsynced_files: &'static [&'static str],
    /// Whether each node is a machine with a Linux kernel, as for servers and tokio applications.
    ///
    /// Its `now` is a monotonic time, and it derives its wall clock from the jumps. A sync that it
    /// submits on its own holds up no later submission, and may complete after it. Its
    /// [`NetworkStack`] tells the peers that its process has ended, and the simulator doesn't.
    pub has_kernel: bool,
    /// Whether the cluster adds the nodes that it discovers, without being asked. It may then also
    /// undo a removal.
    pub auto_join: bool,
    /// The most voters that the service can do without, if it needs more than a majority.
    pub max_unavailable: Option<u64>,
    /// The way in which a server's operator replaces a voter that has lost its disk, if there is one.
    pub replace: Option<Replacement>,
    /// Whether a server's operator can ask each replica for a digest of its state.
    pub digest: bool,
    /// The nodes of the tier that serves a server's clients, or `None` if the voters do.
    pub serves_clients: Option<NodeSet>,
    /// The time that a server's operator may need to form the cluster without faults, in nanoseconds.
    pub time_to_form: Nanos,
    /// The time for which the recovered cluster is paused, so that its leases and sessions expire, in
    /// nanoseconds. 0 means no pause.
    pub expiry_pause: Nanos,
    /// The kinds of operation that every serving node performs in a cluster without faults, or `None`
    /// if they are unknown.
    pub common_operations: Option<OpKinds>,
    /// The refusal with which a healthy node answers a read that only the leader serves, or `None` if
    /// that is unknown.
    pub follower_refusal: Option<Refusal>,
}

impl ServerContract {
    /// The properties of a system that is not a server.
    pub const NONE: ServerContract = ServerContract {
        needs_synchronized_clocks: false,
        is_expensive: false,
        is_black_box: false,
        has_page_cache: false,
        unsynced_files: &[],
        has_kernel: false,
        auto_join: false,
        max_unavailable: None,
        replace: None,
        digest: false,
        serves_clients: None,
        time_to_form: 0,
        expiry_pause: 0,
        common_operations: None,
        follower_refusal: None,
    };
}

/// The way in which a server's operator replaces a voter that has lost its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replacement {
    /// The member is removed, and its empty machine is added as a new one.
    Rejoin,
    /// The node starts on the empty disk, and stays a member.
    Restart,
}

/// The network stack of a machine whose process has ended. It finishes the connections and
/// refuses new ones, until the node restarts or loses power.
pub trait NetworkStack<M>: Any {
    /// Returns whether `message` is a packet. Any other message needs a process, so the simulator drops
    /// it, and tells its sender that the node is down.
    fn is_packet(&self, message: &M) -> bool {
        let _ = message;
        true
    }

    /// Handles the timers that are due at the local time `now`, and a packet with its sender.
    fn run(&mut self, now: Nanos, arrival: Option<(NodeId, M)>) -> StackTurn<M>;
}

/// The state of a machine with a kernel, as its new process finds it.
pub struct MachineState<M> {
    /// The sum of the jumps of its wall clock, in nanoseconds.
    pub clock_jumps: i64,
    /// The stack that the previous process has left, unless the power has failed since.
    pub network_stack: Option<Box<dyn NetworkStack<M>>>,
    /// The simulator's end of the observer, if the node is an application in process that has one.
    pub observer: Option<Box<dyn ObserverLink>>,
}

/// The simulator's end of the observer in one process.
pub trait ObserverLink {
    /// Returns the number of entries between snapshots, if the run has chosen one.
    fn snapshot_entries(&self) -> Option<u64>;

    /// Reads the bytes that the observer has `written` in a turn, in which the node may have `sent_data`
    /// to a peer. Returns the events that are due, and the halt for an invalid line after them.
    fn end_turn(&mut self, written: &[u8], sent_data: bool) -> (Vec<RaftEvent>, Option<Halt>);
}

/// The result of [`NetworkStack::run`].
pub struct StackTurn<M> {
    /// The packets to send, each with its recipient.
    pub packets: Vec<(NodeId, M)>,
    /// The local time until the stack must run again, in nanoseconds, if it has a timer.
    pub wake_after: Option<Nanos>,
}
