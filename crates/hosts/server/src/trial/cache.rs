//! The cache of successful trials.
//!
//! A trial can take minutes, so it is only repeated for a change that could affect it: to the value
//! of a key, or to one of the inputs that the traces of its runs would list. Those include the files
//! that were only looked up. For example, Python doesn't open a module whose cached bytecode has the
//! module's size and modification time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::calibration::{Calibration, checksum_of, program_checksums};
use crate::description::Description;
use crate::inputs::{ENTRIES, Inputs, compare, has_contents, is_path};
use crate::runner::{can_fix_addresses, describe_inputs};

/// The running executable, even if a newer build has replaced its file.
const SQUALL: &str = "/proc/self/exe";

/// The keys that a basic test may ask the user to add. The trial doesn't depend on them.
const LIMITS: [&str; 3] = ["min-nodes", "max-nodes", "max-value-bytes"];

/// The stored result of a successful trial, with everything that it depends on.
#[derive(Serialize, Deserialize)]
struct Entry {
    calibration: Calibration,
    /// Whether address randomization is off. A trial has more to check if it isn't.
    has_fixed_addresses: bool,
    /// The checksum of Squall's executable.
    squall: Option<u32>,
    /// A checksum of the value of each top-level key of the description.
    keys: BTreeMap<String, u32>,
    /// The files and directories that the trial's programs have used.
    inputs: Inputs,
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
    path: PathBuf,
}

impl<'a> Cache<'a> {
    pub(super) fn new(directory: &Path, description: &'a Description) -> Self {
        let place = crc32fast::hash(description.layout.here.as_os_str().as_encoded_bytes());
        let path = directory.join(format!("{}-{place:08x}.json", description.name));
        Cache { description, path }
    }

    pub(super) fn load(&self) -> Lookup {
        let Ok(bytes) = fs::read(&self.path) else { return Lookup::Missing };
        let Ok(mut entry) = serde_json::from_slice::<Entry>(&bytes) else {
            return Lookup::Outdated(format!("{} has another format", self.path.display()));
        };

        if let Some(reason) = self.find_change(&entry) {
            return Lookup::Outdated(reason);
        }

        entry.calibration.description = Some(self.description.checksum());
        Lookup::Valid(Box::new(entry.calibration))
    }

    /// Describes the first change that invalidates an entry.
    fn find_change(&self, entry: &Entry) -> Option<String> {
        let keys = self.keys();
        let mut names = keys.keys().chain(entry.keys.keys());
        if let Some(key) = names.find(|key| keys.get(*key) != entry.keys.get(*key)) {
            return Some(format!("`{key}` has changed in the description"));
        }
        if entry.has_fixed_addresses != can_fix_addresses() {
            return Some("the permission to turn off address randomization has changed".to_owned());
        }
        if entry.squall != checksum_of(Path::new(SQUALL)).ok() {
            return Some("this is another build of Squall".to_owned());
        }

        let paths = entry.inputs.iter().map(|(path, facts)| (path.clone(), has_contents(facts)));
        let now = describe_inputs(self.description, &paths.collect());
        let layout = &self.description.layout;
        if let Some(change) = compare(layout, &entry.inputs, &now).first() {
            return Some(format!("{} has changed", change.name));
        }

        // The trial doesn't run every program of the description, such as the previous release.
        if entry.calibration.programs != program_checksums(self.description) {
            return Some("a program of the description has changed".to_owned());
        }

        // The inputs don't reveal where a program is installed, but the calibration refers to that.
        let installed: BTreeSet<_> = now.keys().filter_map(|path| layout.host_path(path)).collect();
        let moved = entry.calibration.binaries.iter().find(|path| !installed.contains(*path));
        moved.map(|path| format!("the server no longer uses {}", path.display()))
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

    pub(super) fn store(&self, calibration: &Calibration, inputs: &Inputs) -> io::Result<()> {
        // The shards of a sweep may share a cache, although their kernels and processors differ.
        let mut inputs = inputs.clone();
        inputs.retain(|name, _| is_path(name));

        for (path, facts) in &mut inputs {
            if self.is_workspace(path) {
                facts.retain(|fact| !fact.starts_with(ENTRIES));
            }
        }

        self.write(&Entry {
            calibration: calibration.clone(),
            has_fixed_addresses: can_fix_addresses(),
            squall: checksum_of(Path::new(SQUALL)).ok(),
            keys: self.keys(),
            inputs,
        })
    }

    /// Returns whether a `path` of the simulation is the description's directory or the working
    /// directory. Python lists the directory of its script, and no new trace or report in there should
    /// repeat the trial.
    fn is_workspace(&self, path: &str) -> bool {
        let layout = &self.description.layout;
        let Some(host) = layout.host_path(path) else { return false };
        host == layout.here || std::env::current_dir().is_ok_and(|current| host == current)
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
