//! The decision whether a system that is another program may be started.
//!
//! Scenarios, cases, traces and sweep manifests can all name such a system, and may come from
//! anyone. The registry therefore calls [`check`] before it starts an adapter or reads a server's
//! description. The book's page on trust gives the rules.
//!
//! An archive can bring its own `.git` or state directory, so no file is believed for its location
//! or contents alone. Both are tied to an inode number and a change time, which the kernel assigns
//! when a file is unpacked, and which its author cannot predict.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{env, io};

use squall::internal::lookup;
use squall_system::Digest;
use squall_trace::text::shell_quote;

use crate::printing::output::CommandError;

/// The prefix that marks a system name as the path of a server description.
pub(crate) const SERVER_PREFIX: &str = "server:";

/// The prefix that marks a system name as a command line.
pub(crate) const EXEC_PREFIX: &str = "exec:";

/// Returns whether the system with this `name` is another program.
pub(crate) fn is_program(name: &str) -> bool {
    name.starts_with(SERVER_PREFIX) || name.starts_with(EXEC_PREFIX)
}

/// The variable in which a worker receives the identities of its parent's systems, one on each line.
const WORKER_VARIABLE: &str = "__SQUALL_CHOSEN";

/// The user's choices for this process.
struct Choices {
    /// The [identities](Program::identity) of the systems that may be started.
    identities: BTreeSet<String>,
    /// Whether only the present command line counts.
    is_dry_run: bool,
}

fn choices() -> MutexGuard<'static, Choices> {
    static CHOICES: Mutex<Choices> =
        Mutex::new(Choices { identities: BTreeSet::new(), is_dry_run: false });
    CHOICES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A system under test that is another program.
pub(crate) enum Program {
    /// An adapter's command line, and the directory that gives its relative paths their meaning.
    Adapter { command: String, directory: PathBuf },
    /// The canonical path and the contents of a server's description.
    Server { path: PathBuf, contents: Vec<u8> },
}

impl Program {
    pub(crate) fn adapter(command: &str) -> Result<Self, CommandError> {
        let directory = env::current_dir().map_err(CommandError::environment)?;
        Ok(Program::Adapter { command: command.trim().to_owned(), directory })
    }

    pub(crate) fn server(description: &Path) -> Result<Self, CommandError> {
        open_regular(description).map_err(|error| CommandError::unreadable(description, error))?;
        let contents = lookup::read(description)?;
        let path = description.canonicalize().map_err(CommandError::bad_input)?;
        Ok(Program::Server { path, contents })
    }

    /// Returns one line that distinguishes the system from all others on this host.
    fn identity(&self) -> String {
        match self {
            Program::Adapter { command, directory } => format!("{command:?} in {directory:?}"),
            Program::Server { path, .. } => format!("{path:?}"),
        }
    }

    /// Returns the path and the contents of the file that records the choice of this system.
    fn record(&self) -> io::Result<(PathBuf, Vec<u8>)> {
        let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from);
        let default = env::home_dir().map(|home| home.join(".local/state"));
        let state = state.into_iter().chain(default).find(|path| path.is_absolute());
        let directory = state.ok_or(io::ErrorKind::NotFound)?.join("squall/chosen");

        // The seal is an empty file that never changes. A copy of the directory has another one.
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let _ = File::create_new(directory.join("seal"));
        let seal = directory.join("seal").symlink_metadata()?;

        let identity = self.identity();
        let heading =
            format!("{identity}\n{} {}.{}\n", seal.ino(), seal.ctime(), seal.ctime_nsec());
        let mut record = heading.into_bytes();
        if let Program::Server { contents, .. } = self {
            record.extend(contents);
        }

        let name = Digest::new().add_bytes(identity.as_bytes()).finish();
        Ok((directory.join(format!("{name:016x}")), record))
    }

    fn is_remembered(&self) -> bool {
        self.record().is_ok_and(|(path, record)| fs::read(path).is_ok_and(|saved| saved == record))
    }

    /// Allows the system now and in later commands. If the record can't be written, they need
    /// `--trust`.
    fn choose(&self) {
        choices().identities.insert(self.identity());
        if !self.is_remembered()
            && let Ok((path, record)) = self.record()
        {
            let _ = fs::remove_file(&path);
            let _ = fs::write(path, record);
        }
    }

    /// Returns the error that says what would have been started, and how to allow it.
    fn refusal(&self, reason: &str) -> CommandError {
        let (action, name) = match self {
            Program::Adapter { command, .. } => {
                ("run this command", format!("{}{command}", EXEC_PREFIX))
            }
            Program::Server { path, .. } => (
                "run the commands in this new or changed description",
                format!("{}{}", SERVER_PREFIX, path.display()),
            ),
        };

        // Control characters could make a terminal show another command.
        let name = name.replace(char::is_control, "\u{fffd}");
        CommandError::bad_input(format!(
            "refusing to {action}, because {reason}:\n  {name}\nif you trust it, pass --trust {}",
            shell_quote(&name)
        ))
    }
}

/// Allows the system that the command line names, as in `--sut`. Ignores an invalid name, which the
/// registry reports.
pub(crate) fn choose(name: &str) {
    let adapter = name.strip_prefix(EXEC_PREFIX).map(Program::adapter);
    let server = name.strip_prefix(SERVER_PREFIX).map(|path| Program::server(Path::new(path)));
    if let Some(Ok(program)) = adapter.or(server) {
        program.choose();
    }
}

/// Allows the adapter in the `sut` key of a scenario or case, if the user's repository tracks `file`.
///
/// A file never vouches for a server, whose description may have been replaced.
pub(crate) fn choose_if_tracked(file: &Path, bytes: &[u8]) {
    // The parsed scenario won't do, because its overrides may come from a trace.
    let keys = toml::from_slice::<serde_json::Value>(bytes).ok();
    let Some(keys) = keys.or_else(|| serde_json::from_slice(bytes).ok()) else { return };
    let Some(name) = keys["sut"].as_str() else { return };

    // In an unrelated directory, the same command would start another program.
    let (Ok(path), Ok(directory)) = (file.canonicalize(), env::current_dir()) else { return };
    let is_dry_run = choices().is_dry_run;
    if name.starts_with(EXEC_PREFIX)
        && !is_dry_run
        && path.starts_with(directory)
        && is_tracked(file)
        && lookup::read(file).is_ok_and(|tracked| tracked == bytes)
    {
        choose(name);
    }
}

/// Allows only the systems on the present command line from now on.
pub(crate) fn begin_dry_run() {
    choices().is_dry_run = true;
}

/// Lets a worker start the systems that this process may start.
pub(crate) fn share_with(worker: &mut Command) {
    let identities = Vec::from_iter(choices().identities.iter().cloned());
    worker.env(WORKER_VARIABLE, identities.join("\n"));
}

/// Allows the systems that the parent of this worker may start.
pub(crate) fn inherit() {
    let identities = env::var(WORKER_VARIABLE).unwrap_or_default();
    choices().identities.extend(identities.lines().map(str::to_owned));
}

/// Fails unless the user has chosen `program`.
pub(crate) fn check(program: &Program) -> Result<(), CommandError> {
    if choices().identities.contains(&program.identity()) {
        return Ok(());
    }
    if choices().is_dry_run {
        return Err(program.refusal("--dry-run only starts a system that the command line names"));
    }

    if program.is_remembered()
        || matches!(program, Program::Server { path, .. } if is_tracked(path))
    {
        program.choose();
        return Ok(());
    }
    Err(program.refusal("a file names it, and you have not chosen it"))
}

/// Returns whether the repository of the current directory has checked out or added this very file,
/// and the file has not changed since.
///
/// Starting `git` would run the programs in an unpacked `.git/config`, so this reads the index. In
/// all of its versions, an entry begins with six big-endian words: the change time and the
/// modification time in seconds and nanoseconds, the device, and the inode (gitformat-index(5)).
fn is_tracked(file: &Path) -> bool {
    let (Ok(metadata), Some(index)) = (file.symlink_metadata(), read_git_index()) else {
        return false;
    };

    // A link would put a tracked file among someone else's programs.
    if !metadata.is_file() || metadata.nlink() != 1 {
        return false;
    }

    let times = [metadata.ctime(), metadata.ctime_nsec(), metadata.mtime(), metadata.mtime_nsec()];
    let times = times.map(|time| (time as u32).to_be_bytes());
    let inode = (metadata.ino() as u32).to_be_bytes();
    index
        .windows(24)
        .any(|entry| entry.starts_with(times.as_flattened()) && entry.ends_with(&inode))
}

fn read_git_index() -> Option<Vec<u8>> {
    let directory = env::current_dir().ok()?;
    let root = directory.ancestors().find(|root| root.join(".git").exists())?;

    // In a linked worktree or a submodule, `.git` is a file that names the directory.
    let mut git = root.join(".git");
    if git.is_file() {
        git = root.join(fs::read_to_string(&git).ok()?.strip_prefix("gitdir:")?.trim());
    }

    // Another user can create `/tmp/.git`, and can see the times of a file.
    let index = git.join("index");
    let metadata = index.metadata().ok()?;
    let is_foreign = metadata.uid() != directory.metadata().ok()?.uid();
    if is_foreign || !metadata.is_file() { None } else { fs::read(index).ok() }
}

/// Opens a file whose path the user hasn't chosen, so that reading it is sure to end. Refuses pipes
/// and devices, and stops at the file's stated length, because some files in `/proc` are endless.
pub(crate) fn open_regular(path: &Path) -> io::Result<io::Take<File>> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    Ok(io::Read::take(File::open(path)?, metadata.len()))
}
