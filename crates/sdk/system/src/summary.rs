//! Library-independent summaries of Raft messages, for traces.

crate::named! {
    /// The kind of a Raft message (*Raft figures 2 and 13; thesis §3.10, §6.4, §9.6*).
    pub enum MessageKind {
        /// Asks whether the recipient would grant its vote, without incrementing the term.
        PreVote = "PreVote",
        /// The response to [`MessageKind::PreVote`].
        PreVoteResponse = "PreVoteResp",
        /// Requests a vote (RequestVote).
        Vote = "Vote",
        /// The response to [`MessageKind::Vote`].
        VoteResponse = "VoteResp",
        /// Replicates entries, or probes for the last index at which two logs match
        /// (AppendEntries).
        Append = "Append",
        /// The response to [`MessageKind::Append`] or [`MessageKind::Snapshot`].
        AppendResponse = "AppendResp",
        /// Asserts leadership and propagates the commit index.
        Heartbeat = "Heartbeat",
        /// The response to [`MessageKind::Heartbeat`].
        HeartbeatResponse = "HeartbeatResp",
        /// Sends a snapshot to a follower that needs compacted entries (InstallSnapshot).
        Snapshot = "Snapshot",
        /// Asks the leader for a read index.
        ReadIndex = "ReadIndex",
        /// The response to [`MessageKind::ReadIndex`].
        ReadIndexResponse = "ReadIndexResp",
        /// Tells the target of a leadership transfer to start an election immediately.
        TimeoutNow = "TimeoutNow",
        /// Asks the leader to transfer its leadership.
        TransferLeader = "TransferLeader",
        /// Forwards a proposal to the leader.
        Propose = "Propose",
        /// Any other message.
        Other = "Other",
    }
}

/// The fields of a Raft message that are recorded in traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageSummary {
    /// The kind of message.
    pub kind: MessageKind,
    /// Whether the message is a response that rejects the request.
    pub reject: bool,
    /// The number of log entries in the message.
    pub entries: u32,
    /// The serialized size in bytes. An estimate is fine, but it must be deterministic.
    pub bytes: u32,
    /// The sender's term or, for a pre-vote, the proposed term.
    pub term: u64,
    /// The log index that the message refers to: the index before the first entry of an append, the
    /// last matching index in a response, or the index of a snapshot.
    pub index: u64,
    /// The term of the entry at `index`, if the message includes it.
    pub log_term: u64,
    /// The commit index, if the message includes it.
    pub commit: u64,
}

impl MessageSummary {
    /// Creates a summary with the given kind and term, a nominal size of 64 bytes, and all other
    /// fields zero.
    #[must_use]
    pub const fn new(kind: MessageKind, term: u64) -> Self {
        MessageSummary {
            kind,
            reject: false,
            entries: 0,
            bytes: 64,
            term,
            index: 0,
            log_term: 0,
            commit: 0,
        }
    }
}
