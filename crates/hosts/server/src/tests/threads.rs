//! Tests of the `thread-stall` fault.

use squall_trace::EventKind;

use super::operator::scripted;
use super::{Run, fixture, run};

/// A server that checks for a snapshot before it reads it, and deletes it 50 ms later.
const RACY: &str = "
    echo data > snap
    (sleep 0.1; echo applying; if [ -e snap ]; then read x < snap || kill -ABRT $$; fi; echo applied) &
    (sleep 0.15; rm snap; echo deleted) &
    exec FIXTURE rename";

fn run_racy(keys: &str) -> Run {
    let fault = format!(
        "[[fault]]\nthread-stall = {{ when = 'k:log applying', target = 'subject', {keys} }}"
    );
    run(&scripted(RACY, ""), 1, &fault, &[])
}

/// Returns the system call and the file of each stall.
fn stalls(run: &Run) -> Vec<String> {
    let stalls = run.events.iter().filter_map(|event| match event {
        EventKind::ThreadStall { call, path, .. } => Some(format!("{call} {path}")),
        _ => None,
    });
    stalls.collect()
}

#[test]
fn stall_at_the_call_after_a_log_line_exposes_a_race() {
    assert_eq!(run_racy("for = '20ms'").signature(), "Pass");

    let run = run_racy("for = '100ms'");
    assert!(run.signature().starts_with("sut/halt"), "{}", run.signature());
    assert_eq!(run.report.hash, run_racy("for = '100ms'").report.hash);
}

#[test]
fn other_threads_run_on_until_the_stall_ends() {
    let run = run_racy("until = 'k:log deleted', call = 2");

    // The file is already open, so its deletion does no harm.
    assert_eq!(run.signature(), "Pass");
    assert_eq!(stalls(&run), ["openat snap"]);
    assert_eq!(run.log[1..4], ["applying", "deleted", "applied"]);
}

#[test]
fn stall_at_a_rename_holds_the_renaming_thread_until_the_faults_end() {
    let fault = "[[fault]]\nthread-stall = { at = '100ms', when = 'k:disk.rename', for = '10m', node = 'n1' }";
    let run = run(&fixture(&["rename"]), 1, fault, &[]);

    assert_eq!(stalls(&run), ["rename store.new"]);
    assert_eq!(run.signature(), "Pass");
}

#[test]
fn stall_that_reaches_no_call_is_reported() {
    let run = run_racy("for = '20ms', call = 100000");

    assert!(stalls(&run).is_empty());
    assert_eq!(run.report.missed[0].reason, "the node made too few file operations");
    assert_ne!(run.signature(), "Pass");
}

#[test]
fn stall_does_not_outlast_its_process() {
    let faults = "fault = [{ thread-stall = { at = '50ms', for = '200ms', node = 'n1' } },
                           { crash = { at = '100ms', for = '1ms', node = 'n1', how = 'kill' } }]";
    let run = run(&fixture(&["rename"]), 1, faults, &[]);

    assert_eq!(stalls(&run).len(), 1);
    assert_eq!(run.signature(), "Pass");
}

/// Runs a server that hands each snapshot to a thread of this `kind`, with a fault that has these `keys`.
fn run_late(kind: &str, keys: &str) -> Run {
    let fault = format!("[[fault]]\nthread-stall = {{ node = 'n1', {keys} }}");
    run(&fixture(&["late", kind]), 1, &fault, &[])
}

#[test]
fn late_thread_loses_a_race_only_if_the_delay_spans_the_next_step() {
    for kind in ["wake", "spawn"] {
        let brief = run_late(kind, "at = '75ms', for = '100ms', late = '5ms'");
        assert_eq!(stalls(&brief).len(), 1, "{kind}");
        assert_eq!(brief.signature(), "Pass", "{kind}");

        let long = || run_late(kind, "at = '75ms', for = '100ms', late = '15ms'");
        assert_eq!(long().signature(), "sut/halt#wrong-snapshot", "{kind}");
        assert_eq!(long().report.hash, long().report.hash, "{kind}");
    }
}

#[test]
fn late_thread_continues_when_the_fault_ends() {
    let run = run_late("wake", "at = '75ms', until = 'k:thread.stall', late = '1s'");

    assert_eq!(stalls(&run).len(), 1);
    assert_eq!(run.signature(), "Pass");
}

#[test]
fn late_stall_that_picks_no_thread_is_reported() {
    // The first handover rules out the only thread that is ever woken.
    let run = run_late("wake", "at = '75ms', for = '100ms', late = '15ms', call = 2");

    assert!(stalls(&run).is_empty());
    assert_eq!(run.report.missed[0].reason, "too few of the node's threads woke each other");
}
