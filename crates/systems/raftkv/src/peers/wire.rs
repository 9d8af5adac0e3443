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

use bytes::Buf;
use squall_node::RaftNode;
use squall_system::{Admin, Reply, System};

use super::admin;
use crate::shared::Message;

/// The maximum frame size after the handshake. This exceeds the largest snapshot chunk and the
/// largest log entry.
pub(crate) const FRAME_BYTES_MAX: usize = 8 << 20;

pub(super) const HEAD_BYTES: usize = 8;

const MESSAGE: u8 = 1;
const REPORTED: u8 = 2;
const ADMIN: u8 = 3;
const ADMIN_ANSWER: u8 = 4;
const PING: u8 = 5;
const PONG: u8 = 6;
const TAKEN: u8 = 7;
const DIGEST: u8 = 8;
/// The first of the frame kinds that are used only during the handshake.
pub(super) const CHALLENGE: u8 = 16;
pub(super) const HELLO: u8 = 17;
pub(super) const WELCOME: u8 = 18;
pub(super) const REFUSAL: u8 = 19;

/// A frame exchanged after the handshake.
#[derive(Debug)]
pub(crate) enum Frame {
    /// A Raft message. If `report` holds a token, the receiver responds with [`Frame::Ack`].
    Message { message: Message, report: Option<u64> },
    /// An administrative request, forwarded to the leader.
    Admin { id: u64, admin: Admin },
    /// The reply to a forwarded request.
    AdminAnswer { id: u64, reply: Reply },
    /// The sender's state digest after applying the entry at `index`.
    Digest { index: u64, digest: u64 },
    /// A liveness probe.
    Ping,
    /// The response to [`Frame::Ping`], sent back on the same connection.
    Pong,
    /// Confirms, on the same connection, that a message reached the receiver's mailbox.
    Taken { token: u64 },
}

impl Frame {
    /// Appends the encoded frame to `out`. Returns false, leaving `out` unchanged, if the frame is
    /// too large.
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> bool {
        let start = out.len();
        let kind = match self {
            Frame::Message { report: None, .. } => MESSAGE,
            Frame::Message { report: Some(_), .. } => REPORTED,
            Frame::Admin { .. } => ADMIN,
            Frame::AdminAnswer { .. } => ADMIN_ANSWER,
            Frame::Ping => PING,
            Frame::Pong => PONG,
            Frame::Taken { .. } => TAKEN,
            Frame::Digest { .. } => DIGEST,
        };
        begin(out, kind);
        match self {
            Frame::Message { message, report } => {
                if let Some(token) = report {
                    out.extend_from_slice(&token.to_le_bytes());
                }
                RaftNode::encode(message, out);
            }
            Frame::Admin { id, admin } => {
                out.extend_from_slice(&id.to_le_bytes());
                admin::encode(admin, out);
            }
            Frame::AdminAnswer { id, reply } => {
                out.extend_from_slice(&id.to_le_bytes());
                admin::encode_reply(reply, out);
            }
            Frame::Taken { token } => out.extend_from_slice(&token.to_le_bytes()),
            Frame::Digest { index, digest } => {
                out.extend_from_slice(&index.to_le_bytes());
                out.extend_from_slice(&digest.to_le_bytes());
            }
            Frame::Ping | Frame::Pong => {}
        }
        if out.len() - start - HEAD_BYTES > FRAME_BYTES_MAX {
            out.truncate(start);
            return false;
        }
        seal(out, start);
        true
    }

    /// Decodes a frame from its kind and payload, or returns `None` if it is malformed.
    pub(super) fn decode(kind: u8, mut content: &[u8]) -> Option<Frame> {
        let mut number = || content.try_get_u64_le().ok();
        let frame = match kind {
            MESSAGE => Frame::Message { message: RaftNode::decode(content).ok()?, report: None },
            REPORTED => {
                let report = Some(number()?);
                Frame::Message { message: RaftNode::decode(content).ok()?, report }
            }
            ADMIN => Frame::Admin { id: number()?, admin: admin::decode(content)? },
            ADMIN_ANSWER => {
                Frame::AdminAnswer { id: number()?, reply: admin::decode_reply(content)? }
            }
            PING => Frame::Ping,
            PONG => Frame::Pong,
            TAKEN => Frame::Taken { token: number()? },
            DIGEST => Frame::Digest { index: number()?, digest: number()? },
            _ => return None,
        };
        Some(frame)
    }
}

/// Appends a placeholder header to `out`. The caller appends the payload and then calls [`seal`].
pub(super) fn begin(out: &mut Vec<u8>, kind: u8) {
    out.extend_from_slice(&[0; HEAD_BYTES]);
    out.push(kind);
}

/// Fills in the length and checksum of the frame that extends from `start` to the end of `out`.
pub(super) fn seal(out: &mut [u8], start: usize) {
    let length = u32::try_from(out.len() - start - HEAD_BYTES).expect("a frame is below 4 GiB");
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
    let crc = checksum(&length.to_le_bytes(), &out[start + HEAD_BYTES..]);
    out[start + 4..start + HEAD_BYTES].copy_from_slice(&crc.to_le_bytes());
}

pub(super) fn checksum(length: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(length);
    hasher.update(body);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_bytes_make_it_panic() {
        for kind in 0..=255 {
            for len in 0..40 {
                let _ = Frame::decode(kind, &vec![0xff; len]);
                let _ = Frame::decode(kind, &vec![0x08; len]);
            }
        }
    }
}
