//! The events that make up a run.
//!
//! Each event kind is declared once, with its name in traces, its fields and the codec of each
//! field. Its JSON encoding, parser, hash and schema are all generated from that declaration, and
//! its doc comments are shown by `squall explain`. Raft events, which nodes report about
//! themselves, are declared the same way in `squall_system`.
//!
//! A sweep creates millions of events only to hash and check them, so events are kept small: large
//! or rare payloads are boxed.

use squall_history::{CowStr, OpId, Outcome};
use squall_system::{
    AdminRequest, Contract, DiskError, DiskFault, EffectKind, FilePath, HaltReason, MessageKind,
    MessageName, MessageSummary, Nanos, NodeId, NodeSet, Op, PortableSettings, RaftEvent,
    RaftEventKinds, RaftVariation, RequestId, RestartContract, Role,
};

use crate::codec::{
    AdminFields, Annotation, ClientOp, Codec, DeclaredFlag, DeclaredKinds, DeclaredNumber,
    DeclaredText, ErrorText, Fault, Flag, Flatten, Hex, HostTexts, KindTable, LogEntries,
    MaybeErrorText, MaybeFault, MaybeFlag, MaybeName, MaybeNode, MaybeNumber, MaybePeer,
    MaybeSource, MaybeText, MessageType, Name, NativeName, Nested, Node, NonEmptyNodes,
    NonEmptyText, Number, OpAnnotations, OpFields, OpRef, Peer, Received, Remarks, ReportedHex,
    ReportedTerm, Request, Sent, SentTo, SummaryFields, Text, Texts, Variations, ViolationFields,
    fields, first,
};
use crate::exemption::AppliedExemption;
use crate::fault::{FaultDetail, FaultKind};
use crate::health::Assessment;
use crate::kinds::events;
use crate::subject::{EventSubject, FaultId, MessageId};
use crate::violation::{Moment, Violation};

/// A single occurrence in a run, such as a message being sent or a node crashing, along with its
/// time and cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The zero-based position of this event in the run.
    pub seq: u64,
    /// The virtual time since the start of the run, in nanoseconds.
    pub at: Nanos,
    /// The `seq` of the event that caused this one, or [`Event::NO_CAUSE`].
    pub cause: u64,
    /// The kind of event and its payload.
    pub kind: EventKind,
}

impl Event {
    /// The value of `cause` for an event that was not caused by another event.
    pub const NO_CAUSE: u64 = u64::MAX;

    /// Returns the event's place in the run.
    #[must_use]
    pub fn moment(&self) -> Moment {
        Moment { seq: self.seq, at: self.at }
    }
}

impl From<AppliedExemption> for EventKind {
    fn from(applied: AppliedExemption) -> Self {
        EventKind::Exempt { applied: Box::new(applied) }
    }
}

impl EventKind {
    /// Returns the name of this event kind, such as `msg.send`. Traces store it in the `k` field.
    #[must_use]
    pub fn name(&self) -> &'static str {
        KindTable::name(self).text
    }

    /// Returns the name and a one-sentence description of every event kind.
    pub fn all() -> impl Iterator<Item = (&'static str, String)> {
        EventKind::kinds().into_iter().map(|(name, about)| {
            let about = about.trim().replace(['[', ']', '`'], "");
            let sentence = about.split_inclusive(". ").next().unwrap_or_default().trim();
            (name, sentence.to_owned())
        })
    }

    /// Returns the violation that this event reports, if any.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        if let EventKind::Violation { found } = self { Some(found) } else { None }
    }

    /// Returns the kinds of Raft event that the system is known to report, based on this event. For
    /// a node start, these are the kinds that the node declares. For a Raft event, it is the
    /// event's own kind.
    #[inline]
    pub fn reported_raft_events(&self) -> RaftEventKinds {
        match self {
            EventKind::Start { reports, .. } => *reports,
            EventKind::Raft { raft_event, .. } => RaftEventKinds::of(&[raft_event.kind()]),
            _ => RaftEventKinds::NONE,
        }
    }

    /// Returns the node that this event shows to have become the leader, whether the node has
    /// reported a Raft event or only its status.
    #[must_use]
    pub fn new_leader(&self) -> Option<NodeId> {
        match *self {
            EventKind::Raft { node, raft_event: RaftEvent::Role { role: Role::Leader, .. } }
            | EventKind::Role { node, role: Role::Leader, .. } => Some(node),
            _ => None,
        }
    }

    /// Returns a display name for the message in a message event: its system-specific name if it
    /// has one, or else its message type. Returns `None` for other events.
    #[must_use]
    pub fn message_label(&self) -> Option<&str> {
        match self {
            EventKind::Send { summary, .. } => Some(summary.label()),
            EventKind::Receive { kind, name, .. }
            | EventKind::Drop { kind, name, .. }
            | EventKind::Duplicate { kind, name, .. }
            | EventKind::Corrupt { kind, name, .. } => Some(kind.label(name)),
            _ => None,
        }
    }

    /// Returns `true` if this event is a node crashing, halting or panicking.
    #[must_use]
    pub fn terminates_node(&self) -> bool {
        matches!(self, EventKind::Crash { .. } | EventKind::Halt { .. } | EventKind::Panic { .. })
    }

    /// Returns the node, message, operation and other entities that this event refers to.
    #[must_use]
    pub fn subject(&self) -> EventSubject {
        let mut about = EventSubject::default();
        self.add_subject(&mut about);
        about
    }
}

/// Returns the kinds of Raft event that the system reports in a run. This includes the kinds that
/// its nodes declare and the kinds that occur in `events`.
///
/// For any other kind, the absence of an event doesn't prove that nothing happened.
pub fn reported_raft_events<'a>(events: impl IntoIterator<Item = &'a Event>) -> RaftEventKinds {
    let kinds = events.into_iter().map(|event| event.kind.reported_raft_events());
    kinds.fold(RaftEventKinds::NONE, RaftEventKinds::union)
}

events! {
    /// The kind of an [`Event`], together with the data specific to that kind.
    ///
    /// Any release may add kinds, and fields to them, so match with `_` and `..`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    #[non_exhaustive]
    // Every observer matches on the kind, and a plain tag is cheaper to decode than a niche.
    #[repr(u8)]
    EventKind {
        /// The run begins. The event declares what the checks may assume about the system.
        Contract "run.contract" {
            /// The assumptions.
            contract: Box<SystemContract> = Flatten,
        },
        /// A node starts or restarts from the contents of its disk.
        Start "node.start" {
            /// The node that starts.
            node: NodeId = Node,
            /// The number of times the node has previously started.
            incarnation: u64 = Number("inc"),
            /// The kinds of Raft event that the node declares it will report.
            reports: RaftEventKinds = DeclaredKinds,
        },
        /// The simulator crashes a node.
        Crash "node.crash" {
            /// The node that crashes.
            node: NodeId = Node,
            /// Whether the crash is a power failure or a process kill.
            how: CrashKind = Name,
            /// The fault that caused the crash.
            fault: Option<FaultId> = MaybeFault,
            /// The I/O operation that the crash interrupted, if any.
            during: Option<EffectKind> = MaybeName,
            /// The number of unsynced bytes that were partly or completely lost.
            lost_bytes: u64 = Number("lost"),
            /// The number of writes of which only some sectors reached the disk.
            torn_writes: u32 = Number("torn"),
        },
        /// A node stops itself or refuses to start.
        Halt "node.halt" {
            /// The node that halts.
            node: NodeId = Node,
            /// The category of the error that made the node halt.
            reason: HaltReason = Name,
            /// The node's error message.
            detail: Box<str> = ErrorText,
        },
        /// The system under test panics, which fails the run.
        Panic "node.panic" {
            /// The node that panicked.
            node: NodeId = Node,
            /// The location and message of the panic.
            panic: Box<PanicInfo> = Flatten,
        },
        /// The status of a node that reports no role events shows a new role or term.
        Role "node.role" {
            /// The node whose role has changed.
            node: NodeId = Node,
            /// The new role.
            role: squall_system::Role = Name,
            /// The node's term. Absent if the node doesn't reveal it.
            term: Option<u64> = ReportedTerm,
        },
        /// A node runs one of the commands in a server's description.
        Launch "server.launch" {
            /// The node that runs the command.
            node: NodeId = Node,
            /// The node's tier in the description. Absent for a voter.
            tier: CowStr = NonEmptyText("tier"),
            /// The node's release, `previous` or `current`. Absent unless the run uses both.
            release: CowStr = DeclaredText,
            /// The program's path in the simulation, and its arguments.
            command: Vec<String> = HostTexts,
            /// The environment variables that the description sets, as `NAME=VALUE`.
            environment: Vec<String> = HostTexts,
            /// Whether the server's runtime logs its stacks on `SIGQUIT`, as Go and the JVM do.
            dumps_stacks: bool = DeclaredFlag("dumps-stacks"),
        },
        /// A server is given a configuration file that is new or has changed.
        ConfigFile "server.config" {
            /// The node that runs the server.
            node: NodeId = Node,
            /// The path of the file.
            path: FilePath = Text("file"),
            /// The contents of the file.
            text: Box<str> = ErrorText,
        },
        /// A server states the ID by which its Raft knows it, which differs from the node's.
        OwnId "server.id" {
            /// The node that runs the server.
            node: NodeId = Node,
            /// The server's own ID.
            id: CowStr = Text("name"),
        },
        /// A server reports a state that no node has reported before.
        StateRows "state.rows" {
            /// The node that runs the server.
            node: NodeId = Node,
            /// The digest that stands for the state in Raft events.
            digest: u64 = Hex,
            /// The rows that differ from the previous event of this kind, on any node. Each is a key
            /// and, unless the row is missing, a tab and the row's JSON.
            changes: Vec<String> = Texts,
        },
        /// A server has become ready since its latest start.
        Ready "node.ready" {
            /// The node that is ready.
            node: NodeId = Node,
        },
        /// The operator replaces a server that has lost its disk with a new one.
        Replace "node.replace" {
            /// The node that runs the new server.
            node: NodeId = Node,
        },
        /// A server lists the members of its cluster, in response to the request `members`.
        Members "server.members" {
            /// The node that has responded.
            node: NodeId = Node,
            /// The nodes in the list.
            members: NodeSet = NonEmptyNodes,
        },
        /// A cluster of servers has formed: it is initialized, every initial member has been ready,
        /// and an operation has succeeded.
        Formed "cluster.formed" {},
        /// A server or another program writes a line to its standard output or standard error.
        Log "log.line" {
            /// The node that runs the program. Absent for the operator's machine.
            node: NodeId = MaybeNode,
            /// The program, such as `client` or `init`, or `squall` for a remark of the simulated
            /// kernel. Absent for the server.
            program: CowStr = NonEmptyText,
            /// The line, without its end.
            text: Box<str> = ErrorText,
            /// Whether this is a line of a server whose trial had no line with the same words.
            unusual: bool = DeclaredFlag,
        },
        /// The operator starts a program or sends a request.
        ProgramStart "program.start" {
            /// The program, such as `init` or the name of a task.
            program: CowStr = Text,
            /// The node that the program concerns, if any.
            about: NodeId = MaybePeer,
        },
        /// A server or a program of the operator exits, or a request of the operator ends.
        ProgramExit "program.exit" {
            /// The node that ran the program. Absent for the operator's machine.
            node: NodeId = MaybeNode,
            /// The program, as in `program.start`. Absent for the server.
            program: CowStr = NonEmptyText,
            /// Whether the program succeeded.
            succeeded: bool = Flag,
            /// The fatal message without its variable parts, for use in signatures.
            summary: CowStr = NonEmptyText,
            /// The exit status and the output that explains it, or the response.
            detail: Box<str> = ErrorText,
            /// Squall's advice on a node's exit, in case it is a violation.
            remarks: Vec<String> = Remarks,
        },
        /// An attempt of an operation is passed to a server, as an HTTP request or as a line for the
        /// client program.
        WireRequest "wire.request" {
            /// The node that runs the server.
            node: NodeId = Node,
            /// The operation that the request belongs to.
            id: OpId = OpRef("op"),
            /// The request, possibly truncated.
            text: Box<str> = ErrorText,
        },
        /// A server or its client program responds to an attempt of an operation.
        WireResponse "wire.response" {
            /// The node that runs the server.
            node: NodeId = Node,
            /// The operation that the response belongs to.
            id: OpId = OpRef("op"),
            /// The response, possibly truncated, or in parentheses the reason why there is none.
            text: Box<str> = ErrorText,
        },
        /// An `always!` assertion in application code fails, which fails the run.
        AssertionFailed "app.assertion-failed" {
            /// The node that evaluated the condition, or the workload. Absent for the operator's machine.
            node: NodeId = MaybeSource,
            /// The name of the assertion.
            name: CowStr = Text,
            /// The failure message.
            message: Box<str> = ErrorText("msg"),
        },
        /// A `sometimes!` condition in application code is evaluated for the first time, or
        /// evaluates to true.
        Sometimes "app.sometimes" {
            /// The node that evaluated the condition, or the workload. Absent for the operator's machine.
            node: NodeId = MaybeSource,
            /// The name of the coverage point.
            name: CowStr = Text,
            /// The value of the condition.
            reached: bool = Flag,
        },
        /// A `buggify!` fault point in application code fires.
        Buggify "app.buggify" {
            /// The node on which the fault point fires.
            node: NodeId = Node,
            /// The name of the fault point.
            name: CowStr = Text,
        },
        /// A method of the application's storage or state machine is called.
        StorageCall "storage.call" {
            /// The node that runs the application.
            node: NodeId = Node,
            /// The name of the method.
            method: CowStr = Text,
        },
        /// A storage call returns. Its `storage.call` event is the cause.
        StorageReturn "storage.return" {
            /// The node that runs the application.
            node: NodeId = Node,
            /// The name of the method.
            method: CowStr = Text,
            /// Whether the method reported success.
            succeeded: bool = Flag,
        },
        /// A node reports a change in its Raft state.
        Raft (raft_event: RaftEvent) {
            /// The node that reports the event.
            node: NodeId = Node,
            /// The reported Raft event.
            raft_event: RaftEvent = Nested,
        },
        /// One of a node's timers fires.
        Timer "timer.fire" {
            /// The node that set the timer.
            node: NodeId = Node,
            /// The name of the timer.
            timer: CowStr = Text,
        },
        /// A node sends a message.
        Send "msg.send" {
            /// The message ID. `n1>n3#88` is the 88th message from n1 to n3.
            message: MessageId = SentTo("msg"),
            /// The main Raft fields of the message.
            summary: MessageSummary = SummaryFields("d"),
            /// The message contents as formatted by the system under test, possibly truncated.
            contents: Option<Box<str>> = Annotation,
        },
        /// A message is delivered to the receiver's input queue.
        Receive "msg.recv" {
            /// The message ID. `n1>n3#88` is the 88th message from n1 to n3.
            message: MessageId = Received("msg"),
            /// The message type.
            kind: MessageKind = MessageType("type"),
            /// The name that the system under test uses for the message type.
            name: Option<MessageName> = NativeName,
        },
        /// A message is dropped.
        Drop "msg.drop" {
            /// The message ID. `n1>n3#88` is the 88th message from n1 to n3.
            message: MessageId = Sent("msg"),
            /// The message type.
            kind: MessageKind = MessageType("type"),
            /// The name that the system under test uses for the message type.
            name: Option<MessageName> = NativeName,
            /// The reason the message was dropped.
            why: DropReason = Name,
            /// The fault that caused the drop. Absent if the drop had another cause, such as
            /// background packet loss.
            fault: FaultId = Fault,
        },
        /// The network duplicates a message, so that it arrives twice.
        Duplicate "msg.dup" {
            /// The message ID. `n1>n3#88` is the 88th message from n1 to n3.
            message: MessageId = Sent("msg"),
            /// The message type.
            kind: MessageKind = MessageType("type"),
            /// The name that the system under test uses for the message type.
            name: Option<MessageName> = NativeName,
        },
        /// The network flips bits in a message. The receiving transport discards the message unless
        /// checksums are disabled.
        Corrupt "msg.corrupt" {
            /// The message ID. `n1>n3#88` is the 88th message from n1 to n3.
            message: MessageId = Sent("msg"),
            /// The type of the message before it was corrupted.
            kind: MessageKind = MessageType("type"),
            /// The name that the system under test uses for the message type.
            name: Option<MessageName> = NativeName,
        },
        /// A disk operation completes or fails.
        Disk (act: EffectKind) {
            /// The node that owns the disk.
            node: NodeId = Node,
            /// The kind of disk operation.
            act: EffectKind = Nested,
            /// The path of the file or directory.
            path: FilePath = Text("file"),
            /// The previous path of a renamed or linked file.
            source: Option<FilePath> = Annotation,
            /// The number of bytes written or synced.
            bytes: u64 = Number("len"),
            /// The client operations whose values occur verbatim in the written data. Recorded only
            /// for a system that doesn't report what it has persisted.
            values: Vec<OpId> = OpAnnotations,
            /// The error, if the operation failed.
            error: Option<DiskError> = MaybeName("err"),
        },
        /// A server or tokio application starts to sync a file or directory.
        SyncStart "disk.sync-start" {
            /// The node that owns the disk.
            node: NodeId = Node,
            /// The path of the file or directory.
            path: FilePath = Text("file"),
        },
        /// Changes to a file or directory become durable without a sync of their own.
        WriteBack "disk.write-back" {
            /// The node that owns the disk.
            node: NodeId = Node,
            /// The path of the file or directory.
            path: FilePath = Text("file"),
        },
        /// A disk fault is injected.
        DiskFault "disk.fault" {
            /// The node that owns the disk.
            node: NodeId = Node,
            /// The kind of disk fault.
            what: DiskFault = Name,
            /// The ID of the planned fault that caused this disk fault. Absent if the disk's
            /// background error rate caused it.
            fault: FaultId = Fault,
            /// The affected file or directory, or an empty string for the whole disk.
            path: FilePath = Text("file"),
            /// The number of bytes affected.
            bytes: u64 = Number("len"),
        },
        /// A server reads or maps bytes that bit rot has changed.
        DamageRead "disk.damage-read" {
            /// The node that owns the disk.
            node: NodeId = Node,
            /// The path of the damaged file.
            path: FilePath = Text("file"),
            /// Whether the server has mapped the bytes, so that it can read them again unnoticed.
            mapped: bool = DeclaredFlag("mapped"),
        },
        /// A damaged server no longer has a file mapped.
        Unmap "disk.unmap" {
            /// The node that owns the disk.
            node: NodeId = Node,
            /// The path that the file had when it was mapped.
            path: FilePath = Text("file"),
        },
        /// A thread stalls after a file operation or at a function, or begins to wake up late. That
        /// lasts until the fault ends.
        ThreadStall "thread.stall" {
            /// The node that runs the server.
            node: NodeId = Node,
            /// The `thread-stall` fault.
            fault: FaultId = Fault,
            /// The thread's ID on its machine.
            thread: u64 = Number,
            /// The name of the system call or of the function. It is empty if the thread is late.
            call: CowStr = Text,
            /// The path of the file. It is empty at the entry of a function.
            path: FilePath = Text("file"),
        },
        /// A thread of a server has been spinning for half a second.
        ThreadSpin "thread.spin" {
            /// The node that runs the server.
            node: NodeId = Node,
            /// The name of the function or, if that is unknown, of its file or thread.
            function: CowStr = Text,
        },
        /// A thread of a server has died, but its process lives on.
        ThreadPanic "thread.panic" {
            /// The node that runs the server.
            node: NodeId = Node,
            /// The words that tell this panic or uncaught exception from others.
            summary: CowStr = Text,
            /// The runtime's message.
            detail: Box<str> = ErrorText,
            /// Squall's advice, in case the thread's death is a violation.
            remarks: Vec<String> = Remarks,
            /// Whether the preceding `check.exempt` event exempts it.
            exempt: bool = DeclaredFlag,
        },
        /// Squall injects a planned fault.
        FaultStart "fault.start" {
            /// The fault's ID in the plan. Absent if Squall has added the fault itself.
            fault: FaultId = Fault,
            /// The fault kind, as written in scenarios.
            kind: FaultKind = Name,
            /// The targets and parameters of the fault.
            detail: Box<FaultDetail> = Flatten,
        },
        /// A fault ends. A crash ends when its nodes restart.
        FaultEnd "fault.end" {
            /// The fault's ID in the plan. Absent if Squall has added the fault itself.
            fault: FaultId = Fault,
            /// The fault kind, as written in scenarios.
            kind: FaultKind = Name,
        },
        /// A client invokes an operation.
        Invoke "op.invoke" {
            /// The operation ID. `c2.5` is operation 5 of client 2.
            id: OpId = ClientOp("op"),
            /// The function that the client calls, such as `get` or `put`.
            op: Box<Op> = OpFields("f"),
        },
        /// A client or Squall itself sends a request to a node. Each retry of an operation is a new
        /// attempt.
        Attempt "op.attempt" {
            /// The operation ID. `c2.5` is operation 5 of client 2.
            id: OpId = ClientOp("op"),
            /// The node that the request is sent to.
            to: NodeId = Peer,
            /// The attempt number, starting at 1.
            attempt: u32 = Number,
        },
        /// A node starts to handle a request from its input queue.
        Request "op.request" {
            /// The node that handles the request.
            node: NodeId = Node,
            /// The operation that the request belongs to.
            id: OpId = OpRef("op"),
        },
        /// A node replies to one attempt of an operation. The reply may still be lost or ignored.
        Reply "op.reply" {
            /// The node that replies.
            node: NodeId = Node,
            /// The request that the node replies to.
            request: RequestId = Request("req"),
            /// Whether the node carried out the request, refused it, or doesn't know its outcome.
            result: ReplyKind = Name,
            /// The reason the request did not succeed.
            error: Option<CowStr> = MaybeText("err"),
        },
        /// A client learns the outcome of its operation, or stops waiting for it.
        Return (outcome: Box<Outcome>) {
            /// The node that responded. If no node responded, the field is omitted from the trace
            /// and is 0 in the Rust API.
            node: NodeId = MaybePeer,
            /// The operation ID. `c2.5` is operation 5 of client 2.
            id: OpId = ClientOp("op"),
            /// The outcome of the operation.
            outcome: Box<Outcome> = Nested,
        },
        /// Squall requests a membership change or a leadership transfer.
        AdminInvoke "admin.invoke" {
            /// The ID of the admin operation.
            id: OpId = OpRef("op"),
            /// The requested operation: `reconfigure` or `transfer`.
            admin: Box<AdminRequest> = AdminFields("f"),
        },
        /// A membership change or leadership transfer succeeds.
        AdminDone "admin.ok" {
            /// The ID of the admin operation.
            id: OpId = OpRef("op"),
        },
        /// A membership change or leadership transfer fails, or its outcome is unknown.
        AdminFailed "admin.fail" {
            /// The ID of the admin operation.
            id: OpId = OpRef("op"),
            /// The reason for the failure.
            error: CowStr = Text("err"),
        },
        /// The run enters a new phase.
        Phase "phase" {
            /// The phase that begins.
            name: Phase = Name,
        },
        /// A quorum gets ideal conditions, for a probe or because the healed cluster has stalled.
        /// The event is repeated if Squall heals more nodes, or isolates some.
        Probe "probe.start" {
            /// The nodes that are free of faults and connected to each other.
            healthy: NodeSet = NonEmptyNodes,
            /// How long the cluster may go without progress before the run fails, in nanoseconds.
            patience: Nanos = Number,
        },
        /// The clients pause, so that the `resources` check can measure the work of an idle
        /// cluster.
        Idle "idle.start" {
            /// The members that are running and connected to each other.
            nodes: NodeSet = NonEmptyNodes,
            /// The length of the pause, in nanoseconds.
            duration: Nanos = Number,
        },
        /// The final durability check recovers a node's state from its disk.
        DiskContents "disk.final-state" {
            /// The node that owns the disk.
            node: NodeId = Node,
            /// The recovered state.
            found: Box<DiskContents> = Flatten,
        },
        /// A check detects a violation.
        Violation "check.violation" {
            /// The check that failed.
            found: Box<Violation> = ViolationFields("check"),
        },
        /// An exemption allows a failure or skips a check.
        Exempt "check.exempt" {
            /// The rule, and the behavior that it allows.
            applied: Box<AppliedExemption> = Flatten,
        },
        /// A health check is met, violated or not tested.
        Health "check.health" {
            /// The health check and its result.
            assessment: Box<Assessment> = Flatten,
        },
    }
}

fields! {
    /// The location and message of a panic in the system under test.
    #[derive(Clone, Debug, PartialEq, Eq)]
    PanicInfo {
        /// The source file and line, without the build machine's directory prefix.
        place: String = Text,
        /// The panic message.
        message: String = ErrorText("msg"),
    }
}

impl PanicInfo {
    /// Returns `" at "` followed by the source location, or an empty string if the location is
    /// unknown, as it is for a subprocess.
    #[must_use]
    pub fn location_suffix(&self) -> String {
        if self.place.is_empty() { String::new() } else { format!(" at {}", self.place) }
    }
}

fields! {
    /// The state that a node recovers from its disk after the simulated power failure that ends a
    /// run.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    DiskContents {
        /// The error message, if recovery failed.
        refused: Option<String> = MaybeErrorText,
        /// The persisted term, if the system reports it.
        term: Option<u64> = ReportedTerm,
        /// The persisted commit index.
        commit: u64 = Number,
        /// The last index included in the snapshot, or 0 if there is no snapshot.
        snapshot_index: u64 = Number("snap"),
        /// The digest of the snapshot's state. Absent if there is no snapshot or the system doesn't
        /// report digests.
        snapshot_digest: Option<u64> = ReportedHex("digest"),
        /// The index of the first log entry.
        first_index: u64 = Number("first"),
        /// The term and digest of each log entry, in index order.
        entries: Vec<(u64, u64)> = LogEntries,
    }
}

squall_system::named! {
    /// A phase of a run.
    pub enum Phase {
        /// The fault phase: clients run the workload while Squall injects faults.
        Faults = "faults",
        /// A quorum must serve a client while the faults of the other nodes stay in place.
        Probe = "probe",
        /// The cluster must elect a leader, commit an entry and converge.
        Recovery = "recovery",
        /// Clients read every key.
        FinalReads = "final-reads",
        /// Every client must complete one write.
        FinalWrites = "final-writes",
        /// The final durability check: power is cut, and each node's state is recovered from its
        /// disk.
        DurabilityCheck = "durability-check",
        /// The run has finished. This phase only appears in an event if the run is stopped early.
        Finished = "over",
    }
}

impl Phase {
    /// Returns whether a run in this phase has begun, or skipped, the phase `other`.
    #[must_use]
    pub fn has_reached(self, other: Phase) -> bool {
        self.step() >= other.step()
    }

    /// Returns the position of this phase in a run.
    fn step(self) -> u8 {
        match self {
            Phase::Faults => 0,
            Phase::Probe => 1,
            Phase::Recovery => 2,
            Phase::FinalReads => 3,
            Phase::FinalWrites => 4,
            Phase::DurabilityCheck => 5,
            Phase::Finished => 6,
        }
    }
}

squall_system::named! {
    /// The way in which the simulator crashes a node.
    pub enum CrashKind {
        /// A power failure, which may lose unsynced writes.
        Power = "power",
        /// A process kill. Completed writes survive in the page cache, even if they were not
        /// synced.
        Kill = "kill",
    }
}

squall_system::named! {
    /// The reason a message was dropped.
    pub enum DropReason {
        /// Random packet loss on the link.
        Loss = "loss",
        /// A partition blocked the link.
        Partition = "partition",
        /// The receiver was down.
        Down = "down",
        /// The receiver's input queue was full.
        Queue = "queue",
        /// The receiving transport detected a checksum mismatch.
        Corrupt = "corrupt",
        /// The message exceeded the transport's size limit.
        Size = "size",
    }
}

squall_system::named! {
    /// The result of a request, according to the node that replies to it.
    pub enum ReplyKind {
        /// The request succeeded.
        Ok = "ok",
        /// The request had no effect.
        Refused = "refused",
        /// The request may or may not take effect.
        Unknown = "unknown",
    }
}

fields! {
    /// The parts of a system's contract and of the scenario that determine which behavior is a
    /// violation. Settings whose values are unknown are absent.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    SystemContract {
        /// The ways in which the system deviates from the Raft paper.
        variations: Vec<RaftVariation> = Variations,
        /// The signatures of the `spec` rules that the system turns off.
        disabled_rules: Vec<String> = Texts,
        /// Whether nodes keep no state across restarts.
        is_volatile: bool = Flag("volatile"),
        /// Always true: every system keeps its state on the simulated disk.
        uses_simulated_disk: bool = Flag("disk"),
        /// Whether the system supports lease reads.
        lease_reads: bool = Flag,
        /// Whether nodes use pre-vote.
        pre_vote: Option<bool> = MaybeFlag,
        /// Whether a leader steps down when it loses contact with a quorum.
        check_quorum: Option<bool> = MaybeFlag,
        /// The minimum election timeout, in nanoseconds.
        election_timeout: Option<u64> = MaybeNumber,
        /// The length of a tick, in nanoseconds.
        tick: Nanos = Number,
        /// The number of bytes that a node can process per second, if that is limited.
        cpu_bandwidth: Option<u64> = MaybeNumber,
        /// Whether `[disk]` sets stalls or a bandwidth. No check depends on it.
        disk_errors: bool = Flag,
        /// Whether an operator's machine forms the cluster, and decides when a node is ready.
        has_operator: bool = DeclaredFlag("operator"),
        /// Whether the cluster adds the nodes that it discovers, so that it may undo a removal.
        auto_join: bool = DeclaredFlag,
        /// The most voters that the service can do without, if it needs more than a majority.
        max_unavailable: Option<u64> = DeclaredNumber,
        /// Whether healthy followers answer reads with an error, instead of a redirect or a value.
        followers_reject: bool = DeclaredFlag,
        /// Whether requests and runs take much real time.
        is_expensive: bool = DeclaredFlag("expensive"),
        /// Whether the nodes can only be observed from the outside.
        is_black_box: bool = DeclaredFlag("opaque"),
    }
}

impl SystemContract {
    /// Describes a system whose nodes start with the `requested` settings.
    #[must_use]
    pub fn new(contract: &Contract, requested: &PortableSettings) -> Self {
        let support = &contract.settings;
        SystemContract {
            variations: contract.variations.to_vec(),
            disabled_rules: contract.disabled_rules.iter().map(ToString::to_string).collect(),
            is_volatile: contract.restart == RestartContract::Volatile,
            uses_simulated_disk: true,
            lease_reads: contract.capabilities.lease_reads,
            pre_vote: support.pre_vote.effective_value(requested.pre_vote),
            check_quorum: support.check_quorum.effective_value(requested.check_quorum),
            election_timeout: support
                .election_timeout
                .effective_value(requested.election_timeout()),
            tick: requested.tick,
            is_expensive: contract.server.is_expensive,
            is_black_box: contract.server.is_black_box,
            auto_join: contract.server.auto_join,
            max_unavailable: contract.server.max_unavailable,
            followers_reject: contract.server.follower_refusal
                == Some(squall_system::Refusal::Dropped),
            ..SystemContract::default()
        }
    }
}
