//! A per-shard file that tracks in-flight work, so that a sweep can't crash on the same seed
//! forever.
//!
//! The pool replaces a worker that dies. But if the whole sweep is killed, for example because its
//! container runs out of memory, the next attempt would reach the same seed and die again. Each
//! chunk is therefore counted in a file when it starts, and removed when it completes. A chunk that
//! was in flight during two crashes is rerun one seed at a time. A seed that was running in
//! isolation during five crashes is skipped and reported as inconclusive.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::Shard;

/// The number of times a chunk may be interrupted by a crash before each of its seeds is run in a
/// separate process.
const MAX_CHUNK_CRASHES: u64 = 2;

/// The number of times a seed may be interrupted while running in its own process before it is
/// skipped. A lower limit would wrongly blame seeds on slow machines that are often preempted.
const MAX_SEED_CRASHES: u64 = 5;

/// Counts how often each in-flight chunk or seed has been started, and persists the counts across
/// crashes. The default record is kept only in memory.
#[derive(Debug, Default)]
pub struct CrashRecord {
    path: Option<PathBuf>,
    start_counts: BTreeMap<String, u64>,
}

impl CrashRecord {
    /// Opens a shard's crash record in `directory`, loading any counts left by an earlier attempt.
    pub fn open(directory: &Path, shard: Shard) -> Self {
        let path = directory.join(format!("inflight-{}-{}", shard.index(), shard.count()));
        let text = match path.symlink_metadata() {
            Ok(found) if found.is_file() => fs::read_to_string(&path).unwrap_or_default(),
            _ => String::new(),
        };
        // Treat a corrupt file as empty rather than failing the sweep.
        let start_counts = serde_json::from_str(&text).unwrap_or_default();
        CrashRecord { path: Some(path), start_counts }
    }

    /// Records that a chunk is starting. Returns `true` if crashes have interrupted it so often
    /// that each of its seeds must run in a separate process.
    pub fn begin_chunk(&mut self, chunk: u64) -> bool {
        self.increment(chunk.to_string()) > MAX_CHUNK_CRASHES
    }

    /// Records that a seed is starting in its own process. Returns `true` if crashes have
    /// interrupted it so often that it must be skipped.
    pub fn begin_isolated(&mut self, chunk: u64, index: u64) -> bool {
        self.increment(format!("{chunk}/{index}")) > MAX_SEED_CRASHES
    }

    /// Records that a seed running in its own process has completed.
    pub fn end_isolated(&mut self, chunk: u64, index: u64) {
        self.update(|counts| counts.remove(&format!("{chunk}/{index}")));
    }

    /// Records that a chunk has completed or was canceled cleanly.
    pub fn end_chunk(&mut self, chunk: u64) {
        let alone = format!("{chunk}/");
        let of_chunk = |name: &str| name == chunk.to_string() || name.starts_with(&alone);
        self.update(|counts| counts.retain(|name, _| !of_chunk(name)));
    }

    /// Increments and returns the start count for `name`.
    fn increment(&mut self, name: String) -> u64 {
        self.update(|counts| {
            let count = counts.entry(name).or_default();
            *count += 1;
            *count
        })
    }

    fn update<T>(&mut self, change: impl FnOnce(&mut BTreeMap<String, u64>) -> T) -> T {
        let value = change(&mut self.start_counts);
        if let Some(path) = &self.path {
            // Best effort: failing to update the file must not stop the sweep.
            let _ = write(path, &self.start_counts);
        }
        value
    }
}

fn write(path: &Path, counts: &BTreeMap<String, u64>) -> std::io::Result<()> {
    if counts.is_empty() {
        return fs::remove_file(path);
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let partial = path.with_file_name(format!(".tmp-{name}-{}", std::process::id()));
    let _ = fs::remove_file(&partial);
    fs::write(&partial, serde_json::to_string(counts).expect("the counts are serializable"))?;
    fs::rename(partial, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_crashes_isolate_then_skip_a_seed() {
        let directory = tempfile::tempdir().expect("cannot create directory");
        let open = || CrashRecord::open(directory.path(), Shard::UNSHARDED);
        let alone: Vec<bool> = (0..4).map(|_| open().begin_chunk(7)).collect();
        assert_eq!(alone, [false, false, true, true]);
        let never: Vec<bool> = (0..6).map(|_| open().begin_isolated(7, 3)).collect();
        assert_eq!(never, [false, false, false, false, false, true]);
        open().end_chunk(7);
        assert!(!open().begin_chunk(7), "completing a chunk resets its count");
        open().end_chunk(7);
        assert_eq!(fs::read_dir(&directory).expect("cannot read directory").count(), 0);
    }
}
