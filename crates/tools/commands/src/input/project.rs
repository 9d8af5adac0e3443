//! Keeps the stock binary from testing its own node in a project that has another system.
//!
//! A Rust project compiles its system into a Squall binary of its own. The stock binary can run that
//! project's scenarios too, but on the built-in node, so it would print `PASS` without testing
//! the project. `squall init` therefore records the project's command in `Cargo.toml`:
//!
//! ```toml
//! [package.metadata.squall]
//! command = "cargo run --profile test -F cli --example squall --"
//! ```

use std::io;

use squall::Sut;
use squall_scenario::Scenario;

use crate::input::trust::open_regular;
use crate::printing::format;
use crate::printing::output::CommandError;

/// Fails if `scenario` would run on the built-in node only because that is the `default` system,
/// although the current directory belongs to a project with its own.
pub(crate) fn check_system(scenario: &Scenario, default: &Sut) -> Result<(), CommandError> {
    if scenario.sut.is_some() || !default.meets_built_in_expectations() {
        return Ok(());
    }

    let Some(command) = own_command_line() else { return Ok(()) };
    Err(CommandError::bad_input(format!(
        "this binary would test Squall's built-in node, and not this project's system; run:\n  \
         {command}\nTo test the built-in node anyway, pass `--sut {}`.",
        default.name()
    )))
}

/// Returns the current command line with the project's own command in place of the program, if the
/// nearest `Cargo.toml` declares one.
pub(crate) fn own_command_line() -> Option<String> {
    let directory = std::env::current_dir().ok()?;
    let manifest =
        directory.ancestors().find_map(|dir| open_regular(&dir.join("Cargo.toml")).ok())?;
    let manifest: toml::Table = io::read_to_string(manifest).ok()?.parse().ok()?;
    let command = manifest.get("package")?.get("metadata")?.get("squall")?.get("command")?;

    let mut line = format::one_line(command.as_str()?);
    for argument in std::env::args_os().skip(1) {
        line += &format!(" {}", format::shell_quote(&argument.to_string_lossy()));
    }
    Some(line)
}
