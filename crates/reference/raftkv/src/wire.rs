//! The frame format of the peer protocol, and the reading and writing of frames.
//!
//! ```text
//! offset  size  field
//! 0       4     length of the kind and payload, in bytes
//! 4       4     CRC-32 of the length, kind and payload
//! 8       1     kind
//! 9             payload
//! ```
//!
//! Integers are little-endian. An invalid frame closes the connection, because there is no way to
//! resynchronize after a corrupt length.

use std::io;
use std::io::ErrorKind;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use serde::{Deserialize, Serialize};
use squall_kit::codec::encode_into;
use squall_node::RaftNode;
use squall_system::{AdminRequest, NodeSet, ReadPath, Refusal, Reply, Response, System};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};

/// A Raft message.
pub(crate) type RaftMessage = <RaftNode as System>::Message;

/// The maximum frame size after the handshake. This exceeds the largest snapshot chunk and the
/// largest log entry.
pub(crate) const MAX_FRAME_BYTES: usize = 8 << 20;

pub(crate) const HEAD_BYTES: usize = 8;

/// A Raft message, preceded by its optional delivery token.
const MESSAGE: u8 = 1;
/// Any other [`PeerFrame`], encoded with postcard.
const CONTROL: u8 = 2;

/// The frame kind of the challenge that opens a handshake. This kind and all higher ones are only
/// used during the handshake.
pub(crate) const CHALLENGE: u8 = 16;

pub(crate) const HELLO: u8 = 17;

pub(crate) const RESPONSE: u8 = 18;

pub(crate) const REFUSAL: u8 = 19;

/// The maximum frame size before the handshake has completed.
pub(crate) const MAX_HANDSHAKE_BYTES: usize = 4 << 10;

/// A connection that transfers nothing for this long is considered dead. Pings keep an idle
/// connection alive.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Writes are split into chunks of this size, each with its own timeout.
const WRITE_BYTES: usize = 128 << 10;

/// A frame exchanged after the handshake.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum PeerFrame {
    /// An administrative request, forwarded to the leader.
    Admin { id: u64, admin: AdminRequest },
    /// The reply to a forwarded request.
    AdminReply { id: u64, outcome: AdminOutcome },
    /// A check that the peer is still there.
    Ping,
    /// The response to [`PeerFrame::Ping`], sent back on the same connection.
    Pong,
    /// Confirms, on the same connection, that a message reached the receiver's mailbox.
    Ack { token: u64 },
    /// A Raft message. If `report` holds a token, the receiver responds with [`PeerFrame::Ack`].
    // Skipping a variant changes the numbers of the later ones, so this one must be last.
    #[serde(skip)]
    Message { message: RaftMessage, report: Option<u64> },
}

/// The leader's reply to a forwarded admin request: the log index of the change, or the reason for
/// refusing it. `None` means that the outcome is unknown.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AdminOutcome(Option<Result<u64, Refusal>>);

impl From<Reply> for AdminOutcome {
    fn from(reply: Reply) -> Self {
        AdminOutcome(match reply {
            Reply::Ok { index, .. } => Some(Ok(index)),
            Reply::Failed(refusal) => Some(Err(refusal)),
            Reply::Unknown(_) => None,
        })
    }
}

impl From<AdminOutcome> for Reply {
    fn from(outcome: AdminOutcome) -> Self {
        match outcome.0 {
            Some(Ok(index)) => {
                Reply::Ok { response: Response::Changed, index, path: ReadPath::Log }
            }
            Some(Err(refusal)) => Reply::Failed(refusal),
            None => Reply::Unknown("the leader does not know whether the request took effect"),
        }
    }
}

impl PeerFrame {
    /// Appends the encoded frame to `out`. Returns false, leaving `out` unchanged, if the frame is
    /// too large.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) -> bool {
        let start = out.len();
        if let PeerFrame::Message { message, report } = self {
            begin_frame(out, MESSAGE);
            encode_into(out, report);
            RaftNode::encode(message, out);
        } else {
            begin_frame(out, CONTROL);
            encode_into(out, self);
        }

        if out.len() - start - HEAD_BYTES > MAX_FRAME_BYTES {
            out.truncate(start);
            return false;
        }
        finish_frame(out, start);
        true
    }

    /// Decodes a frame from its kind and payload, or returns `None` if it is malformed.
    pub(crate) fn decode(kind: u8, content: &[u8]) -> Option<PeerFrame> {
        match kind {
            MESSAGE => {
                let (report, message) = postcard::take_from_bytes(content).ok()?;
                Some(PeerFrame::Message { message: RaftNode::decode(message).ok()?, report })
            }
            CONTROL => postcard::from_bytes(content).ok().filter(PeerFrame::has_valid_node_ids),
            _ => None,
        }
    }

    fn has_valid_node_ids(&self) -> bool {
        let is_valid = |id| (1..=NodeSet::MAX).contains(&id);
        match self {
            PeerFrame::Admin { admin: AdminRequest::Transfer { to }, .. } => is_valid(*to),
            PeerFrame::Admin { admin: AdminRequest::Reconfigure { changes, .. }, .. } => {
                changes.iter().all(|change| is_valid(change.node()))
            }
            _ => true,
        }
    }
}

/// Appends a placeholder header to `out`. The caller appends the payload and then calls [`finish_frame`].
pub(crate) fn begin_frame(out: &mut Vec<u8>, kind: u8) {
    out.extend_from_slice(&[0; HEAD_BYTES]);
    out.push(kind);
}

/// Fills in the length and checksum of the frame that extends from `start` to the end of `out`.
pub(crate) fn finish_frame(out: &mut [u8], start: usize) {
    let length =
        u32::try_from(out.len() - start - HEAD_BYTES).expect("frames are smaller than 4 GiB");
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
    let crc = checksum(&length.to_le_bytes(), &out[start + HEAD_BYTES..]);
    out[start + 4..start + HEAD_BYTES].copy_from_slice(&crc.to_le_bytes());
}

pub(crate) fn checksum(length: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(length);
    hasher.update(body);
    hasher.finalize()
}

/// The reason a peer connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    /// The connection was closed, timed out or failed.
    #[error(transparent)]
    Closed(#[from] io::Error),
    /// The peer sent an invalid frame.
    #[error("invalid frame ({0})")]
    Bad(FrameError),
}

/// The reason why a peer's frame is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    /// The checksum does not match.
    #[error("checksum")]
    Checksum,
    /// The frame exceeds the size limit.
    #[error("oversized")]
    Oversized,
    /// The frame cannot be decoded, or is not valid in this direction.
    #[error("malformed")]
    Malformed,
    /// The message's sender or recipient does not match the connection.
    #[error("forged")]
    Forged,
}

/// Reads frames from a stream. Partial frames stay buffered, so reading is cancellation safe.
pub(crate) struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
    frame_bytes_max: usize,
    /// When the peer was last known to be alive.
    last_seen: Instant,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(stream: R) -> Self {
        let buffer = BytesMut::new();
        let last_seen = Instant::now();
        FrameReader { stream, buffer, frame_bytes_max: MAX_HANDSHAKE_BYTES, last_seen }
    }

    /// Resets the idle timeout.
    pub(crate) fn reset_idle_timeout(&mut self) {
        self.last_seen = Instant::now();
    }

    /// Raises the frame size limit, once the peer has been authenticated.
    pub(crate) fn mark_authenticated(&mut self) {
        self.frame_bytes_max = MAX_FRAME_BYTES;
    }

    /// Reads the next frame and returns its kind and payload.
    pub(crate) async fn next(&mut self) -> Result<(u8, BytesMut), ConnectionError> {
        loop {
            if let Some(frame) = self.take()? {
                return Ok(frame);
            }

            // Grow the buffer as data arrives, instead of trusting the length in the header.
            self.buffer.reserve(16 << 10);
            let deadline = self.last_seen + IDLE_TIMEOUT;
            let read = timeout_at(deadline, self.stream.read_buf(&mut self.buffer)).await;
            let count = read.unwrap_or_else(|_| Err(timed_out()))?;
            self.last_seen = Instant::now();
            if count == 0 {
                let closed =
                    io::Error::new(ErrorKind::UnexpectedEof, "the peer closed the connection");
                return Err(closed.into());
            }
        }
    }

    fn take(&mut self) -> Result<Option<(u8, BytesMut)>, ConnectionError> {
        let Some(mut head) = self.buffer.get(..HEAD_BYTES) else { return Ok(None) };
        let length = head.get_u32_le();
        let crc = head.get_u32_le();

        let body_bytes = length as usize;
        if body_bytes > self.frame_bytes_max {
            return Err(ConnectionError::Bad(FrameError::Oversized));
        }
        // Every frame has at least a kind.
        if body_bytes == 0 {
            return Err(ConnectionError::Bad(FrameError::Malformed));
        }
        if self.buffer.len() < HEAD_BYTES + body_bytes {
            return Ok(None);
        }

        self.buffer.advance(HEAD_BYTES);
        let mut body = self.buffer.split_to(body_bytes);
        if checksum(&length.to_le_bytes(), &body) != crc {
            return Err(ConnectionError::Bad(FrameError::Checksum));
        }
        let kind = body.get_u8();
        Ok(Some((kind, body)))
    }
}

/// Writes and flushes encoded frames.
///
/// # Errors
///
/// Fails if the connection breaks, or a write stalls for [`IDLE_TIMEOUT`].
pub(crate) async fn write<W: AsyncWrite + Unpin>(writer: &mut W, out: &[u8]) -> io::Result<()> {
    for part in out.chunks(WRITE_BYTES) {
        timeout(IDLE_TIMEOUT, writer.write_all(part)).await.map_err(|_| timed_out())??;
    }
    timeout(IDLE_TIMEOUT, writer.flush()).await.map_err(|_| timed_out())?
}

fn timed_out() -> io::Error {
    io::Error::new(ErrorKind::TimedOut, "the peer is not responding")
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_system::{ConfChange, ConfTransition};

    #[test]
    fn decoding_garbage_does_not_panic() {
        for kind in 0..=255 {
            for len in 0..40 {
                let _ = PeerFrame::decode(kind, &vec![0xff; len]);
                let _ = PeerFrame::decode(kind, &vec![0x08; len]);
            }
        }
    }

    async fn read(bytes: &[u8]) -> Result<(u8, BytesMut), ConnectionError> {
        FrameReader::new(bytes).next().await
    }

    fn run<F: Future>(future: F) -> F::Output {
        tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap()
            .block_on(future)
    }

    #[test]
    fn frames_round_trip() {
        let admin = AdminRequest::Transfer { to: 3 };
        let mut bytes = Vec::new();
        assert!(PeerFrame::Admin { id: 7, admin: admin.clone() }.encode(&mut bytes));
        assert!(PeerFrame::Ack { token: 9 }.encode(&mut bytes));
        let mut reader = FrameReader::new(&bytes[..]);
        run(async {
            let (kind, content) = reader.next().await.unwrap();
            let frame = PeerFrame::decode(kind, &content).unwrap();
            assert!(matches!(frame, PeerFrame::Admin { id: 7, admin: read } if read == admin));
            let (kind, content) = reader.next().await.unwrap();
            assert!(matches!(PeerFrame::decode(kind, &content), Some(PeerFrame::Ack { token: 9 })));
            assert!(matches!(reader.next().await, Err(ConnectionError::Closed(_))));
        });
    }

    fn round_trip(frame: &PeerFrame) -> Option<PeerFrame> {
        let mut bytes = Vec::new();
        assert!(frame.encode(&mut bytes));
        let (kind, content) = run(read(&bytes)).unwrap();
        assert!(PeerFrame::decode(kind, &content[..content.len() - 1]).is_none());
        PeerFrame::decode(kind, &content)
    }

    #[test]
    fn admin_requests_round_trip_unless_a_node_id_is_invalid() {
        for (id, is_valid) in [(0, false), (1, true), (63, true), (64, false)] {
            let changes =
                vec![ConfChange::AddVoter(4), ConfChange::AddLearner(id), ConfChange::Remove(1)];
            let transition = ConfTransition::Joint;
            for sent in [
                AdminRequest::Transfer { to: id },
                AdminRequest::Reconfigure { changes, transition },
            ] {
                match round_trip(&PeerFrame::Admin { id: 7, admin: sent.clone() }) {
                    Some(PeerFrame::Admin { admin, .. }) => assert!(is_valid && admin == sent),
                    other => assert!(!is_valid && other.is_none()),
                }
            }
        }
    }

    #[test]
    fn admin_replies_round_trip() {
        for reply in [
            Reply::Ok { response: Response::Changed, index: 9, path: ReadPath::Log },
            Reply::Failed(Refusal::NotLeader { hint: 2 }),
            Reply::Failed(Refusal::ChangePending),
            Reply::Unknown("the leader does not know whether the request took effect"),
        ] {
            let frame = round_trip(&PeerFrame::AdminReply { id: 7, outcome: reply.clone().into() });
            let Some(PeerFrame::AdminReply { outcome, .. }) = frame else { panic!("{frame:?}") };
            assert_eq!(Reply::from(outcome), reply);
        }
    }

    #[test]
    fn every_bit_flip_is_detected() {
        let mut bytes = Vec::new();
        PeerFrame::Ack { token: 9 }.encode(&mut bytes);
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(run(read(&damaged)).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn large_frame_is_rejected_before_handshake() {
        let head = u32::try_from(MAX_HANDSHAKE_BYTES + 1).unwrap().to_le_bytes();
        let bytes = [&head[..], &[0; 5]].concat();
        assert!(matches!(run(read(&bytes)), Err(ConnectionError::Bad(FrameError::Oversized))));
    }
}
