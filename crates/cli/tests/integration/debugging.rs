//! Tests of logs, message contents, backtraces and breakpoints, using the `chatty` system of the
//! `keeper` example.

use crate::test_dir::{CompletedProcess, TestDir, example};

const SCENARIO: &str = "about = 'a chatty system'
sut = 'chatty'
[cluster]
nodes = 2
clients = 1
[workload]
sessions = false
pace = { closed = { think = '20ms' } }
[limits]
duration = '400ms'
";

/// The log record that n2 emits when it receives the leader's first message.
const FIRST_MESSAGE: &str = "n2  INFO  keeper::chatty: message arrives from=1 count=1\n";

fn setup(name: &str) -> TestDir {
    let tmp = TestDir::empty(name);
    tmp.write("s.toml", SCENARIO);
    tmp
}

fn keeper(tmp: &TestDir, env: &[(&str, &str)], line: &str) -> CompletedProcess {
    let mut command = tmp.command(&example("keeper").to_string_lossy());
    command.args(line.split(' ')).envs(env.iter().copied());
    CompletedProcess::from_output(command.output().expect("cannot start the example"))
}

/// Returns the sequence number of the `nth` event in `t.jsonl` that matches `query`, counting from 0.
fn seq(tmp: &TestDir, query: &str, nth: usize) -> u64 {
    let events = keeper(tmp, &[], &format!("inspect t.jsonl {query} --format json")).stdout;
    let event: serde_json::Value = serde_json::from_str(events.lines().nth(nth).unwrap()).unwrap();
    event["seq"].as_u64().unwrap()
}

#[test]
fn logs_of_a_failing_run_are_printed_once_and_saved() {
    let tmp = setup("logs-once");
    let bug = ("KEEPER", "forget");
    let quiet = keeper(&tmp, &[bug], "run s.toml --seed 1");
    assert_eq!(quiet.code, 100, "{quiet:?}");
    assert!(!quiet.stderr.contains("keeper::chatty"), "{quiet:?}");
    let logged = keeper(&tmp, &[bug], "run s.toml --seed 1 --log debug");
    for record in ["0s n1  WARN  keeper::chatty: node 1 starts\n", FIRST_MESSAGE] {
        assert_eq!(logged.stderr.matches(record).count(), 1, "{record}: {logged:?}");
    }
    assert!(logged.stderr.contains("DEBUG keeper::chatty: request arrives id="), "{logged:?}");
    // The directory of a run is named after its hash.
    let hash = |run: &CompletedProcess| {
        run.stdout.lines().find(|line| line.contains("/report.html")).map(str::to_owned)
    };
    assert!(hash(&quiet).is_some() && hash(&quiet) == hash(&logged), "{quiet:?} {logged:?}");
    // A binary without the system can only show the records that are stored in the trace.
    let stored = tmp.run(&["inspect", "latest", "k:log node:n2", "--log", "info"]);
    assert!(stored.stdout.contains(FIRST_MESSAGE), "{stored:?}");
    assert!(!stored.stdout.contains("DEBUG") && !stored.stdout.contains(" n1 "), "{stored:?}");
    assert!(stored.stderr.contains("does not reproduce"), "{stored:?}");
}

#[test]
fn logs_and_println_work_on_a_trace_recorded_without_logs() {
    let tmp = setup("logs-later");
    assert_eq!(keeper(&tmp, &[], "run s.toml --seed 1 --trace t.jsonl").code, 0);
    let replay = keeper(&tmp, &[("RUST_LOG", "warn,keeper::chatty=info")], "replay t.jsonl");
    assert_eq!((replay.code, replay.stderr.matches(FIRST_MESSAGE).count()), (0, 1), "{replay:?}");
    assert!(!replay.stderr.contains("DEBUG"), "{replay:?}");
    assert_eq!(replay.stdout.matches("println: message 1\n").count(), 1, "{replay:?}");

    let listed = keeper(&tmp, &[], "inspect t.jsonl node:n2 --log info").stdout;
    let before = listed.split_once(FIRST_MESSAGE).expect("the record is listed").0;
    let cause = before.lines().rev().nth(1).expect("an event precedes the record");
    assert!(cause.ends_with("receives Gossip from n1 [n1>n2#1]"), "{listed}");
    assert!(listed.contains("sends Gossip to n2 [n1>n2#1]  Gossip(7)\n"), "{listed}");

    let report = |flags: &str| keeper(&tmp, &[], &format!("report t.jsonl -o r.html{flags}")).code;
    let size = || std::fs::metadata(tmp.path("r.html")).expect("the report exists").len();
    assert_eq!(report(""), 0);
    let without_logs = size();
    assert_eq!(report(" --log debug"), 0);
    assert!(size() > without_logs);
    let invalid = keeper(&tmp, &[("RUST_LOG", "raft=loud")], "replay t.jsonl");
    assert!(invalid.code == 2 && invalid.stderr.contains("`loud`"), "{invalid:?}");
}

#[test]
fn first_panic_is_reported_with_its_backtrace() {
    let tmp = setup("backtrace");
    let bug = ("KEEPER", "panic");
    let plain = keeper(&tmp, &[bug], "run s.toml --seed 1 --no-verify --trace t.jsonl");
    assert!(plain.code == 100 && plain.stdout.contains("too much gossip"), "{plain:?}");
    assert!(!plain.stderr.contains("backtrace"), "{plain:?}");
    let replay = keeper(&tmp, &[bug, ("RUST_BACKTRACE", "1")], "replay t.jsonl");
    assert_eq!(replay.stderr.matches("backtrace of the first panic").count(), 1, "{replay:?}");
    assert!(replay.stderr.contains("count_message"), "{replay:?}");
    assert!(!replay.stderr.contains("squall_simulator"), "{replay:?}");
}

#[test]
fn replay_recognizes_a_panic_that_has_moved() {
    let tmp = setup("moved-panic");
    keeper(&tmp, &[("KEEPER", "panic")], "run s.toml --seed 1 --no-verify --trace t.jsonl");
    let replay = keeper(&tmp, &[("KEEPER", "panic,moved")], "replay t.jsonl");
    assert!(
        replay.code == 100 && replay.stdout.contains("different source location"),
        "{replay:?}"
    );
}

#[test]
fn fault_selects_messages_by_their_own_name() {
    let tmp = setup("message-name");
    let run = |name: &str| {
        let fault = format!(
            "[[fault]]\nlinks = {{ at = '0s', for = '300ms', delay = '33ms', \
             message-name = '{name}' }}\n"
        );
        tmp.write("s.toml", format!("{SCENARIO}{fault}"));
        keeper(&tmp, &[], "run s.toml --seed 1 --trace t.jsonl")
    };
    assert_eq!(run("Gossip").code, 0);
    let received = keeper(&tmp, &[], "inspect t.jsonl name:Gossip --limit 2").stdout;
    assert!(received.contains("0.083000000s n2  receives Gossip"), "{received}");
    let unmatched = run("Rumor");
    assert!(unmatched.stdout.contains("INCONCLUSIVE"), "{unmatched:?}");
}

#[cfg(target_os = "linux")]
#[test]
fn break_at_needs_an_event_of_a_node_and_a_debugger() {
    let tmp = setup("break-at");
    keeper(&tmp, &[], "run s.toml --seed 1 --trace t.jsonl");
    for (seq, expected) in [
        (seq(&tmp, "k:msg.recv", 0), "rust-gdb --args"),
        (seq(&tmp, "k:phase", 0), "no node handles or produces event 1"),
        (1_000_000, "there is no event 1000000"),
    ] {
        let result = keeper(&tmp, &[], &format!("replay t.jsonl --break-at {seq}"));
        assert!(result.code == 2 && result.stderr.contains(expected), "{result:?}");
    }
}

#[test]
#[ignore = "needs gdb and debug information; run by `cargo xtask debugger`"]
fn manual_gdb_stops_just_before_the_event() {
    let tmp = setup("gdb");
    let bug = ("KEEPER", "panic");
    keeper(&tmp, &[bug], "run s.toml --seed 1 --trace t.jsonl");
    // A message is recorded before its call, and a panic after it.
    for (seq, count) in [(seq(&tmp, "k:msg.recv", 1), 2), (seq(&tmp, "k:node.panic", 0), 3)] {
        let mut gdb = tmp.command("gdb");
        gdb.env(bug.0, bug.1).args(["-nx", "-batch"]);
        for command in [
            "run",
            "break keeper::chatty::Chatty::count_message",
            "continue",
            "echo STOPPED\\n",
            "backtrace 3",
            "delete",
            "continue",
        ] {
            gdb.args(["-ex", command]);
        }
        gdb.arg("--args").arg(example("keeper"));
        gdb.args(["replay", "t.jsonl", "--break-at", &seq.to_string()]);
        let result = CompletedProcess::from_output(gdb.output().expect("cannot start gdb"));
        assert!(result.stderr.contains(&format!("stopped before event {seq}")), "{result:?}");
        let (before, after) = result.stdout.split_once("STOPPED").expect("gdb ran its commands");
        assert!(before.contains("SIGTRAP"), "{result:?}");
        assert_eq!(before.matches("println: message").count(), count - 1, "{result:?}");
        assert!(after.contains("count_message") && after.contains("same events"), "{result:?}");
    }
}
