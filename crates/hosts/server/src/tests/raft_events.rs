//! Tests of the Raft events that a server reports. A script writes them before it starts the fixture.

use squall_subprocess::raft_event_name;
use squall_system::{NodeId, RaftEvent, RaftEventKind};
use squall_trace::raft_json::parse_raft_event;
use squall_trace::{
    Event, EventKind, Exemption, HealthCheck, HealthResult, InconclusiveCause, Phase, Verdict,
};

use super::operator::{THREE_NODES, scripted};
use super::{Run, description, load, run};
use crate::Server;
use crate::raft_events::ReportedFields;

/// Shell functions that report events. `first_start` succeeds once on each disk.
const FUNCTIONS: &str = r#"
report() { printf '{"raft":{"%s":{%s}}}\n' "$1" "$2" >> "$SQUALL_RAFT_EVENTS"; }
role() { report role '"leader":0,"role":"'$1'","term":'$2; }
recovered() { report recovered '"commit":0,"first_index":1,"base_term":0,"snapshot_index":0,"term":'$1',"vote":'$2; }
append() { report append '"term":1,"kind":"command","digest":7,"index":'$1; }
persisted() { report persisted '"commit":0,"term":'$1',"vote":'$2',"last_index":'$3; }
state() { report recovered '"id":'$1',"commit":0,"first_index":1,"base_term":0,"snapshot_index":0,"term":0,"vote":null'; }
first_start() { [ ! -e started ] && : > started && sync; }
"#;

const LOG_EVENTS: &str = "raft-events = ['recovered', 'role', 'append', 'truncate', \
                          'snapshot_installed', 'persisted', 'commit']\n";

fn reporting(script: &str, keys: &str) -> Server {
    scripted(&format!("{FUNCTIONS}{script}\nexec FIXTURE proxy {{id}}"), keys)
}

fn kinds_of_n1(run: &Run) -> Vec<String> {
    let kinds = run.events.iter().filter_map(|event| match event {
        EventKind::Raft { node: 1, raft_event } => Some(raft_event_name(raft_event.kind())),
        _ => None,
    });
    kinds.collect()
}

#[test]
fn events_reach_the_invariants_and_trigger_faults() {
    let server = reporting("role leader 1", "raft-events = ['role']");
    let fault = "fault = [{ pause = { when = 'k:raft.role', target = 'subject', for = '1ms' } }]";
    let run = run(&server, 1, fault, &[THREE_NODES]);
    let mut found = run.report.verdict.violations().iter().map(|violation| violation.label());
    assert!(found.any(|label| label == "election-safety/two-leaders-one-term"));
    assert!(run.events.iter().any(|event| matches!(event, EventKind::FaultStart { .. })));
}

#[test]
fn check_that_the_events_enable_is_listed_if_it_is_not_tested() {
    let status = |script: &str, keys: &str| {
        let checks = run(&reporting(script, keys), 1, "", &[]).report.tested;
        let check = checks.into_iter().find(|(check, _)| *check == "election-safety");
        check.map(|(_, is_tested)| is_tested)
    };
    assert_eq!(status("role follower 1", "raft-events = ['role']"), Some(false));
    assert_eq!(status("role leader 1", "raft-events = ['role']"), Some(true));
    assert_eq!(status("", ""), None);
}

#[test]
fn variable_is_unset_unless_events_are_listed() {
    let server = reporting("echo \"file: $SQUALL_RAFT_EVENTS.\"", "");
    run(&server, 1, "", &[]).assert_logged("file: .");
}

#[test]
fn conf_is_supplied_for_fixed_members_and_unlisted_kinds_are_ignored() {
    let script = "recovered 1 0; append 1; report compact '\"first_index\":2'; role leader 2";
    let kinds = |keys: &str| kinds_of_n1(&run(&reporting(script, keys), 1, "", &[]));
    assert_eq!(kinds(LOG_EVENTS)[..4], ["recovered", "append", "conf", "role"]);
    assert_eq!(kinds(&format!("{LOG_EVENTS}first = []"))[..3], ["recovered", "append", "role"]);
}

#[test]
fn malformed_line_is_a_setup_error_even_after_a_fault() {
    for (script, expected) in [
        ("report commit '\"idx\":1'", "unknown field `idx`, expected `index` in `{\"raft\""),
        ("echo hello > $SQUALL_RAFT_EVENTS", "in `hello`"),
        ("printf %5000s > $SQUALL_RAFT_EVENTS", "end each with a newline"),
        ("for _ in 1 2; do printf '\\173\\175'; done > $SQUALL_RAFT_EVENTS", "on one line"),
        (r#"report apply '"index":1,"digest":-1'"#, "expected u64"),
        ("state 1.5", "neither a 64-bit integer nor"),
        (r#"echo '{"error":{"message":"add a call"}}' > $SQUALL_RAFT_EVENTS"#, "used: add a call"),
        (r#"echo '{"assertion":{"name":"a"}}' > $SQUALL_RAFT_EVENTS"#, "missing field `message`"),
    ] {
        let server = reporting(&format!("if ! first_start; then {script}; fi"), LOG_EVENTS);
        let crash = "fault = [{ crash = { at = '100ms', for = '1ms', target = 'n1' } }]";
        let run = run(&server, 1, crash, &[]);
        assert_eq!(
            run.report.verdict.inconclusive_cause(),
            Some(InconclusiveCause::Unsupported),
            "{script}"
        );
        assert!(run.signature().replace('\\', "").contains(expected), "{}", run.signature());
    }
}

#[test]
fn event_that_cannot_be_true_is_a_violation() {
    for (script, expected) in [
        (r#"report commit '"index":18446744073709551615'"#, "more than the run can have produced"),
        (r#"report commit '"index":-1'"#, "`-1`"),
        (r#"state 5; report commit '"index":-1'"#, "`-1`"),
        (r#"report conf '"voters":[99]'"#, "invalid node ID 99"),
        ("persisted 1 9 0", "refers to node 9"),
        ("state 5; persisted 1 1 0", "voted for 1, but no node has that `id`"),
    ] {
        let run = run(&reporting(script, LOG_EVENTS), 1, "", &[]);
        run.assert_fails("sut/protocol-error");
        assert!(run.message().contains(expected), "{}", run.message());
    }
}

#[test]
fn malformed_line_does_not_hide_the_events_before_it() {
    let script = r#"(role follower 2; role follower 1; echo hello >> $SQUALL_RAFT_EVENTS) &"#;
    let server = reporting(script, "raft-events = ['role']");
    run(&server, 1, "", &[]).assert_fails("term-monotonic/decreased");
}

#[test]
fn line_that_a_dying_process_cuts_short_does_not_hide_its_crash() {
    // After a restart, a child dies in the middle of a line, and its parent reports an event.
    let outcome = |child: &str| {
        let script = format!(
            r#"if ! first_start; then
                sh -c 'printf %s "$0" >> $SQUALL_RAFT_EVENTS; {child}' '{{"raft":'
                role follower 1
            fi"#
        );
        let crash = "fault = [{ crash = { at = '100ms', for = '1ms', target = 'n1' } }]";
        run(&reporting(&script, "raft-events = ['role']"), 1, crash, &[]).signature()
    };

    let crashed = outcome("kill -SEGV $$");
    assert!(crashed.starts_with("sut/"), "{crashed}");
    let malformed = outcome("echo >> $SQUALL_RAFT_EVENTS");
    assert!(malformed.contains("its Raft events can't be used"), "{malformed}");
}

#[test]
fn malformed_line_names_an_exit_in_the_same_turn() {
    let script = "echo hello > $SQUALL_RAFT_EVENTS; echo out of cheese; exit 3";
    let run = run(&reporting(script, "raft-events = ['role']"), 1, "", &[]);
    assert!(run.report.verdict.is_setup_error(), "{}", run.signature());
    for expected in ["in `hello`", "status 3", "out of cheese"] {
        assert!(run.signature().contains(expected), "{}", run.signature());
    }
}

#[test]
fn commit_counts_a_follower_that_is_still_reporting_its_log() {
    let signature = |stored: u64| {
        let script = format!(
            "recovered 1 0
            if first_start; then
                persisted 1 0 0; append 1; sync
                case {{id}} in
                1) persisted 1 0 1; (sleep 0.15; report commit '\"index\":1') & ;;
                2) persisted 1 0 {stored} ;;
                esac
            else
                sleep 0.1; append 1; sync; persisted 1 0 1
            fi"
        );
        let crash = "fault = [{ crash = { at = '100ms', for = '1ms', target = 'n2' } }]";
        let server = reporting(&script, &LOG_EVENTS.replace("'role', ", ""));
        run(&server, 1, crash, &[THREE_NODES]).signature()
    };
    assert_eq!(signature(1), "Pass");
    assert_eq!(signature(0), "commit-quorum/not-durable");
}

#[test]
fn recovery_is_delivered_once_the_node_sends_data() {
    let server = reporting("recovered 1 0; append 1", LOG_EVENTS);
    assert!(kinds_of_n1(&run(&server, 1, "", &[])).is_empty());
    assert_eq!(kinds_of_n1(&run(&server, 1, "", &[THREE_NODES]))[..2], ["recovered", "append"]);
}

#[test]
fn only_a_persisted_term_and_vote_must_survive() {
    let signature = |first: &str| {
        let script = format!("if first_start; then {first}; else recovered 0 0; fi; role leader 6");
        run(&reporting(&script, LOG_EVENTS), 1, "", &[]).signature()
    };
    assert_eq!(signature("recovered 5 1"), "Pass");
    assert_eq!(signature("recovered 0 0; persisted 5 1 0"), "vote-persistence/forgotten");
}

/// Returns whether any violation of a run has this signature. The scripts exchange no votes, so the
/// `spec` check may object too.
fn has_violation(server: &Server, faults: &str, nodes: &str, signature: &str) -> bool {
    let settings = [("cluster.nodes", nodes), ("limits.stop-on-violation", "false")];
    let verdict = run(server, 1, faults, &settings).report.verdict;
    verdict.violations().iter().any(|violation| violation.signature == signature)
}

#[test]
fn restart_does_not_erase_a_leader_although_no_message_is_known() {
    let server = reporting("[ {id} = 1 ] && role leader 1", "raft-events = ['role']");
    let crash = "fault = [{ crash = { at = '100ms', for = '1ms', target = 'n1' } }]";
    assert!(has_violation(&server, crash, "3", "election-safety/led-twice"));
    assert!(!has_violation(&server, crash, "1", "election-safety/led-twice"));
}

#[test]
fn leader_needs_the_persisted_votes_of_other_servers() {
    for (vote, is_violation) in [(1, false), (0, true)] {
        let script = format!(
            "first_start || exec FIXTURE proxy {{id}}
            case {{id}} in
            1) persisted 1 1 0; (sleep 0.1; role leader 1) & ;;
            2) persisted 1 {vote} 0 ;;
            esac"
        );
        let server = reporting(&script, "raft-events = ['role', 'persisted']");
        assert_eq!(has_violation(&server, "", "3", "election-quorum/not-durable"), is_violation);
    }
}

#[test]
fn wiped_member_may_forget_its_term_and_vote() {
    let script = "if first_start; then recovered 0 0; else recovered 5 1; fi; persisted 5 1 0";
    let server = reporting(script, "raft-events = ['recovered', 'persisted']\nreplace = 'restart'");
    let wipe = "allow.data-loss = 1
                fault = [{ disk = { at = '100ms', for = '10ms', what = 'wipe', node = 'n2' } }]";
    let run = run(&server, 1, wipe, &[THREE_NODES]);
    assert_eq!(run.report.verdict, Verdict::Pass);
    assert_eq!(run.report.counters.replacements, 1);
}

#[test]
fn process_may_start_again_while_its_machine_stays_up() {
    let script = "(recovered 0 0; role follower 3); recovered 0 0; role leader 1";
    run(&reporting(script, LOG_EVENTS), 1, "", &[]).assert_exempt(Exemption::RaftRestart);
}

#[test]
fn second_recovery_of_a_process_is_checked_as_a_restart() {
    let with_vote = |vote: u64| {
        let script = format!(
            "if first_start; then
                recovered 0 0; persisted 5 1 0; sleep 0.01; recovered 5 {vote}
            else
                recovered 5 1
            fi
            report commit '\"index\":0'"
        );
        run(&reporting(&script, &LOG_EVENTS.replace("'role', ", "")), 1, "", &[])
    };
    with_vote(1).assert_exempt(Exemption::RaftRestart);

    let forgetful = with_vote(0);
    forgetful.assert_fails("vote-persistence/forgotten");
    for expected in ["n1 reported `recovered` again", "guide/several-groups.md"] {
        assert!(forgetful.message().contains(expected), "{}", forgetful.message());
    }
}

#[test]
fn violation_after_an_ordinary_restart_does_not_mention_groups() {
    let script = "recovered 0 0; first_start && persisted 5 1 0; role leader 6";
    let run = run(&reporting(script, LOG_EVENTS), 1, "", &[]);
    run.assert_fails("vote-persistence/forgotten");
    assert!(!run.message().contains("several-groups"), "{}", run.message());
    assert!(!run.report.exemptions().contains_key(&Exemption::RaftRestart));
}

#[test]
fn server_may_open_its_raft_node_twice_while_it_starts() {
    let script = r#"recovered 0 0; recovered 0 0; report vote '"term":1,"candidate":1'"#;
    let server = reporting(script, "raft-events = ['recovered', 'vote']\nsingle-node = true");
    let server = server.try_out(None).unwrap();
    assert_eq!(server.failed_trial_runs().count(), 0);
    run(&server, 1, "", &[]).assert_exempt(Exemption::RaftRestart);
}

#[test]
fn cluster_may_start_with_one_member_but_must_grow_safely() {
    let signature = |steps: &str| {
        let script = format!(
            r#"for voters in {steps}; do
                index=$((index + 1)); report commit '"index":'$index
                report conf '"index":'$index',"voters":['$voters']'
            done"#
        );
        let server = reporting(&script, "raft-events = ['commit', 'conf']");
        run(&server, 1, "", &[THREE_NODES]).signature()
    };
    assert_eq!(signature("1 1,2 1,2,3"), "Pass");
    assert_eq!(signature("1 1,2,3"), "config-safety/jumped");
}

/// Returns the index and the voters of each configuration that the checks have received from n1.
fn configurations_of_n1(run: &Run) -> Vec<(Option<u64>, Vec<NodeId>)> {
    let configurations = run.events.iter().filter_map(|event| match event {
        EventKind::Raft { node: 1, raft_event: RaftEvent::Conf { index, voters, .. } } => {
            Some((*index, voters.iter().collect()))
        }
        _ => None,
    });
    configurations.collect()
}

#[test]
fn quorums_are_counted_in_own_ids_and_violations_show_both_names() {
    let violations = |vote: &str| {
        let script = format!(
            r#"first_start || exec FIXTURE proxy {{id}}
            case {{id}} in
            1) state 0; report conf '"voters":[0,"18446744073709551615","c"]'; persisted 1 0 0
               (sleep 0.1; role leader 1) & ;;
            2) state 18446744073709551615; sleep 0.05; persisted 1 {vote} 0 ;;
            3) state '"c"' ;;
            esac"#
        );
        let server = reporting(&script, "raft-events = ['role', 'persisted', 'conf']");
        let settings = [THREE_NODES, ("limits.stop-on-violation", "false")];
        let mut found = run(&server, 1, "", &settings).report.verdict.violations().to_vec();
        found.retain(|violation| violation.signature == "election-quorum/not-durable");
        found
    };
    assert_eq!(violations("0"), []);

    let found = violations("null");
    assert!(found[0].message.contains("n2 has the ID 18446744073709551615"), "{found:?}");
}

#[test]
fn learners_that_have_not_started_may_be_added_at_once() {
    let overlaps = |start: &str, first: &str, second: &str| {
        let script = format!(
            r#"first_start || exec FIXTURE proxy {{id}}
            change() {{ report append '"term":1,"kind":"conf","digest":7,"index":'$1; report conf "$2"; }}
            state 1; role leader 1
            {start}
            change 2 '{first}'; change 3 '{second}'"#
        );
        let server = reporting(&script, &LOG_EVENTS.replace("'persisted'", "'conf'"));
        let run = run(&server, 1, "", &[("limits.stop-on-violation", "false")]);
        run.report
            .verdict
            .violations()
            .iter()
            .any(|found| found.signature == "config-safety/two-at-once")
    };
    let unconfigured = r#"append 1; report commit '"index":1'"#;
    let alone = r#"change 1 '"voters":[1]'; report commit '"index":1'"#;
    for start in [unconfigured, alone] {
        assert!(!overlaps(
            start,
            r#""voters":[1],"learners":[2]"#,
            r#""voters":[1],"learners":[2,3]"#
        ));
    }
    assert!(overlaps(alone, r#""voters":[1,2]"#, r#""voters":[1,2,3]"#));
}

#[test]
fn new_id_of_a_removed_server_is_reported_as_an_exemption() {
    let is_exempt = |voters: &str| {
        let script = format!(
            r#"first_start || exec FIXTURE proxy {{id}}
            state '"old{{id}}"'
            case {{id}} in
            1) (sleep 0.1; report conf '"index":1,"voters":[{voters}]') & ;;
            3) (sleep 0.2; state '"new"') & ;;
            esac"#
        );
        let run = run(&reporting(&script, "raft-events = ['conf']"), 1, "", &[THREE_NODES]);
        run.events.iter().any(|event| {
            matches!(event, EventKind::Exempt { applied } if applied.exemption == Exemption::NewId)
        })
    };
    assert!(is_exempt(r#""old1","old2""#));
    assert!(!is_exempt(r#""old1","old2","old3""#));
}

/// Returns the label and the message of each violation, in a run in which the nodes have the IDs `a`, `b`
/// and `c` in descending order, and then each executes `script`.
fn violations_with_pairs(script: &str) -> Vec<String> {
    let script = format!(
        r#"first_start || exec FIXTURE proxy {{id}}
        case {{id}} in 1) id=a ;; 2) id=b ;; 3) id=c ;; esac
        state '"'$id'","sort_key":"'$((9 - {{id}}))'"'
        term() {{ role $1 '['$2',"'$3'"]'; }}
        (sleep 0.1; {script}) &"#
    );
    let run = run(&reporting(&script, "raft-events = ['role']\nfirst = []"), 1, "", &[THREE_NODES]);
    let violations = run.report.verdict.violations().iter();
    violations.map(|found| format!("{}: {}", found.label(), found.message)).collect()
}

#[test]
fn terms_with_the_same_number_are_ordered_by_sort_keys() {
    let ascending = "term follower 1 a; term follower 2 c; term follower 2 a; term follower 3 c";
    assert_eq!(violations_with_pairs(ascending), [""; 0]);
    assert_eq!(violations_with_pairs("term leader 2 $id"), [""; 0]);

    let found = violations_with_pairs("term follower 2 c; term follower 2 a; term follower 2 b");
    assert!(found[0].contains("in term 2/n1, but then moved to the lower term 2/n2"), "{found:?}");
    let found = violations_with_pairs("term leader 2 b");
    assert!(found[0].starts_with("election-safety/two-leaders-one-term"), "{found:?}");
    for impossible in ["term follower 2 z", "term follower 99999999 a"] {
        let found = violations_with_pairs(impossible);
        assert!(found[0].starts_with("sut/protocol-error"), "{found:?}");
    }
}

#[test]
fn leader_may_resume_only_a_term_that_it_has_won_and_recovered() {
    let signature = |winner: u64, recovered: u64, is_declared: bool| {
        let script = format!(
            r#"if first_start; then
                recovered 0 0; if [ {{id}} = {winner} ]; then role leader 2; fi
            elif [ {{id}} = 1 ] && [ ! -e resumed ]; then
                : > resumed; sync; recovered {recovered} 1
                report role '"leader":1,"role":"leader","term":2{}'
            fi"#,
            if is_declared { r#","resumed":true"# } else { "" }
        );
        let server = reporting(&script, "raft-events = ['recovered', 'role']\nfirst = []");
        let crash = "fault = [{ crash = { at = '100ms', for = '10ms', target = 'n1' } }]";
        run(&server, 1, crash, &[THREE_NODES]).signature()
    };
    assert_eq!(signature(1, 2, true), "Pass");
    assert_eq!(signature(1, 2, false), "election-safety/led-twice");
    assert_eq!(signature(1, 1, true), "election-safety/led-twice");
    assert_eq!(signature(2, 2, true), "election-safety/two-leaders-one-term");
}

#[test]
fn member_may_be_named_before_it_states_its_id() {
    let script = r#"first_start || exec FIXTURE proxy {id}
        conf() { report conf '"index":'$1',"voters":['$2']'; }
        case {id} in
        1) state 10; conf 0 10,20; role follower 1
           (sleep 0.1; conf 4 10,20,30; sleep 0.1; role follower 2) & ;;
        2) (sleep 0.05; state 20) & ;;
        3) (sleep 0.15; state 30) & ;;
        esac"#;
    let run = run(&reporting(script, "raft-events = ['role', 'conf']"), 1, "", &[THREE_NODES]);
    assert_eq!(run.signature(), "Pass");
    assert_eq!(
        configurations_of_n1(&run),
        [(Some(0), vec![1, 2]), (None, vec![1, 2, 62]), (Some(4), vec![1, 2, 3])]
    );
}

#[test]
fn member_that_never_starts_has_stored_nothing() {
    let with = |members: &str| {
        let script = format!(
            r#"first_start || exec FIXTURE proxy {{id}}
            state 10; report conf '"index":0,{members}'
            append 1; persisted 1 0 1; report commit '"index":1'"#
        );
        let keys = LOG_EVENTS.replace("'role'", "'conf'");
        run(&reporting(&script, &keys), 1, "", &[("limits.final-power-failure", "false")])
    };

    let alone = with(r#""voters":[10,20,30]"#);
    alone.assert_fails("commit-quorum/not-durable");
    let note = "n63 stands for a member that had not started";
    assert!(alone.message().contains(note), "{}", alone.message());

    let standby = with(r#""voters":[10],"learners":[20]"#);
    assert_eq!(standby.signature(), "Pass");
    assert_eq!(configurations_of_n1(&standby), [(None, vec![1])]);
}

#[test]
fn replaced_member_may_have_a_new_id_but_not_that_of_a_running_one() {
    let run_with = |new_id: u64| {
        let script = format!(
            r#"first_start || exec FIXTURE proxy {{id}}
            case {{id}} in
            1) state 10; (sleep 0.2; for old in 20 {new_id}; do report conf '"voters":[10,'$old']'; done) & ;;
            2) state 20; (sleep 0.1; state {new_id}) & ;;
            esac"#
        );
        run(&reporting(&script, "raft-events = ['conf']"), 1, "", &[THREE_NODES])
    };
    assert_eq!(configurations_of_n1(&run_with(21)), [(None, vec![1, 2]), (None, vec![1, 2])]);
    assert_eq!(run_with(10).signature(), "sut/assertion#unique-node-id");
}

#[test]
fn starting_configuration_of_a_joining_node_is_only_a_hint() {
    let signature = |keys: &str| {
        let server = reporting(r#"report conf '"index":0,"voters":[{id}]'"#, keys);
        run(&server, 1, "", &[THREE_NODES]).signature()
    };
    assert_eq!(signature("raft-events = ['conf']\nfirst = []"), "Pass");
    assert_eq!(signature("raft-events = ['conf']"), "config-safety/diverged");
}

#[test]
fn failed_assertion_is_a_violation() {
    let script = r#"echo '{"assertion":{"name":"storage-contract","message":"lost 7"}}' > $SQUALL_RAFT_EVENTS"#;
    let run = run(&reporting(script, "raft-events = ['role']"), 1, "", &[]);
    assert_eq!(run.signature(), "sut/assertion#storage-contract");
    assert!(run.report.verdict.violations()[0].message.contains("lost 7"));
}

#[test]
fn long_assertion_is_shortened() {
    let line = r#"{"assertion":{"message":"lost 7%100000s.","name":"storage"}}"#;
    let script = format!("printf '{line}\\n' > $SQUALL_RAFT_EVENTS");
    let run = run(&reporting(&script, "raft-events = ['role']"), 1, "", &[]);
    run.assert_fails("sut/assertion#storage");
    assert!(run.message().contains("lost 7") && run.message().len() < 10_000, "{}", run.message());
}

#[test]
fn basic_test_of_a_setting_restarts_the_group_that_it_selects() {
    let restarts = |keys: &str| {
        let server = reporting(": {group}", &format!("settings.group = [1, 2]\n{keys}"));
        server.basic_test("settings-2").unwrap().contains("final-power-failure = true")
    };
    assert!(restarts("raft-events = ['role']"));
    assert!(!restarts(""));
}

#[test]
fn setting_that_selects_no_group_is_a_setup_error() {
    let keys = "settings.group = ['a', 'typo']\nraft-events = ['role']";
    let server = reporting("[ {group} = a ] && role leader 1", keys);
    assert_eq!(run(&server, 1, "", &[("node.group", "1")]).signature(), "Pass");

    let verdict = run(&server, 1, "", &[("node.group", "2")]).report.verdict;
    let Verdict::Inconclusive(why) = verdict else { panic!("{verdict:?}") };
    assert_eq!(why.cause, InconclusiveCause::Unsupported);
    assert!(why.reason.contains("lists `role`, which no node has"), "{}", why.reason);
}

#[test]
fn trial_names_the_listed_kinds_that_are_never_reported() {
    // The commit also looks like a violation, because no entry seems to be durable.
    let script = "recovered 0 0; role leader 1; append 1; report commit '\"index\":1'";
    let server = reporting(script, &format!("{LOG_EVENTS}single-node = true"));
    let error = server.try_out(None).unwrap_err().to_string();
    assert!(error.contains("lists `persisted`, which no node has reported"), "{error}");
}

#[test]
fn trial_requires_recovered_in_each_start() {
    let error = |script: &str| {
        let server = reporting(script, "raft-events = ['recovered']");
        server.try_out(None).unwrap_err().to_string()
    };

    let restart = error("first_start && recovered 0 0");
    assert!(restart.contains("no node reported `recovered` after its restart"), "{restart}");

    let join = error("first_start && [ {id} = 2 ] || recovered 0 0");
    assert!(join.contains("n2 did not report `recovered` after its first start"), "{join}");
}

#[test]
fn advice_names_the_enabled_checks() {
    let fields = ReportedFields::default();
    let advice = |keys: &str| reporting("", keys).description.raft_events.advice(&fields);
    assert_eq!(advice(""), [""; 0]);
    assert_eq!(
        advice("raft-events = ['role', 'recovered']"),
        ["the events enable election-safety, term-monotonic"]
    );
}

#[test]
fn advice_claims_all_invariants_only_if_every_field_has_a_useful_value() {
    let all = "raft-events = ['recovered', 'role', 'vote', 'append', 'truncate', 'persisted', \
               'commit', 'apply', 'snapshot_taken', 'snapshot_installed', 'compact']";
    let declared = reporting("", all).description.raft_events;
    let advice = |missing: &str, instead: &str| {
        let lines = r#"
            "recovered":{"term":0,"vote":0,"commit":0,"first_index":1,"base_term":0,"snapshot_index":0}
            "persisted":{"term":1,"vote":2,"commit":0,"last_index":0}
            "append":{"index":1,"term":1,"kind":"command","digest":10}
            "append":{"index":2,"term":1,"kind":"command","digest":11}
            "conf":{"index":0,"voters":[1]}
            "apply":{"index":1,"digest":20}
            "apply":{"index":2,"digest":21}
            "snapshot_installed":{"index":3,"digest":40}
            "snapshot_taken":{"index":2,"digest":30}"#;
        let mut fields = ReportedFields::default();
        for line in lines.replace(missing, instead).lines().skip(1) {
            let raft_event =
                parse_raft_event(format!("{{\"raft\":{{{line}}}}}").as_bytes()).unwrap();
            let kind = EventKind::Raft { node: 1, raft_event };
            fields.observe(&Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind });
        }
        declared.advice(&fields)
    };

    assert_eq!(advice("", ""), ["the events enable all of Raft's invariants"]);
    for (missing, instead, kind) in [
        ("snapshot_installed", "snapshot_taken", "if those of snapshots have a `digest`"),
        (",\"digest\":40", "", "`snapshot_installed`"),
        ("\"term\":0,", "", "`recovered`"),
        ("\"vote\":2", "\"vote\":0", "`persisted`"),
        ("11", "10", "`append`"),
        ("\"index\":0,", "", "`conf`"),
        ("21", "20", "`apply`"),
        (",\"digest\":30", "", "`snapshot_taken`"),
    ] {
        let notes = advice(missing, instead);
        assert!(notes.len() == 1 && notes[0].contains(kind), "{kind}: {notes:?}");
    }
}

#[test]
fn advice_for_state_machine_events_asks_for_a_digest_but_not_for_a_term() {
    let mut fields = ReportedFields::default();
    for line in [
        r#"{"raft":{"recovered":{"vote":0,"commit":0,"first_index":1,"base_term":0,"snapshot_index":0}}}"#,
        r#"{"raft":{"apply":{"index":1}}}"#,
    ] {
        let raft_event = parse_raft_event(line.as_bytes()).unwrap();
        let kind = EventKind::Raft { node: 1, raft_event };
        fields.observe(&Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind });
    }

    let keys = "raft-events = ['recovered', 'apply', 'snapshot_installed']";
    let notes = reporting("", keys).description.raft_events.advice(&fields);
    assert!(notes[0].contains("`digest`") && notes[0].contains("snapshot"), "{notes:?}");
    assert!(!notes.concat().contains("`term`"), "{notes:?}");
}

#[test]
fn description_rejects_events_that_a_server_cannot_report() {
    for name in ["leader", "read"] {
        let error = load(&format!("{}raft-events = ['{name}']", description(&[]))).unwrap_err();
        assert!(error.to_string().contains(&format!("no Raft event `{name}`")), "{error}");
    }
}

#[test]
fn book_has_a_valid_line_and_the_checks_for_every_event() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../book/src/reference/raft-events.md");
    let page = std::fs::read_to_string(path).unwrap();
    for (kind, (_, checks)) in
        RaftEventKind::ALL.into_iter().zip(squall_checker::checks_by_raft_event())
    {
        let name = raft_event_name(kind);
        let (_, rest) = page.split_once(&format!("### `{name}`\n")).expect(&name);
        let section = rest.split("\n#").next().unwrap();

        let line = section.lines().find(|line| line.starts_with('{')).expect(&name);
        assert_eq!(parse_raft_event(line.as_bytes()).map(|event| event.kind()), Ok(kind));
        let checks =
            if checks.is_empty() { "no check".to_owned() } else { checks.join(", ") + "." };
        assert!(section.contains(&format!("**Needed by:** {checks}")), "{name}: {checks}");
    }
}

#[test]
fn follower_that_forwards_requests_must_still_apply_the_log() {
    let with_delay = |seconds: u64| {
        let script = format!(
            "apply() {{ report apply '\"index\":1'; }}
            case {{id}} in 3) (sleep {seconds}; apply) & ;; *) apply ;; esac"
        );
        let server = reporting(&script, "raft-events = ['apply', 'snapshot_installed']");
        run(&server, 1, "", &[THREE_NODES, ("limits.recovery-deadline", "3s")])
    };
    assert_eq!(with_delay(2).signature(), "Pass");
    with_delay(1000).assert_fails("liveness/not-converged");
}

#[test]
fn follower_must_catch_up_with_its_leader_before_the_final_reads() {
    let script = "apply() { report apply '\"index\":1'; }
        case {id} in 1) role leader 1; apply ;; 2) apply ;; 3) (sleep 2; apply) & ;; esac";
    let server = reporting(script, "raft-events = ['role', 'apply', 'snapshot_installed']");
    let run = run(&server, 1, "", &[THREE_NODES, ("limits.final-power-failure", "false")]);

    let position =
        |wanted: &dyn Fn(&EventKind) -> bool| run.events.iter().position(wanted).unwrap();
    let applied = position(&|event| {
        matches!(event, EventKind::Raft { node: 3, raft_event: RaftEvent::Apply { .. } })
    });
    let reads = position(&|event| *event == EventKind::Phase { name: Phase::FinalReads });
    assert!(applied < reads, "{applied} {reads}");
}

#[test]
fn contents_are_only_compared_by_digests_that_change() {
    for (second, expected) in [(6, HealthResult::Met), (5, HealthResult::NoDigest)] {
        let script = format!(
            "report apply '\"index\":1,\"digest\":5'; report apply '\"index\":2,\"digest\":{second}'"
        );
        let run = run(&reporting(&script, "raft-events = ['apply']"), 1, "", &[THREE_NODES]);
        let contents = run.report.health.iter().find(|met| met.check == HealthCheck::Contents);
        assert_eq!(contents.unwrap().result, expected);
    }
}

#[test]
fn recovery_under_load_is_only_skipped_without_apply_events_and_never_silently() {
    let with = |keys: &str| {
        let server = reporting("[ {id} = 3 ] || report apply '\"index\":1'", keys);
        let settings = [
            THREE_NODES,
            ("limits.recovery-deadline", "2s"),
            ("limits.recover-under-load", "true"),
        ];
        run(&server, 1, "", &settings)
    };

    let seen = with("raft-events = ['apply', 'snapshot_installed']");
    assert!(seen.message().contains("while a client keeps writing"), "{}", seen.message());

    let blind = with("raft-events = ['apply']");
    assert_eq!(blind.signature(), "Pass");
    let mut skipped = blind.report.unsupported.keys();
    assert!(skipped.any(|feature| feature.item == "limits.recover-under-load"));
}

#[test]
fn replicas_must_agree_on_the_members_by_the_deadline() {
    let with = |seconds: u64, events: &str| {
        let script = format!(
            r#"conf() {{ report conf '"voters":['$1']'; }}
            report apply '"index":1'
            case {{id}} in 3) conf 1,3; (sleep {seconds}; conf 1,2,3) & ;; *) conf 1,2,3 ;; esac"#
        );
        let server = reporting(&script, &format!("raft-events = [{events}]\nfirst = []"));
        run(&server, 1, "", &[THREE_NODES, ("limits.recovery-deadline", "3s")])
    };

    let slow = with(2, "'apply', 'conf'");
    assert_eq!(slow.signature(), "Pass");
    assert!(slow.report.tested.contains(&("member-agreement", true)));
    with(1000, "'apply', 'conf'").assert_fails("member-agreement/diverged");

    let blind = with(1000, "'conf'");
    assert_eq!(blind.signature(), "Pass");
    assert!(blind.report.tested.contains(&("member-agreement", false)));
}

#[test]
fn replicas_must_agree_on_ids_that_no_node_has_stated() {
    // n3 states its ID after the last event of the others.
    let with = |common: &str, of_n3: &str| {
        let script = format!(
            r#"members() {{ state {{id}}0; report conf '"voters":['$1']'; report apply '"index":1'; }}
            case {{id}} in 3) sleep 0.1; members {of_n3} ;; *) members {common} ;; esac"#
        );
        let server = reporting(&script, "raft-events = ['apply', 'conf']\nfirst = []");
        run(&server, 1, "", &[THREE_NODES, ("limits.recovery-deadline", "3s")])
    };

    let reordered = with("10,20,30", "30,20,10");
    assert_eq!(reordered.signature(), "Pass");
    assert!(reordered.report.tested.contains(&("member-agreement", true)));

    // The replicas agree on the unknown IDs, but nobody has asked for those members.
    with("10,20,30,40,50", "50,40,30,20,10").assert_fails("member-agreement/not-as-requested");

    with("10,20,30", "10,77,30").assert_fails("member-agreement/diverged");
    with("10,20,30,40", "10,20,30,50").assert_fails("member-agreement/diverged");
}

#[test]
fn follower_that_catches_up_late_after_the_power_failure_is_compared() {
    let with = |seconds: u64, voters: &str| {
        let script = format!(
            r#"members() {{ report conf '"voters":['$1']'; report apply '"index":1'; }}
            recovered 0 0
            if first_start || [ {{id}} != 3 ]; then members 1,2,3
            else (sleep {seconds}; members {voters}) & fi"#
        );
        let server = reporting(&script, "raft-events = ['recovered', 'apply', 'conf']\nfirst = []");
        let settings = [
            THREE_NODES,
            ("limits.recovery-deadline", "4s"),
            ("limits.final-power-failure", "true"),
        ];
        run(&server, 1, "", &settings)
    };
    with(3, "1,3").assert_fails("member-agreement/diverged");

    for (seconds, is_compared) in [(3, true), (1000, false)] {
        let run = with(seconds, "1,2,3");
        assert_eq!(run.signature(), "Pass");
        assert!(run.report.tested.contains(&("member-agreement", is_compared)));

        let mut notes = run.report.availability.notes.iter().map(ToString::to_string);
        assert_eq!(notes.any(|note| note.contains("n3") && note.contains("agreed")), !is_compared);
    }
}

/// Returns the verdict for a server that runs `steps` in its first start. `store` runs the
/// storage fixture.
fn verdict_of_saving(steps: &str, keys: &str) -> String {
    let script = format!(
        "store() {{ {} \"$@\"; }}; vote() {{ report vote '\"candidate\":1,\"term\":'$1; }}
         printf %4096s > wal; sync; recovered 0 0; role follower 0; {steps}",
        super::storage::fixture_path()
    );
    let settings = [("limits.final-power-failure", "false")];
    run(&reporting(&script, keys), 1, "", &settings).signature()
}

#[test]
fn entry_and_vote_need_a_sync_before_they_are_reported_as_persisted() {
    let keys = LOG_EVENTS.replace("'role',", "'role', 'vote',");
    for (save, expected) in [
        ("write wal 0 x*9, fsync wal", "Pass"),
        ("write wal 0 x*9, fdatasync wal", "Pass"),
        ("write-dsync wal 0 x*9", "Pass"),
        ("store wal x*9 msync 0 9", "Pass"),
        ("write wal 0 x*9", "spec/sync-skipped"),
        ("write /tmp/wal 0 x*9, fsync /tmp/wal", "spec/sync-skipped"),
    ] {
        for (change, state) in [("append 1", "0 0 1"), ("vote 1", "1 1 0")] {
            // The fixture syncs when it starts, so it must do that before the change.
            let steps = format!(
                "store 'sleep 60, {save}' & sleep 0.05; {change}; sleep 0.08; persisted {state}"
            );
            assert_eq!(verdict_of_saving(&steps, &keys), expected, "{steps}");
        }
    }

    // A sync from before the change doesn't count.
    for steps in ["sync; append 1; persisted 0 0 1", "sync; vote 1; persisted 1 1 0"] {
        assert_eq!(verdict_of_saving(steps, &keys), "spec/sync-skipped", "{steps}");
    }
}

#[test]
fn unsynced_vote_is_found_without_the_events_of_the_log() {
    let keys = "raft-events = ['recovered', 'vote', 'persisted']\n";
    assert_eq!(verdict_of_saving("vote 1; persisted 1 1 0", keys), "spec/sync-skipped");
    assert_eq!(verdict_of_saving("vote 1; sync; persisted 1 1 0", keys), "Pass");
}

#[test]
fn new_term_needs_a_sync_which_may_precede_its_role() {
    let with = |save: &str| {
        let steps = format!("sync; persisted 0 0 0; {save}; role follower 1; persisted 1 0 0");
        verdict_of_saving(&steps, LOG_EVENTS)
    };
    assert_eq!(with("sync"), "Pass");
    assert_eq!(with(":"), "spec/sync-skipped");
}

#[test]
fn volatile_server_need_not_sync() {
    let keys = format!("{LOG_EVENTS}volatile = true");
    assert_eq!(verdict_of_saving("append 1; persisted 0 0 1", &keys), "Pass");
}

#[test]
fn server_may_declare_that_it_skips_syncs_but_must_not_forget_its_vote() {
    let keys = format!("{LOG_EVENTS}skips-sync = true");
    assert_eq!(verdict_of_saving("append 1; persisted 0 0 1", &keys), "Pass");

    let forgetful = verdict_of_saving("persisted 1 1 0; recovered 1 0; role follower 1", &keys);
    assert_eq!(forgetful, "vote-persistence/forgotten");
}
