//! Tests that a scripted fault or operation that has no effect makes the run inconclusive, and that
//! the reason is reported.

use squall_scenario::Scenario;
use squall_simulator::{MissedFault, RunReport};
use squall_trace::{Inconclusive, InconclusiveCause, Verdict};

use crate::scripted::Run;

const PAUSE_N1: &str = "pause = { at = \"2s\", for = \"100ms\", node = \"n1\" }";

fn scenario(faults: &[&str], more: &str) -> Scenario {
    let faults: String = faults.iter().map(|fault| format!("[[fault]]\n{fault}\n")).collect();
    let text = format!("about = \"a test\"\n{more}\n{faults}");
    squall_scenario::parse_scenario("test.toml", &text, &[])
        .unwrap_or_else(|p| panic!("{}", p.render(false)))
}

fn run(scenario: &Scenario) -> RunReport {
    squall_bugs::examine(&squall_simulator::build_plan(scenario, 1))
}

/// Asserts that only the last fault has no effect, and returns the reason.
fn why(faults: &[&str], more: &str) -> String {
    let report = run(&scenario(faults, &format!("[limits]\nduration = \"4s\"\n{more}")));
    let [MissedFault { id, reason: why, optional: false, .. }] = &report.missed[..] else {
        panic!("{:?}", report.missed)
    };
    assert_eq!(*id, format!("f{}", faults.len()), "{why}");
    assert_eq!(report.counters.missed, 1);
    let Verdict::Inconclusive(Inconclusive { cause: InconclusiveCause::MissedStep, reason }) =
        &report.verdict
    else {
        panic!("{:?}", report.verdict)
    };
    assert!(reason.ends_with(why), "{reason}");
    why.clone()
}

#[test]
fn fault_on_absent_node_is_missed() {
    let stop = "crash = { at = \"1s\", for = \"2s\", node = \"n1\", how = \"stop\" }";
    assert_eq!(why(&[stop, PAUSE_N1], ""), "n1 was down");
    let wipe = "disk = { at = \"1s\", for = \"100ms\", node = \"n1\", what = \"wipe\" }";
    assert_eq!(why(&[wipe, PAUSE_N1], "[allow]\ndata-loss = 1"), "n1 had exited permanently");
    let spare = "jump = { at = \"2s\", node = \"n6\", by = \"1s\" }";
    assert_eq!(why(&[spare], "[cluster]\nspares = 1"), "n6 was not a cluster member");
    let alone = "[cluster]\nnodes = 1";
    let any = "tick-stall = { at = \"2s\", for = \"1s\", target = \"any\" }";
    assert_eq!(why(&[stop, any], alone), "no running node matched the target");
}

#[test]
fn second_stop_is_missed() {
    let pause = "pause = { at = \"1s\", for = \"2s\", node = \"n1\" }";
    let stop = |at: &str| {
        format!("crash = {{ at = \"{at}\", for = \"1s\", node = \"n1\", how = \"stop\" }}")
    };
    let faults = [pause, &stop("1500ms"), &stop("2s")];
    assert_eq!(why(&faults, ""), "the target was already shutting down");
}

#[test]
fn immediately_replaced_drift_is_missed() {
    let drift = |at: &str, target: &str| {
        format!("drift = {{ at = \"{at}\", for = \"1s\", target = \"{target}\", rate = 0.1 }}")
    };
    let missed = |first: String| {
        run(&scenario(&[&first, &drift("1s", "n1")], "[limits]\nduration = \"2s\"")).missed
    };
    let [fault] = &missed(drift("1s", "n1"))[..] else { panic!("expected one missed fault") };
    assert_eq!(
        (&*fault.id, &*fault.reason),
        ("f1", "another `drift` fault replaced it immediately")
    );
    assert_eq!(missed(drift("1s", "all")), []);
    assert_eq!(missed(drift("900ms", "n1")), []);
}

#[test]
fn fault_over_the_limit_is_missed() {
    let crash = |at: &str, node: &str| {
        format!("crash = {{ at = \"{at}\", for = \"1s\", node = \"{node}\" }}")
    };
    let faults = [&*crash("1s", "n1"), &crash("1500ms", "n2")];
    let spent = "it would have exceeded `allow.unavailable`";
    assert_eq!(why(&faults, "[allow]\nunavailable = 1"), spent);
    let cut = "partition = { at = \"1500ms\", for = \"1s\", shape = \"isolate-n2\" }";
    assert_eq!(why(&[&*crash("1s", "n1"), cut], "[allow]\nunavailable = 1"), spent);
    let disk = |node: &str, what: &str| {
        format!("disk = {{ at = \"1s\", for = \"1s\", node = \"{node}\", what = \"{what}\" }}")
    };
    let faults = [&*disk("n1", "bit-rot"), &disk("n2", "unreadable")];
    assert_eq!(why(&faults, "[allow]\ndata-loss = 1"), "it would have exceeded `allow.data-loss`");
}

#[test]
fn impossible_partition_or_change_is_missed() {
    let bridge = "partition = { at = \"1s\", for = \"1s\", shape = \"bridge\" }";
    assert_eq!(why(&[bridge], "[cluster]\nnodes = 2"), "it matched no network links");
    let add = "membership = { at = \"1s\", kind = \"add\" }";
    assert_eq!(why(&[add], ""), "this membership change was not possible with the current members");
    let stop = "crash = { at = \"1s\", for = \"2s\", node = \"n1\", how = \"stop\" }";
    let transfer = "transfer = { at = \"1500ms\", for = \"500ms\", to = \"n1\" }";
    let reason = why(&[stop, transfer], "");
    assert!(reason.starts_with("the change did not complete"), "{reason}");
    let again = "reconfigure = { at = \"1s\", for = \"500ms\", add = [\"n2\"] }";
    assert_eq!(why(&[again], ""), "the change did not complete (last response: invalid-change)");
}

#[test]
fn deferred_fault_that_never_fires_is_missed() {
    let crash = "crash = { at = \"1s\", for = \"1s\", node = \"n1\", effect = 4000000 }";
    assert_eq!(why(&[crash], ""), "the node never reached the configured crash point");
    let disk = "disk = { at = \"1s\", for = \"10ms\", node = \"n1\", what = \"io-error\", \
                chance = \"1ppm\" }";
    assert_eq!(why(&[disk], ""), "no disk operation was affected");
}

#[test]
fn deferred_fault_that_fires_is_not_missed() {
    let crash = "crash = { at = \"1s\", for = \"1s\", node = \"n1\", effect = 3 }";
    let disk = "disk = { at = \"3s\", for = \"1s\", node = \"n2\", what = \"io-error\" }";
    let report = run(&scenario(&[crash, disk], ""));
    assert_eq!((report.verdict, report.missed), (Verdict::Pass, Vec::new()));
}

#[test]
fn missed_optional_fault_passes() {
    let late = "optional = true\npause = { at = \"4001ms\", for = \"1s\", node = \"n1\" }";
    let report = run(&scenario(&[late], "[limits]\nduration = \"4s\""));
    assert_eq!(report.verdict, Verdict::Pass);
    let [MissedFault { optional: true, reason, .. }] = &report.missed[..] else {
        panic!("{:?}", report.missed)
    };
    assert_eq!(reason, "the fault phase had ended");
}

#[test]
fn missed_random_faults_are_counted() {
    let swarm = "[cluster]\nnodes = 3\n[allow]\nunavailable = 1\n[[swarm]]\n\
                 crash = { every = \"200ms\", for = \"1s\", target = \"all\" }";
    let report = run(&scenario(&[], swarm));
    assert_eq!(report.verdict, Verdict::Pass);
    let slow = "[[swarm]]\npause = { every = \"200ms\", for = \"1s\", target = \"all\" }";
    let report = run(&scenario(&[], &format!("{swarm}\n{slow}")));
    assert_eq!(report.verdict, Verdict::Pass);
    assert!(report.missed.iter().all(|fault| fault.optional), "{:?}", report.missed);
    assert!(report.counters.missed_optional > 0, "{:?}", report.counters);
    assert_eq!(
        (report.counters.missed, report.counters.missed_optional),
        (0, report.missed.len() as u64)
    );
}

#[test]
fn reason_counts_further_missed_faults() {
    let faults: Vec<String> = (1..=3)
        .map(|at| format!("jump = {{ at = \"{at}s\", node = \"n6\", by = \"1s\" }}"))
        .collect();
    let faults: Vec<&str> = faults.iter().map(String::as_str).collect();
    let report = run(&scenario(&faults, "[cluster]\nspares = 1"));
    let reason = "fault f1 (jump at 1.000s) had no effect: n6 was not a cluster member; 2 other scripted \
         steps also had no effect";
    assert_eq!(report.verdict, Verdict::inconclusive(InconclusiveCause::MissedStep, reason));
}

#[test]
fn fault_that_affects_nothing_is_missed() {
    let no_message = "it matched no message";
    let no_operation = "it affected no client operation";
    for (fault, reason) in [
        ("links = { at = '500ms', for = '400ms', kind = 'Snapshot', loss = 1.0 }", no_message),
        ("partition = { at = '1ms', for = '5ms', shape = 'halves' }", no_message),
        ("clog = { at = '1ms', for = '5ms', shape = 'halves' }", no_message),
        ("flap = { at = '1ms', for = '5ms', period = '1ms', shape = 'halves' }", no_message),
        ("load = { at = '500ms', for = '1ns', to = 'n2' }", no_operation),
        ("load = { at = '500ms', for = '1ns', pace = 'none' }", no_operation),
        ("load = { at = '500ms', for = '400ms', pace.closed.think = '30ms' }", no_operation),
        (
            "pause = { at = '5ms', for = '1ns', node = 'n1' }",
            "the node had nothing to process during the pause",
        ),
        (
            "tick-stall = { at = '5ms', for = '1ns', node = 'n1' }",
            "no timer expired during the stall",
        ),
        (
            "disk = { at = '500ms', for = '1ms', node = 'n1', what = 'bit-rot', files = 'none' }",
            "no disk operation was affected",
        ),
        (
            "jump = { when = { event = 'k:op.ok', after = '1m' }, node = 'n1', by = '1s' }",
            "the fault phase had ended",
        ),
        ("transfer = { at = '999ms', to = 'n4' }", "the change did not complete"),
    ] {
        let run = Run::new(
            &format!("[[fault]]\n{fault}"),
            &[("allow.data-loss", "1"), ("cluster.spares", "1")],
        );
        assert!(run.inconclusive_reason().contains(reason), "{fault}: {:?}", run.report.verdict);
        assert_eq!(run.report.fault_kinds.values().collect::<Vec<_>>(), [&false], "{fault}");
    }
}

#[test]
fn link_conditions_that_make_no_difference_are_missed() {
    let links =
        |conditions: &str| format!("{{ links = {{ at = '400ms', for = '300ms', {conditions} }} }}");
    for (faults, in_order) in [
        (links("loss = 0"), "false"),
        (links("from = 'c1', duplicate = 1.0, corrupt = 1.0"), "false"),
        (links("reorder = 1.0"), "true"),
        (format!("{}, {}", links("delay = '90ms'"), links("delay = '20ms'")), "false"),
    ] {
        let run = Run::new(&format!("fault = [{faults}]"), &[("net.in-order", in_order)]);
        let reason = run.inconclusive_reason();
        assert!(reason.starts_with("fault f1") && reason.ends_with("that it matched"), "{reason}");
    }
}

#[test]
fn permanent_link_conditions_must_match_their_message_types() {
    let run = |keys: &str| {
        let links = "{ from = 'n1', delay = '2ms' }, { from = 'all', delay = '3ms',";
        Run::new(&format!("net.link = [{links} {keys} }}]"), &[])
    };
    for keys in ["kind = 'Snapshot'", "message-name = 'MsgApend'"] {
        assert!(run(keys).inconclusive_reason().starts_with("`net.link.1` had no effect"));
    }
    for keys in ["kind = 'Append'", "kind = 'Snapshot', optional = true"] {
        assert_eq!(run(keys).report.verdict, Verdict::Pass, "{keys}");
    }
}

#[test]
fn key_that_a_fault_would_ignore_is_rejected() {
    for (fault, key) in [
        ("jump = { at = '1s', for = '1s', node = 'n1', by = '1s' }", "for"),
        ("destroy = { at = '1s', for = '1s', node = 'n1' }", "for"),
        ("load = { at = '1s', for = '1s', pace = 'none', to = 'n1' }", "to"),
    ] {
        let text = format!("about = 'A test.'\n[[fault]]\n{fault}");
        let error = squall_scenario::parse_scenario("test.toml", &text, &[]).unwrap_err();
        assert!(error.render(false).contains(&format!("`{key}` has no effect")), "{fault}");
    }
}

#[test]
fn overlapping_network_faults_all_match() {
    let cut = "[[fault]]\npartition = { at = '500ms', for = '200ms', shape = 'isolate-n1' }\n";
    let run = Run::new(&cut.repeat(2), &[]);
    assert_eq!((run.report.verdict, run.report.missed), (Verdict::Pass, Vec::new()));
}

#[test]
fn delay_on_a_partitioned_link_is_missed() {
    let cut = "{ partition = { at = '400ms', for = '500ms', shape = 'isolate-n1' } }";
    let link = "at = '500ms', for = '300ms', from = 'n1', to = 'n2'";
    for fault in [format!("clog = {{ {link} }}"), format!("links = {{ {link}, delay = '90ms' }}")] {
        let run = Run::new(&format!("fault = [{cut}, {{ {fault} }}]"), &[]);
        assert!(run.inconclusive_reason().starts_with("fault f2"), "{fault}");
    }
}

#[test]
fn load_fault_does_not_affect_scripted_operations() {
    let text = "op = [{ client = 1, at = '500ms', put = { key = 'x', value = '1' } }]
                fault = [{ load = { at = '400ms', for = '300ms', to = 'n2' } }]";
    assert!(Run::new(text, &[]).inconclusive_reason().ends_with("it affected no client operation"));
}

#[test]
fn operation_that_never_starts_is_missed() {
    let run = |start: &str| {
        let text = format!(
            "op = [
               {{ client = 1, at = '999ms', put = {{ key = 'x', value = '1' }} }},
               {{ client = 1, {start}, get = {{ key = 'x' }} }},
             ]"
        );
        Run::new(&text, &[])
    };
    let blocked = "an operation of c1 (get at 0.999s) had no effect: the client's earlier operations \
                   lasted until the end of the fault phase";
    assert_eq!(run("at = '999ms'").inconclusive_reason(), blocked);
    let untriggered = run("when = 'k:node.halt'");
    assert!(untriggered.inconclusive_reason().ends_with("its `when` condition never matched"));
    assert_eq!(run("when = 'k:node.halt', optional = true").report.verdict, Verdict::Pass);
}
