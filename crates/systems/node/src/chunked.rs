//! The state machines for writing, sending and receiving large snapshots in chunks.
//!
//! The library sends a snapshot as a single message. A large one would block other traffic or
//! exceed the transport's size limit, so a state larger than `snapshot-chunk-bytes` is split up.
//! Each chunk is a `MsgSnapshot` with a [`ChunkHeader`] in its context, and is acknowledged by a
//! `MsgSnapStatus` with a [`ChunkAck`]. The library never sees these messages.
//!
//! The sender keeps a small window of chunks in flight, and resends the whole window if the
//! recipient reports a gap (go-back-N). The recipient acknowledges a chunk only when it is durable,
//! which limits the sender to the speed of the recipient's disk.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType, Snapshot};
use squall_kit::codec::{Reader, put_u64};
use squall_kit::machine::Machine;
use squall_kit::stream::{StateReader, StateWriter};
use squall_system::{FileEffect, NodeId};

use crate::store::{Draft, Place};

/// The bit that marks the token of a long-running background submission.
///
/// The node doesn't depend on the files of such a submission until it completes, so a host may let
/// later file effects overtake it. Background submissions must still run in order relative to each
/// other.
pub const BACKGROUND: u64 = 1 << 63;

/// The maximum number of unacknowledged chunks.
const WINDOW_PIECES: usize = 4;

/// A node's chunked snapshots in progress.
#[derive(Default)]
pub(crate) struct InPieces {
    /// The local snapshot being written.
    pub(crate) taking: Option<Taking>,
    /// The state to send if the library emits a snapshot message in this turn.
    pub(crate) offered: Option<StateWriter>,
    /// Outgoing snapshots, by follower.
    pub(crate) sending: BTreeMap<NodeId, Sending>,
    /// The incoming snapshot.
    pub(crate) receiving: Option<Receiving>,
    /// A fully received snapshot that the library is about to install.
    pub(crate) arrived: Option<Arrived>,
    /// The index up to which the log is being compacted incrementally.
    pub(crate) first_kept: u64,
    /// The counter for background submission tokens.
    pub(crate) last_submission: u64,
}

/// A local snapshot that is being written to disk in chunks.
pub(crate) struct Taking {
    pub(crate) draft: Draft,
    pub(crate) state: StateWriter,
    pub(crate) is_sealed: bool,
    /// The digest of the state being written.
    pub(crate) digest: u64,
    /// The token of the submission in flight.
    pub(crate) token: u64,
}

/// The position of a chunk within a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PiecePlace {
    /// The byte offset of the chunk.
    pub(crate) offset: u64,
    pub(crate) is_last: bool,
}

/// A recipient's progress report for a chunked snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The first `n` bytes are durable.
    Durable(u64),
    /// A later chunk arrived while the one at this offset is missing.
    Missing(u64),
}

impl PiecePlace {
    pub(crate) fn encode(self) -> Bytes {
        let mut out = vec![u8::from(self.is_last)];
        put_u64(&mut out, self.offset);
        out.into()
    }

    pub(crate) fn decode(context: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(context.clone());
        Some(PiecePlace { is_last: reader.u8()? != 0, offset: reader.u64()? })
    }
}

impl Progress {
    /// Builds the message that carries this report for the given snapshot.
    pub(crate) fn message(self, about: Place) -> Message {
        let (kind, offset) = match self {
            Progress::Durable(offset) => (0, offset),
            Progress::Missing(offset) => (1, offset),
        };
        let mut context = vec![kind];
        put_u64(&mut context, offset);
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgSnapStatus);
        (message.index, message.log_term, message.context) =
            (about.index, about.term, context.into());
        message
    }

    pub(crate) fn decode(context: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(context.clone());
        let (kind, offset) = (reader.u8()?, reader.u64()?);
        match kind {
            0 => Some(Progress::Durable(offset)),
            1 => Some(Progress::Missing(offset)),
            _ => None,
        }
    }
}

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
        assert!(
            message.get_snapshot().data.is_empty(),
            "a chunked snapshot's message must contain only metadata"
        );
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
        assert!(
            durable > self.durable,
            "acknowledged offset went from {} to {durable}",
            self.durable
        );
        while self.durable < durable {
            if self.window.is_empty() && !self.write_piece(piece_bytes) {
                return;
            }
            let piece = self.window.pop_front().expect("the window is not empty");
            self.durable += piece.len() as u64;
        }
    }

    fn write_piece(&mut self, piece_bytes: usize) -> bool {
        assert!(self.window.len() < WINDOW_PIECES, "the window is already full");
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

/// Receives a chunked snapshot, streaming each chunk into both a temporary file and a new state
/// machine.
pub(crate) struct Receiving {
    /// The snapshot's metadata, with no data.
    snapshot: Snapshot,
    draft: Draft,
    state: StateReader,
    /// The number of bytes received.
    arrived: u64,
    /// Whether the last chunk has been received.
    has_ended: bool,
    /// The writes in flight, each as its submission token and end offset.
    unsaved: VecDeque<(u64, u64)>,
    /// The number of bytes that are durable.
    durable: u64,
}

/// A fully received snapshot, waiting for the library to install it.
pub(crate) struct Arrived {
    pub(crate) draft: Draft,
    pub(crate) conf_index: u64,
    pub(crate) machine: Machine,
}

impl Receiving {
    /// Starts receiving the snapshot described by `snapshot`, whose data must be empty.
    pub(crate) fn new(snapshot: Snapshot, state: StateReader) -> Self {
        assert!(snapshot.data.is_empty(), "the snapshot must contain only metadata");
        let metadata = snapshot.get_metadata();
        let place = Place { index: metadata.index, term: metadata.term };
        Receiving {
            draft: Draft::new(place, metadata.get_conf_state(), "part"),
            state,
            snapshot,
            arrived: 0,
            has_ended: false,
            unsaved: VecDeque::new(),
            durable: 0,
        }
    }

    pub(crate) fn about(&self) -> Place {
        self.draft.place()
    }

    /// Accepts the next chunk and returns the effects that write it, to be submitted with `token`.
    ///
    /// # Errors
    ///
    /// If the chunk is a duplicate or out of order, returns the report to send to the leader.
    pub(crate) fn take(
        &mut self,
        place: PiecePlace,
        data: Vec<u8>,
        token: u64,
    ) -> Result<Vec<FileEffect>, Progress> {
        if place.offset > self.arrived {
            return Err(Progress::Missing(self.arrived));
        }
        if place.offset < self.arrived || self.has_ended {
            return Err(Progress::Durable(self.durable));
        }
        self.arrived += data.len() as u64;
        self.has_ended = place.is_last;
        self.state.push(&data);
        let mut files = self.draft.append(data);
        if place.is_last {
            files.extend(self.draft.seal());
        }
        let last = self.unsaved.back().map(|(last, _)| *last);
        assert!(last < Some(token), "submission token {token} is not greater than {last:?}");
        self.unsaved.push_back((token, self.arrived));
        Ok(files)
    }

    /// Handles a completed submission. Returns the number of durable bytes, or `None` if the token
    /// belongs to something else.
    pub(crate) fn saved(&mut self, token: u64) -> Option<u64> {
        let (first, durable) = *self.unsaved.front()?;
        if first != token {
            return None;
        }
        self.unsaved.pop_front();
        let open = self.durable..=self.arrived;
        assert!(open.contains(&durable), "durable offset {durable} is outside {open:?}");
        self.durable = durable;
        Some(durable)
    }

    /// Returns whether every chunk has been received and is durable.
    pub(crate) fn is_complete(&self) -> bool {
        self.has_ended && self.unsaved.is_empty()
    }

    /// Returns the metadata for the library and the restored state, which is `None` if the data was
    /// invalid.
    pub(crate) fn finish(self) -> (Snapshot, Option<Arrived>) {
        assert!(self.has_ended, "installing a snapshot before its last chunk arrived");
        assert_eq!(self.durable, self.arrived, "installing a snapshot before it is durable");
        let Receiving { snapshot, draft, state, .. } = self;
        let arrived = state.finish();
        let arrived = arrived.map(|(conf_index, machine)| Arrived { draft, conf_index, machine });
        (snapshot, arrived)
    }

    /// Returns the effects that remove the temporary file.
    pub(crate) fn discard(self) -> Vec<FileEffect> {
        self.draft.discard()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_about_pieces_comes_back() {
        let place = PiecePlace { offset: 1 << 40, is_last: true };
        assert_eq!(PiecePlace::decode(&place.encode()), Some(place));
        for progress in [Progress::Durable(300), Progress::Missing(0)] {
            let message = progress.message(Place { index: 7, term: 2 });
            assert_eq!(Progress::decode(&message.context), Some(progress));
            assert_eq!((message.index, message.log_term), (7, 2));
        }
    }
}
