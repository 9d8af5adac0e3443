//! How a node ends: by a failure, on request, or because it was removed from the cluster.

use raft::eraftpb::{Message, MessageType};
use squall_system::{Effect, Halt, HaltReason, Note, Refusal, Reply};

use crate::raft_node::{Lifecycle, RaftNode};
use crate::store::Effects;

impl RaftNode {
    /// Ends the node when its own removal is applied: at once if it learned of the commit from
    /// others, else when it has had time to report it to them (see [`Lifecycle::Leaving`]).
    pub(crate) fn leave_if_removed(&mut self, effects: &Effects) {
        let removed = self.was_member && !self.conf.contains(self.id);
        if !removed
            || self.config.forced_members.contains(self.id)
            || self.lifecycle != Lifecycle::Member
        {
            return;
        }
        self.refuse_all(effects);
        if self.leads() || self.ticks == 0 {
            let yields = self.ticks + u64::from(self.config.election_ticks);
            let halts = self.ticks + 20 * u64::from(self.config.election_ticks);
            self.lifecycle = Lifecycle::Leaving { yields, halts };
        } else {
            let detail = format!("removed by entry {}", self.conf.index);
            self.halt(HaltReason::Removed, detail, effects);
        }
    }

    /// The last ticks of a node that was removed.
    pub(crate) fn leave(&mut self, yields: u64, halts: u64, effects: &Effects) {
        assert!(self.ticks <= halts, "tick {} of a node that ends at {halts}", self.ticks);
        if self.ticks >= halts {
            let detail = format!("removed by entry {}", self.conf.index);
            self.halt(HaltReason::Removed, detail, effects);
        } else if self.ticks >= yields && self.leads() {
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, raft::INVALID_ID);
        }
    }

    /// Ends the node if a leader takes entries for saved here that are not in the log, and returns whether
    /// it did. A leader commits no further in a heartbeat than the receiver has confirmed (*Raft §5.3*), so
    /// the disk has lost them. The library panics on such a heartbeat.
    pub(crate) fn has_lost_entries(&mut self, message: &Message, effects: &Effects) -> bool {
        let last = self.raw.raft.raft_log.last_index();
        let is_lost = message.get_msg_type() == MessageType::MsgHeartbeat
            && message.term >= self.raw.raft.term
            && message.commit > last;
        if is_lost {
            let (leader, commit) = (message.from, message.commit);
            let detail = format!(
                "the log ends at {last}, but n{leader} knows it up to {commit}: the disk has lost entries"
            );
            self.refuse_all(effects);
            self.halt(HaltReason::Inconsistent, detail, effects);
        }
        is_lost
    }

    /// Ends the node.
    pub(crate) fn halt(&mut self, reason: HaltReason, detail: String, effects: &Effects) {
        assert!(self.lifecycle != Lifecycle::Halted, "a node ends once");
        self.lifecycle = Lifecycle::Halted;
        effects.push(Effect::Halt(Halt { reason, detail }));
    }

    /// Answers all requests that wait, because the node ends.
    pub(crate) fn refuse_all(&mut self, effects: &Effects) {
        let unknown = |request| effects.reply(request, Reply::Unknown("the node stops"));
        self.proposals.take_all(unknown);
        self.joint.take().into_iter().for_each(unknown);
        let refused = |request| effects.reply(request, Reply::Failed(Refusal::Stopping));
        self.reads.take_expired(u64::MAX, refused);
        if let Some(transfer) = self.transfer.take() {
            effects.note(Note::TransferEnded { to: transfer.to, moved: false });
            effects.reply(transfer.request, Reply::Failed(Refusal::TransferFailed));
        }
        assert!(!self.reads.has_new(), "a read waits for a node that takes no more part");
    }
}
