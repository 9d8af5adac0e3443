//! Library-independent summaries of Raft messages, for traces.

use std::fmt;
use std::num::NonZeroU8;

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

/// A system's own name for a type of message, such as `MsgAppend` or `AcceptDecide`.
///
/// The name is stored inline, so it is cheap to copy and doesn't have to be known at compile time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageName {
    bytes: [u8; MessageName::MAX_BYTES],
    len: NonZeroU8,
}

impl MessageName {
    /// The maximum length of a name, in bytes. Longer names are truncated.
    pub const MAX_BYTES: usize = 31;

    /// Creates a name from the first [`MAX_BYTES`](Self::MAX_BYTES) bytes of `name`. Returns `None`
    /// if `name` is empty.
    #[inline]
    #[must_use]
    pub const fn new(name: &str) -> Option<Self> {
        let len = name.floor_char_boundary(Self::MAX_BYTES);

        let mut bytes = [0; Self::MAX_BYTES];
        bytes.split_at_mut(len).0.copy_from_slice(name.as_bytes().split_at(len).0);
        let Some(len) = NonZeroU8::new(len as u8) else { return None };
        Some(MessageName { bytes, len })
    }

    /// Returns the name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.bytes[..self.len.get().into()]).expect("the bytes came from a string")
    }
}

impl fmt::Display for MessageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for MessageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl MessageKind {
    /// Returns the display name for a message of this kind: the system-specific `name` if there is
    /// one, or else the name of the kind.
    #[must_use]
    pub fn label(self, name: &Option<MessageName>) -> &str {
        name.as_ref().map_or(self.name(), MessageName::as_str)
    }
}

/// The fields of a Raft message that are recorded in traces.
///
/// A field is `None` if the message doesn't have it or the system doesn't report it. Checks and
/// explanations draw no conclusions from such a field.
///
/// # Examples
///
/// ```
/// use squall_system::{MessageKind, MessageSummary};
///
/// let summary = MessageSummary::new(MessageKind::VoteResponse)
///     .with_name("RequestVoteReply")
///     .with_term(3)
///     .with_reject(true);
/// assert_eq!((summary.label(), summary.commit), ("RequestVoteReply", None));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct MessageSummary {
    /// The role of the message in the Raft protocol.
    pub kind: MessageKind,
    /// The system-specific name of the message type, such as `MsgAppend`.
    pub name: Option<MessageName>,
    /// For a response, whether it rejects the request.
    pub reject: Option<bool>,
    /// The number of log entries in the message.
    pub entries: Option<u32>,
    /// The serialized size in bytes. An estimate is fine, but it must be deterministic.
    pub bytes: u32,
    /// The sender's term or, for a pre-vote, the proposed term.
    pub term: Option<u64>,
    /// The log index that the message refers to: the index before the first entry of an append, the
    /// last matching index in a response, or the index of a snapshot.
    pub index: Option<u64>,
    /// The term of the entry at `index`.
    pub log_term: Option<u64>,
    /// The commit index that the sender advertises.
    pub commit: Option<u64>,
}

/// Declares a builder method for each optional field of [`MessageSummary`].
macro_rules! setters {
    ($($method:ident($field:ident: $Type:ty),)*) => {$(
        #[doc = concat!("Sets [`", stringify!($field), "`](Self::", stringify!($field), ").")]
        #[inline]
        pub const fn $method(self, $field: $Type) -> Self {
            MessageSummary { $field: Some($field), ..self }
        }
    )*};
}

impl MessageSummary {
    /// The name of a TCP segment with data, which may be a part of any Raft message.
    #[doc(hidden)]
    pub const STREAM_DATA: &str = "TcpData";

    /// Creates a summary of a message of the given kind. The size defaults to 64 bytes, and all
    /// optional fields are unset.
    #[inline]
    pub const fn new(kind: MessageKind) -> Self {
        MessageSummary {
            kind,
            name: None,
            reject: None,
            entries: None,
            bytes: 64,
            term: None,
            index: None,
            log_term: None,
            commit: None,
        }
    }

    /// Sets the system-specific name of the message type. Traces and reports show this name, and
    /// faults can use it to select messages.
    #[inline]
    pub fn with_name(self, name: &str) -> Self {
        MessageSummary { name: MessageName::new(name), ..self }
    }

    /// Sets the serialized size in bytes.
    #[inline]
    pub const fn with_bytes(self, bytes: u32) -> Self {
        MessageSummary { bytes, ..self }
    }

    setters! {
        with_reject(reject: bool),
        with_entries(entries: u32),
        with_term(term: u64),
        with_index(index: u64),
        with_log_term(log_term: u64),
        with_commit(commit: u64),
    }

    /// Returns the display name for the message: its system-specific name if it has one, or else
    /// the name of its kind.
    #[must_use]
    pub fn label(&self) -> &str {
        self.kind.label(&self.name)
    }
}
