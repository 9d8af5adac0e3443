//! Summaries of raft-rs messages.

use raft::eraftpb::{Message, MessageType};
use squall_system::{MessageKind, MessageName, MessageSummary};

/// The estimated size of a message without its entries and snapshot data.
const MESSAGE_OVERHEAD_BYTES: usize = 40;
/// The estimated size of an entry without its data.
const ENTRY_OVERHEAD_BYTES: usize = 24;

/// Summarizes a raft-rs message for the trace. The reported size is an estimate.
///
/// raft-rs uses one struct for all message types, so fields that don't apply to the message's type
/// are omitted.
pub fn summarize(message: &Message) -> MessageSummary {
    use MessageKind::{
        Append, AppendResponse, PreVote, PreVoteResponse, Snapshot, Vote, VoteResponse,
    };

    let entry_bytes: usize =
        message.entries.iter().map(|entry| ENTRY_OVERHEAD_BYTES + entry.data.len()).sum();
    let snapshot = message.snapshot.as_ref();
    let snapshot_bytes = snapshot.map_or(0, |snapshot| snapshot.data.len());
    let bytes = MESSAGE_OVERHEAD_BYTES + entry_bytes + snapshot_bytes;

    let (index, log_term) = match snapshot.and_then(|snapshot| snapshot.metadata.as_ref()) {
        Some(metadata) => (metadata.index, metadata.term),
        None => (message.index, message.log_term),
    };

    let (kind, name) = message_type(message.get_msg_type());
    let is_response = matches!(kind, AppendResponse | VoteResponse | PreVoteResponse);
    let has_position = matches!(kind, Append | Vote | PreVote | Snapshot);
    let used = |value: u64, is_always_used: bool| (is_always_used || value != 0).then_some(value);
    MessageSummary {
        kind,
        name,
        reject: (is_response || message.reject).then_some(message.reject),
        entries: used(message.entries.len() as u64, kind == Append).map(|count| count as u32),
        bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
        term: used(message.term, false),
        index: used(index, has_position || kind == AppendResponse),
        log_term: used(log_term, has_position),
        commit: used(message.commit, matches!(kind, Append | MessageKind::Heartbeat)),
    }
}

/// Returns the `MessageKind` that corresponds to a raft-rs message type, along with the type's
/// raft-rs name.
fn message_type(of: MessageType) -> (MessageKind, Option<MessageName>) {
    macro_rules! types {
        ($($Type:ident => $Kind:ident,)*) => {
            match of { $(MessageType::$Type => {
                const { (MessageKind::$Kind, MessageName::new(stringify!($Type))) }
            })* }
        };
    }
    types! {
        MsgRequestPreVote => PreVote,
        MsgRequestPreVoteResponse => PreVoteResponse,
        MsgRequestVote => Vote,
        MsgRequestVoteResponse => VoteResponse,
        MsgAppend => Append,
        MsgAppendResponse => AppendResponse,
        MsgHeartbeat => Heartbeat,
        MsgHeartbeatResponse => HeartbeatResponse,
        MsgSnapshot => Snapshot,
        MsgReadIndex => ReadIndex,
        MsgReadIndexResp => ReadIndexResponse,
        MsgTimeoutNow => TimeoutNow,
        MsgTransferLeader => TransferLeader,
        MsgPropose => Propose,
        MsgHup => Other,
        MsgBeat => Other,
        MsgUnreachable => Other,
        MsgSnapStatus => Other,
        MsgCheckQuorum => Other,
    }
}
