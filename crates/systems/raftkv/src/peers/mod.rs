//! Connections between nodes.
//!
//! Each node dials each other node and sends on the connection that it dialed; only reports on the
//! transport come back there. A message may be lost whenever a connection breaks or a queue is
//! full: the contract of the node allows that, and Raft sends again.
//!
//! * [`wire`]: frames and their content. [`admin`]: changes of the cluster as bytes.
//!   [`stream`]: frames on a connection.
//! * [`handshake`]: authentication by a token. [`tls`]: the same by certificates.
//! * [`links`], [`dial`]: the sending end. [`accept`]: the receiving one.
//!
//! After the handshake, a peer is trusted in all that concerns Raft, as Raft itself does (*Raft §2:
//! non-Byzantine*).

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

/// A connection, encrypted or not.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send {}
impl<T: AsyncRead + AsyncWrite + Send> Io for T {}
pub(crate) type Stream = Pin<Box<dyn Io>>;
