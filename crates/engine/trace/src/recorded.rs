//! Extraction of the client history from a trace, for linearizability checking.

use squall_history::HistoryBuilder;
use squall_history::foreign::{self, Foreign, Format, FormatHints, HistoryProblem, Model};
use squall_system::Value;

use crate::event::{Event, Kind};
use crate::read::{TraceProblem, reader};

/// Adds `event` to `history` if it is the invocation or completion of a client operation, and
/// ignores it otherwise.
pub fn observe(history: &mut HistoryBuilder, event: &Event) {
    match &event.kind {
        Kind::Invoke { id, op } => history.invoke(*id, op, event.seq, event.at),
        Kind::Return { id, outcome, .. } => history.end(*id, outcome, event.seq, event.at),
        _ => {}
    }
}

/// Parses a client history from a Squall trace or from any format that `squall_history` can import.
///
/// # Errors
///
/// Returns the first error in the input, with its line number. A truncated trace is an error.
pub fn read_history(bytes: &[u8], hints: &FormatHints) -> Result<Foreign, HistoryProblem> {
    let plain = foreign::without_mark(bytes);
    match hints.format.map_or_else(|| foreign::detect(plain), Ok)? {
        Format::Trace => history_from_trace(plain, hints)?.checked(hints),
        _ => foreign::read(bytes, hints),
    }
}

fn history_from_trace(bytes: &[u8], hints: &FormatHints) -> Result<Foreign, HistoryProblem> {
    let wrong = |problem: TraceProblem| {
        let column = problem.column.map_or(String::new(), |column| format!("column {column}: "));
        HistoryProblem::new(problem.line, format!("{column}{}", problem.message))
    };
    let mut reader = reader(bytes).map_err(wrong)?;
    let mut builder = HistoryBuilder::new();
    let mut lines = 1;
    for line in &mut reader {
        let line = line.map_err(wrong)?;
        lines = line.number;
        if let Some(event) = line.event {
            observe(&mut builder, &event);
        }
    }
    if reader.truncated() {
        let missing = "the trace is truncated after this line: the footer is missing";
        return Err(HistoryProblem::new(lines, missing.to_owned()));
    }
    let mut history = builder.finish();
    history.initial = hints.initial.clone().map(Value::from);
    let model = Model::of(&history);
    Ok(Foreign { history, format: Format::Trace, model, timed: true, keyed: true })
}
