//! The `squall inspect` command, which queries a trace for events, cluster state and causes.

use std::collections::BTreeSet;
use std::path::Path;

use clap::Args as ClapArgs;
use squall_report::StateTable;
use squall_report::lanes::DEFAULT_MAX_ROWS;
use squall_report::why::{self, ExplainTarget};
use squall_sweep::text::format_explain_command;
use squall_system::diagnostics::{LogFilter, LogRecord};
use squall_system::options::SECOND;
use squall_system::{MessageKind, Nanos};
use squall_trace::logs::{EventOrLog, interleave};
use squall_trace::text::{escape_controls, format_event_line, format_log_line};
use squall_trace::{Checkpoint, Event, EventKind, Query, Status, UnknownLine};

use crate::context::Context;
use crate::execution::logs;
use crate::input::find;
use crate::input::traces::{self, TraceLines};
use crate::printing::output::{self, CommandError, Format};
use crate::printing::{format, invocation};
use crate::storage::saved_runs;

/// The number of events before a violation that the command in a brief explanation lists.
const PRECEDING_EVENTS: u64 = 1000;

/// Arguments of `squall inspect`.
#[derive(Debug, ClapArgs)]
pub(crate) struct InspectArgs {
    /// A trace or case file, a run directory, a run ID, or `latest`.
    #[arg(value_name = "TARGET", required_unless_present = "why")]
    pub(crate) target: Option<String>,
    /// An event filter, such as 'k:raft node:n1 t:1s..2s'. Defaults to all events.
    #[arg(value_name = "QUERY")]
    pub(crate) query: Option<String>,
    /// Show the state of every node at this simulated time, such as 1.4905s.
    #[arg(long, value_name = "TIME", conflicts_with = "query")]
    pub(crate) at: Option<String>,
    /// Explain WHAT, with the events that led to it. WHAT is a violation's signature or
    /// position (v2), an event number,
    /// a fault (f3 or fault:NAME), a node (n2), a message (n1>n3#42), a log entry (n3@17) or an operation
    /// (c2.5). Defaults to the first new violation.
    #[arg(
        long,
        value_name = "WHAT",
        num_args = 0..=1,
        default_missing_value = FIRST_VIOLATION,
        conflicts_with_all = ["query", "at"]
    )]
    pub(crate) why: Option<String>,
    /// With --why, don't shorten the lists of events.
    #[arg(long, requires = "why")]
    pub(crate) full: bool,
    /// Draw one column per node, showing roles, elections and crashes over time. With a filter,
    /// draw one row per matching event, with messages as arrows.
    #[arg(long, conflicts_with_all = ["at", "why"])]
    pub(crate) lanes: bool,
    /// Rerun the trace and show the system's log records between the events: a level such as
    /// `debug`, or a filter such as `info,raft=trace`. Defaults to the records stored in the trace.
    #[arg(long, value_name = "LEVEL", conflicts_with_all = ["at", "why", "lanes"])]
    #[arg(value_parser = logs::parse_filter)]
    pub(crate) log: Option<LogFilter>,
    /// Show the contents of every message that is sent.
    #[arg(long, conflicts_with_all = ["at", "why", "lanes"])]
    pub(crate) contents: bool,
    /// Output format.
    #[arg(long, default_value = "human")]
    pub(crate) format: Format,
    /// Maximum number of events to print. With --why, the limit applies to each list.
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<usize>,
}

/// The value of `--why` if none is given.
const FIRST_VIOLATION: &str = "violation";

/// Size of the output buffer.
const CHUNK_BYTES: usize = 1 << 16;

/// The minimum width of the column of sequence numbers.
const SEQ_WIDTH: usize = 5;

/// Runs `squall inspect`.
pub(crate) fn inspect(args: &InspectArgs, context: &Context) -> Result<(), CommandError> {
    // Validate the arguments first, because reading a large trace is slow.
    let query =
        Query::parse(args.query.as_deref().unwrap_or("")).map_err(CommandError::bad_input)?;
    // Log records are not events.
    if !query.as_str().split_whitespace().any(|condition| condition == "k:log") {
        query.check_satisfiable().map_err(CommandError::bad_input)?;
    }
    let at = args.at.as_deref().map(parse_time).transpose()?;

    let (run, why) = match (args.target.as_deref(), args.why.as_deref()) {
        (Some(run), why) => (run, why),
        // In `inspect --why TARGET`, the flag has taken the target as its value.
        (None, Some(run)) if run != FIRST_VIOLATION => (run, Some(FIRST_VIOLATION)),
        (None, _) => {
            return Err(CommandError::bad_input("missing <TARGET>: pass a trace, or `latest`"));
        }
    };
    let target = why.map(ExplainTarget::parse).transpose().map_err(CommandError::bad_input)?;

    let path = saved_runs::resolve(run)?;
    let limit = args.limit.unwrap_or(usize::MAX);
    let needs_whole_run = at.is_some() || target.is_some() || args.lanes || args.log.is_some();
    let TraceLines { events, logs: records, unknown } = if needs_whole_run || find::is_case(&path)?
    {
        match (traces::read_unless_too_large(&path, args.log.as_ref(), context)?, &target) {
            (Ok(lines), _) => lines,
            (
                Err(_),
                Some(target @ (ExplainTarget::Violation(_) | ExplainTarget::NthViolation(_))),
            ) => {
                return list_evidence(&path, target, args, context);
            }
            (Err(error), _) => {
                return Err(CommandError::bad_input(format!("{}: {error}", path.display())));
            }
        }
    } else {
        traces::read_matches(&path, &query, limit)?
    };

    match (at, target) {
        (Some(at), _) => output::print_result(&format_state(&events, at, args.format))?,
        (None, Some(target)) => {
            let rows = args.full.then_some(limit);
            let explanation = why::explain_failure(&events, &target)
                .map_err(CommandError::bad_input)?
                .with_logs(&records);
            output::print_listing(&match args.format {
                Format::Human => {
                    explanation.render(rows)
                        + &list_other_violations(&events, &target)
                        + &suggest_commands(&events, &target, &path)
                }
                Format::Json => format!("{}\n", explanation.to_json()),
            })?;
        }
        (None, None) if args.lanes => {
            let wanted = args.query.as_ref().map(|_| &query);
            let rows = args.limit.unwrap_or(DEFAULT_MAX_ROWS);
            output::print_listing(&squall_report::lanes::render_lanes(&events, wanted, rows))?;
        }
        (None, None) => {
            let mut wanted = select_rows(&events, &records, &unknown, &query);
            wanted.truncate(limit);
            if wanted.is_empty() {
                let program = invocation::command_name();
                output::eprint_line(&format!(
                    "no events match; see `{program} list events` for the kinds to use in \
                         filters such as k:raft.role"
                ));
            }
            list(&wanted, args)?;
        }
    }

    Ok(())
}

/// Lists a violation and the events that prove it, for a trace that is too large to explain.
fn list_evidence(
    path: &Path,
    target: &ExplainTarget,
    args: &InspectArgs,
    context: &Context,
) -> Result<(), CommandError> {
    let violations = traces::read_violations(path, context)?;
    let (shown, violation) =
        why::find_violation(&violations, target).map_err(CommandError::bad_input)?;
    let is_cited = |event: &Event| event.seq == shown.seq || violation.core.contains(&event.seq);
    let events = traces::read_selected(path, is_cited)?;
    list(&Vec::from_iter(events.iter().map(Row::Event)), args)?;

    let last = violation.core.last().unwrap_or(&shown.seq);
    output::eprint_line(
        "note: the run is too long for a full explanation, so these are only the events that prove \
         the violation. To see what has led to them, run:",
    );
    output::eprint_unwrapped(&format!(
        "  {} inspect {} seq:{}..{last}",
        invocation::command_name(),
        format::quote_path(path),
        last.saturating_sub(PRECEDING_EVENTS),
    ));
    Ok(())
}

/// Lists the signatures of a run other than the one that `target` selects, if it selects one.
fn list_other_violations(events: &[Event], target: &ExplainTarget) -> String {
    let Ok((_, shown)) = why::find_violation(events, target) else { return String::new() };

    let violations = events.iter().filter_map(|event| event.kind.violation());
    let mut others: BTreeSet<_> = violations.map(|violation| &violation.signature).collect();
    others.remove(&shown.signature);
    if others.is_empty() {
        return String::new();
    }

    let mut text = "\nThis run has other violations. Pass one to --why to explain it:\n".to_owned();
    text.extend(others.iter().map(|signature| format!("  {}\n", escape_controls(signature))));
    text
}

/// Formats the commands that deal with the violation that `target` selects, if it selects one.
fn suggest_commands(events: &[Event], target: &ExplainTarget, path: &Path) -> String {
    let Ok((_, violation)) = why::find_violation(events, target) else { return String::new() };
    let is_new = violation.status == Status::New;
    let mut text = "\n".to_owned();

    let is_server = events.iter().any(|event| matches!(event.kind, EventKind::Launch { .. }));
    if is_server && is_new {
        let command = format_explain_command(&invocation::command_name(), &violation.signature);
        text.extend(command.map(|command| output::detail("explain", &command)));
    }

    let selector = (*target != ExplainTarget::Violation(None)).then(|| target.to_string());
    text + &output::format_follow_ups(path, selector.as_deref(), is_new)
}

/// A row of a listing.
#[derive(Clone, Copy)]
enum Row<'a> {
    Event(&'a Event),
    Log(&'a LogRecord),
    Unknown(&'a UnknownLine),
}

impl Row<'_> {
    fn seq(self) -> Option<u64> {
        match self {
            Row::Event(event) => Some(event.seq),
            Row::Log(_) => None,
            Row::Unknown(line) => line.is_event.then_some(line.events),
        }
    }

    /// Returns the number of digits before the decimal point of the row's time.
    fn digits_of_seconds(self) -> usize {
        let at = match self {
            Row::Event(event) => event.at,
            Row::Log(record) => record.turn.at,
            Row::Unknown(line) => line.at,
        };
        digits(at / SECOND)
    }
}

/// Returns the rows that match `query`, in the order of the run. An event with a field that this build
/// doesn't know appears as its unknown line, which has all of its fields.
fn select_rows<'a>(
    events: &'a [Event],
    records: &'a [LogRecord],
    unknown: &'a [UnknownLine],
    query: &Query,
) -> Vec<Row<'a>> {
    let mut rows = Vec::new();
    let mut unknown = unknown.iter().peekable();
    for known in interleave(events, records) {
        let (row, events_before, is_match) = match known {
            EventOrLog::Event(event) => (Row::Event(event), event.seq, query.matches(event)),
            EventOrLog::Log(log) => (Row::Log(log), log.turn.events, query.matches_log(log)),
        };

        // List the unknown lines that come first.
        let precedes =
            |line: &&UnknownLine| line.events + u64::from(line.is_event) <= events_before;
        while let Some(line) = unknown.next_if(precedes) {
            rows.extend(query.matches_unknown(line).then_some(Row::Unknown(line)));
        }

        let whole = unknown.next_if(|line| line.is_event && Some(line.events) == row.seq());
        if is_match || whole.is_some_and(|line| query.matches_unknown(line)) {
            rows.push(whole.map_or(row, Row::Unknown));
        }
    }

    rows.extend(unknown.filter(|line| query.matches_unknown(line)).map(Row::Unknown));
    rows
}

/// Prints one line per row. An event's line starts with its sequence number, which `--why` and
/// `replay --break-at` accept.
fn list(rows: &[Row<'_>], args: &InspectArgs) -> Result<(), CommandError> {
    let mut text = String::new();
    let is_paged = output::can_page();

    // The sequence number is aligned to the left and the time to the right, so they share a gap.
    let last_seq = rows.iter().rev().find_map(|row| row.seq());
    let seq_width = digits(last_seq.unwrap_or(0)).max(SEQ_WIDTH);
    let seconds_width = rows.iter().map(|row| row.digits_of_seconds()).max().unwrap_or(0);

    for row in rows {
        let width = seq_width + seconds_width - row.digits_of_seconds();
        match (*row, args.format) {
            (Row::Event(event), Format::Human) => {
                text += &format!("{:<width$} {}", event.seq, format_event_line(event));
                text.extend(contents(event, args.contents));
            }
            (Row::Event(event), Format::Json) => squall_trace::write_line(event, &mut text),
            (Row::Log(record), Format::Human) => {
                text += &format!("{:width$} {}", "", format_log_line(record));
            }
            (Row::Log(record), Format::Json) => {
                Checkpoint::from(record.clone()).write_line(&mut text);
            }
            (Row::Unknown(line), Format::Human) => {
                let seq = row.seq().map_or(String::new(), |seq| seq.to_string());
                text += &format!("{seq:width$} {}", line.format_line());
            }
            (Row::Unknown(line), Format::Json) => text += &line.text,
        }
        text.push('\n');

        // A pager needs the whole text at once.
        if text.len() >= CHUNK_BYTES && !is_paged {
            output::print_result(&text)?;
            text.clear();
        }
    }

    output::print_listing(&text)
}

fn digits(number: u64) -> usize {
    number.max(1).ilog10() as usize + 1
}

/// Returns the contents of a sent message, formatted as a suffix for its line.
///
/// Returns `None` if the standard Raft fields already describe the message, unless `always` is set.
fn contents(event: &Event, always: bool) -> Option<String> {
    let EventKind::Send { summary, contents: Some(contents), .. } = &event.kind else {
        return None;
    };
    let is_shown = always || summary.kind == MessageKind::Other;
    is_shown.then(|| format!("  {}", escape_controls(contents)))
}

/// Formats the state of every node after all events up to and including time `at`.
fn format_state(events: &[Event], at: Nanos, format: Format) -> String {
    let table = StateTable::after(events.iter().take_while(|event| event.at <= at));
    if format == Format::Human { table.render(at) } else { table.to_json_lines(at) }
}

fn parse_time(text: &str) -> Result<Nanos, CommandError> {
    let expected = || {
        CommandError::bad_input(format!(
            "invalid time `{text}`: expected a number and a unit, such as 1.4905s or 20ms"
        ))
    };
    squall_trace::quantity::parse_duration(text).ok_or_else(expected)
}
