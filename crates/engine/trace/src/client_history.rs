//! Extraction of the client history from a trace, for linearizability checking.

use squall_history::HistoryBuilder;
use squall_history::formats::{
    self, FormatHints, HistoryFileError, HistoryFormat, ImportedHistory,
};

use crate::event::{Event, EventKind};
use crate::read::{TraceError, open_trace};

/// The number of copies of an operation's values that exist while a trace is checked.
const VALUE_COPIES: u64 = 3;

/// Adds `event` to `history` if it is the invocation or completion of a client operation, and
/// ignores it otherwise. The calls of a workload are left out, because only the workload can judge them.
pub fn add_to_history(history: &mut HistoryBuilder, event: &Event) {
    match &event.kind {
        EventKind::Invoke { id, .. } | EventKind::Return { id, .. } if id.is_from_workload() => {}
        EventKind::Invoke { id, op } => history.invoke(*id, op, event.seq, event.at),
        EventKind::Return { id, outcome, .. } => {
            history.complete(*id, outcome, event.seq, event.at)
        }
        _ => {}
    }
}

/// Parses a client history from a Squall trace or from any format that `squall_history` can import.
///
/// A compressed trace can hold far more operations than its size suggests, so this returns
/// `Ok(None)` as soon as a trace's operations need more than `memory_max` bytes. The limit doesn't
/// apply to other formats; call [`formats::estimate_memory`] first for those.
///
/// # Errors
///
/// Returns the first error in the input, with its line number. A truncated trace is an error.
pub fn read_history(
    bytes: &[u8],
    hints: &FormatHints,
    memory_max: u64,
) -> Result<Option<ImportedHistory>, HistoryFileError> {
    let plain = formats::strip_bom(bytes);
    match hints.format.map_or_else(|| formats::detect_format(plain), Ok)? {
        HistoryFormat::Trace => {
            let history = history_from_trace(plain, hints, memory_max)?;
            history.map(|history| history.validate(hints)).transpose()
        }
        _ => formats::parse_history(bytes, hints).map(Some),
    }
}

fn history_from_trace(
    bytes: &[u8],
    hints: &FormatHints,
    memory_max: u64,
) -> Result<Option<ImportedHistory>, HistoryFileError> {
    let wrong = |error: TraceError| {
        let column = error.column.map_or(String::new(), |column| format!("column {column}: "));
        HistoryFileError::new(error.line, format!("{column}{}", error.message))
    };

    let mut reader = open_trace(bytes).map_err(wrong)?;
    let mut builder = HistoryBuilder::new();
    let mut first_unknown = None;
    let mut unknown_count = 0;
    let mut workload_calls = 0;
    let mut memory = 0;
    for line in &mut reader {
        let line = line.map_err(wrong)?;
        unknown_count += usize::from(line.unknown.is_some());
        first_unknown = first_unknown.or(line.unknown);
        if let Some(event) = line.event
            && matches!(event.kind, EventKind::Invoke { .. } | EventKind::Return { .. })
        {
            // An operation has two events, so each is charged half of the fixed cost.
            memory += formats::OPERATION_BYTES / 2 + VALUE_COPIES * line.text.len() as u64;
            if memory > memory_max {
                return Ok(None);
            }
            add_to_history(&mut builder, &event);
            if matches!(event.kind, EventKind::Invoke { id, .. } if id.is_from_workload()) {
                workload_calls += 1;
            }
        }
    }

    if reader.is_truncated() {
        let missing = "the trace is truncated after this line: the footer is missing";
        return Err(HistoryFileError::new(reader.line_count(), missing.to_owned()));
    }

    let mut found = ImportedHistory::from_recorded(builder.finish(), HistoryFormat::Trace);
    found.unknown_lines = first_unknown.map(|first| first.describe_all(unknown_count));
    found.workload_calls = workload_calls;
    found.resolve_initial_value(hints).map(Some)
}
