//! The mapping from paths to inodes, and the undo log of its unsynced changes.
//!
//! A creation, rename or removal becomes durable when its directory is synced. In a power failure,
//! each unsynced change survives or is lost independently. Survivors are reapplied in their
//! original order, and a rename or removal does nothing if its file isn't at the expected path.

use std::collections::BTreeMap;

use squall_system::FilePath;
use squall_system::files::parent_dir;

use super::PowerLossReport;
use super::outcome::{OpRandomness, Survival, Survivors};
use crate::rng::mix;

/// Identifies a file independently of its name.
pub(super) type InodeId = u32;

/// The directory entries of one disk. There are no hard links: each inode has at most one name.
#[derive(Clone, Debug, Default)]
pub(super) struct Namespace {
    names: BTreeMap<FilePath, InodeId>,
    /// The undo log, oldest change first.
    dirty: Vec<NameChange>,
}

#[derive(Clone, Debug)]
struct NameChange {
    randomness: OpRandomness,
    /// Whether an interrupted sync persisted this change while leaving other changes pending.
    durable: bool,
    /// Whether a faulty sync reported the change as durable without writing it.
    reported_durable: bool,
    inode: InodeId,
    kind: NameChangeKind,
}

#[derive(Clone, Debug)]
enum NameChangeKind {
    Create {
        path: FilePath,
    },
    Rename {
        from: FilePath,
        to: FilePath,
        /// The inode that the rename displaced, if any.
        replaced: Option<InodeId>,
    },
    Remove {
        path: FilePath,
    },
}

impl Namespace {
    #[inline]
    pub(super) fn find(&self, path: &str) -> Option<InodeId> {
        // Fast path: most lookups are for the newest log segment, which tends to sort last.
        match self.names.last_key_value() {
            Some((last, inode)) if **last == *path => Some(*inode),
            _ => self.names.get(path).copied(),
        }
    }

    /// Returns the paths of the files directly in `dir`, in ascending order.
    pub(super) fn list(&self, dir: &str) -> Vec<FilePath> {
        self.names.keys().filter(|path| parent_dir(path) == dir).cloned().collect()
    }

    pub(super) fn create(&mut self, path: &FilePath, inode: InodeId, randomness: OpRandomness) {
        assert!(!self.refers_to(inode), "cannot create {path}: inode {inode} already has a name");
        let before = self.names.insert(path.clone(), inode);
        assert!(before.is_none(), "{path} already exists");
        self.push(randomness, inode, NameChangeKind::Create { path: path.clone() });
    }

    /// Adds a directory entry that is already durable.
    pub(super) fn insert_durable(&mut self, path: &FilePath, inode: InodeId) {
        let before = self.names.insert(path.clone(), inode);
        assert!(before.is_none(), "{path} already exists");
    }

    /// Renames an existing file within its directory.
    pub(super) fn rename(&mut self, from: &FilePath, to: &FilePath, randomness: OpRandomness) {
        assert_eq!(parent_dir(from), parent_dir(to), "cannot rename across directories");
        assert_ne!(from, to, "cannot rename a file to its own name");
        let inode = self.names.remove(from).expect("the source of a rename exists");
        let replaced = self.names.insert(to.clone(), inode);
        assert_ne!(replaced, Some(inode), "{from} and {to} referred to the same inode");
        self.push(
            randomness,
            inode,
            NameChangeKind::Rename { from: from.clone(), to: to.clone(), replaced },
        );
    }

    /// Removes the directory entry for `path`, if it exists.
    pub(super) fn remove(&mut self, path: &FilePath, randomness: OpRandomness) {
        if let Some(inode) = self.names.remove(path) {
            self.push(randomness, inode, NameChangeKind::Remove { path: path.clone() });
        }
    }

    /// Makes the changes in `dir` durable. Returns the inodes that they removed or displaced, which
    /// the caller may be able to free.
    pub(super) fn sync(&mut self, dir: &str) -> Vec<InodeId> {
        let mut nameless = Vec::new();
        self.dirty.retain(|change| {
            if change.kind.directory() != dir {
                return true;
            }
            match change.kind {
                NameChangeKind::Create { .. } => {}
                NameChangeKind::Rename { replaced, .. } => nameless.extend(replaced),
                NameChangeKind::Remove { .. } => nameless.push(change.inode),
            }
            false
        });
        nameless
    }

    /// Makes a random subset of the changes in `dir` durable, as an interrupted sync does.
    pub(super) fn sync_some(&mut self, dir: &str, bits: u64) {
        for change in &mut self.dirty {
            if change.kind.directory() == dir && mix(bits ^ change.randomness.sectors) & 1 == 1 {
                change.durable = true;
            }
        }
    }

    /// Simulates a sync of `dir` that reports success but does nothing: flags its changes as
    /// acknowledged without making them durable.
    pub(super) fn pretend_sync(&mut self, dir: &str) {
        for change in &mut self.dirty {
            change.reported_durable |= change.kind.directory() == dir;
        }
    }

    /// Iterates over all paths and their inodes, in ascending order of path.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&FilePath, InodeId)> {
        self.names.iter().map(|(path, &inode)| (path, inode))
    }

    /// Returns `true` if a path refers to the inode, or could refer to it again after a power
    /// failure.
    pub(super) fn refers_to(&self, id: InodeId) -> bool {
        self.referenced().any(|inode| inode == id)
    }

    /// Iterates over all inodes that satisfy [`Self::refers_to`], possibly with duplicates.
    pub(super) fn referenced(&self) -> impl Iterator<Item = InodeId> {
        let replaced = self.dirty.iter().filter_map(|change| match change.kind {
            NameChangeKind::Rename { replaced, .. } => replaced,
            NameChangeKind::Create { .. } | NameChangeKind::Remove { .. } => None,
        });
        let changed = self.dirty.iter().map(|change| change.inode);
        self.names.values().copied().chain(changed).chain(replaced)
    }

    /// Simulates a power failure by undoing all unsynced directory changes, and then reapplying the
    /// ones that survive.
    pub(super) fn power_loss(&mut self, survivors: &mut Survivors<'_>, loss: &mut PowerLossReport) {
        let changes = std::mem::take(&mut self.dirty);
        for change in changes.iter().rev() {
            self.undo(change);
        }
        for change in &changes {
            // Directory entries are atomic, so a torn change counts as lost.
            if change.durable || survivors.decide(change.randomness, 1) == Survival::Whole {
                self.redo(change);
            } else {
                loss.lost_names += 1;
                loss.lost_after_sync += u32::from(change.reported_durable);
            }
        }
    }

    /// Asserts that no inode has two names.
    pub(super) fn assert_no_hard_links(&self) {
        let mut inodes: Vec<InodeId> = self.names.values().copied().collect();
        inodes.sort_unstable();
        assert!(inodes.is_sorted_by(|a, b| a < b), "an inode has two names: {:?}", self.names);
    }

    fn push(&mut self, randomness: OpRandomness, inode: InodeId, kind: NameChangeKind) {
        self.dirty.push(NameChange {
            randomness,
            durable: false,
            reported_durable: false,
            inode,
            kind,
        });
    }

    fn undo(&mut self, change: &NameChange) {
        let inode = change.inode;
        match &change.kind {
            NameChangeKind::Create { path } => {
                let undone = self.names.remove(path);
                assert_eq!(undone, Some(inode), "changes must be undone in reverse order");
            }
            NameChangeKind::Rename { from, to, replaced } => {
                let undone = self.names.remove(to);
                assert_eq!(undone, Some(inode), "changes must be undone in reverse order");
                if let Some(replaced) = *replaced {
                    self.names.insert(to.clone(), replaced);
                }
                let before = self.names.insert(from.clone(), inode);
                assert!(before.is_none(), "changes must be undone in reverse order");
            }
            NameChangeKind::Remove { path } => {
                let before = self.names.insert(path.clone(), inode);
                assert!(before.is_none(), "changes must be undone in reverse order");
            }
        }
    }

    fn redo(&mut self, change: &NameChange) {
        let inode = change.inode;
        match &change.kind {
            NameChangeKind::Create { path } => {
                self.names.insert(path.clone(), inode);
            }
            NameChangeKind::Rename { from, to, .. } => {
                if self.find(from) == Some(inode) {
                    self.names.remove(from);
                    self.names.insert(to.clone(), inode);
                }
            }
            NameChangeKind::Remove { path } => {
                if self.find(path) == Some(inode) {
                    self.names.remove(path);
                }
            }
        }
    }
}

impl NameChangeKind {
    fn directory(&self) -> &str {
        match self {
            NameChangeKind::Create { path } | NameChangeKind::Remove { path } => parent_dir(path),
            NameChangeKind::Rename { to, .. } => parent_dir(to),
        }
    }
}
