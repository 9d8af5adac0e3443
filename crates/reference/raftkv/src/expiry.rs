//! Warnings about certificates that expire soon.
//!
//! A certificate is only checked when a connection is opened. Peers stay connected, so a cluster
//! would work with expired certificates until a node restarts and can't reconnect.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{DateTime, Decode as _, SliceReader, Tag, Tagged as _};

use crate::credentials;

/// How long before an expiry the warnings begin.
const NOTICE: Duration = Duration::from_hours(30 * 24);

/// The time between two warnings about one file.
const REMINDER_INTERVAL: Duration = Duration::from_hours(1);

/// Starts a task that warns before the first certificate in the file at `path` expires.
///
/// The file is read only now, because the process keeps using these certificates even if it is
/// replaced.
///
/// # Errors
///
/// Fails if the file is unreadable or has no certificate.
pub(crate) fn watch(path: &Path, log: &slog::Logger) -> Result<(), String> {
    let certificates = credentials::certificates(path)?;
    if let Some(end) = certificates.iter().filter_map(|certificate| not_after(certificate)).min() {
        tokio::spawn(remind(path.to_owned(), end, log.clone()));
    }
    Ok(())
}

async fn remind(path: PathBuf, end: DateTime, log: slog::Logger) {
    loop {
        let remaining = (UNIX_EPOCH + end.unix_duration()).duration_since(SystemTime::now());
        let remaining = remaining.unwrap_or_default();
        if remaining < NOTICE {
            let verb = if remaining.is_zero() { "expired" } else { "expires" };
            slog::warn!(
                log,
                "a certificate in {} {verb} at {end}; renew it, and restart this node",
                path.display()
            );
        }
        tokio::time::sleep(REMINDER_INTERVAL).await;
    }
}

/// Returns the end of a certificate's validity (*RFC 5280 §4.1*), or `None` if it is malformed.
fn not_after(certificate: &[u8]) -> Option<DateTime> {
    let signed = fields(AnyRef::from_der(certificate).ok()?).next()?;

    // The first two sequences are the signature algorithm and the issuer.
    let validity = fields(signed).filter(|field| field.tag() == Tag::Sequence).nth(2)?;
    let end = fields(validity).nth(1)?;
    match end.tag() {
        Tag::UtcTime => end.decode_as().ok().map(|time: UtcTime| time.to_date_time()),
        _ => end.decode_as().ok().map(|time: GeneralizedTime| time.to_date_time()),
    }
}

/// Iterates over the fields of a DER sequence.
fn fields(sequence: AnyRef<'_>) -> impl Iterator<Item = AnyRef<'_>> {
    let mut reader = SliceReader::new(sequence.value()).ok();
    std::iter::from_fn(move || AnyRef::decode(reader.as_mut()?).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Years from 2050 on have another encoding.
    #[test]
    fn end_of_validity_is_read_in_both_encodings() {
        for year in [2031, 2075] {
            let mut params = rcgen::CertificateParams::default();
            params.not_after = rcgen::date_time_ymd(year, 3, 14);
            let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();

            let end = not_after(certificate.der()).unwrap();
            assert_eq!(end.to_string(), format!("{year}-03-14T00:00:00Z"));
            assert_eq!(not_after(&certificate.der()[..40]), None);
        }
    }
}
