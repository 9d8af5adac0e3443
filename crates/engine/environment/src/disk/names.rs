//! The operations that create, link, rename and remove files and directories.

use squall_system::files::MAX_PATH_BYTES;
use squall_system::{DiskError, Effect, FileContents, FileKind, FilePath};

use super::inode::{Inode, RECORD_BYTES};
use super::namespace::{InodeId, Slot, Target};
use super::outcome::{OpOutcome, Stamp};
use super::{Disk, DiskFault};

impl Disk {
    /// Executes an operation that is neither a write nor a sync. Such operations are atomic.
    pub(super) fn change<M>(
        &mut self,
        effect: &Effect<M>,
        stamp: Stamp,
        outcome: OpOutcome,
    ) -> Result<(), DiskError> {
        if let OpOutcome::Fails(_) = outcome {
            return Err(self.fail_with(DiskFault::IoError, effect.path(), 0));
        }
        if !outcome.takes_effect() {
            return Ok(());
        }

        match effect {
            Effect::Truncate { path, len } => self.resize(path, *len, false, stamp),
            Effect::Allocate { path, len } => self.resize(path, *len, true, stamp),
            Effect::Create { path, kind: FileKind::Directory, mode } => {
                let slot = self.vacant_slot(path, stamp)?;
                let target = self.names.new_directory(Some(*mode));
                self.change_name(target, None, Some(slot), stamp);
                Ok(())
            }
            Effect::Create { path, kind, mode } => {
                self.create(path, kind.clone(), Some(*mode), stamp).map(drop)
            }
            Effect::Link { from, to } => {
                let id = self.names.find_file(from).ok_or(DiskError::NotFound)?;
                let slot = self.vacant_slot(to, stamp)?;
                self.change_name(Target::File(id), None, Some(slot), stamp);
                Ok(())
            }
            Effect::Rename { from, to } => self.rename(from, to, stamp),
            Effect::Remove { path } => self.remove(path, stamp),
            Effect::SetMode { path, mode } => {
                match self.names.find(path).ok_or(DiskError::NotFound)? {
                    Target::File(id) => self.inode_mut(id).mode = Some(*mode),
                    Target::Directory(id) => self.names.set_mode(id, Some(*mode)),
                }
                Ok(())
            }
            other => panic!("{} is not a file operation", other.name()),
        }
    }

    fn vacant_slot(&mut self, path: &FilePath, stamp: Stamp) -> Result<Slot, DiskError> {
        match self.names.slot_with_parents(path, stamp) {
            Some(slot) if self.names.get(&slot).is_none() => Ok(slot),
            _ => Err(DiskError::NotFound),
        }
    }

    /// Creates an empty file other than a directory.
    pub(super) fn create(
        &mut self,
        path: &FilePath,
        kind: FileKind,
        mode: Option<u32>,
        stamp: Stamp,
    ) -> Result<InodeId, DiskError> {
        let slot = self.vacant_slot(path, stamp)?;

        let mut inode = Inode::new(kind, mode, FileContents::default(), self.new_file_space());
        inode.created = stamp.sequence;
        inode.layout_changed = stamp.sequence;
        let id = self.free.pop().unwrap_or_else(|| {
            self.inodes.push(None);
            (self.inodes.len() - 1) as InodeId
        });
        let before = self.inodes[id as usize].replace(inode);
        assert!(before.is_none(), "inode {id} is already in use");

        let stamp = Stamp { randomness: stamp.randomness.for_directory_entry(), ..stamp };
        self.change_name(Target::File(id), None, Some(slot), stamp);
        self.recent = Some((path.clone(), id));
        Ok(id)
    }

    fn rename(&mut self, from: &FilePath, to: &FilePath, stamp: Stamp) -> Result<(), DiskError> {
        let source = self.names.slot(from).ok_or(DiskError::NotFound)?;
        let target = self.names.get(&source).ok_or(DiskError::NotFound)?;

        let is_allowed = match (target, self.names.find(to)) {
            (_, Some(replaced)) if replaced == target => return Ok(()),
            // A directory can't be moved into itself.
            _ if to.strip_prefix(&**from).is_some_and(|rest| rest.starts_with('/')) => false,
            (_, None) | (Target::File(_), Some(Target::File(_))) => true,
            (Target::Directory(_), Some(Target::Directory(id))) => self.names.is_empty(id),
            (Target::File(_) | Target::Directory(_), Some(_)) => false,
        };

        // Without this limit, repeated renames could nest directories arbitrarily deep.
        if let Target::Directory(id) = target {
            let descendants = self.names.walk_from(id);
            if descendants.iter().any(|(path, _)| to.len() + path.len() >= MAX_PATH_BYTES) {
                return Err(DiskError::Full);
            }
        }
        if !is_allowed {
            return Err(DiskError::NotFound);
        }

        let destination = self.names.slot_with_parents(to, stamp).ok_or(DiskError::NotFound)?;
        self.change_name(target, Some(source), Some(destination), stamp);
        Ok(())
    }

    fn remove(&mut self, path: &FilePath, stamp: Stamp) -> Result<(), DiskError> {
        let Some(slot) = self.names.slot(path) else { return Ok(()) };
        match self.names.get(&slot) {
            Some(Target::Directory(id)) if !self.names.is_empty(id) => {
                return Err(DiskError::NotFound);
            }
            Some(target) => self.change_name(target, Some(slot), None, stamp),
            None => {}
        }
        Ok(())
    }

    /// Moves `target` from one name to another, and updates the link counts.
    fn change_name(&mut self, target: Target, from: Option<Slot>, to: Option<Slot>, stamp: Stamp) {
        if let Some(Target::File(replaced)) = to.as_ref().and_then(|to| self.names.get(to)) {
            self.add_links(replaced, -1, stamp);
        }
        if let Target::File(id) = target {
            self.add_links(id, i32::from(to.is_some()) - i32::from(from.is_some()), stamp);
        }

        self.names.change(target, from, to, stamp);
        self.undo_bytes += RECORD_BYTES;
        self.recent = None;
    }

    fn add_links(&mut self, id: InodeId, count: i32, stamp: Stamp) {
        let before = self.space_of(self.inode(id));
        let inode = self.inode_mut(id);
        inode.links = inode.links.checked_add_signed(count).expect("the link count is in range");
        inode.metadata_changed = stamp.sequence;

        let after = self.space_of(self.inode(id));
        self.used = self.used + after - before;
        // The contents stay in memory until the removal is durable.
        self.undo_bytes += before.saturating_sub(after);
    }
}
