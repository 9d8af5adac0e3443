//! Executes a node's file effects on the real file system.
//!
//! File contents are synced with `fdatasync`. Directory entries are synced with `fsync` on the
//! directory and on its parent, since the directory itself may be new. A failed effect is logged
//! with the operating system's error, and may have been partially applied.
//!
//! The node decides what to write and when to sync; see [`squall_node::store`].

mod directory;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use squall_system::{
    DiskError, DiskFailure, DiskOutcome, Effect, FileEffect, FilePath, Files, ResolvedEffect,
};

pub(crate) use directory::{DataDir, DirMetadata, DirState};

/// The maximum number of files kept open for appending.
const MAX_OPEN: usize = 4;

/// The files under one data directory.
pub(crate) struct RealDisk {
    root: PathBuf,
    open: RefCell<BTreeMap<FilePath, File>>,
    /// The number of times that any handle for this directory has synced the log.
    log_syncs: Arc<AtomicU64>,
    log: slog::Logger,
}

impl RealDisk {
    /// Creates a handle for the existing directory `root`.
    pub(crate) fn new(root: &Path, log_syncs: Arc<AtomicU64>, log: slog::Logger) -> Self {
        RealDisk { root: root.to_owned(), open: RefCell::default(), log_syncs, log }
    }

    /// Executes a file effect.
    ///
    /// # Errors
    ///
    /// Returns the I/O error, translated into the node's error type.
    ///
    /// # Panics
    ///
    /// Panics if `effect` is not a file effect.
    pub(crate) fn perform<M>(&self, effect: &Effect<M>) -> Result<(), DiskFailure> {
        let path = effect.path();
        let result = match effect {
            Effect::Append { path, data } => self.append(path, data),
            Effect::Write { path, offset, data } => self.write(path, *offset, data),
            Effect::Truncate { path, len } => {
                self.existing(path).and_then(|file| file.set_len(*len))
            }
            Effect::Sync { path } => self.sync(path),
            Effect::Rename { from, to } => self.rename(from, to),
            Effect::Remove { path } => self.remove(path),
            Effect::SyncDir { dir } => self.sync_dir(dir),
            Effect::Resolved(called) => return unreported_error(called),
            _ => unreachable!("{} is not a file effect", effect.name()),
        };

        result.map_err(|error| {
            self.open.borrow_mut().clear();
            let file = self.root.join(&**path);
            slog::error!(self.log, "{} of {} failed: {error}", effect.name(), file.display());
            DiskFailure::new(effect, disk_error(&error))
        })
    }

    fn append(&self, path: &FilePath, data: &[u8]) -> io::Result<()> {
        let mut open = self.open.borrow_mut();
        if let Some(mut file) = open.get(path) {
            return file.write_all(data);
        }

        let mut file = self.create(path, OpenOptions::new().append(true))?;
        file.write_all(data)?;

        if open.len() >= MAX_OPEN {
            open.clear();
        }
        open.insert(path.clone(), file);
        Ok(())
    }

    fn write(&self, path: &FilePath, offset: u64, data: &[u8]) -> io::Result<()> {
        self.create(path, OpenOptions::new().write(true))?.write_all_at(data, offset)
    }

    fn sync(&self, path: &FilePath) -> io::Result<()> {
        match self.open.borrow().get(path) {
            Some(file) => file.sync_data()?,
            None => self.existing(path)?.sync_data()?,
        }
        if !path.starts_with("snap/") {
            self.log_syncs.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    fn rename(&self, from: &FilePath, to: &FilePath) -> io::Result<()> {
        self.close(from);
        self.close(to);
        fs::rename(self.root.join(&**from), self.root.join(&**to))
    }

    fn remove(&self, path: &FilePath) -> io::Result<()> {
        self.close(path);
        match fs::remove_file(self.root.join(&**path)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn sync_dir(&self, dir: &FilePath) -> io::Result<()> {
        let path = self.root.join(&**dir);
        fs::create_dir_all(&path)?;
        File::open(&path)?.sync_all()?;
        if !dir.is_empty() {
            File::open(&self.root)?.sync_all()?;
        }
        Ok(())
    }

    fn close(&self, path: &FilePath) {
        self.open.borrow_mut().remove(path);
    }

    /// Converts the result of a read, mapping a missing file to `None` and logging other errors.
    fn optional<T>(&self, path: &str, read: io::Result<T>) -> Result<Option<T>, DiskError> {
        match read {
            Ok(content) => Ok(Some(content)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => {
                slog::error!(self.log, "{}/{path}: {error}", self.root.display());
                Err(disk_error(&error))
            }
        }
    }

    /// Opens an existing file for writing.
    fn existing(&self, path: &FilePath) -> io::Result<File> {
        OpenOptions::new().write(true).open(self.root.join(&**path))
    }

    /// Opens a file, creating it and its directory if necessary.
    fn create(&self, path: &FilePath, options: &mut OpenOptions) -> io::Result<File> {
        let path = self.root.join(&**path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        options.create(true).open(path)
    }
}

/// Returns the error from a file operation that was already executed through [`Files::resolve`].
/// Returns `Ok` if the operation succeeded or the node has already seen the error.
fn unreported_error(called: &ResolvedEffect) -> Result<(), DiskFailure> {
    match called.error {
        Some(error) if !called.is_result_returned => Err(DiskFailure::new(&called.effect, error)),
        _ => Ok(()),
    }
}

/// File operations called through this trait are executed immediately, so they may run before
/// messages that the node queued earlier are sent. This is safe, because delaying a message never
/// acknowledges anything too early.
impl Files for RealDisk {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.optional(path, fs::read(self.root.join(path)))
    }

    fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        let failed = |error: io::Error| {
            slog::error!(self.log, "{}/{dir}: {error}", self.root.display());
            disk_error(&error)
        };
        let entries = self.optional(dir, fs::read_dir(self.root.join(dir)))?;

        let mut paths: Vec<FilePath> = Vec::new();
        for entry in entries.into_iter().flatten() {
            let entry = entry.map_err(failed)?;
            // The node only creates UTF-8 file names.
            let Ok(name) = entry.file_name().into_string() else { continue };
            if entry.file_type().map_err(failed)?.is_file() {
                let path = if dir.is_empty() { name } else { format!("{dir}/{name}") };
                paths.push(path.into());
            }
        }

        paths.sort();
        Ok(paths)
    }

    fn read_at(
        &self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        let read = File::open(self.root.join(path));
        self.optional(path, read.and_then(|file| read_range(&file, offset, buffer)))
    }

    fn len(&self, path: &str) -> Result<Option<u64>, DiskError> {
        let metadata = fs::metadata(self.root.join(path));
        self.optional(path, metadata.map(|metadata| metadata.len()))
    }

    fn resolve(&self, effect: &FileEffect) -> DiskOutcome {
        DiskOutcome { ticket: 0, result: self.perform(effect).map_err(|failure| failure.error) }
    }
}

/// Reads from `offset` until the buffer is full or the file ends. Returns the number of bytes read.
fn read_range(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let mut len = 0;
    while len < buffer.len() {
        match file.read_at(&mut buffer[len..], offset + len as u64) {
            Ok(0) => break,
            Ok(read) => len += read,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(len)
}

fn disk_error(error: &io::Error) -> DiskError {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => DiskError::Full,
        ErrorKind::NotFound => DiskError::NotFound,
        _ => DiskError::Io,
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use squall_environment::{Delay, DiskOptions, KeyedRng, SharedDisk};
    use squall_node::{Config, RaftNode};
    use squall_system::{
        BootContext, Effects, Input, NodeSet, Op, Random, ReadMode, Request, Role, SharedFiles,
        StartMode, System, Timer,
    };

    use super::*;

    fn disk_in(directory: &Path) -> RealDisk {
        RealDisk::new(directory, Arc::default(), slog::Logger::root(slog::Discard, slog::o!()))
    }

    /// A constant RNG, so that both nodes behave identically.
    struct Fixed;

    impl Random for Fixed {
        fn next_u64(&mut self) -> u64 {
            1 << 60
        }
    }

    type RaftMessage = <RaftNode as System>::Message;

    /// Runs a single node through an election, writes, snapshots and segment rotation, then restarts it
    /// and repeats.
    fn exercise_node(files: &SharedFiles, perform: impl Fn(&Effect<RaftMessage>)) {
        for incarnation in 0..2 {
            let effects = Effects::new(Rc::clone(files));
            let voters = NodeSet::first_n(1);
            let boot = BootContext {
                id: 1,
                incarnation,
                now: 0,
                start: StartMode::Bootstrap { voters, learners: NodeSet::EMPTY },
                has_prior_state: incarnation > 0,
                random: Box::new(Fixed),
            };
            let config = Config {
                snapshot_every: 20,
                catch_up_entries: 3,
                segment_bytes: 600,
                ..Config::default()
            };
            let mut node = RaftNode::boot(&config, boot, &effects).unwrap();
            let put = |number: u64| Request::Op {
                op: Op::Put { key: "k".into(), value: vec![7; number as usize * 9].into() },
                read: ReadMode::ReadIndex,
                session: None,
            };
            for number in 0..200 {
                let leads = node.raft_status().role == Role::Leader;
                let input = if leads && number % 2 == 0 {
                    Input::Request { id: number, request: put(number) }
                } else {
                    Input::Timer(Timer("tick"))
                };
                node.handle(number, input, &effects);
                node.flush(number, &effects);
                while let Some(effect) = effects.pop() {
                    if effect.is_disk_effect() {
                        perform(&effect);
                    }
                }
            }
            assert!(
                node.raft_status().applied > 60 * (incarnation + 1),
                "the node made too little progress"
            );
        }
    }

    #[test]
    fn real_and_simulated_disks_hold_identical_files() {
        let dir = tempfile::tempdir().unwrap();
        let real = Rc::new(disk_in(dir.path()));
        let files: SharedFiles = real.clone();
        exercise_node(&files, |effect| real.perform(effect).unwrap());

        let options = DiskOptions::fault_free(Delay::Fixed(0), Delay::Fixed(0), 512, 0, 0);
        let simulated =
            SharedDisk::new(squall_environment::Disk::new(options, 1, &KeyedRng::new(1)));
        let files: SharedFiles = Rc::new(simulated.clone());
        exercise_node(&files, |effect| {
            simulated.borrow_mut().perform(effect).unwrap();
        });

        for dir in ["wal", "snap"] {
            let names = real.list(dir).unwrap();
            assert_eq!(names, simulated.list(dir).unwrap());
            assert!(!names.is_empty(), "{dir}");
            for name in names {
                let bytes = real.read(&name).unwrap().unwrap();
                assert!(simulated.read(&name).unwrap() == Some(bytes), "{name}");
            }
        }
    }

    #[test]
    fn file_effects_are_applied() {
        let dir = tempfile::tempdir().unwrap();
        let disk = disk_in(dir.path());
        let perform = |effect: Effect<()>| disk.perform(&effect).unwrap();
        let append =
            |path: &str, data: &str| Effect::Append { path: path.into(), data: data.into() };
        perform(append("d/a", "hello"));
        perform(append("d/a", " you"));
        perform(Effect::Write { path: "d/a".into(), offset: 0, data: b"J".to_vec() });
        perform(Effect::Truncate { path: "d/a".into(), len: 5 });
        perform(append("d/a", "!"));
        perform(Effect::Sync { path: "d/a".into() });
        assert_eq!(disk.read("d/a").unwrap().unwrap(), b"Jello!");
        perform(Effect::Rename { from: "d/a".into(), to: "d/b".into() });
        perform(append("d/a", "new"));
        perform(Effect::SyncDir { dir: "d".into() });
        assert_eq!(disk.list("d").unwrap(), ["d/a".into(), "d/b".into()]);
        assert_eq!(disk.read("d/a").unwrap().unwrap(), b"new");
        perform(Effect::Remove { path: "d/a".into() });
        perform(Effect::Remove { path: "d/a".into() });
        assert_eq!(disk.read("d/a").unwrap(), None);
        assert_eq!(disk.list("nowhere").unwrap(), []);
        assert_eq!(disk.log_syncs.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn io_errors_map_to_disk_errors() {
        let dir = tempfile::tempdir().unwrap();
        let disk = disk_in(dir.path());
        fs::create_dir(dir.path().join("directory")).unwrap();
        let path: FilePath = "directory".into();
        let gone: FilePath = "gone".into();
        let failures: [(Effect<()>, DiskError); 4] = [
            (Effect::Append { path: path.clone(), data: b"x".to_vec() }, DiskError::Io),
            (Effect::Truncate { path: gone.clone(), len: 0 }, DiskError::NotFound),
            (Effect::Sync { path: gone.clone() }, DiskError::NotFound),
            (Effect::Rename { from: gone, to: path }, DiskError::NotFound),
        ];
        for (effect, error) in failures {
            let failure = disk.perform(&effect).unwrap_err();
            assert_eq!((failure.effect, failure.error), (effect.name(), error));
        }
        assert_eq!(disk.read("directory"), Err(DiskError::Io));
    }
}
