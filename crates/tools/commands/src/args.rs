//! Command-line flags shared by several subcommands.

use std::time::Duration;

use clap::Args;
use squall::internal::guard;
use squall_report::why::ExplainTarget;
use squall_sweep::RunRecord;

use crate::input::find;
use crate::printing::output::{self, CommandError, Format};

/// The `--format` flag.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct FormatArgs {
    /// Output format: human, or json (one object per line).
    #[arg(long, default_value = "human")]
    #[arg(hide_possible_values = true)]
    pub(crate) format: Format,
}

/// Flags that control a command's output.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct OutputArgs {
    #[command(flatten)]
    pub(crate) result: FormatArgs,
    /// Print only the result.
    #[arg(short, long)]
    pub(crate) quiet: bool,
}

impl OutputArgs {
    /// Prints a command's result as `text` or as its `record`, whichever `--format` selects.
    pub(crate) fn print(self, text: &str, record: &RunRecord) -> Result<(), CommandError> {
        match self.result.format {
            Format::Human => output::print_result(text),
            Format::Json => output::print_result(&record.to_line()),
        }
    }
}

/// The flag that selects one of a run's violations.
#[derive(Clone, Debug, Args)]
pub(crate) struct ViolationArgs {
    /// The violation to work on: its signature, or its position among the violations, as in v2.
    /// Defaults to the first new one.
    #[arg(long, value_name = "WHICH", value_parser = ExplainTarget::parse)]
    pub(crate) violation: Option<ExplainTarget>,
}

/// The flag that limits the other seeds of a case.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct GuardArgs {
    /// The most events to simulate with other seeds of a case, such as 500k or 100M. [default: 8M, or
    /// 500k for a server, a subprocess or an unoptimized build]
    #[arg(long, value_name = "N", value_parser = guard::parse_event_count)]
    pub(crate) max_events: Option<u64>,
}

/// The `--verbose` flag.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct DetailArgs {
    /// Also print settings, statistics and the details of every note.
    #[arg(short, long)]
    pub(crate) verbose: bool,
}

/// Flags that override parts of the scenario.
#[derive(Clone, Debug, Args)]
pub(crate) struct OverrideArgs {
    /// Override a scenario key, such as limits.duration=20s. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = find::parse_override)]
    set: Vec<(String, String)>,
    /// Inject a bug into every node (see `squall list bugs`). Short for --set inject-bug=ID.
    #[arg(long, value_name = "ID")]
    inject_bug: Option<String>,
    /// The system under test: a name from `squall list systems`, 'exec:PATH ARGUMENTS' to run a
    /// subprocess adapter, or server:FILE to run the server binary that FILE describes. Short for --set sut=NAME.
    #[arg(long, value_name = "NAME")]
    sut: Option<String>,
}

impl OverrideArgs {
    /// Returns all scenario overrides as key-value pairs: first those from `--set`, then those
    /// implied by `--inject-bug` and `--sut`.
    pub(crate) fn to_pairs(&self) -> Vec<(String, String)> {
        let named = [("inject-bug", &self.inject_bug), ("sut", &self.sut)];
        let named = named.into_iter().filter_map(|(key, name)| Some((key.into(), name.clone()?)));
        self.set.iter().cloned().chain(named).collect()
    }
}

/// Parses a duration with a unit, such as `500ms`, `90s`, `3m` or `2h`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    squall_trace::quantity::parse_duration(text).map(Duration::from_nanos).ok_or_else(|| {
        format!(
            "invalid duration `{text}`: expected a number and a unit, such as 500ms, 90s or \
                 2h"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_requires_a_unit() {
        assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_duration("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse_duration("3m"), Ok(Duration::from_secs(180)));
        assert_eq!(parse_duration("2h"), Ok(Duration::from_secs(7200)));
        for wrong in ["5", "m", "h", "-1s", "5 parsecs", "soon", ""] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
    }
}
