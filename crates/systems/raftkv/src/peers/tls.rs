//! Mutual TLS between nodes.

use std::path::PathBuf;

use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::Stream;
use crate::certificates;

/// The PEM files given by `--tls-cert`, `--tls-key` and `--tls-ca`.
#[derive(Clone, Debug)]
pub(crate) struct TlsFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    pub(crate) authority: PathBuf,
}

/// A node's mutual TLS configuration for incoming and outgoing connections.
///
/// Both sides present a certificate signed by the cluster's CA, and the dialer checks that the
/// certificate is valid for the host in the peer's URL. Node ids are established by the handshake,
/// not by certificates.
#[derive(Clone)]
pub(crate) struct Tls {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Tls {
    /// Loads the certificates and the private key.
    ///
    /// # Errors
    ///
    /// Fails if a file is unreadable or invalid.
    pub(crate) fn read(files: &TlsFiles) -> Result<Tls, String> {
        let TlsFiles { certificate, key, authority } = files;
        Ok(Tls {
            acceptor: certificates::server((certificate, key), Some(authority))?.into(),
            connector: certificates::client(authority, Some((certificate, key)))?.into(),
        })
    }

    pub(super) async fn accept(&self, stream: TcpStream) -> std::io::Result<Stream> {
        Ok(Box::pin(self.acceptor.accept(stream).await?))
    }

    pub(super) async fn connect(&self, host: &str, stream: TcpStream) -> std::io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?;
        Ok(Box::pin(self.connector.connect(name, stream).await?))
    }
}
