//! The volumes of a machine's [file system](squall_posix::fs).
//!
//! | Path | Contents |
//! |---|---|
//! | `/squall/data` | The node's simulated disk, and the initial working directory |
//! | `/squall/tmp` | Temporary files, which also appear in `/tmp` |
//! | `/squall/config` | The files from the server's description |

use std::io;
use std::path::Path;

use squall_posix::fs::{FileSystem, InodeId, Volume};
use squall_system::Nanos;

/// The directory that contains all volumes.
pub(super) const MOUNT_POINT: &str = "/squall";

const DATA: &str = "/squall/data";
const TEMPORARY: &str = "/squall/tmp";
const CONFIG: &str = "/squall/config";

/// Creates a file system with empty volumes, none of which is durable yet.
pub(super) fn create(seed: u64, now: Nanos) -> FileSystem {
    let mut fs = FileSystem::new(seed);
    fs.add_volume(MOUNT_POINT, Volume::ReadOnly, now);
    for path in [DATA, TEMPORARY, CONFIG] {
        fs.add_volume(path, Volume::Temporary, now);
    }
    fs
}

pub(super) fn data_directory(fs: &FileSystem) -> InodeId {
    fs.volume_at(DATA).expect("every machine has a data directory")
}

/// Adds or replaces files with the given names and contents in the configuration directory.
pub(super) fn add_config_files(fs: &mut FileSystem, files: &[(String, String)], now: Nanos) {
    let directory = fs.volume_at(CONFIG).expect("every machine has a configuration directory");
    for (name, text) in files {
        fs.put_file(directory, name, text.as_bytes(), now);
    }
}

/// Replaces the host's directory `path` with a copy of the data directory.
pub(super) fn export(fs: &FileSystem, path: &Path) -> io::Result<()> {
    if path.exists() {
        std::fs::remove_dir_all(path)?;
    }
    fs.export(data_directory(fs), path)
}
