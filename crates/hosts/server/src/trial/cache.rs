//! The cache of successful trials.
//!
//! A trial can take minutes, so it is only repeated for a change that could affect it: to the value
//! of a key, to the contents of a file that it has read, or to the program that a name stands for.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::calibration::{Calibration, Usage, checksum_of};
use crate::description::Description;

/// The running executable, even if a newer build has replaced its file.
const SQUALL: &str = "/proc/self/exe";

/// The keys that a basic test may ask the user to add. The trial doesn't depend on them.
const LIMITS: [&str; 3] = ["min-nodes", "max-nodes", "max-value-bytes"];

/// The stored result of a successful trial, with everything that it depends on.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    calibration: Calibration,
    has_fixed_addresses: bool,
    squall: Option<FileState>,
    /// A checksum of the value of each top-level key of the description.
    keys: BTreeMap<String, u32>,
    /// The programs that the description names.
    programs: Vec<PathBuf>,
    /// The location of each program for which a script has searched.
    searches: BTreeMap<String, Option<PathBuf>>,
    files: BTreeMap<PathBuf, Option<FileState>>,
}

/// The contents of a file, with the metadata that saves reading it again.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct FileState {
    len: u64,
    modified: Duration,
    checksum: u32,
}

impl FileState {
    /// Returns the state of a readable regular file. It is only read if its metadata is not `known`.
    fn of(path: &Path, known: Option<FileState>) -> Option<Self> {
        let metadata = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
        let len = metadata.len();
        let modified = metadata.modified().ok()?.duration_since(UNIX_EPOCH).unwrap_or_default();

        let checksum = match known {
            Some(known) if known.len == len && known.modified == modified => known.checksum,
            // The files in `/proc` claim to be empty, and some of them never end.
            _ if len == 0 => 0,
            _ => checksum_of(path).ok()?,
        };
        Some(FileState { len, modified, checksum })
    }
}

/// Brings the state of a file up to date, and returns whether its contents have changed.
fn refresh(path: &Path, state: &mut Option<FileState>) -> bool {
    let old = *state;
    *state = FileState::of(path, old);
    old.map(|file| (file.len, file.checksum)) != state.map(|file| (file.len, file.checksum))
}

/// The result of looking for an earlier trial.
pub(super) enum Lookup {
    Valid(Box<Calibration>),
    /// The trial no longer applies, for this reason.
    Outdated(String),
    Missing,
}

/// The file that stores the trial of one description.
pub(super) struct Cache<'a> {
    description: &'a Description,
    /// Whether address randomization is off. A trial has more to check if it isn't.
    has_fixed_addresses: bool,
    path: PathBuf,
}

impl<'a> Cache<'a> {
    pub(super) fn new(
        directory: &Path,
        description: &'a Description,
        has_fixed_addresses: bool,
    ) -> Self {
        let place = crc32fast::hash(description.layout.here.as_os_str().as_encoded_bytes());
        let path = directory.join(format!("{}-{place:08x}.json", description.name));
        Cache { description, has_fixed_addresses, path }
    }

    pub(super) fn load(&self) -> Lookup {
        let Ok(bytes) = fs::read(&self.path) else { return Lookup::Missing };
        let Ok(stored) = serde_json::from_slice::<Entry>(&bytes) else {
            return Lookup::Outdated(format!("{} has another format", self.path.display()));
        };

        let mut entry = stored.clone();
        if let Some(reason) = self.find_change(&mut entry) {
            return Lookup::Outdated(reason);
        }

        // With the new modification times, the next command need not read the files again.
        if entry != stored {
            let _ = self.write(&entry);
        }
        entry.calibration.description = Some(self.description.checksum());
        Lookup::Valid(Box::new(entry.calibration))
    }

    /// Describes the first change that invalidates an entry, and updates the states of its files.
    fn find_change(&self, entry: &mut Entry) -> Option<String> {
        let keys = self.keys();
        let mut names = keys.keys().chain(entry.keys.keys());
        if let Some(key) = names.find(|key| keys.get(*key) != entry.keys.get(*key)) {
            return Some(format!("`{key}` has changed in the description"));
        }
        if entry.has_fixed_addresses != self.has_fixed_addresses {
            return Some("the permission to turn off address randomization has changed".to_owned());
        }
        if refresh(Path::new(SQUALL), &mut entry.squall) {
            return Some("this is another build of Squall".to_owned());
        }

        // Each name must stand for the same program as before.
        let mut programs = self.description.programs.values();
        if let Some(program) = programs.find(|program| !entry.programs.contains(program)) {
            return Some(format!("the description now runs {}", program.display()));
        }
        for (name, program) in &entry.searches {
            if self.locate(name) != *program {
                return Some(format!("PATH has changed for `{name}`"));
            }
        }

        for (file, state) in &mut entry.files {
            if refresh(file, state) {
                return Some(format!("{} has changed", file.display()));
            }
        }
        None
    }

    /// Returns the path of a program in its real directory. A link in another directory may behave
    /// differently, as that to Python does in a virtual environment.
    fn locate(&self, name: &str) -> Option<PathBuf> {
        Some(self.description.layout.search(name)?.parent()?.canonicalize().ok()?.join(name))
    }

    /// Returns checksums of the description's values, which ignore its comments and its layout.
    fn keys(&self) -> BTreeMap<String, u32> {
        let table: toml::Table = self.description.text.parse().unwrap_or_default();
        let sums = table
            .into_iter()
            .filter(|(key, _)| !LIMITS.contains(&key.as_str()))
            .map(|(key, value)| (key, crc32fast::hash(value.to_string().as_bytes())));
        sums.collect()
    }

    pub(super) fn store(&self, calibration: &Calibration, usage: &Usage) -> io::Result<()> {
        let programs = Vec::from_iter(self.description.programs.values().cloned());
        let used = usage.opened.union(&usage.executed).map(Path::new);
        let files = used.chain(programs.iter().map(PathBuf::as_path));

        let searches = usage.searched.iter();
        self.write(&Entry {
            calibration: calibration.clone(),
            has_fixed_addresses: self.has_fixed_addresses,
            squall: FileState::of(Path::new(SQUALL), None),
            keys: self.keys(),
            programs: programs.clone(),
            searches: searches.map(|name| (name.to_owned(), self.locate(name))).collect(),
            files: files.map(|file| (file.to_owned(), FileState::of(file, None))).collect(),
        })
    }

    /// Replaces the stored entry atomically, because other processes may be reading it.
    fn write(&self, entry: &Entry) -> io::Result<()> {
        fs::create_dir_all(self.path.with_file_name(""))?;
        let temporary = self.path.with_extension(std::process::id().to_string());
        let _ = fs::remove_file(&temporary);
        fs::write(&temporary, serde_json::to_vec(entry)?)?;
        fs::rename(temporary, &self.path)
    }
}
