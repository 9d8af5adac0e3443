//! The names of files, as the operating system shows them, and how to undo what is not durable.
//!
//! A change of a name is durable after a sync of its directory. Each one that is not survives a
//! loss of power or not, by itself; the survivors are applied in their order, and one whose
//! file is no longer there does nothing.

use std::collections::BTreeMap;

use squall_system::FilePath;
use squall_system::files::directory;

use super::Loss;
use super::fate::{OperationDraws, Survival, Survivors};
use crate::chance::mix;

/// Names a file whatever it is called.
pub(super) type InodeId = u32;

/// All names of one disk.
///
/// * No two names lead to the same file.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    names: BTreeMap<FilePath, InodeId>,
    /// Changes that are not durable, the oldest first.
    dirty: Vec<Change>,
}

#[derive(Clone, Debug)]
struct Change {
    draws: OperationDraws,
    /// Whether an interrupted sync has made the change durable.
    settled: bool,
    /// Whether a lying sync has called it durable.
    promised: bool,
    inode: InodeId,
    kind: Kind,
}

#[derive(Clone, Debug)]
enum Kind {
    Create {
        path: FilePath,
    },
    Rename {
        from: FilePath,
        to: FilePath,
        /// The file that had the new name before.
        replaced: Option<InodeId>,
    },
    Remove {
        path: FilePath,
    },
}

impl Names {
    #[inline]
    pub(super) fn find(&self, path: &str) -> Option<InodeId> {
        // Most calls are for the newest segment of a log.
        match self.names.last_key_value() {
            Some((last, inode)) if **last == *path => Some(*inode),
            _ => self.names.get(path).copied(),
        }
    }

    /// The paths directly in a directory, ascending.
    pub(super) fn list(&self, dir: &str) -> Vec<FilePath> {
        self.names.keys().filter(|path| directory(path) == dir).cloned().collect()
    }

    pub(super) fn create(&mut self, path: &FilePath, inode: InodeId, draws: OperationDraws) {
        assert!(!self.refers_to(inode), "the new file {path} is inode {inode}, which has a name");
        let before = self.names.insert(path.clone(), inode);
        assert!(before.is_none(), "{path} is there already");
        self.push(draws, inode, Kind::Create { path: path.clone() });
    }

    /// A durable name, as if it had always been there.
    pub(super) fn hold(&mut self, path: &FilePath, inode: InodeId) {
        let before = self.names.insert(path.clone(), inode);
        assert!(before.is_none(), "{path} is there already");
    }

    /// Moves a name, which must be there, within its directory.
    pub(super) fn rename(&mut self, from: &FilePath, to: &FilePath, draws: OperationDraws) {
        assert_eq!(directory(from), directory(to), "a rename leaves its directory");
        assert_ne!(from, to, "a file is renamed to its own name");
        let inode = self.names.remove(from).expect("the name to be changed is there");
        let replaced = self.names.insert(to.clone(), inode);
        assert_ne!(replaced, Some(inode), "{from} and {to} were the same file");
        self.push(draws, inode, Kind::Rename { from: from.clone(), to: to.clone(), replaced });
    }

    /// Removes a name, if it is there.
    pub(super) fn remove(&mut self, path: &FilePath, draws: OperationDraws) {
        if let Some(inode) = self.names.remove(path) {
            self.push(draws, inode, Kind::Remove { path: path.clone() });
        }
    }

    /// Makes the names in a directory durable; returns the files that may have no name now.
    pub(super) fn sync(&mut self, dir: &str) -> Vec<InodeId> {
        let mut nameless = Vec::new();
        self.dirty.retain(|change| {
            if change.kind.directory() != dir {
                return true;
            }
            match change.kind {
                Kind::Create { .. } => {}
                Kind::Rename { replaced, .. } => nameless.extend(replaced),
                Kind::Remove { .. } => nameless.push(change.inode),
            }
            false
        });
        nameless
    }

    /// Makes some changes in a directory durable, chosen by `bits`.
    pub(super) fn sync_some(&mut self, dir: &str, bits: u64) {
        for change in &mut self.dirty {
            if change.kind.directory() == dir && mix(bits ^ change.draws.sectors) & 1 == 1 {
                change.settled = true;
            }
        }
    }

    /// Calls the names in a directory durable and makes none so.
    pub(super) fn promise(&mut self, dir: &str) {
        for change in &mut self.dirty {
            change.promised |= change.kind.directory() == dir;
        }
    }

    /// Every name with its file, ascending.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&FilePath, InodeId)> {
        self.names.iter().map(|(path, &inode)| (path, inode))
    }

    /// Whether a name leads to the file, or might after a loss of power.
    pub(super) fn refers_to(&self, id: InodeId) -> bool {
        self.referred().any(|inode| inode == id)
    }

    /// All such files, some of them more than once.
    pub(super) fn referred(&self) -> impl Iterator<Item = InodeId> {
        let replaced = self.dirty.iter().filter_map(|change| match change.kind {
            Kind::Rename { replaced, .. } => replaced,
            Kind::Create { .. } | Kind::Remove { .. } => None,
        });
        let changed = self.dirty.iter().map(|change| change.inode);
        self.names.values().copied().chain(changed).chain(replaced)
    }

    /// Undoes every change that is not durable and applies those again that survive.
    pub(super) fn power_loss(&mut self, survivors: &mut Survivors<'_>, loss: &mut Loss) {
        let changes = std::mem::take(&mut self.dirty);
        for change in changes.iter().rev() {
            self.undo(change);
        }
        for change in &changes {
            // A name has one sector: it is there or not, it cannot be torn.
            if change.settled || survivors.decide(change.draws, 1) == Survival::Whole {
                self.redo(change);
            } else {
                loss.lost_names += 1;
                loss.broken_promises += u32::from(change.promised);
            }
        }
    }

    /// No two names lead to the same file.
    pub(super) fn assert_single(&self) {
        let mut inodes: Vec<InodeId> = self.names.values().copied().collect();
        inodes.sort_unstable();
        assert!(inodes.is_sorted_by(|a, b| a < b), "a file has two names: {:?}", self.names);
    }

    fn push(&mut self, draws: OperationDraws, inode: InodeId, kind: Kind) {
        self.dirty.push(Change { draws, settled: false, promised: false, inode, kind });
    }

    fn undo(&mut self, change: &Change) {
        let inode = change.inode;
        match &change.kind {
            Kind::Create { path } => {
                let undone = self.names.remove(path);
                assert_eq!(undone, Some(inode), "the last change is undone first");
            }
            Kind::Rename { from, to, replaced } => {
                let undone = self.names.remove(to);
                assert_eq!(undone, Some(inode), "the last change is undone first");
                if let Some(replaced) = *replaced {
                    self.names.insert(to.clone(), replaced);
                }
                let before = self.names.insert(from.clone(), inode);
                assert!(before.is_none(), "the last change is undone first");
            }
            Kind::Remove { path } => {
                let before = self.names.insert(path.clone(), inode);
                assert!(before.is_none(), "the last change is undone first");
            }
        }
    }

    fn redo(&mut self, change: &Change) {
        let inode = change.inode;
        match &change.kind {
            Kind::Create { path } => {
                self.names.insert(path.clone(), inode);
            }
            Kind::Rename { from, to, .. } => {
                if self.find(from) == Some(inode) {
                    self.names.remove(from);
                    self.names.insert(to.clone(), inode);
                }
            }
            Kind::Remove { path } => {
                if self.find(path) == Some(inode) {
                    self.names.remove(path);
                }
            }
        }
    }
}

impl Kind {
    fn directory(&self) -> &str {
        match self {
            Kind::Create { path } | Kind::Remove { path } => directory(path),
            Kind::Rename { to, .. } => directory(to),
        }
    }
}
