//! Both ends of TLS from files in PEM, for peers and clients alike. Only the named authority is trusted.
//!
//! Each error names the file and what is wrong with it.

use std::path::Path;
use std::sync::Arc;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

/// The files of a certificate and of its key.
type Identity<'a> = (&'a Path, &'a Path);

/// The accepting end. With an authority, the other end must show a certificate that it has signed.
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

/// The dialing end.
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
