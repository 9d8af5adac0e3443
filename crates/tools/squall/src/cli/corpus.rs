//! The `squall corpus` command, which manages a directory of saved runs under version control.
//!
//! | Subdirectory | Contents | Purpose |
//! |---|---|---|
//! | `regressions` | cases that must pass | fixed bugs stay fixed |
//! | `known-bugs` | cases that must fail with a given signature | Squall still detects the bug |
//! | `golden` | traces that must replay event for event | runs and the trace format are stable |
//!
//! The layout is only a convention, since each file states its own expectation. A subdirectory that
//! contains a `.corpus` file is a separate corpus, for example for another binary, and is skipped
//! unless `--dir` names it.

mod add;
mod list;
mod prune;
mod verify;

use std::path::{Path, PathBuf};

use add::CorpusAddArgs;
use clap::{Args as ClapArgs, Subcommand};
use list::CorpusListArgs;
use prune::CorpusPruneArgs;
use squall_scenario::Case;
use verify::CorpusVerifyArgs;

use crate::cli::case;
use crate::cli::output::{Color, CommandError};

/// Arguments of `squall corpus`.
#[derive(Debug, ClapArgs)]
pub(crate) struct CorpusArgs {
    /// The corpus operation to perform.
    #[command(subcommand)]
    pub(crate) command: CorpusCommand,
    /// The corpus directory. Subdirectories that contain a `.corpus` file are skipped.
    #[arg(long, global = true, value_name = "DIR", default_value = "traces")]
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CorpusCommand {
    /// Save a run as a case, or change the expected verdict of a case
    Add(CorpusAddArgs),
    /// List all cases and golden traces
    List(CorpusListArgs),
    /// Run all cases and replay all golden traces
    Verify(CorpusVerifyArgs),
    /// List redundant cases, and delete them if --yes is given
    Prune(CorpusPruneArgs),
}

/// The subdirectory for cases that must pass.
const REGRESSIONS: &str = "regressions";

/// The subdirectory for cases that must fail.
const KNOWN_BUGS: &str = "known-bugs";

/// The marker file that excludes a subdirectory from the enclosing corpus.
const CORPUS_MARKER: &str = ".corpus";

const CASE_SUFFIX: &str = ".case.toml";

/// Runs `squall corpus` and returns its exit code.
pub(crate) fn corpus(args: &CorpusArgs, color: Color) -> Result<u8, CommandError> {
    match &args.command {
        CorpusCommand::Add(what) => add::add(what, &args.dir, color),
        CorpusCommand::List(what) => list::list(what, &args.dir, color),
        CorpusCommand::Verify(what) => verify::verify(what, &args.dir, color),
        CorpusCommand::Prune(what) => prune::prune(what, &args.dir, color),
    }
}

/// A file in a corpus.
enum CorpusEntry {
    Case(PathBuf),
    Trace(PathBuf),
}

impl CorpusEntry {
    fn path(&self) -> &Path {
        match self {
            CorpusEntry::Case(path) | CorpusEntry::Trace(path) => path,
        }
    }
}

/// Finds all cases and traces under `directory`, recursively, sorted by path.
fn entries(directory: &Path) -> Result<Vec<CorpusEntry>, CommandError> {
    let mut found = Vec::new();
    let mut open = vec![directory.to_owned()];
    while let Some(directory) = open.pop() {
        let listed = std::fs::read_dir(&directory).map_err(|error| {
            CommandError::bad_input(format!(
                "cannot read corpus directory {}: {error}",
                directory.display()
            ))
        })?;
        for path in listed.flatten().map(|entry| entry.path()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_dir() {
                open.extend(Some(path).filter(|folder| !folder.join(CORPUS_MARKER).exists()));
            } else if name.ends_with(CASE_SUFFIX) || name.ends_with(".case.json") {
                found.push(CorpusEntry::Case(path));
            } else if name.ends_with(".jsonl") || name.ends_with(".jsonl.zst") {
                found.push(CorpusEntry::Trace(path));
            }
        }
    }
    found.sort_by(|a, b| a.path().cmp(b.path()));
    Ok(found)
}

/// Loads all cases under `directory`, sorted by path. Fails on the first invalid one.
fn cases(directory: &Path, color: Color) -> Result<Vec<(PathBuf, Case)>, CommandError> {
    let mut cases = Vec::new();
    for entry in entries(directory)? {
        if let CorpusEntry::Case(path) = entry {
            let case = case::load(&path, &[], color)?;
            cases.push((path, case));
        }
    }
    Ok(cases)
}
