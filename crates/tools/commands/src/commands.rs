//! Declares the subcommands and dispatches to the modules that implement them.
//!
//! A command never imports another command. Code that several commands need belongs in one of the
//! other modules of [`crate::cli`].

mod check;
mod completions;
mod conformance;
mod corpus;
mod explain;
mod export;
mod hash;
mod init;
mod inspect;
mod list;
mod replay;
mod report;
mod run;
mod shrink;
mod sweep;
mod worker;

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use squall_trace::TestVerdict;

use crate::args::parse_duration;
use crate::context::Context;
use crate::execution::status::{self, Scope};
use crate::execution::{interrupt, supervisor};
use crate::exit;
use crate::input::registry::Systems;
use crate::input::trust;
use crate::printing::output::{self, Color, CommandError, Format};
use crate::printing::progress;
use crate::storage::destination;
use check::CheckArgs;
use conformance::ConformanceArgs;
use corpus::CorpusArgs;
use export::ExportArgs;
use hash::HashArgs;
use init::InitArgs;
use inspect::InspectArgs;
use list::{ListTopic, SchemaFormat};
use replay::ReplayArgs;
use report::ReportArgs;
use run::RunArgs;
use shrink::ShrinkArgs;
use sweep::{ManifestArgs, MergeArgs, SweepArgs};

/// Deterministic simulation testing for Raft. The same scenario and seed always produce the same
/// run.
#[derive(Debug, Parser)]
#[command(name = "squall", version = squall::internal::VERSION, long_version = squall::internal::BUILD)]
#[command(help_template = help_template(), after_help = exit::exit_codes_help())]
#[command(propagate_version = false)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
    /// The subcommand's `--color`, or the default if it has no such flag.
    #[arg(skip = Color::Auto)]
    pub(super) color: Color,
    /// The subcommand's `--hang-limit`, or the default if it has no such flag.
    #[arg(skip = parse_duration(DEFAULT_HANG_LIMIT).expect("the default is a duration"))]
    pub(super) hang_limit: Duration,
}

/// The default of `--hang-limit`. It exceeds the server runner's limit on CPU time, whose diagnosis
/// is more specific.
const DEFAULT_HANG_LIMIT: &str = "1m";

/// Returns the `--color` flag, for the commands that print a status label or a diagnostic.
fn color() -> Arg {
    Arg::new("color")
        .long("color")
        .help("When to use color: auto, always or never")
        .value_name("WHEN")
        .value_parser(clap::value_parser!(Color))
        .default_value("auto")
        .hide_possible_values(true)
        .display_order(900)
}

/// Returns the `--hang-limit` flag, for the commands that can run nodes.
fn hang_limit() -> Arg {
    Arg::new("hang-limit")
        .long("hang-limit")
        .help("Fail if one call into a node computes or is blocked for longer than this")
        .value_name("DURATION")
        .value_parser(parse_duration)
        .default_value(DEFAULT_HANG_LIMIT)
        .display_order(901)
}

/// Returns the `--trust` flag, for the commands that open files which can name a program.
fn trust() -> Arg {
    Arg::new("trust")
        .long("trust")
        .help("Let files start this system: 'exec:COMMAND' or server:FILE")
        .value_name("SYSTEM")
        .action(ArgAction::Append)
        .display_order(902)
}

/// Records the paths and the systems that the arguments of the innermost subcommand name.
fn record_choices(matches: &ArgMatches) {
    if let Some((_, inner)) = matches.subcommand() {
        return record_choices(inner);
    }

    destination::set_arguments(matches);
    for id in ["sut", "trust"] {
        let names = matches.try_get_many::<String>(id).unwrap_or_default();
        names.into_iter().flatten().for_each(|name| trust::choose(name));
    }

    // The value of an override may be a quoted string.
    let overrides = matches.try_get_many::<(String, String)>("set").unwrap_or_default();
    for (_, text) in overrides.into_iter().flatten().filter(|(key, _)| key == "sut") {
        match text.parse() {
            Ok(toml::Value::String(name)) => trust::choose(&name),
            _ => trust::choose(text),
        }
    }
}

impl Args {
    /// Parses the process's arguments. Exits after printing a usage error, the help text or the
    /// version.
    pub(crate) fn from_process() -> Args {
        let parsed = Args::command().try_get_matches_from(arguments()).and_then(|matches| {
            if flag(&matches, "quiet") == Some(true) {
                progress::silence();
            }

            record_choices(&matches);
            let mut args = Args::from_arg_matches(&matches)?;
            args.color = flag(&matches, "color").unwrap_or(args.color);
            args.hang_limit = flag(&matches, "hang-limit").unwrap_or(args.hang_limit);
            Ok(args)
        });
        parsed.unwrap_or_else(|error| {
            // Clap wraps its help to the width of the terminal, but not its errors.
            if !error.use_stderr() {
                error.exit();
            }

            let message = error.render();
            let message = match Color::Auto.on_stderr() {
                true => message.ansi().to_string(),
                false => message.to_string(),
            };
            output::eprint_line(message.trim_end());

            std::process::exit(exit::BAD_INPUT.into())
        })
    }
}

/// Returns the value of a flag of the innermost subcommand, or `None` if it has no such flag.
fn flag<T: Copy + Send + Sync + 'static>(matches: &ArgMatches, id: &str) -> Option<T> {
    match matches.subcommand() {
        Some((_, inner)) => flag(inner, id),
        None => matches.try_get_one(id).ok()?.copied(),
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one seed of a scenario, and save its trace if it fails
    #[command(args = [color(), hang_limit(), trust()])]
    Run(RunArgs),
    /// Rerun a trace or case and compare it with the recording
    #[command(args = [color(), hang_limit(), trust()])]
    Replay(ReplayArgs),
    /// Minimize a failing run to a small case with the same failure
    #[command(args = [color(), hang_limit(), trust()])]
    Shrink(ShrinkArgs),
    /// Query a trace for events, cluster state or the cause of a failure
    #[command(args = [color(), hang_limit(), trust()])]
    Inspect(InspectArgs),
    /// Write an interactive HTML report for a run or history
    #[command(args = [color(), hang_limit(), trust()])]
    Report(ReportArgs),
    /// Manage saved cases and regression tests
    #[command(args = [color().global(true), hang_limit().global(true), trust().global(true)])]
    Corpus(CorpusArgs),
    /// Run many seeds in parallel and group the failures
    #[command(args = [color(), hang_limit(), trust()], args_conflicts_with_subcommands = true)]
    Sweep {
        #[command(subcommand)]
        command: Option<SweepCommand>,
        #[command(flatten)]
        args: Box<SweepArgs>,
    },
    /// Set up a project with a scenario, a CI workflow or an adapter
    #[command(arg = color())]
    Init(InitArgs),
    /// Check that a program follows the subprocess protocol
    #[command(args = [color(), hang_limit()])]
    Conformance(ConformanceArgs),
    /// Check a recorded history for linearizability
    #[command(args = [color(), hang_limit(), trust()])]
    Check(CheckArgs),
    /// Convert a trace or history to another tool's format
    #[command(args = [color(), hang_limit(), trust()])]
    Export(ExportArgs),
    /// List scenarios, keys, checks, faults, bugs, events and more
    List {
        /// The topic to list. Without one, lists the topics.
        what: Option<ListTopic>,
    },
    /// Print the JSON Schema of a file format
    Schema {
        /// The file format to describe.
        what: SchemaFormat,
    },
    /// Explain a term, signature, check, error code, exit code or key
    Explain {
        /// The term to explain, such as S012, vote-persistence/changed, check/durability, exit/100,
        /// coverage/all-down, bug/no-fsync or cluster.nodes.
        code: String,
    },
    /// Print a shell completion script
    Completions {
        /// One of bash, elvish, fish, powershell or zsh.
        #[arg(hide_possible_values = true)]
        shell: Shell,
    },
    /// Print trace hashes for comparison with another process (internal)
    #[command(name = "__hash", hide = true)]
    Hash(HashArgs),
    /// Simulate runs for a parent process (internal)
    #[command(name = "__worker", hide = true, arg = hang_limit())]
    Worker,
}

impl Command {
    /// Returns the output format of `squall run`.
    fn run_format(&self) -> Option<Format> {
        if let Command::Run(args) = self { Some(args.output.result.format) } else { None }
    }

    /// Returns whether the command may run node code in the current process. Sweeps don't, because
    /// they use worker processes.
    fn simulates(&self) -> bool {
        use Command::{Corpus, Replay, Report, Run, Shrink};
        matches!(self, Run(_) | Replay(_) | Shrink(_) | Report(_) | Corpus(_))
    }
}

#[derive(Debug, Subcommand)]
enum SweepCommand {
    /// Write a sweep manifest that several machines can share
    #[command(args = [color(), trust()])]
    Manifest(ManifestArgs),
    /// Combine the results of a sharded sweep into one verdict
    #[command(arg = color())]
    Merge(MergeArgs),
}

/// Returns the arguments of this process. A scenario and a seed determine a run, so
/// `replay SCENARIO --seed N` means the same as `run`, with all of its flags.
fn arguments() -> Vec<OsString> {
    let mut arguments = Vec::from_iter(std::env::args_os());
    let is_seed = |word: &OsString| word.to_string_lossy().split('=').next() == Some("--seed");
    if arguments.get(1).is_some_and(|command| command == "replay") && arguments.iter().any(is_seed)
    {
        arguments[1] = "run".into();
    }
    arguments
}

/// The visible commands, grouped by task for `--help`.
const GROUPS: [(&str, &[&str]); 5] = [
    ("Find bugs", &["run", "sweep"]),
    ("Debug a failure", &["replay", "inspect", "report", "shrink"]),
    ("Check and keep results", &["check", "export", "corpus"]),
    ("Look things up", &["list", "explain", "schema"]),
    ("Set up", &["init", "conformance", "completions"]),
];

/// Builds the top-level help by hand, because clap can't group subcommands under headings.
fn help_template() -> String {
    let all = Command::augment_subcommands(clap::Command::new("squall"));
    let header = all.get_styles().get_header();
    let literal = all.get_styles().get_literal();
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n");

    for (title, names) in GROUPS {
        text.push_str(&format!("\n{header}{title}:{header:#}\n"));
        for name in names {
            let about = all.find_subcommand(name).and_then(clap::Command::get_about);
            let about = about.expect("every grouped command exists and is documented");
            text.push_str(&format!("  {literal}{name:<12}{literal:#} {about}\n"));
        }
    }

    text + &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}

/// Sets up signal handling and the progress line, and checks the directory for results.
fn prepare(command: &Command) -> Result<(), CommandError> {
    match command {
        // The parent process controls the lifetime of the internal commands.
        Command::Worker | Command::Hash(_) => return Ok(()),
        // These commands handle signals themselves in order to shut down cleanly, and draw their
        // own progress.
        Command::Sweep { command: None, .. } => {
            status::set_scope(Scope::Trials);
            progress::end();
        }
        Command::Shrink(_) => {
            interrupt::install_handler(Scope::Trials).map_err(CommandError::environment)?;
            progress::end();
        }
        _ => interrupt::install_handler(Scope::AllRuns).map_err(CommandError::environment)?,
    }

    squall::internal::recording::check_own_directory().map_err(CommandError::bad_input)?;
    progress::start();
    Ok(())
}

/// Runs the selected subcommand, prints any error, and returns the exit code.
pub(crate) fn dispatch(args: Args, systems: Systems) -> ExitCode {
    let context = &Context { systems, color: args.color, hang_limit: args.hang_limit };

    // A node can hang or abort its process, so a second process has to watch the simulation.
    if args.command.simulates()
        && let Some(code) =
            supervisor::supervise(context.workers(), args.command.run_format(), context.color)
    {
        return code.into();
    }

    let result = prepare(&args.command).and_then(|()| perform(args.command, context));
    let code = result.unwrap_or_else(|error| {
        output::eprint_line(&error.message);
        error.code
    });
    if code == TestVerdict::Nondeterministic.exit_code() {
        context.systems.explain_nondeterminism();
    }

    code.into()
}

/// Calls the implementation of a subcommand, and returns its exit code.
fn perform(command: Command, context: &Context) -> Result<u8, CommandError> {
    match command {
        // These commands choose their exit code, usually from a verdict.
        Command::Run(args) => return run::run(&args, context),
        Command::Replay(args) => return replay::replay(&args, context),
        Command::Shrink(args) => return shrink::shrink(&args, context),
        Command::Corpus(args) => return corpus::corpus(&args, context),
        Command::Conformance(args) => return conformance::conformance(&args, context),
        Command::Check(args) => return check::check(&args, context),
        Command::Sweep { command, args } => match command {
            None => return sweep::sweep(&args, context),
            Some(SweepCommand::Merge(args)) => return sweep::merge(&args, context.color),
            Some(SweepCommand::Manifest(args)) => sweep::manifest(&args, context)?,
        },

        // The others either do their work or return an error.
        Command::Inspect(args) => inspect::inspect(&args, context)?,
        Command::Report(args) => report::report(&args, context)?,
        Command::Init(args) => init::init(args, context)?,
        Command::Export(args) => export::export(&args, context)?,
        Command::List { what } => list::list(what, context)?,
        Command::Schema { what } => list::schema(what, context)?,
        Command::Explain { code } => explain::explain(&code, context)?,
        Command::Completions { shell } => completions::completions(&Args::command(), shell)?,
        Command::Worker => worker::worker(context)?,
        Command::Hash(args) => hash::print_hashes(&args, context)?,
    }
    Ok(exit::PASS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_visible_command_is_in_a_help_group() {
        let squall = Args::command();
        for command in squall.get_subcommands().filter(|command| !command.is_hide_set()) {
            let name = command.get_name();
            assert!(GROUPS.iter().any(|(_, names)| names.contains(&name)), "{name}");
        }
    }
}
