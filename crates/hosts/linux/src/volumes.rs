//! The volumes of a machine's [file system](squall_posix::fs).
//!
//! | Path | Contents |
//! |---|---|
//! | `/squall/data` | The node's simulated disk, and the initial working directory |
//! | `/squall/tmp` | Temporary files, which also appear in `/tmp` |
//! | `/squall/run` | Runtime files, which also appear in `/run` |
//!
//! The owner may add further volumes under `/squall`. All other paths are read-only.

use squall_posix::fs::{FileSystem, InodeId, Volume};
use squall_system::Nanos;

/// The directory that contains all volumes.
pub(crate) const MOUNT_POINT: &str = "/squall";

/// The path of the data directory.
pub const DATA: &str = "/squall/data";
const TEMPORARY: &str = "/squall/tmp";
const RUNTIME: &str = "/squall/run";

/// The directories of the host that the volumes of the same names replace.
pub(crate) const PRIVATE_DIRECTORIES: [&str; 2] = ["/run", "/tmp"];

/// Creates a file system with empty volumes, none of which is durable yet.
#[must_use]
pub fn create(seed: u64, now: Nanos) -> FileSystem {
    let mut fs = FileSystem::new(seed);
    fs.add_volume(MOUNT_POINT, Volume::ReadOnly, now);
    for path in [DATA, TEMPORARY, RUNTIME] {
        fs.add_volume(path, Volume::Temporary, now);
    }
    fs
}

/// Returns the data directory.
///
/// # Panics
///
/// Panics unless the file system is from [`create`].
#[must_use]
pub fn data_directory(fs: &FileSystem) -> InodeId {
    fs.volume_at(DATA).expect("every machine has a data directory")
}

/// Returns the temporary directory.
///
/// # Panics
///
/// Panics unless the file system is from [`create`].
#[must_use]
pub fn temporary_directory(fs: &FileSystem) -> InodeId {
    fs.volume_at(TEMPORARY).expect("every machine has a temporary directory")
}
