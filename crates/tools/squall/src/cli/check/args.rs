//! The flags of `squall check` and `squall export`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use squall_history::foreign::{Format as FileFormat, FormatHints, Model};

use crate::cli::args::{OutputArgs, duration};
use crate::cli::program;

/// How much time and memory an answer may take.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Effort {
    /// Stop the search for an answer after this time and report UNKNOWN: 500ms, 60s, 5m.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration)]
    pub(crate) check_limit: Duration,
    /// Stop the search at this much memory and report UNKNOWN: 512MiB, 2GiB.
    #[arg(long, value_name = "SIZE", default_value = "2GiB", value_parser = bytes)]
    pub(crate) check_memory: u64,
}

/// A history to check.
#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// A history, a trace, a run directory, the beginning of a run id, `latest`, or `-` for stdin.
    #[arg(value_name = "FILE")]
    pub(crate) target: String,
    /// The format of the file: trace, history, jepsen-edn, jepsen-txt, jepsen-log, porcupine-kv or
    /// porcupine; detected if not given.
    #[arg(long, value_name = "FORMAT", value_parser = format_of)]
    pub(crate) from: Option<FileFormat>,
    /// The model that the operations must follow: register, cas-register, kv, mutex, queue, set,
    /// counter, lock or multi-register (see `squall list models`); detected if not given.
    #[arg(long, value_name = "MODEL", value_parser = model_of)]
    pub(crate) model: Option<Model>,
    /// The value of every key before the first operation, such as 0; absent if not given.
    #[arg(long, value_name = "VALUE")]
    pub(crate) initial: Option<String>,
    /// Every value is a pair of a key and its value: [key value]; detected if not given.
    #[arg(long, conflicts_with = "plain")]
    pub(crate) keyed: bool,
    /// All operations are on one object, and a pair is a value.
    #[arg(long)]
    pub(crate) plain: bool,
    #[command(flatten)]
    pub(crate) effort: Effort,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

impl CheckArgs {
    /// What is known of the file.
    pub(crate) fn hints(&self) -> FormatHints {
        let keyed = (self.keyed || self.plain).then_some(self.keyed);
        FormatHints { format: self.from, model: self.model, initial: self.initial.clone(), keyed }
    }
}

/// A history to write in another format.
#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// A trace, a history, a run directory, the beginning of a run id, `latest`, or `-` for stdin.
    #[arg(value_name = "TARGET")]
    pub(crate) target: String,
    /// The format to write.
    #[arg(long, value_name = "FORMAT")]
    pub(crate) to: ExportFormat,
    /// The format of the target; detected if not given.
    #[arg(long, value_name = "FORMAT", value_parser = format_of)]
    pub(crate) from: Option<FileFormat>,
    /// The file to write; stdout if not given.
    #[arg(short, long, value_name = "PATH")]
    pub(crate) out: Option<PathBuf>,
}

/// What `squall export` writes.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ExportFormat {
    /// Jepsen's EDN, for Knossos and Elle.
    JepsenEdn,
    /// Porcupine's operations in JSON.
    Porcupine,
    /// The operations alone, as lines of JSON.
    History,
    /// Events of a trace with vector clocks, for ShiViz.
    Shiviz,
    /// Events of a trace as a timeline, for Perfetto.
    Perfetto,
    /// The last events of a trace before the violation, as a sequence diagram.
    Mermaid,
}

fn format_of(text: &str) -> Result<FileFormat, String> {
    named(text, &FileFormat::ALL, FileFormat::name)
}

fn model_of(text: &str) -> Result<Model, String> {
    let text = if text == "fifo-queue" { "queue" } else { text };
    let custom = program::models().into_iter().map(Model::Object);
    let custom = custom.filter(|model| Model::all().all(|built_in| built_in != *model));
    named(text, &Model::all().chain(custom).collect::<Vec<_>>(), Model::name).map_err(|expected| {
        match Model::of_others(text) {
            Some(others) => format!("{others}; {expected}"),
            None => expected,
        }
    })
}

fn named<T: Copy>(text: &str, all: &[T], name: fn(T) -> &'static str) -> Result<T, String> {
    all.iter().copied().find(|one| name(*one) == text).ok_or_else(|| {
        let names: Vec<&str> = all.iter().map(|one| name(*one)).collect();
        format!("expected one of {}", names.join(", "))
    })
}

/// Reads `512MiB`, `2GiB`, `64KiB`.
/// Fails if it is something else; says what was expected.
pub(crate) fn bytes(text: &str) -> Result<u64, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: u64 = match &text[digits.len()..] {
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        _ => 0,
    };
    let number = digits.parse::<u64>().ok().filter(|_| unit > 0);
    number
        .and_then(|number| number.checked_mul(unit))
        .ok_or_else(|| "expected a whole number and a unit: 64KiB, 512MiB, 2GiB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_a_unit() {
        assert_eq!(bytes("512MiB"), Ok(512 << 20));
        assert_eq!(bytes("2GiB"), Ok(2 << 30));
        for wrong in ["2", "GiB", "1.5GiB", "2GB", "-1MiB", "99999999999999GiB", ""] {
            assert!(bytes(wrong).is_err(), "{wrong}");
        }
    }
}
