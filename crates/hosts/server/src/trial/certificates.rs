//! Chooses a start date at which a server's certificates are valid.
//!
//! The wall clock must not influence a run, so the date comes from the certificates themselves.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Decode as _, SliceReader, Tag, Tagged as _};
use squall_system::Nanos;
use squall_system::options::SECOND;

use crate::calibration::DEFAULT_EPOCH;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// The latest start date, in seconds, which leaves room in a 64-bit count of nanoseconds.
const LATEST: u64 = 8_000_000_000;

const MAX_FILE_BYTES: u64 = 64 << 10;

/// The length of the longest chain. A file with more certificates is a bundle of authorities.
const MAX_CHAIN: usize = 8;

/// The extensions of encrypted key stores, which are assumed to be valid since they were written.
const KEY_STORES: [&str; 5] = ["p12", "pfx", "jks", "keystore", "truststore"];

/// Returns the start date for a server that has the text `description` and has read these `files`.
/// That is the default date, unless it suits fewer of the certificates than another.
pub(super) fn start_date(description: &str, files: &[PathBuf]) -> Nanos {
    let files = files.iter().filter(|path| !path.starts_with("/usr/share/ca-certificates"));
    let mut periods = validities(description.as_bytes());
    periods.extend(files.flat_map(|path| file_validities(path).unwrap_or_default()));

    let newest = periods.iter().map(|period| period.start).max().unwrap_or(0);
    let candidates =
        [newest.next_multiple_of(MINUTE), newest.next_multiple_of(DAY), DEFAULT_EPOCH / SECOND];
    let valid_at = |date: &u64| {
        periods.iter().filter(|period| period.start <= *date && date + HOUR <= period.end).count()
    };

    // Of equally good candidates, this is the last.
    let best = candidates.into_iter().filter(|date| *date < LATEST).max_by_key(valid_at);
    best.map_or(DEFAULT_EPOCH, |date| date * SECOND)
}

fn file_validities(path: &Path) -> Option<Vec<Range<u64>>> {
    let metadata = fs::metadata(path).ok().filter(|metadata| metadata.len() <= MAX_FILE_BYTES)?;
    let found = validities(&fs::read(path).ok()?);

    let is_key_store =
        path.extension().is_some_and(|extension| KEY_STORES.iter().any(|one| extension == *one));
    if found.is_empty() && is_key_store {
        let written = metadata.modified().ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs();
        return Some(std::iter::once(written..written + 90 * DAY).collect());
    }

    (found.len() <= MAX_CHAIN).then_some(found)
}

/// Returns the validity, in seconds since 1970, of each certificate in PEM or DER format in `bytes`.
fn validities(bytes: &[u8]) -> Vec<Range<u64>> {
    let text = String::from_utf8_lossy(bytes);
    let blocks = text.split("-----BEGIN CERTIFICATE-----").skip(1).filter_map(|block| {
        let encoded: String = block.split("-----").next()?.split_whitespace().collect();
        BASE64.decode(encoded).ok()
    });

    // Key stores embed certificates in formats of their own, so every offset is tried.
    let find =
        |der: &[u8]| (0..der.len()).filter_map(|at| validity(&der[at..])).collect::<Vec<_>>();
    blocks.flat_map(|der| find(&der)).chain(find(bytes)).collect()
}

/// Parses the `Validity` sequence of RFC 5280, section 4.1.2.5, at the start of `der`.
fn validity(der: &[u8]) -> Option<Range<u64>> {
    let [0x30, 30 | 32 | 34, rest @ ..] = der else { return None };
    let mut reader = SliceReader::new(rest).ok()?;
    Some(time(&mut reader)?..time(&mut reader)?)
}

/// Reads a `UTCTime` or a `GeneralizedTime`, and returns it in seconds since 1970.
fn time(reader: &mut SliceReader<'_>) -> Option<u64> {
    let value = AnyRef::decode(reader).ok()?;
    let time = match value.tag() {
        Tag::UtcTime => value.decode_as().map(|time: UtcTime| time.to_unix_duration()),
        Tag::GeneralizedTime => {
            value.decode_as().map(|time: GeneralizedTime| time.to_unix_duration())
        }
        _ => return None,
    };

    // `der` rejects dates before 1970, which some certificates have as their start.
    Some(time.map_or(0, |time| time.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pem(start: &str, end: &str) -> String {
        let der = [b"..\x30\x1e\x17\x0d", start.as_bytes(), b"\x17\x0d", end.as_bytes()].concat();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----", BASE64.encode(der))
    }

    #[test]
    fn run_starts_while_the_certificates_are_valid() {
        let date = |text: &str| start_date(text, &[]) / SECOND;
        assert_eq!(date(""), DEFAULT_EPOCH / SECOND);
        assert_eq!(date(&pem("260101000000Z", "360101000000Z")), DEFAULT_EPOCH / SECOND);
        // These are 2028-03-02T00:00:00Z and 2026-06-01T10:21:00Z.
        assert_eq!(date(&pem("280301102030Z", "290301102030Z")), 1_835_568_000);
        assert_eq!(date(&pem("260601102030Z", "260601122030Z")), 1_780_309_260);
    }

    #[test]
    fn validity_may_start_before_1970_and_end_after_2049() {
        let der = b"\x30\x20\x17\x0d500101000000Z\x18\x0f21000101000000Z";
        assert_eq!(validity(der), Some(0..4_102_444_800));
    }
}
