//! Who may use the client interface: clients with the token, with a certificate, or with both.
//!
//! Unlike a peer, a client sends the token itself. So beyond this machine a token counts only with TLS.
//!
//! **Not done here:** users and roles. A client that is let in may do everything.

use std::path::PathBuf;
use std::sync::Arc;

use hyper::header::{AUTHORIZATION, HeaderMap};
use ring::digest::{Digest, SHA256, digest};
use tokio_rustls::rustls::ServerConfig;

use crate::{certificates, secret};

/// The flags about it.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct AccessArgs {
    /// File with the token that clients send as `Authorization: Bearer TOKEN`; /health and /metrics need none
    #[arg(long, value_name = "FILE")]
    client_token_file: Option<PathBuf>,
    /// Certificate that this node shows to clients, in PEM; its client address is https:// then
    #[arg(long, value_name = "FILE", requires = "client_tls_key")]
    client_tls_cert: Option<PathBuf>,
    /// Key of that certificate
    #[arg(long, value_name = "FILE", requires = "client_tls_cert")]
    client_tls_key: Option<PathBuf>,
    /// Certificate of an authority; every client must show a certificate that it has signed
    #[arg(long, value_name = "FILE", requires = "client_tls_cert")]
    client_tls_ca: Option<PathBuf>,
    /// Allow clients beyond this machine without TLS, or with neither token nor certificate
    #[arg(long)]
    insecure_clients: bool,
}

/// What clients must show.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    /// Hashes are compared, so the time of a comparison reveals nothing about the token.
    token: Option<Digest>,
    pub(crate) tls: Option<Arc<ServerConfig>>,
}

impl Access {
    /// Reads the files, for an interface that listens at `host`.
    ///
    /// # Errors
    ///
    /// If a file is not usable, or if the interface would be open to other machines.
    pub(crate) fn read(args: &AccessArgs, host: std::net::IpAddr) -> Result<Access, String> {
        let mut access = Access { token: None, tls: None };
        if let Some(path) = &args.client_token_file {
            let token = secret::bearer_token("--client-token-file", path)?;
            access.token = Some(digest(&SHA256, token.as_bytes()));
        }
        let authority = args.client_tls_ca.as_deref();
        if let (Some(certificate), Some(key)) = (&args.client_tls_cert, &args.client_tls_key) {
            secret::private("--client-tls-key", key)?;
            access.tls = Some(certificates::server((certificate, key), authority)?);
        }
        let is_guarded = access.tls.is_some() && (access.token.is_some() || authority.is_some());
        if host.is_loopback() || is_guarded || args.insecure_clients {
            return Ok(access);
        }
        Err(format!(
            "--host {host}: expected a loopback address, or --client-tls-cert with \
             --client-token-file or --client-tls-ca, or --insecure-clients"
        ))
    }

    /// The scheme of the client address.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Whether a request has the token, or none is needed (*RFC 6750 §2.1*).
    pub(crate) fn admits(&self, headers: &HeaderMap) -> bool {
        let Some(expected) = &self.token else { return true };
        let shown =
            headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        shown.is_some_and(|(scheme, token)| {
            scheme.eq_ignore_ascii_case("bearer")
                && digest(&SHA256, token.trim().as_bytes()).as_ref() == expected.as_ref()
        })
    }
}
