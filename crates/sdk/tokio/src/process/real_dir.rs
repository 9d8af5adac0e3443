//! The temporary directory of a node with [`Storage::RealDirectory`](crate::Storage::RealDirectory).
//!
//! The directory only exists while the node is running. When the node crashes, its contents are
//! copied into memory *before* any destructor runs, and the next incarnation starts from that copy.
//! Anything that the engine flushes while it is dropped is therefore lost, and so are its locks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use squall_system::{BootContext, NodeId};

use super::sys;

const BLOCK_BYTES: usize = 64 << 10;

thread_local! {
    /// The saved directory contents of each node that has crashed in the run on this thread.
    static SAVED: RefCell<BTreeMap<NodeId, Image>> = RefCell::default();
}

/// A copy of a directory tree. Parents precede their children.
struct Image {
    root: PathBuf,
    entries: io::Result<Vec<(PathBuf, Entry)>>,
}

enum Entry {
    Dir,
    /// A regular file: its length, and its nonzero blocks with their offsets.
    File(u64, Vec<(u64, Vec<u8>)>),
    Symlink(PathBuf),
    HardLink(PathBuf),
}

pub(super) struct RealDir {
    node: NodeId,
    path: PathBuf,
}

impl RealDir {
    /// Creates the node's temporary directory, and restores the contents that it had at the node's
    /// last crash.
    ///
    /// # Panics
    ///
    /// Panics if the temporary directory is not usable.
    pub(super) fn open(boot: &BootContext) -> Result<RealDir, String> {
        let saved = SAVED.with_borrow_mut(|saved| saved.remove(&boot.id));
        let path = match saved.filter(|_| boot.incarnation > 0) {
            Some(image) => restore(image),
            None => create(),
        };
        let path = path.map_err(|error| {
            let parent = std::env::temp_dir();
            format!("cannot create the node's data directory in {}: {error}", parent.display())
        })?;
        Ok(RealDir { node: boot.id, path })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn save(&self) {
        let mut entries = Vec::new();
        let entries = read_tree(&self.path, &mut entries, &mut BTreeMap::new()).map(|()| entries);
        let image = Image { root: self.path.clone(), entries };
        SAVED.with_borrow_mut(|saved| saved.insert(self.node, image));
    }

    pub(super) fn remove(&self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}

fn create() -> io::Result<PathBuf> {
    static COUNTER: AtomicU64 = AtomicU64::new(0);
    loop {
        // The length is constant, in case the engine stores the path.
        let number = COUNTER.fetch_add(1, Ordering::Relaxed);
        let name = format!("squall-{:08x}-{number:08x}", std::process::id());
        let path = std::env::temp_dir().join(name);
        match fs::DirBuilder::new().mode(0o700).create(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            result => return result.map(|()| path),
        }
    }
}

fn read_tree(
    dir: &Path,
    entries: &mut Vec<(PathBuf, Entry)>,
    inodes: &mut BTreeMap<u64, PathBuf>,
) -> io::Result<()> {
    for child in fs::read_dir(dir)? {
        let path = child?.path();
        let entry = fs::symlink_metadata(&path).and_then(|metadata| {
            Ok(if metadata.is_dir() {
                Entry::Dir
            } else if metadata.is_symlink() {
                Entry::Symlink(fs::read_link(&path)?)
            } else if let Some(first) = inodes.get(&metadata.ino()) {
                Entry::HardLink(first.clone())
            } else {
                let file = read_file(&path)?;
                inodes.insert(metadata.ino(), path.clone());
                file
            })
        });
        match entry {
            // A background thread has just removed the file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(Entry::Dir) => {
                entries.push((path.clone(), Entry::Dir));
                read_tree(&path, entries, inodes)?;
            }
            entry => entries.push((path, entry?)),
        }
    }
    Ok(())
}

fn read_file(path: &Path) -> io::Result<Entry> {
    static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
    let (mut file, mut offset, mut blocks) = (File::open(path)?, 0, Vec::new());
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    // A memory-mapped database can be a sparse file of many gigabytes.
    while let Some(start) = sys::next_data(&file, offset) {
        file.seek(SeekFrom::Start(start))?;
        block.clear();
        if (&file).take(BLOCK_BYTES as u64).read_to_end(&mut block)? == 0 {
            break;
        }
        if block != ZEROS[..block.len()] {
            blocks.push((start, block.clone()));
        }
        offset = start + block.len() as u64;
    }
    let len = file.metadata()?.len();
    Ok(Entry::File(len, blocks))
}

fn restore(Image { root, entries }: Image) -> io::Result<PathBuf> {
    // A background thread may have recreated a file after the directory was removed.
    let _ = fs::remove_dir_all(&root);
    fs::DirBuilder::new().mode(0o700).create(&root)?;
    for (path, entry) in entries? {
        match entry {
            Entry::Dir => fs::create_dir(path)?,
            Entry::Symlink(target) => std::os::unix::fs::symlink(target, path)?,
            Entry::HardLink(first) => fs::hard_link(first, path)?,
            Entry::File(len, blocks) => {
                let file = File::create(path)?;
                file.set_len(len)?;
                blocks.iter().try_for_each(|(offset, block)| file.write_all_at(block, *offset))?;
            }
        }
    }
    Ok(root)
}
