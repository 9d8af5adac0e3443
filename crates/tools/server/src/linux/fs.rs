//! A node's file system, stored on the simulated disk.
//!
//! Servers rename directories, create hard links and preallocate files, none of which the simulated
//! disk supports. As in a real file system, names are therefore separate from contents. Each file's
//! contents are one file on the simulated disk, and all metadata is in a [`Journal`]. Every sync
//! commits the journal, as on ext4.
//!
//! Under *strict* rules, a record that changes a name also needs a mark in a file that belongs to its
//! directory: byte `n` of that file confirms record `n`. Only a sync of the directory syncs that
//! file, and recovery skips the records without a mark.
//!
//! Each inode also has a copy in a memory file, which acts as the page cache: reads come from it,
//! and the process can map and lock it. A [`Change`] is first submitted to the simulated disk, and
//! reaches the cache only if the disk accepts it. One change is in flight at a time. The cache is
//! rebuilt from the simulated disk on every start, so the disk alone decides what survives a crash.
//!
//! Stores to a shared mapping are invisible to the tracer. They are found by comparing the cache
//! with a *shadow* copy of the pages that the simulated disk has.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::rc::Rc;

use squall_system::diagnostics::{self, Level};
use squall_system::files::parent_dir;
use squall_system::{Effect, FileEffect, FilePath, Nanos};

use super::journal::{self, Entry, InodeId, Journal, Record};
use super::sys::{self, PAGE_BYTES};

/// The path at which the process sees the file system.
pub(super) const MOUNT_POINT: &str = "/squall";

/// The directory at the mount point. Only its subdirectories are writable.
pub(super) const ROOT: InodeId = 1;
const DATA: InodeId = 2;
const TEMPORARY: InodeId = 3;
const CONFIG: InodeId = 4;

const PAGE: u64 = PAGE_BYTES as u64;

/// A file or directory.
pub(super) struct Inode {
    pub(super) cache: File,
    pub(super) mode: u32,
    pub(super) len: u64,
    pub(super) links: u64,
    /// The wall-clock time of the last write.
    pub(super) modified: Nanos,
    /// The entries of a directory.
    pub(super) entries: BTreeMap<String, InodeId>,
    /// A token that every open descriptor holds, to keep the inode alive after it is unlinked.
    pub(super) handle: Rc<()>,
    /// The path of the contents, or of a directory's marks, on the simulated disk, or `None` outside the data directory.
    stored: Option<FilePath>,
    /// Whether the file at `stored` is known to exist.
    is_stored: bool,
    /// If the file has been mapped for writing, the pages that the simulated disk has, by offset.
    /// A missing page is all zeros, and an empty page is unknown.
    shadow: Option<BTreeMap<u64, Vec<u8>>>,
}

impl Inode {
    pub(super) fn is_directory(&self) -> bool {
        self.mode & libc::S_IFMT == libc::S_IFDIR
    }

    pub(super) fn is_durable(&self) -> bool {
        self.stored.is_some()
    }

    pub(super) fn read(&self, offset: u64, len: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len.min(self.len.saturating_sub(offset)) as usize];
        self.cache.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }

    /// Returns the offset and contents of each page that differs from the shadow copy.
    fn dirty_pages(&self) -> io::Result<Vec<(u64, Vec<u8>)>> {
        let (mut pages, mut next) = (Vec::new(), 0);
        let Some(shadow) = &self.shadow else { return Ok(pages) };
        while let Some(offset) = sys::next_data(&self.cache, next) {
            let page = self.read(offset, PAGE)?;
            let known = shadow.get(&offset).map_or(&[0; PAGE_BYTES][..page.len()], Vec::as_slice);
            if page != known {
                pages.push((offset, page));
            }
            next = offset + PAGE;
        }
        Ok(pages)
    }

    /// Marks the shadow copies of the pages that overlap `start..end` as unknown.
    fn forget_pages(&mut self, start: u64, end: u64) {
        if let Some(shadow) = &mut self.shadow {
            let offsets = (start / PAGE * PAGE..end).step_by(PAGE_BYTES);
            shadow.extend(offsets.map(|offset| (offset, Vec::new())));
        }
    }
}

/// An operation that modifies the file system or makes it durable.
pub(super) enum Change {
    Write {
        inode: InodeId,
        offset: u64,
        data: Vec<u8>,
        syncs: bool,
    },
    Metadata(Record),
    Sync(Vec<InodeId>),
    /// Passes the stores to all shared mappings on to the simulated disk, without syncing them.
    WriteBack,
}

/// A change that has been planned but not applied.
pub(super) struct PlannedChange {
    change: Change,
    /// The files that the change writes to or syncs.
    touched: BTreeSet<InodeId>,
    /// The dirty pages of shared mappings that the change writes.
    pages: Vec<(InodeId, u64, Vec<u8>)>,
    commits: bool,
}

pub(super) struct FileSystem {
    inodes: BTreeMap<InodeId, Inode>,
    next_inode: InodeId,
    journal: Journal,
    incarnation: u64,
    is_formatted: bool,
    has_strict_names: bool,
    /// The directories of the simulated disk that may have files whose names are not durable.
    unsynced_directories: BTreeSet<FilePath>,
    /// The contents of deleted files. They are removed once their deletion is durable.
    garbage: Vec<FilePath>,
}

impl FileSystem {
    /// Creates an empty file system. Its data directory is durable if `data` is set.
    fn new(
        journal: Journal,
        incarnation: u64,
        data: Option<FilePath>,
        now: Nanos,
    ) -> io::Result<Self> {
        let mut fs = FileSystem {
            inodes: BTreeMap::new(),
            next_inode: 0,
            journal,
            incarnation,
            is_formatted: false,
            has_strict_names: false,
            unsynced_directories: BTreeSet::from(["".into()]),
            garbage: Vec::new(),
        };
        let mode = libc::S_IFDIR | 0o700;
        fs.add_inode(ROOT, mode, None, now)?;
        fs.inode_mut(ROOT).links = 1;
        for (id, name, stored) in
            [(DATA, "data", data), (TEMPORARY, "tmp", None), (CONFIG, "config", None)]
        {
            fs.add_inode(id, mode, stored, now)?;
            fs.link((ROOT, name.to_owned()), id);
        }
        Ok(fs)
    }

    /// Creates a file system that never uses the simulated disk.
    pub(super) fn temporary(now: Nanos) -> io::Result<Self> {
        FileSystem::new(Journal::recover(&[], 0).0, 0, None, now)
    }

    /// Rebuilds the file system from the simulated disk, whose files `read` returns.
    pub(super) fn mount(
        incarnation: u64,
        has_strict_names: bool,
        now: Nanos,
        mut read: impl FnMut(&str) -> Option<Vec<u8>>,
    ) -> io::Result<Self> {
        let (mut journal, mut records) =
            Journal::recover(&read(journal::PATH).unwrap_or_default(), incarnation);
        if !records.iter().any(|record| matches!(record, Record::Mount)) {
            // Discard the files of an interrupted setup.
            (journal, records) = Journal::recover(&[], incarnation);
        }
        let mut fs = FileSystem::new(journal, incarnation, Some("names".into()), now)?;
        fs.has_strict_names = has_strict_names;
        let mut marks = BTreeMap::new();
        for (index, record) in records.into_iter().enumerate() {
            let is_marked = record.directory().filter(|_| has_strict_names).is_none_or(|id| {
                let stored = fs.inode(id).stored.as_ref().and_then(|path| {
                    marks.entry(id).or_insert_with(|| read(path)).as_ref()?.get(index).copied()
                });
                stored == Some(1)
            });
            match record {
                _ if is_marked => fs.apply(record, now)?,
                // A later rename may still give the file a name.
                Record::Create { inode, mode, stored, .. } => {
                    fs.add_inode(inode, mode, Some(stored.into()), now)?
                }
                _ => {}
            }
            if !has_strict_names {
                fs.collect_garbage();
            }
        }
        fs.collect_garbage();
        fs.garbage.retain(|path| read(path).is_some());
        for inode in fs.inodes.values_mut().filter(|inode| !inode.is_directory()) {
            let Some(path) = &inode.stored else { continue };
            let Some(contents) = read(path) else { continue };
            inode.cache.write_all_at(&contents, 0)?;
            (inode.len, inode.is_stored) = (inode.len.max(contents.len() as u64), true);
            fs.unsynced_directories.insert(parent_dir(path).into());
        }
        Ok(fs)
    }

    /// Returns whether the node has started on this disk before.
    pub(super) fn is_formatted(&self) -> bool {
        self.is_formatted
    }

    /// Returns whether the data directory is empty.
    pub(super) fn is_empty(&self) -> bool {
        self.inode(DATA).entries.is_empty()
    }

    /// Replaces the host's directory `path` with a copy of the data directory.
    pub(super) fn export(&self, path: &Path) -> io::Result<()> {
        if path.exists() {
            std::fs::remove_dir_all(path)?;
        }
        self.export_inode(self.inode(DATA), path)
    }

    fn export_inode(&self, inode: &Inode, path: &Path) -> io::Result<()> {
        if inode.is_directory() {
            std::fs::create_dir_all(path)?;
            let mut entries = inode.entries.iter();
            return entries
                .try_for_each(|(name, id)| self.export_inode(self.inode(*id), &path.join(name)));
        }
        let (file, mut next) = (File::create(path)?, 0);
        while let Some(offset) = sys::next_data(&inode.cache, next) {
            file.write_all_at(&inode.read(offset, PAGE)?, offset)?;
            next = offset + PAGE;
        }
        file.set_len(inode.len)
    }

    /// Adds or replaces files with the given names and contents in the configuration directory.
    pub(super) fn add_config_files(&mut self, files: &[(String, String)]) -> io::Result<()> {
        files.iter().try_for_each(|(name, text)| {
            let (inode, now) = (self.next_inode, self.inode(CONFIG).modified);
            self.add_inode(inode, libc::S_IFREG | 0o600, None, now)?;
            self.link((CONFIG, name.clone()), inode);
            self.write(inode, 0, text.as_bytes(), now)
        })
    }

    pub(super) fn inode(&self, id: InodeId) -> &Inode {
        &self.inodes[&id]
    }

    fn inode_mut(&mut self, id: InodeId) -> &mut Inode {
        self.inodes.get_mut(&id).expect("the inode exists")
    }

    pub(super) fn find(&self, (directory, name): &Entry) -> Option<InodeId> {
        self.inode(*directory).entries.get(name).copied()
    }

    /// Returns the path of `target` relative to `directory`, with a leading slash unless it is
    /// empty.
    pub(super) fn path_from(&self, directory: InodeId, target: InodeId) -> Option<String> {
        if directory == target {
            return Some(String::new());
        }
        let mut entries = self.inode(directory).entries.iter();
        entries.find_map(|(name, id)| Some(format!("/{name}{}", self.path_from(*id, target)?)))
    }

    /// Returns the record that creates a file or directory.
    ///
    /// On the simulated disk, and so in traces, the file keeps the path under which it was created,
    /// with a suffix that makes it unique.
    pub(super) fn creation(&self, entry: Entry, mode: u32) -> Record {
        let (inode, directory) =
            (self.next_inode, self.path_from(DATA, entry.0).unwrap_or_default());
        let stored =
            format!("{directory}/{}~{}.{inode}", entry.1, self.incarnation)[1..].to_owned();
        Record::Create { entry, inode, mode, stored }
    }

    /// Starts to look for stores to a file, because it has been mapped for writing.
    pub(super) fn watch(&mut self, id: InodeId) -> io::Result<()> {
        let inode = self.inode_mut(id);
        if inode.is_durable() && inode.shadow.is_none() {
            inode.shadow = Some(BTreeMap::new());
            inode.shadow = Some(inode.dirty_pages()?.into_iter().collect());
        }
        Ok(())
    }

    /// Returns all files and directories that have a name.
    pub(super) fn all(&self) -> Vec<InodeId> {
        self.inodes.iter().filter(|(_, inode)| inode.links > 0).map(|(id, _)| *id).collect()
    }

    /// Returns the files that have been mapped for writing.
    pub(super) fn mapped(&self) -> Vec<InodeId> {
        self.inodes.iter().filter(|(_, inode)| inode.shadow.is_some()).map(|(id, _)| *id).collect()
    }

    /// Returns the effects that perform `change` on the simulated disk. Pass their result to
    /// [`finish`](Self::finish) before planning another change.
    pub(super) fn plan(&mut self, change: Change) -> io::Result<(PlannedChange, Vec<FileEffect>)> {
        let (mut effects, mut touched, mut pages) = (Vec::new(), BTreeSet::new(), Vec::new());
        let (flushed, commits) = match &change {
            Change::Write { inode, syncs: true, .. } => (vec![*inode], true),
            Change::Sync(inodes) => (inodes.clone(), true),
            Change::WriteBack => (self.mapped(), false),
            Change::Metadata(Record::Mount) => (Vec::new(), true),
            Change::Write { .. } | Change::Metadata(_) => (Vec::new(), false),
        };
        for &id in &flushed {
            for (offset, data) in self.inode(id).dirty_pages()? {
                effects.extend(self.store(id, offset, &data, &mut touched));
                pages.push((id, offset, data));
            }
        }
        match &change {
            Change::Write { inode, offset, data, .. } => {
                effects.extend(self.store(*inode, *offset, data, &mut touched));
            }
            Change::Metadata(record) if self.inode(subject(record)).is_durable() => {
                if let Record::Resize { inode, len } = *record
                    && len < self.inode(inode).len
                {
                    let path = self.ensure_stored(inode, &mut effects, &mut touched);
                    effects.extend(path.map(|path| Effect::Truncate { path, len }));
                }
                effects.push(self.journal.append(record));
                if let Some(directory) = record.directory().filter(|_| self.has_strict_names) {
                    effects.extend(self.store(directory, self.journal.len, &[1], &mut touched));
                }
                if commits {
                    effects.push(Effect::Sync { path: journal::PATH.into() });
                }
            }
            Change::Metadata(_) | Change::Sync(_) | Change::WriteBack => {}
        }
        if commits {
            for id in flushed {
                let path = self.ensure_stored(id, &mut effects, &mut touched);
                effects.extend(path.map(|path| Effect::Sync { path }));
            }
            let directories = self.unsynced_directories.iter().cloned();
            effects.extend(directories.map(|dir| Effect::SyncDir { dir }));
            effects.extend(self.journal.commit());
            effects.extend(self.garbage.iter().cloned().map(|path| Effect::Remove { path }));
        }
        Ok((PlannedChange { change, touched, pages, commits }, effects))
    }

    /// Returns the effect that writes to a file's contents, unless the file is temporary.
    fn store(
        &mut self,
        id: InodeId,
        offset: u64,
        data: &[u8],
        touched: &mut BTreeSet<InodeId>,
    ) -> Option<FileEffect> {
        let path = self.inode(id).stored.clone()?;
        if touched.insert(id) && !self.inode(id).is_stored {
            self.unsynced_directories.insert(parent_dir(&path).into());
        }
        Some(Effect::Write { path, offset, data: data.to_vec() })
    }

    /// Returns the path of a durable file's contents, and creates them if necessary.
    fn ensure_stored(
        &mut self,
        id: InodeId,
        effects: &mut Vec<FileEffect>,
        touched: &mut BTreeSet<InodeId>,
    ) -> Option<FilePath> {
        let inode = self.inode(id);
        let path =
            inode.stored.clone().filter(|_| self.has_strict_names || !inode.is_directory())?;
        if !inode.is_stored && !touched.contains(&id) {
            effects.extend(self.store(id, 0, &[], touched));
        }
        Some(path)
    }

    /// Applies a change to the cache if the simulated disk has accepted it.
    pub(super) fn finish(
        &mut self,
        planned: PlannedChange,
        is_successful: bool,
        now: Nanos,
    ) -> io::Result<()> {
        if is_successful {
            planned.touched.iter().for_each(|id| self.inode_mut(*id).is_stored = true);
            for (id, offset, page) in planned.pages {
                self.inode_mut(id).shadow.get_or_insert_default().insert(offset, page);
            }
            match planned.change {
                Change::Write { inode, offset, data, .. } => {
                    self.write(inode, offset, &data, now)?
                }
                Change::Metadata(record) => {
                    if self.inode(subject(&record)).is_durable() {
                        self.journal.appended(&record);
                        self.log(&record);
                    }
                    self.apply(record, now)?;
                }
                Change::Sync(_) | Change::WriteBack => {}
            }
            if planned.commits {
                self.unsynced_directories.clear();
                self.garbage.clear();
            }
        }
        if planned.commits {
            self.journal.committed(is_successful);
        }
        self.collect_garbage();
        Ok(())
    }

    /// Logs a change to a name, which the trace otherwise shows only as a write to the journal.
    fn log(&self, record: &Record) {
        let path = |(directory, name): &Entry| {
            format!("{}/{name}", self.path_from(DATA, *directory).unwrap_or_default())[1..]
                .to_owned()
        };
        let text = match record {
            Record::Create { entry, .. } | Record::Link { entry, .. } => {
                format!("creates {}", path(entry))
            }
            Record::Unlink { entry } => format!("removes {}", path(entry)),
            Record::Rename { from, to, .. } => format!("renames {} to {}", path(from), path(to)),
            Record::Mount | Record::Resize { .. } | Record::SetMode { .. } => return,
        };
        diagnostics::log(Level::Info, crate::FILE_LOG_TARGET, format_args!("{text}"));
    }

    fn write(&mut self, id: InodeId, offset: u64, data: &[u8], now: Nanos) -> io::Result<()> {
        let (inode, end) = (self.inode_mut(id), offset + data.len() as u64);
        (inode.len, inode.modified) = (inode.len.max(end), now);
        inode.forget_pages(offset, end);
        inode.cache.write_all_at(data, offset)
    }

    fn apply(&mut self, record: Record, now: Nanos) -> io::Result<()> {
        match record {
            Record::Mount => self.is_formatted = true,
            Record::Create { entry, inode, mode, stored } => {
                let stored = self.inode(entry.0).is_durable().then(|| stored.into());
                self.add_inode(inode, mode, stored, now)?;
                self.link(entry, inode);
            }
            Record::Link { entry, inode } => self.link(entry, inode),
            Record::Unlink { entry } => drop(self.unlink(&entry)),
            Record::Rename { from, to, inode } => {
                // If recovery has skipped an earlier rename, a directory is still in its old place.
                let old = match self.inode(inode).is_directory() {
                    true => self.entry_of(inode),
                    false => Some(from).filter(|from| self.find(from) == Some(inode)),
                };
                old.inspect(|old| _ = self.unlink(old));
                self.link(to, inode);
            }
            // The process can still change an unlinked file, which recovery has already discarded.
            Record::Resize { inode, .. } | Record::SetMode { inode, .. }
                if !self.inodes.contains_key(&inode) => {}
            Record::Resize { inode, len } => {
                let inode = self.inode_mut(inode);
                if let Some(shadow) = &mut inode.shadow {
                    shadow.split_off(&len);
                }
                inode.forget_pages(len.min(inode.len), len.min(inode.len));
                (inode.len, inode.modified) = (len, now);
                inode.cache.set_len(len)?;
            }
            Record::SetMode { inode, mode } => self.inode_mut(inode).mode = mode,
        }
        Ok(())
    }

    fn add_inode(
        &mut self,
        id: InodeId,
        mode: u32,
        stored: Option<FilePath>,
        now: Nanos,
    ) -> io::Result<()> {
        let inode = Inode {
            cache: sys::memory_file()?,
            mode,
            len: 0,
            links: 0,
            modified: now,
            entries: BTreeMap::new(),
            handle: Rc::default(),
            stored,
            is_stored: false,
            shadow: None,
        };
        self.inodes.insert(id, inode);
        self.next_inode = self.next_inode.max(id + 1);
        Ok(())
    }

    fn entry_of(&self, inode: InodeId) -> Option<Entry> {
        self.inodes.iter().find_map(|(id, directory)| {
            let (name, _) = directory.entries.iter().find(|(_, own)| **own == inode)?;
            Some((*id, name.clone()))
        })
    }

    fn link(&mut self, entry: Entry, inode: InodeId) {
        self.unlink(&entry);
        self.inode_mut(inode).links += 1;
        self.inode_mut(entry.0).entries.insert(entry.1, inode);
    }

    fn unlink(&mut self, (directory, name): &Entry) -> Option<InodeId> {
        let inode = self.inode_mut(*directory).entries.remove(name)?;
        self.inode_mut(inode).links -= 1;
        Some(inode)
    }

    /// Discards the inodes that have no name and are not open.
    fn collect_garbage(&mut self) {
        self.inodes.retain(|_, inode| {
            let is_live = inode.links > 0 || Rc::strong_count(&inode.handle) > 1;
            // Under strict rules, a power failure can bring the name back.
            if !is_live && !inode.is_directory() && !self.has_strict_names {
                self.garbage.extend(inode.stored.take());
            }
            is_live
        });
    }
}

/// Returns an inode that is durable if and only if `record` belongs in the journal.
fn subject(record: &Record) -> InodeId {
    match record {
        Record::Mount => DATA,
        Record::Resize { inode, .. } | Record::SetMode { inode, .. } => *inode,
        other => other.directory().expect("the record changes a name"),
    }
}
