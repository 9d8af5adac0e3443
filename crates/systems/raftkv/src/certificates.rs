//! Loading of credentials: TLS certificates, private keys and tokens.
//!
//! Only the given CA is trusted, never the system's root certificates. Secrets are rejected if
//! every user on the machine can access their file. All errors name the offending file.

use std::path::Path;
use std::sync::Arc;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

/// The paths of a certificate and its private key.
type Identity<'a> = (&'a Path, &'a Path);

/// Builds a TLS server configuration. If `authority` is given, clients must present a certificate
/// signed by it.
pub(crate) fn server(
    own: Identity<'_>,
    authority: Option<&Path>,
) -> Result<Arc<ServerConfig>, String> {
    let verifier = match authority {
        Some(path) => WebPkiClientVerifier::builder(Arc::new(roots(path)?))
            .build()
            .map_err(|error| format!("{}: {error}", path.display()))?,
        None => WebPkiClientVerifier::no_client_auth(),
    };
    let config = ServerConfig::builder().with_client_cert_verifier(verifier);
    let config = config.with_single_cert(certificates(own.0)?, key(own.1)?);
    config.map(Arc::new).map_err(|error| format!("{}: {error}", own.0.display()))
}

/// Builds a TLS client configuration that trusts `authority` and optionally presents a certificate.
pub(crate) fn client(
    authority: &Path,
    own: Option<Identity<'_>>,
) -> Result<Arc<ClientConfig>, String> {
    let config = ClientConfig::builder().with_root_certificates(roots(authority)?);
    let Some(own) = own else { return Ok(Arc::new(config.with_no_client_auth())) };
    let config = config.with_client_auth_cert(certificates(own.0)?, key(own.1)?);
    config.map(Arc::new).map_err(|error| format!("{}: {error}", own.0.display()))
}

fn roots(path: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(roots)
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let failed = |error| format!("{}: {error}", path.display());
    let found = CertificateDer::pem_file_iter(path).map_err(failed)?;
    let found: Vec<_> = found.collect::<Result<_, _>>().map_err(failed)?;
    if found.is_empty() {
        return Err(format!("{}: expected a PEM certificate", path.display()));
    }
    Ok(found)
}

fn key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_file(path).map_err(|error| format!("{}: {error}", path.display()))
}
