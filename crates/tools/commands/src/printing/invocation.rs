//! The command lines that messages suggest.

use std::path::PathBuf;
use std::sync::OnceLock;

/// The command that starts this binary, if it differs from the name of the executable.
static COMMAND: OnceLock<String> = OnceLock::new();

/// Declares the command that starts this binary, such as `cargo run --`.
pub(crate) fn set_command_name(command: &str) {
    COMMAND.get_or_init(|| command.to_owned());
}

/// Returns the command that starts this binary.
pub(crate) fn command_name() -> String {
    COMMAND.get().cloned().unwrap_or_else(executable_name)
}

/// Returns the name under which this binary was started.
pub(crate) fn executable_name() -> String {
    let path = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    path.file_stem().map_or("squall".into(), |name| name.to_string_lossy().into_owned())
}

/// Returns the command line that reproduces a run.
pub(crate) fn reproduce_command(
    scenario: &str,
    seed: u64,
    overrides: &[(String, String)],
) -> String {
    squall_sweep::text::format_run_command(&command_name(), scenario, seed, overrides)
}
