//! Arguments of `squall check` and `squall export`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use squall_history::formats::{FormatHints, HistoryFormat as FileFormat, HistoryModel};

use crate::cli::args::{OutputArgs, parse_duration};
use crate::cli::program;

/// Time and memory limits for the linearizability search.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct CheckLimits {
    /// Give up and report UNKNOWN if the linearizability search takes longer than this, such as 60s
    /// or 5m.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    pub(crate) check_limit: Duration,
    /// Give up and report UNKNOWN if the search needs more memory than this, such as 512MiB or
    /// 2GiB.
    #[arg(long, value_name = "SIZE", default_value = "2GiB", value_parser = parse_size)]
    pub(crate) check_memory: u64,
}

/// Arguments of `squall check`.
#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// A history or trace file, a run directory, a run ID prefix, `latest`, or `-` for stdin.
    #[arg(value_name = "FILE")]
    pub(crate) target: String,
    /// The input format: trace, history, jepsen-edn, jepsen-txt, jepsen-log, porcupine-kv or
    /// porcupine. Detected by default.
    #[arg(long, value_name = "FORMAT", value_parser = parse_format)]
    pub(crate) from: Option<FileFormat>,
    /// The model to check against: register, cas-register, kv, mutex, queue, set, counter, lock or
    /// multi-register (see `squall list models`). Detected by default.
    #[arg(long, value_name = "MODEL", value_parser = parse_model)]
    pub(crate) model: Option<HistoryModel>,
    /// The initial value of every key, such as 0. By default, keys start out absent.
    #[arg(long, value_name = "VALUE")]
    pub(crate) initial: Option<String>,
    /// Treat each operation's value as a [key value] pair, like Jepsen's independent keys. Detected
    /// by default.
    #[arg(long, conflicts_with = "plain")]
    pub(crate) keyed: bool,
    /// Treat all operations as acting on one object, even if their values are pairs.
    #[arg(long)]
    pub(crate) plain: bool,
    #[command(flatten)]
    pub(crate) effort: CheckLimits,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

impl CheckArgs {
    /// Returns the parsing hints given on the command line.
    pub(crate) fn hints(&self) -> FormatHints {
        let keyed = (self.keyed || self.plain).then_some(self.keyed);
        FormatHints { format: self.from, model: self.model, initial: self.initial.clone(), keyed }
    }
}

/// Arguments of `squall export`.
#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// A trace or history file, a run directory, a run ID prefix, `latest`, or `-` for stdin.
    #[arg(value_name = "TARGET")]
    pub(crate) target: String,
    /// The output format.
    #[arg(long, value_name = "FORMAT")]
    pub(crate) to: ExportFormat,
    /// The input format. Detected by default.
    #[arg(long, value_name = "FORMAT", value_parser = parse_format)]
    pub(crate) from: Option<FileFormat>,
    /// Write to this file instead of stdout.
    #[arg(short, long, value_name = "PATH")]
    pub(crate) out: Option<PathBuf>,
}

/// The output formats of `squall export`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ExportFormat {
    /// A Jepsen EDN history, for Knossos and Elle.
    JepsenEdn,
    /// A list of Porcupine operations, as JSON.
    Porcupine,
    /// Squall's own history format: client operations as JSON Lines.
    History,
    /// Trace events with vector clocks, for ShiViz.
    Shiviz,
    /// Trace events on a timeline, for Perfetto.
    Perfetto,
    /// A Mermaid sequence diagram of the last events before the violation.
    Mermaid,
}

fn parse_format(text: &str) -> Result<FileFormat, String> {
    parse_named(text, &FileFormat::ALL, FileFormat::name)
}

fn parse_model(text: &str) -> Result<HistoryModel, String> {
    let text = if text == "fifo-queue" { "queue" } else { text };
    let custom = program::models().into_iter().map(HistoryModel::Object);
    let custom = custom.filter(|model| HistoryModel::all().all(|built_in| built_in != *model));
    parse_named(text, &HistoryModel::all().chain(custom).collect::<Vec<_>>(), HistoryModel::name)
        .map_err(|expected| match HistoryModel::unsupported_message(text) {
            Some(others) => format!("{others}; {expected}"),
            None => expected,
        })
}

fn parse_named<T: Copy>(text: &str, all: &[T], name: fn(T) -> &'static str) -> Result<T, String> {
    all.iter().copied().find(|one| name(*one) == text).ok_or_else(|| {
        let names: Vec<&str> = all.iter().map(|one| name(*one)).collect();
        format!("expected one of {}", names.join(", "))
    })
}

/// Parses a size such as `64KiB`, `512MiB` or `2GiB` into bytes.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: u64 = match &text[digits.len()..] {
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        _ => 0,
    };
    let number = digits.parse::<u64>().ok().filter(|_| unit > 0);
    number.and_then(|number| number.checked_mul(unit)).ok_or_else(|| {
        "expected a whole number and a unit, such as 64KiB, 512MiB or 2GiB".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_requires_a_unit() {
        assert_eq!(parse_size("512MiB"), Ok(512 << 20));
        assert_eq!(parse_size("2GiB"), Ok(2 << 30));
        for wrong in ["2", "GiB", "1.5GiB", "2GB", "-1MiB", "99999999999999GiB", ""] {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
    }
}
