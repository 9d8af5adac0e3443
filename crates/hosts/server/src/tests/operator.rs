//! Tests of the operator's machine, of forming a cluster, and of the checks that only servers have.

use squall_trace::{EventKind, Exemption, InconclusiveCause, Verdict};

use super::{INTERFACE, Run, fixture_path, load, run};
use crate::Server;

/// Loads a server that `script` starts, in which `FIXTURE` stands for the fixture's path.
pub(super) fn scripted(script: &str, keys: &str) -> Server {
    let text = format!("command = ['sh', '-c', '''{script}''', 'sh']{INTERFACE}{keys}");
    load(&text.replace("FIXTURE", &fixture_path())).unwrap_or_else(|error| panic!("{error}"))
}

pub(super) fn store(keys: &str) -> Server {
    scripted("exec FIXTURE proxy {id}", keys)
}

pub(super) fn shell(key: &str, script: &str) -> String {
    format!("{key}.command = ['sh', '-ec', '''{script}''']\n")
}

pub(super) const THREE_NODES: (&str, &str) = ("cluster.nodes", "3");

impl Run {
    fn other_lines(&self) -> Vec<&str> {
        self.other_logs.iter().map(|(_, line)| line.as_str()).collect()
    }

    pub(super) fn message(&self) -> &str {
        let Verdict::Fail(violations) = &self.report.verdict else {
            panic!("{}", self.signature())
        };
        &violations[0].message
    }
}

#[test]
fn status_shows_the_state_of_the_latest_steps() {
    let monitor = crate::Monitor::default();
    let server = store(&shell("digest", "echo {id}")).monitored_by(monitor.clone());
    let text = "about = 'A test.'\ncluster = { nodes = 2, clients = 1 }\n\
                limits = { duration = '100ms', recovery-deadline = '1s' }\nworkload.keys = 1";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).unwrap();

    let mut steps = Vec::new();
    server.run(&squall_simulator::build_plan(&scenario, 1), None, &mut |event| {
        if matches!(event.kind, EventKind::Violation { .. }) {
            steps = monitor.status().unwrap().steps;
        }
    });

    assert_eq!(steps[1], "write new keys: done");
    assert!(steps[3].starts_with("compare the replicas: waiting, as the digests"), "{steps:?}");
}

#[test]
fn impatient_clients_do_not_fail_the_final_checks() {
    let run = run(
        &store(""),
        1,
        "",
        &[THREE_NODES, ("workload.attempt-timeout", "1ms"), ("disk.sync", "5ms")],
    );
    assert_eq!(run.report.verdict.signature(), None);
}

#[test]
fn init_is_retried_and_its_result_reaches_later_requests() {
    let init =
        shell("init", "echo attempt; [ -e tried ] || { : > tried; exit 1; }; echo abc > token");
    let on_start = shell("on-start", "echo started n{id} with {file:token}");
    let text = format!("command = [{:?}, 'rename']{INTERFACE}{init}{on_start}", fixture_path());
    let server = load(&text.replace("/{key}", "/{file:token}{key}")).unwrap();
    let run = run(&server, 1, "", &[]);
    assert_eq!(run.report.verdict, Verdict::Pass);
    // The second start follows the final power failure.
    assert_eq!(
        run.other_lines(),
        ["attempt", "attempt", "started n1 with abc", "started n1 with abc"]
    );
    let is_request = |event: &EventKind| matches!(event, EventKind::WireRequest { text, .. } if text.starts_with("GET /abck"));
    assert!(run.events.iter().any(is_request));
}

#[test]
fn only_a_partition_that_names_the_operator_cuts_it_off() {
    let server = store("tasks.mark = { request = 'PUT /mark/1' }");
    let succeeds = |links: &str| {
        let faults = format!(
            "fault = [{{ optional = true, partition = {{ at = '50ms', for = '2s', {links} }} }},\n\
                      {{ task = {{ at = '100ms', name = 'mark', node = 'n1' }} }}]"
        );
        let events = run(&server, 1, &faults, &[THREE_NODES, ("limits.duration", "2s")]).events;
        events.iter().any(|event| matches!(event, EventKind::ProgramExit { succeeded: true, .. }))
    };
    assert!(succeeds("shape = 'isolate-n1'"));
    assert!(!succeeds("pairs = [['operator', 'n1']]"));
}

#[test]
fn start_up_action_that_only_works_in_the_trial_is_a_stall() {
    let deadline = ("limits.recovery-deadline", "2s");
    for key in ["init", "on-start"] {
        let action = shell(key, "[ {nodes} = 3 ] || { echo no leader; exit 1; }");
        let server = store(&(action + "stale-reads = false"));
        let server = server.try_out(None).unwrap();
        assert_eq!(run(&server, 1, "", &[deadline, THREE_NODES]).signature(), "Pass");

        let stalled = run(&server, 1, "", &[deadline, ("cluster.nodes", "5")]);
        assert!(stalled.signature().starts_with("liveness/"), "{}", stalled.signature());
        for expected in [key, "no leader"] {
            assert!(stalled.message().contains(expected), "{}", stalled.message());
        }
    }
}

#[test]
fn init_that_waits_for_a_leader_is_named_after_the_missing_leader() {
    let script = r#"echo '{"raft":{"role":{"role":"candidate","term":1,"leader":0}}}' > $SQUALL_RAFT_EVENTS
                    exec FIXTURE rename > /dev/null"#;
    let server = scripted(script, &(shell("init", "false") + "raft-events = ['role']"));
    let run = run(&server, 1, "", &[("limits.recovery-deadline", "2s")]);
    assert!(run.signature().starts_with("liveness/no-leader"), "{}", run.signature());
}

#[test]
fn action_that_never_succeeds_fails_the_trial() {
    let server = store(&(shell("init", "false") + "recovery-deadline = '2s'"));
    let error = server.try_out(None).unwrap_err().to_string();
    assert!(error.contains("`init` keeps failing"), "{error}");
}

#[test]
fn workload_that_never_exits_makes_the_run_inconclusive() {
    let server = store(&shell("workload", "sleep 999"));
    let run = run(&server, 1, "", &[("limits.recovery-deadline", "2s")]);
    assert_eq!(run.report.verdict.inconclusive_cause(), Some(InconclusiveCause::UnfinishedProgram));
}

#[test]
fn first_joining_and_restarted_nodes_get_their_own_arguments() {
    let keys =
        "first = ['first']\njoin = ['join', '{cluster}']\nrestart = ['again']\nseparator = '+'\n";
    let script = "echo n{id} $*; : > started; sync; exec FIXTURE proxy {id}";
    let run = run(&scripted(script, keys), 1, "", &[("cluster.nodes", "2")]);
    assert_eq!(run.report.verdict, Verdict::Pass);
    assert_eq!(run.other_lines(), ["n2 join 127.0.0.11+127.0.0.12", "n2 again"]);
    run.assert_logged("n1 first");
    run.assert_logged("n1 again");
}

#[test]
fn member_that_never_becomes_ready_fails_the_run() {
    let text = "command = ['sh', '-c', '[ {id} = $0 ] || echo serving; exec sleep 999', '{stuck}']\n\
                election-timeout = '100ms'\nlog.ready = 'serving'\nsettings.stuck = [0, 3]";
    let server = load(text).unwrap();
    let crash = "[[fault]]\ncrash = { at = '100ms', for = '10ms', node = 'n2' }";
    let with = |position| {
        run(
            &server,
            1,
            crash,
            &[THREE_NODES, ("node.stuck", position), ("limits.recovery-deadline", "2s")],
        )
    };
    assert_eq!(with("1").report.verdict, Verdict::Pass);
    assert!(with("2").signature().starts_with("liveness/not-ready"));
}

#[test]
fn interrupted_first_start_has_its_own_signature_and_can_be_ruled_out() {
    let script = "[ -e a -a ! -e b ] && { echo fatal: half made 17; exit 1; }\n\
                  : > a; sync; sleep 0.05; : > b; sync; exec FIXTURE rename";
    let crash = "[[fault]]\noptional = true\ncrash = { at = '40ms', for = '1ms', node = 'n1' }";
    let with =
        |is_allowed| run(&scripted(script, ""), 1, crash, &[("allow.first-start", is_allowed)]);
    assert_eq!(with("true").signature(), "sut/halt#half-made (first-start)");
    assert_eq!(with("false").report.verdict, Verdict::Pass);
}

#[test]
fn damage_counts_only_once_it_is_read() {
    let script = "[ -e padding ] || echo unread > padding; sync; exec FIXTURE mmap";
    let with = |files: &str| {
        let faults = format!(
            "fault = [{{ disk = {{ at = '280ms', for = '1ms', node = 'n1', what = 'bit-rot', \
             files = '{files}', count = 600 }} }},\n\
             {{ crash = {{ at = '280ms', for = '1ms', node = 'n1', how = 'kill' }} }}]"
        );
        let data_loss = [("allow.data-loss", "1"), ("allow.silent-loss", "1")];
        run(&scripted(script, ""), 1, &faults, &data_loss)
    };
    let is_read =
        |run: &Run| run.events.iter().any(|event| matches!(event, EventKind::DamageRead { .. }));
    let unread = with("padding");
    assert!(!is_read(&unread) && unread.report.missed[0].reason.contains("no process read"));
    let read = with("store");
    assert!(is_read(&read) && read.report.missed.is_empty());
    // The server refuses to start, which is allowed.
    assert_eq!(read.report.verdict.signature(), None);
}

#[test]
fn log_lines_are_triggers_and_coverage_points() {
    let script = "(sleep 0.1; echo compacting the log) & exec FIXTURE rename";
    let text = format!("command = ['sh', '-c', '{script}']{INTERFACE}");
    let events = "log = { events = { compaction = 'compacting', never = 'snapshot' },";
    let server =
        load(&text.replace("FIXTURE", &fixture_path()).replace("log = {", events)).unwrap();
    let crash = "[[fault]]\ncrash = { when = 'k:log compacting', for = '1ms', target = 'subject' }";
    let report = run(&server, 1, crash, &[]).report;
    assert_eq!(report.verdict, Verdict::Pass);
    assert!(report.application_coverage["app/compaction"] > 0);
    assert_eq!(report.application_coverage["app/never"], 0);
}

#[test]
fn replicas_must_agree_on_their_digest() {
    let with = |script| {
        run(
            &store(&shell("digest", script)),
            1,
            "",
            &[THREE_NODES, ("limits.recovery-deadline", "2s")],
        )
    };
    assert_eq!(with("FIXTURE request 127.0.0.11 'GET /k0'").report.verdict, Verdict::Pass);
    let diverged = with("echo state $(({id} / 3))");
    assert!(diverged.signature().starts_with("convergence/"), "{}", diverged.signature());
    assert!(diverged.message().contains("`state 1` at {n3}"), "{}", diverged.message());
}

#[test]
#[ignore = "slow"]
fn nightly_every_byte_of_a_digest_counts() {
    let settings = [THREE_NODES, ("limits.recovery-deadline", "500ms")];
    // A line of several events, one that the log splits, a control character and invalid UTF-8.
    for print in [
        "printf '%d%020000d\\n' $n 0",
        "printf '%d%01100000d\\n' $n 0",
        r#"printf "state \\00$((n + 1))\n""#,
        r#"printf "state \\37$n""#,
    ] {
        let with = |number: &str| {
            let digest = shell("digest", &format!("n={number}; {print}"));
            run(&store(&digest), 1, "", &settings).signature()
        };
        assert_eq!(with("1"), "Pass", "{print}");
        assert_eq!(with("$(({id} / 3))"), "convergence/diverged", "{print}");
    }
}

#[test]
fn known_failure_on_one_replica_does_not_explain_three_digests() {
    // Each row has the nodes with the known failure's evidence, and the suspects of a new failure.
    for (damaged, suspects) in [("1", Some(vec![2, 3])), ("2", Some(vec![1, 3])), ("2|3", None)] {
        let script =
            format!("case {{id}} in {damaged}) echo damaged;; esac; exec FIXTURE proxy {{id}}");
        let server = scripted(&script, &shell("digest", "echo state {id}"));
        let known = "[[failure]]\nname = 'damage'\nreason = 'A test.'\n\
                     signatures = ['convergence/*']\nevents = ['k:log damaged']";
        let report =
            run(&server, 1, known, &[THREE_NODES, ("limits.recovery-deadline", "2s")]).report;

        let [violation] = report.verdict.violations() else { panic!("{:?}", report.verdict) };
        let is_new = violation.status.known_as().is_none();
        assert_eq!(is_new.then(|| violation.nodes.clone()), suspects, "{damaged}");
    }
}

const KNOWN_TABLE: &str =
    "[[failure]]\nname = 'a'\nreason = 'A test.'\nsignatures = ['convergence/diverged#a']";

/// Runs three nodes with a `digest` script, and a known failure for the table `a`. Returns the signature
/// of each violation and whether it is new, and whether the run has finished its final checks.
fn run_with_known_table(digest: &str) -> (Vec<(String, bool)>, bool) {
    let server = store(&(shell("digest", digest) + &shell("on-start", "echo >> starts-{id}")));
    let settings = [THREE_NODES, ("limits.recovery-deadline", "1s")];
    let report = run(&server, 1, KNOWN_TABLE, &settings).report;

    let violations = report.verdict.violations().iter();
    let judged = violations.map(|found| (found.label(), found.status.known_as().is_none()));
    (judged.collect(), report.has_reached_end)
}

#[test]
fn known_failure_for_one_table_does_not_excuse_another() {
    let known = ("convergence/diverged#a".to_owned(), false);
    let new = ("convergence/diverged#b".to_owned(), true);

    let alone = run_with_known_table("echo a=$(({id} / 3)) b=0");
    assert_eq!(alone, (vec![known.clone()], true));

    let together = run_with_known_table("echo a=$(({id} / 3)) b=$(({id} / 3))");
    assert_eq!(together, (vec![new.clone(), known.clone()], false));

    // Here, `b` only differs once n3 has restarted, after the final power failure.
    let digest = "echo a=$(({id} / 3)) b=$(({id} / 3 * ($(wc -l < starts-3) - 1)))";
    assert_eq!(run_with_known_table(digest), (vec![new, known], false));
}

#[test]
fn only_a_known_table_is_given_up_before_the_deadline() {
    let message = |digest| {
        let settings = [THREE_NODES, ("limits.recovery-deadline", "5s")];
        run(&store(&shell("digest", digest)), 1, KNOWN_TABLE, &settings).message().to_owned()
    };

    let known = message("echo a=$(({id} / 3)) b=0");
    assert!(known.contains("after 0.400s without faults"), "{known}");
    let new = message("echo a=$(({id} / 3)) b=$(({id} / 3))");
    assert!(new.contains("after 5.000s (`recovery-deadline`)"), "{new}");
}

#[test]
fn known_failure_for_one_table_does_not_excuse_a_digest_without_tables() {
    let (violations, _) = run_with_known_table("echo a $(({id} / 3))");
    assert_eq!(violations, [("convergence/diverged".to_owned(), true)]);
}

#[test]
#[ignore = "slow"]
fn nightly_stale_reads_are_allowed_only_if_declared_and_writes_must_still_survive() {
    // This client answers its first reads with the initial state.
    let client = r#"while read -r line; do
        id=$(echo "$line" | sed 's/.*"id":\([0-9]*\).*/\1/')
        case $line in
        *'"put"'*) value=$(echo "$line" | sed 's/.*"value":"\([^"]*\).*/\1/'); key=${line#*key\":\"}
                   FIXTURE request {ip} "PUT /${key%%\"*}/$value" >/dev/null 2>&1 && type=ok || type=info
                   echo "{\"id\":$id,\"type\":\"$type\"}";;
        *) key=${line#*key\":\"}; type=ok; value=
           [ $id -lt 12 ] || value=$(FIXTURE request {ip} "GET /${key%%\"*}" 2>/dev/null) || type=fail
           [ -n "$value" ] && value=\"$value\" || value=null
           echo "{\"id\":$id,\"type\":\"$type\",\"value\":$value}";;
        esac
    done"#;
    let signature = |mode: &str, is_declared: bool| {
        let text = format!(
            "command = ['FIXTURE', '{mode}']\nelection-timeout = '100ms'\nstale-reads = {is_declared}\n\
             client.command = ['sh', '-c', '''{client}''']"
        );
        let settings =
            [("workload.keys", "1"), ("disk.survive", "0"), ("limits.recovery-deadline", "2s")];
        let run = run(&load(&text.replace("FIXTURE", &fixture_path())).unwrap(), 1, "", &settings);
        assert_eq!(run.report.exemptions().contains_key(&Exemption::StaleReads), is_declared);
        run.signature()
    };
    assert!(signature("rename", false).starts_with("linearizable/"));
    assert_eq!(signature("rename", true), "Pass");
    assert_eq!(signature("rename-unsynced", true), "durability/acked-write-lost");
}

#[test]
fn stuck_replica_is_named_even_if_the_last_writes_were_concurrent() {
    // This client sends everything to n1, except that on n3, it always reads the initial state.
    let client = r#"while read -r line; do
        id=$(echo "$line" | sed 's/.*"id":\([0-9]*\).*/\1/'); key=${line#*key\":\"}; key=${key%%\"*}
        type=ok; value=
        case $line in
        *'"put"'*) value=$(echo "$line" | sed 's/.*"value":"\([^"]*\).*/\1/')
                   FIXTURE request 127.0.0.11 "PUT /$key/$value" >/dev/null 2>&1 || type=info
                   echo "{\"id\":$id,\"type\":\"$type\"}";;
        *) [ {id} = 3 ] || value=$(FIXTURE request 127.0.0.11 "GET /$key" 2>/dev/null) || type=fail
           [ -n "$value" ] && value=\"$value\" || value=null
           echo "{\"id\":$id,\"type\":\"$type\",\"value\":$value}";;
        esac
    done"#;
    let text = format!(
        "command = ['FIXTURE', 'proxy', '{{id}}']\nelection-timeout = '100ms'\nstale-reads = true\n\
         client.command = ['sh', '-c', '''{client}''']"
    );
    let server = load(&text.replace("FIXTURE", &fixture_path())).unwrap();

    let writes = "op = [{ client = 1, at = '50ms', put = { key = 'k', value = 'a' } },\
                  { client = 2, at = '50ms', put = { key = 'k', value = 'b' } }]";
    let settings = [THREE_NODES, ("cluster.clients", "2"), ("limits.recovery-deadline", "1s")];
    let run = run(&server, 1, writes, &settings);
    assert_eq!(run.signature(), "liveness/not-converged", "{}", run.message());
    assert!(run.message().starts_with("n3 "), "{}", run.message());
}

#[test]
fn refusal_that_has_an_effect_is_a_dirty_read_that_quotes_the_response() {
    let text = format!("command = [{:?}, 'rename']{INTERFACE}", fixture_path());
    let server = load(&text.replace("ok = \"204\"", "ok = \"200\", refused = \"204\"")).unwrap();
    let run = run(&server, 1, "", &[("workload.retry-refused", "false")]);
    run.assert_fails("linearizable/dirty-read");

    let quotation = "was answered with `204`, which the description counts as a refusal";
    assert!(run.message().contains(quotation), "{}", run.message());
}

#[test]
fn check_sees_the_files_of_the_workload_and_of_the_nodes() {
    let with = |expected: &str| {
        let workload =
            shell("workload", "FIXTURE request {ip} 'PUT /own/{seconds}'; echo own > key");
        let check =
            format!("grep -q \"$(cat key)={expected}\" /squall/nodes/n1/store || ! echo lost it");
        run(&store(&(workload + &shell("check", &format!("{check} || exit 1")))), 1, "", &[])
    };
    assert_eq!(with("1").report.verdict, Verdict::Pass);
    let failed = with("2");
    assert!(failed.signature().contains("check") && failed.message().contains("lost it"));
    let failed = run(&store(&shell("workload", "echo watch broke; false")), 1, "", &[]);
    assert!(failed.signature().contains("workload") && failed.message().contains("watch broke"));
}

#[test]
fn failures_of_one_program_are_told_apart_by_their_message() {
    for (program, script, expected) in [
        ("workload", "echo a watch went back to 64; false", "workload-watch-went-back-to"),
        ("workload", "echo error: no reply; echo lock 7 was lost; false", "workload-lock-was-lost"),
        ("workload", "echo lock 9 was lost; sleep 0.2; false", "workload-lock-was-lost"),
        (
            "check",
            "echo panic: bad history; echo goroutine 1 [running]:; false",
            "check-bad-history",
        ),
        ("check", "false", "check"),
    ] {
        let signature = run(&store(&shell(program, script)), 1, "", &[]).signature();
        assert_eq!(signature, format!("sut/assertion#{expected}"));
    }
}

#[test]
fn antithesis_assertions_fail_the_run_or_count_as_coverage() {
    let assertion = |kind: &str, must_hit: bool, condition: bool| {
        let fields = serde_json::json!({
            "assert_type": kind, "hit": true, "must_hit": must_hit, "condition": condition,
            "message": format!("The {kind} thing"),
        });
        let line = serde_json::json!({ "antithesis_assert": fields });
        format!("echo '{line}' > $ANTITHESIS_SDK_LOCAL_OUTPUT;")
    };
    let harmless = assertion("always", true, true) + &assertion("sometimes", true, true);
    let report = run(&store(&shell("workload", &harmless)), 1, "", &[]).report;
    assert_eq!(report.verdict, Verdict::Pass);
    assert_eq!(report.application_coverage["app/the-sometimes-thing"], 1);
    for (kind, must_hit) in [("always", true), ("reachability", false)] {
        let server = scripted(&(assertion(kind, must_hit, false) + "exec FIXTURE rename"), "");
        let signature = run(&server, 1, "", &[]).signature();
        assert!(signature.contains(&format!("the-{kind}-thing")), "{signature}");
    }

    // A coverage point with the same name doesn't hide a failure.
    let script = assertion("reachability", true, true) + &assertion("reachability", false, false);
    let signature = run(&scripted(&(script + "exec FIXTURE rename"), ""), 1, "", &[]).signature();
    assert!(signature.contains("the-reachability-thing"), "{signature}");
}

#[test]
fn assertion_is_never_dropped_in_silence() {
    let verdict = |details: &str| {
        let fields = r#""assert_type":"always","hit":true,"must_hit":true,"condition":false"#;
        let line =
            format!(r#"{{"antithesis_assert":{{{fields},"message":"m","details":{details} }} }}"#);
        let script = r#"printf "%s\n" "$LINE" > $ANTITHESIS_SDK_LOCAL_OUTPUT; exec FIXTURE rename"#;
        run(&scripted(script, &format!("env.LINE = '{line}'")), 1, "", &[])
    };
    assert_eq!(verdict(r#""\udcff""#).signature(), "sut/assertion#m");

    let problem = verdict("NaN").report.setup_error.expect("the line is not JSON");
    assert!(problem.contains("invalid line") && problem.contains(r#""details":NaN"#), "{problem}");
}

#[test]
fn scenario_can_leave_out_the_workload_with_its_check() {
    let server = store(&(shell("workload", "echo working") + &shell("check", "echo checking")));

    assert_eq!(run(&server, 1, "", &[]).other_lines(), ["working", "checking"]);
    assert!(run(&server, 1, "", &[("workload.external", "false")]).other_lines().is_empty());
}

#[test]
fn task_runs_for_several_nodes_at_once_but_only_once_for_each() {
    let server = store("tasks.nap = { command = ['sleep', '0.05'] }");
    let task = |node| {
        format!(
            "[[fault]]\noptional = true\ntask = {{ at = '100ms', name = 'nap', node = '{node}' }}\n"
        )
    };

    let run = run(&server, 1, &["n1", "n2", "n1"].map(task).concat(), &[THREE_NODES]);
    let nodes = run.events.iter().filter_map(|event| match event {
        EventKind::ProgramStart { about, .. } => Some(*about),
        _ => None,
    });
    assert_eq!(nodes.collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn start_of_a_task_triggers_a_fault_on_its_node() {
    let server = store("tasks.mark = { request = 'PUT /mark/1' }");
    let faults = "fault = [{ task = { at = '100ms', name = 'mark', node = 'n3' } },
        { crash = { when = 'k:program.start mark', for = '1ms', target = 'subject' } }]";

    for seed in 1..=3 {
        let run = run(&server, seed, faults, &[THREE_NODES]);
        let crash = run.events.iter().find(|event| matches!(event, EventKind::Crash { .. }));
        assert_eq!(crash.unwrap().subject().node, Some(3));
    }
}

#[test]
fn workload_that_never_starts_is_reported() {
    let workload = shell("workload", "true");
    let lose_node = |server: &Server, at: &str| {
        let fault = format!("fault = [{{ destroy = {{ at = '{at}', node = 'n3' }} }}]");
        run(server, 1, &fault, &[THREE_NODES, ("allow.data-loss", "1")]).report
    };

    let with_clients = store(&workload);
    for (at, is_skipped) in [("0s", true), ("200ms", false)] {
        let report = lose_node(&with_clients, at);
        assert_eq!(report.verdict, Verdict::Pass);
        assert_eq!(report.unsupported.keys().any(|feature| feature.item == "workload"), is_skipped);
    }

    let command = format!("command = ['{}', 'proxy', '{{id}}']", fixture_path());
    let alone = load(&format!("{command}\nelection-timeout = '100ms'\n{workload}")).unwrap();
    assert_eq!(
        lose_node(&alone, "0s").verdict.inconclusive_cause(),
        Some(InconclusiveCause::NothingTested)
    );
    assert_eq!(lose_node(&alone, "200ms").verdict, Verdict::Pass);
}
