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

/// Shortens two lines of text so that each shows its start and the place where they first differ.
pub(crate) fn differing_parts(lines: [&str; 2]) -> [String; 2] {
    const START: usize = 80;
    const CONTEXT: usize = 60;
    let common = lines[0].chars().zip(lines[1].chars()).take_while(|(a, b)| a == b).count();
    let resume = common.saturating_sub(CONTEXT).max(START);
    lines.map(|line| {
        let start = line.chars().take(START).chain(if resume > START { ".." } else { "" }.chars());
        let mut rest = line.chars().skip(resume);
        let text: String = start.chain(rest.by_ref().take(2 * CONTEXT)).collect();
        if rest.next().is_some() { text + ".." } else { text }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_is_shown_wherever_it_is() {
        assert_eq!(differing_parts(["a1", "a2"]), ["a1", "a2"]);
        for length in [0, 79, 139, 140, 141, 5_000] {
            let line = |word| format!("start{}{word}{}", "é".repeat(length), "z".repeat(999));
            let [first, second] = differing_parts([&line("one"), &line("two")]);
            assert!(first.starts_with("start") && first.contains("one") && second.contains("two"));
            assert!(first.chars().count() < 210, "{first}");
        }
    }
}
