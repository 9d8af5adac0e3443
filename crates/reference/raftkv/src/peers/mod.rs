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
pub(crate) mod admission;
pub(crate) mod dial;
mod handshake;

use std::pin::Pin;

use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::args::ServeArgs;
use crate::credentials;
use crate::wire;
pub(crate) use handshake::Answer;

/// A bidirectional byte stream, with or without TLS.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> ByteStream for T {}

pub(crate) type Stream = Pin<Box<dyn ByteStream>>;

/// Both halves of a peer connection.
type Connection = (wire::FrameReader<ReadHalf<Stream>>, WriteHalf<Stream>);

fn split(stream: Stream) -> Connection {
    let (reader, writer) = tokio::io::split(stream);
    (wire::FrameReader::new(reader), writer)
}

/// A node's mutual TLS configuration for incoming and outgoing connections.
///
/// Both sides present a certificate signed by the cluster's CA, and the dialer checks that the
/// certificate is valid for the host in the peer's URL. Node IDs are established by the handshake,
/// not by certificates.
#[derive(Clone)]
pub(crate) struct PeerTls {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl PeerTls {
    /// Loads the files given by `--tls-cert`, `--tls-key` and `--tls-ca`, if any.
    ///
    /// # Errors
    ///
    /// Fails if a file is unreadable or invalid.
    pub(crate) fn read(args: &ServeArgs) -> Result<Option<PeerTls>, String> {
        let (Some(certificate), Some(key), Some(authority)) =
            (&args.tls_cert, &args.tls_key, &args.tls_ca)
        else {
            return Ok(None);
        };
        Ok(Some(PeerTls {
            acceptor: credentials::tls_server_config((certificate, key), Some(authority))?.into(),
            connector: credentials::tls_client_config(authority, Some((certificate, key)))?.into(),
        }))
    }

    async fn accept(&self, stream: TcpStream) -> std::io::Result<Stream> {
        Ok(Box::pin(self.acceptor.accept(stream).await?))
    }

    async fn connect(&self, host: &str, stream: TcpStream) -> std::io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?;
        Ok(Box::pin(self.connector.connect(name, stream).await?))
    }
}
