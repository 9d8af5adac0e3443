//! A node's data directory, with its lock and metadata file.
//!
//! ```text
//! lock      locked while a process is using the directory
//! raftkv    metadata: the node and cluster that own the directory, and its history
//! wal/      the write-ahead log
//! snap/     snapshots
//! ```
//!
//! The metadata protects against several operator errors and failures:
//!
//! * Only one process can use the directory. The operating system releases the lock when that
//!   process exits, even after a crash.
//! * The directory is bound to one node id and one [`ClusterId`].
//! * A directory that lost its log is not mistaken for a new one. `has_been_active` is made durable
//!   before the node sends its first message or reply, and from then on an empty log is an error.
//! * If the whole directory is lost, the node refuses to start. A replacement that is bootstrapped
//!   anyway gets a different random disk id, which the other members detect (see
//!   [`crate::first_start`]).

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use squall_system::{NodeId, Random};

use crate::cluster_id::{ClusterId, Founders};
use crate::random::OsRandom;

/// The version of the metadata format. An optional field can be added without changing it.
const FORMAT: u64 = 5;
/// The name of the temporary file that new metadata is written to before it is renamed into place.
const TEMPORARY_FILE: &str = "raftkv.tmp";

/// A data directory that this process has locked.
pub(crate) struct DataDir {
    path: PathBuf,
    meta: DirMetadata,
    _lock: File,
}

/// The contents of the metadata file, `raftkv`, which is stored as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DirMetadata {
    format: u64,
    /// The node that owns the directory.
    pub(crate) id: NodeId,
    /// The cluster name.
    pub(crate) cluster: String,
    /// The cluster's ID, or `None` until the node's first start is complete.
    pub(crate) cluster_id: Option<ClusterId>,
    /// The disks of the cluster's founders. A founder records them before it has a cluster ID. They
    /// are unknown if the cluster's ID was derived from its flags, as in the first releases.
    pub(crate) founders: Option<Founders>,
    /// The disk ID with which each added member has asked this node to register it.
    #[serde(default)]
    pub(crate) registered_disks: BTreeMap<NodeId, u64>,
    /// The peer URL of each member that has announced one that was neither in the store nor in
    /// `--cluster`.
    #[serde(default)]
    pub(crate) moved_members: BTreeMap<NodeId, String>,
    /// A random ID for this directory, which lets peers detect that the directory has been
    /// replaced.
    pub(crate) disk: u64,
    /// The number of times that a node has started on this directory, including `--bootstrap`.
    pub(crate) starts: u64,
    /// Whether a node that used this directory may have sent a message to a peer or a reply to a
    /// client.
    pub(crate) has_been_active: bool,
    /// Whether a node may still start on this directory.
    pub(crate) state: DirState,
}

/// Whether a data directory is still usable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DirState {
    #[default]
    Usable,
    /// The cluster has committed another disk ID for this node, or entries that the node had
    /// acknowledged and that are missing from this directory.
    Wiped,
}

impl DataDir {
    /// Locks the data directory, creating it if necessary.
    ///
    /// # Errors
    ///
    /// Fails if the directory is in use, belongs to another node or cluster or has an unknown format,
    /// or if an I/O error occurs.
    pub(crate) fn open(path: &Path, id: NodeId, cluster: &str) -> Result<Self, String> {
        let failed = |what: &str, error| format!("{}: {what}: {error}", path.display());
        // Keep the stored data private to this user.
        let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
        made.map_err(|error| failed("cannot create the directory", error))?;
        if fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none()) {
            // The operator may have created it for this node. If another user owns it, this fails
            // and the mode is left alone.
            let _ = fs::set_permissions(path, Permissions::from_mode(0o700));
        }

        let lock = lock(path)?;
        // An interrupted metadata update may have left this behind.
        let _ = fs::remove_file(path.join(TEMPORARY_FILE));

        let meta = match DirMetadata::read(path)? {
            Some(meta) => meta,
            None if fs::read_dir(path.join("wal")).is_ok_and(|mut log| log.next().is_some()) => {
                return Err(format!(
                    "{}: the data directory has a log but no metadata file `raftkv`, so its node and \
                     cluster are unknown",
                    path.display()
                ));
            }
            None => {
                sync_parent(path)
                    .map_err(|error| failed("failed to sync the parent directory", error))?;
                let cluster = cluster.to_owned();
                let disk = OsRandom.next_u64();
                DirMetadata { format: FORMAT, id, cluster, disk, ..DirMetadata::default() }
            }
        };

        if meta.id != id {
            let theirs = meta.id;
            return Err(format!(
                "{}: this data directory belongs to node {theirs}, not node {id}",
                path.display()
            ));
        }
        if meta.cluster != cluster {
            let theirs = &meta.cluster;
            let path = path.display();
            return Err(format!(
                "{path}: this data directory belongs to cluster \"{theirs}\", not \"{cluster}\""
            ));
        }
        Ok(DataDir { path: path.to_owned(), meta, _lock: lock })
    }

    /// Checks that the directory has not been marked as unusable. If it has, returns an error that
    /// explains how to recover.
    pub(crate) fn check_usable(&self) -> Result<(), String> {
        if self.meta.state == DirState::Usable {
            return Ok(());
        }
        Err(format!(
            "{}: a peer reported that this node has lost its original data; remove node {} from \
             the cluster, and add it under a new id with another data directory",
            self.path.display(),
            self.meta.id
        ))
    }

    pub(crate) fn meta(&self) -> &DirMetadata {
        &self.meta
    }

    /// Durably records the list of founders that this node will confirm to the others.
    ///
    /// # Panics
    ///
    /// Panics if a list has already been recorded, since confirming two could found two clusters.
    pub(crate) fn record_founders(&mut self, founders: Founders) -> Result<(), String> {
        assert!(self.meta.founders.is_none(), "the founders have already been recorded");
        self.update(|meta| meta.founders = Some(founders))
    }

    /// Durably binds the directory to the cluster that it has founded or joined.
    pub(crate) fn enter_cluster(
        &mut self,
        cluster_id: ClusterId,
        founders: Option<Founders>,
    ) -> Result<(), String> {
        assert!(self.meta.cluster_id.is_none(), "the directory already belongs to a cluster");
        self.update(|meta| {
            meta.cluster_id = Some(cluster_id);
            meta.founders = founders;
        })
    }

    /// Durably records the disk ID of a node that is joining, unless it already has one.
    pub(crate) fn register_disk(&mut self, id: NodeId, disk: u64) -> Result<(), String> {
        if self.meta.registered_disks.contains_key(&id) {
            return Ok(());
        }
        self.update(|meta| {
            meta.registered_disks.insert(id, disk);
        })
    }

    /// Durably records a member's new peer URL. Writes nothing if it is already known.
    pub(crate) fn record_move(&mut self, id: NodeId, url: String) -> Result<(), String> {
        if self.meta.moved_members.get(&id) == Some(&url) {
            return Ok(());
        }
        self.update(|meta| {
            meta.moved_members.insert(id, url);
        })
    }

    /// Durably gives the directory a new cluster ID, so that the former members can no longer
    /// connect to this node.
    pub(crate) fn start_new_cluster(&mut self) -> Result<(), String> {
        self.update(|meta| {
            meta.cluster_id = Some(ClusterId::random());
            meta.state = DirState::Usable;
        })
    }

    /// Durably increments the start counter.
    pub(crate) fn increment_start_count(&mut self) -> Result<(), String> {
        self.update(|meta| meta.starts += 1)
    }

    /// Durably records that the node is about to send messages or replies.
    pub(crate) fn mark_active(&mut self) -> Result<(), String> {
        if self.meta.has_been_active {
            return Ok(());
        }
        self.update(|meta| meta.has_been_active = true)
    }

    /// Durably marks the directory as unusable, so that a node refuses to start on it.
    pub(crate) fn mark_unusable(&mut self) -> Result<(), String> {
        self.update(|meta| meta.state = DirState::Wiped)
    }

    /// Changes the metadata. The change only becomes visible once it is durable, so that a failed
    /// write is never taken for a success.
    fn update(&mut self, change: impl FnOnce(&mut DirMetadata)) -> Result<(), String> {
        let mut meta = self.meta.clone();
        change(&mut meta);
        meta.write(&self.path)?;
        self.meta = meta;
        Ok(())
    }
}

fn lock(path: &Path) -> Result<File, String> {
    let file = path.join("lock");
    let failed = |error| format!("{}: {error}", file.display());
    let lock = File::options().create(true).truncate(false).write(true).open(&file);
    let lock = lock.map_err(failed)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => {
            Err(format!("{}: another process is using this data directory", path.display()))
        }
        Err(TryLockError::Error(error)) => Err(failed(error)),
    }
}

/// Syncs the parent of `path`, so that a newly created name survives a power failure.
fn sync_parent(path: &Path) -> std::io::Result<()> {
    let parent = path.canonicalize()?;
    match parent.parent() {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

impl DirMetadata {
    /// Reads the metadata of the directory at `path`, or returns `None` if it has none yet.
    ///
    /// # Errors
    ///
    /// Fails if the file is unreadable or malformed.
    pub(crate) fn read(path: &Path) -> Result<Option<DirMetadata>, String> {
        let file = path.join("raftkv");
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("{}: {error}", file.display())),
        };
        DirMetadata::parse(&text)
            .map(Some)
            .map_err(|reason| format!("{}: {reason}", file.display()))
    }

    fn parse(text: &str) -> Result<DirMetadata, String> {
        let invalid = |error| format!("invalid metadata: {error}");
        let document: serde_json::Value = serde_json::from_str(text).map_err(invalid)?;

        if document["format"] != FORMAT {
            return Err(format!(
                "unsupported format version {}; this build supports version {FORMAT}",
                document["format"]
            ));
        }
        serde_json::from_value(document).map_err(invalid)
    }

    fn write(&self, path: &Path) -> Result<(), String> {
        let file = path.join("raftkv");
        let temporary = path.join(TEMPORARY_FILE);
        let written = File::create(&temporary).and_then(|mut out| {
            out.write_all(&serde_json::to_vec(self)?)?;
            out.sync_all()?;
            fs::rename(&temporary, &file)?;
            File::open(path)?.sync_all()
        });
        written.map_err(|error| format!("{}: {error}", file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata() -> DirMetadata {
        DirMetadata {
            format: FORMAT,
            id: 3,
            cluster: "a b".into(),
            cluster_id: Some(ClusterId::random()),
            founders: Some(Founders(vec![u64::MAX, 4, 5])),
            registered_disks: BTreeMap::from([(4, 6)]),
            moved_members: BTreeMap::from([(1, "http://127.0.0.1:9".into())]),
            disk: 5,
            starts: 7,
            has_been_active: true,
            state: DirState::Wiped,
        }
    }

    #[test]
    fn metadata_round_trips() {
        for meta in [metadata(), DirMetadata { cluster_id: None, ..metadata() }] {
            assert_eq!(DirMetadata::parse(&serde_json::to_string(&meta).unwrap()), Ok(meta));
        }
    }

    #[test]
    fn other_formats_and_truncated_files_are_rejected() {
        let text = serde_json::to_string(&metadata()).unwrap();
        let newer = DirMetadata::parse(&text.replace(r#""format":5"#, r#""format":6"#));
        assert!(newer.unwrap_err().starts_with("unsupported format version 6"));
        for cut in 0..text.len() {
            assert!(DirMetadata::parse(&text[..cut]).is_err(), "{:?}", &text[..cut]);
        }
    }
}
