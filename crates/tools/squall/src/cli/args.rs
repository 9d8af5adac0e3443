//! Flags that several commands have, each declared once.

use std::time::Duration;

use clap::Args;

use crate::cli::find;
use crate::cli::output::Format;
use crate::cli::seed::{self, Seed};

/// How the result is written.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct FormatArgs {
    /// How the result is written: for people (human) or as JSON, one object per line (json).
    #[arg(long, default_value = "human")]
    #[arg(hide_possible_values = true)]
    pub(crate) format: Format,
}

/// What is written, and how.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct OutputArgs {
    #[command(flatten)]
    pub(crate) result: FormatArgs,
    /// Print nothing but the result.
    #[arg(short, long)]
    pub(crate) quiet: bool,
}

/// The seed of a run, or the first one of many.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct SeedArgs {
    /// A number, 0x..., a git hash, or `git` for HEAD; random if not given, and always printed.
    #[arg(long, value_parser = seed::parse, allow_negative_numbers = true)]
    pub(crate) seed: Option<Seed>,
}

/// Keys of the scenario that the command line changes.
#[derive(Clone, Debug, Args)]
pub(crate) struct SetArgs {
    /// Override a key of the scenario, such as limits.storm=20s; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = find::parse_override)]
    pub(crate) set: Vec<(String, String)>,
}

/// What the command line changes in the scenario.
#[derive(Clone, Debug, Args)]
pub(crate) struct OverrideArgs {
    #[command(flatten)]
    keys: SetArgs,
    /// Plant a flaw in every node, one of `squall list flaws`; short for --set flaw=ID.
    #[arg(long, value_name = "ID")]
    flaw: Option<String>,
    /// The system under test: one of `squall list systems`, or 'exec:PATH ARGUMENTS' for a program behind pipes;
    /// short for --set sut=NAME.
    #[arg(long, value_name = "NAME")]
    sut: Option<String>,
}

impl OverrideArgs {
    /// All overrides, as keys and values.
    pub(crate) fn all(&self) -> Vec<(String, String)> {
        let named = [("flaw", &self.flaw), ("sut", &self.sut)];
        let named = named.into_iter().filter_map(|(key, name)| Some((key.into(), name.clone()?)));
        self.keys.set.iter().cloned().chain(named).collect()
    }
}

/// Reads `500ms`, `90s`, `3m`, `2h`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let hours = text.strip_suffix('h').and_then(|hours| hours.parse::<u64>().ok());
    let seconds = hours.and_then(|hours| hours.checked_mul(3600)).map(Duration::from_secs);
    let shorter =
        || squall_scenario::parse::quantity::parse_duration(text).map(Duration::from_nanos);
    seconds.or_else(shorter).ok_or_else(|| {
        format!(
            "`{text}` is not a duration: expected a number and a unit, such as 500ms, 90s or 2h"
        )
    })
}

/// A flag that people expect and that does not exist.
#[derive(Clone, Debug, Args)]
pub(crate) struct TimeoutArgs {
    /// Names the flags that do exist.
    #[arg(long, hide = true, value_parser = no_timeout)]
    timeout: Option<String>,
}

fn no_timeout(_: &str) -> Result<String, String> {
    Err("there are two clocks, so there is no bare --timeout: use --set limits.storm=DURATION or \
         --set limits.settle=DURATION (simulated time), --set limits.events-max=N (length of a \
         run), or --set limits.check-max=N (work of the checker)"
        .to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_a_unit() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("3m"), Ok(Duration::from_secs(180)));
        assert_eq!(duration("2h"), Ok(Duration::from_secs(7200)));
        for wrong in ["5", "m", "h", "-1s", "5 parsecs", "soon", ""] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }
}
