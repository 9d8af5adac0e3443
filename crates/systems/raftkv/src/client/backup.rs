//! Lists, backs up and restores all keys, or all keys with a given prefix.
//!
//! A backup is the response to `GET /v1/kv`: one line per key, followed by a trailer that marks the
//! end. It contains no membership or session data, so it can be restored into any cluster.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode;
use ureq::http::Method;

use super::args::{BackupArgs, ListArgs};
use super::open_session;
use super::request::{Call, Client, Outcome};
use super::{BAD_ARGUMENT, FAILED, Failure};
use crate::url::escaped;

/// The server's limit on request bodies. Longer values are restored in several requests.
const CHUNK_BYTES: usize = 1 << 20;

/// Prints all keys with the given prefix, and their values.
pub(super) fn list(args: &ListArgs) -> Result<(), Failure> {
    let mut lines = open(&mut Client::new(&args.servers)?, &args.prefix)?;
    match io::copy(&mut lines, &mut io::stdout().lock()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(broken(&error)),
        _ => Ok(()),
    }
}

/// Writes all keys to a temporary file, and renames it once it is complete.
pub(super) fn backup(args: &BackupArgs) -> Result<(), Failure> {
    let temporary = PathBuf::from(format!("{}.part", args.file.display()));
    let result = write(args, &temporary);
    if result.is_err() {
        let _ = fs::remove_file(&temporary);
    }
    result
}

fn write(args: &BackupArgs, temporary: &Path) -> Result<(), Failure> {
    let failed = |error| Failure::new(BAD_ARGUMENT, format!("{}: {error}", args.file.display()));
    let mut lines = BufReader::new(open(&mut Client::new(&args.servers)?, "")?);
    let file = File::create(temporary).map_err(failed)?;
    let mut out = BufWriter::new(&file);
    let (mut line, mut count) = (Vec::new(), 0);
    while !line.starts_with(b"#") {
        line.clear();
        if lines.read_until(b'\n', &mut line).map_err(|error| broken(&error))? == 0 {
            return Err(Failure::new(FAILED, "the server's response was truncated"));
        }
        out.write_all(&line).map_err(failed)?;
        count += 1;
    }
    out.flush().map_err(failed)?;
    drop(out);
    file.sync_all().map_err(failed)?;
    fs::rename(temporary, &args.file).map_err(failed)?;
    eprintln!("{} keys", count - 1);
    Ok(())
}

/// Writes the keys from a backup, leaving other keys unchanged.
pub(super) fn restore(args: &BackupArgs) -> Result<(), Failure> {
    let bad =
        |reason: String| Failure::new(BAD_ARGUMENT, format!("{}: {reason}", args.file.display()));
    let open = || File::open(&args.file).map(BufReader::new).map_err(|e| bad(e.to_string()));
    // Scan the file first, so that nothing is restored from a truncated backup.
    let (mut count, mut end) = (0, None);
    for line in open()?.split(b'\n') {
        let line = line.map_err(|error| bad(error.to_string()))?;
        if let Some(rest) = line.strip_prefix(b"# ") {
            end = String::from_utf8_lossy(rest).split(' ').next().and_then(|n| n.parse().ok());
        } else if !line.contains(&b' ') {
            return Err(bad(format!("line {} is not a valid backup record", count + 1)));
        } else {
            count += 1;
        }
    }
    if end != Some(count) {
        return Err(bad(format!(
            "the backup is incomplete: found {count} keys but no matching trailer"
        )));
    }
    let mut client = Client::new(&args.servers)?;
    let session = open_session(&mut client)?;
    let mut sequence = 0;
    for line in open()?.split(b'\n').take(count as usize) {
        let line = line.map_err(|error| bad(error.to_string()))?;
        let space = line.iter().position(|&byte| byte == b' ').expect("the line was validated");
        let key: Vec<u8> = percent_decode(&line[..space]).collect();
        let value: Vec<u8> = percent_decode(&line[space + 1..]).collect();
        let target = format!("/v1/kv/{}", escaped(&key));
        let (first, rest) = value.split_at(value.len().min(CHUNK_BYTES));
        let parts = std::iter::once((Method::PUT, first));
        for (method, part) in parts.chain(rest.chunks(CHUNK_BYTES).map(|part| (Method::POST, part)))
        {
            sequence += 1;
            let (target, session) = (target.clone(), Some((session, sequence)));
            client.reset_deadline();
            match client.call(&Call { method, target, body: part.to_vec(), session }) {
                Outcome::Answered { status: 200..=299, .. } => {}
                outcome => return Err(outcome.into()),
            }
        }
    }
    eprintln!("{count} keys");
    Ok(())
}

/// Requests all keys that start with `prefix`, and returns a reader for the response body.
fn open(client: &mut Client, prefix: &str) -> Result<impl Read + use<>, Failure> {
    let target = format!("/v1/kv?prefix={}", escaped(prefix.as_bytes()));
    client.open(&target).map_err(|reason| Failure::new(FAILED, reason))
}

fn broken(error: &io::Error) -> Failure {
    Failure::new(FAILED, format!("failed to read the server's response: {error}"))
}
