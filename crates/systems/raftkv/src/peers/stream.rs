//! Reads and writes frames on a connection, with timeouts.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};

use super::wire::{FRAME_BYTES_MAX, HEAD_BYTES, checksum};
use crate::metrics::DropReason;

/// The maximum frame size before the handshake has completed.
pub(super) const HANDSHAKE_BYTES_MAX: usize = 4 << 10;
/// A connection that transfers nothing for this long is considered dead. Pings keep an idle
/// connection alive.
pub(super) const SILENCE_TIME: Duration = Duration::from_secs(5);
/// Writes are split into chunks of this size, each with its own timeout.
const WRITE_BYTES: usize = 128 << 10;

/// The reason that a connection ended.
#[derive(Debug)]
pub(super) enum ConnectionError {
    /// The connection was closed, timed out or failed.
    Closed(io::Error),
    /// The peer sent an invalid frame.
    Bad(DropReason),
}

impl std::fmt::Display for ConnectionError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ConnectionError::Closed(error) => write!(f, "{error}"),
            ConnectionError::Bad(why) => write!(f, "bad frame ({})", why.name()),
        }
    }
}

/// Reads frames from a stream. Partial frames stay buffered, so reading is cancellation safe.
pub(super) struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
    frame_bytes_max: usize,
    /// When the peer was last known to be alive.
    last_sign: Instant,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(super) fn new(stream: R) -> Self {
        let (buffer, last_sign) = (BytesMut::new(), Instant::now());
        FrameReader { stream, buffer, frame_bytes_max: HANDSHAKE_BYTES_MAX, last_sign }
    }

    /// Resets the idle timeout.
    pub(super) fn touch(&mut self) {
        self.last_sign = Instant::now();
    }

    /// Raises the frame size limit, once the peer has been authenticated.
    pub(super) fn trust(&mut self) {
        self.frame_bytes_max = FRAME_BYTES_MAX;
    }

    /// Reads the next frame and returns its kind and payload.
    pub(super) async fn next(&mut self) -> Result<(u8, BytesMut), ConnectionError> {
        loop {
            if let Some(frame) = self.take()? {
                return Ok(frame);
            }
            // Grow the buffer as data arrives, instead of trusting the length in the header.
            self.buffer.reserve(16 << 10);
            let deadline = self.last_sign + SILENCE_TIME;
            let read = timeout_at(deadline, self.stream.read_buf(&mut self.buffer)).await;
            let count = read.unwrap_or_else(|_| Err(silent())).map_err(ConnectionError::Closed)?;
            self.last_sign = Instant::now();
            if count == 0 {
                let closed = ErrorKind::UnexpectedEof;
                return Err(ConnectionError::Closed(io::Error::new(closed, "the peer hung up")));
            }
        }
    }

    fn take(&mut self) -> Result<Option<(u8, BytesMut)>, ConnectionError> {
        let Some(head) = self.buffer.first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let word = |at: usize| u32::from_le_bytes(head[at..at + 4].try_into().expect("4 bytes"));
        let (length, crc) = (word(0), word(4));
        let body_bytes = length as usize;
        if body_bytes > self.frame_bytes_max {
            return Err(ConnectionError::Bad(DropReason::Oversized));
        }
        if body_bytes == 0 {
            return Err(ConnectionError::Bad(DropReason::Malformed));
        }
        if self.buffer.len() < HEAD_BYTES + body_bytes {
            return Ok(None);
        }
        self.buffer.advance(HEAD_BYTES);
        let mut body = self.buffer.split_to(body_bytes);
        if checksum(&length.to_le_bytes(), &body) != crc {
            return Err(ConnectionError::Bad(DropReason::Checksum));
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
pub(super) async fn write<W: AsyncWrite + Unpin>(writer: &mut W, out: &[u8]) -> io::Result<()> {
    for part in out.chunks(WRITE_BYTES) {
        timeout(SILENCE_TIME, writer.write_all(part)).await.map_err(|_| silent())??;
    }
    timeout(SILENCE_TIME, writer.flush()).await.map_err(|_| silent())?
}

fn silent() -> io::Error {
    io::Error::new(ErrorKind::TimedOut, "the peer is silent")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::wire::Frame;
    use squall_system::Admin;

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
    fn frames_come_back() {
        let admin = Admin::Transfer { to: 3 };
        let mut bytes = Vec::new();
        assert!(Frame::Admin { id: 7, admin: admin.clone() }.encode(&mut bytes));
        assert!(Frame::Taken { token: 9 }.encode(&mut bytes));
        let mut reader = FrameReader::new(&bytes[..]);
        run(async {
            let (kind, content) = reader.next().await.unwrap();
            let frame = Frame::decode(kind, &content).unwrap();
            assert!(matches!(frame, Frame::Admin { id: 7, admin: read } if read == admin));
            let (kind, content) = reader.next().await.unwrap();
            assert!(matches!(Frame::decode(kind, &content), Some(Frame::Taken { token: 9 })));
            assert!(matches!(reader.next().await, Err(ConnectionError::Closed(_))));
        });
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        let mut bytes = Vec::new();
        Frame::Taken { token: 9 }.encode(&mut bytes);
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(run(read(&damaged)).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn strangers_cannot_make_us_hold_much() {
        let head = u32::try_from(HANDSHAKE_BYTES_MAX + 1).unwrap().to_le_bytes();
        let bytes = [&head[..], &[0; 5]].concat();
        assert!(matches!(run(read(&bytes)), Err(ConnectionError::Bad(DropReason::Oversized))));
    }
}
