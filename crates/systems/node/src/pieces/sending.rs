//! The sending side of a chunked snapshot.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::Message;
use squall_kit::stream::StateWriter;

use super::PiecePlace;
use crate::store::Place;

/// The maximum number of unacknowledged chunks.
const WINDOW_PIECES: usize = 4;

/// Sends a chunked snapshot to one follower, using a sliding window.
pub(crate) struct Sending {
    /// The library's snapshot message without data, used as a template for each chunk.
    pub(crate) message: Message,
    /// Produces the chunks that follow the window.
    rest: StateWriter,
    /// The number of bytes that the follower has acknowledged as durable.
    pub(crate) durable: u64,
    /// The unacknowledged chunks, starting at offset `durable`.
    window: VecDeque<Bytes>,
    /// The tick at which the follower last made progress.
    pub(crate) moved: u64,
    /// The tick at which a chunk was last sent.
    pub(crate) sent: u64,
    /// The tick at which the whole window was last resent.
    pub(crate) repeated: u64,
}

impl Sending {
    /// Prepares to send the state produced by `rest`, using the library's `message` as a template.
    pub(crate) fn new(message: Message, rest: StateWriter, now: u64) -> Self {
        assert!(message.get_snapshot().data.is_empty(), "a state is sent whole and in pieces");
        let window = VecDeque::new();
        Sending { message, rest, durable: 0, window, moved: now, sent: now, repeated: 0 }
    }

    pub(crate) fn about(&self) -> Place {
        let metadata = self.message.get_snapshot().get_metadata();
        Place { index: metadata.index, term: metadata.term }
    }

    /// Slides the window to offset `durable`. This can be past what we have sent, if an earlier
    /// leader sent part of the same snapshot.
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

    /// Fills the window and returns the messages for the new chunks.
    pub(crate) fn fill_window(&mut self, piece_bytes: usize) -> Vec<Message> {
        let old = self.window.len();
        while self.window.len() < WINDOW_PIECES && self.write_piece(piece_bytes) {}
        self.messages(old)
    }

    /// Returns the messages for the chunks in the window, skipping the first `from`.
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
