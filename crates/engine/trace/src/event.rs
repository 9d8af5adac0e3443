//! What happened in a run: the only truth that checkers, traces and pictures share.
//!
//! An event is small and mostly flat, because a sweep makes millions of them only to hash and
//! judge them. A kind of event is declared once, here or in [`squall_system::note`]: its name in traces,
//! its fields, and the form of each ([`crate::form`]). [`crate::text`] renders it for people.

mod parts;

use squall_history::{OpId, Outcome, Violation, Word};
use squall_system::{
    Admin, DiskError, DiskFault, EffectKind, FilePath, HaltReason, MessageKind, Nanos, NodeId,
    Note, Op, Summary,
};

use crate::about::About;
use crate::fault::FaultDetail;
use crate::form::{
    AdminChange, BrokenPromise, ClientOp, Fault, Flatten, MaybeName, MaybePeer, MessageSummary,
    MessageType, Name, Nested, Node, Number, OpName, Peer, Received, Sent, SentTo, StoreOp, Text,
};
use crate::id::{FaultId, MessageId};
use crate::line::{KindTable, events};
pub use parts::{Autopsy, CrashKind, DropReason, PanicInfo, Phase};

/// One thing that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Its place in the total order of the run, from 0.
    pub seq: u64,
    /// When, in virtual nanoseconds since the start.
    pub at: Nanos,
    /// The `seq` of the event that caused it; [`Event::NO_CAUSE`] for none.
    pub cause: u64,
    /// What.
    pub kind: Kind,
}

impl Event {
    /// The cause of an event that no other event caused.
    pub const NO_CAUSE: u64 = u64::MAX;
}

impl Kind {
    /// The name of the event's kind, as `k` has it in a trace.
    #[must_use]
    pub fn name(&self) -> &'static str {
        KindTable::name(self).text
    }

    /// Every kind of event: its name, and what it is in one sentence.
    pub fn all() -> impl Iterator<Item = (&'static str, String)> {
        Kind::kinds().into_iter().map(|kind| {
            let about = kind.about.trim().replace(['[', ']', '`'], "");
            let sentence = about.split_inclusive(". ").next().unwrap_or_default().trim();
            (kind.name, sentence.to_owned())
        })
    }

    /// What the event is about.
    #[must_use]
    pub fn about(&self) -> About {
        let mut about = About::default();
        self.add_about(&mut about);
        about
    }
}

events! {
    /// The kinds of event.
    #[derive(Clone, Debug, PartialEq, Eq)]
    Kind {
        /// A node starts on what its disk holds.
        Start "node.start" {
            /// The node.
            node: NodeId = Node,
            /// Counts its starts, from 0.
            incarnation: u64 = Number("inc"),
        },
        /// A node is ended from outside.
        Crash "node.crash" {
            /// The node.
            node: NodeId = Node,
            /// How.
            how: CrashKind = Name,
            /// The fault that ended it.
            fault: FaultId = Fault,
            /// The effect that was under way, if there was one.
            during: Option<EffectKind> = MaybeName,
            /// Bytes written and not synced that the disk forgot, wholly or in part.
            lost_bytes: u64 = Number("lost"),
            /// Writes of which the disk kept some sectors and lost others.
            torn_writes: u32 = Number("torn"),
        },
        /// A node ended itself, or refused to start.
        Halt "node.halt" {
            /// The node.
            node: NodeId = Node,
            /// Why.
            reason: HaltReason = Name,
            /// Why, in words.
            detail: Box<str> = Text,
        },
        /// A node's code panicked: a finding.
        Panic "node.panic" {
            /// The node.
            node: NodeId = Node,
            /// The panic.
            panic: Box<PanicInfo> = Flatten,
        },
        /// A node reports a fact.
        Note (note: Note) {
            /// The node.
            node: NodeId = Node,
            /// What.
            note: Note = Nested,
        },
        /// A timer fires.
        Timer "timer.fire" {
            /// The node.
            node: NodeId = Node,
            /// The timer's name.
            timer: Word = Text,
        },
        /// A message leaves its sender.
        Send "msg.send" {
            /// The message.
            message: MessageId = SentTo("msg"),
            /// What it is.
            summary: Summary = MessageSummary("d"),
        },
        /// A message reaches the mailbox of its receiver.
        Receive "msg.recv" {
            /// The message.
            message: MessageId = Received("msg"),
            /// What it is.
            kind: MessageKind = MessageType("type"),
        },
        /// A message is lost.
        Drop "msg.drop" {
            /// The message.
            message: MessageId = Sent("msg"),
            /// What it is.
            kind: MessageKind = MessageType("type"),
            /// How.
            why: DropReason = Name,
            /// The fault that caused the loss; none for the ordinary chance of the link.
            fault: FaultId = Fault,
        },
        /// A message will arrive twice.
        Duplicate "msg.dup" {
            /// The message.
            message: MessageId = Sent("msg"),
            /// What it is.
            kind: MessageKind = MessageType("type"),
        },
        /// Bits of a message are flipped on its way. The receiver's transport refuses it, unless that
        /// transport checks nothing.
        Corrupt "msg.corrupt" {
            /// The message.
            message: MessageId = Sent("msg"),
            /// What it was.
            kind: MessageKind = MessageType("type"),
        },
        /// A disk has done what a node asked, or failed to.
        Disk (act: EffectKind) {
            /// The node.
            node: NodeId = Node,
            /// What.
            act: EffectKind = Nested,
            /// The file or directory.
            path: FilePath = Text("file"),
            /// How many bytes were written, or made durable.
            bytes: u64 = Number("len"),
            /// Why it failed.
            error: Option<DiskError> = MaybeName("err"),
        },
        /// A fault of a disk strikes.
        DiskFault "disk.fault" {
            /// The node.
            node: NodeId = Node,
            /// What.
            what: DiskFault = Name,
            /// The fault of the plan; none for the ordinary chance of the disk.
            fault: FaultId = Fault,
            /// The file or directory; empty for the whole disk.
            path: FilePath = Text("file"),
            /// How many bytes it concerns.
            bytes: u64 = Number("len"),
        },
        /// A fault of the plan begins, or happens.
        FaultStart "fault.start" {
            /// The fault.
            fault: FaultId = Fault,
            /// Its kind, as scenarios name it.
            name: Word = Text("kind"),
            /// What it strikes.
            detail: Box<FaultDetail> = Flatten,
        },
        /// A fault of the plan ends.
        FaultEnd "fault.end" {
            /// The fault.
            fault: FaultId = Fault,
            /// Its kind.
            name: Word = Text("kind"),
        },
        /// A client begins an operation.
        Invoke "op.invoke" {
            /// The operation's name.
            id: OpId = ClientOp("op"),
            /// The operation.
            op: Box<Op> = StoreOp("f"),
        },
        /// A client, or the nemesis, sends a request for an operation to a node. A retry is another
        /// attempt.
        Attempt "op.attempt" {
            /// The operation.
            id: OpId = ClientOp("op"),
            /// The receiver.
            to: NodeId = Peer,
            /// Counts the attempts, from 1.
            attempt: u32 = Number,
        },
        /// A node takes a request from its mailbox.
        Request "op.request" {
            /// The node.
            node: NodeId = Node,
            /// The operation that the request is for.
            id: OpId = OpName("op"),
        },
        /// A client learns how its operation ended, or gives up.
        Return (outcome: Box<Outcome>) {
            /// The node that answered; 0 for none.
            node: NodeId = MaybePeer,
            /// The operation.
            id: OpId = ClientOp("op"),
            /// How it ended.
            outcome: Box<Outcome> = Nested,
        },
        /// The nemesis requests a change of the cluster.
        AdminInvoke "admin.invoke" {
            /// The operation's name.
            id: OpId = OpName("op"),
            /// The change.
            admin: Box<Admin> = AdminChange("f"),
        },
        /// A change of the cluster is done.
        AdminDone "admin.ok" {
            /// The operation.
            id: OpId = OpName("op"),
        },
        /// A change of the cluster has failed, or its outcome is unknown.
        AdminFailed "admin.fail" {
            /// The operation.
            id: OpId = OpName("op"),
            /// Why.
            error: Word = Text("err"),
        },
        /// The run enters a phase.
        Phase "phase" {
            /// Its name.
            name: Phase = Name,
        },
        /// The end of the run: what recovery reads from a node's disk.
        Autopsy "disk.autopsy" {
            /// The node.
            node: NodeId = Node,
            /// What was read.
            found: Box<Autopsy> = Flatten,
        },
        /// A check has found a broken promise.
        Violation "check.violation" {
            /// The check, and what it found.
            found: Box<Violation> = BrokenPromise("check"),
        },
    }
}
