//! The `--log` flag, which prints the system's log records and stores them in traces.

use std::cell::Cell;

use clap::Args as ClapArgs;
use squall::internal::logging;
use squall_simulator::RunReport;
use squall_system::diagnostics::{Level, LogFilter};
use squall_trace::text::{format_event_line, format_log_line};
use squall_trace::{Event, EventKind};

use crate::execution::record;
use crate::printing::output::{self, CommandError};

thread_local! {
    static IS_PRINTING: Cell<bool> = const { Cell::new(false) };
    /// Whether [`printing`] has been called for an earlier simulation.
    static HAS_PRINTED: Cell<bool> = const { Cell::new(false) };
}

/// Parses the value of `--log`. A single word that isn't a level selects a target, so this rejects
/// misspelled levels, which would silently match nothing.
pub(crate) fn parse_filter(text: &str) -> Result<LogFilter, String> {
    let word = text.to_ascii_lowercase();
    let levels = ["off", "error", "warn", "info", "debug", "trace"];
    let intended = match squall_trace::closest_match(&word, &levels) {
        Some(level) if level != word => Some(level),
        _ if word == "warning" => Some("warn"),
        _ => None,
    };

    if let Some(level) = intended
        && !text.contains([',', '='])
    {
        return Err(format!(
            "unknown log level; use `{level}`, or `{text}=trace` to select a target with that name"
        ));
    }

    text.parse::<LogFilter>().map_err(|error| error.to_string())
}

/// The `--log` flag of commands that run a simulation.
#[derive(Debug, ClapArgs)]
pub(crate) struct LogArgs {
    /// Print the system's log records to stderr: a level such as `debug`, or a filter such as
    /// `info,raft=trace`. Defaults to RUST_LOG.
    #[arg(long, value_name = "LEVEL", value_parser = parse_filter)]
    log: Option<LogFilter>,
}

impl LogArgs {
    /// Enables storing log records in traces, using the filter from `--log` or the environment.
    pub(crate) fn activate(&self) -> Result<(), CommandError> {
        let filter = match &self.log {
            Some(filter) => Some(filter.clone()),
            None => logging::filter_from_env().map_err(CommandError::bad_input)?,
        };
        record::set_log_filter(filter.as_ref());
        Ok(())
    }
}

/// Calls `run`, printing the selected log records as they occur so that none are lost if a node
/// hangs or aborts.
///
/// If a command repeats a run, it should use this function for only one of the repetitions.
pub(crate) fn printing<T>(run: impl FnOnce() -> T) -> T {
    // If the probe of an outage fails, its run is simulated after the original one.
    if HAS_PRINTED.replace(true) && record::log_filter().is_some() {
        output::eprint_line(
            "note: the log starts over, for a shorter run that examines an outage; the result is \
             that of this run",
        );
    }

    let session = logging::session(record::log_filter(), |record| {
        output::eprint_unwrapped(&format_log_line(record))
    });

    IS_PRINTING.set(true);
    let result = session.scope(run);
    IS_PRINTING.set(false);
    result
}

/// Prints an event that is a line of a program's output, within [`printing`].
pub(crate) fn observe(event: &Event) {
    if matches!(event.kind, EventKind::Log { .. }) && IS_PRINTING.get() {
        print_output(event);
    }
}

/// Prints a line of a server or of its other programs, if `--log` selects it. Each line has the
/// level `info`, and the target `server` or the name of the program.
pub(crate) fn print_output(event: &Event) {
    let Some(filter) = record::log_filter() else { return };
    if let EventKind::Log { program, .. } = &event.kind
        && filter.accepts(Level::Info, if program.is_empty() { "server" } else { program })
    {
        output::eprint_unwrapped(&format_event_line(event));
    }
}

/// Prints the backtrace of a node's panic, if one was captured.
pub(crate) fn print_backtrace(report: &RunReport) {
    if let Some(backtrace) = &report.backtrace {
        output::eprint_unwrapped(&logging::format_backtrace(backtrace));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_level_is_not_taken_for_a_target() {
        assert!(parse_filter("debgu").unwrap_err().contains("use `debug`"));
        assert!(parse_filter("warning").unwrap_err().contains("use `warn`"));
        for valid in ["DEBUG", "raft", "wal", "debgu=trace"] {
            assert!(parse_filter(valid).is_ok(), "{valid}");
        }
    }
}
