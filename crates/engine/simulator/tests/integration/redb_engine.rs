//! Runs the unmodified redb storage engine on the simulated disk, with a backend built on
//! [`squall_kit::fs`].

use std::io;

use redb::{
    BackendError, Database, Durability, ReadableDatabase, ReadableTable, StorageBackend,
    TableDefinition,
};
use squall_kit::fs::{File, FileExt, MountedDisk, OpenOptions};
use squall_scenario::DiskFaultKind;
use squall_system::{DiskHandle, Halt, Key, Value};

use super::storage_engine::{
    Engine, EngineError, assert_tolerates_faults, corrupt, disk_failed, run_with_fault,
};

const PAIRS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("pairs");

/// A redb storage backend that mirrors the standard one, but uses a simulated file.
#[derive(Debug)]
struct Backend(File);

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write_all_at(data, offset)?)
    }
}

/// A key-value store backed by redb.
struct Redb {
    disk: MountedDisk,
    database: Database,
}

fn broken(error: impl Into<redb::Error>) -> Halt {
    match error.into() {
        redb::Error::Corrupted(what) => corrupt(what),
        other => disk_failed(other),
    }
}

impl Engine for Redb {
    fn open(disk: DiskHandle, has_prior_state: bool) -> Result<Self, Halt> {
        let disk = MountedDisk::new(disk);
        let database = disk.enter(|| {
            let open = || -> io::Result<(File, bool)> {
                let file = OpenOptions::new()
                    .read(true)
                    .write(true)
                    .create(true)
                    .open("data/store.redb")?;
                let is_new = file.metadata()?.len() == 0;
                File::open("data")?.sync_all()?;
                Ok((file, is_new))
            };
            let (file, is_new) = open().map_err(disk_failed)?;
            if is_new && has_prior_state {
                return Err(corrupt("the database is gone"));
            }
            Database::builder().create_with_backend(Backend(file)).map_err(broken)
        })?;
        Ok(Redb { disk, database })
    }

    fn get(&self, key: &Key) -> Result<Option<Value>, EngineError> {
        let read = || -> Result<Option<Value>, redb::Error> {
            match self.database.begin_read()?.open_table(PAIRS) {
                Ok(table) => {
                    Ok(table.get(&key[..])?.map(|held| Value::copy_from_slice(held.value())))
                }
                Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
                Err(error) => Err(error.into()),
            }
        };
        self.disk.enter(read).map_err(|error| EngineError::Broken(broken(error)))
    }

    fn set(&mut self, key: &Key, value: Option<&Value>) -> Result<(), EngineError> {
        let write = || -> Result<(), redb::Error> {
            let mut transaction = self.database.begin_write()?;
            transaction.set_durability(Durability::Immediate)?;
            {
                let mut table = transaction.open_table(PAIRS)?;
                match value {
                    Some(value) => drop(table.insert(&key[..], &value[..])?),
                    None => drop(table.remove(&key[..])?),
                }
            }
            transaction.commit()?;
            Ok(())
        };
        self.disk.enter(write).map_err(|error| EngineError::Broken(broken(error)))
    }
}

/// The faults that redb doesn't tolerate are outside its documented assumptions about the storage
/// medium:
///
/// * After a failed sync has dropped dirty pages, a restart finds them in the page cache and builds
///   on them. A later power failure then destroys every root.
/// * Reads don't verify checksums, so bit rot and misdirected writes return wrong data.
#[test]
#[ignore = "slow; run by cargo xtask nightly"]
fn redb_tolerates_expected_disk_faults() {
    let not_tolerated = [DiskFaultKind::SyncDrops, DiskFaultKind::BitRot, DiskFaultKind::Misdirect];
    assert_tolerates_faults::<Redb>(0..20, (64, 12_000), &not_tolerated);
}

/// redb grows its file in large steps, so many keys are needed to hit a full disk.
#[test]
fn a_full_disk_loses_nothing() {
    let outcome = run_with_fault::<Redb>(DiskFaultKind::Full, 0..crate::scaled(4), (400, 12_000));
    assert!(outcome.failures.is_empty(), "{:#?}", outcome.failures);
    assert!(outcome.injected > 0, "the disk never became full");
}
