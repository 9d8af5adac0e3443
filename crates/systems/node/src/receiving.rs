//! Receiving chunked snapshots.

use raft::eraftpb::{Message, MessageType};
use squall_system::{HaltReason, NodeId, NodeSet};

use crate::pieces::{PiecePlace, Progress, Receiving};
use crate::raft_node::RaftNode;
use crate::store::{Effects, Place};

impl RaftNode {
    /// Handles a snapshot chunk or a chunk acknowledgment. Returns the message if it should go to
    /// the library instead.
    pub(crate) fn take_piece_message(
        &mut self,
        message: Box<Message>,
        effects: &Effects,
    ) -> Option<Box<Message>> {
        let kind = message.get_msg_type();
        let is_piece = kind == MessageType::MsgSnapshot && !message.context.is_empty();
        if !is_piece && kind != MessageType::MsgSnapStatus {
            return Some(message);
        }
        let is_known = message.to == self.id && (1..=NodeSet::MAX).contains(&message.from);
        // Drop messages from other terms; the leader will resend.
        if !is_known || message.from == self.id || message.term != self.raw.raft.term {
            return None;
        }
        if is_piece {
            let place = PiecePlace::decode(&message.context)?;
            return self.take_piece(*message, place, effects).map(Box::new);
        }
        let about = Place { index: message.index, term: message.log_term };
        self.take_progress(message.from, about, Progress::decode(&message.context)?, effects);
        None
    }

    /// Handles a snapshot chunk. If the node doesn't need the snapshot, returns the message without
    /// its data, so that the library can tell the leader.
    fn take_piece(
        &mut self,
        mut message: Message,
        place: PiecePlace,
        effects: &Effects,
    ) -> Option<Message> {
        assert_eq!(message.term, self.raw.raft.term, "a piece of another term is taken");
        self.leader_heard = self.ticks;
        let from = message.from;
        let data = std::mem::take(&mut message.mut_snapshot().data);
        let metadata = message.get_snapshot().get_metadata();
        let about = Place { index: metadata.index, term: metadata.term };
        let log = &self.raw.raft.raft_log;
        if about.index <= log.committed || log.match_term(about.index, about.term) {
            self.give_up_receiving(effects);
            message.context.clear();
            return Some(message);
        }
        let is_known = self.pieces.receiving.as_ref().is_some_and(|known| known.about() == about);
        if !is_known && place.offset > 0 {
            self.report_progress(from, about, Progress::Missing(0), effects);
            return None;
        }
        if !is_known {
            self.give_up_receiving(effects);
            let new = Receiving::new(message.take_snapshot(), self.machine.reader());
            self.pieces.receiving = Some(new);
        }
        let token = self.next_submission();
        let receiving = self.pieces.receiving.as_mut().expect("it has just begun");
        match receiving.take(place, data.into(), token) {
            Ok(files) => effects.submit(token, files),
            Err(progress) => self.report_progress(from, about, progress, effects),
        }
        None
    }

    /// Acknowledges a received chunk that has become durable, and installs the snapshot if it is
    /// complete.
    pub(crate) fn piece_saved(&mut self, token: u64, effects: &Effects) {
        let Some(receiving) = &mut self.pieces.receiving else { return };
        let Some(durable) = receiving.saved(token) else { return };
        let (about, leader) = (receiving.about(), self.raw.raft.leader_id);
        if leader != 0 {
            self.report_progress(leader, about, Progress::Durable(durable), effects);
        }
        self.install_received(effects);
    }

    /// Passes a complete snapshot to the library, once a leader is known that can receive the
    /// response. It need not be the leader that sent it, because committed state stays committed in
    /// later terms.
    pub(crate) fn install_received(&mut self, effects: &Effects) {
        let leader = self.raw.raft.leader_id;
        let is_due = |receiving: &mut Receiving| receiving.is_complete() && leader != 0;
        let Some(receiving) = self.pieces.receiving.take_if(is_due) else { return };
        let index = receiving.about().index;
        let (snapshot, Some(arrived)) = receiving.finish() else {
            let detail = format!("the leader's snapshot {index} holds no state");
            return self.halt(HaltReason::Inconsistent, detail, effects);
        };
        self.pieces.arrived = Some(arrived);
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgSnapshot);
        (message.from, message.to, message.term) = (leader, self.id, self.raw.raft.term);
        message.set_snapshot(snapshot);
        // The library ignores the snapshot if this node is the leader or is not in its
        // configuration.
        let _ = self.raw.step(message);
        self.observe(effects);
        if self.raw.raft.raft_log.unstable_snapshot().is_none() {
            let arrived = self.pieces.arrived.take().expect("it has just arrived");
            effects.submit(self.next_submission(), arrived.draft.discard());
        }
    }

    /// Discards the incoming snapshot, if there is one.
    fn give_up_receiving(&mut self, effects: &Effects) {
        if let Some(receiving) = self.pieces.receiving.take() {
            effects.submit(self.next_submission(), receiving.discard());
        }
    }

    fn report_progress(&self, to: NodeId, about: Place, progress: Progress, effects: &Effects) {
        let mut message = progress.message(about);
        (message.from, message.to, message.term) = (self.id, to, self.raw.raft.term);
        effects.send(to, Box::new(message));
    }
}
