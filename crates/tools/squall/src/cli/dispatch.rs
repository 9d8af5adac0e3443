//! Declares the subcommands and dispatches to the modules that implement them.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use crate::cli::benchmark::{self, BenchmarkArgs};
use crate::cli::check::{self, CheckArgs, ExportArgs};
use crate::cli::corpus::{self, CorpusArgs};
use crate::cli::crash_test::{self, CrashTestArgs};
use crate::cli::diff::{self, DiffArgs};
use crate::cli::explore::{self, ExploreArgs};
use crate::cli::fresh::{self, HashArgs};
use crate::cli::init::{self, InitArgs};
use crate::cli::inspect::{self, InspectArgs};
use crate::cli::list::{self, ListTopic, SchemaFormat};
use crate::cli::output::{self, Color, CommandError};
use crate::cli::replay::{self, ReplayArgs};
use crate::cli::report::{self, ReportArgs};
use crate::cli::run::{self, RunArgs};
use crate::cli::shrink::{self, ShrinkArgs};
use crate::cli::sweep::{self, MergeArgs, PlanArgs, StatusArgs, SweepArgs};
use crate::cli::torture::{self, TortureArgs};
use crate::cli::{completions, exit, explain, interrupt, progress, settings};

/// Deterministic simulation testing for Raft. The same scenario and seed always produce the same
/// run.
#[derive(Debug, Parser)]
#[command(name = "squall", version = crate::VERSION, long_version = crate::cli::BUILD)]
#[command(after_help = exit::help())]
#[command(propagate_version = false, disable_help_subcommand = true)]
pub(crate) struct Args {
    /// The corpus operation to perform.
    #[command(subcommand)]
    command: Command,
    /// When to use color: auto, always or never.
    #[arg(
        long,
        global = true,
        display_order = 900,
        value_name = "WHEN",
        default_value = "auto",
        hide_possible_values = true
    )]
    color: Color,
    /// Apply the flags in the [profile.NAME] table of squall.toml.
    #[arg(long, global = true, display_order = 901, value_name = "NAME")]
    profile: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one seed of a scenario, and save its trace if it fails
    Run(RunArgs),
    /// Rerun a trace or case and compare it with the recording
    Replay(ReplayArgs),
    /// Minimize a failing run to a small case with the same failure
    Shrink(ShrinkArgs),
    /// Show where two runs diverge
    Diff(DiffArgs),
    /// Find out when a failure became inevitable
    Explore(ExploreArgs),
    /// Query a trace for events, cluster state or the cause of a failure
    Inspect(InspectArgs),
    /// Write an interactive HTML report for a run or history
    Report(ReportArgs),
    /// Manage saved cases and regression tests
    Corpus(CorpusArgs),
    /// Run many seeds in parallel and group the failures
    Sweep(Box<SweepArgs>),
    /// Write a sweep plan that several machines can share
    Plan(PlanArgs),
    /// Combine the results of a sharded sweep into one verdict
    Merge(MergeArgs),
    /// Show the progress of a sweep
    Status(StatusArgs),
    /// Rerun a short workload with a crash at every possible point
    Certify(CrashTestArgs),
    /// Measure how quickly each injected bug is detected
    Gauntlet(Box<BenchmarkArgs>),
    /// Run a scenario against real processes and check the history
    Torture(Box<TortureArgs>),
    /// Set up a project with a scenario, a CI workflow or an adapter
    Init(InitArgs),
    /// Check a recorded history for linearizability
    Check(CheckArgs),
    /// Convert a trace or history to another tool's format
    Export(ExportArgs),
    /// List scenarios, keys, checks, faults, bugs, events and more
    List {
        /// The topic to list.
        what: ListTopic,
    },
    /// Print the JSON Schema of a file format
    Schema {
        /// The file format to describe.
        what: SchemaFormat,
    },
    /// Explain an error code, signature, check, exit code or key
    Explain {
        /// The term to explain, such as S012, vote-kept/changed, check/durability, exit/100,
        /// coverage/all-down, bug/no-fsync or cluster.nodes.
        code: String,
    },
    /// Print a shell completion script
    Completions {
        /// One of bash, elvish, fish, powershell or zsh.
        #[arg(hide_possible_values = true)]
        shell: Shell,
    },
    /// Write man pages to a directory
    Man {
        /// The output directory, which is created if necessary.
        directory: PathBuf,
    },
    /// Print trace hashes for comparison with another process (internal)
    #[command(name = "__hash", hide = true)]
    Hash(HashArgs),
    /// Run chunks of a sweep on behalf of a parent process (internal)
    #[command(name = "__worker", hide = true)]
    Worker,
}

/// Sets up signal handling and the progress line, and warns about misspelled `SQUALL_*` variables.
fn prepare(command: &Command) -> Result<(), CommandError> {
    match command {
        // The parent process controls the lifetime of the internal commands.
        Command::Worker | Command::Hash(_) => return Ok(()),
        // These commands handle signals themselves in order to shut down cleanly. Except for
        // `torture`, they also draw their own progress.
        Command::Sweep(_) | Command::Gauntlet(_) | Command::Shrink(_) | Command::Certify(_) => {
            progress::end();
        }
        Command::Torture(_) => {}
        _ => interrupt::install().map_err(CommandError::environment)?,
    }
    progress::start();
    settings::warn_unknown_variables(&Args::command());
    Ok(())
}

/// Runs the selected subcommand, prints any error, and returns the exit code.
pub(crate) fn dispatch(args: Args) -> ExitCode {
    let color = args.color;
    if let Err(stop) = prepare(&args.command) {
        output::eprint_line(&stop.message);
        return stop.code.into();
    }
    let done = match args.command {
        Command::Run(args) => run::run(&args, color),
        Command::Replay(args) => replay::replay(&args, color),
        Command::Shrink(args) => shrink::shrink(&args, color),
        Command::Diff(args) => diff::diff(&args, color),
        Command::Explore(args) => explore::explore(&args, color),
        Command::Certify(args) => crash_test::crash_test(&args, color),
        Command::Inspect(args) => inspect::inspect(&args, color),
        Command::Report(args) => report::report(&args, color),
        Command::Corpus(args) => corpus::corpus(&args, color),
        Command::Init(args) => init::init(args, color),
        Command::Check(args) => check::check(&args, color),
        Command::Export(args) => check::export(&args, color),
        Command::List { what } => list::list(what, color),
        Command::Schema { what } => list::schema(what),
        Command::Explain { code } => explain::explain(&code),
        Command::Completions { shell } => completions::completions(&Args::command(), shell),
        Command::Man { directory } => completions::man(Args::command(), &directory),
        Command::Sweep(args) => sweep::sweep(&args, color),
        Command::Plan(args) => sweep::plan(&args, color),
        Command::Merge(args) => sweep::merge(&args),
        Command::Status(args) => sweep::status(&args),
        Command::Gauntlet(args) => benchmark::bench_detection(&args, color),
        Command::Torture(args) => torture::torture(&args, color),
        Command::Worker => sweep::worker(),
        Command::Hash(args) => fresh::print_hashes(&args, color),
    };
    done.unwrap_or_else(|error: CommandError| {
        output::eprint_line(&error.message);
        error.code
    })
    .into()
}
