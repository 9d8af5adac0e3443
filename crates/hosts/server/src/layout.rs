//! The fixed paths at which programs find themselves and the description's directory.
//!
//! A program's behavior depends on the length and the depth of its paths, so a run must not see where
//! anything is installed:
//!
//! | Path | Contents |
//! |---|---|
//! | `/squall-path/bin/NAME` | A link to the program `NAME` in the user's `PATH` |
//! | `/squall-path` | The parents of the directories in `PATH`, merged, for paths relative to such a link |
//! | `/squall-opt/NAME/_/_/_/_/_/bin` | The directory of that program |
//! | `/squall-here/_/_/_/_/_/_` | The directory of the description |
//!
//! The levels above such a directory show its real ancestors, so relative paths keep working, even if
//! a program removes `..` by itself. For `/opt/jdk/bin/java`, `/squall-opt/java/_/_/_/_/_/lib` is
//! `/opt/jdk/lib`. Each program has its own tree, so it doesn't matter which ones share a directory.
//!
//! The layout follows from the description and the user's `PATH` alone. No trace or cache affects it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The directory with a link to each program, and its parent.
pub(crate) const LINKS: &str = "/squall-path/bin";
pub(crate) const PREFIX: &str = "/squall-path";

/// The directory with the tree of each program.
pub(crate) const TREES: &str = "/squall-opt";

/// The value of `{here}`, and the root of its tree.
pub(crate) const HERE: &str = "/squall-here/_/_/_/_/_/_";
const HERE_TREE: &str = "/squall-here";

/// The levels between the root of a tree and its directory.
const LEVELS: [&str; 5] = ["_"; 5];

/// The end of every program's `PATH`.
pub(crate) const DEFAULT_PATH: [&str; 3] = ["/usr/local/bin", "/usr/bin", "/bin"];

/// The locations on the host of a description and its programs.
#[derive(Default)]
pub(crate) struct Layout {
    /// The canonical path of the description's directory.
    pub(crate) here: PathBuf,
    /// The user's `PATH`, followed by the default one.
    search_path: Vec<PathBuf>,
    /// The programs that have been found, by name.
    installations: Mutex<BTreeMap<String, Installation>>,
}

/// The location of one program.
#[derive(Clone)]
pub(crate) struct Installation {
    /// The canonical path of the program's directory.
    directory: PathBuf,
    /// The name under which the directory is shown.
    leaf: &'static str,
    /// The program's path in its tree.
    pub(crate) path: String,
    /// Whether the program finds its files through `argv[0]`, and not through `/proc/self/exe`.
    pub(crate) needs_launch_path: bool,
}

impl Installation {
    fn new(name: &str, found: &Path) -> Option<Self> {
        // Only scripts, and Python in a virtual environment, care about the link that leads to them.
        let mut start = [0; 2];
        let is_script = File::open(found).and_then(|mut file| file.read_exact(&mut start)).is_ok()
            && start == *b"#!";
        let needs_launch_path = is_script
            || name.starts_with("python") && found.with_file_name("../pyvenv.cfg").exists();
        let file = if needs_launch_path { found.to_owned() } else { found.canonicalize().ok()? };
        let directory = file.parent()?.canonicalize().ok()?;

        // Some programs insist on being in `bin`, but a script may start its namesake in `../bin`.
        let has_namesake =
            !directory.ends_with("bin") && directory.with_file_name("bin").join(name).exists();
        let leaf = if is_script && has_namesake { "_" } else { "bin" };
        let path =
            format!("{TREES}/{name}/{}/{leaf}/{}", LEVELS.join("/"), file.file_name()?.to_str()?);
        Some(Installation { directory, leaf, path, needs_launch_path })
    }
}

impl Layout {
    pub(crate) fn new(here: PathBuf) -> Self {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let directories = std::env::split_paths(&path).chain(DEFAULT_PATH.map(PathBuf::from));
        let search_path =
            directories.filter_map(|directory| std::path::absolute(directory).ok()).collect();
        Layout { here, search_path, installations: Mutex::default() }
    }

    fn installations(&self) -> MutexGuard<'_, BTreeMap<String, Installation>> {
        self.installations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the host's path of the program `name`. As in a shell, a file that is not executable
    /// only counts if there is no other.
    pub(crate) fn search(&self, name: &str) -> Option<PathBuf> {
        let files = self.search_path.iter().map(|directory| directory.join(name));
        files.filter(|file| file.is_file()).min_by_key(|file| {
            file.metadata().is_ok_and(|found| found.permissions().mode() & 0o111 == 0)
        })
    }

    /// Returns the host's path and the fixed path of the program that a command names. An absolute path
    /// is the same wherever the description is used, so it stays.
    pub(crate) fn find(&self, word: &str) -> Option<(PathBuf, PathBuf)> {
        if !word.contains('/') {
            return Some((self.search(word)?, Path::new(LINKS).join(word)));
        }

        let given = Path::new(word).strip_prefix(HERE).unwrap_or(Path::new(word));
        let host: PathBuf = self.here.join(given).components().collect();
        let ascents = given.components().filter(|part| *part == Component::ParentDir).count();
        let fixed = if ascents > LEVELS.len() + 1 {
            host.clone()
        } else {
            Path::new(HERE).join(given).components().collect()
        };
        host.is_file().then_some((host, fixed))
    }

    /// Makes the host's `file` the program `name`, and returns its fixed path.
    pub(crate) fn install(&self, name: &str, file: &Path) -> PathBuf {
        if let Some(installation) = Installation::new(name, file) {
            self.installations().insert(name.to_owned(), installation);
        }
        Path::new(LINKS).join(name)
    }

    pub(crate) fn installation(&self, name: &str) -> Option<Installation> {
        if name.contains('/') {
            return None;
        }
        if !self.installations().contains_key(name) {
            self.install(name, &self.search(name)?);
        }
        self.installations().get(name).cloned()
    }

    /// Returns the host's path for a resolved path of the simulation, if there is one.
    pub(crate) fn host_path(&self, path: &str) -> Option<PathBuf> {
        if let Some(rest) = below(path, HERE_TREE) {
            return Some(in_tree(&self.here, "_", rest));
        }
        if let Some(rest) = below(path, PREFIX) {
            return self.find_near_programs(rest);
        }

        let Some(rest) = below(path, TREES) else { return Some(path.into()) };
        let (name, rest) = rest.split_once('/').unwrap_or((rest, ""));
        let installation = self.installation(name)?;
        Some(in_tree(&installation.directory, installation.leaf, rest))
    }

    /// Returns the first file at a `path` that is relative to the parent of a directory in `PATH`.
    fn find_near_programs(&self, path: &str) -> Option<PathBuf> {
        // One virtual environment must not capture every other Python.
        if path == "pyvenv.cfg" {
            return None;
        }

        let directories =
            self.search_path.iter().filter_map(|directory| directory.canonicalize().ok());
        let mut files = directories.map(|directory| match below(path, "bin") {
            Some(rest) => directory.join(rest),
            None => directory.with_file_name(path),
        });
        files.find(|file| file.exists())
    }

    /// Returns whether the description or a part of `PATH` is in the host's `directory`.
    pub(crate) fn reaches_into(&self, directory: &str) -> bool {
        self.search_path.iter().chain([&self.here]).any(|path| path.starts_with(directory))
    }
}

/// Returns the part of `path` below `directory`, which is empty for the directory itself.
pub(crate) fn below<'a>(path: &'a str, directory: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(directory)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

/// Returns the host's path for a relative `path` in the tree that shows `directory` as `leaf`.
fn in_tree(directory: &Path, leaf: &str, path: &str) -> PathBuf {
    let names: Vec<&str> = path.split_terminator('/').collect();
    let levels = LEVELS.iter().chain([&leaf]);
    let depth = levels.zip(&names).take_while(|(level, name)| level == name).count();
    let height = LEVELS.len() + 1 - depth;
    let mut host = directory.ancestors().nth(height).unwrap_or(Path::new("/")).to_owned();

    // A directory such as `sbin` must not hide the real `bin` beside it.
    if let (0, "bin", Some(name)) = (height, leaf, names.get(depth))
        && !host.join(name).exists()
        && host.with_file_name(leaf).join(name).exists()
    {
        host.set_file_name(leaf);
    }
    host.extend(&names[depth..]);
    host
}
