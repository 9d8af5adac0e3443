//! Tests of the conversion from a trace to the input of a report.

use squall_report::{ReportInput, SuggestedCommands};
use squall_trace::{EventKind, Signature, Status, Violation};

use crate::browser::golden;

#[test]
fn report_leads_with_the_violation_that_the_verdict_names() {
    let mut trace = golden("raftexample-stale-read.jsonl.zst");
    let verdict = trace.footer.as_ref().unwrap().signature.clone().unwrap();
    let first = trace.events.iter().position(|event| event.kind.violation().is_some()).unwrap();
    let mut stall = trace.events[first].clone();
    let found = Violation::new(Signature::new("liveness", "not-converged"), "");
    trace.events.insert(first, stall.clone());

    // The scenario expects the trace's own violations.
    for (status, expected) in [(Status::Expected, &verdict), (Status::New, &found.signature)] {
        stall.kind =
            EventKind::Violation { found: Box::new(Violation { status, ..found.clone() }) };
        trace.events[first] = stall.clone();
        let input = ReportInput::from_trace(trace.clone(), SuggestedCommands::default());
        assert_eq!(input.violations[0].signature, *expected);
    }
}
