//! Finds the scenario file or built-in scenario that a name refers to.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use squall_scenario::MAX_CASE_BYTES;

use crate::Error;
use crate::internal::built_in;

/// The directories to search when a scenario is specified by name instead of by path.
const DIRECTORIES: [&str; 2] = ["scenarios", "scenarios/known"];

/// The unparsed contents of a scenario or case file.
pub struct ScenarioFile {
    /// The name to show in diagnostics.
    pub file: String,
    pub bytes: Vec<u8>,
    pub is_built_in: bool,
}

impl ScenarioFile {
    pub fn open(path: &Path) -> Result<Self, Error> {
        if let Ok(false) = path.try_exists() {
            return Err(Error::ScenarioFileNotFound { path: path.to_owned() });
        }
        Ok(ScenarioFile {
            file: path.display().to_string(),
            bytes: read(path)?,
            is_built_in: false,
        })
    }

    /// Returns whether `name` finds a valid scenario or case.
    ///
    /// Check this before showing the errors in a file that only another file has named. They quote
    /// its lines, which may hold secrets.
    pub fn is_valid(name: &str) -> bool {
        let Ok(ScenarioFile { file, bytes, .. }) = Self::find(name) else { return false };
        squall_scenario::parse_scenario_bytes(&file, &bytes, &[]).is_ok()
            || squall_scenario::parse_case_bytes(&file, &bytes, &[]).is_ok()
    }

    /// Finds and reads the scenario called `name`. Tries it as a path, then as a file stem in
    /// [`DIRECTORIES`], then as the name of a built-in scenario.
    pub fn find(name: &str) -> Result<Self, Error> {
        if let Some(path) = path_of(name) {
            if path != Path::new(name) && path.is_symlink() {
                check_inside_project(&path)?;
            }
            return ScenarioFile::open(&path);
        }
        if let Some(text) = built_in::source_text(name) {
            return Ok(ScenarioFile {
                file: built_in::display_file_name(name),
                bytes: text.into(),
                is_built_in: true,
            });
        }

        if Path::new(name).is_dir() {
            return Err(Error::ScenarioIsDirectory { name: name.to_owned() });
        }
        if name.contains(std::path::is_separator)
            || name.ends_with(".toml")
            || name.ends_with(".json")
        {
            return Err(Error::ScenarioFileNotFound { path: name.into() });
        }

        let mut stems: Vec<String> = local_scenario_files().iter().map(|path| stem(path)).collect();
        stems.extend(built_in::ALL.iter().map(|(stem, _)| (*stem).to_owned()));
        let stems: Vec<&str> = stems.iter().map(String::as_str).collect();
        let similar = squall_trace::closest_match(name, &stems).map(str::to_owned);
        Err(Error::ScenarioNotFound { name: name.to_owned(), similar })
    }
}

/// Reads a scenario or a case. An oversized file is truncated to one byte over the limit for a case,
/// which the parser then rejects.
pub fn read(path: &Path) -> Result<Vec<u8>, Error> {
    read_prefix(path, MAX_CASE_BYTES as u64 + 1)
}

/// Reads at most `limit` bytes from the start of a file.
pub fn read_prefix(path: &Path, limit: u64) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(limit).read_to_end(&mut bytes))
        .map_err(|error| Error::Read { path: path.to_owned(), error })?;
    Ok(bytes)
}

/// Returns `true` if a file in a directory of cases is one. A case may have any name, since
/// `shrink -o` accepts any, but a note or a schema may quote its first line.
pub fn is_stored_case(path: &Path) -> bool {
    let name = path.to_string_lossy();
    let may_be_case = path.is_file() && !name.ends_with(".md") && !name.ends_with(".schema.json");
    let start = if may_be_case { read_prefix(path, 4096).unwrap_or_default() } else { Vec::new() };
    squall_scenario::is_case_file(&name, &start)
}

/// Returns the file that `name` refers to, either as a path or as a stem in `scenarios` or
/// `scenarios/known`.
pub fn path_of(name: &str) -> Option<PathBuf> {
    let path = Path::new(name);
    if path.is_file() {
        return Some(path.to_owned());
    }
    local_scenario_files().into_iter().find(|path| stem(path) == name)
}

/// Fails if `path` leads out of the current directory. Use this for a file that the user hasn't named,
/// because its path or a link on the way may have come from someone else.
pub fn check_inside_project(path: &Path) -> Result<(), Error> {
    let unreadable = |error| Error::Read { path: path.to_owned(), error };
    let project = Path::new(".").canonicalize().map_err(unreadable)?;
    if !path.canonicalize().map_err(unreadable)?.starts_with(project) {
        let reason = "it leads outside the project; to use it anyway, pass its path";
        return Err(unreadable(std::io::Error::other(reason)));
    }
    Ok(())
}

/// Lists the scenario files in `scenarios` and `scenarios/known`.
pub fn local_scenario_files() -> Vec<PathBuf> {
    DIRECTORIES.iter().flat_map(|directory| scenario_files_in(Path::new(directory))).collect()
}

/// Lists the scenario files in a directory, sorted by name.
pub(crate) fn scenario_files_in(directory: &Path) -> Vec<PathBuf> {
    entries_of(directory)
        .into_iter()
        .filter(|path| path.is_file())
        .filter(|path| path.extension().is_some_and(|ext| ext == "toml" || ext == "json"))
        .filter(|path| !path.to_string_lossy().ends_with(".schema.json"))
        .collect()
}

/// Lists a directory, sorted by name. One that can't be read counts as empty.
pub(crate) fn entries_of(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.sort();
    paths
}

/// Returns the paths that a new case may take in `directory`: first its `stem`, and then that with each
/// number. Several failures of one run have the same stem.
pub fn case_paths(directory: &Path, stem: String) -> impl Iterator<Item = PathBuf> {
    (1..).map(move |number| match number {
        1 => directory.join(format!("{stem}.case.toml")),
        _ => directory.join(format!("{stem}-{number}.case.toml")),
    })
}

pub fn stem(path: &Path) -> String {
    path.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}
