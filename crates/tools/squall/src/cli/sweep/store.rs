//! A directory of records: `plan.json`, and one file for each chunk that is done.
//!
//! A file is written under another name, made durable and renamed: a chunk file is always whole,
//! whatever ends this process. Two processes may write the same chunk, because they write the same
//! bytes.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use squall_sweep::{ChunkRecord, RecordSet, SweepPlan};

use crate::cli::output::CommandError;
use crate::cli::{exit, runs};

/// Where sweeps are kept, from the current directory.
pub(crate) const DIRECTORY: &str = ".squall/sweeps";

/// The name of the plan in a directory of records.
pub(crate) const PLAN: &str = "plan.json";

/// The beginning of the names of files that are being written.
const PARTIAL: &str = ".tmp-";

/// A partial file that is older was left by a process that is gone.
const PARTIAL_AGE_MAX: Duration = Duration::from_secs(3600);

/// A directory of records of one plan.
#[derive(Debug)]
pub(crate) struct Store {
    directory: PathBuf,
}

impl Store {
    /// The directory of a plan if none was chosen.
    pub(crate) fn default_directory(plan: &SweepPlan) -> PathBuf {
        Path::new(DIRECTORY).join(&plan.plan[..6])
    }

    /// Makes the directory and puts the plan into it, or finds it there.
    /// Fails if it cannot be written, or belongs to another plan.
    pub(crate) fn open(directory: &Path, plan: &SweepPlan) -> Result<Self, CommandError> {
        let store = Store { directory: directory.to_owned() };
        let path = directory.join(PLAN);
        fs::create_dir_all(directory).map_err(|error| unwritable(&path, &error))?;
        match fs::read_to_string(&path) {
            Ok(text) if text == plan.write() => {}
            Ok(text) => {
                let other =
                    SweepPlan::read(&text).map_or("one that cannot be read".into(), |p| p.plan);
                return Err(CommandError::bad_input(format!(
                    "{} holds records of another plan, {other} (this one is {}): choose another \
                     --out, or remove it",
                    directory.display(),
                    plan.plan
                )));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                store.write_whole(PLAN, &plan.write())?;
            }
            Err(error) => return Err(unwritable(&path, &error)),
        }
        store.sweep_out();
        Ok(store)
    }

    /// Removes old partial files of processes that were killed. A young one may still be written.
    fn sweep_out(&self) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let partial = entry.file_name().to_string_lossy().starts_with(PARTIAL);
            let age = entry.metadata().and_then(|meta| meta.modified()).ok();
            let age = age.and_then(|written| written.elapsed().ok()).unwrap_or_default();
            if partial && age > PARTIAL_AGE_MAX {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    /// The directory.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Stores a record.
    /// Fails if it cannot be written; then there is no trace of it.
    pub(crate) fn put(&self, record: &ChunkRecord) -> Result<(), CommandError> {
        self.write_whole(&name(record.footer.chunk), &record.write())
    }

    /// Writes a file under another name, makes it durable and gives it its own.
    fn write_whole(&self, name: &str, text: &str) -> Result<(), CommandError> {
        let nonce = RandomState::new().build_hasher().finish();
        let partial = format!("{PARTIAL}{name}-{}-{nonce:016x}", std::process::id());
        let (partial, path) = (self.directory.join(partial), self.directory.join(name));
        let written = runs::replace(&path, &partial, |out| out.write_all(text.as_bytes()));
        // The name is durable when its directory is. Not every system can sync one.
        let synced = || File::open(&self.directory).and_then(|directory| directory.sync_all());
        let written = written.and_then(|()| match synced() {
            Err(error) if is_full(&error) => Err(error),
            _ => Ok(()),
        });
        written.map_err(|error| unwritable(&path, &error))
    }
}

/// The name of the file of a chunk.
fn name(chunk: u64) -> String {
    format!("chunk-{chunk:06}.jsonl")
}

/// The error for a file that cannot be written. After a full disk the sweep can be resumed once there
/// is room.
fn unwritable(path: &Path, error: &io::Error) -> CommandError {
    let path = path.display();
    if is_full(error) {
        let message = format!(
            "error: no room to write {path}: {error}\n       what is stored is whole; make room and \
             start again with the same --out"
        );
        return CommandError { code: exit::INCOMPLETE, message };
    }
    CommandError::environment(format!("cannot write {path}: {error}"))
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge
    )
}

/// Reads all records in a directory into a set.
/// Fails if the directory or a file in it cannot be read.
pub(crate) fn load(directory: &Path, set: &mut RecordSet<'_>) -> Result<(), CommandError> {
    for path in records(directory)? {
        load_file(&path, set)?;
    }
    Ok(())
}

/// Reads a file of records into a set.
pub(crate) fn load_file(path: &Path, set: &mut RecordSet<'_>) -> Result<(), CommandError> {
    let read = File::open(path).and_then(|file| {
        let origin = path.display().to_string();
        set.read(&origin, BufReader::new(file))
    });
    read.map_err(|error| {
        CommandError::environment(format!("cannot read {}: {error}", path.display()))
    })
}

/// The files of chunks in a directory, by name.
fn records(directory: &Path) -> Result<BTreeSet<PathBuf>, CommandError> {
    let unreadable =
        |error| CommandError::bad_input(format!("cannot read {}: {error}", directory.display()));
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(directory).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name.starts_with("chunk-") && name.ends_with(".jsonl") {
            found.insert(path);
        }
    }
    Ok(found)
}

/// Reads a plan.
/// Fails if there is none, or it is damaged.
pub(crate) fn plan(path: &Path) -> Result<SweepPlan, CommandError> {
    let at = path.display();
    let text = fs::read_to_string(path)
        .map_err(|error| CommandError::bad_input(format!("cannot read plan {at}: {error}")))?;
    SweepPlan::read(&text).map_err(|problem| CommandError::bad_input(format!("{at}: {problem}")))
}
