//! Tests of the basic tests, and of the hints for their failures.

use squall_simulator::describe_admin_request;
use squall_simulator::shrink::{DEFAULT_MAX_EVENTS, shrink};
use squall_trace::{CheckId, FaultKind};

use super::defects::single_node_with;
use super::operator::scripted;
use super::procedures::{CHANGES, LEARNERS, RECOVERY};
use super::*;

/// Runs a basic test, with a short deadline.
pub(super) fn run_basic(server: &Server, name: &str) -> RunReport {
    let text = server.basic_test(name).expect(name);
    let deadline = [("limits.recovery-deadline".to_owned(), "2s".to_owned())];
    let scenario = squall_scenario::parse_scenario("basic.toml", &text, &deadline)
        .unwrap_or_else(|error| panic!("{}", error.render(false)));
    server.run(&build_plan(&scenario, 1), None, &mut |_| {})
}

#[track_caller]
pub(super) fn assert_basic_fails(server: &Server, name: &str, expected: &str) {
    let verdict = run_basic(server, name).verdict;
    let text = verdict.violations().first().map(|found| found.remarks.concat() + &found.message);
    assert!(text.is_some_and(|text| text.contains(expected)), "{name}: {verdict:?}");
}

/// Returns a cluster that runs `script` in each start. Only n1 stores data.
fn cluster(script: &str, keys: &str) -> Server {
    scripted(&format!("{script}\nexec FIXTURE proxy {{id}}"), keys)
}

#[test]
fn correct_server_passes_every_test_that_applies() {
    let server = load(&defects::description("")).unwrap().try_out(None).unwrap();
    let expected = "leader-crash partition graceful-stop power-failure install-snapshot lost-node \
                    large-values one-voter five-voters tasks missed-task-add-user \
                    missed-task-compact expiry expiry-reversed add-node remove-node upgrade";
    assert_eq!(server.basic_tests().join(" "), expected);
    for name in server.basic_tests() {
        assert_eq!(run_basic(&server, &name).verdict, Verdict::Pass, "{name}");
    }
}

#[test]
fn new_member_must_catch_up_in_an_idle_cluster_if_anything_shows_that() {
    let outcome = |description: &str| {
        let report = run_basic(&load(description).unwrap(), "add-node");
        assert_eq!(report.verdict, Verdict::Pass);
        report.health.last().unwrap().to_string()
    };

    // The fixture never compacts its log.
    let correct = defects::description("");
    assert_eq!(outcome(&correct), "join not tested (no-snapshot)");
    assert_eq!(outcome(&correct.replace("digest = ", "# ")), "join not tested (no-digest)");
}

#[test]
fn table_that_a_restart_loses_fails_the_test_of_the_tasks() {
    // Only the setting's second alternative has the defect, as if the first took no snapshots.
    let text = defects::description("{defect}").replace("POST /digest", "POST /tables")
        + "settings.defect = ['', 'restart-loses-users']";
    let verdict = run_basic(&load(&text).unwrap(), "tasks").verdict;

    let [violation] = verdict.violations() else { panic!("{verdict:?}") };
    assert_eq!(violation.signature, "convergence/diverged#users");
    assert_eq!(violation.nodes.len(), 1);
}

#[test]
fn missing_sync_only_fails_the_test_of_a_power_failure() {
    let server =
        scripted("exec FIXTURE rename-unsynced", "single-node = true\nmax-value-bytes = 60_000");
    let mut tests = server.basic_tests();
    tests.retain(|name| run_basic(&server, name).verdict != Verdict::Pass);
    assert_eq!(tests, ["power-failure"]);
}

#[test]
fn server_that_cannot_restart_passes_the_tests_that_need_no_restart() {
    let keys = "max-value-bytes = 60_000\nsettings.size = [1, 2]";
    let server = cluster("mkdir first-start && sync || exit {size}", keys);
    assert_eq!(run_basic(&server, "settings-2").verdict, Verdict::Pass);
    assert_basic_fails(&server, "power-failure", "exited with status 1");

    // The size of the values has nothing to do with it.
    let verdict = run_basic(&server, "large-values").verdict;
    assert!(!verdict.violations()[0].message.contains("max-value-bytes"), "{verdict:?}");
}

#[test]
fn graceful_stop_is_awaited_even_if_the_server_keeps_serving() {
    let script =
        "stop() { sleep 4; echo cannot drain; exit 1; }; trap stop TERM; FIXTURE rename & wait";
    assert_basic_fails(&scripted(script, "single-node = true"), "graceful-stop", "cannot drain");
}

#[test]
fn cluster_must_replace_a_crashed_leader() {
    assert_basic_fails(&cluster("", ""), "leader-crash", "(`recovery-deadline`)");
}

#[test]
fn limit_on_the_size_of_a_cluster_must_be_declared() {
    let script = "[ {nodes} = 3 ] || exit 1";
    for (name, nodes, line) in
        [("one-voter", 1, "min-nodes = 3"), ("five-voters", 5, "max-nodes = 3")]
    {
        let has_seed = |server| {
            swarm_plans(server, &[], 300).iter().any(|plan| plan.scenario.cluster.nodes == nodes)
        };
        let undeclared = cluster(script, "");
        assert_basic_fails(&undeclared, name, &format!("either a bug or a limit (`{line}`)"));
        assert!(has_seed(&undeclared));

        let declared = cluster(script, line);
        assert!(declared.basic_test(name).is_none() && !has_seed(&declared));
    }
    assert!(load(&(description(&[]) + "max-nodes = 2")).is_err());
}

#[test]
fn cluster_of_five_must_survive_the_loss_of_two_nodes() {
    let server = cluster("", "");
    assert_basic_fails(&server, "five-voters", "not after it has lost two nodes");
    assert_basic_fails(&server, "five-voters", "max-nodes = 3");
}

/// Runs a basic test that must pass, and returns its membership changes and the nodes that it destroys.
fn steps_of(server: &Server, name: &str) -> Vec<String> {
    let scenario =
        squall_scenario::parse_scenario("basic.toml", &server.basic_test(name).unwrap(), &[]);
    let mut steps = Vec::new();
    let report =
        server.run(&build_plan(&scenario.unwrap(), 1), None, &mut |event| match &event.kind {
            EventKind::AdminInvoke { admin, .. } => steps.push(describe_admin_request(admin)),
            EventKind::FaultStart { kind: FaultKind::Destroy, detail, .. } => {
                steps.extend(detail.nodes.iter().map(|node| format!("destroy n{node}")));
            }
            _ => {}
        });
    assert_eq!(report.verdict, Verdict::Pass);
    steps
}

#[test]
fn sole_voter_must_restart_grow_to_three_and_shrink() {
    // The fixture with this defect can't change its members after a restart.
    let stuck = load(&defects::description("change-never-completes")).unwrap();
    assert_basic_fails(&stuck, "one-voter", "add voter n2");

    let with_learners = cluster("", &[CHANGES, LEARNERS].concat());
    let expected =
        ["add learner n2", "add voter n2", "add learner n3", "add voter n3", "remove n2"];
    assert_eq!(steps_of(&with_learners, "one-voter"), expected);
    assert_eq!(run_basic(&cluster("", ""), "one-voter").verdict, Verdict::Pass);
}

#[test]
fn removal_must_have_an_effect_even_if_nothing_reports_the_members() {
    let correct = defects::description("");
    let steps = steps_of(&load(&correct).unwrap(), "remove-node");
    let [addition, removal, first_loss, second_loss] = &steps[..] else { panic!("{steps:?}") };
    assert_eq!(addition, "add voter n4");
    assert_eq!(removal.replace("remove", "destroy"), *first_loss);
    assert!(!first_loss.contains("n4") && !second_loss.contains("n4"), "{steps:?}");

    let ignoring = load(&correct.replace("POST /remove", "POST /digest")).unwrap();
    let verdict = run_basic(&ignoring, "remove-node").verdict;
    assert!(verdict.violations()[0].is_from(CheckId::Liveness), "{verdict:?}");
}

#[test]
#[ignore = "slow"]
fn nightly_failure_in_a_prolonged_fault_phase_can_be_shrunk() {
    let server = load(&defects::description("").replace("POST /remove", "POST /digest")).unwrap();
    let text = server.basic_test("remove-node").unwrap();
    let deadline = [("limits.recovery-deadline".to_owned(), "2s".to_owned())];
    let scenario = squall_scenario::parse_scenario("basic.toml", &text, &deadline).unwrap();
    let plan = build_plan(&scenario, 1);
    let signature = server.run(&plan, None, &mut |_| {}).verdict.signature().unwrap();

    let result = shrink(
        &plan,
        &signature,
        DEFAULT_MAX_EVENTS,
        &mut |plan, observer| server.run(plan, None, observer),
        &mut |_| true,
    );
    assert!(result.unwrap().is_minimal);
}

#[test]
fn no_node_is_lost_after_a_removal_that_gossip_may_undo() {
    let keys = "auto-join = true
        members = { request = 'GET /members', entry = '{member} at {ip};' }
        remove = { request = 'GET /remove-{member}', ok = '404' }";
    let test = cluster("", keys).basic_test("remove-node").unwrap();
    assert!(test.contains("kind = 'remove'") && !test.contains("destroy"), "{test}");
}

#[test]
fn each_membership_change_has_until_the_recovery_deadline() {
    // The first addition can't commit before n2 runs.
    let slow = |seconds: u32| {
        let script = format!(r#"[ {{id}} = 2 ] && [ -z "$(ls)" ] && sleep {seconds}; exec "$@""#);
        let command = format!("\ncommand = ['sh', '-c', '{script}', 'sh', ");
        defects::description("").replace("\ncommand = [", &command)
    };

    // The deadline of these runs is twelve election timeouts, or 3.6 s.
    assert_eq!(run_basic(&load(&slow(3)).unwrap(), "one-voter").verdict, Verdict::Pass);
    assert_basic_fails(&load(&slow(5)).unwrap(), "one-voter", "a limit (`recovery-deadline`)");
}

#[test]
fn each_distinct_setting_must_work() {
    let keys = "single-node = true\nsettings.guard = [true, true, false]";
    let server = scripted("{guard} && exec FIXTURE rename", keys);
    assert!(server.basic_test("settings-2").is_none());
    assert_basic_fails(&server, "settings-3", "but not with guard = `false`");
}

#[test]
fn failed_procedure_names_its_keys() {
    let keys = [CHANGES, LEARNERS, RECOVERY].concat();
    for (name, script, hint) in [
        ("add-node", "[ {id} = 4 ] && exit 1", "check `join`"),
        ("replace-node", "[ {id}$1 = 2join ] && exit 1", "check `replace`"),
        ("recover-quorum", "[ x$1 = xrecover ] && exit 1", "check `recover`"),
    ] {
        assert_basic_fails(&cluster(script, &keys), name, hint);
    }
}

#[test]
fn request_that_never_succeeds_is_a_failure_that_quotes_the_response() {
    let with = |patterns: &str| {
        let request = format!("{{id}}', {patterns}");
        cluster("", &[CHANGES, LEARNERS].concat().replace("promote-n{id}', ok = '404'", &request))
    };
    let evidence = "[promote] or [remove] never succeeded, and got the response `404`";

    assert_basic_fails(&with("ok = '200'"), "promote-learner", evidence);
    assert_basic_fails(&with("ok = '200', refused = '404'"), "promote-learner", evidence);
}

#[test]
#[ignore = "slow"]
fn nightly_refusal_of_a_large_value_fails_unless_the_limit_is_declared() {
    // The fixture refuses a request of more than 64 KiB.
    let with = |keys: &str| scripted("exec FIXTURE rename", &format!("single-node = true\n{keys}"));
    assert_basic_fails(&with(""), "large-values", "a bug or a limit (`max-value-bytes`)");
    let too_high = with("max-value-bytes = 70_000");
    assert_basic_fails(&too_high, "large-values", "although `max-value-bytes` is 70000. ");

    let declared = with("max-value-bytes = 60_000");
    assert_eq!(run_basic(&declared, "large-values").verdict, Verdict::Pass);
    let reduced = run(&declared, 1, "", &[("workload.value-bytes", "100000")]).report;
    assert_eq!(reduced.verdict, Verdict::Pass);
    assert!(reduced.unsupported.keys().any(|feature| feature.item == "workload.value-bytes"));
}

#[test]
fn limit_is_only_suggested_if_the_run_shows_it() {
    let deadlocking = load(&single_node_with("large-value-deadlocks")).unwrap();
    let verdict = run_basic(&deadlocking, "large-values").verdict;
    assert!(!verdict.violations()[0].message.contains("max-value-bytes ="), "{verdict:?}");

    let truncating = load(&single_node_with("truncates-values")).unwrap();
    assert_basic_fails(&truncating, "large-values", "a bug or a limit (`max-value-bytes = 4096`)");

    let declared = load(&single_node_with("truncates-values").replace("70_000", "4096")).unwrap();
    assert_eq!(run_basic(&declared, "large-values").verdict, Verdict::Pass);
    let plans = swarm_plans(&declared, &[], 200);
    assert_eq!(plans.iter().map(|plan| plan.scenario.workload.value_bytes).max(), Some(4096));
}
