//! The command lines that messages suggest.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use squall_trace::text::shell_quote;

use crate::printing::format;
use crate::printing::output::detail;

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

/// Formats the commands that shrink a failure in `trace` and, if it `is_new`, keep it as a regression
/// test. `selector` names the violation, unless that is the run's first.
pub(crate) fn format_follow_ups(trace: &Path, selector: Option<&str>, is_new: bool) -> String {
    let program = command_name();
    let trace = format::quote_path(trace);
    let flag = selector.map_or(String::new(), |name| format!(" --violation {}", shell_quote(name)));

    let mut text = detail("shrink", &format!("{program} shrink {trace}{flag}"));
    if is_new {
        text += &detail("keep", &format!("{program} corpus add {trace} --expect pass{flag}"));
    }
    text
}
