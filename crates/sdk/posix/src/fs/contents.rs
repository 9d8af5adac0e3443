//! The operations that modify the contents of files or make them durable.

use std::ops::Range;
use std::rc::Rc;

use libc::{EBADF, EFBIG, EINVAL, EISDIR, ENODEV, ENOSPC, EOPNOTSUPP};
use squall_system::contents::PAGE_BYTES;
use squall_system::{Effect, FileKind};

use super::change::{Action, Write};
use super::sync_errors::SyncTarget;
use super::{Change, FileSystem, InodeId, MAX_VOLUME_BYTES, OpenFile, Result, require};

/// The maximum length of a file, including holes, as on ext4.
const MAX_FILE_BYTES: u64 = (1 << 44) - PAGE_BYTES;

/// Changes to contents. All of these methods fail with the error that Linux would return.
#[expect(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl FileSystem {
    /// Plans a write at `position`, or at the file's offset if that is `None`. `flags` are those of
    /// the open file. The change's result is the number of bytes written, which is short if the disk
    /// has stored only a part.
    pub fn write(
        &self,
        file: &OpenFile,
        position: Option<u64>,
        flags: i32,
        data: Vec<u8>,
    ) -> Result<Change> {
        require(flags & libc::O_ACCMODE != libc::O_RDONLY, EBADF)?;
        if data.is_empty() {
            return Ok(Change::immediate(0));
        }

        let id = file.inode();
        let len = self.inode(id).contents.len();
        let offset =
            if flags & libc::O_APPEND == 0 { position.unwrap_or(file.offset()) } else { len };
        let end = offset.saturating_add(data.len() as u64);
        require(end <= MAX_FILE_BYTES, EFBIG)?;

        let has_room = self.mount(id).memory_bytes + data.len() as u64 <= MAX_VOLUME_BYTES;
        require(has_room || !self.inode(id).contents.has_hole_in(offset..end), ENOSPC)?;

        let syncs = flags & libc::O_DSYNC != 0;
        let mut change = Change::immediate(0);
        if let Some(path) = self.stored_path(id)? {
            let range = whole_pages(offset..end);
            if syncs {
                self.write_back_range(&mut change, id, range.clone())?;
            }

            // After a failed sync, the disk may have another length than a mapped file's memory.
            change.effects.push(if offset == len && self.inode(id).memory.is_none() {
                Effect::Append { path: path.clone(), data: data.clone() }
            } else {
                Effect::Write { path: path.clone(), offset, data: data.clone() }
            });
            if syncs {
                change.effects.push(Effect::SyncData { path, range });
            }
        }

        let advances = position.is_none();
        change.action = Action::Write(Write { file: file.clone(), offset, data, advances, syncs });
        Ok(change)
    }

    /// Plans `truncate`. The change's result is the file's [`InodeId`].
    pub fn resize(&self, id: InodeId, len: u64) -> Result<Change> {
        require(!self.inode(id).is_directory(), EISDIR)?;
        require(*self.kind(id) == FileKind::Regular, EINVAL)?;
        require(len <= MAX_FILE_BYTES, EFBIG)?;

        let effect = match self.stored_path(id)? {
            Some(path) if len != self.inode(id).contents.len() => {
                Some(Effect::Truncate { path, len })
            }
            _ => None,
        };
        Ok(Change::new(Action::Resize { file: self.hold(id), len }, effect))
    }

    /// Plans `fallocate`. The only supported flag is `FALLOC_FL_KEEP_SIZE`, which reserves no space
    /// beyond the end of the file.
    pub fn allocate(&self, id: InodeId, flags: i32, offset: i64, len: i64) -> Result<Change> {
        require(offset >= 0 && len > 0, EINVAL)?;
        require(flags & !libc::FALLOC_FL_KEEP_SIZE == 0, EOPNOTSUPP)?;
        require(*self.kind(id) == FileKind::Regular, ENODEV)?;
        let end = offset as u64 + len as u64;
        require(end <= MAX_FILE_BYTES, EFBIG)?;

        let current = self.inode(id).contents.len();
        let end = if flags == 0 { end } else { end.min(current) };
        let effect = self.stored_path(id)?.map(|path| Effect::Allocate { path, len: end });
        Ok(Change::new(Action::Resize { file: self.hold(id), len: end.max(current) }, effect))
    }

    /// Plans `fsync` of a file or directory.
    pub fn sync(&self, file: &OpenFile) -> Result<Change> {
        self.plan_syncs([(file.sync_target(), None)])
    }

    /// Plans `fdatasync`.
    pub fn sync_data(&self, file: &OpenFile) -> Result<Change> {
        self.plan_syncs([(file.sync_target(), Some(0..u64::MAX))])
    }

    /// Plans `msync` of the pages that overlap each range.
    pub fn sync_mapped(&self, ranges: &[(InodeId, Range<u64>)]) -> Result<Change> {
        self.plan_syncs(ranges.iter().map(|(id, range)| {
            let known = Some(Rc::clone(&self.inode(*id).errors_known_to_maps));
            (SyncTarget { file: self.hold(*id), known }, Some(whole_pages(range.clone())))
        }))
    }

    /// Plans `sync`, for all files and directories.
    pub fn sync_all(&self) -> Result<Change> {
        let targets = self.inodes.keys().map(|id| SyncTarget { file: self.hold(*id), known: None });
        self.plan_syncs(targets.map(|target| (target, None)))
    }

    /// Plans a sync of each target: of the data in its range, or else of the whole file.
    fn plan_syncs(
        &self,
        syncs: impl IntoIterator<Item = (SyncTarget, Option<Range<u64>>)>,
    ) -> Result<Change> {
        let mut change = Change::immediate(0);
        let mut targets = Vec::new();
        for (target, range) in syncs {
            self.add_sync(&mut change, target.file.inode(), range)?;
            targets.push(target);
        }
        change.action = Action::Sync(targets);
        Ok(change)
    }

    fn add_sync(&self, change: &mut Change, id: InodeId, range: Option<Range<u64>>) -> Result<()> {
        let Some(path) = self.stored_path(id)? else { return Ok(()) };
        self.write_back_range(change, id, range.clone().unwrap_or(0..u64::MAX))?;
        change.effects.push(match range {
            _ if self.inode(id).is_directory() => Effect::SyncDir { dir: path },
            Some(range) => Effect::SyncData { path, range },
            None => Effect::Sync { path },
        });
        Ok(())
    }
}

fn whole_pages(range: Range<u64>) -> Range<u64> {
    let end = range.end.checked_next_multiple_of(PAGE_BYTES).unwrap_or(u64::MAX);
    range.start - range.start % PAGE_BYTES..end
}
