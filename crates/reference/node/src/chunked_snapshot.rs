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
use squall_kit::codec::{Reader, put_varint};
use squall_kit::replicated_state::ReplicatedState;
use squall_kit::snapshot_stream::{StateReader, StateWriter};
use squall_system::{FileEffect, NodeId};

use crate::store::{LogPosition, TempSnapshot};

/// The bit that is set in the token of a background submission, which is a long-running batch of
/// asynchronous file effects.
///
/// The node doesn't use the affected files until the submission completes, so the host may execute
/// later file effects first. Background submissions must still run in order relative to each other.
/// When `async-persist` is disabled, every submission is a background submission.
pub const BACKGROUND_TOKEN_BIT: u64 = 1 << 63;

/// The maximum number of unacknowledged chunks.
const WINDOW_CHUNKS: usize = 4;

/// A node's chunked snapshots in progress.
#[derive(Default)]
pub(crate) struct ChunkedSnapshots {
    /// The local snapshot being written.
    pub(crate) writer: Option<SnapshotWriter>,
    /// A copy of the state machine that is ready to be sent in chunks, in case the Raft library
    /// sends a snapshot during the current flush.
    pub(crate) offered: Option<StateWriter>,
    /// Outgoing snapshots, by follower.
    pub(crate) senders: BTreeMap<NodeId, SnapshotSender>,
    /// The incoming snapshot.
    pub(crate) receiver: Option<SnapshotReceiver>,
    /// A fully received snapshot that the library is about to install.
    pub(crate) received: Option<ReceivedSnapshot>,
    /// The index up to which the log is being compacted, when compaction is spread over several
    /// steps.
    pub(crate) compact_to: u64,
    /// The number of background disk submissions so far, used to give each one a unique token.
    pub(crate) last_submission: u64,
}

/// A local snapshot that is being written to disk in chunks.
pub(crate) struct SnapshotWriter {
    pub(crate) file: TempSnapshot,
    pub(crate) state: StateWriter,
    pub(crate) is_sealed: bool,
    /// The digest of the state being written.
    pub(crate) digest: u64,
    /// The token that identifies this snapshot's in-flight disk write.
    pub(crate) token: u64,
}

/// The position of a chunk within a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkHeader {
    /// The byte offset of the chunk.
    pub(crate) offset: u64,
    pub(crate) is_last: bool,
}

/// A recipient's progress report for a chunked snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChunkAck {
    /// The first `n` bytes are durable.
    Durable(u64),
    /// The chunk at this byte offset is missing, although a later chunk has arrived.
    Missing(u64),
}

impl ChunkHeader {
    pub(crate) fn encode(self) -> Bytes {
        let mut out = vec![u8::from(self.is_last)];
        put_varint(&mut out, self.offset);
        out.into()
    }

    pub(crate) fn decode(context: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(context.clone());
        Some(ChunkHeader { is_last: reader.read_u8()? != 0, offset: reader.read_u64()? })
    }
}

impl ChunkAck {
    /// Builds the message that carries this report for the given snapshot.
    pub(crate) fn message(self, position: LogPosition) -> Message {
        let (kind, offset) = match self {
            ChunkAck::Durable(offset) => (0, offset),
            ChunkAck::Missing(offset) => (1, offset),
        };
        let mut context = vec![kind];
        put_varint(&mut context, offset);

        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgSnapStatus);
        message.index = position.index;
        message.log_term = position.term;
        message.context = context.into();
        message
    }

    pub(crate) fn decode(context: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(context.clone());
        let kind = reader.read_u8()?;
        let offset = reader.read_u64()?;
        match kind {
            0 => Some(ChunkAck::Durable(offset)),
            1 => Some(ChunkAck::Missing(offset)),
            _ => None,
        }
    }
}

/// Sends a chunked snapshot to one follower, using a sliding window.
pub(crate) struct SnapshotSender {
    /// The library's snapshot message without data, used as a template for each chunk.
    pub(crate) message: Message,
    /// Serializes the chunks that have not been sent yet.
    writer: StateWriter,
    /// The number of bytes that the follower has acknowledged as durable.
    pub(crate) durable: u64,
    /// The unacknowledged chunks, starting at offset `durable`.
    window: VecDeque<Bytes>,
    /// The tick at which the follower last made progress.
    pub(crate) last_progress_tick: u64,
    /// The tick at which a chunk was last sent.
    pub(crate) last_send_tick: u64,
    /// The tick at which all unacknowledged chunks were last resent.
    pub(crate) last_resend_tick: u64,
}

impl SnapshotSender {
    /// Prepares to send the state produced by `writer`, using the library's `message` as a template.
    pub(crate) fn new(message: Message, writer: StateWriter, now: u64) -> Self {
        assert!(
            message.get_snapshot().data.is_empty(),
            "a chunked snapshot's message must contain only metadata"
        );
        let window = VecDeque::new();
        SnapshotSender {
            message,
            writer,
            durable: 0,
            window,
            last_progress_tick: now,
            last_send_tick: now,
            last_resend_tick: 0,
        }
    }

    pub(crate) fn position(&self) -> LogPosition {
        let metadata = self.message.get_snapshot().get_metadata();
        LogPosition { index: metadata.index, term: metadata.term }
    }

    /// Drops the chunks before byte offset `durable`, which the follower has acknowledged.
    ///
    /// The offset can exceed the number of bytes sent so far, because an earlier leader may have
    /// sent part of the same snapshot.
    pub(crate) fn advance(&mut self, durable: u64, chunk_bytes: usize) {
        assert!(
            durable > self.durable,
            "acknowledged offset went from {} to {durable}",
            self.durable
        );

        while self.durable < durable {
            if self.window.is_empty() && !self.push_chunk(chunk_bytes) {
                return;
            }
            let chunk = self.window.pop_front().expect("the window is not empty");
            self.durable += chunk.len() as u64;
        }
    }

    /// Serializes the next chunk into the window. Returns false if there is none left.
    fn push_chunk(&mut self, chunk_bytes: usize) -> bool {
        assert!(self.window.len() < WINDOW_CHUNKS, "the window is already full");
        if self.writer.is_finished() {
            return false;
        }

        self.window.push_back(self.writer.next_chunk(chunk_bytes).into());
        true
    }

    /// Serializes new chunks until the limit on unacknowledged chunks is reached, and returns their
    /// messages.
    pub(crate) fn fill_window(&mut self, chunk_bytes: usize) -> Vec<Message> {
        let old = self.window.len();
        while self.window.len() < WINDOW_CHUNKS && self.push_chunk(chunk_bytes) {}
        self.messages(old)
    }

    /// Returns the messages for the unacknowledged chunks, skipping the first `from` of them.
    pub(crate) fn messages(&self, from: usize) -> Vec<Message> {
        let mut offset = self.durable;
        let mut messages = Vec::new();
        for (position, chunk) in self.window.iter().enumerate() {
            let is_last = position + 1 == self.window.len() && self.writer.is_finished();
            if position >= from {
                let mut message = self.message.clone();
                message.mut_snapshot().data = chunk.clone();
                message.context = ChunkHeader { offset, is_last }.encode();
                messages.push(message);
            }
            offset += chunk.len() as u64;
        }
        messages
    }
}

/// Receives a chunked snapshot, streaming each chunk into both a temporary file and a new state
/// machine.
pub(crate) struct SnapshotReceiver {
    /// The snapshot's metadata, with no data.
    snapshot: Snapshot,
    file: TempSnapshot,
    state: StateReader,
    /// The number of bytes received.
    received: u64,
    /// Whether the last chunk has been received.
    has_last_chunk: bool,
    /// The writes in flight, each as its submission token and end offset.
    pending_writes: VecDeque<(u64, u64)>,
    /// The number of bytes that are durable.
    durable: u64,
}

/// A fully received snapshot, waiting for the library to install it.
pub(crate) struct ReceivedSnapshot {
    pub(crate) file: TempSnapshot,
    pub(crate) conf_index: u64,
    pub(crate) machine: ReplicatedState,
}

impl SnapshotReceiver {
    /// Starts receiving the snapshot described by `snapshot`, whose data must be empty.
    pub(crate) fn new(snapshot: Snapshot, state: StateReader) -> Self {
        assert!(snapshot.data.is_empty(), "the snapshot must contain only metadata");
        let metadata = snapshot.get_metadata();
        let position = LogPosition { index: metadata.index, term: metadata.term };
        SnapshotReceiver {
            file: TempSnapshot::new(position, metadata.get_conf_state(), "part"),
            state,
            snapshot,
            received: 0,
            has_last_chunk: false,
            pending_writes: VecDeque::new(),
            durable: 0,
        }
    }

    pub(crate) fn position(&self) -> LogPosition {
        self.file.position()
    }

    /// Accepts the next chunk, and returns the file effects that write it to disk. The caller must
    /// submit them with `token`.
    ///
    /// # Errors
    ///
    /// If the chunk is a duplicate or out of order, returns the progress report to send to the
    /// leader.
    pub(crate) fn accept(
        &mut self,
        header: ChunkHeader,
        data: Vec<u8>,
        token: u64,
    ) -> Result<Vec<FileEffect>, ChunkAck> {
        if header.offset > self.received {
            return Err(ChunkAck::Missing(self.received));
        }
        if header.offset < self.received || self.has_last_chunk {
            return Err(ChunkAck::Durable(self.durable));
        }

        self.received += data.len() as u64;
        self.has_last_chunk = header.is_last;
        self.state.push(&data);

        let mut files = self.file.append(data);
        if header.is_last {
            files.extend(self.file.seal());
        }

        let last = self.pending_writes.back().map(|(last, _)| *last);
        assert!(last < Some(token), "submission token {token} is not greater than {last:?}");
        self.pending_writes.push_back((token, self.received));
        Ok(files)
    }

    /// Handles the completion of the disk write identified by `token`, and returns the number of
    /// durable bytes.
    ///
    /// Returns `None` if `token` doesn't belong to this snapshot's oldest pending write.
    pub(crate) fn on_write_completed(&mut self, token: u64) -> Option<u64> {
        let (_, durable) = self.pending_writes.pop_front_if(|(first, _)| *first == token)?;
        let expected = self.durable..=self.received;
        assert!(expected.contains(&durable), "durable offset {durable} is outside {expected:?}");
        self.durable = durable;
        Some(durable)
    }

    /// Returns whether every chunk has been received and is durable.
    pub(crate) fn is_complete(&self) -> bool {
        self.has_last_chunk && self.pending_writes.is_empty()
    }

    /// Finishes receiving, and returns the snapshot's metadata together with the restored state.
    /// The state is `None` if the data could not be decoded.
    pub(crate) fn finish(self) -> (Snapshot, Option<ReceivedSnapshot>) {
        assert!(self.has_last_chunk, "installing a snapshot before its last chunk arrived");
        assert_eq!(self.durable, self.received, "installing a snapshot before it is durable");
        let SnapshotReceiver { snapshot, file, state, .. } = self;

        let received = ReplicatedState::from_reader(state);
        let received =
            received.map(|(conf_index, machine)| ReceivedSnapshot { file, conf_index, machine });
        (snapshot, received)
    }

    /// Returns the effects that remove the temporary file.
    pub(crate) fn discard(self) -> Vec<FileEffect> {
        self.file.discard()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_header_and_ack_round_trip() {
        let header = ChunkHeader { offset: 1 << 40, is_last: true };
        assert_eq!(ChunkHeader::decode(&header.encode()), Some(header));
        for progress in [ChunkAck::Durable(300), ChunkAck::Missing(0)] {
            let message = progress.message(LogPosition { index: 7, term: 2 });
            assert_eq!(ChunkAck::decode(&message.context), Some(progress));
            assert_eq!((message.index, message.log_term), (7, 2));
        }
    }
}
