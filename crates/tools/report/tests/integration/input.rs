//! Tests of the conversion from a trace to the input of a report.

use squall_report::{ReportInput, SuggestedCommands};
use squall_trace::{EventKind, Violation};

use crate::browser::golden;

#[test]
fn report_leads_with_the_violation_that_the_verdict_names() {
    let mut trace = golden("raftexample-stale-read.jsonl.zst");
    let verdict = trace.footer.as_ref().unwrap().signature.clone().unwrap();
    let first = trace.events.iter().position(|event| event.kind.violation().is_some()).unwrap();
    let mut stall = trace.events[first].clone();
    let check = "liveness".into();
    let kind = "not-converged".into();
    let found = Box::new(Violation { check, kind, ..Violation::default() });
    stall.kind = EventKind::Violation { found };
    trace.events.insert(first, stall);

    let violations = ReportInput::from_trace(trace, SuggestedCommands::default()).violations;
    assert_eq!(violations[0].signature(), verdict);
    assert!(violations.iter().any(|violation| violation.check == "liveness"));
}
