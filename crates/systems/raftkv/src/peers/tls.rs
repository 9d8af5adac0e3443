//! Mutual TLS between nodes: each end shows a certificate of the cluster's own authority.
//!
//! The name in a certificate must be the host in the peer's address. The
//! handshake determines which node it is.

use std::path::PathBuf;

use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::Stream;
use crate::certificates;

/// The files that `--tls-cert`, `--tls-key` and `--tls-ca` name, in PEM.
#[derive(Clone, Debug)]
pub(crate) struct TlsFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    pub(crate) authority: PathBuf,
}

/// Both roles of one node.
#[derive(Clone)]
pub(crate) struct Tls {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    ///
    /// With the file and what is wrong with it.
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
