//! Tests of the trial, and of the scenario that is built from its calibration.

use std::collections::BTreeSet;

use squall_system::options::SECOND;
use squall_trace::{Event, EventKind};

use super::operator::shell;
use super::{Directory, INTERFACE, description, fixture_path, load, swarm_plans, trial_error};
use crate::{Error, Monitor, Server, TrialProgress};

const OPTIONAL_OPERATIONS: &str = "\
delete = { request = 'DELETE /{key}', ok = '204' }
cas = { request = 'SWAP /{key}/v{expect}/{value}', ok = '204', mismatch = '409' }
create = { request = 'SWAP /{key}/v/{value}', ok = '204', mismatch = '409' }
";

/// Describes three nodes, of which n1 has the data.
fn cluster() -> String {
    description(&["proxy", "{id}"])
        + OPTIONAL_OPERATIONS
        + "stale-reads = false\nrecovery-deadline = '3s'\n"
}

fn single_node(script: &str) -> String {
    let script = script.replace("FIXTURE", &fixture_path());
    format!("single-node = true\ncommand = ['sh', '-c', '''{script}''']{INTERFACE}")
}

fn tried(description: &str) -> Server {
    load(description).unwrap().try_out(None).unwrap_or_else(|error| panic!("{error}"))
}

#[track_caller]
fn assert_rejected(description: &str, expected: &[&str]) {
    let error = trial_error(description);
    assert!(expected.iter().all(|part| error.contains(part)), "{error}");
}

/// Checks that the trial accepts a description, but reports a violation in the run `name`, which a
/// sweep would repeat exactly.
#[track_caller]
fn assert_found(description: &str, name: &str, expected: &[&str]) {
    let mut failures = Vec::new();
    let server = load(description).unwrap().try_out_with_progress(None, &mut |news| {
        if let TrialProgress::Failure { run, evidence, .. } = news {
            failures.push((run.report.hash, evidence.to_owned()));
        }
    });
    let server = server.unwrap_or_else(|error| panic!("{error}"));
    let (hash, evidence) = &failures[0];
    assert!(expected.iter().all(|part| evidence.contains(part)), "{evidence}");

    assert_eq!(server.basic_tests()[0], name);
    let text = server.basic_test(name).unwrap();
    let scenario = squall_scenario::parse_scenario(name, &text, &[]).unwrap();
    assert_eq!(server.run(&super::build_plan(&scenario, 1), None, &mut |_| {}).hash, *hash);
}

#[test]
fn failed_failover_and_crash_in_a_task_are_ordinary_failures() {
    assert_found(
        &cluster(),
        "trial-failover",
        &["the server may be at fault", "the loss of the leader"],
    );

    let script = "FIXTURE rename & until [ -e store ] && grep -q boom store; do sleep 0.3; done";
    let text = single_node(script) + "tasks.kill.request = 'PUT /boom/1'\nrecovery-deadline = '2s'";
    assert_found(&text, "trial-requests", &["the task `kill`"]);
}

#[test]
fn mistakes_in_operations_are_named_with_the_response() {
    let correct = single_node("exec FIXTURE rename") + OPTIONAL_OPERATIONS;
    assert_eq!(tried(&correct).notes().count(), 0);
    for (from, to, expected) in [
        ("port = 80", "port = 8", ["`port`", "have listened on 0.0.0.0:80"]),
        ("ok = \"204\"", "ok = \"200\"", ["[put]", "response: 204"]),
        ("200 {value}", "200{value}", ["is not read back exactly", "response: 200 1.1"]),
        ("200 {value}", "200 {value};", ["doesn't match `ok` in [get]", "response: 200 1."]),
        ("absent = \"404\"", "absent = \"410\"", ["[get]", "response: 404"]),
        ("DELETE /{key}", "DELETE /x{key}", ["a deleted key does not count as absent", "GET /t1"]),
        ("v{expect}", "{expect}", ["must succeed counts as a mismatch", "response: 409"]),
        ("mismatch = '409'", "mismatch = '412'", ["whose comparison fails", "response: 409"]),
        (
            "ok = '204', mismatch = '409'",
            "ok = ['204', '409'], mismatch = '412'",
            ["must fail", "409"],
        ),
        (
            "leading in",
            "led in",
            ["no node logged a line that matches `leader`", "leading in term"],
        ),
    ] {
        assert_rejected(&correct.replace(from, to), &expected);
    }
}

#[test]
fn trial_stops_at_the_first_wrong_answer() {
    let text = single_node("exec FIXTURE rename").replace("200 {value}", "200{value}");
    let Err(Error::Trial { run, .. }) = load(&text).unwrap().try_out(None) else {
        panic!("the trial should fail");
    };

    // Only a few more operations fit in before the operator's next turn.
    let is_wrong = |event: &&Event| matches!(&event.kind, EventKind::WireResponse { text, .. } if &**text == "200 1.1");
    let wrong_at = run.events.iter().find(is_wrong).unwrap().at;
    assert!(run.report.end_time < wrong_at + SECOND / 10, "{}", run.report.end_time);
}

#[test]
fn version_must_identify_a_value() {
    let versioned = |capture: &str| {
        let get = format!("\"VIEW /{{key}}\", ok = \"200 {{value}} {capture}\"");
        let text = single_node("exec FIXTURE rename") + OPTIONAL_OPERATIONS;
        text.replace("\"GET /{key}\", ok = \"200 {value}\"", &get)
    };
    tried(&versioned("{version}").replace("v{expect}", "{version}"));
    let lenient = versioned("{version}").replace("v{expect}", "{version}");
    let lenient = lenient.replacen(
        "ok = '204', mismatch = '409'",
        "ok = ['204', '409'], mismatch = '412'",
        1,
    );
    assert_rejected(&lenient, &["must fail counts as a success", "response: 409"]);
    let constant = versioned("{version}1.").replace("v{expect}", "{version}{expect}");
    assert_rejected(&constant, &["gets an earlier {version}"]);
}

#[test]
fn nodes_must_form_one_cluster() {
    let server = tried(&cluster());
    assert!(server.calibration.serves_everywhere(squall_system::OpKind::Put));
    let undeclared = cluster().replace("stale-reads = false", "");
    assert_rejected(&undeclared, &["cut off from the others still serves reads", "GET /t2"]);
    let expected = ["is not visible at n", "the nodes did not form one cluster"];
    assert_rejected(&description(&["rename"]), &expected);
}

#[test]
fn refusal_that_counts_as_absent_is_not_blamed_on_a_split_cluster() {
    let text = single_node("[ {id} = 1 ] && exec FIXTURE rename; exec FIXTURE refuse");
    assert_rejected(&text.replace("single-node = true", ""), &["a follower's refusal"]);
}

#[test]
fn client_programs_must_not_all_depend_on_one_node() {
    let fixture = fixture_path();
    let text = format!(
        "command = ['{fixture}', 'proxy', '{{id}}']\nelection-timeout = '100ms'\n\
         stale-reads = false\nlog.leader = 'leading'\n\
         client.command = ['{fixture}', 'client', '127.0.0.11']"
    );
    assert_rejected(&text, &["talk only to n1"]);
}

#[test]
fn program_that_never_connects_is_told_that_it_cannot_see_the_files_of_a_node() {
    let error_with = |script: &str, keys: &str| {
        let text = format!(
            "command = ['sh', '-c', '{script}']\nelection-timeout = '100ms'\nsingle-node = true\n\
             recovery-deadline = '1s'\nlog.ready = 'ready'\n{keys}"
        );
        trial_error(&text.replace("FIXTURE", &fixture_path()))
    };
    let idle = "echo ready; exec sleep 999";
    let advice = "has not connected to any node. It runs on another machine";

    for (keys, program) in [
        ("client.command = ['sh', '-c', 'cat /run/control']", "the client program"),
        ("client.command = ['sh', '-c', 'cat > /dev/null']", "the client program"),
        ("ready.command = ['test', '-e', '/run/control']", "the program of [ready]"),
    ] {
        let error = error_with("echo ready; exec FIXTURE mmap", keys);
        assert!(error.contains(&format!("{program} {advice}")), "{error}");
    }

    // These programs do use the network, or the server is at fault.
    for (script, keys) in [
        (idle, "client.command = ['FIXTURE', 'client']"),
        ("exec FIXTURE refuse", "ready.command = ['sh', '-c', 'FIXTURE request {ip} x; false']"),
        ("echo ready; sleep 0.5; exit 1", "client.command = ['sleep', '999']"),
    ] {
        let error = error_with(script, keys);
        assert!(!error.contains(advice), "{error}");
    }
}

#[test]
fn file_of_the_operator_in_the_arguments_of_a_node_points_to_the_wrapper() {
    let error = |keys: &str| load(&(cluster() + keys)).unwrap_err().to_string();
    assert!(error("join = ['{file:token}']").contains("let a `wrapper` fetch"));
    assert!(!error("join = ['{token}']").contains("`wrapper`"));
}

#[test]
fn failure_shows_the_log_and_the_refused_files_of_the_failing_node() {
    let script = "[ {id} = 2 ] || exec sleep 999; echo no licence; : > /var/licence; exit 1";
    let text = single_node(script).replace("single-node = true", "");
    assert_rejected(&text, &["the log of n2 ends with:\n  no licence", "refused: /var/licence"]);
}

#[test]
fn data_in_the_temporary_directory_is_a_mistake_but_a_missing_sync_is_not() {
    assert_rejected(
        &single_node("cd /tmp; exec FIXTURE rename"),
        &["keeps its data in /tmp/store"],
    );
    assert_eq!(tried(&single_node("exec FIXTURE rename-unsynced")).notes().count(), 0);
    let forgetful = single_node("rm -f store; exec FIXTURE rename");
    assert_found(&forgetful, "trial-start", &["with their files intact", "`volatile`"]);
}

#[test]
fn exit_precedes_the_guess_and_the_missing_features() {
    let script = "[ -e mark ] && { cat /proc/self/smaps; echo fatal: too soon; exit 1; }
                  : > mark; cd /tmp; exec FIXTURE rename";
    let error = trial_error(&single_node(script));

    let (observed, notes) = error.split_once("\nnote: ").unwrap();
    assert!(observed.lines().next().unwrap().ends_with("fatal: too soon"), "{error}");
    assert!(notes.contains("/tmp/store") && notes.contains("/proc/PID/smaps"), "{error}");
}

#[test]
fn stall_after_a_restart_shows_the_current_processes_and_listeners() {
    let script = "[ -e lock ] && sleep 999 < /etc/hosts; : > lock; exec FIXTURE rename";
    let expected = ["after a restart, n1", ", `sleep 999`", "no server has listened", "DNS"];
    assert_found(&single_node(script), "trial-start", &expected);
}

#[test]
fn stall_names_the_datagrams_that_nothing_has_listened_for() {
    let script = "exec bash -c \"echo vote > /dev/udp/127.0.0.11/7001; sleep 999\"";
    assert_rejected(&single_node(script), &["the datagrams to 127.0.0.11:7001 (from n1)"]);
}

#[test]
fn monitor_shows_what_a_stuck_trial_is_waiting_for() {
    let script = "FIXTURE request 127.0.0.11 'GET /x'; sleep 1; echo no peer; exit 1";
    let monitor = Monitor::default();
    let server = load(&single_node(script)).unwrap().monitored_by(monitor.clone());

    let mut status = None;
    let result = server.try_out_with_progress(None, &mut |news| {
        if let TrialProgress::Event(Event { kind: EventKind::Log { .. }, .. }) = news {
            status = monitor.status();
        }
    });
    assert!(result.is_err() && monitor.status().is_none());

    let status = status.unwrap();
    assert_eq!(status.awaited, ["{n1} to listen on `port` 80 of its address"]);
    assert_eq!(status.lines.last().unwrap(), "n1: no peer");
    assert!(status.now > SECOND / 2 && status.busiest.is_some(), "{status:?}");
    assert!(status.notes.concat().contains("connections to 127.0.0.11:80"), "{status:?}");
}

#[test]
fn restart_must_work() {
    let once = single_node("mkdir first-start && exec FIXTURE rename");
    assert_found(&once, "trial-start", &["not after all nodes have restarted", "File exists"]);
}

#[test]
fn broken_script_is_a_mistake() {
    let with = |key: &str, script: &str| {
        single_node("exec FIXTURE rename") + &format!("{key}.command = ['sh', '-c', '{script}']")
    };
    assert_rejected(
        &with("init", "echo wrong port; false"),
        &["`init` keeps failing", "wrong port"],
    );
    assert_rejected(&with("on-start", "unsael"), &["`on-start` failed", "unsael: not found"]);
    assert_rejected(&with("ready", "false"), &["`ready` for n1 keeps failing"]);
    assert_rejected(&with("tasks.compact", "echo oops; false"), &["[tasks.compact]", "oops"]);
    assert_found(&with("check", "echo oops; false"), "trial-start", &["oops"]);
}

#[test]
fn order_of_tasks_is_only_mentioned_if_a_later_one_exists() {
    let error = |failing: &str| {
        let tasks = format!("tasks.{failing}.command = ['false']\ntasks.flush.command = ['true']");
        trial_error(&(single_node("exec FIXTURE rename") + &tasks))
    };
    assert!(error("compact").contains("alphabetical order"));
    assert!(!error("vacuum").contains("alphabetical order"));
}

#[test]
fn task_must_not_change_the_keys() {
    let text = single_node("exec FIXTURE rename") + "tasks.flush.request = 'DELETE /t12'";
    assert_rejected(&text, &["one of the `tasks` has changed a key"]);
}

#[test]
fn digest_must_depend_on_the_data() {
    let with = |script| {
        single_node("exec FIXTURE rename") + &format!("digest.command = ['sh', '-c', '{script}']")
    };
    assert_rejected(&with("true"), &["it is empty"]);
    assert_rejected(&with("echo same"), &["`same` whatever the replicas contain"]);
}

#[test]
fn table_that_never_changes_is_noted() {
    let constant_tables = |description: &str| {
        let server = tried(description);
        let note = server.notes().find(|note| note.contains("changed these tables"));
        note.map(|note| note.rsplit(": ").next().unwrap().to_owned())
    };

    let with_task = super::defects::single_node_with("").replace("POST /digest", "POST /tables");
    assert_eq!(constant_tables(&with_task), None);
    assert_eq!(constant_tables(&with_task.replace("tasks.add-user", "# ")).unwrap(), "users");

    // The second task undoes the change of the first.
    let undone = single_node("exec FIXTURE rename")
        + &shell("tasks.add", ": > user")
        + &shell("tasks.remove", "rm -f user")
        + &shell("digest", "echo keys=$(date +%N) users=$(ls user 2> /dev/null | wc -l) jobs=0");
    assert_eq!(constant_tables(&undone).unwrap(), "jobs");
}

#[test]
fn missing_calls_are_noted() {
    let server = tried(&single_node("FIXTURE watch; exec FIXTURE rename"));
    let notes: Vec<&str> = server.notes().collect();
    assert_eq!(notes, ["Squall does not simulate `inotify_init1`, so it failed with ENOSYS"]);
}

#[test]
fn scenarios_allow_for_a_slow_start() {
    let calibration = |script| tried(&single_node(script)).calibration;
    let fast = calibration("exec FIXTURE rename");
    let slow = calibration("sleep 10; exec FIXTURE rename");
    assert!(fast.formation < SECOND && fast.timescale < SECOND, "{fast:?}");
    assert!(slow.formation > 10 * SECOND && slow.timescale > SECOND, "{slow:?}");
}

#[test]
fn scenarios_allow_for_a_slow_failover_but_not_for_a_request_that_hangs() {
    // n1 has the data, but n2 counts as the leader. Each client program asks n2 before it passes on
    // a request, and runs `without_n2` instead once such a question has gone unanswered.
    // `read` makes a system call for every byte, so the values are small.
    let try_out = |without_n2: &str| {
        let text = format!(
            "command = ['sh', '-c', '[ {{id}} = 2 ] && echo I lead || sleep 0.02; exec FIXTURE mmap']
             election-timeout = '100ms'
             min-nodes = 3
             stale-reads = false
             max-value-bytes = 16
             log.leader = 'I lead'
             client.command = ['sh', '-c', '''
               while read -r line; do
                 if [ -s asking ]; then {without_n2}; continue; fi
                 echo > asking
                 (FIXTURE request 127.0.0.12 'GET /x' >&2 && : > asking && echo \"$line\") &
               done | FIXTURE client 127.0.0.11''']"
        );
        tried(&text.replace("FIXTURE", &fixture_path()))
    };

    let fast = try_out("echo \"$line\"");
    assert!(fast.calibration.timescale < SECOND / 2);
    assert_eq!(fast.slow_failover(), None);

    let slow = try_out("[ -e waited ] || sleep 3; : > waited; echo \"$line\"");
    assert!(slow.calibration.timescale > SECOND / 2);
    assert!(slow.slow_failover() > Some(3 * SECOND));
    assert!(slow.basic_test("trial-failover").is_some());
}

#[test]
fn result_is_cached_until_a_script_changes_and_the_version_covers_it() {
    let directory = Directory::new();
    let path = directory.write("cached.toml", &single_node(". {here}/start.sh"));
    let cache = directory.path().join("cache");
    let try_out = || Server::load(&path).unwrap().try_out(Some(&cache)).unwrap();
    let script = format!("exec {} rename\n", fixture_path());
    directory.write("start.sh", &script);
    let first = try_out();

    let entry = std::fs::read_dir(&cache).unwrap().next().unwrap().unwrap().path();
    let text = std::fs::read_to_string(&entry).unwrap();
    std::fs::write(&entry, text.replace("\"notes\":[]", "\"notes\":[\"cached\"]")).unwrap();
    assert_eq!(try_out().notes().count(), 1);

    // A limit, a comment and a new modification time are not changes.
    directory
        .write("cached.toml", &(single_node(". {here}/start.sh") + "max-nodes = 3 # A comment."));
    directory.write("start.sh", &script);
    assert_eq!(try_out().notes().count(), 1);

    directory.write("start.sh", &format!("# A change.\n{script}"));
    let mut reason = String::new();
    let changed = Server::load(&path).unwrap().try_out_with_progress(Some(&cache), &mut |news| {
        if let TrialProgress::Outdated(text) = news {
            reason = text.to_owned();
        }
    });
    let changed = changed.unwrap();
    assert!(reason.ends_with("/start.sh has changed"), "{reason}");
    assert_eq!(changed.notes().count(), 0);
    assert_ne!(changed.version(), first.version());
}

#[test]
fn cache_covers_the_files_that_were_only_looked_up_or_listed() {
    let directory = Directory::new();
    let script = "[ -e {here}/flag ]; [ -s {here}/module.py ]; echo {here}/* {here}/conf.d/*
                  exec FIXTURE rename";
    let path = directory.write("cached.toml", &single_node(script));
    directory.write("module.py", "a = 1");
    std::fs::create_dir(directory.path().join("conf.d")).unwrap();

    let outdated = || {
        let mut reason = String::new();
        let cache = directory.path().join("cache");
        let result =
            Server::load(&path).unwrap().try_out_with_progress(Some(&cache), &mut |news| {
                if let TrialProgress::Outdated(text) = news {
                    reason = text.to_owned();
                }
            });
        assert!(result.is_ok(), "{result:?}");
        reason
    };
    assert_eq!(outdated(), "");

    directory.write("trace.jsonl", "");
    assert_eq!(outdated(), "");

    // An edit that keeps the size only shows in the modification time.
    let module = std::fs::File::open(directory.write("module.py", "a = 2")).unwrap();
    module.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert!(outdated().ends_with("/module.py has changed"));

    directory.write("flag", "");
    assert!(outdated().ends_with("/flag has changed"));
    directory.write("conf.d/second", "");
    assert!(outdated().ends_with("/conf.d has changed"));
}

#[test]
fn each_equivalent_request_is_checked_and_then_drawn() {
    let with_second = |request: &str| {
        let list = format!(
            "put = [{{ request = 'PUT /{{key}}/{{value}}', ok = '204' }}, {{ {request}, ok = '204' }}]\n#"
        );
        single_node("exec FIXTURE rename").replace("put = ", &list)
    };
    assert_rejected(&with_second("request = 'PUT /{key}/x{value}'"), &["request 2 of each list"]);
    let reads = "get = [{ request = 'GET /{key}', ok = '200 {value}', absent = '404' },
        { request = 'GET /x{key}', ok = '200 {value}', absent = '404' }]\n#";
    let disjoint = with_second("request = 'PUT /x{key}/{value}'").replace("get = ", reads);
    assert_rejected(&disjoint, &["they are not equivalent"]);
    let invalid = load(&with_second("request = 'PUT /{key}'")).unwrap_err().to_string();
    assert!(invalid.contains("[put] does not send `{value}`"), "{invalid}");

    let server = tried(&with_second("request = 'PUT /{key}/{value}/second'"));
    let events = super::run(&server, 1, "", &[]).events;
    let is_second = events.iter().filter_map(|event| match event {
        EventKind::WireRequest { text, .. } if text.starts_with("PUT") => {
            Some(text.ends_with("second"))
        }
        _ => None,
    });
    assert_eq!(is_second.collect::<BTreeSet<_>>().len(), 2);
}

#[test]
fn port_that_answers_with_tls_is_named() {
    let error =
        |mode| trial_error(&format!("single-node = true\n{}", description(&["hang-up", mode])));
    assert!(error("tls").contains("port 80 answers with TLS"), "{}", error("tls"));
    assert!(!error("plain").contains("TLS"));
}

#[test]
fn program_is_started_under_the_name_in_its_command() {
    for name in ["sh", "/bin/sh"] {
        let text = single_node("echo I am $0; exit 1").replacen("'sh'", &format!("'{name}'"), 1);
        assert_rejected(&text, &[&format!("I am {name}")]);
    }
}

#[test]
fn run_directory_is_writable_and_empty_after_a_restart() {
    tried(&single_node(
        "mkdir /run/lock && [ $(realpath /run/*) = /run/lock ] && exec FIXTURE rename",
    ));
}

#[test]
fn volatile_server_is_checked_but_never_restarted() {
    let text = single_node("cd /tmp; exec FIXTURE rename") + "volatile = true\n";
    let server = tried(&text);
    assert!(swarm_plans(&server, &[], 17).iter().all(|plan| !plan.scenario.allow.first_start));

    let run = super::run(&server, 1, "", &[]);
    assert_eq!(run.signature(), "Pass");
    assert!(!run.events.iter().any(|event| matches!(event, EventKind::Crash { .. })));

    let checked = load(&(text + "check.command = ['false']")).unwrap();
    assert!(super::run(&checked, 1, "", &[]).signature().contains("check"));
}

#[test]
fn voters_need_no_tier_and_an_unknown_placeholder_is_underlined() {
    assert_rejected(&single_node("echo {voters:7}; exit 1"), &["logged: 127.0.0.11:7"]);

    let text = single_node("true\necho {peers:7}\ntrue");
    let Err(Error::Invalid(errors)) = load(&text) else { panic!("the description is invalid") };
    assert_eq!(&text[errors.list[0].span.clone()], "{peers:7}");
}
