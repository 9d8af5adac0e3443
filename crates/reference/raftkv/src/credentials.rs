//! Loading of credentials: TLS certificates, private keys and tokens.
//!
//! Only the given CA is trusted, never the system's root certificates. Secrets are rejected if
//! every user on the machine can access their file. All errors name the offending file.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

/// The paths of a certificate and its private key.
type Identity<'a> = (&'a Path, &'a Path);

/// Builds a TLS server configuration. If `authority` is given, clients must present a certificate
/// signed by it.
pub(crate) fn tls_server_config(
    identity: Identity<'_>,
    authority: Option<&Path>,
) -> Result<Arc<ServerConfig>, String> {
    let verifier = match authority {
        Some(path) => {
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots(path)?), provider())
                .build()
                .map_err(|error| format!("{}: {error}", path.display()))?
        }
        None => WebPkiClientVerifier::no_client_auth(),
    };

    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_client_cert_verifier(verifier);
    let config = config.with_single_cert(certificates(identity.0)?, key(identity.1)?);
    config.map(Arc::new).map_err(|error| format!("{}: {error}", identity.0.display()))
}

/// Builds a TLS client configuration that trusts `authority` and optionally presents a certificate.
pub(crate) fn tls_client_config(
    authority: &Path,
    identity: Option<Identity<'_>>,
) -> Result<Arc<ClientConfig>, String> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(roots(authority)?);
    let Some(identity) = identity else { return Ok(Arc::new(config.with_no_client_auth())) };
    let config = config.with_client_auth_cert(certificates(identity.0)?, key(identity.1)?);
    config.map(Arc::new).map_err(|error| format!("{}: {error}", identity.0.display()))
}

/// Returns ring's algorithms. They lack a post-quantum key exchange, for which rustls needs the far
/// larger C library AWS-LC.
#[expect(deprecated)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn roots(path: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(roots)
}

pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let failed = |error| format!("{}: {error}", path.display());
    let found = CertificateDer::pem_file_iter(path).map_err(failed)?;
    let found: Vec<_> = found.collect::<Result<_, _>>().map_err(failed)?;
    if found.is_empty() {
        return Err(format!("{}: no PEM certificate found", path.display()));
    }
    Ok(found)
}

fn key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_file(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads a token of at least 16 bytes from `path`, ignoring surrounding whitespace. `option` is the
/// flag to name in errors.
pub(crate) fn read_token(option: &str, path: &Path) -> Result<Vec<u8>, String> {
    check_private(option, path)?;
    let wrong = |reason: String| format!("{option} {}: {reason}", path.display());
    let token = std::fs::read(path).map_err(|error| wrong(error.to_string()))?;

    match token.trim_ascii() {
        short if short.len() < 16 => {
            Err(wrong(format!("the token has {} bytes, but at least 16 are required", short.len())))
        }
        token => Ok(token.to_vec()),
    }
}

/// Reads a token like [`read_token`], and checks that it can be sent in an HTTP header.
pub(crate) fn bearer_token(option: &str, path: &Path) -> Result<String, String> {
    match String::from_utf8(read_token(option, path)?) {
        Ok(text) if text.chars().all(|c| c.is_ascii_graphic()) => Ok(text),
        _ => Err(format!(
            "{option} {}: the token must consist of printable ASCII characters without spaces",
            path.display()
        )),
    }
}

/// Rejects a secret file that all users of the machine can access.
pub(crate) fn check_private(option: &str, path: &Path) -> Result<(), String> {
    let metadata = std::fs::metadata(path);
    let path = path.display();
    let mode = metadata.map_err(|error| format!("{option} {path}: {error}"))?.permissions().mode();
    if mode & 0o007 == 0 {
        return Ok(());
    }
    Err(format!("{option} {path}: the file is accessible to all users; change its mode to 0600"))
}
