//! Default values for flags, from environment variables.
//!
//! `SQUALL_JOBS=4` acts as `--jobs 4` for every command that has that flag. A variable is ignored if
//! the command line has the same flag or a conflicting one.
//!
//! Settings are inserted into the argument list before clap parses it, so they are validated
//! exactly like typed flags.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::process::ExitCode;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, Parser};

use crate::cli::exit;
use crate::cli::printing::output::{self, Color, CommandError};
use crate::cli::printing::progress;

const ENV_PREFIX: &str = "SQUALL_";

/// `SQUALL_*` variables that aren't flags and must not cause a warning. They are read by the
/// generated workflows, the test harness and Squall's own tests, or are exported by the build
/// script under `cargo run`.
const NON_FLAG_VARIABLES: [&str; 14] = [
    "SQUALL_GIT",
    "SQUALL_KILLS",
    "SQUALL_LOCK",
    "SQUALL_MUTANT",
    "SQUALL_RECORD",
    "SQUALL_REQUIRE_BROWSER",
    "SQUALL_REQUIRE_ENGINES",
    "SQUALL_REQUIRE_SLURM",
    "SQUALL_REV",
    "SQUALL_RUSTC",
    "SQUALL_TARGET",
    "SQUALL_VERSION",
    crate::harness::SEEDS_VARIABLE,
    crate::harness::SCENARIO_VARIABLE,
];

/// A flag value that comes from the environment.
#[derive(Clone, Debug)]
struct Setting {
    /// The flag's long name, without `--`.
    name: String,
    value: String,
    variable: String,
}

/// Parses the process's arguments, with settings applied.
///
/// # Errors
///
/// Returns the exit code after printing a usage error, the help text or the version.
pub(crate) fn parse<Args: Parser>() -> Result<Args, ExitCode> {
    let typed: Vec<OsString> = std::env::args_os().collect();
    let stop = |stop: CommandError| {
        output::eprint_line(&stop.message);
        ExitCode::from(stop.code)
    };
    let (arguments, added) = apply_settings(&Args::command(), typed).map_err(stop)?;
    let matches = Args::command().try_get_matches_from(arguments);
    let parsed = matches.and_then(|matches| {
        if is_quiet(&matches) {
            progress::end();
        }
        Args::from_arg_matches(&matches)
    });
    parsed.map_err(|error| {
        let rendered = error.render();
        match error.use_stderr() {
            true if Color::Auto.on_stderr() => {
                output::eprint_line(rendered.ansi().to_string().trim_end())
            }
            true => output::eprint_line(rendered.to_string().trim_end()),
            // Let clap print the help, because it wraps to the terminal width.
            false => _ = error.print(),
        }
        let text = error.to_string();
        for Setting { name, variable, .. } in &added {
            if text.contains(&format!("--{name}")) {
                output::eprint_line(&format!("note: --{name} is set by {variable}"));
            }
        }
        ExitCode::from(if error.use_stderr() { exit::BAD_INPUT } else { exit::PASS })
    })
}

/// Returns whether the innermost subcommand was given `--quiet`.
fn is_quiet(matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some((_, inner)) => is_quiet(inner),
        None => matches!(matches.try_get_one("quiet"), Ok(Some(true))),
    }
}

/// Inserts the applicable settings into the argument list. Returns the new list and the settings
/// that were applied.
fn apply_settings(
    squall: &Command,
    typed: Vec<OsString>,
) -> Result<(Vec<OsString>, Vec<Setting>), CommandError> {
    let lenient = squall.clone().ignore_errors(true);
    // With errors ignored, this only fails for `--help` and `--version`.
    let Ok(matches) = lenient.try_get_matches_from(&typed) else { return Ok((typed, Vec::new())) };
    let mut squall = squall.clone();
    squall.build();
    let (mut command, mut matches, mut place) = (&squall, &matches, 1);
    while let Some((name, inner)) = matches.subcommand() {
        let found = typed[place..].iter().position(|word| word == name);
        (command, matches) =
            (command.find_subcommand(name).expect("clap matched this subcommand"), inner);
        place += found.expect("it was typed") + 1;
    }
    // Hidden commands are started by a parent process, which passes every flag explicitly.
    if place == 1 || command.is_hide_set() {
        return Ok((typed, Vec::new()));
    }
    let found = from_environment(command);
    let added = applicable_settings(command, matches, &found);
    let mut words = Vec::new();
    for (arg, setting) in &added {
        words.extend(to_argument(arg, setting)?);
    }
    let mut arguments = typed;
    arguments.splice(place..place, words.into_iter().map(OsString::from));
    let added = added.into_iter().map(|(_, setting)| setting.clone()).collect();
    Ok((arguments, added))
}

/// Returns the settings in the environment for the flags of `command`.
fn from_environment(command: &Command) -> Vec<Setting> {
    let setting = |name: &str| {
        let variable = variable_name(name);
        // CI systems often represent an unset variable as an empty one.
        let value = std::env::var(&variable).ok().filter(|value| !value.is_empty())?;
        Some(Setting { name: name.to_owned(), value, variable })
    };
    command.get_arguments().filter_map(name).filter_map(setting).collect()
}

/// Returns the environment variable for a flag, such as `SQUALL_WALL_LIMIT` for `wall-limit`.
fn variable_name(flag: &str) -> String {
    format!("{ENV_PREFIX}{}", flag.replace('-', "_").to_uppercase())
}

/// Selects the settings that apply to `command`. A setting is skipped if its flag is already set,
/// or if it conflicts with a flag that is.
fn applicable_settings<'a>(
    command: &'a Command,
    matches: &ArgMatches,
    found: &'a [Setting],
) -> Vec<(&'a Arg, &'a Setting)> {
    let is_typed =
        |arg: &&Arg| matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine);
    let mut given: Vec<&Arg> = command.get_arguments().filter(is_typed).collect();
    let mut chosen = Vec::new();
    for setting in found {
        let Some(arg) = command.get_arguments().find(|arg| name(arg) == Some(&setting.name)) else {
            continue;
        };
        let excludes = |a: &Arg, b: &Arg| command.get_arg_conflicts_with(a).contains(&b);
        if !given.iter().any(|other| *other == arg || excludes(other, arg) || excludes(arg, other))
        {
            given.push(arg);
            chosen.push((arg, setting));
        }
    }
    chosen
}

/// Converts a setting to a command-line argument. A boolean flag that is turned off has none.
fn to_argument(arg: &Arg, setting: &Setting) -> Result<Option<String>, CommandError> {
    let Setting { name, value, variable } = setting;
    if !matches!(arg.get_action(), ArgAction::SetTrue) {
        return Ok(Some(format!("--{name}={value}")));
    }
    match value.to_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(Some(format!("--{name}"))),
        "0" | "false" | "no" | "off" => Ok(None),
        other => Err(CommandError::bad_input(format!(
            "invalid value `{other}` for --{name} in {variable}: expected true or false"
        ))),
    }
}

/// Returns the setting name for an argument, or `None` if it can only be given on the command line.
fn name(arg: &Arg) -> Option<&str> {
    let is_own = !arg.is_hide_set() && !["help", "version"].contains(&arg.get_id().as_str());
    arg.get_long().filter(|_| is_own)
}

/// Returns the setting names of a command and all its visible subcommands.
fn names(command: &Command) -> BTreeSet<String> {
    let own = command.get_arguments().filter_map(name).map(str::to_owned);
    let visible = command.get_subcommands().filter(|command| !command.is_hide_set());
    own.chain(visible.flat_map(names)).collect()
}

/// Warns about each `SQUALL_*` variable that doesn't correspond to a flag, since it would be
/// ignored silently.
pub(crate) fn warn_unknown_variables(squall: &Command) {
    let known: BTreeSet<String> = names(squall).iter().map(|name| variable_name(name)).collect();
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with(ENV_PREFIX)
            && !NON_FLAG_VARIABLES.contains(&&*name)
            && !known.contains(&*name)
        {
            let names: Vec<&str> = known.iter().map(String::as_str).collect();
            let hint = match squall_trace::closest_match(&name, &names) {
                Some(near) => format!("did you mean {near}?"),
                None => {
                    "variables are named after flags: --wall-limit is SQUALL_WALL_LIMIT".to_owned()
                }
            };
            output::eprint_line(&format!(
                "warning: ignoring unknown environment variable {name}; {hint}"
            ));
        }
    }
}
