//! Tests the synchronous disk API with a small log-structured store, which must neither lose nor
//! invent data under any disk fault or crash.

use std::collections::BTreeMap;

use super::storage_engine::{Engine, EngineError, corrupt, disk_failed};
use squall_system::{Digest, DiskError, DiskHandle, Halt, Key, Value};

const LOG: &str = "data/log";
/// The temporary file to which the log is rewritten on startup.
const NEXT: &str = "data/next";
/// The size of a record header: a checksum, the key length and the value length.
const HEAD: usize = 16;
/// The value length that marks a deletion.
const ABSENT: u32 = u32::MAX;

/// An append-only log with an in-memory index of each key's latest record.
struct Log {
    disk: DiskHandle,
    places: BTreeMap<Key, (u64, usize)>,
    len: u64,
}

impl Engine for Log {
    /// Opens the store by copying all valid records into a new log. This drops a torn tail, and
    /// avoids relying on data that a failed sync may have discarded.
    fn open(disk: DiskHandle, has_prior_state: bool) -> Result<Self, Halt> {
        let old = disk.read(LOG).map_err(disk_failed)?;
        if old.is_none() && has_prior_state {
            return Err(corrupt("the log is gone"));
        }
        let mut store = BTreeMap::new();
        let mut rest = &old.unwrap_or_default()[..];
        while let Some((key, value, after)) = record(rest) {
            store.insert(key, value);
            rest = after;
        }
        // An unsynced last record may be torn, but a valid record after it indicates corruption.
        if (1..rest.len()).any(|from| record(&rest[from..]).is_some()) {
            return Err(corrupt("a record is damaged"));
        }
        let mut log = Log { disk, places: BTreeMap::new(), len: 0 };
        log.renew(store).map_err(disk_failed)?;
        Ok(log)
    }

    fn get(&self, key: &Key) -> Result<Option<Value>, EngineError> {
        let Some(&(at, len)) = self.places.get(key) else { return Ok(None) };
        let mut bytes = vec![0; len];
        match self.disk.read_at(LOG, at, &mut bytes) {
            Ok(read) => assert_eq!(read, Some(len), "the log was truncated unexpectedly"),
            Err(_) => return Err(EngineError::Refused),
        }
        match record(&bytes) {
            Some((found, value, _)) if found == *key => Ok(value),
            _ => Err(EngineError::Broken(corrupt("a value is damaged"))),
        }
    }

    fn set(&mut self, key: &Key, value: Option<&Value>) -> Result<(), EngineError> {
        let bytes = encoded(key, value);
        if self.disk.append(LOG, &bytes).is_err() {
            // Truncate the partial record, so that the write definitely had no effect.
            let undone = self.disk.truncate(LOG, self.len);
            return Err(undone
                .map_or_else(|e| EngineError::Broken(disk_failed(e)), |()| EngineError::Refused));
        }
        self.disk.sync(LOG).map_err(|error| EngineError::Broken(disk_failed(error)))?;
        self.places.insert(key.clone(), (self.len, bytes.len()));
        self.len += bytes.len() as u64;
        Ok(())
    }
}

impl Log {
    fn renew(&mut self, store: BTreeMap<Key, Option<Value>>) -> Result<(), DiskError> {
        self.disk.remove(NEXT)?;
        self.disk.append(NEXT, &[])?;
        for (key, value) in store {
            let bytes = encoded(&key, value.as_ref());
            self.disk.append(NEXT, &bytes)?;
            self.places.insert(key, (self.len, bytes.len()));
            self.len += bytes.len() as u64;
        }
        self.disk.sync(NEXT)?;
        self.disk.rename(NEXT, LOG)?;
        self.disk.sync_dir("data")
    }
}

fn encoded(key: &Key, value: Option<&Value>) -> Vec<u8> {
    let len = value.map_or(ABSENT, |value| value.len() as u32);
    let mut bytes = vec![0; 8];
    bytes.extend((key.len() as u32).to_le_bytes());
    bytes.extend(len.to_le_bytes());
    bytes.extend([&key[..], value.map_or(&[], |value| value)].concat());
    let hash = Digest::new().add_bytes(&bytes[8..]).finish();
    bytes[..8].copy_from_slice(&hash.to_le_bytes());
    bytes
}

/// Decodes the first record and returns it with the remaining bytes. Returns `None` if it is
/// incomplete or corrupt.
fn record(bytes: &[u8]) -> Option<(Key, Option<Value>, &[u8])> {
    let (head, rest) = bytes.split_at_checked(HEAD)?;
    let number = |at: usize| {
        u32::from_le_bytes(head[at..at + 4].try_into().expect("the slice has four bytes"))
    };
    let (key_len, value_len) = (number(8) as usize, number(12));
    let value_bytes = if value_len == ABSENT { 0 } else { value_len as usize };
    let (key, rest) = rest.split_at_checked(key_len)?;
    let (value, rest) = rest.split_at_checked(value_bytes)?;
    let content = &bytes[8..HEAD + key_len + value_bytes];
    let is_whole = head[..8] == Digest::new().add_bytes(content).finish().to_le_bytes();
    let value = (value_len != ABSENT).then(|| Value::copy_from_slice(value));
    is_whole.then(|| (Key::copy_from_slice(key), value, rest))
}

#[test]
fn log_store_survives_every_disk_fault() {
    super::storage_engine::assert_tolerates_faults::<Log>(0..crate::scaled(15), (4, 700), &[]);
}
