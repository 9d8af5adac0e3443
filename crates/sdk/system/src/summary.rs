//! A message between nodes, in a few numbers, for traces.

crate::named! {
    /// The kinds of Raft message (*Raft figure 2 and 13, thesis §3.10, §6.4, §9.6*).
    pub enum MessageKind {
        /// Asks for a vote without raising the term.
        PreVote = "PreVote",
        /// Answers [`MessageKind::PreVote`].
        PreVoteResponse = "PreVoteResp",
        /// Asks for a vote.
        Vote = "Vote",
        /// Answers [`MessageKind::Vote`].
        VoteResponse = "VoteResp",
        /// Carries entries, or probes for the place where logs agree.
        Append = "Append",
        /// Answers [`MessageKind::Append`] and [`MessageKind::Snapshot`].
        AppendResponse = "AppendResp",
        /// Keeps leadership and spreads the commit index.
        Heartbeat = "Heartbeat",
        /// Answers [`MessageKind::Heartbeat`].
        HeartbeatResponse = "HeartbeatResp",
        /// Replaces the log of a node that lags too far.
        Snapshot = "Snapshot",
        /// Asks the leader for an index to read at.
        ReadIndex = "ReadIndex",
        /// Answers [`MessageKind::ReadIndex`].
        ReadIndexResponse = "ReadIndexResp",
        /// Makes the receiver campaign at once.
        TimeoutNow = "TimeoutNow",
        /// Asks the leader to hand over.
        TransferLeader = "TransferLeader",
        /// A proposal forwarded to the leader.
        Propose = "Propose",
        /// Anything else.
        Other = "Other",
    }
}

/// A message in a few numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Its kind.
    pub kind: MessageKind,
    /// Whether it refuses what was asked.
    pub reject: bool,
    /// How many entries it carries.
    pub entries: u32,
    /// Its size on the wire, in bytes; may be an estimate, must be deterministic.
    pub bytes: u32,
    /// The sender's term, or the term asked for.
    pub term: u64,
    /// The index it is about: the one before the first entry, the last one matched, the
    /// snapshot's.
    pub index: u64,
    /// The term of the entry at `index`, if the message has it.
    pub log_term: u64,
    /// The commit index it spreads.
    pub commit: u64,
}

impl Summary {
    /// A summary with a kind and a term, and nothing else.
    #[must_use]
    pub const fn new(kind: MessageKind, term: u64) -> Self {
        Summary {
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
