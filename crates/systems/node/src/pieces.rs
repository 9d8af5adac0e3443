//! Snapshots of large states are written and travel in pieces.
//!
//! The library sends a snapshot as one message. A state above `snapshot-piece-bytes` would hold up all
//! others, or be too long for a frame. Its pieces are messages of the same kind with a context, which the
//! library never sees; the receiver answers how far it has come.
//!
//! Here is what is known of such snapshots, without the node; [`sending`] and [`receiving`] are the
//! two ends of the way. The node's part is in the files `taking`, `sending` and `receiving` beside this one.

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

/// Submissions whose names have this bit take long, and are about files that the node relies on only when it
/// has heard of their end, or no more: a host may let later file effects begin before they have ended. They
/// are performed in their order.
pub const BACKGROUND: u64 = 1 << 63;

/// Snapshots that are written, sent or received piece by piece.
#[derive(Default)]
pub(crate) struct InPieces {
    /// The node's own one.
    pub(crate) taking: Option<Taking>,
    /// The state that goes to those whom the library sends a snapshot now.
    pub(crate) offered: Option<StateWriter>,
    /// Those on their way, by follower.
    pub(crate) sending: BTreeMap<NodeId, Sending>,
    /// The one that arrives.
    pub(crate) receiving: Option<Receiving>,
    /// The one that the library is about to take.
    pub(crate) arrived: Option<Arrived>,
    /// The log is about to begin here: what is before it is dropped little by little.
    pub(crate) first_kept: u64,
    /// Counts the submissions about all of these.
    pub(crate) last_submission: u64,
}

/// A snapshot of the own state that is being written.
pub(crate) struct Taking {
    pub(crate) draft: Draft,
    pub(crate) state: StateWriter,
    pub(crate) is_sealed: bool,
    /// The digest of the state that is written.
    pub(crate) digest: u64,
    /// The name of the submission that is under way.
    pub(crate) token: u64,
}

/// Where a piece belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PiecePlace {
    /// Bytes of the state before it.
    pub(crate) offset: u64,
    /// Whether the state ends with it.
    pub(crate) is_last: bool,
}

/// How far a receiver has come with a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// So many bytes are durable.
    Durable(u64),
    /// The piece at this offset is missing, and a later one has come.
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
    /// The message that says so about the snapshot at `about`.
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
