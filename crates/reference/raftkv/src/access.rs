//! Client authentication by bearer token, TLS client certificate, or both.
//!
//! Unlike peers, clients send their token over the connection. On a non-loopback address, a token
//! is therefore only considered secure if TLS is enabled. There are no users or roles: an
//! authenticated client may do everything.

use std::path::PathBuf;
use std::sync::Arc;

use hyper::header::{AUTHORIZATION, HeaderMap};
use ring::digest::{Digest, SHA256, digest};
use tokio_rustls::rustls::ServerConfig;

use crate::credentials;

/// Command-line flags for client authentication.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct AccessArgs {
    /// File containing the token that clients must send as `Authorization: Bearer TOKEN` (not
    /// required for /health)
    #[arg(long, value_name = "FILE")]
    client_token_file: Option<PathBuf>,
    /// PEM certificate to present to clients; enables HTTPS
    #[arg(long, value_name = "FILE", requires = "client_tls_key")]
    pub(crate) client_tls_cert: Option<PathBuf>,
    /// Private key for --client-tls-cert
    #[arg(long, value_name = "FILE", requires = "client_tls_cert")]
    client_tls_key: Option<PathBuf>,
    /// CA certificate; clients must present a certificate signed by this CA
    #[arg(long, value_name = "FILE", requires = "client_tls_cert")]
    pub(crate) client_tls_ca: Option<PathBuf>,
    /// Allow listening on a non-loopback address without TLS or without client authentication
    #[arg(long)]
    insecure_clients: bool,
}

/// The credentials that clients must present.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    /// The SHA-256 hash of the token. Comparing hashes instead of tokens prevents timing attacks.
    token: Option<Digest>,
    pub(crate) tls: Option<Arc<ServerConfig>>,
}

impl Credentials {
    /// Loads the credentials for a client listener bound to `host`.
    ///
    /// # Errors
    ///
    /// Fails if a file is invalid, or if other machines could connect without authentication.
    pub(crate) fn read(args: &AccessArgs, host: std::net::IpAddr) -> Result<Credentials, String> {
        let mut access = Credentials { token: None, tls: None };
        if let Some(path) = &args.client_token_file {
            let token = credentials::bearer_token("--client-token-file", path)?;
            access.token = Some(digest(&SHA256, token.as_bytes()));
        }

        let authority = args.client_tls_ca.as_deref();
        if let (Some(certificate), Some(key)) = (&args.client_tls_cert, &args.client_tls_key) {
            credentials::check_private("--client-tls-key", key)?;
            access.tls = Some(credentials::tls_server_config((certificate, key), authority)?);
        }

        let is_guarded = access.tls.is_some() && (access.token.is_some() || authority.is_some());
        if host.is_loopback() || is_guarded || args.insecure_clients {
            return Ok(access);
        }
        Err(format!(
            "--host {host} is not a loopback address; pass --client-tls-cert together with \
                 --client-token-file or --client-tls-ca, or pass --insecure-clients"
        ))
    }

    /// Returns the URL scheme of the client API.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Returns whether the request carries the token, or no token is required (*RFC 6750 §2.1*).
    pub(crate) fn is_authorized(&self, headers: &HeaderMap) -> bool {
        let Some(expected) = &self.token else { return true };
        let Some(Ok(header)) = headers.get(AUTHORIZATION).map(|value| value.to_str()) else {
            return false;
        };
        let Some((scheme, token)) = header.split_once(' ') else { return false };

        scheme.eq_ignore_ascii_case("bearer")
            && digest(&SHA256, token.trim().as_bytes()).as_ref() == expected.as_ref()
    }
}
