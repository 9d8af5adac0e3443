//! The `squall export` command, which converts a history or trace to another tool's format.

use std::io;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use squall_history::formats::{FormatHints, HistoryFormat as FileFormat};
use squall_history::{History, formats};

use crate::context::Context;
use crate::input::{history, traces};
use crate::printing::format;
use crate::printing::output::{self, Color, CommandError};
use crate::storage::{destination, saved_runs};

/// Arguments of `squall export`.
#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// A history, trace or case file, a run directory, a run ID, `latest`, or `-` for stdin.
    #[arg(value_name = "TARGET")]
    pub(crate) target: String,
    /// The output format.
    #[arg(long, value_name = "FORMAT")]
    pub(crate) to: ExportFormat,
    /// The input format. Detected by default.
    #[arg(long, value_name = "FORMAT", value_parser = history::parse_format)]
    pub(crate) from: Option<FileFormat>,
    /// Write to this file instead of stdout.
    #[arg(short, long, value_name = "FILE")]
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
    /// Trace events on a timeline, for Perfetto.
    Perfetto,
}

/// Runs `squall export`.
pub(crate) fn export(args: &ExportArgs, context: &Context) -> Result<(), CommandError> {
    let input =
        if args.target == "-" { PathBuf::from("-") } else { saved_runs::resolve(&args.target)? };
    destination::prepare_output_path(&[args.out.as_deref()], &[input])?;

    match args.to {
        ExportFormat::JepsenEdn => export_history(args, formats::write_jepsen_edn, context),
        ExportFormat::Porcupine => export_history(args, formats::write_porcupine_json, context),
        ExportFormat::History => export_history(args, formats::write_history_lines, context),
        ExportFormat::Perfetto => export_perfetto(args, context),
    }
}

/// Exports the client operations of a trace or history.
fn export_history(
    args: &ExportArgs,
    write: fn(&History, &mut dyn Write) -> io::Result<()>,
    context: &Context,
) -> Result<(), CommandError> {
    let (path, bytes) = history::read(&args.target)?;
    let bytes = traces::expand_case(&path, bytes, context)?;
    let hints = FormatHints { format: args.from, ..FormatHints::default() };
    let found = history::parse(&path, &bytes, &hints, u64::MAX, &context.systems)?;
    if let Some(unknown) = &found.unknown_lines {
        output::eprint_line(&format!("warning: {unknown}, so operations may be missing"));
    }

    let count =
        format::format_count(found.history.operations.len() as u64, "operation", "operations");
    write_export(args, &count, &|out| write(&found.history, out), context.color)
}

/// Exports the events of a trace for Perfetto.
fn export_perfetto(args: &ExportArgs, context: &Context) -> Result<(), CommandError> {
    let events = traces::read_events(&saved_runs::resolve(&args.target)?, context)?;
    let count = format::format_count(events.len() as u64, "event", "events");
    write_export(args, &count, &|out| squall_report::write_perfetto(&events, out), context.color)
}

fn write_export(
    args: &ExportArgs,
    count: &str,
    write: &dyn Fn(&mut dyn Write) -> io::Result<()>,
    color: Color,
) -> Result<(), CommandError> {
    let file = args.out.as_deref().unwrap_or(Path::new("-"));
    saved_runs::write_atomically(file, |out| write(out))?;

    if !destination::is_stdio(file) {
        let text = format!("{count} to {}", file.display());
        output::eprint_line(&output::status_line("export", &text, color));
    }
    Ok(())
}
