//! What a shell and `man` know of the command line. Both are made from the declarations of the flags.

use std::path::Path;

use clap::Command;
use clap_complete::Shell;

use crate::cli::output::{self, CommandError, Style};
use crate::cli::{exit, program};

/// The command line without what only other processes type.
fn visible(squall: &Command) -> Command {
    let commands = squall.get_subcommands().filter(|command| !command.is_hide_set());
    Command::new("squall").args(squall.get_arguments()).subcommands(commands)
}

/// `squall completions`: the script of a shell, for the program by the name that it was started with.
pub(crate) fn completions(squall: &Command, shell: Shell) -> Result<u8, CommandError> {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut visible(squall), program::command(), &mut text);
    output::file(&String::from_utf8_lossy(&text))?;
    Ok(exit::PASS)
}

/// `squall man`: a page for each command.
pub(crate) fn man(squall: Command, directory: &Path) -> Result<u8, CommandError> {
    let written = std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(squall, directory));
    written.map_err(|error| {
        CommandError::environment(format!("cannot write to {}: {error}", directory.display()))
    })?;
    let label = output::label("wrote", Style::Good, false);
    output::note(&format!(
        "{label}  the pages; read them with `man -l {}/squall.1`",
        directory.display()
    ));
    Ok(exit::PASS)
}
