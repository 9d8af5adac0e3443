//! The `.squall/runs` directory of saved runs, and atomic file writes.
//!
//! Each file is written under a temporary name and renamed when complete, so readers never see a
//! partial trace.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use squall::internal::recording::create_file;

use crate::execution::interrupt::PartialFile;
use crate::printing::format;
use crate::printing::output::{self, CommandError};
use crate::storage::destination;
pub(crate) use squall::internal::recording::{RUNS_DIRECTORY as DIRECTORY, TRACE_FILE as TRACE};

/// Returns the directory for a run, which is named after the first six hex digits of its trace
/// hash.
pub(crate) fn directory(hash: u64) -> PathBuf {
    Path::new(DIRECTORY).join(squall::internal::recording::run_id(hash))
}

/// Writes a file atomically, and converts an I/O error into a command error that names the file.
pub(crate) fn write_atomically<T>(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<T>,
) -> Result<T, CommandError> {
    try_write_atomically(path, write).map_err(|error| {
        let name = if destination::is_stdio(path) { Path::new("to stdout") } else { path };
        CommandError::environment(format!("cannot write {}: {error}", name.display()))
    })
}

/// Writes a file atomically, creating its parent directories. If `write` fails, no file is left
/// behind.
///
/// If the user has named the path, a symbolic link is followed, and a device or pipe is written
/// directly. Any other may have come in an archive, and is replaced. The path `-` stands for stdout.
pub(crate) fn try_write_atomically<T>(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<T>,
) -> io::Result<T> {
    if destination::is_stdio(path) {
        return output::write_stdout(write);
    }

    let is_named = destination::is_named_by_user(path);
    let path = &if is_named { resolve_symlink(path) } else { path.to_owned() };
    if is_named && path.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir()) {
        return write_through(path, write);
    }

    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        fs::create_dir_all(parent)?;
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    replace(path, &path.with_file_name(format!(".{name}.{}.partial", std::process::id())), write)
}

/// Writes and fsyncs the temporary file `partial`, then renames it to `path`. On error, removes
/// `partial` and leaves `path` unchanged.
pub(crate) fn replace<T>(
    path: &Path,
    partial: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<T>,
) -> io::Result<T> {
    let written = (|| {
        let (file, _guard) = PartialFile::create(partial)?;
        let mut writer = BufWriter::new(file);
        let value = write(&mut writer)?;
        writer.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?;
        fs::rename(partial, path)?;
        Ok(value)
    })();

    written.inspect_err(|_| {
        let _ = fs::remove_file(partial);
    })
}

/// Resolves a symbolic link, so that the rename replaces the link's target rather than the link.
fn resolve_symlink(path: &Path) -> PathBuf {
    let Ok(to) = fs::read_link(path) else { return path.to_owned() };
    let sibling = path.parent().unwrap_or(Path::new("")).join(to);
    fs::canonicalize(path).unwrap_or(sibling)
}

/// Writes directly to a device or pipe. An atomic write can't be used, because its rename would
/// replace the device or pipe.
fn write_through<T>(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<T>,
) -> io::Result<T> {
    let mut writer = BufWriter::new(File::options().write(true).open(path)?);
    let value = write(&mut writer)?;
    writer.flush()?;
    Ok(value)
}

/// Resolves a file, a run directory, a run ID or `latest` to a file path. `latest` is the most
/// recently saved run, or the case that it has since been shrunk to.
pub(crate) fn resolve(target: &str) -> Result<PathBuf, CommandError> {
    let path = Path::new(target);
    if path.is_file() {
        return Ok(path.to_owned());
    }
    if path.is_dir() {
        return trace_in_directory(path).ok_or_else(|| {
            CommandError::bad_input(format!(
                "{target} is a directory that contains no {TRACE}; specify a file or a run \
                     directory"
            ))
        });
    }
    if target == LATEST {
        return resolve_latest();
    }

    // A shorter prefix is easily mistaken for a seed, and a longer one is the displayed run hash.
    if target.bytes().all(|byte| byte.is_ascii_hexdigit())
        && let Some((_, path)) = all_saved_runs().into_iter().find(|(id, _)| target.starts_with(id))
    {
        return Ok(path);
    }

    let hint = match target.parse::<u64>() {
        Ok(seed) => format!("; to rerun a seed, use `run SCENARIO --seed {seed}`"),
        Err(_) => String::new(),
    };
    Err(CommandError::bad_input(format!(
        "cannot find `{target}`: it is not a file, a run directory or a run ID in {DIRECTORY}{hint}"
    )))
}

/// Returns the most recently saved trace, or the case that it has since been shrunk to.
fn resolve_latest() -> Result<PathBuf, CommandError> {
    let trace = latest_trace()?;
    let is_shrunk = modified(Path::new(SHRUNK_FILE)) >= modified(&trace);
    let latest = match fs::read_to_string(SHRUNK_FILE).map(PathBuf::from) {
        Ok(case) if is_shrunk && case.is_file() => {
            squall::internal::lookup::check_inside_project(&case)?;
            case
        }
        _ => trace,
    };

    if modified(Path::new(UNSAVED_FILE)) > modified(&latest) {
        output::eprint_line(&format!(
            "warning: the last run saved no failure, so `latest` is an earlier run: {}",
            latest.display()
        ));
    }

    Ok(latest)
}

/// Like [`resolve`], except that `latest` is always the original run and not its shrunk case.
pub(crate) fn resolve_unshrunk(target: &str) -> Result<PathBuf, CommandError> {
    let path = resolve(target)?;
    if target == LATEST && path != Path::new(LATEST) { latest_trace() } else { Ok(path) }
}

fn latest_trace() -> Result<PathBuf, CommandError> {
    let traces = all_saved_runs().into_iter().map(|(_, path)| path);
    let latest = traces.max_by_key(|path| modified(path));
    latest.ok_or_else(|| CommandError::bad_input(format!("no saved runs found in {DIRECTORY}")))
}

const LATEST: &str = "latest";

/// The file that holds the path of the most recently shrunk case.
const SHRUNK_FILE: &str = ".squall/runs/latest";

/// An empty file that every run and sweep touches before it saves a failure.
const UNSAVED_FILE: &str = ".squall/runs/unsaved";

/// Makes `latest` refer to a shrunk case. Does nothing unless the runs directory exists.
pub(crate) fn mark_shrunk(case: &Path) {
    if let Ok(mut file) = create_file(Path::new(SHRUNK_FILE)) {
        let _ = file.write_all(case.to_string_lossy().as_bytes());
    }
}

/// Makes `latest` warn, unless a failure is saved afterwards.
pub(crate) fn mark_unsaved() {
    let _ = create_file(Path::new(UNSAVED_FILE));
}

/// The number of most recent runs to retain.
const MAX_RUNS: usize = 20;

/// A marker file that protects a run directory from cleanup. Users can create it, and `corpus add`
/// does so automatically.
const KEEP: &str = "keep";

/// Deletes all but the most recent unprotected runs, and prints how many were deleted. Errors are
/// ignored.
pub(crate) fn remove_old() {
    let is_marked = |path: &Path| path.with_file_name(KEEP).exists();
    let mut old: Vec<PathBuf> = all_saved_runs().into_iter().map(|(_, path)| path).collect();
    old.retain(|path| !is_marked(path));
    old.sort_by_key(|path| std::cmp::Reverse(modified(path)));

    let directories = old.iter().skip(MAX_RUNS).filter_map(|path| path.parent());
    let removed = directories.filter(|path| fs::remove_dir_all(path).is_ok()).count();
    if removed > 0 {
        let runs = format::format_count(removed as u64, "old run", "old runs");
        output::eprint_line(&format!(
            " cleanup  {runs} removed from {DIRECTORY}; to protect a run, create a file \
                 named `{KEEP}` in its directory"
        ));
    }
}

/// Protects the run that `trace` belongs to from cleanup.
pub(crate) fn protect(trace: &Path) {
    if trace.starts_with(DIRECTORY) {
        // Ignore errors: the case is self-contained, so losing the run later is harmless.
        let _ = create_file(&trace.with_file_name(KEEP));
    }
}

/// Returns the ID and trace path of every saved run.
fn all_saved_runs() -> Vec<(String, PathBuf)> {
    let entries = fs::read_dir(DIRECTORY).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| {
            let id = entry.file_name().to_string_lossy().into_owned();
            trace_in_directory(&entry.path()).map(|path| (id, path))
        })
        .collect()
}

fn trace_in_directory(directory: &Path) -> Option<PathBuf> {
    let plain = directory.join(TRACE);
    let compressed = directory.join(format!("{TRACE}.zst"));
    [plain, compressed].into_iter().find(|path| path.is_file())
}

fn modified(path: &Path) -> SystemTime {
    fs::metadata(path).and_then(|meta| meta.modified()).unwrap_or(SystemTime::UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_write_leaves_no_file() {
        let directory = std::env::temp_dir().join(format!("squall-runs-{}", std::process::id()));
        let path = directory.join("out.txt");
        let failed = write_atomically(&path, |writer| {
            writer.write_all(b"half")?;
            Err::<(), _>(io::Error::other("the disk is full"))
        });
        assert!(failed.is_err_and(|stop| stop.message.contains("the disk is full")));
        assert_eq!(fs::read_dir(&directory).map(Iterator::count).ok(), Some(0));
        write_atomically(&path, |writer| writer.write_all(b"whole")).expect("written");
        assert_eq!(fs::read(&path).ok().as_deref(), Some(b"whole".as_slice()));
        fs::remove_dir_all(directory).expect("removed");
    }
}
