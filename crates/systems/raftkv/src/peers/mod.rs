//! The transport between nodes.
//!
//! Each node dials every other node, and sends only on the connections that it dialed. The reverse
//! direction carries nothing but pongs and delivery acknowledgments. Messages are lost when a
//! connection breaks or a queue is full, which Raft tolerates.
//!
//! [`dial`] and [`accept`] manage the two ends of a connection, [`handshake`] authenticates them,
//! and [`wire`] defines the frames. After the handshake a peer is fully trusted, since Raft assumes
//! non-Byzantine failures (*Raft §2*).

pub(crate) mod accept;
mod admin;
mod dial;
mod handshake;
pub(crate) mod links;
mod stream;
pub(crate) mod tls;
mod wire;

use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite};

pub(crate) use wire::Frame;

/// A bidirectional byte stream, with or without TLS.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send {}
impl<T: AsyncRead + AsyncWrite + Send> Io for T {}
pub(crate) type Stream = Pin<Box<dyn Io>>;
