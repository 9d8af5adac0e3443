//! Generates shell completions from the clap definitions.

use clap::Command;
use clap_complete::Shell;

use crate::printing::invocation;
use crate::printing::output::{self, CommandError};

/// Returns a copy of the command without its hidden subcommands.
fn without_hidden_commands(squall: &Command) -> Command {
    let commands = squall.get_subcommands().filter(|command| !command.is_hide_set());
    Command::new("squall").args(squall.get_arguments()).subcommands(commands)
}

/// Runs `squall completions`. The script is generated for the name that this binary was invoked as.
pub(crate) fn completions(squall: &Command, shell: Shell) -> Result<(), CommandError> {
    let mut text = Vec::new();
    clap_complete::generate(
        shell,
        &mut without_hidden_commands(squall),
        invocation::executable_name(),
        &mut text,
    );
    output::print_raw(&String::from_utf8_lossy(&text))
}
