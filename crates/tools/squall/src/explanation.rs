//! Produces the short explanation that accompanies a failure.

use squall_history::Violation;
use squall_report::why::{self, Target, Why};
use squall_testbed::Report;
use squall_trace::{Event, Verdict};

use crate::recording::BUFFERED_EVENTS_MAX;

/// The maximum number of events in an explanation. `squall inspect --why` shows more.
const EVENTS_SHOWN: usize = 6;

/// Calls `run`, and returns its report with an explanation of the first violation, split into lines.
/// The explanation is empty if the run does not fail.
///
/// Finding the cause requires all events in memory. If the run is too long for that, it is repeated
/// to collect only the events that the violation cites as proof.
pub(crate) fn run_and_explain(
    run: impl Fn(&mut dyn FnMut(&Event)) -> Report,
) -> (Report, Vec<String>) {
    let mut events = Vec::new();
    let report = run(&mut |event| {
        if event.seq < BUFFERED_EVENTS_MAX {
            events.push(event.clone());
        }
    });
    let Verdict::Fail(violations) = &report.verdict else { return (report, Vec::new()) };
    let violation = &violations[0];
    let lines = if report.events <= BUFFERED_EVENTS_MAX {
        cause(&events, violation).unwrap_or_else(|| proof(&events, violation))
    } else {
        events.clear();
        run(&mut |event| {
            if violation.core.contains(&event.seq) {
                events.push(event.clone());
            }
        });
        proof(&events, violation)
    };
    (report, lines)
}

/// Renders the cause of a violation and the events that demonstrate it.
fn cause(events: &[Event], violation: &Violation) -> Option<Vec<String>> {
    let why = why::why(events, &Target::Violation(Some(violation.signature()))).ok()?;
    // Callers print the violation's message themselves, so leave out the heading.
    let text = Why { about: String::new(), ..why }.render(EVENTS_SHOWN);
    Some(text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect())
}

/// Lists the last events that a violation cites as proof.
fn proof(events: &[Event], violation: &Violation) -> Vec<String> {
    let cited = &violation.core[violation.core.len().saturating_sub(EVENTS_SHOWN)..];
    let events = events.iter().filter(|event| cited.contains(&event.seq));
    events.map(squall_trace::text::event_line).collect()
}
