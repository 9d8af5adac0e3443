//! The `squall check` and `squall export` commands.
//!
//! `check` tests a recorded history or trace for linearizability without running a simulation; for
//! a trace it also rechecks the Raft invariants. `export` converts a history or trace to another
//! tool's format.

mod args;
mod result;

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use args::ExportFormat;
pub(crate) use args::{CheckArgs, CheckLimits, ExportArgs};
pub(crate) use result::CheckResult;
use squall_checker::{Checker, InitialMembers};
use squall_history::formats::{self, FormatHints, HISTORY_BYTES_MAX, ImportedHistory};
use squall_history::linearizability::{ExplainedVerdict, SearchLimits, explain};
use squall_history::{History, HistoryBuilder, Outcome};
use squall_report::export;
use squall_system::NodeSet;
use squall_trace::{Event, Verdict};

use crate::cli::output::{self, Color, CommandError, Format, Style};
use crate::cli::{exit, format, inspect, program, progress, record, runs};

/// Runs `squall check` and returns its exit code.
pub(crate) fn check(args: &CheckArgs, color: Color) -> Result<u8, CommandError> {
    let (path, bytes) = read(&args.target)?;
    let found = parse(&path, &bytes, &args.hints())?;
    let started = Instant::now();
    if !args.output.quiet {
        output::eprint_line(&result::banner(&path, &found, color.on_stderr()));
    }
    let explained = check_history(&found, args.effort);
    let others = match found.format {
        formats::HistoryFormat::Trace => invariant_violations(&path, &bytes)?,
        _ => Vec::new(),
    };
    let result = CheckResult {
        path: &path,
        input: &found,
        explained,
        other_violations: others,
        wall: started.elapsed(),
    };
    let text = match args.output.result.format {
        Format::Human => result.to_text(color.on_stdout()),
        Format::Json => result.to_json(),
    };
    output::print_result(&text)?;
    Ok(result.exit_code())
}

/// Runs `squall export`.
pub(crate) fn export(args: &ExportArgs, color: Color) -> Result<u8, CommandError> {
    match args.to {
        ExportFormat::JepsenEdn => export_history(args, formats::write_jepsen_edn, color),
        ExportFormat::Porcupine => export_history(args, formats::write_porcupine_json, color),
        ExportFormat::History => export_history(args, formats::write_history_lines, color),
        ExportFormat::Shiviz => export_events(args, export::shiviz::write, color),
        ExportFormat::Perfetto => export_events(args, export::perfetto::write, color),
        ExportFormat::Mermaid => export_events(args, export::mermaid::write, color),
    }
}

/// Exports the client operations of a trace or history.
fn export_history(
    args: &ExportArgs,
    write: fn(&History, &mut dyn Write) -> io::Result<()>,
    color: Color,
) -> Result<u8, CommandError> {
    let (path, bytes) = read(&args.target)?;
    let found = parse(&path, &bytes, &FormatHints { format: args.from, ..FormatHints::default() })?;
    let count = format::count(found.history.operations.len() as u64, "operation", "operations");
    write_export(args, &count, &|out| write(&found.history, out), color)
}

/// Exports the events of a trace.
fn export_events(
    args: &ExportArgs,
    write: fn(&[Event], &mut dyn Write) -> io::Result<()>,
    color: Color,
) -> Result<u8, CommandError> {
    let events = inspect::read(&runs::resolve(&args.target)?, color)?;
    let count = format::count(events.len() as u64, "event", "events");
    write_export(args, &count, &|out| write(&events, out), color)
}

fn write_export(
    args: &ExportArgs,
    count: &str,
    write: &dyn Fn(&mut dyn Write) -> io::Result<()>,
    color: Color,
) -> Result<u8, CommandError> {
    match &args.out {
        Some(file) => {
            runs::write_atomically(file, |out| write(out))?;
            let label = output::label("export", Style::Plain, color.on_stderr());
            output::eprint_line(&format!("{label}  {count} to {}", file.display()));
        }
        None => {
            let mut text = Vec::new();
            write(&mut text).map_err(|error| {
                CommandError::environment(format!("cannot write the export: {error}"))
            })?;
            output::print_raw(&String::from_utf8_lossy(&text))?;
        }
    }
    Ok(exit::PASS)
}

/// Resolves `target` to a file (`-` means stdin) and returns its path and contents, without any
/// byte order mark.
pub(crate) fn read(target: &str) -> Result<(PathBuf, Vec<u8>), CommandError> {
    let mut bytes = Vec::new();
    let path = if target == "-" { PathBuf::from("-") } else { runs::resolve(target)? };
    let unreadable =
        |error| CommandError::bad_input(format!("cannot read {}: {error}", path.display()));
    let limit = HISTORY_BYTES_MAX + 1;
    if target == "-" {
        std::io::stdin().lock().take(limit).read_to_end(&mut bytes).map_err(unreadable)?;
    } else {
        let file = File::open(&path).map_err(unreadable)?;
        file.take(limit).read_to_end(&mut bytes).map_err(unreadable)?;
    }
    if bytes.len() as u64 > HISTORY_BYTES_MAX {
        let max = HISTORY_BYTES_MAX >> 20;
        return Err(CommandError::bad_input(format!(
            "{} is too large: the limit is {max} MiB",
            path.display()
        )));
    }
    let mark = bytes.len() - formats::strip_bom(&bytes).len();
    bytes.drain(..mark);
    Ok((path, bytes))
}

/// Parses a history in any supported format. `path` is only used in error messages.
pub(crate) fn parse(
    path: &Path,
    bytes: &[u8],
    hints: &FormatHints,
) -> Result<ImportedHistory, CommandError> {
    let read = |hints: &FormatHints| squall_trace::client_history::read_history(bytes, hints);
    read(hints)
        .or_else(|problem| {
            // Detection only knows the built-in models, so try the custom ones in turn.
            let custom = program::models().into_iter().skip(squall_system::model::all().count());
            let mut custom =
                custom.filter(|_| hints.model.is_none()).map(formats::HistoryModel::Object);
            let read_as = |model| read(&FormatHints { model: Some(model), ..hints.clone() }).ok();
            custom.find_map(read_as).ok_or(problem)
        })
        .map_err(|problem| CommandError::bad_input(format!("{}: {problem}", path.display())))
}

/// Checks a history for linearizability, within the given time and memory limits.
pub(crate) fn check_history(found: &ImportedHistory, effort: CheckLimits) -> ExplainedVerdict {
    check_history_until(&AtomicBool::new(false), found, effort)
}

/// Checks a history for linearizability, and gives up when a limit is reached or `stop` becomes
/// true.
pub(crate) fn check_history_until(
    stop: &AtomicBool,
    found: &ImportedHistory,
    effort: CheckLimits,
) -> ExplainedVerdict {
    let history = &found.history;
    if !history.operations.iter().any(|o| matches!(o.outcome, Outcome::Ok { .. })) {
        return ExplainedVerdict::Unknown(
            "no operation succeeded, so there is nothing to check".to_owned(),
        );
    }
    let started = Instant::now();
    let limits = SearchLimits { bytes_max: effort.check_memory, ..SearchLimits::new(u64::MAX) };
    explain(history, limits, &mut |done, all| {
        progress::CHECKED.set(done, all);
        started.elapsed() < effort.check_limit && !stop.load(Ordering::Relaxed)
    })
}

/// Runs the invariant checks over a trace and returns their violations, excluding linearizability.
fn invariant_violations(
    path: &Path,
    bytes: &[u8],
) -> Result<Vec<squall_history::Violation>, CommandError> {
    let reader = squall_trace::reader(bytes).map_err(CommandError::bad_input)?;
    let cluster = record::plan(path, reader.header())?.scenario.cluster;
    let voters = NodeSet::first_n(cluster.nodes);
    let members = NodeSet::first_n(cluster.nodes + cluster.learners);
    let founding = InitialMembers { voters, learners: members.difference(voters) };
    let mut judge = Checker::new(founding);
    let mut builder = HistoryBuilder::new();
    for line in reader {
        if let Some(event) = line.map_err(CommandError::bad_input)?.event {
            judge.observe(&event);
            squall_trace::client_history::observe(&mut builder, &event);
        }
    }
    Ok(match judge.finish(&builder.finish(), SearchLimits::new(1)) {
        Verdict::Fail(violations) => {
            violations.into_iter().filter(|v| v.check != "linearizable").collect()
        }
        _ => Vec::new(),
    })
}
