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
//!
//! A case is [verified](squall::internal::verification) with several seeds. A changed trace hash is only
//! reported, and `update` records the new one.

mod add;
mod verify;

use std::path::{Path, PathBuf};

use clap::{Args as ClapArgs, Subcommand};

use self::add::{CorpusAddArgs, add};
use self::verify::{CorpusVerifyArgs, OnDrift, verify};
use crate::context::Context;
use crate::printing::output::CommandError;
use crate::printing::{format, invocation};

const DEFAULT_DIRECTORY: &str = "traces";

/// Arguments of `squall corpus`.
#[derive(Debug, ClapArgs)]
pub(crate) struct CorpusArgs {
    /// The corpus operation to perform.
    #[command(subcommand)]
    pub(crate) command: CorpusCommand,
    /// The corpus directory. Subdirectories that contain a `.corpus` file are skipped.
    #[arg(long, global = true, value_name = "DIR", default_value = DEFAULT_DIRECTORY)]
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CorpusCommand {
    /// Save a run as a case, or change the expected verdict of a case
    Add(CorpusAddArgs),
    /// Run all cases and replay all reference (golden) traces
    Verify(CorpusVerifyArgs),
    /// Re-record the cases and reference traces whose events have changed but whose verdict has not
    Update(CorpusVerifyArgs),
}

/// Runs `squall corpus` and returns its exit code.
pub(crate) fn corpus(args: &CorpusArgs, context: &Context) -> Result<u8, CommandError> {
    match &args.command {
        CorpusCommand::Add(what) => add(what, &args.dir, context),
        CorpusCommand::Verify(what) => verify(what, OnDrift::Report, &args.dir, context),
        CorpusCommand::Update(what) => verify(what, OnDrift::Record, &args.dir, context),
    }
}

/// Returns the command line that runs a `corpus` subcommand on `directory`.
fn corpus_command(subcommand: &str, directory: &Path) -> String {
    let command = format!("{} corpus {subcommand}", invocation::command_name());
    match directory == Path::new(DEFAULT_DIRECTORY) {
        true => command,
        false => format!("{command} --dir {}", format::quote_path(directory)),
    }
}
