//! Describes a failure as numbered steps in plain text, for a bug report.
//!
//! The reader may not have Squall, so the steps consist of what a person could do to a real cluster:
//! start a node, send a request, cut the power.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use squall_history::OpId;
use squall_trace::text::{actor_name, describe_event, format_time};
use squall_trace::{BuildInfo, Event, EventKind, FaultKind, Violation};

use crate::input::ReportInput;
use crate::why::Explanation;

/// The number of operations up to which all of them are steps.
const MAX_OPERATIONS: usize = 20;

/// The maximum number of steps. The earliest ones are omitted.
const MAX_STEPS: usize = 100;

/// The size of the explanation's summary, in characters and in lines.
const SUMMARY_COLUMNS: usize = 100;
const SUMMARY_LINES: usize = 20;

/// Returns the lines that identify a run: the versions, the scenario and the seed, and the command that
/// reproduces it.
pub(crate) fn describe_run(input: &ReportInput) -> String {
    // A header that has been changed may have another seed than its run.
    let Some(header) = input.header.as_ref().filter(|header| header.verify().is_ok()) else {
        return String::new();
    };
    let BuildInfo { squall, system, system_version, .. } = &header.build;

    let mut text = format!(
        "Found by Squall {squall} in {system} {system_version}, with seed {} of {}.\n",
        header.seed, header.name
    );
    if !input.commands.reproduce.is_empty() {
        let _ = writeln!(text, "To reproduce it: {}", input.commands.reproduce);
    }
    text + "\n"
}

/// Returns the steps that lead to `violation`, and the gist of its `explanation`. `events` must end with
/// the failure.
pub(crate) fn describe_steps(
    events: &[Event],
    violation: &Violation,
    explanation: Option<&Explanation>,
) -> String {
    let invoked = events.iter().filter_map(|event| match event.kind {
        EventKind::Invoke { id, .. } => Some(id),
        _ => None,
    });
    let all: BTreeSet<OpId> = invoked.collect();
    let mut shown = all.clone();
    if all.len() > MAX_OPERATIONS {
        shown.retain(|op| violation.ops.contains(op));
    }

    let has_wire = events.iter().any(|event| matches!(event.kind, EventKind::WireRequest { .. }));
    let steps: Vec<String> =
        events.iter().filter_map(|event| describe_step(event, &shown, has_wire)).collect();
    let skipped = steps.len().saturating_sub(MAX_STEPS);

    let mut text = String::new();
    if let Some(version) = logged_version(events) {
        let _ = writeln!(text, "First log line with a version: {version}\n");
    }
    for (number, step) in (1..).zip(&steps[skipped..]) {
        let _ = writeln!(text, "{number}. {}", step.replace('\n', "\n   "));
    }
    let _ = writeln!(text, "\nResult ({}): {}", violation.signature, violation.message);

    // The steps only say what was done to the cluster, and not what went wrong inside of it.
    if let Some(explanation) = explanation {
        if let Some(property) = explanation.property {
            let _ = writeln!(text, "Violated property: {property}.");
        }
        let summary = explanation.summary(SUMMARY_COLUMNS, SUMMARY_LINES);
        let _ = writeln!(text, "\n{}", summary.trim_end());
    }

    let others = all.len() - shown.len();
    if skipped + others > 0 {
        let _ = writeln!(
            text,
            "\nOmitted: {skipped} earlier steps and {others} other operations. A report of the \
             shrunk run has fewer."
        );
    }

    for event in events {
        if let EventKind::ConfigFile { node: 1, path, text: contents } = &event.kind {
            let contents = contents.trim_end().replace('\n', "\n    ");
            let _ = writeln!(text, "\n{path} on n1:\n\n    {contents}");
        }
    }
    text
}

/// Describes `event` as a step, or returns `None` if it isn't one.
///
/// Only the operations in `shown` are steps. If `has_wire` is set, they are described by their
/// literal requests and responses.
fn describe_step(event: &Event, shown: &BTreeSet<OpId>, has_wire: bool) -> Option<String> {
    let is_shown = event.kind.subject().op.is_some_and(|op| shown.contains(&op));
    let step = match &event.kind {
        EventKind::WireRequest { node, text, .. } if is_shown => {
            format!("Send n{node}: {}", text.trim_end())
        }
        EventKind::WireResponse { node, text, .. } if is_shown => {
            format!("n{node} responds: {}", text.trim_end())
        }
        EventKind::Invoke { .. } | EventKind::Return { .. } if is_shown && !has_wire => {
            sentence(event)
        }
        EventKind::Launch { node, tier, release, command, .. } => {
            let tier = if tier.is_empty() { String::new() } else { format!(" ({tier})") };
            let release =
                if release.is_empty() { String::new() } else { format!(" ({release} release)") };
            format!("Run on n{node}{tier}{release}: {}", command.join(" "))
        }
        // A graceful stop shows only as an exit, which would look like the server's own decision.
        EventKind::FaultStart { kind: FaultKind::Crash, detail, .. }
            if detail.is_graceful_stop() =>
        {
            format!("Ask {} to stop", detail.nodes)
        }
        // The crash itself says more than the fault that causes it.
        EventKind::FaultStart { kind: FaultKind::Crash, .. }
        | EventKind::FaultEnd { kind: FaultKind::Crash, .. } => return None,
        EventKind::Start { incarnation: 1.., .. }
        | EventKind::FaultStart { .. }
        | EventKind::FaultEnd { .. }
        | EventKind::DiskFault { .. }
        | EventKind::AdminInvoke { .. }
        | EventKind::ProgramStart { .. } => sentence(event),
        kind if kind.terminates_node() => sentence(event),
        _ => return None,
    };
    Some(format!("[{}] {step}", format_time(event.at)))
}

/// Returns the first line in which a server logs the word "version" and then a number such as 3.4.
pub(crate) fn logged_version(events: &[Event]) -> Option<&str> {
    let starts_with_number = |text: &str| {
        let number = text.trim_start_matches(|c: char| c == 'v' || !c.is_alphanumeric());
        let major = number.split_once('.').map(|(major, _)| major);
        major.is_some_and(|major| major.parse::<u32>().is_ok())
    };

    events.iter().find_map(|event| {
        let EventKind::Log { node: 1.., program, text, .. } = &event.kind else { return None };
        let has_version = text.to_lowercase().split("version").skip(1).any(starts_with_number);
        (program.is_empty() && has_version).then(|| text.trim())
    })
}

fn sentence(event: &Event) -> String {
    match actor_name(&event.kind).as_str() {
        "--" => describe_event(&event.kind),
        "op" => format!("The operator {}", describe_event(&event.kind)),
        actor => format!("{actor} {}", describe_event(&event.kind)),
    }
}

#[cfg(test)]
mod tests {
    use squall_system::Op;
    use squall_trace::CrashKind;
    use squall_trace::FaultId;

    use super::*;

    fn steps(operations: u64) -> String {
        let log = |text: &str| EventKind::Log {
            node: 1,
            program: "".into(),
            text: text.into(),
            unusual: false,
        };
        let command = vec!["kv".to_owned(), "--fast".to_owned()];
        let mut kinds = vec![
            EventKind::ConfigFile { node: 1, path: "kv.ini".into(), text: "a=1\nb=2\n".into() },
            EventKind::Launch {
                node: 1,
                tier: "".into(),
                release: "".into(),
                command,
                environment: Vec::new(),
                dumps_stacks: false,
            },
            log("checking the version of the data"),
            log("kv Version: 'v1.7.3'"),
        ];
        for number in 1..=operations {
            let id = OpId { client: 1, number };
            kinds.extend([
                EventKind::Invoke { id, op: Box::new(Op::Delete { key: "x".into() }) },
                EventKind::WireRequest { node: 1, id, text: format!("DELETE /{number}").into() },
                EventKind::WireResponse { node: 1, id, text: "200".into() },
            ]);
        }
        let how = CrashKind::Kill;
        kinds.push(EventKind::Crash {
            node: 1,
            how,
            fault: Some(FaultId::numbered(1)),
            during: None,
            lost_bytes: 0,
            torn_writes: 0,
        });
        let event = |(seq, kind)| Event { seq, at: 0, cause: Event::NO_CAUSE, kind };
        let events: Vec<Event> = (0..).zip(kinds).map(event).collect();
        let violation = Violation {
            ops: vec![OpId { client: 1, number: operations }],
            ..Violation::new(squall_trace::Signature::new("sut", "halt"), "n1 halted")
        };
        describe_steps(&events, &violation, None)
    }

    #[test]
    fn steps_have_the_version_the_requests_and_the_configuration() {
        let expected = "\
First log line with a version: kv Version: 'v1.7.3'

1. [0.000s] Run on n1: kv --fast
2. [0.000s] Send n1: DELETE /1
3. [0.000s] n1 responds: 200
4. [0.000s] n1 crashes: killed (fault f1)

Result (sut/halt): n1 halted

kv.ini on n1:

    a=1
    b=2
";
        assert_eq!(steps(1), expected);
    }

    #[test]
    fn long_run_lists_only_the_cited_operations_and_says_so() {
        let text = steps(30);
        assert!(text.contains("2. [0.000s] Send n1: DELETE /30\n"), "{text}");
        assert!(text.contains("29 other operations"), "{text}");
    }
}
