//! Produces the short explanation that accompanies a failure.

use squall_report::why::{self, ExplainTarget};
use squall_simulator::RunReport;
use squall_trace::{Event, Verdict, Violation, text};

use crate::recording::MAX_BUFFERED_EVENTS;

/// The number of evidence events to show when a failed run is too long for a full explanation.
const EVENTS_SHOWN: usize = 5;

/// The maximum line width of a failure explanation. It leaves room for indentation in an 80-column
/// terminal.
const COLUMNS: usize = 78;

/// Calls `run`, and returns its report with an explanation of the first violation, split into lines.
/// The explanation is empty if the run does not fail.
///
/// Finding the cause requires all events in memory. If the run is too long for that, it is repeated
/// to collect only the events that the violation cites as proof.
pub(crate) fn run_and_explain(
    run: impl Fn(&mut dyn FnMut(&Event)) -> RunReport,
) -> (RunReport, Vec<String>) {
    let mut events = Vec::new();
    let report = run(&mut |event| {
        if event.seq < MAX_BUFFERED_EVENTS {
            events.push(event.clone());
        }
    });
    let Verdict::Fail(violations) = &report.verdict else { return (report, Vec::new()) };
    let violation = &violations[0];
    let lines = if report.events <= MAX_BUFFERED_EVENTS {
        cause_lines(&events, violation).unwrap_or_else(|| evidence_lines(&events, violation))
    } else {
        events.clear();
        run(&mut |event| {
            if violation.core.contains(&event.seq) {
                events.push(event.clone());
            }
        });
        evidence_lines(&events, violation)
    };
    (report, lines)
}

/// Renders the summary of a violation's explanation.
fn cause_lines(events: &[Event], violation: &Violation) -> Option<Vec<String>> {
    let why = why::explain_failure(events, &ExplainTarget::Violation(Some(violation.signature())))
        .ok()?;
    Some(why.summary(COLUMNS).lines().map(str::to_owned).collect())
}

/// Formats the last few events that a violation cites as evidence, one per line.
fn evidence_lines(events: &[Event], violation: &Violation) -> Vec<String> {
    let cited = &violation.core[violation.core.len().saturating_sub(EVENTS_SHOWN)..];
    let events = events.iter().filter(|event| cited.contains(&event.seq));
    events.map(text::format_event_line).collect()
}
