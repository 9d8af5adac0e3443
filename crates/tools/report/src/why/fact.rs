//! The typed facts that explanations consist of, and their wording.

use std::fmt;

use squall_history::OpId;
use squall_system::{Nanos, NodeId, NodeSet, Role};
use squall_trace::{Event, text};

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
            /// Returns the name of the variant, such as `VotedTwice`.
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
    Repeated { count: usize, since: DisplayTime } "last of {count} similar events since {since}",
    State { state: NodeView } "{state}",
    FirstSign {}
        "showed the first sign of the violation at the marked event. No earlier cause was found.",

    // Elections.
    VotedTwice { term: u64, first: NodeId, second: NodeId }
        "granted its vote in term {term} to both n{first} and n{second}.",
    VotedForRival { term: u64, rival: NodeId }
        "granted its vote in term {term} to n{rival}, although it had already voted for itself.",
    VotedAndWon { term: u64, rival: NodeId }
        "granted its vote in term {term} to n{rival}, and also became the leader of that term.",
    VotedForOutdatedLog { candidate: NodeId, own: EntryPosition, theirs: EntryPosition }
        "voted for n{candidate}, whose log was less up to date than its own: n{candidate}'s \
             log ended at {theirs}, while its own ended at {own}.",
    VoteNotPersisted { term: u64 }
        "announced its vote in term {term} before it had persisted that vote.",
    ElectedWithoutQuorum { term: u64, votes: NodeSet, configuration: ReportedConfiguration }
        "became leader without a quorum of votes for term {term}: counting itself, it had votes \
         from {votes} ({configuration}).",
    ElectedWithoutVotes { term: u64 }
        "became leader without having received any vote for term {term}.",
    LostVote { term: u64 }
        "had persisted its vote in term {term}, but restarted in that term without it.",
    VoteCleared { term: u64 }
        "had persisted its vote in term {term}, but then persisted the same term without a vote.",
    OlderConfiguration { index: u64, earlier: u64 }
        "was using the configuration at index {index}, although it had used the one at index \
         {earlier} before a restart.",

    // Replication.
    SentInOldTerm { to: NodeId, message_term: u64, term: u64 }
        "sent n{to} entries as the leader of term {message_term}, after it had moved to term \
         {term}.",
    SentBeyondLog { to: NodeId, end: u64, last: u64 }
        "sent n{to} an append that implies a last index of {end} (the previous index plus the \
         number of entries), but its own log ended at index {last}.",
    SentWrongTerm { to: NodeId, claimed: EntryPosition, own: EntryPosition }
        "sent n{to} a message that refers to {claimed}, but its own log had {own}.",
    AcceptedOldTerm { from: NodeId, message_term: u64, term: u64 }
        "appended entries that n{from} sent in term {message_term}, although it was already in \
         term {term}.",
    AcceptedMismatch { from: NodeId, expected: EntryPosition, own: EntryPosition }
        "appended entries from n{from} that follow {expected}, although its log had {own}.",
    AcceptedCorrupted { from: NodeId }
        "received a message from n{from} that was corrupted in transit and not discarded.",
    AckNotPersisted { to: NodeId, index: u64 }
        "acknowledged index {index} to n{to} before it had persisted that entry.",
    AckBeyondLog { to: NodeId, index: u64, last: u64 }
        "acknowledged index {index} to n{to}, but its log ended at index {last}.",
    AckMismatch { to: NodeId, own: EntryPosition, theirs: EntryPosition }
        "told n{to} that their logs match, but it had {own} where n{to} had {theirs}.",
    DiscardedAcknowledged { to: NodeId, index: u64, term: u64, last: u64 }
        "truncated its log to index {last} in term {term}, after it had acknowledged index {index} \
         to n{to} in the same term.",
    NotRetransmitted { to: NodeId, count: usize }
        "sent n{to} no entries although n{to} responded to {count} heartbeats. The first response \
         is marked.",
    InstalledOldSnapshot { index: u64, applied: u64 }
        "installed a snapshot at index {index}, although it had already applied index {applied}.",
    CompactedBeyondSnapshot { index: u64, snapshot: u64 }
        "discarded its log up to index {index}, but had no snapshot beyond index {snapshot}.",
    CommittedEarlierTerm { entry: EntryPosition, term: u64 }
        "committed {entry} as the leader of term {term}, before it had committed any entry of \
         that term.",
    CommittedMismatch { from: NodeId, own: EntryPosition, theirs: EntryPosition }
        "committed its own {own} after n{from} had announced the commit of {theirs}.",
    CommittedWithoutQuorum { index: u64, copies: NodeSet, configuration: ReportedConfiguration }
        "committed index {index} without a quorum: based on the acknowledgments it had \
             received and its own persisted log, the entry was only stored on {copies} \
             ({configuration}).",

    // Divergence.
    StateDiverged { index: u64, minority: NodeSet, majority: NodeSet }
        "diverged at index {index}, the first index with conflicting states: {minority} reported \
         one state, and {majority} another.",
    StatesTied { index: u64, others: NodeSet }
        "reported a different state than {others} at index {index}, the first index with \
         conflicting states. The trace doesn't show which one is correct.",
    StateChanged { index: u64 }
        "reported a state for index {index} that differs from the one that it had reported for \
         the same index before.",
    DivergedAfterSnapshot { snapshot: u64, index: u64 }
        "restored its state from the snapshot at index {snapshot}. The first state that it \
         reported afterwards, at index {index}, already diverged.",
    SnapshotOfOtherIndex { index: u64, other: u64, by: NodeId }
        "produced the snapshot for index {index}, but when n{by} restored that snapshot, it got \
         the state of index {other}.",
    SnapshotUnverified { index: u64, by: NodeId }
        "produced the snapshot at index {index} that n{by} restored, and reported no digest for \
         it. The trace doesn't show whether that snapshot was built or restored incorrectly.",
    StateOfOtherIndex { index: u64, other: u64 }
        "reported a state for index {index} that equals the state reported for index {other}.",
    ConfigurationDiverged { index: u64, same: NodeSet, others: NodeSet }
        "used a conflicting configuration at index {index}: {same} used one configuration, \
             while {others} used a different one.",
    LogDiverged { index: u64, same: NodeSet, others: NodeSet }
        "had a conflicting log from index {index}: {same} had one entry at that index, \
             while {others} had a different one.",

    // Storage.
    PersistedAfterError { path: String }
        "reported its state as persisted after an operation on `{path}` had failed.",
    PersistedWithoutWrite {}
        "reported a new term or vote as persisted, but had not used its disk since its previous \
         report.",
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
    UnsyncedRemoval { path: String }
        "removed `{path}` and continued without syncing its directory. The directory was still not \
         synced when the power failed.",
    LostTerm { persisted: u64, recovered: u64 }
        "had persisted term {persisted}, but restarted in term {recovered}.",
    LostEntries { persisted: u64, recovered: u64 }
        "had persisted its log up to index {persisted}, but recovered it only up to index \
         {recovered}.",
    DiskDamaged { fault: &'static str } "had suffered a disk fault ({fault}) before it recovered.",
    FailedToRecover {} "could not recover from the files that it had left on its disk.",
    FinalPowerFailure { at: DisplayTime }
        "The violation appeared after the power failure that Squall simulates at the end of the \
         run, at {at}.",

    // Client operations.
    AnsweredBeforeCommit { op: OpId, index: u64, commit: u64 }
        "acknowledged op {op} at index {index} when its commit index was only {commit}.",
    AnsweredBeforePersist { op: OpId, index: u64 }
        "acknowledged op {op} at index {index} before any node had persisted that index.",
    AnsweredImmediately { op: OpId }
        "acknowledged op {op} in the step in which it received it, without waiting for another \
         node to store it.",
    AnsweredWhileJoint { op: OpId, index: u64 }
        "was the last node to receive op {op}, and was still in the joint configuration at index \
         {index} when that operation succeeded.",
    AnsweredWithoutChange { op: OpId, index: u64 }
        "was the last node to receive op {op}. When that operation succeeded, it was using the \
         configuration at index {index}, which doesn't include the requested change.",
    FailedAfterProposal { op: OpId, action: &'static str }
        "{action} op {op}, but the client was told that the operation had failed.",
    ProposedRepeatedly { op: OpId, count: usize }
        "submitted op {op} again. In total, it was proposed or forwarded {count} times.",
    ReadMissedWrite { op: OpId, index: u64, write: OpId, written: u64 }
        "served op {op} from its state at index {index}, although op {write} had already \
         completed at index {written}.",
    ReadCoveredWrite { op: OpId, index: u64, write: OpId, written: u64 }
        "served op {op} from its state at index {index}. Op {write} had completed at index \
         {written}, so the state was recent enough to include it.",
    RestartedAfterWrite { op: OpId, write: OpId }
        "restarted between the completion of op {write} and its response to op {op}.",
    ReadBeforeApply { op: OpId, index: u64, commit: u64 }
        "served op {op} at index {index}, although its own commit index was already {commit} when \
         the request arrived.",
    ReadBeforeOwnCommit { op: OpId, term: u64 }
        "served op {op} at a commit index that it had learned before it became the leader of term \
         {term}. It had not committed an entry of that term when the request arrived.",
    ReadBelowEarlierCommit { op: OpId, index: u64, commit: u64 }
        "served op {op} at index {index}, although it had announced the commit of index {commit} \
         before a restart.",
    ReadUnconfirmed { op: OpId, heard: NodeSet, configuration: ReportedConfiguration }
        "served op {op} without confirmation from a quorum. Since the request arrived, only \
         {heard} could have confirmed that its state was current ({configuration}).",
    ReadBelowReadIndex { op: OpId, index: u64, required: u64 }
        "served op {op} at index {index}, although every read index that it had received since \
         the request arrived was at least {required}.",
    ReadBelowLastReadIndex { op: OpId, index: u64, required: u64 }
        "served op {op} at index {index}, although the last read index that it had received was \
         {required}.",
    ReadAfterTransfer { op: OpId, to: NodeId }
        "served op {op} from its lease after it had started a leadership transfer to n{to}.",
    LeaseOutlivedVote { op: OpId, voter: NodeId, leader: NodeId, gap: DisplayTime }
        "served op {op} from its lease even though n{voter} had already voted for a new leader. \
         The vote came {gap} after n{voter} last received a message from n{leader}.",
    VotedAfterContact { leader: NodeId, gap: DisplayTime }
        "voted for a new leader {gap} after it last received a message from n{leader}, which \
         later served a lease read.",
    StaleReadIndex { to: NodeId, index: u64, op: OpId, committed: u64 }
        "gave n{to} the read index {index}, the last that n{to} received before serving op {op}. \
         Index {committed} was committed before that request arrived.",
    ReadIndexUnconfirmed { to: NodeId, op: OpId, heard: NodeSet, configuration: ReportedConfiguration }
        "gave n{to} a read index without confirmation from a quorum. After n{to} requested one \
         for op {op}, only {heard} could have confirmed its leadership ({configuration}).",
    RequestInterrupted { op: OpId }
        "changed its role or replaced its log after it had received op {op}, and the client got \
         no result from it.",

    // Stalls.
    StayedDown {} "stopped and did not start again.",
    Ignored { from: NodeId, count: usize, since: DisplayTime }
        "has received {count} messages from n{from} since {since}, but has sent it none.",
    StoppedReplying { to: NodeId, request: String, reply: String, count: usize }
        "used to respond to `{request}` from n{to} with `{reply}`, but has received {count} more \
         since its last response.",
    NotResent { to: NodeId, name: String, applied: u64 }
        "has not sent n{to} another `{name}` since the last one was dropped, and n{to} has \
         applied only up to index {applied}.",
    NotServing { op: OpId, count: usize }
        "is the leader and received op {op} {count} times, but the operation did not succeed.",
    IgnoredTerm { from: NodeId, message_term: u64, term: u64 }
        "stayed in term {term} after it received a message from n{from} in term {message_term}.",
    InLaterTerm { term: u64, leader: NodeId, leader_term: u64 }
        "is in term {term}, so it can't follow n{leader}, which is still the leader of term \
         {leader_term}.",
    Refused { candidate: NodeId, count: usize }
        "rejected n{candidate}'s vote requests at least {count} times.",
    RefusedUpToDate { candidate: NodeId, count: usize, own: EntryPosition, theirs: EntryPosition }
        "rejected n{candidate}'s vote requests at least {count} times, although n{candidate}'s log \
             is at least as up to date: that log ends at {theirs}, while its own ends at {own}.",
    OutdatedCandidate { peer: NodeId, count: usize, own: EntryPosition, theirs: EntryPosition }
        "asked n{peer} for its vote at least {count} times with a less up-to-date log: its own log \
             ends at {own}, while n{peer}'s ends at {theirs}.",
    IgnoredVotes { term: u64, votes: NodeSet, configuration: ReportedConfiguration }
        "did not become leader in term {term}, although counting itself it had votes from {votes}, \
         which is a quorum ({configuration}).",
    IgnoredPreVotes { term: u64, votes: NodeSet, configuration: ReportedConfiguration }
        "requested no votes for term {term}, although counting itself it had pre-votes from \
         {votes}, which is a quorum ({configuration}).",
    IgnoredVoteRequests { from: NodeId, count: usize, since: DisplayTime }
        "has received {count} vote or pre-vote requests from n{from} since {since}, but has \
         responded to none.",
    VoterNotAsked { voter: NodeId, since: DisplayTime }
        "has been campaigning, but has not requested a vote or pre-vote from n{voter} since \
         {since} or earlier, although n{voter} is a voter in its configuration.",
    UnawareOfChange { index: u64, peer: NodeId }
        "has the membership change at index {index} in its log, but doesn't treat it as \
         committed, unlike n{peer}.",
    NeverCampaigned { last: EntryPosition, since: DisplayTime }
        "has requested no votes since {since} or earlier, although no reachable node has a more \
         up-to-date log. Its log ends at {last}.",
    Silent { since: DisplayTime }
        "is a voter, but has sent no message since {since} or earlier, not even a vote request.",
    RejectionLoop { leader: NodeId, count: usize, since: DisplayTime }
        "has rejected entries from n{leader} {count} times since {since}.",
    NotBackingOff { to: NodeId, index: u64, count: usize, since: DisplayTime }
        "is still sending n{to} appends that follow index {index}, where their logs don't match. \
         n{to} has rejected {count} appends since {since}.",
    SnapshotLoop { to: NodeId, count: usize, since: DisplayTime }
        "has sent n{to} {count} snapshot messages since {since}.",
    SnapshotIgnored { from: NodeId, count: usize, since: DisplayTime }
        "has received {count} snapshot messages from n{from} since {since}, but has installed no \
         snapshot.",
    MessagesTooLarge { to: NodeId, count: usize, since: DisplayTime }
        "has sent n{to} {count} messages since {since} that were dropped because of their size.",
    NotReplicating { to: NodeId, own: EntryPosition, theirs: EntryPosition, since: DisplayTime }
        "has sent n{to} neither entries nor a snapshot since at least {since}, although it is the \
         leader and n{to}'s log ends at {theirs}, while its own ends at {own}.",
    NotCommitting { index: u64, commit: u64, copies: NodeSet, configuration: ReportedConfiguration }
        "left its commit index at {commit}, although it knew that index {index} was stored \
             on a quorum, {copies} ({configuration}).",
    CommitIgnored { from: NodeId, index: u64, commit: u64 }
        "left its commit index at {commit}, although it has later entries and n{from} told it \
         that index {index} is committed.",
    CommitNotDelivered { to: NodeId, index: u64, commit: u64 }
        "committed index {index}, but none of its messages that reached n{to} had a commit index \
         above {commit}.",
    NotApplying { commit: u64, applied: u64 }
        "committed index {commit}, but applied only up to index {applied}.",
    StayedJoint { index: u64 }
        "is the leader and has not left the joint configuration at index {index}.",
    StayedLeader { to: NodeId }
        "started a leadership transfer to n{to}, and is still the leader in the same term.",
}

/// A virtual time in nanoseconds, which is displayed in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisplayTime(pub Nanos);

impl fmt::Display for DisplayTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text::format_time(self.0))
    }
}

/// The term and index of a log entry. Comparing the positions of two logs' last entries shows which
/// log is more up to date (*Raft §5.4.1*).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryPosition {
    /// The entry's term.
    pub term: u64,
    /// The entry's index.
    pub index: u64,
}

impl fmt::Display for EntryPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {} (term {})", self.index, self.term)
    }
}

/// A cluster configuration, as reported by one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedConfiguration {
    /// The index of the entry that introduced the configuration.
    pub index: u64,
    /// The voters.
    pub voters: NodeSet,
    /// The previous voters during joint consensus; empty otherwise.
    pub outgoing: NodeSet,
    /// The learners.
    pub learners: NodeSet,
}

impl ReportedConfiguration {
    pub(super) fn has_quorum(self, nodes: NodeSet) -> bool {
        self.voters.has_majority_in(nodes) && self.outgoing.has_majority_in(nodes)
    }

    pub(super) fn members(self) -> NodeSet {
        self.voters.union(self.outgoing).union(self.learners)
    }
}

impl fmt::Display for ReportedConfiguration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "voters {}", self.voters)?;
        for (name, nodes) in [("outgoing", self.outgoing), ("learners", self.learners)] {
            if !nodes.is_empty() {
                write!(f, ", {name} {nodes}")?;
            }
        }
        Ok(())
    }
}

/// The state that a node last reported. A field is `None` if the node has not reported it since it
/// last started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeView {
    /// Whether the node is running.
    pub is_up: bool,
    /// The node's role.
    pub role: Option<Role>,
    /// The node's term.
    pub term: Option<u64>,
    /// The last entry in the node's log.
    pub last: Option<EntryPosition>,
    /// The commit index.
    pub commit: Option<u64>,
    /// The index of the last applied entry.
    pub applied: Option<u64>,
    /// The configuration that the node uses.
    pub configuration: Option<ReportedConfiguration>,
}

impl fmt::Display for NodeView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = self.role.map_or("running", Role::name);
        let parts = [
            Some(if self.is_up { role } else { "down" }.to_owned()),
            self.term.map(|term| format!("term {term}")),
            self.last.map(|last| format!("last {last}")),
            self.commit.map(|commit| format!("commit {commit}")),
            self.applied.map(|applied| format!("applied {applied}")),
            self.configuration.map(|configuration| configuration.to_string()),
        ];
        f.write_str(&parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
    }
}
