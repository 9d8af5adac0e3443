//! Flags that are set by environment variables, such as `SQUALL_MAX_FAIL` for `--max-fail`.
//!
//! Clap reads the variables, but reports an error if one conflicts with the command line. To give the
//! command line precedence, it is parsed once on its own, and the conflicting flags get no variable.

use std::env;

use clap::builder::{BoolishValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command};

/// Lets variables set the flags of `command` and of the subcommand that the process was given. Also
/// returns the names of the variables that take effect.
pub(super) fn apply(command: Command) -> (Command, Vec<String>) {
    let given = command.clone().ignore_errors(true).try_get_matches().unwrap_or_default();
    let mut names = Vec::new();
    let command = bind(command, &given, &mut names);
    (command, names)
}

fn bind(command: Command, given: &ArgMatches, names: &mut Vec<String>) -> Command {
    let original = command.clone();
    let command = command.mut_args(|arg| {
        let Some(name) = variable_for(&original, &arg) else { return arg };
        if is_overridden(&original, &arg, given) {
            return arg;
        }

        names.push(name.clone());
        let arg = arg.env(&*name.leak());
        match arg.get_action() {
            ArgAction::SetTrue => arg.value_parser(BoolishValueParser::new()),
            _ => arg,
        }
    });

    match given.subcommand() {
        Some((name, given)) => command.mut_subcommand(name, |inner| bind(inner, given, names)),
        None => command,
    }
}

/// Returns the name of a flag's variable, unless it is unset or turns a boolean flag off.
fn variable_for(command: &Command, arg: &Arg) -> Option<String> {
    let name = format!("SQUALL_{}", arg.get_long()?.replace('-', "_").to_uppercase());
    // CI systems often represent an unset variable as an empty one.
    let value = env::var_os(&name).filter(|value| !value.is_empty())?;

    let is_off = matches!(arg.get_action(), ArgAction::SetTrue)
        && matches!(BoolishValueParser::new().parse_ref(command, None, &value), Ok(false));
    (!is_off).then_some(name)
}

/// Returns whether the command line has `arg`, or an argument that conflicts with it.
fn is_overridden(command: &Command, arg: &Arg, given: &ArgMatches) -> bool {
    let is_given = |other: &&Arg| {
        given.ids().any(|id| id == other.get_id())
            && given.value_source(other.get_id().as_str()) == Some(ValueSource::CommandLine)
    };

    let mut given_args = command.get_arguments().filter(is_given);
    given_args.any(|other| {
        other.get_id() == arg.get_id()
            || excludes(command, arg, other)
            || excludes(command, other, arg)
    })
}

/// Returns whether `arg` declares a conflict with `other`, or shares an exclusive group with it.
fn excludes(command: &Command, arg: &Arg, other: &Arg) -> bool {
    let has = |group: &ArgGroup, member: &Arg| group.get_args().any(|id| id == member.get_id());
    let separates =
        |group: &ArgGroup| has(group, arg) && has(group, other) && !group.clone().is_multiple();
    command.get_arg_conflicts_with(arg).iter().any(|rival| rival.get_id() == other.get_id())
        || command.get_groups().any(separates)
}
