//! The results directory of a sweep: `manifest.json` and one file per completed chunk.
//!
//! Each file is written under a temporary name, fsynced and renamed, so a crash never leaves a
//! torn file. Two processes can safely write the same chunk, because they write identical bytes.
//! A partial record has a different file name, so that it never overwrites a complete one.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use squall_scenario::text_file;
use squall_sweep::{ChunkRecord, RecordSet, SweepManifest};
use squall_trace::TestVerdict;

use crate::input::trust::open_regular;
use crate::printing::output::CommandError;
use crate::storage::{saved_runs, sweep_traces};

/// The default parent of results directories, relative to the working directory.
const DIRECTORY: &str = ".squall/sweeps";

/// The file name of the manifest in a results directory.
pub(crate) const MANIFEST_FILE: &str = "manifest.json";

/// The size limit of a manifest, which has room for the seeds of the largest seed file.
const MAX_MANIFEST_BYTES: usize = 128 << 20;

/// The name prefix of temporary files.
const PARTIAL: &str = ".tmp-";

/// The age after which a temporary file is assumed to have been left behind by a dead process.
const MAX_PARTIAL_AGE: Duration = Duration::from_secs(3600);

/// A directory that holds a sweep's manifest and one result file per completed chunk (batch of seeds).
#[derive(Debug)]
pub(crate) struct ResultsDir {
    directory: PathBuf,
}

impl ResultsDir {
    /// Returns the directory to use when `--out` isn't given.
    pub(crate) fn default_directory(manifest: &SweepManifest) -> PathBuf {
        Path::new(DIRECTORY).join(&manifest.id[..6])
    }

    /// Opens or creates the results directory for a manifest.
    ///
    /// # Errors
    ///
    /// Fails if the directory isn't writable or already belongs to a different manifest.
    pub(crate) fn open(directory: &Path, manifest: &SweepManifest) -> Result<Self, CommandError> {
        let store = ResultsDir { directory: directory.to_owned() };
        let path = directory.join(MANIFEST_FILE);
        fs::create_dir_all(directory).map_err(|error| write_error(&path, &error))?;
        squall::internal::recording::refuse_links(&directory.join(sweep_traces::DIRECTORY), 0)
            .map_err(CommandError::bad_input)?;

        match read_manifest_text(&path) {
            Ok(text) if text == manifest.to_json() => {}
            Ok(text) => {
                let other = SweepManifest::from_json(&text).map_or("(unreadable)".into(), |p| p.id);
                return Err(CommandError::bad_input(format!(
                    "{} contains results for a different manifest, {other} (expected {}); \
                         delete it or choose a different --out directory",
                    directory.display(),
                    manifest.id
                )));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                store.write_atomically(MANIFEST_FILE, &manifest.to_json())?;
            }
            Err(error) => return Err(write_error(&path, &error)),
        }

        store.remove_stale_temp_files();
        Ok(store)
    }

    /// Deletes stale temporary files left by killed processes. Recent ones may still be in use by
    /// another shard.
    fn remove_stale_temp_files(&self) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let partial = entry.file_name().to_string_lossy().starts_with(PARTIAL);
            let age = entry.metadata().and_then(|meta| meta.modified()).ok();
            let age = age.and_then(|written| written.elapsed().ok()).unwrap_or_default();
            if partial && age > MAX_PARTIAL_AGE {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Atomically saves the results of one chunk (batch of seeds).
    pub(crate) fn put(
        &self,
        record: &ChunkRecord,
        manifest: &SweepManifest,
    ) -> Result<(), CommandError> {
        let chunk = record.footer.chunk;

        if manifest.is_partial(record) {
            return self.write_atomically(&partial_file_name(chunk), &record.to_json_lines());
        }
        self.write_atomically(&chunk_file_name(chunk), &record.to_json_lines())?;
        self.remove(&partial_file_name(chunk))?;
        Ok(())
    }

    /// Deletes the results of `chunks`, and returns how many there were.
    pub(crate) fn discard(&self, chunks: &[u64]) -> Result<u64, CommandError> {
        let mut count = 0;
        for &chunk in chunks {
            let was_complete = self.remove(&chunk_file_name(chunk))?;
            let was_partial = self.remove(&partial_file_name(chunk))?;
            count += u64::from(was_complete || was_partial);
        }
        Ok(count)
    }

    /// Deletes a file in the directory, and returns whether it existed.
    fn remove(&self, name: &str) -> Result<bool, CommandError> {
        let path = self.directory.join(name);
        match fs::remove_file(&path) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(write_error(&path, &error)),
        }
    }

    /// Writes a file in the directory atomically and durably.
    fn write_atomically(&self, name: &str, text: &str) -> Result<(), CommandError> {
        let nonce = RandomState::new().build_hasher().finish();
        let partial = format!("{PARTIAL}{name}-{}-{nonce:016x}", std::process::id());
        let partial = self.directory.join(partial);
        let path = self.directory.join(name);

        let written = saved_runs::replace(&path, &partial, |out| out.write_all(text.as_bytes()));
        // Fsync the directory to make the rename durable. Not every platform supports this, so
        // ignore errors other than a full disk.
        let synced = || File::open(&self.directory).and_then(|directory| directory.sync_all());
        let written = written.and_then(|()| match synced() {
            Err(error) if is_full(&error) => Err(error),
            _ => Ok(()),
        });
        written.map_err(|error| write_error(&path, &error))
    }
}

/// Returns the file name for a chunk's record.
fn chunk_file_name(chunk: u64) -> String {
    format!("chunk-{chunk:06}.jsonl")
}

/// Returns the file name for a record that covers only the first seeds of a chunk.
fn partial_file_name(chunk: u64) -> String {
    format!("chunk-{chunk:06}.partial.jsonl")
}

/// Creates the error for a failed write. If the disk is full, the exit code reports an incomplete
/// sweep, because it can be resumed once space is freed.
fn write_error(path: &Path, error: &io::Error) -> CommandError {
    let path = path.display();
    if is_full(error) {
        let message = format!(
            "not enough space to write {path}: {error}\n       completed chunks are \
                 intact; free some space and rerun with the same --out"
        );
        return CommandError::new(TestVerdict::Incomplete.exit_code(), message);
    }
    CommandError::environment(format!("cannot write {path}: {error}"))
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge
    )
}

/// Reads every chunk file in a directory into `set`.
pub(crate) fn load(directory: &Path, set: &mut RecordSet<'_>) -> Result<(), CommandError> {
    for path in chunk_file_paths(directory)? {
        // Other shards may be running, and they delete a partial record once its chunk is complete.
        // Skipping it hides no work, because a chunk without a record counts as missing.
        match load_file(&path, set) {
            Err(_) if !path.exists() => {}
            result => result?,
        }
    }
    Ok(())
}

/// Reads the records in one file into `set`.
pub(crate) fn load_file(path: &Path, set: &mut RecordSet<'_>) -> Result<(), CommandError> {
    let read = open_regular(path).and_then(|file| {
        let origin = path.display().to_string();
        set.read_records(&origin, BufReader::new(file))
    });
    read.map_err(|error| {
        CommandError::environment(format!("cannot read {}: {error}", path.display()))
    })
}

/// Returns the paths of the chunk files in a directory.
fn chunk_file_paths(directory: &Path) -> Result<BTreeSet<PathBuf>, CommandError> {
    let unreadable = |error| CommandError::unreadable(directory, error);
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

/// Reads and validates a manifest file.
pub(crate) fn read_manifest_file(path: &Path) -> Result<SweepManifest, CommandError> {
    let at = path.display();
    let text = read_manifest_text(path)
        .map_err(|error| CommandError::bad_input(format!("cannot read manifest {at}: {error}")))?;
    SweepManifest::from_json(&text)
        .map_err(|problem| CommandError::bad_input(format!("{at}: {problem}")))
}

fn read_manifest_text(path: &Path) -> io::Result<String> {
    text_file::read(open_regular(path)?, MAX_MANIFEST_BYTES)
}
