//! The tree of directories, and the undo log of its unsynced changes.
//!
//! With a journal, the log is the journal: a power failure keeps a prefix of it, and a commit makes
//! a prefix durable.
//!
//! Without one, a change becomes durable when its directory is synced, and each unsynced change
//! survives or is lost independently. Survivors are reapplied in their original order, and a rename
//! or removal does nothing if its file isn't at the expected path. That alone could detach a
//! subtree, for example if the removal of a directory survived but the move of its last file did
//! not. A change that involves more than one directory is therefore a *barrier*: it is durable only
//! if all earlier changes are, and if it is lost, so are all later ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use squall_system::FilePath;
use squall_system::files::parent_dir;

use super::outcome::{Stamp, Survival, surviving_prefix};
use super::{DiskOptions, PowerLossReport};
use crate::rng::mix;

/// Identifies a file other than a directory, independently of its names.
pub(super) type InodeId = u32;

pub(super) type DirectoryId = u64;

pub(super) const ROOT: DirectoryId = 0;

/// The file or directory that a name refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    File(InodeId),
    Directory(DirectoryId),
}

/// A name within a directory.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    directory: DirectoryId,
    /// The full path at the time of the change. Its last component is the name.
    path: FilePath,
}

impl Slot {
    fn name(&self) -> &str {
        file_name(&self.path)
    }
}

#[derive(Clone, Debug, Default)]
struct Directory {
    mode: Option<u32>,
    entries: BTreeMap<Arc<str>, Target>,
}

/// The directories of one disk.
#[derive(Clone, Debug)]
pub(super) struct Namespace {
    /// All directories that have a name, or may have one again after a power failure.
    directories: BTreeMap<DirectoryId, Directory>,
    last_directory: DirectoryId,
    /// The undo log, oldest change first.
    dirty: Vec<NameChange>,
}

/// A change that moves `target` between two names. A creation or link has no `from`, and a removal
/// has no `to`. A change with neither is the journal's record of a resizing.
#[derive(Clone, Debug)]
struct NameChange {
    stamp: Stamp,
    /// Whether an interrupted sync persisted this change while leaving other changes pending.
    durable: bool,
    /// Whether the change survives the imminent power failure, whatever happens to the earlier ones.
    is_spared: bool,
    /// Whether a faulty sync reported the change as durable without writing it.
    reported_durable: bool,
    target: Target,
    from: Option<Slot>,
    to: Option<Slot>,
    /// The previous target of `to`.
    replaced: Option<Target>,
}

impl NameChange {
    /// Returns whether a sync of a directory covers this change, if it ends at the sequence number
    /// `last`.
    fn is_synced_by(&self, id: DirectoryId, last: u64) -> bool {
        self.is_in(id) && self.stamp.sequence <= last
    }

    fn slots(&self) -> impl Iterator<Item = &Slot> {
        self.from.iter().chain(&self.to)
    }

    fn is_in(&self, directory: DirectoryId) -> bool {
        self.slots().any(|slot| slot.directory == directory)
    }

    fn is_barrier(&self) -> bool {
        self.from.as_ref().is_some_and(|from| {
            matches!(self.target, Target::Directory(_))
                || self.to.as_ref().is_some_and(|to| to.directory != from.directory)
        })
    }

    /// Returns the file or directory that lost a name in this change.
    fn unlinked(&self) -> Option<Target> {
        let is_removal = self.from.is_some() && self.to.is_none();
        match self.replaced {
            None if is_removal => Some(self.target),
            replaced => replaced,
        }
    }
}

/// The consequences of making some changes durable.
#[derive(Default)]
pub(super) struct Settled {
    /// The paths of the directories that changed.
    pub(super) directories: BTreeSet<FilePath>,
    /// The files that lost a name, and to which no unsynced change refers, in order of the changes.
    pub(super) unlinked: Vec<InodeId>,
}

impl Default for Namespace {
    fn default() -> Self {
        Namespace {
            directories: BTreeMap::from([(ROOT, Directory::default())]),
            last_directory: ROOT,
            dirty: Vec::new(),
        }
    }
}

impl Namespace {
    /// Returns the target of `path`. The empty path is the top-level directory.
    pub(super) fn find(&self, path: &str) -> Option<Target> {
        path.split_terminator('/').try_fold(Target::Directory(ROOT), |parent, name| match parent {
            Target::Directory(id) => self.directories[&id].entries.get(name).copied(),
            Target::File(_) => None,
        })
    }

    pub(super) fn find_file(&self, path: &str) -> Option<InodeId> {
        match self.find(path)? {
            Target::File(id) => Some(id),
            Target::Directory(_) => None,
        }
    }

    pub(super) fn find_directory(&self, path: &str) -> Option<DirectoryId> {
        match self.find(path)? {
            Target::Directory(id) => Some(id),
            Target::File(_) => None,
        }
    }

    /// Returns the slot for `path`, if its directory exists.
    pub(super) fn slot(&self, path: &FilePath) -> Option<Slot> {
        if path.is_empty() {
            return None;
        }
        let directory = self.find_directory(parent_dir(path))?;
        Some(Slot { directory, path: path.clone() })
    }

    /// Returns the slot for `path`, and creates its missing directories. Returns `None` if a file
    /// is in the way.
    pub(super) fn slot_with_parents(&mut self, path: &FilePath, stamp: Stamp) -> Option<Slot> {
        let parent = parent_dir(path);
        if self.find(parent).is_none() {
            let slot = self.slot_with_parents(&parent.into(), stamp)?;
            let target = self.new_directory(None);

            // The directory can't be durable before the removal of its predecessor is.
            let is_same =
                |other: &Slot| other.directory == slot.directory && other.name() == slot.name();
            if self.dirty.iter().flat_map(NameChange::slots).any(is_same) {
                self.change(target, None, Some(slot), stamp);
            } else {
                self.set(&slot, Some(target));
            }
        }
        self.slot(path)
    }

    /// Creates a directory that has no name yet.
    pub(super) fn new_directory(&mut self, mode: Option<u32>) -> Target {
        self.last_directory += 1;
        self.directories.insert(self.last_directory, Directory { mode, ..Directory::default() });
        Target::Directory(self.last_directory)
    }

    pub(super) fn mode(&self, id: DirectoryId) -> Option<u32> {
        self.directories[&id].mode
    }

    pub(super) fn set_mode(&mut self, id: DirectoryId, mode: Option<u32>) {
        self.directory_mut(id).mode = mode;
    }

    pub(super) fn is_empty(&self, id: DirectoryId) -> bool {
        self.directories[&id].entries.is_empty()
    }

    fn directory_mut(&mut self, id: DirectoryId) -> &mut Directory {
        self.directories.get_mut(&id).expect("the directory exists")
    }

    pub(super) fn get(&self, slot: &Slot) -> Option<Target> {
        self.directories[&slot.directory].entries.get(slot.name()).copied()
    }

    /// Sets or removes an entry, bypassing the undo log. Returns its previous target.
    pub(super) fn set(&mut self, slot: &Slot, target: Option<Target>) -> Option<Target> {
        let entries = &mut self.directory_mut(slot.directory).entries;
        match target {
            Some(target) => entries.insert(slot.name().into(), target),
            None => entries.remove(slot.name()),
        }
    }

    /// Takes the name `from` away from `target` and gives it the name `to`, and logs the change.
    pub(super) fn change(
        &mut self,
        target: Target,
        from: Option<Slot>,
        to: Option<Slot>,
        stamp: Stamp,
    ) {
        if let Some(from) = &from {
            let removed = self.set(from, None);
            assert_eq!(removed, Some(target), "{} has another target", from.path);
        }
        let replaced = to.as_ref().and_then(|to| self.set(to, Some(target)));

        self.dirty.push(NameChange {
            stamp,
            durable: false,
            is_spared: false,
            reported_durable: false,
            target,
            from,
            to,
            replaced,
        });
    }

    /// Returns the paths of the files directly in `dir`, in ascending order.
    pub(super) fn list(&self, dir: &str) -> Vec<FilePath> {
        let Some(id) = self.find_directory(dir) else { return Vec::new() };
        let entries = self.directories[&id].entries.iter();
        let files = entries.filter(|(_, target)| matches!(target, Target::File(_)));
        files.map(|(name, _)| join(dir, name)).collect()
    }

    /// Returns all paths and their targets, in ascending order of path.
    pub(super) fn walk(&self) -> Vec<(FilePath, Target)> {
        self.walk_from(ROOT)
    }

    /// Like [`Self::walk`], with paths that are relative to `directory`.
    pub(super) fn walk_from(&self, directory: DirectoryId) -> Vec<(FilePath, Target)> {
        let mut found = Vec::new();
        let mut unvisited = vec![(FilePath::from(""), directory)];
        while let Some((dir, id)) = unvisited.pop() {
            for (name, &target) in &self.directories[&id].entries {
                let path = join(&dir, name);
                if let Target::Directory(child) = target {
                    unvisited.push((path.clone(), child));
                }
                found.push((path, target));
            }
        }

        found.sort_unstable();
        found
    }

    /// Returns the paths of all files other than directories, in ascending order.
    pub(super) fn files(&self) -> Vec<(FilePath, InodeId)> {
        let file = |(path, target)| match target {
            Target::File(id) => Some((path, id)),
            Target::Directory(_) => None,
        };
        self.walk().into_iter().filter_map(file).collect()
    }

    /// Returns the number of unsynced changes.
    pub(super) fn unsynced_count(&self) -> usize {
        self.dirty.len()
    }

    /// Returns the sequence number of the last unsynced change to a directory's entries or name.
    pub(super) fn last_change(&self, id: DirectoryId) -> Option<u64> {
        let affects =
            |change: &&NameChange| change.is_in(id) || change.target == Target::Directory(id);
        self.dirty.iter().rfind(affects).map(|change| change.stamp.sequence)
    }

    /// Makes the changes in a directory durable, up to the sequence number `last` and along with
    /// those before any barrier among them.
    pub(super) fn sync(&mut self, id: DirectoryId, last: u64) -> Settled {
        let barrier =
            self.dirty.iter().rfind(|change| change.is_synced_by(id, last) && change.is_barrier());
        let through = barrier.map(|barrier| barrier.stamp.sequence);
        self.settle(|change| {
            change.is_synced_by(id, last) || Some(change.stamp.sequence) <= through
        })
    }

    /// Makes the changes that satisfy `is_due` durable. They must be the oldest ones.
    pub(super) fn commit(&mut self, is_due: impl Fn(&Stamp) -> bool) -> Settled {
        self.settle(|change| is_due(&change.stamp))
    }

    fn settle(&mut self, is_durable: impl Fn(&NameChange) -> bool) -> Settled {
        let mut settled = Settled::default();
        for change in self.dirty.extract_if(.., |change| is_durable(change)) {
            settled.directories.extend(change.slots().map(|slot| parent_dir(&slot.path).into()));
            match change.unlinked() {
                Some(Target::File(id)) => settled.unlinked.push(id),
                Some(Target::Directory(id)) => drop(self.directories.remove(&id)),
                None => {}
            }
        }
        if settled.unlinked.is_empty() {
            return settled;
        }

        // A power failure may still undo or redo the remaining changes, so their files must stay.
        let changes = self.dirty.iter();
        let referenced: BTreeSet<Target> =
            changes.flat_map(|change| change.replaced.into_iter().chain([change.target])).collect();
        settled.unlinked.retain(|id| !referenced.contains(&Target::File(*id)));
        settled
    }

    /// Makes a random subset of the changes in a directory durable, as an interrupted sync does
    /// without a journal.
    pub(super) fn sync_some(&mut self, id: DirectoryId, last: u64, bits: u64) {
        for change in self.dirty.iter_mut().filter(|change| change.is_synced_by(id, last)) {
            change.durable |= mix(bits ^ change.stamp.randomness.sectors) & 1 == 1;
        }
    }

    /// Lets the changes to the paths that satisfy `is_spared` survive a power failure, along with the names of the
    /// directories above them. Returns the files that have such a path.
    pub(super) fn spare(&mut self, is_spared: impl Fn(&str) -> bool) -> Vec<InodeId> {
        let mut files = Vec::new();
        let mut targets = BTreeSet::new();
        for (path, target) in self.walk().into_iter().filter(|(path, _)| is_spared(path)) {
            if let Target::File(id) = target {
                files.push(id);
            }
            let parents = path.match_indices('/').filter_map(|(end, _)| self.find(&path[..end]));
            targets.extend(parents.chain([target]));
        }

        // A file that has been removed or replaced has no path any more, but its changes still do.
        for change in &mut self.dirty {
            let last_name = change.slots().last();
            change.is_spared = targets.contains(&change.target)
                || last_name.is_some_and(|slot| is_spared(&slot.path));
        }
        files
    }

    /// Simulates a sync of a directory that reports success but does nothing: flags the changes as
    /// acknowledged without making them durable.
    pub(super) fn pretend_sync(&mut self, id: DirectoryId, last: u64) {
        for change in &mut self.dirty {
            change.reported_durable |= change.is_synced_by(id, last);
        }
    }

    /// Like [`Self::pretend_sync`], for a commit of the journal up to a sequence number.
    pub(super) fn pretend_commit(&mut self, through: u64) {
        for change in &mut self.dirty {
            change.reported_durable |= change.stamp.sequence <= through;
        }
    }

    /// Simulates a power failure by undoing all unsynced changes, and then reapplying the ones that
    /// survive. Returns the sequence number of the first lost change, if there is one.
    pub(super) fn power_loss(
        &mut self,
        options: &DiskOptions,
        is_journaled: bool,
        loss: &mut PowerLossReport,
    ) -> Option<u64> {
        let changes = std::mem::take(&mut self.dirty);
        for change in changes.iter().rev() {
            self.undo(change);
        }

        let randomness: Vec<_> = changes.iter().map(|change| change.stamp.randomness).collect();
        let prefix = is_journaled.then(|| surviving_prefix(&randomness, options));
        let mut first_lost = None;
        let mut has_lost_barrier = false;
        for (index, change) in changes.iter().enumerate() {
            let survives = match prefix {
                Some(prefix) => index < prefix || change.is_spared,
                None => {
                    // Directory entries are atomic, so a torn change counts as lost.
                    let is_stored =
                        change.durable || randomness[index].survival(options) == Survival::Whole;
                    let is_blocked =
                        has_lost_barrier || change.is_barrier() && first_lost.is_some();
                    is_stored && !is_blocked || change.is_spared
                }
            };

            if survives {
                self.redo(change);
            } else {
                first_lost.get_or_insert(change.stamp.sequence);
                has_lost_barrier |= change.is_barrier();
                loss.lost_names += u32::from(change.slots().next().is_some());
                loss.lost_after_sync += u32::from(change.reported_durable);
            }
        }

        let reachable: BTreeSet<_> = self.walk().into_iter().map(|(_, target)| target).collect();
        self.directories.retain(|id, _| *id == ROOT || reachable.contains(&Target::Directory(*id)));
        first_lost
    }

    fn undo(&mut self, change: &NameChange) {
        if let Some(to) = &change.to {
            let undone = self.set(to, change.replaced);
            assert_eq!(undone, Some(change.target), "changes must be undone in reverse order");
        }
        if let Some(from) = &change.from {
            let before = self.set(from, Some(change.target));
            assert_eq!(before, None, "changes must be undone in reverse order");
        }
    }

    fn redo(&mut self, change: &NameChange) {
        if let Some(from) = &change.from {
            if self.get(from) != Some(change.target) {
                return;
            }
            self.set(from, None);
        }
        if let Some(to) = &change.to {
            self.set(to, Some(change.target));
        }
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

fn join(dir: &str, name: &Arc<str>) -> FilePath {
    if dir.is_empty() { Arc::clone(name) } else { format!("{dir}/{name}").into() }
}
