//! The volumes that a server's machines have in addition to [the standard ones](volumes), and
//! access to their files.
//!
//! | Path | Contents |
//! |---|---|
//! | `/squall/config` | The files from the server's description |
//! | `/squall/nodes` | For the operator's `check`, a copy of each node's data directory |

use std::io;
use std::path::Path;

use squall_linux::volumes::{self, DATA, data_directory, temporary_directory};
use squall_posix::fs::{Directory, FileSystem, Follow, Place, Volume};
use squall_system::{FileTree, Nanos, NodeId};

pub(crate) const CONFIG: &str = "/squall/config";
const NODES: &str = "/squall/nodes";

/// Creates a file system with empty volumes, none of which is durable yet.
pub(crate) fn create(seed: u64, now: Nanos) -> FileSystem {
    let mut fs = volumes::create(seed, now);
    fs.add_volume(CONFIG, Volume::Temporary, now);
    fs
}

/// Adds or replaces files with the given names and contents in the configuration directory.
pub(crate) fn add_config_files(fs: &mut FileSystem, files: &[(String, String)], now: Nanos) {
    let directory = fs.volume_at(CONFIG).expect("every machine has a configuration directory");
    for (name, text) in files {
        fs.put_file(directory, name, text.as_bytes(), now);
    }
}

/// Adds a copy of each of the nodes' `disks`.
pub(crate) fn add_copies(fs: &mut FileSystem, disks: &[(NodeId, FileTree)], now: Nanos) {
    fs.add_volume(NODES, Volume::ReadOnly, now);
    for (node, tree) in disks {
        let root = fs.add_volume(&format!("{NODES}/n{node}"), Volume::Temporary, now);
        fs.fill(root, tree, now);
    }
}

/// Returns the first `len` bytes of a file in the data directory.
pub(crate) fn read_data_file(fs: &FileSystem, name: &str, len: u64) -> Option<Vec<u8>> {
    let place = fs.resolve(&Directory::root(), &format!("{DATA}/{name}"), Follow::Yes).ok()?;
    let Place::Own(entry) = place else { return None };
    fs.read(&fs.open_file(entry.inode().ok()?), 0, len).ok()
}

/// Returns the path and the first `len` bytes of each temporary file that is not empty.
pub(crate) fn temporary_files(fs: &FileSystem, len: u64) -> Vec<(String, Vec<u8>)> {
    let files = fs.walk(temporary_directory(fs)).into_iter().filter_map(|(path, inode)| {
        let bytes = fs.read(&fs.open_file(inode), 0, len).ok().filter(|bytes| !bytes.is_empty())?;
        Some((format!("/tmp/{path}"), bytes))
    });
    files.collect()
}

/// Replaces the host's directory `path` with a copy of the data directory.
pub(crate) fn export(fs: &FileSystem, path: &Path) -> io::Result<()> {
    if path.exists() {
        std::fs::remove_dir_all(path)?;
    }
    fs.export(data_directory(fs), path)
}
