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

mod receiving;
mod sending;

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use squall_kit::codec::{Reader, put_u64};
use squall_kit::stream::StateWriter;
use squall_system::NodeId;

use crate::store::{Draft, Place};
pub(crate) use receiving::{Arrived, Receiving};
pub(crate) use sending::Sending;

/// The bit that marks the token of a long-running background submission.
///
/// The node doesn't depend on the files of such a submission until it completes, so a host may let
/// later file effects overtake it. Background submissions must still run in order relative to each
/// other.
pub const BACKGROUND: u64 = 1 << 63;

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
