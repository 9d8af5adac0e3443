//! Produces the short explanation that accompanies a failure.

use squall_history::Violation;
use squall_report::why::{self, ExplainTarget};
use squall_testbed::RunReport;
use squall_trace::{Event, Verdict, text};

use crate::recording::BUFFERED_EVENTS_MAX;

/// The maximum number of events in an explanation. `squall inspect --why` shows more.
const EVENTS_SHOWN: usize = 5;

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
        if event.seq < BUFFERED_EVENTS_MAX {
            events.push(event.clone());
        }
    });
    let Verdict::Fail(violations) = &report.verdict else { return (report, Vec::new()) };
    let violation = &violations[0];
    let lines = if report.events <= BUFFERED_EVENTS_MAX {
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

/// Renders the cause of a violation, followed by the events that demonstrate it, newest first.
fn cause_lines(events: &[Event], violation: &Violation) -> Option<Vec<String>> {
    let why = why::why(events, &ExplainTarget::Violation(Some(violation.signature()))).ok()?;
    let reasons = &why.reasons[..why.reasons.len().min(EVENTS_SHOWN)];
    let width = reasons.iter().map(|reason| reason.actor.len()).max().unwrap_or(0);
    let rows = reasons.iter().map(|reason| {
        let time = reason.at.map_or("never".to_owned(), text::time);
        format!("{time:>8}  {:<width$}  {}", reason.actor, reason.description)
    });
    Some([why.sentence].into_iter().chain(rows).collect())
}

/// Formats the last few events that a violation cites as evidence, one per line.
fn evidence_lines(events: &[Event], violation: &Violation) -> Vec<String> {
    let cited = &violation.core[violation.core.len().saturating_sub(EVENTS_SHOWN)..];
    let events = events.iter().filter(|event| cited.contains(&event.seq));
    events.map(text::format_event_line).collect()
}
