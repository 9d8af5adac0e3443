//! Files of checksummed records.
//!
//! A record is its length (4 bytes), a CRC-32 of the length and the payload (4 bytes), and the
//! payload.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use squall_assert::sometimes;

/// The smallest unit that a power failure either preserves or loses.
const SECTOR_BYTES: usize = 512;

/// An append-only file of records.
pub struct RecordFile(File);

impl RecordFile {
    /// Atomically and durably replaces the file at `path` with one that holds a single record.
    pub fn create(path: &Path, record: &impl Serialize) -> io::Result<RecordFile> {
        let temporary = path.with_extension("tmp");
        let mut file = File::create(&temporary)?;
        file.write_all(&encode(record)?)?;
        file.sync_all()?;

        // The rename is durable only once the directory has been synced.
        fs::rename(&temporary, path)?;
        File::open(path.parent().expect("a file has a parent directory"))?.sync_all()?;

        Ok(RecordFile(OpenOptions::new().append(true).open(path)?))
    }

    /// Appends a record and waits until it is durable.
    pub fn append(&mut self, record: &impl Serialize) -> io::Result<()> {
        self.0.write_all(&encode(record)?)?;
        self.0.sync_data()
    }

    /// Returns the records in the file at `path`, or an empty list if the file doesn't exist.
    ///
    /// A crash can tear the last append, so a torn last record is ignored. Any other invalid
    /// record means that durable data was corrupted, and causes an error.
    pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Vec<T>> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            result => result?,
        };

        let mut records = Vec::new();
        let mut rest = &bytes[..];
        while let Some((payload, tail)) = decode(rest) {
            records.push(postcard::from_bytes(payload).map_err(io::Error::other)?);
            rest = tail;
        }

        // `create` writes the first record atomically, so that one can't be torn.
        let offset = bytes.len() - rest.len();
        let is_last = (0..rest.len()).all(|start| decode(&rest[start..]).is_none());
        if records.is_empty() || !is_last || !is_torn(rest, offset) {
            let name = path.file_name().unwrap_or_default().display();
            let message = format!("{name} is corrupt at byte {offset}");
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }

        sometimes!(!rest.is_empty(), "torn-record-ignored");
        Ok(records)
    }
}

fn encode(record: &impl Serialize) -> io::Result<Vec<u8>> {
    let payload = postcard::to_vec(record).map_err(io::Error::other)?;
    let length = u32::try_from(payload.len()).map_err(io::Error::other)?.to_le_bytes();
    Ok([&length[..], &checksum(&length, &payload), &payload].concat())
}

/// Splits the first record's payload from the following bytes, or returns `None` if it is invalid.
fn decode(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, bytes) = bytes.split_first_chunk()?;
    let (expected, bytes) = bytes.split_first_chunk()?;
    let (payload, rest) = bytes.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    (checksum(length, payload) == *expected).then_some((payload, rest))
}

/// Returns whether a crash can explain the invalid record at the start of `bytes`, which are at
/// `offset` in their file. A flipped bit must not pass for that, because the record may hold a vote.
fn is_torn(bytes: &[u8], offset: usize) -> bool {
    let Some((length, rest)) = bytes.split_first_chunk() else { return true };
    let Some((expected, payload)) = rest.split_first_chunk() else { return true };

    // The record may have lost its end, unless only its length is wrong.
    let Some(excess) = payload.len().checked_sub(u32::from_le_bytes(*length) as usize) else {
        return checksum(&(payload.len() as u32).to_le_bytes(), payload) != *expected;
    };

    // Otherwise, it must have lost a sector, which reads as zeros.
    let record = &bytes[..bytes.len() - excess];
    let (first, later) = record.split_at(record.len().min(SECTOR_BYTES - offset % SECTOR_BYTES));
    let mut sectors = later.chunks(SECTOR_BYTES).chain([first]);
    sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
}

fn checksum(length: &[u8; 4], payload: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(length);
    hasher.update(payload);
    hasher.finalize().to_le_bytes()
}
