//! Which subcommand was asked for, and which module answers. Each owns its flags.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use crate::cli::catalogue::{self, Listing, SchemaOf};
use crate::cli::certify::{self, CertifyArgs};
use crate::cli::check::{self, CheckArgs, ExportArgs};
use crate::cli::corpus::{self, CorpusArgs};
use crate::cli::diff::{self, DiffArgs};
use crate::cli::explore::{self, ExploreArgs};
use crate::cli::gauntlet::{self, GauntletArgs};
use crate::cli::hash::{self, HashArgs};
use crate::cli::init::{self, InitArgs};
use crate::cli::inspect::{self, InspectArgs};
use crate::cli::output::{self, Color, CommandError};
use crate::cli::page::{self, ReportArgs};
use crate::cli::replay::{self, ReplayArgs};
use crate::cli::run::{self, RunArgs};
use crate::cli::shrink::{self, ShrinkArgs};
use crate::cli::sweep::{self, MergeArgs, PlanArgs, StatusArgs, SweepArgs};
use crate::cli::torture::{self, TortureArgs};
use crate::cli::{completions, exit, explain, interrupt, progress, settings};

/// Deterministic simulation testing for Raft: one scenario, one seed, the same run, byte for byte.
#[derive(Debug, Parser)]
#[command(name = "squall", version = crate::VERSION, long_version = crate::cli::BUILD)]
#[command(after_help = exit::help())]
#[command(propagate_version = false, disable_help_subcommand = true)]
pub(crate) struct Args {
    /// What to do.
    #[command(subcommand)]
    command: Command,
    /// When to use colour: auto, always or never.
    #[arg(
        long,
        global = true,
        display_order = 900,
        value_name = "WHEN",
        default_value = "auto",
        hide_possible_values = true
    )]
    color: Color,
    /// Also use the flags of [profile.NAME] in squall.toml.
    #[arg(long, global = true, display_order = 901, value_name = "NAME")]
    profile: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one seed of a scenario; keep the trace if it fails
    Run(RunArgs),
    /// Run a trace or a case again, and compare
    Replay(ReplayArgs),
    /// Make a failing run smaller, until nothing more can be removed
    Shrink(ShrinkArgs),
    /// Show the first difference of two runs, and what follows from it
    Diff(DiffArgs),
    /// Show when a failure became inevitable, and which random numbers decide it
    Explore(ExploreArgs),
    /// Search a trace: its events, the state at a time, what led to an operation
    Inspect(InspectArgs),
    /// Write a run or a history as one page: the picture, the state, the reason
    Report(ReportArgs),
    /// Keep runs as cases: add, list, verify, prune
    Corpus(CorpusArgs),
    /// Run many seeds and group their failures; can be resumed and shared by machines
    Sweep(Box<SweepArgs>),
    /// Write the plan of a sweep that several machines share
    Plan(PlanArgs),
    /// Sum up the results of all machines of a plan
    Merge(MergeArgs),
    /// Show how much of a sweep is done
    Status(StatusArgs),
    /// Crash a short run at each of its effects, and judge each time
    Certify(CertifyArgs),
    /// Plant each known flaw, and measure how long it takes to find it
    Gauntlet(Box<GauntletArgs>),
    /// Run a scenario on real processes, and check what their clients saw
    Torture(Box<TortureArgs>),
    /// Write a first scenario and a CI workflow, or the adapter of a Raft of your own
    Init(InitArgs),
    /// Check a history or a trace, from here or from another tool
    Check(CheckArgs),
    /// Write a history in the format of another tool
    Export(ExportArgs),
    /// List scenarios, their keys, checks, faults, situations, flaws, events and more
    List {
        /// What to list.
        what: Listing,
    },
    /// Print the JSON schema of a file format
    Schema {
        /// The file format.
        what: SchemaOf,
    },
    /// Explain an error code, a signature, a check, a verdict, a situation, a flaw or a key
    Explain {
        /// The code, such as S012, vote-kept/changed, check/durability, exit/100,
        /// situation/all-down, flaw/no-fsync or cluster.nodes.
        code: String,
    },
    /// Print the completions of a shell: bash, elvish, fish, powershell or zsh
    Completions {
        /// The shell.
        #[arg(hide_possible_values = true)]
        shell: Shell,
    },
    /// Write the manual pages into a directory
    Man {
        /// The directory, which is made if it is not there.
        directory: PathBuf,
    },
    /// Hashes of runs, for comparison with another process
    #[command(name = "__hash", hide = true)]
    Hash(HashArgs),
    /// Runs chunks of a plan for a sweep
    #[command(name = "__worker", hide = true)]
    Worker,
}

/// What every command does first that people type.
fn prepare(command: &Command) -> Result<(), CommandError> {
    match command {
        // Other processes start and end these.
        Command::Worker | Command::Hash(_) => return Ok(()),
        // These end in good order when they are asked to. All but the last show more than one line can.
        Command::Sweep(_) | Command::Gauntlet(_) | Command::Shrink(_) | Command::Certify(_) => {
            progress::end();
        }
        Command::Torture(_) => {}
        _ => interrupt::listen().map_err(CommandError::environment)?,
    }
    progress::watch();
    settings::warn(&Args::command());
    Ok(())
}

/// Does what was asked.
pub(crate) fn dispatch(args: Args) -> ExitCode {
    let color = args.color;
    if let Err(stop) = prepare(&args.command) {
        output::note(&stop.message);
        return stop.code.into();
    }
    let done = match args.command {
        Command::Run(args) => run::run(&args, color),
        Command::Replay(args) => replay::replay(&args, color),
        Command::Shrink(args) => shrink::shrink(&args, color),
        Command::Diff(args) => diff::diff(&args, color),
        Command::Explore(args) => explore::explore(&args, color),
        Command::Certify(args) => certify::certify(&args, color),
        Command::Inspect(args) => inspect::inspect(&args, color),
        Command::Report(args) => page::page(&args, color),
        Command::Corpus(args) => corpus::corpus(&args, color),
        Command::Init(args) => init::init(args, color),
        Command::Check(args) => check::check(&args, color),
        Command::Export(args) => check::export(&args, color),
        Command::List { what } => catalogue::list(what, color),
        Command::Schema { what } => catalogue::schema(what),
        Command::Explain { code } => explain::explain(&code),
        Command::Completions { shell } => completions::completions(&Args::command(), shell),
        Command::Man { directory } => completions::man(Args::command(), &directory),
        Command::Sweep(args) => sweep::sweep(&args, color),
        Command::Plan(args) => sweep::plan(&args, color),
        Command::Merge(args) => sweep::merge(&args),
        Command::Status(args) => sweep::status(&args),
        Command::Gauntlet(args) => gauntlet::gauntlet(&args, color),
        Command::Torture(args) => torture::torture(&args, color),
        Command::Worker => sweep::worker(),
        Command::Hash(args) => hash::hash(&args, color),
    };
    done.unwrap_or_else(|error: CommandError| {
        output::note(&error.message);
        error.code
    })
    .into()
}
