//! What a flag is when nobody typed it. `SQUALL_JOBS=4` is `--jobs 4` for every command that has the
//! flag; after that comes the key `jobs` in `squall.toml`. A typed flag goes first, and a setting that
//! excludes one is left out.
//!
//! Settings become arguments before the arguments are read: what a value may be, and which flags
//! exclude each other, is declared once.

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

/// The beginning of the name of every setting.
const BEGINNING: &str = "SQUALL_";

/// Variables that others read: the workflow of `squall init`, tests of
/// [`crate::test`], and those of this project. `cargo run` also has what the build script sets.
const OF_OTHERS: [&str; 15] = [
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

/// A flag that was set without being typed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Setting {
    /// The flag without its hyphens; `scenarios` are the arguments of that name.
    name: String,
    /// Its value, or several if the flag may be repeated.
    values: Vec<String>,
    /// Where it is written.
    origin: String,
}

/// Everything that is set for this process; those that come first go first.
static FOUND: OnceLock<Vec<Setting>> = OnceLock::new();

/// Reads the arguments of the process, completed by the settings.
/// Fails with an exit code after saying why: a bad argument or setting, or only help was wanted.
pub(crate) fn parse<Args: Parser>() -> Result<Args, ExitCode> {
    let typed: Vec<OsString> = std::env::args_os().collect();
    let stop = |stop: CommandError| {
        output::note(&stop.message);
        ExitCode::from(stop.code)
    };
    let (arguments, added) = completed(&Args::command(), typed).map_err(stop)?;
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
            true if Color::Auto.on_stderr() => output::note(rendered.ansi().to_string().trim_end()),
            true => output::note(rendered.to_string().trim_end()),
            // Help knows how wide the terminal is. Nothing is left to do if that fails.
            false => _ = error.print(),
        }
        let text = error.to_string();
        for Setting { name, origin, .. } in &added {
            if text.contains(&format!("--{name}")) {
                output::note(&format!("note: --{name} is set by {origin}"));
            }
        }
        ExitCode::from(if error.use_stderr() { exit::BAD_INPUT } else { exit::PASS })
    })
}

/// Whether a command is to print nothing but its result.
fn is_quiet(matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some((_, inner)) => is_quiet(inner),
        None => matches!(matches.try_get_one("quiet"), Ok(Some(true))),
    }
}

/// The typed arguments with those that settings add, and these settings.
fn completed(
    squall: &Command,
    typed: Vec<OsString>,
) -> Result<(Vec<OsString>, Vec<Setting>), CommandError> {
    let lenient = squall.clone().ignore_errors(true);
    // Only help and versions are errors here.
    let Ok(matches) = lenient.try_get_matches_from(&typed) else { return Ok((typed, Vec::new())) };
    let mut squall = squall.clone();
    squall.build();
    let (mut command, mut matches, mut place) = (&squall, &matches, 1);
    while let Some((name, inner)) = matches.subcommand() {
        let found = typed[place..].iter().position(|word| word == name);
        (command, matches) = (command.find_subcommand(name).expect("it was matched"), inner);
        place += found.expect("it was typed") + 1;
    }
    // Other processes start the hidden commands, with all that they need.
    if place == 1 || command.is_hide_set() {
        return Ok((typed, Vec::new()));
    }
    let found = find(&squall, matches, &typed)?;
    let added = chosen(command, matches, &found);
    let mut words = Vec::new();
    for (arg, setting) in &added {
        words.extend(written(arg, setting)?);
    }
    let mut arguments = typed;
    arguments.splice(place..place, words.into_iter().map(OsString::from));
    let added = added.into_iter().map(|(_, setting)| setting.clone()).collect();
    FOUND.set(found).expect("arguments are read once");
    Ok((arguments, added))
}

/// All that is set: first by the environment, then by the profile, then by the defaults of the file.
fn find(
    squall: &Command,
    matches: &ArgMatches,
    typed: &[OsString],
) -> Result<Vec<Setting>, CommandError> {
    let names = names(squall);
    let of_environment = names.iter().filter_map(|name| {
        let variable = variable(name);
        // An empty variable is how CI systems write one that is not set.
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

/// The settings that a command takes: those of its flags that are not typed, and that exclude nothing
/// which is typed or set before them.
fn chosen<'a>(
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

/// A setting as people would type it.
fn written(arg: &Arg, setting: &Setting) -> Result<Vec<String>, CommandError> {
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
            "{origin}: --{name} is on or off, and `{other}` is neither: expected true or false"
        ))),
    }
}

/// The name under which an argument can be set, if it can.
fn name(arg: &Arg) -> Option<&str> {
    let is_own = !arg.is_hide_set() && !["help", "version"].contains(&arg.get_id().as_str());
    let long = arg.get_long().filter(|_| is_own);
    long.or_else(|| Some(arg.get_id().as_str()).filter(|id| *id == file::SCENARIOS))
}

/// The names of all settings.
fn names(command: &Command) -> BTreeSet<String> {
    let own = command.get_arguments().filter_map(name).map(str::to_owned);
    let visible = command.get_subcommands().filter(|command| !command.is_hide_set());
    own.chain(visible.flat_map(names)).collect()
}

/// `SQUALL_WALL_LIMIT` for `wall-limit`.
fn variable(name: &str) -> String {
    format!("{BEGINNING}{}", name.replace('-', "_").to_uppercase())
}

/// What is set, with its place, a line each.
pub(crate) fn listed() -> String {
    let mut text = String::new();
    let mut seen = BTreeSet::new();
    for Setting { name, values, origin } in FOUND.get().into_iter().flatten() {
        let hidden = if seen.insert(name) { "" } else { ", hidden by the one above" };
        text.push_str(&format!("{name:<20} {:<28} {origin}{hidden}\n", values.join(" ")));
    }
    text
}

/// Names each variable that looks like a setting and is none: it would silently do nothing.
pub(crate) fn warn(squall: &Command) {
    let known: BTreeSet<String> = names(squall).iter().map(|name| variable(name)).collect();
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with(BEGINNING) && !OF_OTHERS.contains(&&*name) && !known.contains(&*name) {
            let names: Vec<&str> = known.iter().map(String::as_str).collect();
            let hint = match squall_trace::nearest(&name, &names) {
                Some(near) => format!("did you mean {near}?"),
                None => "a flag such as --wall-limit is SQUALL_WALL_LIMIT".to_owned(),
            };
            output::note(&format!("warning: {name} is not a setting, and is not read; {hint}"));
        }
    }
}
