//! Runs walogs, a third-party write-ahead log, on the simulated disk. Its source is unmodified
//! except for the `std::fs` imports, which a build script redirects.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;

use squall_kit::fs::{self, File, MountedDisk};
use squall_scenario::DiskFaultKind;
use squall_system::{DiskHandle, Halt, Key, Value};
use walogs::{Wal, WalConfig, WalError};

use super::storage_engine::{
    Engine, EngineError, Load, Outcome, assert_tolerates_faults, corrupt, disk_failed,
    run_with_fault,
};

const LOG: &str = "data/log";

/// A key-value store built on the walogs write-ahead log. If `SYNCS` is true, it syncs the log's
/// files after opening them, which walogs itself doesn't do.
struct Logged<const SYNCS: bool> {
    disk: MountedDisk,
    log: Wal,
    store: BTreeMap<Key, Value>,
}

fn broken(error: WalError) -> Halt {
    match error {
        WalError::Io(error) => disk_failed(error),
        other => corrupt(other),
    }
}

impl<const SYNCS: bool> Engine for Logged<SYNCS> {
    fn open(disk: DiskHandle, has_prior_state: bool) -> Result<Self, Halt> {
        let disk = MountedDisk::new(disk);
        let (log, store) = disk.enter(|| {
            if has_prior_state && !fs::exists(LOG).map_err(disk_failed)? {
                return Err(corrupt("the log is gone"));
            }
            let config = WalConfig { max_segment_size: Some(20_000) };
            let log = Wal::open_with_config(Path::new(LOG), config).map_err(broken)?;
            if SYNCS {
                sync_files().map_err(disk_failed)?;
            }
            let mut store = BTreeMap::new();
            for entry in log.iter() {
                let (_, entry) = entry.map_err(broken)?;
                match decoded(&entry) {
                    (key, Some(value)) => store.insert(key, value),
                    (key, None) => store.remove(&key),
                };
            }
            Ok((log, store))
        })?;
        Ok(Logged { disk, log, store })
    }

    fn get(&self, key: &Key) -> Result<Option<Value>, EngineError> {
        Ok(self.store.get(key).cloned())
    }

    fn set(&mut self, key: &Key, value: Option<&Value>) -> Result<(), EngineError> {
        let Logged { disk, log, store } = self;
        let appended = disk.enter(|| log.append(&encoded(key, value)));
        appended.map_err(|error| EngineError::Broken(broken(error)))?;
        match value {
            Some(value) => store.insert(key.clone(), value.clone()),
            None => store.remove(key),
        };
        Ok(())
    }
}

fn sync_files() -> io::Result<()> {
    for file in fs::read_dir(LOG)? {
        File::open(file?.path())?.sync_all()?;
    }
    File::open(LOG)?.sync_all()
}

/// Encodes an entry as the key length, the key, a presence flag and the value.
fn encoded(key: &Key, value: Option<&Value>) -> Vec<u8> {
    let len = u8::try_from(key.len()).expect("keys are short");
    let value = value.map(|value| [&[1], &value[..]].concat());
    [&[len], &key[..], &value.unwrap_or_else(|| vec![0])].concat()
}

fn decoded(entry: &[u8]) -> (Key, Option<Value>) {
    let (key, rest) = entry[1..].split_at(usize::from(entry[0]));
    let value = (rest[0] == 1).then(|| Value::copy_from_slice(&rest[1..]));
    (Key::copy_from_slice(key), value)
}

/// walogs doesn't tolerate two kinds of fault:
///
/// * After a failed sync has dropped dirty pages, a restart finds them in the page cache and builds
///   on them.
/// * Corruption in the last segment is treated as a torn write, which discards all later entries.
#[test]
fn walogs_tolerates_expected_disk_faults() {
    let not_tolerated = [DiskFaultKind::SyncDrops, DiskFaultKind::BitRot];
    assert_tolerates_faults::<Logged<true>>(0..crate::scaled(30), (4, 700), &not_tolerated);
}

/// Reproduces a durability bug in walogs 0.1.0. A process is killed after creating a segment or
/// writing an entry, but before the sync. `Wal::open` finds the data in the page cache and
/// continues without syncing it. The next power failure then loses the new segment, including all
/// entries acknowledged since.
#[test]
fn walogs_loses_acknowledged_entries_after_reopen() {
    let failures = |sweep: FaultSweep| sweep(DiskFaultKind::Slow, 0..400, (4, 700)).failures;
    assert!(!failures(run_with_fault::<Logged<false>>).is_empty());
    assert_eq!(failures(run_with_fault::<Logged<true>>), []);
}

type FaultSweep = fn(DiskFaultKind, Range<u64>, Load) -> Outcome;
