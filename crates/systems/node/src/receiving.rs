//! The follower's end of a snapshot that travels in pieces.
//!
//! * Each piece goes into the file and into the new state when it arrives, so neither needs the whole.
//! * The leader learns of a piece when it is durable; this also slows it down to what the disk can take.
//! * The library hears of the snapshot when all of it is there. It takes the metadata, and the node
//!   the state.

use raft::eraftpb::{Message, MessageType};
use squall_system::{HaltReason, NodeId, NodeSet};

use crate::pieces::{PiecePlace, Progress, Receiving};
use crate::raft_node::RaftNode;
use crate::store::{Effects, Place};

impl RaftNode {
    /// Takes a message about pieces. Gives back one that is for the library.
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
        // What another term says will be said again.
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

    /// Takes a piece. Gives the message back, without the piece, if the node has all that the snapshot
    /// holds: the library will say so.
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

    /// A piece is durable.
    pub(crate) fn piece_saved(&mut self, token: u64, effects: &Effects) {
        let Some(receiving) = &mut self.pieces.receiving else { return };
        let Some(durable) = receiving.saved(token) else { return };
        let (about, leader) = (receiving.about(), self.raw.raft.leader_id);
        if leader != 0 {
            self.report_progress(leader, about, Progress::Durable(durable), effects);
        }
        self.install_received(effects);
    }

    /// Hands a snapshot that is complete to the library, as soon as a leader is known who hears the
    /// answer. What is committed in one term is so in all later ones.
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
        // A leader of the same term has no use for it; nor has a node that is no member.
        let _ = self.raw.step(message);
        self.observe(effects);
        if self.raw.raft.raft_log.unstable_snapshot().is_none() {
            let arrived = self.pieces.arrived.take().expect("it has just arrived");
            effects.submit(self.next_submission(), arrived.draft.discard());
        }
    }

    /// Forgets a snapshot that is not needed.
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
