//! Default values for flags, from environment variables and `squall.toml`.
//!
//! `SQUALL_JOBS=4`, or `jobs = 4` in `squall.toml`, acts as `--jobs 4` for every command that has
//! that flag. The order of precedence is the command line, the environment, the selected
//! `[profile.NAME]` table, and the `[default]` table. A setting is ignored if it conflicts with a
//! flag of higher precedence.
//!
//! Settings are inserted into the argument list before clap parses it, so they are validated
//! exactly like typed flags.

mod file;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::sync::OnceLock;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, Parser};

use crate::cli::output::{self, Color, CommandError};
use crate::cli::{exit, progress};

const ENV_PREFIX: &str = "SQUALL_";

/// `SQUALL_*` variables that aren't flags and must not cause a warning. They are read by the
/// generated workflows, the test harness and Squall's own tests, or are exported by the build
/// script under `cargo run`.
const NON_FLAG_VARIABLES: [&str; 15] = [
    "SQUALL_BENCH_SEEDS",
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
    crate::check::SEEDS_VARIABLE,
    crate::check::SCENARIO_VARIABLE,
];

/// A flag value that comes from the environment or `squall.toml`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Setting {
    /// The flag's long name without `--`, or `scenarios` for the positional scenario list.
    name: String,
    /// The values; there can be several for a repeatable flag.
    values: Vec<String>,
    /// The variable or table that defines the setting.
    origin: String,
}

/// All settings found for this process, in order of precedence.
static SETTINGS: OnceLock<Vec<Setting>> = OnceLock::new();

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
        for Setting { name, origin, .. } in &added {
            if text.contains(&format!("--{name}")) {
                output::eprint_line(&format!("note: --{name} is set by {origin}"));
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
    let found = find(&squall, matches, &typed)?;
    let added = applicable_settings(command, matches, &found);
    let mut words = Vec::new();
    for (arg, setting) in &added {
        words.extend(to_arguments(arg, setting)?);
    }
    let mut arguments = typed;
    arguments.splice(place..place, words.into_iter().map(OsString::from));
    let added = added.into_iter().map(|(_, setting)| setting.clone()).collect();
    SETTINGS.set(found).expect("the arguments are parsed only once");
    Ok((arguments, added))
}

/// Collects the settings from the environment, the profile and the file's defaults, in that order.
fn find(
    squall: &Command,
    matches: &ArgMatches,
    typed: &[OsString],
) -> Result<Vec<Setting>, CommandError> {
    let names = names(squall);
    let of_environment = names.iter().filter_map(|name| {
        let variable = env_variable(name);
        // CI systems often represent an unset variable as an empty one.
        let value = std::env::var(&variable).ok().filter(|value| !value.is_empty())?;
        Some(Setting { name: name.clone(), values: vec![value], origin: variable })
    });
    let mut found: Vec<Setting> = of_environment.collect();
    let is_scenario = typed.iter().any(|argument| Path::new(argument).ends_with(file::NAME));
    if !is_scenario {
        let of_environment = found.iter().find(|setting| setting.name == "profile");
        let profile = matches.get_one::<String>("profile");
        let profile = profile.or(of_environment.map(|setting| &setting.values[0]));
        found.extend(file::read(profile.map(String::as_str), &names)?);
    }
    Ok(found)
}

/// Selects the settings that apply to `command`, skipping any whose flag is already set or
/// conflicts with one that is.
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

/// Converts a setting to command-line arguments.
fn to_arguments(arg: &Arg, setting: &Setting) -> Result<Vec<String>, CommandError> {
    let Setting { name, values, origin } = setting;
    if arg.is_positional() {
        return Ok(values.clone());
    }
    if !matches!(arg.get_action(), ArgAction::SetTrue) {
        return Ok(values.iter().map(|value| format!("--{name}={value}")).collect());
    }
    match values[0].to_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(vec![format!("--{name}")]),
        "0" | "false" | "no" | "off" => Ok(Vec::new()),
        other => Err(CommandError::bad_input(format!(
            "invalid value `{other}` for --{name} in {origin}: expected true or false"
        ))),
    }
}

/// Returns the setting name for an argument, or `None` if it can only be given on the command line.
fn name(arg: &Arg) -> Option<&str> {
    let is_own = !arg.is_hide_set() && !["help", "version"].contains(&arg.get_id().as_str());
    let long = arg.get_long().filter(|_| is_own);
    long.or_else(|| Some(arg.get_id().as_str()).filter(|id| *id == file::SCENARIOS))
}

/// Returns the setting names of a command and all its visible subcommands.
fn names(command: &Command) -> BTreeSet<String> {
    let own = command.get_arguments().filter_map(name).map(str::to_owned);
    let visible = command.get_subcommands().filter(|command| !command.is_hide_set());
    own.chain(visible.flat_map(names)).collect()
}

/// Returns the environment variable for a flag, such as `SQUALL_WALL_LIMIT` for `wall-limit`.
fn env_variable(name: &str) -> String {
    format!("{ENV_PREFIX}{}", name.replace('-', "_").to_uppercase())
}

/// Formats each setting with its value and origin, for `squall list settings`.
pub(crate) fn list() -> String {
    let mut text = String::new();
    let mut seen = BTreeSet::new();
    for Setting { name, values, origin } in SETTINGS.get().into_iter().flatten() {
        let hidden = if seen.insert(name) { "" } else { " (overridden)" };
        text.push_str(&format!("{name:<20} {:<28} {origin}{hidden}\n", values.join(" ")));
    }
    text
}

/// Warns about each `SQUALL_*` variable that doesn't correspond to a flag, since it would be
/// ignored silently.
pub(crate) fn warn_unknown_variables(squall: &Command) {
    let known: BTreeSet<String> = names(squall).iter().map(|name| env_variable(name)).collect();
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
