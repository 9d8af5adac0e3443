//! A snapshot on its way to one follower: which pieces it has, and which are under way.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::Message;
use squall_kit::stream::StateWriter;

use super::PiecePlace;
use crate::store::Place;

/// Pieces under way at the same time.
const WINDOW_PIECES: usize = 4;

/// A snapshot on its way to one follower.
pub(crate) struct Sending {
    /// The library's message, without the state.
    pub(crate) message: Message,
    /// The state after the pieces in the window.
    rest: StateWriter,
    /// Bytes that the follower has made durable.
    pub(crate) durable: u64,
    /// The pieces after these.
    window: VecDeque<Bytes>,
    /// The tick at which the follower last came forward.
    pub(crate) moved: u64,
    /// The tick at which something was last sent.
    pub(crate) sent: u64,
    /// The tick at which the whole window was last sent again.
    pub(crate) repeated: u64,
}

impl Sending {
    /// A snapshot of the state in `rest`, of which nothing is sent. `message` is the library's.
    pub(crate) fn new(message: Message, rest: StateWriter, now: u64) -> Self {
        assert!(message.get_snapshot().data.is_empty(), "a state is sent whole and in pieces");
        let window = VecDeque::new();
        Sending { message, rest, durable: 0, window, moved: now, sent: now, repeated: 0 }
    }

    /// Which snapshot it is.
    pub(crate) fn about(&self) -> Place {
        let metadata = self.message.get_snapshot().get_metadata();
        Place { index: metadata.index, term: metadata.term }
    }

    /// The follower has so many bytes. They may be more than it was sent: another leader sent them.
    pub(crate) fn advance(&mut self, durable: u64, piece_bytes: usize) {
        assert!(durable > self.durable, "a follower goes from {} to {durable}", self.durable);
        while self.durable < durable {
            if self.window.is_empty() && !self.write_piece(piece_bytes) {
                return;
            }
            let piece = self.window.pop_front().expect("a piece was just written");
            self.durable += piece.len() as u64;
        }
    }

    fn write_piece(&mut self, piece_bytes: usize) -> bool {
        assert!(self.window.len() < WINDOW_PIECES, "a piece is written into a full window");
        let is_written = !self.rest.has_ended();
        if is_written {
            self.window.push_back(self.rest.next(piece_bytes).into());
        }
        is_written
    }

    /// Writes as many pieces as may be under way, and returns the new ones as messages.
    pub(crate) fn fill_window(&mut self, piece_bytes: usize) -> Vec<Message> {
        let old = self.window.len();
        while self.window.len() < WINDOW_PIECES && self.write_piece(piece_bytes) {}
        self.messages(old)
    }

    /// The pieces of the window from position `from` on, as messages.
    pub(crate) fn messages(&self, from: usize) -> Vec<Message> {
        let mut offset = self.durable;
        let mut messages = Vec::new();
        for (position, piece) in self.window.iter().enumerate() {
            let is_last = position + 1 == self.window.len() && self.rest.has_ended();
            if position >= from {
                let mut message = self.message.clone();
                message.mut_snapshot().data = piece.clone();
                message.context = PiecePlace { offset, is_last }.encode();
                messages.push(message);
            }
            offset += piece.len() as u64;
        }
        messages
    }
}
