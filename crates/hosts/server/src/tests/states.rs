//! Tests of the states that servers offer as tables, in their events or as their digest.

use squall_trace::{Event, EventKind, HealthCheck, HealthResult, Verdict};

use super::operator::{THREE_NODES, scripted, shell, store};
use super::{Run, run};
use crate::raft_events::ReportedFields;

/// The known failure for one of the two bugs in the observers' fixtures.
pub(super) const KNOWN_COUNT: &str = "
    [[failure]]
    name = 'count'
    reason = 'A test.'
    signatures = ['convergence/diverged#stats.count']";

/// Checks that a fixture's second bug fails under its own name while the first is known. `run_with`
/// runs the fixture with some options, and with [`KNOWN_COUNT`].
#[track_caller]
pub(super) fn assert_known_field_hides_no_other(run_with: impl Fn(&str) -> Run) {
    assert_eq!(run_with("tables").report.verdict, Verdict::Pass);

    let run = run_with("tables miscount lose-key");
    let mut found = Vec::new();
    for violation in run.report.verdict.violations() {
        found.push((violation.label(), violation.status.known_as()));
    }
    found.dedup();
    let expected = [
        ("convergence/diverged#stats.last-key".to_owned(), None),
        ("convergence/diverged#stats.count".to_owned(), Some("count")),
    ];
    assert_eq!(found, expected);
}

/// Runs three nodes whose script calls `apply FIELDS` for each entry.
fn run_script(script: &str) -> Run {
    let functions = r#"
        report() { printf '{"raft":{"%s":{%s}}}\n' "$1" "$2" >> "$SQUALL_RAFT_EVENTS"; }
        apply() { index=$((index + 1)); report apply '"index":'$index,"$1"; }
        report recovered '"vote":0,"commit":0,"first_index":1,"base_term":0,"snapshot_index":0'
        node={id}"#;
    let script = format!("{functions}\n{script}\nexec FIXTURE proxy {{id}}");
    let server = scripted(&script, "raft-events = ['recovered', 'apply']");
    run(&server, 1, "", &[THREE_NODES, ("limits.final-power-failure", "false")])
}

#[test]
fn trace_has_each_change_once_and_a_difference_violates_the_health_check() {
    let run = run_script(
        r#"apply '"state":{"t":{"a":1,"b":1}}'; sleep 0.01
           apply '"state":{"t":{"a":1}}'; sleep 0.0$node
           apply '"state":{"t":{"a":'$((node / 3))'}}'"#,
    );
    assert_eq!(run.signature(), "convergence/diverged#t");
    assert_eq!(run.message(), r#"t["a"] is 1 on {n3}, but 0 on {n1 n2}, at index 3"#);

    let changes = run.events.iter().filter_map(|event| match event {
        EventKind::StateRows { changes, .. } => Some(changes.join(" ")),
        _ => None,
    });
    assert_eq!(Vec::from_iter(changes), ["t[\"a\"]\t1 t[\"b\"]\t1", "t[\"b\"]", "t[\"a\"]\t0"]);

    let contents = run.report.health.iter().find(|found| found.check == HealthCheck::Contents);
    assert_eq!(contents.map(|found| found.result), Some(HealthResult::Violated));
}

#[test]
fn state_counts_as_compared_even_if_it_never_changes() {
    let run = run_script(r#"apply '"state":{"t":{"a":1}}'"#);
    let contents = run.report.health.iter().find(|found| found.check == HealthCheck::Contents);
    assert_eq!(contents.map(|found| found.result), Some(HealthResult::Met));

    let mut fields = ReportedFields::default();
    for kind in run.events {
        fields.observe(&Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind });
    }
    let advice = store("raft-events = ['apply']").description.raft_events.advice(&fields);
    assert!(!advice.iter().any(|note| note.contains("not compared")), "{advice:?}");
}

#[test]
fn invalid_state_in_an_event_is_a_setup_error() {
    for (script, expected) in [
        (r#"apply '"state":{},"digest":1'"#, "both a `state` and a `digest`"),
        (r#"apply '"state":{}'; apply '"digest":1'"#, "and others a digest"),
        (r#"apply '"state":[1]'"#, "must be an object"),
        (r#"apply '"state":{"t":}'"#, "not valid JSON"),
        (r#"apply '"state":{"a b":1}'"#, "the name of the table"),
        (r#"report commit '"index":1,"state":{}'"#, "can't have a `state`"),
        (r#"apply '"state":{"t":"'$(printf %0270000d 0)'"}'"#, "with a hash of that table"),
    ] {
        let error = run_script(script).report.setup_error.unwrap_or_default();
        assert!(error.contains(expected), "{script}: {error}");
    }

    let large = run_script(r#"apply '"state":{"t":"'$(printf %0250000d 0)'"}'"#);
    assert_eq!(large.report.setup_error, None);
}

#[test]
fn digest_may_be_a_state_but_not_an_invalid_one() {
    let run_digest = |tables: &str| {
        let server =
            store(&shell("digest", &format!(r#"node={{id}}; echo '{{"state":{tables}}}'"#)));
        run(&server, 1, "", &[THREE_NODES, ("limits.recovery-deadline", "1s")])
    };

    let differing = run_digest(r#"{"t":{"a":{"x":'$((node / 3))',"y":1}}}"#);
    assert_eq!(differing.signature(), "convergence/diverged#t.x");

    for (tables, expected) in [
        (r#"{"t":}"#, "not valid JSON"),
        (r#"{"a b":1}"#, "the name of the table"),
        (r#"{"t":"'$(printf %01100000d 0)'"}"#, "with a hash of that table"),
    ] {
        let error = run_digest(tables).report.setup_error.unwrap_or_default();
        assert!(error.contains(expected), "{tables}: {error}");
    }
}
