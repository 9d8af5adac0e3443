//! Sending chunked snapshots.

use raft::eraftpb::Message;
use raft::{ProgressState, SnapshotStatus};
use squall_kit::stream::StateWriter;
use squall_system::{NodeId, Note};

use crate::pieces::{Progress, Sending};
use crate::raft_node::RaftNode;
use crate::store::{Effects, Place};

impl RaftNode {
    /// Starts sending a snapshot in chunks, in place of the library's `message`.
    pub(crate) fn begin_sending(&mut self, message: Message, rest: StateWriter, effects: &Effects) {
        let (to, index) = (message.to, message.get_snapshot().get_metadata().index);
        assert!(index <= self.applied, "snapshot {index} is sent, {} is applied", self.applied);
        effects.note(Note::SnapshotSent { to, index });
        let sending = Sending::new(message, rest, self.ticks);
        self.pieces.sending.insert(to, sending);
        self.fill_window(to, effects);
    }

    /// Handles a follower's progress report by sliding the window, resending it or giving up.
    pub(crate) fn take_progress(
        &mut self,
        from: NodeId,
        about: Place,
        progress: Progress,
        effects: &Effects,
    ) {
        let (now, piece_bytes) = (self.ticks, self.piece_bytes());
        let Some(sending) = self.pieces.sending.get_mut(&from).filter(|s| s.about() == about)
        else {
            return;
        };
        match progress {
            Progress::Durable(durable) if durable > sending.durable => {
                sending.advance(durable, piece_bytes);
                sending.moved = now;
            }
            // Resend at most once per tick, because every chunk after a gap triggers this report.
            Progress::Missing(at) if at == sending.durable && sending.repeated < now => {
                sending.repeated = now;
                let messages = sending.messages(0);
                return self.send_pieces(messages, effects);
            }
            Progress::Missing(0) if sending.durable > 0 => return self.fail_sending(from),
            _ => return,
        }
        self.fill_window(from, effects);
    }

    fn fill_window(&mut self, to: NodeId, effects: &Effects) {
        let (now, piece_bytes) = (self.ticks, self.piece_bytes());
        let Some(sending) = self.pieces.sending.get_mut(&to) else { return };
        sending.sent = now;
        let messages = sending.fill_window(piece_bytes);
        self.send_pieces(messages, effects);
    }

    fn send_pieces(&self, messages: Vec<Message>, effects: &Effects) {
        for message in messages {
            effects.send(message.to, Box::new(message));
        }
    }

    /// Runs on every tick. Drops finished transfers, resends a chunk to followers that have been
    /// silent for an election timeout, and fails transfers that have stalled.
    pub(crate) fn keep_sending(&mut self, effects: &Effects) {
        if self.pieces.sending.is_empty() {
            return;
        }
        let (now, timeout) = (self.ticks, u64::from(self.config.election_ticks));
        let patience = timeout * u64::from(self.config.snapshot_patience.max(1));
        let raft = &self.raw.raft;
        let leads = self.leads();
        self.pieces.sending.retain(|to, sending| {
            let progress = raft.prs().get(*to).map(|progress| progress.state);
            leads && progress == Some(ProgressState::Snapshot) && sending.message.term == raft.term
        });
        let (mut silent, mut again) = (Vec::new(), Vec::new());
        for (to, sending) in &mut self.pieces.sending {
            if now >= sending.moved + patience {
                silent.push(*to);
            } else if now >= sending.sent + timeout {
                sending.sent = now;
                again.extend(sending.messages(0).into_iter().next());
            }
        }
        self.send_pieces(again, effects);
        silent.into_iter().for_each(|to| self.fail_sending(to));
    }

    fn fail_sending(&mut self, to: NodeId) {
        let failed = self.pieces.sending.remove(&to);
        assert!(failed.is_some(), "no snapshot was on its way to n{to}");
        self.raw.report_snapshot(to, SnapshotStatus::Failure);
    }

    pub(crate) fn piece_bytes(&self) -> usize {
        usize::try_from(self.config.snapshot_piece_bytes).unwrap_or(usize::MAX)
    }
}
