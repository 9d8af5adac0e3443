//! Tests of `when` on scripted operations and `until` on faults.

use squall_system::options::MILLISECOND;
use squall_trace::Verdict;

use crate::scripted::Run;

#[test]
fn operation_waits_for_its_condition() {
    let run = Run::new(
        "fault = [{ crash = { at = '600ms', for = '100ms', target = 'follower' } }]
         op = [
           { client = 1, at = '300ms', put = { key = 'x', value = '1' } },
           { client = 1, when = { event = 'k:node.crash', after = '5ms' }, get = { key = 'x' } },
           { client = 1, at = '0s', get = { key = 'x' } },
         ]",
        // The first operation's timeout wakes the client before the condition is met.
        &[("workload.attempt-timeout", "100ms")],
    );
    assert_eq!(run.report.verdict, Verdict::Pass);
    let crash = run.first("k:node.crash");
    let triggered = run.first("k:op.invoke op:c1.2");
    assert_eq!((triggered.at, triggered.cause), (crash.at + 5 * MILLISECOND, crash.seq));
    assert!(run.first("k:op.invoke op:c1.3").at > triggered.at);
}

#[test]
fn until_ends_every_kind_of_lasting_fault() {
    for (fault, resumed) in [
        ("partition = { shape = 'isolate-n2'", "k:msg.recv to:n2"),
        ("flap = { shape = 'isolate-n2', period = '1s'", "k:msg.recv to:n2"),
        ("clog = { shape = 'isolate-n2'", "k:msg.recv to:n2"),
        ("links = { to = 'n2', loss = 1.0", "k:msg.recv to:n2"),
        ("pause = { node = 'n2'", "k:msg.send from:n2"),
        ("tick-stall = { node = 'n2'", "k:timer.fire node:n2"),
        ("crash = { node = 'n2'", "k:node.start node:n2"),
        (
            "restart = { node = 'n2', how = 'stop', setup = { snapshot-every = 9 }",
            "k:node.start node:n2",
        ),
        ("load = { pace = 'none'", "k:op.invoke"),
    ] {
        let mut text = format!(
            "[[fault]]\n{fault}, at = '400ms', until = 'k:fault.start jump' }}
             [[fault]]\njump = {{ at = '600ms', node = 'n1', by = '1ns' }}"
        );
        // A follower's tick is only recorded if it starts an election.
        if fault.starts_with("tick-stall") {
            text += "\n[[fault]]\npartition = { at = '400ms', for = '1s', shape = 'isolate-n2' }";
        }
        let run = Run::new(&text, &[("limits.duration", "1s")]);
        assert_eq!(run.report.verdict, Verdict::Pass, "{fault}");
        let [end] = run.all("k:fault.end fault:f1")[..] else { panic!("{fault} must end once") };
        assert_eq!(
            (end.at, end.cause),
            (600 * MILLISECOND, run.first("k:fault.start jump").seq),
            "{fault}"
        );
        let at = run.first(&format!("{resumed} t:>430ms")).at;
        assert!((600 * MILLISECOND..1000 * MILLISECOND).contains(&at), "{fault} resumed at {at}");
    }
}

#[test]
fn until_counts_only_later_coverage_hits() {
    let run = Run::new(
        "fault = [
           { partition = { at = '400ms', for = '400ms', shape = 'isolate-leader' } },
           { drift = { at = '1s', node = 'n1', rate = '1ppm', until = { coverage = 'leader-loses-quorum' } } },
           { partition = { at = '1100ms', for = '400ms', shape = 'isolate-leader' } },
         ]",
        &[("limits.duration", "1700ms")],
    );
    assert!(run.first("k:fault.end drift").at > 1_100 * MILLISECOND);
}

#[test]
fn unmet_until_condition_is_inconclusive() {
    for limit in ["", "for = '100ms',"] {
        let fault =
            format!("pause = {{ at = '500ms', {limit} node = 'n2', until = 'k:node.halt' }}");
        let run = Run::new(&format!("[[fault]]\n{fault}"), &[]);
        let expected = "fault f1 (pause at 0.500s) did not run as written: its `until` condition was not met in time";
        assert_eq!(run.inconclusive_reason(), expected);
        assert_eq!(run.all("k:fault.end t:600ms").len(), usize::from(!limit.is_empty()));
    }
}

#[test]
fn triggered_or_open_ended_fault_suspends_the_liveness_check() {
    for timing in ["when = 'k:op.ok t:>3s', for = '4s'", "at = '3s', until = 'k:timer.fire t:>7s'"]
    {
        let text = format!("fault = [{{ links = {{ {timing}, loss = 1.0 }} }}]");
        let run = Run::new(
            &text,
            &[("limits.duration", "7500ms"), ("workload.attempt-timeout", "100ms")],
        );
        assert_eq!(run.report.verdict, Verdict::Pass, "{timing}");
    }
}
