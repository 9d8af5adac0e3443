//! Reads that bypass the log.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use squall_system::{Nanos, Note, Output, ReadMode, ReadPath, Reply, Response};

use crate::raft_node::RaftNode;
use crate::reads::PendingRead;
use crate::store::Effects;

impl RaftNode {
    pub(crate) fn read(
        &mut self,
        now: Nanos,
        read: PendingRead,
        mode: ReadMode,
        effects: &Effects,
    ) {
        let raft = &self.raw.raft;
        let by_lease = mode == ReadMode::Lease
            && raft.state == StateRole::Leader
            && raft.commit_to_current_term()
            && self.lease.holds(now, raft.term);
        if mode == ReadMode::Local {
            self.reads.confirm_at_once(read, 0, ReadPath::Local);
        } else if by_lease {
            let index = self.config.semantics.read.until(raft.raft_log.committed);
            self.reads.confirm_at_once(read, index, ReadPath::Lease);
        } else {
            if mode == ReadMode::Lease && raft.state == StateRole::Leader {
                effects.note(Note::LeaseRefused { request: read.request });
            }
            self.reads.push(read);
        }
    }

    /// Replies to the confirmed reads whose read index has been applied.
    pub(crate) fn answer_reads(&mut self, effects: &Effects) {
        let index = self.applied;
        while let Some((path, ready)) = self.reads.take_ready(index) {
            for PendingRead { request, key, .. } in ready {
                effects.note(Note::Read { request, path, index });
                let response = Response::Output(Output::Value(self.machine.get(&key)));
                effects.reply(request, Reply::Ok { response, index, path });
            }
        }
    }

    /// Starts a read index round for the new reads, if the library can serve it now.
    pub(crate) fn begin_reads(&mut self, now: Nanos) {
        if self.reads.has_new() && self.can_confirm_reads() {
            let retry = self.ticks + self.read_retry_ticks();
            let name = self.reads.begin(retry, now, self.raw.raft.term, self.leads());
            self.raw.read_index(name);
        }
    }

    /// Returns whether a message is a duplicate or outdated read index request.
    pub(crate) fn is_repeated_read(&mut self, message: &Message) -> bool {
        message.get_msg_type() == MessageType::MsgReadIndex
            && !self.asked_reads.is_new(self.raw.raft.term, &message.entries[0].data)
    }

    /// Returns whether the library would serve a read index request instead of silently dropping
    /// it.
    fn can_confirm_reads(&self) -> bool {
        let raft = &self.raw.raft;
        match raft.state {
            StateRole::Leader => raft.commit_to_current_term(),
            StateRole::Follower => raft.leader_id != raft::INVALID_ID,
            StateRole::Candidate | StateRole::PreCandidate => false,
        }
    }

    fn read_retry_ticks(&self) -> u64 {
        u64::from(self.config.read_retry_ticks)
    }

    pub(crate) fn retry_reads(&mut self, now: Nanos) {
        if !self.can_confirm_reads() {
            return;
        }
        let next = self.ticks + self.read_retry_ticks();
        let place = (now, self.raw.raft.term, self.leads());
        while let Some(name) = self.reads.retry(self.ticks, next, place) {
            self.raw.read_index(name);
        }
    }
}
