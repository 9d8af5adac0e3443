//! walogs, a write-ahead log that nobody here wrote and that calls [`std::fs`] itself. Its source is as it comes
//! from the registry, but for that import: see `tests/walogs/build.rs`.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;

use squall_kit::fs::{self, Disk, File};
use squall_scenario::DiskFaultKind;
use squall_system::{DiskHandle, Halt, Key, Value};
use walogs::{Wal, WalConfig, WalError};

use super::shelf::{Engine, Load, Outcome, Trouble, corrupt, disk_failed, storm, storms};

const LOG: &str = "data/log";

/// A store whose changes are the entries of a log. `SYNCS`: whether it syncs the files of a log that was opened,
/// because the log itself does not.
struct Logged<const SYNCS: bool> {
    disk: Disk,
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
    fn open(disk: DiskHandle, has_lived: bool) -> Result<Self, Halt> {
        let disk = Disk::new(disk);
        let (log, store) = disk.enter(|| {
            if has_lived && !fs::exists(LOG).map_err(disk_failed)? {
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

    fn get(&self, key: &Key) -> Result<Option<Value>, Trouble> {
        Ok(self.store.get(key).cloned())
    }

    fn set(&mut self, key: &Key, value: Option<&Value>) -> Result<(), Trouble> {
        let Logged { disk, log, store } = self;
        let appended = disk.enter(|| log.append(&encoded(key, value)));
        appended.map_err(|error| Trouble::Broken(broken(error)))?;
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

/// The length of the key, the key, whether there is a value, the value.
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

/// What it does not bear:
///
/// * After a sync that failed and dropped pages, a new start finds them in the cache and builds on them.
/// * Damage in its last file counts as a write that was cut off, and what comes after it is gone.
#[test]
fn an_engine_with_other_imports_is_struck_by_every_fault() {
    let not_borne = [DiskFaultKind::SyncDrops, DiskFaultKind::BitRot];
    storms::<Logged<true>>(0..60, (4, 700), &not_borne);
}

/// A mistake of walogs 0.1.0, which promises that every entry before the last one survives a crash. A process
/// is killed after it has made a file or written an entry, and before the sync. `Wal::open` then finds both in
/// the cache of the operating system and goes on with them, but syncs neither (steps 3 to 7 in its
/// `src/wal.rs`). The next loss of power takes the new file with all entries that were acknowledged since.
#[test]
fn a_log_that_was_opened_after_a_crash_loses_acknowledged_entries() {
    let failures = |storm: Storm| storm(DiskFaultKind::Slow, 0..400, (4, 700)).failures;
    assert!(!failures(storm::<Logged<false>>).is_empty());
    assert_eq!(failures(storm::<Logged<true>>), []);
}

type Storm = fn(DiskFaultKind, Range<u64>, Load) -> Outcome;
