//! Validation of Raft messages, and summaries of entries.

use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use squall_system::{Digest, EntryFingerprint, EntryKind, Named, NodeId, NodeSet, RaftEvent};

/// Returns whether a message from the network is safe to pass to the Raft library. The library
/// accepts message types that are meant for local use only, and panics on some malformed messages.
pub(crate) fn is_acceptable(message: &Message, to: NodeId) -> bool {
    if message.to != to || message.from == to || !(1..=NodeSet::MAX).contains(&message.from) {
        return false;
    }
    match message.get_msg_type() {
        MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum
        // Our nodes never forward this; transfers are requested on the leader.
        | MessageType::MsgTransferLeader => false,
        MessageType::MsgPropose => {
            let is_command = |entry: &Entry| {
                entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty()
            };
            message.term == 0
                && !message.entries.is_empty()
                && message.entries.iter().all(is_command)
        }
        MessageType::MsgReadIndex => message.term == 0 && message.entries.len() == 1,
        MessageType::MsgReadIndexResp => message.term > 0 && message.entries.len() == 1,
        MessageType::MsgAppend => {
            let follows = |(index, entry): (u64, &Entry)| {
                entry.index == index && (1..=message.term).contains(&entry.term)
            };
            message.term > 0 && (message.index + 1..).zip(&message.entries).all(follows)
        }
        MessageType::MsgSnapshot => {
            let metadata = message.get_snapshot().get_metadata();
            message.term > 0 && metadata.index > 0 && metadata.has_conf_state()
        }
        MessageType::MsgAppendResponse
        | MessageType::MsgRequestVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgHeartbeat
        | MessageType::MsgHeartbeatResponse
        | MessageType::MsgTimeoutNow
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestPreVoteResponse => message.term > 0,
    }
}

/// Returns whether only a leader would send this message.
pub(crate) fn is_from_leader(message: &Message) -> bool {
    matches!(
        message.get_msg_type(),
        MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
    )
}

/// Returns whether this is a vote or pre-vote request that is not part of a leadership transfer.
pub(crate) fn is_unforced_vote(message: &Message) -> bool {
    matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
        && message.context != raft::CAMPAIGN_TRANSFER
}

fn kind(entry: &Entry) -> EntryKind {
    match entry.get_entry_type() {
        EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => EntryKind::Conf,
        EntryType::EntryNormal if entry.data.is_empty() => EntryKind::Empty,
        EntryType::EntryNormal => EntryKind::Command,
    }
}

/// Returns the term and digest of an entry.
pub(crate) fn fingerprint(entry: &Entry) -> EntryFingerprint {
    let digest = Digest::new()
        .add_u64(kind(entry).name_hash())
        .add_bytes(&entry.data)
        .add_bytes(&entry.context);
    EntryFingerprint { term: entry.term, digest: digest.finish() }
}

/// Returns the event that reports appending `entry` to the log.
pub(crate) fn append_event(entry: &Entry) -> RaftEvent {
    let EntryFingerprint { term, digest } = fingerprint(entry);
    RaftEvent::Append { index: entry.index, term, kind: kind(entry), digest }
}

#[cfg(test)]
mod tests {
    use squall_system::System as _;

    use super::*;
    use crate::RaftNode;

    #[test]
    fn malformed_and_local_messages_are_rejected() {
        let message = |kind, term| {
            let mut message = Message::default();
            message.set_msg_type(kind);
            message.from = 2;
            message.to = 1;
            message.term = term;
            message
        };
        let refused = [
            message(MessageType::MsgHup, 0),
            message(MessageType::MsgRequestVote, 0),
            message(MessageType::MsgAppend, 0),
            message(MessageType::MsgPropose, 0),
            message(MessageType::MsgPropose, 3),
            message(MessageType::MsgReadIndex, 0),
            message(MessageType::MsgTransferLeader, 3),
            message(MessageType::MsgSnapshot, 3),
        ];
        for message in refused {
            assert!(!is_acceptable(&message, 1), "{:?}", message.get_msg_type());
        }
        let vote = message(MessageType::MsgRequestVote, 3);
        assert!(is_acceptable(&vote, 1));
        assert!(!is_acceptable(&vote, 3), "the message is addressed to another node");
    }

    #[test]
    fn message_round_trips() {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppend);
        message.entries.push(Entry { data: "data".into(), ..Entry::default() });
        let mut out = vec![7];
        let message = Box::new(message);
        RaftNode::encode(&message, &mut out);
        assert_eq!(RaftNode::decode(&out[1..]), Ok(message));
        assert!(RaftNode::decode(&[0xff]).is_err());
    }
}
