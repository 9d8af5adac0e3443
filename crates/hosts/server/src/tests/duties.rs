//! Tests of what a healed cluster owes beyond reads and writes, each beside the nearest case that passes.

use squall_history::Outcome;
use squall_system::Op;
use squall_trace::FaultKind;

use super::defects::{description, single_node_with};
use super::operator::{THREE_NODES, shell, store};
use super::procedures::{CHANGES, LEARNERS};
use super::*;

const SHORT_DEADLINE: (&str, &str) = ("limits.recovery-deadline", "2s");

#[test]
fn learner_is_compared_if_it_shows_its_state() {
    let with = |at_learner: &str| {
        let digest = shell("digest", &format!("[ {{id}} != 4 ] || {at_learner}; echo same"));
        let server = store(&format!("{CHANGES}{LEARNERS}{digest}"));
        let learner = "fault = [{ reconfigure = { at = '50ms', learner = ['n4'] } }]";
        run(&server, 1, learner, &[THREE_NODES, ("cluster.spares", "1"), SHORT_DEADLINE])
    };
    let contents = |run: Run| {
        let health = run.report.health.iter().map(ToString::to_string);
        (run.signature(), health.into_iter().find(|text| text.starts_with("contents")).unwrap())
    };

    assert_eq!(contents(with("true")), ("Pass".into(), "contents met".into()));
    assert_eq!(with("{ echo other; exit; }").signature(), "convergence/diverged");

    let silent = ("Pass".into(), "contents not tested (no-digest) at {n4}".into());
    assert_eq!(contents(with("exit 1")), silent);
}

#[test]
fn task_that_the_trial_could_repeat_must_succeed_after_the_faults() {
    // Each task fails in a run that gives the setting its second alternative.
    let with = |script: &str| {
        let task = shell("tasks.flush", &format!("[ {{mode}} = trial ]; {script}"));
        let text = task + "settings.mode = ['trial', 'broken']\n" + &single_node_with("");
        let server = load(&text).unwrap().try_out(None).unwrap();

        let fault =
            "fault = [{ task = { at = '100ms', name = 'flush', node = 'n1' }, optional = true }]";
        run(&server, 1, fault, &[("node.mode", "2"), SHORT_DEADLINE]).signature()
    };
    assert_eq!(with("true"), "liveness/no-task#flush");
    assert_eq!(with("mkdir only-once"), "Pass");
}

#[test]
fn task_that_never_ends_fails_after_the_faults() {
    let task = shell("tasks.flush", "[ {mode} = trial ] || sleep 1000");
    let text = task + "settings.mode = ['trial', 'broken']\n" + &single_node_with("");
    let server = load(&text).unwrap().try_out(None).unwrap();

    let fault =
        "fault = [{ task = { at = '100ms', name = 'flush', node = 'n1' }, optional = true }]";
    let run = run(&server, 1, fault, &[("node.mode", "2"), SHORT_DEADLINE]);
    assert_eq!(run.signature(), "liveness/no-task#flush");
}

#[test]
fn task_may_depend_on_an_earlier_one() {
    let tasks = shell("tasks.create", "touch row") + &shell("tasks.update", "[ -e row ]");
    let server = load(&(tasks + &single_node_with(""))).unwrap().try_out(None).unwrap();
    assert!(server.calibration.repeatable_tasks.contains("update"));

    let fault =
        "fault = [{ task = { at = '100ms', name = 'update', node = 'n1' }, optional = true }]";
    let run = run(&server, 1, fault, &[SHORT_DEADLINE]);
    assert_eq!(run.signature(), "Pass");
    assert!(run.report.exemptions().contains_key(&squall_trace::Exemption::FailedTask));
}

#[test]
fn cluster_without_clients_needs_a_leader_if_its_events_show_the_roles() {
    let with = |role: &str| {
        let event = format!(r#"{{"raft":{{"role":{{"role":"{role}","term":1,"leader":0}}}}}}"#);
        let script = format!("echo '{event}' >> $SQUALL_RAFT_EVENTS; exec FIXTURE rename");
        let server = operator::scripted(&script, "raft-events = ['role']");
        run(&server, 1, "", &[("cluster.clients", "0"), SHORT_DEADLINE]).signature()
    };
    assert_eq!(with("candidate"), "liveness/no-leader");
    assert!(!with("leader").starts_with("liveness/"));
}

#[test]
fn service_that_needs_more_than_a_majority_must_declare_it() {
    // n2 is the leader, but only n1 has the data.
    let with = |keys: &str| {
        let loss = "fault = [{ destroy = { at = '250ms', node = 'n1' } }]";
        let script = "[ {id} != 2 ] || echo leading in term 9; exec FIXTURE proxy {id}";
        run(&operator::scripted(script, keys), 1, loss, &[THREE_NODES, SHORT_DEADLINE])
    };
    assert!(with("").message().contains("if it needs {n1} by design, see `max-unavailable`"));
    assert!(with("max-unavailable = 1").signature().starts_with("liveness/"));

    let declared = with("max-unavailable = 0").report;
    assert_eq!(declared.verdict, Verdict::Pass);
    assert_eq!(declared.health[0].to_string(), "service not tested (no-quorum)");
}

#[test]
fn stop_may_wait_for_the_clients_to_disconnect() {
    let stop = "fault = [{ crash = { at = '200ms', for = '1ms', node = 'n1', how = 'stop' } }]";
    let server = load(&format!("env.DRAINS = 'all'\n{}", description(""))).unwrap();
    let run = run(&server, 1, stop, &[SHORT_DEADLINE]);

    run.assert_logged("INFO the last client has left");
    assert_eq!(run.report.verdict, Verdict::Pass);
    assert_eq!(run.report.applied_exemptions, []);
}

#[test]
fn node_misses_a_deletion_and_many_writes_together_with_a_task() {
    let server = load(&description("")).unwrap().try_out(None).unwrap();
    let text = server.basic_test("missed-task-add-user").unwrap();
    let scenario = squall_scenario::parse_scenario("basic.toml", &text, &[]).unwrap();
    let Run { events, report, .. } = simulate(&server, &build_plan(&scenario, 1));

    let is_end =
        |event: &EventKind| matches!(event, EventKind::FaultEnd { kind: FaultKind::Partition, .. });
    let is_start = |event: &EventKind| {
        matches!(event, EventKind::FaultStart { kind: FaultKind::Partition, .. })
    };
    let start = events.iter().position(is_start).unwrap();
    let missed =
        events[start..].iter().take_while(|event| !is_end(event)).filter_map(|event| match event {
            EventKind::Return { id, outcome, .. } if matches!(**outcome, Outcome::Ok { .. }) => {
                Some(
                    &report
                        .history
                        .operations
                        .iter()
                        .find(|operation| operation.id == *id)
                        .unwrap()
                        .op,
                )
            }
            _ => None,
        });

    let missed = Vec::from_iter(missed);
    assert!(matches!(missed[0], Op::Delete { .. }) && missed.len() > 30, "{missed:?}");
}

#[test]
fn trial_accepts_a_task_that_only_the_leader_performs() {
    let task = "tasks.mark = { request = 'PUT /mark', body = '1', ok = '200' }\n";
    let text = format!("env.LEADER_ONLY = 'all'\nenv.FAVORITE = '1'\n{task}{}", description(""));
    let server = load(&text.replace("tasks.add-user", "# ")).unwrap().try_out(None).unwrap();
    assert!(server.calibration.repeatable_tasks.contains("mark"));
}

#[test]
fn trial_waits_for_followers_that_lag_as_declared() {
    let habits = "env.LOCAL_READS = 'all'\nenv.APPLIES_LAZILY = 'all'\nstale-reads = true\n";
    let server = load(&format!("{habits}{}", description(""))).unwrap().try_out(None).unwrap();
    assert_eq!(server.failed_trial_runs().count(), 0);
}
