//! The typed facts that explanations consist of, and their wording.

use std::fmt;

use squall_history::OpId;
use squall_system::{Nanos, NodeId, NodeSet, RaftTerm};
use squall_trace::{Event, text};

use crate::state::NodeState;

/// A statement about a run, with the events that prove it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fact {
    /// The node that the claim is about, if any.
    pub node: Option<NodeId>,
    /// The sequence number of the event at which the claim holds.
    pub step: u64,
    /// The statement.
    pub claim: Claim,
    /// The sequence numbers of the events that prove the claim, in ascending order. Never empty.
    pub evidence: Vec<u64>,
}

impl Fact {
    /// Creates a fact about the node at which `step` occurred.
    pub(super) fn new(step: &Event, claim: Claim) -> Fact {
        Fact { node: step.kind.subject().node, step: step.seq, claim, evidence: vec![step.seq] }
    }

    /// Creates a fact that states only that `event` happened.
    pub(super) fn event(event: &Event) -> Fact {
        Fact::new(event, Claim::Happened {})
    }

    /// Returns `true` if this clue names a cause, and not only a circumstance.
    pub(super) fn is_cause(&self) -> bool {
        !matches!(
            self.claim,
            Claim::FinalPowerFailure { .. }
                | Claim::EarlierViolation { .. }
                | Claim::AppliedOtherEntry { .. }
                | Claim::SentBeforeStoring { .. }
                | Claim::SentBeforeVoting { .. }
                | Claim::RestartFailed { .. }
                | Claim::TimedOut { .. }
                | Claim::Silent { .. }
                | Claim::ReadDamage { .. }
                | Claim::StoredInTime { .. }
        )
    }

    /// Returns `true` if this clue shows that its own node deviated, and not merely a node that
    /// took part.
    pub(super) fn names_deviant(&self) -> bool {
        match self.claim {
            Claim::AnsweredDuringSync { writer, .. }
            | Claim::AnsweredAfterFailedSync { writer, .. }
            | Claim::AnsweredWithoutSync { writer, .. } => self.node == Some(writer),
            Claim::StatesTied { .. }
            | Claim::DivergedAfterSnapshot { .. }
            | Claim::DivergedAfterError { .. }
            | Claim::StateOfOtherIndex { .. } => false,
            _ => self.is_cause(),
        }
    }

    /// Returns `true` if this clue is about a node on whose message a leader has acted.
    pub(super) fn is_about_sender(&self) -> bool {
        matches!(self.claim, Claim::SentBeforeStoring { .. } | Claim::SentBeforeVoting { .. })
    }

    /// Returns `true` if this fact is displayed as its event.
    pub(super) fn is_event(&self) -> bool {
        use Claim::{Happened, LastProgress, Recurs, Repeated};
        matches!(self.claim, Happened {} | Repeated { .. } | Recurs { .. } | LastProgress {})
    }

    /// Adds `events` to the evidence.
    pub(super) fn citing<'a>(mut self, events: impl IntoIterator<Item = &'a Event>) -> Fact {
        self.evidence.extend(events.into_iter().map(|event| event.seq));
        self.evidence.sort_unstable();
        self.evidence.dedup();
        self
    }
}

/// Formats the fact as a sentence that starts with its node.
impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(f, "n{node} {}", self.claim),
            None => self.claim.fmt(f),
        }
    }
}

/// Declares the kinds of claim, each with its fields and its message template. The template also
/// serves as the variant's documentation.
macro_rules! claims {
    ($($Kind:ident { $($field:ident: $Value:ty),* } $text:literal,)*) => {
        /// The statement that a [`Fact`] makes.
        ///
        /// Each variant is documented with its message template, a sentence whose subject is
        /// [`Fact::node`]. If a claim has a `since` field, it covers the period from that time
        /// until the violation.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the wording of each variant explains its fields")]
        pub enum Claim { $(#[doc = $text] $Kind { $($field: $Value),* },)* }

        impl Claim {
            /// Returns the name of the variant, such as `UnsyncedWrite`.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self { $(Claim::$Kind { .. } => stringify!($Kind),)* }
            }
        }

        impl fmt::Display for Claim {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self { $(Claim::$Kind { $($field),* } => write!(f, $text),)* }
            }
        }
    };
}

claims! {
    // Context.
    Happened {} "took this step.",
    Repeated { count: usize } "last of {count}",
    Recurs { count: usize } "first of {count}",
    LastProgress {} "last progress",
    Logged { at: DisplayTime, text: String } "logs at {at}: {text}",
    Stack { text: String } "{text}",
    State { state: Box<NodeState> } "{state}",
    StateAtReply { at: DisplayTime, state: Box<NodeState> } "replies at {at} in this state: {state}",
    EarlierViolation { signature: String, message: String }
        "The run had already violated `{signature}`: {message}.",
    FinalPowerFailure { at: DisplayTime }
        "The violation appeared after the power failure that Squall simulates at the end of the \
         run, at {at}.",
    StoredInTime { op: OpId, nodes: NodeSet, path: String }
        "The value of op {op} had been written and synced on {nodes} before it was acknowledged, \
         to `{path}`.",

    // Divergence.
    StateDiverged { index: u64, minority: NodeSet, majority: NodeSet }
        "diverged at index {index}, the first index with conflicting states: {minority} reported \
         one state, and {majority} another.",
    StatesTied { index: u64, others: NodeSet }
        "reported a different state than {others} at index {index}, the first index with \
         conflicting states. The trace doesn't show which one is correct.",
    AppliedOtherEntry { index: u64, others: NodeSet }
        "applied a different entry at index {index} than {others}.",
    StateChanged { index: u64 }
        "reported a state for index {index} that differs from the one that it had reported for \
         the same index before.",
    DivergedAfterSnapshot { snapshot: u64, index: u64 }
        "restored its state from the snapshot at index {snapshot}. The first state that it \
         reported afterwards, at index {index}, already diverged.",
    DivergedAfterError { index: u64, operation: &'static str, path: String }
        "reported its state at index {index} after a failed {operation} `{path}`, which happened \
         since its previous report.",
    StateOfOtherIndex { index: u64, other: u64 }
        "reported a state for index {index} that equals the state reported for index {other}.",

    // Log entries.
    AcknowledgedUnstored { to: NodeId, index: u64, term: RaftTerm }
        "acknowledged entry {index} of term {term} to n{to} without having stored it.",
    SentBeforeStoring { to: NodeId, index: u64 }
        "had appended entry {index}, but not persisted it, when it sent the message after which \
         n{to} committed it. The trace doesn't show what that message said.",
    SentBeforeVoting { to: NodeId, term: RaftTerm }
        "had not persisted a vote for n{to} in term {term} when it sent the message after which \
         n{to} became the leader. The trace doesn't show what that message said.",
    AcceptedMismatch { index: u64, own: RaftTerm, theirs: RaftTerm }
        "accepted entries that follow entry {index} of term {theirs}, although its own entry {index} \
         has term {own}.",
    PersistedEarly { what: String }
        "reported {what} as durable before it had written and synced it.",

    // Storage.
    PersistedAfterError { operation: &'static str, path: String }
        "reported its state as persisted after a failed {operation} `{path}`.",
    ReusedAfterFailedSync { path: String }
        "restarted and kept using `{path}` after a sync of it had failed. That sync left its data \
         only in the page cache, where it was readable until the power failed.",
    RenamedBeforeSync { path: String }
        "renamed a file to `{path}` before syncing its contents, and stopped without syncing them.",
    RecoveredWithoutSync { path: String }
        "completed a recovery without syncing `{path}`, which had unsynced writes.",
    UnsyncedWrite { path: String }
        "wrote to `{path}` and continued without syncing it. The write was still not synced when \
         the node stopped.",
    UnsyncedName { path: String }
        "created or replaced `{path}` and continued without syncing its directory. The directory \
         was still not synced when the power failed.",
    DiskDamaged { fault: &'static str } "had suffered a disk fault ({fault}) before it recovered.",
    ReadDamage { path: String, at: DisplayTime }
        "read a part of `{path}` that bit rot had changed at {at}.",
    RestartFailed { at: DisplayTime }
        "has not stayed ready for a second since its stop at {at}. The full timeline has that stop \
         and the later ones, each with its last changes to files.",

    // Storage calls.
    SucceededAfterError { methods: Methods, operation: &'static str, path: String }
        "returned success from {methods} after a failed {operation} `{path}`.",
    ChangedInside { methods: Methods, path: String } "made that change to `{path}` inside {methods}.",

    // Client operations.
    AnsweredBeforeCommit { op: OpId, index: u64 }
        "acknowledged op {op} at index {index} before any node had committed that index.",
    AnsweredImmediately { op: OpId }
        "acknowledged op {op} as soon as it received it, without waiting for another \
         node to store it.",
    AnsweredDuringSync { op: OpId, writer: NodeId, path: String }
        "acknowledged op {op} while n{writer}'s sync of `{path}` was still in progress. The write \
         was still not synced when the power failed.",
    AnsweredAfterFailedSync { op: OpId, writer: NodeId, path: String }
        "acknowledged op {op} after n{writer}'s sync of `{path}` had failed. The write was still not \
         durable when the power failed.",
    AnsweredWithoutSync { op: OpId, writer: NodeId, path: String }
        "acknowledged op {op} before n{writer} had started to sync its write to `{path}`. That \
         write was still not synced when the power failed.",
    AnsweredAfterReplacing { op: OpId, index: u64, term: RaftTerm }
        "acknowledged op {op} at index {index}, after it had replaced that entry with one of term \
         {term}.",
    ValueOfOtherKey { op: OpId, write: OpId }
        "answered op {op} with the value that op {write} had sent for another key.",
    AlteredValue { op: OpId, write: OpId, kept: usize, sent: usize }
        "answered op {op} with the value of op {write}, but only the first {kept} of its {sent} bytes \
         are intact.",
    ServedAsOldLeader { op: OpId, leader: NodeId, at: DisplayTime }
        "served op {op} as the leader, although n{leader} had replaced it at {at}.",
    ReadBeforeApplying { op: OpId, applied: u64, write: OpId, written: u64 }
        "served op {op} when it had applied only up to index {applied}, although op {write} had \
         already completed at index {written}.",
    ReadMissedWrite { op: OpId, index: u64, write: OpId, written: u64 }
        "served op {op} from its state at index {index}, although op {write} had already \
         completed at index {written}.",

    // Stalls.
    Ignored { from: NodeId, count: usize, since: DisplayTime }
        "has received {count} messages from n{from} since {since}, but has sent it none.",
    Silent { count: usize, since: DisplayTime }
        "is running and has received {count} messages since {since}, but has sent none.",
    NotReplicating { to: NodeId, own: u64, theirs: u64, since: DisplayTime }
        "is the leader, but has sent n{to} no entries or snapshot since {since}. Its log ends at \
         index {own}, and that of n{to} at {theirs}.",
    TimedOut { count: usize, timeout: DisplayTime, request: String }
        "did not answer `{request}` before its client's timeout ({timeout}, {count} in a row).",
    NotCommitting { index: u64, commit: u64, copies: NodeSet }
        "left its commit index at {commit}, although it is the leader and its entry {index} is \
         durable on a quorum, {copies}.",
    StayedJoint { index: u64 }
        "is the leader and is able to commit entries, but has not left the joint configuration at \
         index {index}.",
}

/// The names of storage methods, which are displayed as a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Methods(pub Vec<String>);

impl fmt::Display for Methods {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", text::escape_controls(&self.0.join("` and `")))
    }
}

/// A virtual time in nanoseconds, which is displayed in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisplayTime(pub Nanos);

impl fmt::Display for DisplayTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text::format_time(self.0))
    }
}

/// Formats the main values on one line, leaving out those that are unknown.
impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            Some(self.condition()),
            self.term.map(|term| format!("term {term}", term = RaftTerm(term))),
            self.last.map(|(index, term)| match term {
                0 => format!("last entry {index}"),
                _ => format!("last entry {index} (term {term})", term = RaftTerm(term)),
            }),
            self.commit.map(|commit| format!("commit {commit}")),
            self.applied.map(|applied| format!("applied {applied}")),
            self.members.filter(|used| used.index != Some(0)).map(|used| used.to_string()),
        ];
        f.write_str(&parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
    }
}
