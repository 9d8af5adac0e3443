//! Chooses a start date at which a server's certificates are valid.
//!
//! The wall clock must not influence a run, so the date comes from the certificates themselves.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use squall_system::Nanos;
use squall_system::options::SECOND;

use crate::findings::{DEFAULT_EPOCH, Usage};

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

/// Returns the start date for a server that has the text `description` and has read the files in
/// `usage`. That is the default date, unless it suits fewer of the certificates than another.
pub(super) fn start_date(description: &str, usage: &Usage) -> Nanos {
    let is_authority = |path: &&String| path.starts_with("/usr/share/ca-certificates/");
    let files = usage.opened.iter().filter(|path| !is_authority(path));
    let mut periods = validities(description.as_bytes());
    periods.extend(files.flat_map(|path| file_validities(Path::new(path)).unwrap_or_default()));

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

    let is_key_store = path.extension().is_some_and(|own| KEY_STORES.iter().any(|one| own == *one));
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
    let find =
        |der: &[u8]| (0..der.len()).filter_map(|at| validity(&der[at..])).collect::<Vec<_>>();
    blocks.flat_map(|der| find(&der)).chain(find(bytes)).collect()
}

/// Parses the `Validity` sequence of RFC 5280, section 4.1.2.5, at the start of `der`.
fn validity(der: &[u8]) -> Option<Range<u64>> {
    let [0x30, 30 | 32 | 34, rest @ ..] = der else { return None };
    let (start, rest) = time(rest)?;
    Some(start..time(rest)?.0)
}

/// Parses a `UTCTime` or a `GeneralizedTime`, and returns it with the bytes that follow.
fn time(der: &[u8]) -> Option<(u64, &[u8])> {
    let (year, rest) = match der {
        [0x17, 13, rest @ ..] => (1950 + (number(rest.get(..2)?)? + 50) % 100, &rest[2..]),
        [0x18, 15, rest @ ..] => (number(rest.get(..4)?)?, &rest[4..]),
        _ => return None,
    };
    let field = |position: usize| number(rest.get(2 * position..2 * position + 2)?);
    let day = days_since_1970(year, field(0)?, field(1)?);
    let seconds = day * DAY + field(2)? * HOUR + field(3)? * MINUTE + field(4)?;
    Some((seconds, rest.get(10..)?.strip_prefix(b"Z")?))
}

fn number(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}

fn days_since_1970(year: u64, month: u64, day: u64) -> u64 {
    let is_leap = |year: u64| {
        year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
    };
    let february = 28 + u64::from(is_leap(year));
    let months = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let years: u64 = (1970..year).map(|year| 365 + u64::from(is_leap(year))).sum();
    let months: u64 = months.iter().take(month.saturating_sub(1) as usize).sum();
    years + months + day.saturating_sub(1)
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
        let date = |text: &str| start_date(text, &Usage::default()) / SECOND;
        assert_eq!(date(""), DEFAULT_EPOCH / SECOND);
        assert_eq!(date(&pem("260101000000Z", "360101000000Z")), DEFAULT_EPOCH / SECOND);
        // These are 2028-03-02T00:00:00Z and 2026-06-01T10:21:00Z.
        assert_eq!(date(&pem("280301102030Z", "290301102030Z")), 1_835_568_000);
        assert_eq!(date(&pem("260601102030Z", "260601122030Z")), 1_780_309_260);
    }
}
