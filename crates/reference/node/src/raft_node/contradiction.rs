//! Detects a leader whose log contradicts this node's, because a member's disk was rolled back.
//!
//! A leader has every committed entry (*Raft §5.4*), and two entries with the same index and term are
//! equal (*Raft §5.3*). Both rules fail once a member has forgotten an entry or a vote. The library
//! checks neither, so the replicas would then differ forever.
//!
//! A forgotten vote is the harder case, because it can elect a second leader for the same term, whose
//! entries differ only in their data. Raft never sends a follower the entries that it seems to have.
//! So while a leader searches for the end of their common prefix, it attaches the entry that it
//! proposes as that end. Every command has a unique ID, so logs that share it are equal up to there.
//!
//! Only a host whose disks may be rolled back needs this module.

use protobuf::Message as _;
use raft::ProgressState;
use raft::eraftpb::{Entry, Message, MessageType};

use super::RaftNode;

impl RaftNode {
    /// Attaches the preceding entry to an outgoing append, if the recipient has yet to confirm that
    /// their logs match. The recipient compares it in [`contradicted_index`](Self::contradicted_index).
    pub fn attach_preceding_entry(&self, message: &mut Message) {
        let progress = self.raw.raft.prs().get(message.to);
        if message.get_msg_type() == MessageType::MsgAppend
            && progress.is_some_and(|progress| progress.state == ProgressState::Probe)
            && let Some(entry) = self.raw.store().entry_at(message.index)
        {
            // The library doesn't use the context of an append.
            message.context = entry.write_to_bytes().expect("writing to a Vec cannot fail").into();
        }
    }

    /// Returns the index of an entry that the leader should share with this node and doesn't, judging
    /// by its `message`. The host should then stop the node, without passing it the message.
    #[must_use]
    pub fn contradicted_index(&self, message: &Message) -> Option<u64> {
        // A deposed leader may well have other entries.
        if message.term < self.raw.raft.term {
            return None;
        }

        let (index, term) = match message.get_msg_type() {
            MessageType::MsgAppend => (message.index, message.log_term),
            MessageType::MsgSnapshot => {
                let metadata = message.get_snapshot().get_metadata();
                (metadata.index, metadata.term)
            }
            _ => return None,
        };

        // Compare the data of the entries that have the same index and term. An empty context
        // decodes to index 0, which no log has.
        let log = &self.raw.raft.raft_log;
        let preceding = Entry::parse_from_bytes(&message.context).ok();
        for entry in preceding.iter().chain(&message.entries) {
            let Some(stored) = log.store.entry_at(entry.index) else { continue };
            if stored.term == entry.term && stored.data != entry.data {
                return Some(entry.index);
            }
        }

        // Compare each position with the nearest committed entry whose term is still known. Terms
        // never decrease along a log, so a position before that entry can't have a later term, and
        // one after it can't have an earlier term.
        let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
        std::iter::once((index, term)).chain(entries).find_map(|(index, term)| {
            let nearest = index.max(log.first_index() - 1).min(log.committed);
            let committed_term = log.term(nearest).ok()?;
            let is_too_late = index <= nearest && term > committed_term;
            let is_too_early = index >= nearest && term < committed_term;
            (is_too_late || is_too_early).then_some(nearest)
        })
    }
}
