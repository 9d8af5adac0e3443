//! Lists, backs up and restores keys.
//!
//! A backup is the response to `GET /v1/kv`, preceded by a header and followed by the SHA-256 of
//! everything before the last line:
//!
//! ```text
//! # raftkv backup v2
//! alice 100
//! bob 20%25
//! # 2 keys at entry 17
//! # sha256 5f1c...
//! ```
//!
//! It contains no membership or session data, so it can be restored into any cluster.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode;
use ring::digest::{Context, SHA256};
use ureq::http::Method;

use super::args::{BackupArgs, ListArgs, RestoreArgs};
use super::request::{ClientRequest, HttpClient};
use super::{BAD_ARGUMENT, FAILED, Failure, expect_success, open_session};
use crate::http::MAX_KEY_BYTES;
use crate::url::percent_encode_bytes;

/// The first line of a backup.
const HEADER: &[u8] = b"# raftkv backup v2\n";
/// The server's limit on request bodies. Longer values are restored in several requests.
const CHUNK_BYTES: usize = 1 << 20;

/// Prints all keys with the given prefix, and their values.
pub(super) fn list(args: &ListArgs) -> Result<(), Failure> {
    let mut lines = request_listing(&mut HttpClient::new(&args.servers)?, &args.prefix)?;
    match io::copy(&mut lines, &mut io::stdout().lock()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(read_failure(&error)),
        _ => Ok(()),
    }
}

/// Writes all keys to a temporary file, and renames it once it is complete and durable.
pub(super) fn backup(args: &BackupArgs) -> Result<(), Failure> {
    // The rename would replace a device, a pipe or a link instead of writing to it.
    if args.file == Path::new("-") || args.file.symlink_metadata().is_ok_and(|old| !old.is_file()) {
        let reason = format!("{}: a backup must be saved to a regular file", args.file.display());
        return Err(Failure::new(BAD_ARGUMENT, reason));
    }
    let mut temporary = args.file.clone().into_os_string();
    temporary.push(".part");
    let temporary = PathBuf::from(temporary);
    // A leftover file would keep its permissions, or might be a symbolic link.
    let _ = fs::remove_file(&temporary);
    let result = write_backup(args, &temporary);
    if result.is_err() {
        let _ = fs::remove_file(&temporary);
    }
    result
}

fn write_backup(args: &BackupArgs, temporary: &Path) -> Result<(), Failure> {
    let failed = |error| Failure::new(BAD_ARGUMENT, format!("{}: {error}", args.file.display()));
    let mut listing = BufReader::new(request_listing(&mut HttpClient::new(&args.servers)?, "")?);
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(temporary);
    let mut file = file.map_err(failed)?;
    let (mut out, mut hasher) = (BufWriter::new(&file), Context::new(&SHA256));
    let mut line = HEADER.to_vec();
    while !line.is_empty() {
        hasher.update(&line);
        out.write_all(&line).map_err(failed)?;
        line.clear();
        listing.read_until(b'\n', &mut line).map_err(|error| read_failure(&error))?;
    }
    out.write_all(checksum_line(hasher).as_bytes()).and_then(|()| out.flush()).map_err(failed)?;
    drop(out);
    file.sync_all().and_then(|()| file.rewind()).map_err(failed)?;
    // Never replace an older backup with one that cannot be restored.
    let records = validate(BufReader::new(&file));
    let records = records.map_err(|reason| {
        Failure::new(FAILED, format!("the server sent an invalid key listing: {reason}"))
    })?;
    fs::rename(temporary, &args.file).map_err(failed)?;
    crate::disk::sync_parent(&args.file).map_err(failed)?;
    eprintln!("{} keys", records.len());
    Ok(())
}

/// Validates a backup, then writes its keys. Other keys are left unchanged.
pub(super) fn restore(args: &RestoreArgs) -> Result<(), Failure> {
    let path = args.file.display();
    let invalid = |reason| Failure::new(BAD_ARGUMENT, format!("{path}: {reason}"));
    let mut file = File::open(&args.file).map_err(|error| invalid(error.to_string()))?;
    let records = validate(BufReader::new(&file)).map_err(invalid)?;
    file.rewind().map_err(|error| {
        invalid(format!("failed to reread the backup file after validating it: {error}"))
    })?;

    let mut client = HttpClient::new(&args.servers)?;
    let mut session = (open_session(&mut client)?, 0);
    let lines = BufReader::new(&file).split(b'\n').map_while(Result::ok);
    let mut lines = lines.filter(|line| !line.starts_with(b"#"));
    for (restored, &crc) in records.iter().enumerate() {
        let line = lines.next().filter(|line| crc32fast::hash(line) == crc);
        let result = match line.as_deref().and_then(parse_record) {
            Some((key, value)) => restore_key(&mut client, &mut session, &key, &value),
            None => Err(invalid("the backup file changed after it was validated".to_owned())),
        };
        result.map_err(|Failure { code, reason }| {
            let progress = format!("restored only {restored} of {} keys", records.len());
            Failure::new(code, format!("{reason}; {progress}, so run the restore again"))
        })?;
    }
    eprintln!("{} keys", records.len());
    Ok(())
}

/// Writes one key, advancing the sequence number in `session` for each request.
fn restore_key(
    client: &mut HttpClient,
    session: &mut (u64, u64),
    key: &[u8],
    value: &[u8],
) -> Result<(), Failure> {
    let (first, rest) = value.split_at(value.len().min(CHUNK_BYTES));
    let appends = rest.chunks(CHUNK_BYTES).map(|chunk| (Method::POST, chunk));
    for (method, chunk) in std::iter::once((Method::PUT, first)).chain(appends) {
        session.1 += 1;
        let (target, session) = (format!("/v1/kv/{}", percent_encode_bytes(key)), Some(*session));
        client.reset_deadline();
        expect_success(client.call(&ClientRequest {
            method,
            target,
            body: chunk.to_vec(),
            session,
        }))?;
    }
    Ok(())
}

/// Validates every line of a backup and its checksum, and returns the CRC-32 of each record.
///
/// A second pass can use the CRCs to verify that the file hasn't changed, without holding the whole
/// backup in memory.
fn validate(mut reader: impl BufRead) -> Result<Vec<u32>, String> {
    let mut next_line = || {
        let mut line = Vec::new();
        reader.read_until(b'\n', &mut line).map(|_| line).map_err(|error| error.to_string())
    };
    let mut hasher = Context::new(&SHA256);
    if next_line()? != HEADER {
        return Err("the backup is corrupt or has an unknown format version".to_owned());
    }
    hasher.update(HEADER);
    let mut line = next_line()?;
    let (mut records, mut previous_key) = (Vec::new(), Vec::new());
    while !line.starts_with(b"#") {
        let record = line.strip_suffix(b"\n").ok_or("the backup is truncated")?;
        let key = parse_record(record).map(|(key, _)| key).filter(|key| *key > previous_key);
        previous_key = key.ok_or_else(|| {
            let number = records.len() + 2;
            format!("line {number} is malformed or out of order")
        })?;
        records.push(crc32fast::hash(record));
        hasher.update(&line);
        line = next_line()?;
    }
    let trailer = format!("# {} keys at entry ", records.len());
    if !line.starts_with(trailer.as_bytes()) || !line.ends_with(b"\n") {
        return Err(format!("the backup is corrupt: expected the line `{trailer}N`"));
    }
    hasher.update(&line);
    if next_line()? != checksum_line(hasher).as_bytes() {
        return Err("the backup is corrupt: its checksum is wrong or missing".to_owned());
    }
    if !next_line()?.is_empty() {
        return Err(
            "the backup is corrupt: unexpected data follows the end of the backup".to_owned()
        );
    }
    Ok(records)
}

/// Decodes one line of a backup into a key and a value. Returns `None` if the line is not in the
/// format that servers write.
fn parse_record(line: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let decode = |text: &[u8]| {
        let bytes: Vec<u8> = percent_decode(text).collect();
        percent_encode_bytes(&bytes).flat_map(str::bytes).eq(text.iter().copied()).then_some(bytes)
    };
    let space = line.iter().position(|&byte| byte == b' ')?;
    let (key, value) = (decode(&line[..space])?, decode(&line[space + 1..])?);
    ((1..=MAX_KEY_BYTES).contains(&key.len()) && key[0] != 0).then_some((key, value))
}

fn checksum_line(hasher: Context) -> String {
    let hex: String = hasher.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    format!("# sha256 {hex}\n")
}

/// Requests all keys that start with `prefix`, and returns a reader for the response body.
fn request_listing(client: &mut HttpClient, prefix: &str) -> Result<impl Read + use<>, Failure> {
    let target = format!("/v1/kv?prefix={}", percent_encode_bytes(prefix.as_bytes()));
    client.open_stream(&target).map_err(|reason| Failure::new(FAILED, reason))
}

fn read_failure(error: &io::Error) -> Failure {
    Failure::new(FAILED, format!("failed to read the server's response: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &[u8] = b"alice 100\nbob%2F 20%25\n# 2 keys at entry 17\n";

    #[test]
    fn every_bit_flip_truncation_and_extension_is_detected() {
        let mut backup = [HEADER, LISTING].concat();
        let mut hasher = Context::new(&SHA256);
        hasher.update(&backup);
        backup.extend(checksum_line(hasher).bytes());
        assert_eq!(validate(&backup[..]).map(|records| records.len()), Ok(2));
        let is_rejected = |bytes: &[u8]| validate(bytes).is_err();
        for bit in 0..backup.len() * 8 {
            let mut damaged = backup.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(is_rejected(&damaged), "bit {bit}");
        }
        assert!((0..backup.len()).all(|len| is_rejected(&backup[..len])));
        assert!(is_rejected(&backup[HEADER.len()..]) && is_rejected(&backup.repeat(2)));
    }

    #[test]
    fn malformed_and_unordered_records_are_rejected() {
        let long_key = format!("{} v", "k".repeat(MAX_KEY_BYTES + 1));
        for record in ["b", "b %4", "b c d", " v", "%00b v", "a again", &long_key] {
            let backup = format!("a 1\n{record}\n# 2 keys at entry 3\n");
            let error = validate(&[HEADER, backup.as_bytes()].concat()[..]).unwrap_err();
            assert!(error.contains("line 3"), "{record}");
        }
    }
}
