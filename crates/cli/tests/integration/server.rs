//! Tests of `--sut server:FILE`, mostly on the small replicated fixture, which is cheap to run.

use crate::init::{run_step, step_script};
use crate::replay::forge;
use crate::sweep_resume::run_out_of_budget;
use crate::test_dir::{TestDir, example, scenarios, wait_until};

/// A short run in which a node is replaced, and the leader and then every node loses power.
const SCENARIO: &str = "about = 'Power failures.'
cluster = { nodes = 3, spares = 1, clients = 2 }
workload = { keys = 2, pace = { closed = { think = '100ms' } } }
limits.duration = '2500ms'
[[fault]]
reconfigure = { at = '900ms', add = ['n4'] }
[[fault]]
reconfigure = { at = '1500ms', remove = ['n2'] }
[[fault]]
crash = { at = '2s', for = '100ms', target = 'leader' }
";

/// Returns a directory with [`SCENARIO`] and `kv.toml`, the description of the replicated fixture, to
/// which `edit` is applied. It has no procedures or large values, and so few basic tests.
fn directory(name: &str, edit: impl Fn(String) -> String) -> TestDir {
    let tmp = TestDir::empty(name);
    let omitted =
        ["#", "previous-command", "rollback", "join", "add", "remove", "tasks", "log.removed"];
    let text = include_str!("../../../hosts/server/examples/replicated-fixture/fixture.toml");
    let lines = text.split_inclusive('\n');
    let text: String =
        lines.filter(|line| !omitted.iter().any(|key| line.starts_with(key))).collect();

    let program = format!("{:?}", example("replicated-server"));
    let text = text.replace("\"./replicated-fixture\"", &program).replace("70_000", "1000");
    tmp.write("kv.toml", edit(text));
    tmp.write("s.toml", SCENARIO);
    tmp
}

/// Returns the description of raftkv, which is much more expensive to run than the fixture.
fn raftkv() -> String {
    let program = format!("{:?}, ", example("raftkv-fixture"));
    include_str!("../../../reference/raftkv/raftkv.toml").replace("\"raftkv\", ", &program)
}

/// Returns a directory like [`directory`], but for a single node, whose trial is much shorter.
fn with_single_node(name: &str) -> TestDir {
    let tmp = directory(name, |text| format!("single-node = true\n{text}"));
    let short = "about = 'Short.'\ncluster = { nodes = 1, clients = 1 }\nlimits.duration = '100ms'";
    tmp.write("s.toml", short);
    tmp
}

#[test]
#[ignore = "needs Python"]
fn python_example_passes_with_both_front_ends() {
    let tmp = TestDir::empty("server-python");
    assert_eq!(tmp.run(&["init", "--python"]).code, 0);
    let scenario =
        "about = 'A crash.'\ncluster = { nodes = 3, clients = 1 }\nlimits.duration = '2s'
        workload = { keys = 2, pace = { closed = { think = '100ms' } } }
        fault = [{ crash = { at = '1500ms', for = '100ms', target = 'leader' } }]";
    tmp.write("s.toml", scenario);

    for sut in ["exec:python3 -S adapter.py", "server:server.toml"] {
        let result = tmp.run(&["sweep", "s.toml", "--sut", sut, "--seeds", "1..2", "-v"]);
        assert_eq!(result.code, 0, "{result:?}");
        let has_advice = result.stdout.contains("enable all of Raft's invariants");
        assert_eq!(has_advice, sut.starts_with("server"), "{result:?}");
    }
}

#[test]
#[ignore = "slow"]
fn raftkv_survives_power_failures_and_replays_with_its_log() {
    let tmp = directory("server-replay", |_| raftkv());
    let run = ["run", "s.toml", "--sut", "server:kv.toml", "--seed", "1", "--trace", "t.jsonl"];
    let result = tmp.run(&run);
    assert_eq!(result.code, 0, "{result:?}");
    let replay = ["replay", "t.jsonl", "--keep-data", "kept"];
    let result = tmp.run(&replay);
    assert_eq!(result.code, 0, "{result:?}");
    let files = |path| std::fs::read_dir(tmp.path(path)).unwrap().count();
    assert!(files("kept/n1/start-0") == 0 && files("kept/n1/start-1/raftkv") > 0);
    assert!(files("kept/n4/end/raftkv") > 0);
    assert!(tmp.run(&replay).stderr.contains("not empty"));
    assert!(tmp.run(&["inspect", "t.jsonl", "k:disk.rename"]).stdout.contains("rename raftkv/"));
    let roles = tmp.run(&["inspect", "t.jsonl", "role:leader"]);
    assert!(roles.stdout.contains("is leader"), "{roles:?}");
    let log = tmp.run(&["inspect", "t.jsonl", "k:log leader"]);
    assert!(log.stdout.contains("role changed"), "{log:?}");

    // This needs the same slow trial, which is now cached.
    assert_sweep_names_situations_not_tested(&tmp);
}

#[test]
fn verbose_run_shows_its_cost_and_has_the_same_hash() {
    let tmp = with_single_node("server-cost");
    let run = ["run", "s.toml", "--sut=server:kv.toml", "--seed=1"];
    let plain = tmp.run(&run);
    assert!(plain.code == 0 && !plain.stdout.contains("syscalls"), "{plain:?}");

    let verbose = tmp.run(&[&run[..], &["-v"]].concat());
    for part in
        ["  cpu  ", "startup ", "  programs   replicated-server ", " starts)", "  syscalls  "]
    {
        assert!(verbose.stdout.contains(part), "{part}: {verbose:?}");
    }
    assert_eq!(plain.stdout.split("wall").next(), verbose.stdout.split("wall").next());
}

#[test]
fn results_show_the_values_of_settings() {
    let tmp = with_single_node("server-settings");
    let read = |path| std::fs::read_to_string(tmp.path(path)).unwrap();
    let settings = "settings.entries = [20, 50]\nenv.ENTRIES = '{entries}'";
    tmp.write("kv.toml", format!("{settings}\n{}", read("kv.toml")));
    let run = ["run", "s.toml", "--sut=server:kv.toml", "--seed=1", "--set=node.entries=2"];

    let result = tmp.run(&[&run[..], &["--format=json", "--trace=t.jsonl"]].concat());
    let field = r#""settings":{"entries":"50"}"#;
    assert!(result.stdout.contains(field), "{result:?}");
    assert!(read("t.jsonl").contains(field));

    let verbose = tmp.run(&[&run[..], &["-v"]].concat());
    assert!(verbose.stderr.contains(r#"settings  entries = "50""#), "{verbose:?}");
}

#[test]
fn trial_shows_its_steps_unless_it_is_cached_or_quiet() {
    let plan = ["run", "s.toml", "--sut=server:kv.toml", "--dry-run"];
    let tmp = with_single_node("server-progress");
    let first = tmp.run(&plan);
    assert!(first.stderr.contains("trial  performing each operation\n"), "{first:?}");
    assert!(!tmp.run(&plan).stderr.contains("trial  "));

    // A trial that fails at once is enough for this.
    let broken = directory("server-quiet", |text| text.replace("\"{id}\", ", "\"--data\", "));
    assert!(broken.run(&plan).stderr.contains("trial  starting"));
    assert!(!broken.run(&[&plan[..], &["--quiet"]].concat()).stderr.contains("trial  "));
}

#[test]
fn built_in_scenarios_adapt_to_the_server_but_overrides_do_not() {
    let tmp = with_single_node("server-adapt");
    let run = ["run", "swarm", "--sut", "server:kv.toml", "--seed", "1", "--dry-run"];
    let plan = tmp
        .run(&[&run[..], &["--format", "json", "--set", "limits.recovery-deadline=7s"]].concat());
    let limits = &plan.json()["scenario"]["limits"];
    assert_eq!(limits["recovery-deadline"], "7s", "{plan:?}");
    assert!(plan.json()["scenario"]["theme"].is_string(), "{plan:?}");
}

#[test]
fn mistakes_in_the_setup_are_invalid_input() {
    for (from, to, expected) in [
        ("{cluster}", "{host}", "--> kv.toml:1:"),
        ("command = [", "command = ['env', '--data', ", "option '--data'"),
    ] {
        let tmp = directory("server-mistake", |text| text.replace(from, to));
        let result = tmp.run(&["sweep", "--sut", "server:kv.toml"]);
        assert!(result.code == 2 && result.stderr.contains(expected), "{result:?}");
    }
}

#[test]
fn failed_trial_prints_its_log_and_saves_a_trace() {
    let tmp = directory("server-trial", |text| text.replace("port = 80", "port = 81"));
    let result = tmp.run(&["run", "swarm", "--sut", "server:kv.toml", "--log", "info"]);
    assert!(result.code == 2 && result.stderr.contains("  logs: "), "{result:?}");
    assert!(result.stderr.contains("inspect .squall/trials/kv.jsonl"), "{result:?}");
    let log = tmp.run(&["inspect", ".squall/trials/kv.jsonl", "k:log term"]);
    assert!(log.stdout.contains("leading in term"), "{log:?}");
}

#[test]
fn stall_in_the_trial_shows_the_states_of_the_nodes_and_blames_nobody() {
    // Each node commits two entries, but applies only the first, and never becomes ready.
    let tmp = TestDir::empty("server-trial-stall");
    tmp.write(
        "server.sh",
        r#"report() { echo "{\"raft\":{$1}}" >> $SQUALL_RAFT_EVENTS; }
        report '"role":{"role":"candidate","term":7,"leader":0}'
        report '"commit":{"index":2}'
        report '"apply":{"index":1}'
        sleep 999"#,
    );
    tmp.write(
        "sh.toml",
        "command = ['sh', '{here}/server.sh']\nelection-timeout = '100ms'\nrecovery-deadline = '2s'
         log.ready = 'ready'\nraft-events = ['role', 'commit', 'apply']",
    );

    let result = tmp.run(&["run", "steady", "--sut=server:sh.toml"]);
    assert_eq!(result.code, 2, "{result:?}");
    let words = result.stderr.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in [
        "either the description or the server may be at fault",
        "Timeline",
        "n1 candidate 7 2 1",
        "n3 candidate 7 2 1",
    ] {
        assert!(words.contains(part), "{part}: {}", result.stderr);
    }
    assert!(!words.contains("wait longer"), "{}", result.stderr);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test signals a real process")]
fn stuck_trial_logs_at_once_and_shows_its_status_when_interrupted() {
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};

    let tmp = TestDir::empty("server-stuck");
    tmp.write(
        "stuck.toml",
        "command = ['sh', '{here}/stuck.sh']
         single-node = true\nelection-timeout = '10s'\nrecovery-deadline = '1h'\nlog.ready = 'ready'",
    );
    tmp.write(
        "stuck.sh",
        "sleep 2; echo no peer; sleep 1; echo retrying; while sleep 0.001; do :; done",
    );
    let args = ["run", "steady", "--sut=server:stuck.toml", "--log=info"];
    let mut squall = tmp.squall(&args).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(squall.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("logs: no peer")));
    // A line is printed before its event is recorded, so wait for the next one.
    assert!(lines.any(|line| line.contains("logs: retrying")));

    Command::new("sh").args(["-c", &format!("kill -INT {}", squall.id())]).status().unwrap();
    let rest: String = lines.collect();
    assert_eq!(squall.wait().unwrap().code(), Some(130));
    for part in ["status  sim ", "matches `log.ready`", "busiest  `s", "n1: no peer"] {
        assert!(rest.contains(part), "{part}: {rest}");
    }
    assert!(tmp.run(&["inspect", ".squall/interrupted.jsonl", "k:log"]).stdout.contains("no peer"));
}

#[test]
fn misplaced_description_leads_to_the_right_command() {
    let tmp = directory("server-misplaced", |text| text);
    for args in [["sweep", "--sut=kv.toml"], ["run", "kv.toml"]] {
        let result = tmp.run(&args);
        assert!(result.code == 2 && result.stderr.contains("server:kv.toml"), "{result:?}");
    }
}

#[test]
fn hang_limit_applies_to_servers() {
    // The counter keeps the runner from proving that the loop is endless.
    let spin = r#""sh", "-c", "i=0; while :; do i=$((i + 1)); done""#;
    let program = format!("{:?}", example("replicated-server"));
    let tmp = directory("server-hang", |text| text.replacen(&program, spin, 1));
    let result = tmp.run(&["run", "s.toml", "--sut=server:kv.toml", "--hang-limit=300ms"]);
    assert!(result.code == 100 && result.stdout.contains("sut/hung"), "{result:?}");
}

#[test]
fn no_server_survives_a_killed_squall() {
    let marker = format!("--cluster-name=orphan-{}", std::process::id());
    let tmp = with_single_node("server-orphans");
    let text = std::fs::read_to_string(tmp.path("kv.toml")).unwrap();
    tmp.write("kv.toml", text.replace("\"{cluster}\"", &format!("\"{{cluster}}\", {marker:?}")));
    let is_server_running = || {
        let entries = std::fs::read_dir("/proc").unwrap().flatten();
        let mut commands =
            entries.filter_map(|entry| std::fs::read(entry.path().join("cmdline")).ok());
        commands.any(|command| String::from_utf8_lossy(&command).contains(&marker))
    };
    for command in ["run", "sweep"] {
        // Only the long run is left once the trial has been cached.
        assert_eq!(tmp.run(&["run", "s.toml", "--sut=server:kv.toml", "--dry-run"]).code, 0);
        let args = [command, "s.toml", "--sut=server:kv.toml", "--set=limits.duration=10m"];
        let mut squall = tmp.squall(&args).stderr(std::process::Stdio::null()).spawn().unwrap();
        wait_until("a server is running", is_server_running);
        squall.kill().unwrap();
        squall.wait().unwrap();
        wait_until("no server is running", || !is_server_running());
    }
}

#[test]
fn checked_in_server_schema_is_current() {
    let path = scenarios().join("../crates/hosts/server/server.schema.json");
    let schema = TestDir::empty("server-schema").run(&["schema", "server"]).stdout;
    if std::env::var_os("SQUALL_RECORD").is_some() {
        std::fs::write(&path, &schema).expect("the schema is writable");
    }
    let is_current = std::fs::read_to_string(path).is_ok_and(|saved| saved == schema);
    assert!(is_current, "run with SQUALL_RECORD=1");
}

#[test]
fn saved_run_works_from_another_directory_and_break_at_writes_a_core_file() {
    let tmp = with_single_node("server-core");
    let run = ["run", "s.toml", "--sut=server:kv.toml", "--seed=1", "--trace=runs/t.jsonl"];
    assert_eq!(tmp.run(&run).code, 0);
    let elsewhere = TestDir::empty("server-core-elsewhere");
    let trace = tmp.path("runs/t.jsonl");
    let trace = trace.to_str().expect("the path is UTF-8");
    let launches = elsewhere.run(&["inspect", trace, "k:server.launch"]).stdout;
    assert!(launches.contains("replicated-server 1"), "{launches}");
    let responses = elsewhere.run(&["inspect", trace, "k:wire.response"]).stdout;
    let seq = responses.split_whitespace().next().expect("the server has responded");

    let result = elsewhere.run(&["replay", trace, "--break-at", seq]);
    let path = format!(".squall/cores/n1-{seq}-100.core");
    assert!(result.code == 0 && result.stderr.contains(&path), "{result:?}");
    let core = std::fs::read(elsewhere.path(&path)).expect("the core file exists");
    let number = |at: usize| u64::from_le_bytes(core[at..at + 8].try_into().unwrap()) as usize;
    assert!(core.starts_with(b"\x7fELF") && core[16] == 4, "the type is ET_CORE");
    // The arguments are at the top of the stack, which must be where its segment says.
    let segments = usize::from(u16::from_le_bytes([core[56], core[57]]));
    let has_arguments = (0..segments).rev().map(|index| number(32) + 56 * index).any(|header| {
        let contents = &core[number(header + 8)..][..number(header + 32)];
        contents.windows(8).rev().take(8192).any(|bytes| bytes == b"erver\x001\0")
    });
    assert!(has_arguments);

    let result = elsewhere.run(&["replay", trace, "--break-at", "0", "--on", "n1"]);
    assert!(result.code == 2 && result.stderr.contains("no server is running"), "{result:?}");
}

/// Returns a directory with the trace `t.jsonl` of a script that logs the file `motd`, and that
/// responds to `SIGQUIT`.
fn with_recorded_script(name: &str) -> TestDir {
    let tmp = TestDir::empty(name);
    tmp.write("motd", "hello\n");
    tmp.write("s.toml", "about = 'Short.'\ncluster.nodes = 1\nlimits.duration = '500ms'");
    tmp.write(
        "sh.toml",
        "command = ['sh', '-c', 'trap stacks QUIT; stacks() { echo my stacks; }; echo 7 > state; \
         cat {here}/motd; echo ready; while :; do sleep 100 & wait; done']
         single-node = true\nelection-timeout = '100ms'\nlog.ready = 'ready'",
    );

    let sut = format!("--sut=server:{}", tmp.path("sh.toml").display());
    let result = tmp.run(&["run", "s.toml", &sut, "--seed=1", "--trace=t.jsonl"]);
    assert_eq!(result.code, 0, "{result:?}");
    tmp
}

#[test]
fn stall_shows_the_stacks_without_changing_the_run() {
    // A shell passes for a JVM by its name. It never becomes ready after a restart.
    let tmp = TestDir::empty("server-stacks");
    let copy = std::process::Command::new("cp").arg("/bin/sh").arg(tmp.path("java")).status();
    assert!(copy.expect("cannot run `cp`").success());
    tmp.write(
        "server.sh",
        "dump() { echo 'java.lang.Thread.State: BLOCKED'; echo 'at kv.Log.open(Log.java:7)'; exit 2; }
         trap dump QUIT; [ -e state ] || echo ready; echo 7 > state; sync
         while :; do sleep 100 & wait; done",
    );
    tmp.write(
        "sh.toml",
        "command = ['./java', '{here}/server.sh']
         single-node = true\nelection-timeout = '100ms'\nrecovery-deadline = '2s'\nlog.ready = 'ready'",
    );
    tmp.write("s.toml", "about = 'Short.'\ncluster.nodes = 1\nlimits.duration = '500ms'");

    // The run is verified by another one, which takes no stacks.
    let result = tmp.run(&["run", "s.toml", "--sut=server:sh.toml", "--seed=1", "--trace=t.jsonl"]);
    assert!(result.code == 100 && result.stdout.contains("liveness/not-ready"), "{result:?}");
    assert!(result.stderr.contains("kv.Log.open"), "the trial has stalled too: {result:?}");
    assert!(!result.stdout.contains("sut/halt"), "{result:?}");

    let why = tmp.run(&["inspect", "t.jsonl", "--why"]).stdout;
    assert!(why.contains("Stacks at the deadline:\n  n1  1 in kv.Log.open [BLOCKED]\n"), "{why}");
}

#[test]
fn moved_trace_replays_without_a_trial_or_names_the_changed_file() {
    let original = with_recorded_script("server-ci");
    let tmp = TestDir::empty("server-on-a-laptop");
    for name in ["motd", "sh.toml", "t.jsonl"] {
        std::fs::rename(original.path(name), tmp.path(name)).expect(name);
    }

    assert!(tmp.run(&["replay", "t.jsonl"]).stderr.contains("refusing to run"));
    let replay = ["replay", "t.jsonl", "--trust=server:sh.toml"];
    let result = tmp.run(&replay);
    assert!(result.stdout.contains("same hash") && !tmp.path(".squall").exists(), "{result:?}");

    // The hash doesn't cover the text of a log, but the change is still worth a line.
    tmp.write("motd", "howdy\n");
    let result = tmp.run(&replay);
    assert!(result.code == 0 && result.stdout.contains("/motd: was 6 bytes, mode"), "{result:?}");
    assert!(!result.stdout.contains("container image"), "{result:?}");

    tmp.write("motd", "hello\nagain\n");
    for flag in ["--on=n1", "--exec=echo answer"] {
        let result = tmp.run(&[&replay[..], &["--break-at=300ms", flag]].concat());
        for part in ["  recorded   {", "  now        {", "/motd: was 6 bytes", "container image"] {
            assert!(result.code == 7 && result.stdout.contains(part), "{part}: {result:?}");
        }
        assert!(!tmp.path(".squall/cores").exists() && !result.stdout.contains("answer"));
    }
    assert!(tmp.run(&["inspect", ".squall/diverged.jsonl.zst"]).stdout.contains("again"));
}

#[test]
fn replay_that_diverges_with_the_same_files_says_what_was_compared() {
    let tmp = with_recorded_script("server-same-files");
    forge(&tmp, "t.jsonl", "\"seed\":1,", "\"seed\":2,");
    let result = tmp.run(&["replay", "forged.jsonl", "--trust=server:sh.toml"]);
    assert_eq!(result.code, 7, "{result:?}");

    let words = result.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in ["the processor", "No program or file differs", "nondeterministic"] {
        assert!(words.contains(part), "{part}: {result:?}");
    }
    assert!(!words.contains("container") && !words.contains("has changed"), "{result:?}");

    // Every x86-64 processor has this feature.
    let trace = std::fs::read_to_string(tmp.path("t.jsonl")).expect("the trace exists");
    assert!(trace.contains(" sse2 "));
}

#[test]
fn command_runs_at_any_moment_of_a_replay() {
    let tmp = with_recorded_script("server-exec");
    let events = tmp.run(&["inspect", "t.jsonl"]).stdout;
    let last = events.lines().last().and_then(|line| line.split(' ').next()).expect("an event");

    for (moment, machine, script, code, stdout, stderr) in [
        ("200ms", "n1", "cat state; kill -QUIT $MAINPID", 0, "7\n", "n1  my stacks"),
        (last, "n1", "sleep 3; echo {ip}; kill -QUIT $MAINPID", 0, "127.0.0.11\n", "n1  my stacks"),
        ("200ms", "operator", "uname -n; date +%S.%1N; exit 3", 1, "operator\n00.2\n", "status 3"),
        ("200ms", "n1", "kill -SEGV $$", 1, "", "verdict    pass"),
        ("200ms", "n1", "sleep 1000", 1, "", "ended with its server"),
        ("200ms", "operator", "sleep 1000", 1, "", "unfinished"),
        ("200ms", "n1", "echo {nope}", 2, "", "unknown placeholder"),
        ("200ms", "n2", "true", 2, "", "no node n2"),
        ("999s", "n1", "true", 2, "", "after the end"),
    ] {
        let result = tmp.run(&[
            "replay",
            "t.jsonl",
            "--break-at",
            moment,
            "--on",
            machine,
            "--exec",
            script,
        ]);
        assert!(result.code == code && result.stdout == stdout, "{script}: {result:?}");
        assert!(result.stderr.contains(stderr), "{script}: {result:?}");
    }
}

/// Returns a directory in which raftkv reads its local state, so that `lagging.toml` fails for most
/// seeds. Its pauses are harmless.
fn with_stale_reads(name: &str) -> TestDir {
    // Small values and fixed members shorten the trial.
    let text = raftkv().replace("GET /v1/kv/{key}", "GET /v1/kv/{key}?consistency=local");
    let dropped = ["join ", "add ", "remove ", "max-value-bytes "];
    let is_kept = |line: &&str| !dropped.iter().any(|key| line.starts_with(key));
    let text: String = text.split_inclusive('\n').filter(is_kept).collect();

    let tmp = directory(name, |_| format!("stale-reads = false\nmax-value-bytes = 1000\n{text}"));
    tmp.write(
        "lagging.toml",
        "about = 'A follower falls behind.'
        cluster = { nodes = 3, clients = 4 }
        net.delay = '100us'
        disk.sync = '100us'
        workload = { keys = 2, roam = 1, mix = { get = 3, put = 1 }, pace.closed.think = '100ms' }
        limits.duration = '3s'
        swarm = [{ pause = { every = '300ms', for = '1ms', target = 'any' } }]
        fault = [{ partition = { at = '2s', for = '1s', shape = 'isolate-follower' } }]",
    );
    tmp
}

#[test]
#[ignore = "slow"]
fn nightly_sweep_explains_failures_without_running_each_of_them_twice() {
    let tmp = with_stale_reads("server-sweep");
    let sweep = "sweep lagging.toml --sut server:kv.toml --seeds 0..3 --verify none --format json";
    let summary = crate::sweep::summary(&crate::sweep::run(&tmp, sweep));

    assert!(summary["fail"].as_u64() > Some(1) && summary["repeated"] == 0, "{summary}");
    let explanation = summary["signatures"][0]["explanation"].to_string();
    assert!(explanation.contains("had been written and synced"), "{explanation}");
}

fn assert_sweep_names_situations_not_tested(tmp: &TestDir) {
    let sweep = "sweep s.toml --sut server:kv.toml --seeds 1..2 --verify none -v";
    let output = crate::sweep::run(tmp, sweep).stdout;

    // The scenario changes the members.
    assert!(
        output.contains("not tested (never occurred): upgrade (see `previous-command`), task"),
        "{output}"
    );
    let words = output.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("large value, thread stall"), "{output}");
}

#[test]
#[ignore = "slow"]
fn nightly_failure_shrinks_to_a_case_that_fails_for_most_seeds() {
    let tmp = with_stale_reads("server-shrink");
    // A read is also stale just after the final power failure, which would need no fault at all.
    let run = "run lagging.toml --sut server:kv.toml --seed 1 --no-verify \
               --set node.reset-after=0s --set limits.final-power-failure=false";
    assert_eq!(crate::sweep::run(&tmp, run).code, 100);

    let result = crate::sweep::run(&tmp, "shrink latest -o small.case.toml --format json").json();
    let count = |table: &str, key: &str| result["details"][table][key].as_u64().expect(key);
    assert!(count("before", "faults") > 5 && count("before", "operations") > 50, "{result}");
    assert!(count("after", "faults") <= 3 && result["details"]["minimal"] == true, "{result}");
    assert!(2 * count("failure_rate", "failed") >= count("failure_rate", "seeds"), "{result}");

    // The case may also hold the full run, which keeps the setting that the shrinker has dropped.
    let case = std::fs::read_to_string(tmp.path("small.case.toml")).expect("the case was saved");
    let (shrunk, _) = case.split_once("[full-run]").unwrap_or((&case, ""));
    assert!(!shrunk.contains("reset-after =") && !case.contains("events-max"), "{case}");
}

#[test]
fn corpus_stores_a_relative_path_to_a_description_in_the_project() {
    let tmp = with_single_node("server-corpus");
    let description = tmp.path("kv.toml").canonicalize().expect("the description exists");
    let sut = format!("--sut=server:{}", description.display());
    assert_eq!(tmp.run(&["run", "s.toml", &sut, "--seed=1", "--trace=t.jsonl"]).code, 0);

    let result = tmp.run(&["corpus", "add", "t.jsonl"]);
    assert_eq!(result.code, 0, "{result:?}");

    let path = result.stdout.split_whitespace().nth(1).expect("the output names the case");
    let case = std::fs::read_to_string(tmp.path(path)).expect("the case was saved");
    assert!(case.contains("sut = \"server:kv.toml\""), "{case}");
}

#[test]
fn case_is_untested_if_its_faults_no_longer_take_place() {
    let tmp = with_single_node("server-late");
    let replay = |fault_at: &str| {
        let case = format!(
            "squall-case = '1.2'
            title = 'A stale read.'
            expect = {{ verdict = 'fail', signatures = ['linearizable/stale-read'] }}
            seed = 1
            failure-rate = {{ failed = 10, seeds = 10, actions = 1 }}
            sut = 'server:kv.toml'
            cluster = {{ nodes = 1, clients = 1 }}
            allow.first-start = false
            limits.duration = '1500ms'
            fault = [{{ optional = true, pause = {{ at = '{fault_at}', for = '50ms', node = 'n1' }} }}]"
        );
        tmp.write("a.case.toml", case);
        tmp.run(&["replay", "a.case.toml", "--trust=server:kv.toml", "--max-events=50k"])
    };

    let in_time = replay("1400ms");
    assert!(in_time.code == 7 && in_time.stdout.contains("did not occur in"), "{in_time:?}");
    let too_early = replay("0s");
    assert!(too_early.code == 6 && too_early.stdout.contains("had no effect"), "{too_early:?}");
}

#[test]
fn failures_and_notes_of_the_trial_are_in_every_format_of_a_summary() {
    let tmp = with_single_node("server-notes");
    let text = std::fs::read_to_string(tmp.path("kv.toml")).expect("the description exists");
    tmp.write("kv.toml", format!("check.command = ['false']\nspin-loops = ['absent']\n{text}"));

    let sweep = "sweep s.toml --sut server:kv.toml --seeds 1..2 --verify none --out s -v";
    let merge = "sweep merge s --junit s.xml --summary-md s.md --format json";
    let printed = [sweep, merge].map(|command| crate::sweep::run(&tmp, command).stdout);
    let saved = ["s.xml", "s.md", "s/report.html"]
        .map(|name| std::fs::read_to_string(tmp.path(name)).expect(name));
    for summary in printed.iter().chain(&saved) {
        assert!(summary.contains("trial-start") && summary.contains("spin-loops"), "{summary}");
    }

    // The page of a single run has the notes too, although its trace doesn't.
    let result = crate::sweep::run(&tmp, "run s.toml --sut server:kv.toml --seed 1 --format json");
    let account = &result.json()["details"]["account"];
    assert!(account.to_string().contains("spin-loops"), "{result:?}");
    let saved = std::fs::read_dir(tmp.path(".squall/runs")).unwrap().map(|run| run.unwrap().path());
    let page = saved.filter_map(|run| std::fs::read_to_string(run.join("report.html")).ok()).next();
    let page = crate::html_report::embedded_data(&page.expect("the failure has a page"));
    assert_eq!(page["about"]["account"], *account);
}

#[test]
fn trial_describes_a_violation_once_but_saves_each_of_its_traces() {
    let script = "echo 'http: panic serving 10.0.0.1:7: oops'; echo 'goroutine 7 [running]:'";
    let command = format!("\ncommand = ['sh', '-c', \"{script}; exec \\\"$@\\\"\", 'sh', ");
    let tmp = directory("server-repeated", |text| {
        format!("single-node = true\n{text}").replacen("\ncommand = [", &command, 1)
    });

    let result = crate::sweep::run(&tmp, "sweep manifest --sut server:kv.toml");
    assert_eq!(result.stderr.matches("found  sut/panic").count(), 1, "{result:?}");
    for name in ["start", "requests"] {
        assert!(tmp.path(&format!(".squall/trials/kv-trial-{name}.jsonl")).exists(), "{result:?}");
    }
}

#[test]
fn default_sweep_runs_each_basic_test_once_before_its_seeds() {
    let tmp = with_single_node("server-basic");
    let run = |command: &str| crate::sweep::run(&tmp, &format!("{command} --sut server:kv.toml"));

    // The shards divide the tests between them, and a resumed shard repeats none.
    let shards = ["1/2", "2/2", "1/2 --resume"]
        .map(|shard| run(&format!("sweep --seeds 7..7 --out s --shard {shard}")).stderr);
    assert_eq!(shards.each_ref().map(|log| log.matches("  ok  ").count()), [3, 2, 0], "{shards:?}");
    let merged = crate::sweep::run(&tmp, "sweep merge s --junit s.xml");
    assert!(merged.code == 0 && merged.stdout.contains("5 of 5 tests passed"), "{merged:?}");
    assert!(std::fs::read_to_string(tmp.path("s.xml")).unwrap().contains("graceful-stop (kv)"));

    // With a manifest, the sweep knows its tests however early the budget runs out.
    assert_eq!(run("sweep manifest --seeds 7..9 --out m.json").code, 0);
    let hurried = crate::sweep::run(&tmp, "sweep --manifest m.json --budget 1ns");
    for part in ["INCOMPLETE", "no finished run of ", "large-values", "swarm"] {
        assert!(hurried.stdout.contains(part), "{hurried:?}");
    }

    for (flags, has_tests) in
        [("--set disk.survive=1", true), ("--set theme=races", false), ("swarm", false)]
    {
        assert_eq!(
            run(&format!("sweep manifest {flags}")).stdout.contains("leader-crash"),
            has_tests
        );
    }
    assert_eq!(run("run power-failure --seed 1").code, 0);
    assert_eq!(run("run trial-requests --seed 1").code, 0);
    assert!(run("run five-voters").stderr.contains("doesn't apply"));
}

#[test]
fn violation_in_the_trial_fails_a_default_sweep_with_a_trace() {
    let edit = |text| format!("single-node = true\ncheck.command = ['false']\n{text}");
    let tmp = directory("server-trial-failure", edit);
    let sweep = crate::sweep::run(&tmp, "sweep --sut server:kv.toml --seeds 0 --out s");
    assert_eq!(sweep.code, 100, "{sweep:?}");
    assert!(sweep.stdout.contains("run trial-start --seed 1"), "{sweep:?}");

    for trace in ["s/traces/trial-start-1.jsonl.zst", ".squall/trials/kv-trial-start.jsonl"] {
        let replay = tmp.run(&["replay", trace]);
        assert!(replay.code == 100 && !replay.stdout.contains("diverge"), "{replay:?}");
    }
}

#[test]
#[ignore = "slow"]
fn nightly_setup_error_in_a_later_run_does_not_hide_earlier_violations() {
    // The trial adds no node, so it never runs this script.
    let keys = "check.command = ['false']
        join = ['--join']
        join-setup = ['false']
        add = { request = 'POST /add', body = '{id}', ok = '200' }
        remove = { request = 'POST /remove', body = '{id}', ok = '200' }";
    let tmp = directory("server-late-setup-error", |text| format!("{keys}\n{text}"));
    let sweep = crate::sweep::run(
        &tmp,
        "sweep trial-start add-node --sut server:kv.toml --seeds 1..2 -j 1",
    );
    assert_eq!(sweep.code, 100, "{sweep:?}");
    assert!(sweep.stdout.contains("run trial-start --seed 1"), "{sweep:?}");
    assert!(sweep.stdout.contains("setup error in add-node seed 1"), "{sweep:?}");
}

#[test]
#[ignore = "needs Python"]
fn python_workflow_comments_with_a_command_that_has_quotes() {
    let tmp = TestDir::empty("init-python-workflow");
    let workflow = crate::init::generate_workflow(&tmp, &["--python"]);
    let adapter = std::fs::read_to_string(tmp.path("adapter.py")).expect("cannot read the adapter");
    tmp.write("adapter.py", adapter.replace("self.emit(\"sync\", path=\"wal\")", "1 / 0"));

    let commands = crate::init::fail_pull_request(&tmp, &workflow, "--seeds 1");
    assert!(commands[0].contains(" --sut 'exec:python3 -S adapter.py'"), "{commands:?}");
}

#[test]
#[ignore = "needs Python"]
fn abandoned_seed_of_a_correct_system_has_no_violation() {
    // The system reports its configuration, which lacks the learner that it doesn't support.
    let tmp = TestDir::empty("server-python-abandoned");
    assert_eq!(tmp.run(&["init", "--python"]).code, 0);
    let limits =
        "limits = { duration = '10h', events-max = 1_000_000_000, steps-max = 1_000_000_000 }";
    tmp.write("s.toml", format!("about = 'x'\ncluster = {{ nodes = 3, learners = 1 }}\n{limits}"));

    let sut = "--sut=exec:python3 -S adapter.py";
    let result = run_out_of_budget(&tmp, &["sweep", "s.toml", sut, "--seeds=1..2"], |result| {
        result.stdout.contains("abandoned s seed 1")
    });
    assert_eq!(result.code, 75, "{result:?}");
}

#[test]
#[ignore = "needs Python and socat"]
fn wrapper_in_the_guide_relays_a_socket_and_fetches_a_token() {
    let guide = include_str!("../../../book/src/reference/servers/starting.md");
    let mut blocks = guide.split("```").filter_map(|block| block.strip_prefix("toml,ignore\n"));
    let recipe = blocks.find(|block| block.contains("wrapper = ")).expect("the guide has a recipe");

    let tmp = TestDir::empty("server-recipe");
    let keys = "election-timeout = '100ms'\nrecovery-deadline = '2s'\nstale-reads = false";
    tmp.write("server.toml", format!("{recipe}{keys}"));
    tmp.write(
        "s.toml",
        "about = 'Short.'\ncluster = { nodes = 3, clients = 1 }\nlimits.duration = '100ms'",
    );
    for name in ["my-server", "my-client"] {
        tmp.write(name, concat!("#!/usr/bin/env python3\n", include_str!("../token-server.py")));
    }

    let line =
        "chmod +x my-* && PATH=$PWD:$PATH squall run s.toml --seed 1 --sut server:server.toml";
    let output = tmp.shell(line).output().expect("cannot start a shell");
    assert!(output.status.success(), "{output:?}");
}

/// A stand-in for `docker`, which logs the options of `run`, and runs its command on the host.
const DOCKER: &str = r#"#!/bin/sh
case $1 in
  image) echo "image@sha256:1234" ;;
  run) echo "$*" >> docker.log; while [ "$1" != -- ]; do shift; done; shift 2; exec sh "$@" ;;
esac"#;

#[test]
fn generated_workflow_runs_the_basic_tests_in_an_image_and_prints_how_to_replay_them() {
    let edit = |text: String| {
        let text = text.replace("1000", "70_000");
        format!("single-node = true\nenv.DEFECTS = 'truncates-values'\n{text}")
    };
    let tmp = directory("server-workflow", edit);
    let workflow = crate::init::generate_workflow(&tmp, &["--server"]);
    std::fs::rename(tmp.path("kv.toml"), tmp.path("server.toml")).unwrap();
    tmp.write("docker", DOCKER);
    let prepare = "install -D docker tools/docker; git init -q; git add .github server.toml";
    assert_eq!(run_step(&tmp, prepare).code, 0);

    let step = |name: &str| {
        let result = run_step(&tmp, step_script(&workflow["jobs"]["sweep"], name));
        assert_eq!(result.code, 0, "{name}: {result:?}");
        result.stdout
    };
    step("Pin the image");
    let commands = crate::init::fail_pull_request(&tmp, &workflow, "--seeds 0");
    assert!(commands[0].starts_with("squall run large-values "), "{commands:?}");

    let options = std::fs::read_to_string(tmp.path("docker.log")).unwrap();
    for option in ["--cap-drop ALL", "seccomp=.github/squall/seccomp.json", "-- image@sha256:1234"]
    {
        assert!(options.contains(option), "{options}");
    }

    // The archive is enough to follow the printed commands in another directory.
    step("Pack the traces, the programs and the sources");
    let printed = step("Print the replay commands");
    let lines = printed.lines().skip_while(|line| !line.starts_with("tar "));
    let script = Vec::from_iter(lines.take(2)).join("\n");
    let replay = run_step(&tmp, &format!("mkdir new; mv squall.tar new; cd new\n{script}"));
    assert!(replay.code == 100 && replay.stdout.contains("same hash"), "{printed}{replay:?}");
    for file in ["docker.log", ".squall/bin/squall", ".github/squall/seccomp.json"] {
        assert!(tmp.path("new").join(file).is_file(), "{file}");
    }
}

#[test]
fn every_failed_basic_test_has_its_own_trace() {
    let edit = |text| format!("single-node = true\ncheck.command = ['false']\n{text}");
    let tmp = directory("server-basic-traces", edit);
    let sweep =
        crate::sweep::run(&tmp, "sweep --sut server:kv.toml --seeds 0 --out s --junit j.xml");
    let junit = std::fs::read_to_string(tmp.path("j.xml")).unwrap();

    for test in ["trial-start", "power-failure", "graceful-stop"] {
        let command = format!("inspect s/traces/{test}-1.jsonl.zst --why");
        assert!(sweep.stdout.contains(&command) && junit.contains(&command), "{test}: {sweep:?}");
        assert_eq!(crate::sweep::run(&tmp, &command).code, 0);
    }
}

#[test]
fn failure_of_the_trial_is_reported_even_if_the_sweep_stops_right_after_it() {
    use std::io::{BufRead, BufReader};
    use std::process::Stdio;

    let edit = |text| format!("single-node = true\ncheck.command = ['false']\n{text}");
    let tmp = directory("server-trial-stopped", edit);
    let mut command = tmp.squall(&["sweep", "--sut=server:kv.toml", "--junit=j.xml"]);
    let mut squall = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(squall.stderr.take().unwrap()).lines().map(Result::unwrap);
    let found = lines.find(|line| line.contains("found  ")).expect("the trial has a failure");
    // The sweep announces itself once the trial is over.
    assert!(lines.any(|line| line.contains("sweep  ")));

    crate::test_dir::kill_command().arg(squall.id().to_string()).status().unwrap();
    assert_eq!(squall.wait().unwrap().code(), Some(100));
    let signature = found.split_whitespace().nth(1).unwrap();
    assert!(std::fs::read_to_string(tmp.path("j.xml")).unwrap().contains(signature));
}

#[test]
fn budget_ends_a_trial_and_replaces_the_reports() {
    let tmp = TestDir::empty("server-trial-budget");
    tmp.write(
        "stuck.toml",
        "command = ['sh', '-c', 'while :; do sleep 0.001; done']
         single-node = true\nelection-timeout = '10s'\nrecovery-deadline = '1h'\nlog.ready = 'ready'",
    );
    tmp.write("j.xml", "an earlier pass");

    let sweep = crate::sweep::run(&tmp, "sweep --sut server:stuck.toml --budget 1s --junit j.xml");
    assert!(sweep.code == 75 && sweep.stdout.contains("no finished run of swarm"), "{sweep:?}");
    assert!(std::fs::read_to_string(tmp.path("j.xml")).unwrap().contains("<skipped"));
}

#[test]
#[ignore = "slow"]
fn nightly_command_for_a_longer_deadline_lets_a_slow_server_pass() {
    // One server stalls before it has ever worked, which fails its trial, and one after a restart.
    for delay in ["sleep 8", "[ -e once ] && sleep 8; : > once; sync"] {
        let tmp = directory("server-longer-deadline", |text| {
            let wrapper = format!("command = ['sh', '-c', '{delay}; exec \"$@\"', 'sh', ");
            format!(
                "single-node = true\nrecovery-deadline = '3600ms'\n{}",
                text.replacen("command = [", &wrapper, 1)
            )
        });

        for command in ["sweep --seeds 0 -v", "run trial-start --seed 1"] {
            let result = crate::sweep::run(&tmp, &format!("{command} --sut server:kv.toml"));
            let output = result.stderr + &result.stdout;
            assert!(
                output.contains("may be a bug too; see `squall explain recovery-deadline`"),
                "{output}"
            );

            let retry =
                output.lines().rfind(|line| line.ends_with(" --set limits.recovery-deadline=36s"));
            let line = retry.expect("there is a command").trim_start();
            let retried = tmp.shell(line.trim_start_matches("if slow")).output().unwrap();
            assert!(retried.status.success(), "{retry:?}: {retried:?}");
        }
    }
}

#[test]
fn check_that_never_exits_has_its_output_and_a_trace() {
    // The trial has only three nodes, so it passes.
    let script = "echo comparing the ledgers; [ ! -d /squall/nodes/n4 ] || sleep 9999";
    let tmp = directory("server-stuck-check", |text| {
        format!("recovery-deadline = '4s'\ncheck.command = ['sh', '-c', '{script}']\n{text}")
    });
    tmp.write(
        "s.toml",
        "about = 'x'\ncluster = { nodes = 4, clients = 1 }\nlimits.duration = '200ms'",
    );

    let result = crate::sweep::run(&tmp, "run s.toml --seed 1 --sut server:kv.toml");
    assert!(
        result.code == 5 && result.stdout.contains("check: comparing the ledgers"),
        "{result:?}"
    );
    let events = tmp.run(&["inspect", "latest", "node:op"]).stdout;
    assert!(events.contains("starts check"), "{events}");
}

#[test]
fn exit_leads_to_its_explanation_and_not_to_a_line_that_would_hide_it() {
    let script = "[ -e once ] && { echo FATAL the log has gaps; exit 1; }; : > once; sync";
    let tmp = directory("server-exit-advice", |text| {
        let wrapper = format!("command = ['sh', '-c', '{script}; exec \"$@\"', 'sh', ");
        format!("single-node = true\n{}", text.replacen("command = [", &wrapper, 1))
    });

    for command in ["sweep trial-start --seeds 1..2 -v", "run trial-start --seed 1"] {
        let output = crate::sweep::run(&tmp, &format!("{command} --sut server:kv.toml")).stdout;
        assert!(!output.contains("expected-exits"), "{output}");

        let start = output.find("squall explain").expect(&output);
        let explained = tmp.shell(output[start..].lines().next().unwrap()).output().unwrap();
        assert!(String::from_utf8_lossy(&explained.stdout).contains("`expected-exits`"));
    }
}

#[test]
#[ignore = "slow"]
fn nightly_all_commands_agree_on_the_violations_of_replicas_that_differ() {
    let keys = "env.DEFECTS = 'replica-diverges'\nrecovery-deadline = '4s'";
    let tmp = directory("server-diverged", |text| format!("{keys}\n{text}"));
    let pause = "fault = [{ pause = { at = '1s', for = '400ms', target = 'follower' } }]";
    tmp.write(
        "s.toml",
        format!("about = 'x'\ncluster.clients = 1\nlimits.duration = '1500ms'\n{pause}"),
    );

    for command in ["run s.toml --seed 1 --sut server:kv.toml --trace t.jsonl", "check t.jsonl"] {
        let result = crate::sweep::run(&tmp, command);
        assert!(result.code == 100 && result.stdout.contains("convergence/diverged"), "{result:?}");
    }
}

#[test]
fn every_result_names_the_keys_that_relax_the_test() {
    let tmp = with_single_node("server-relaxed");
    let text = std::fs::read_to_string(tmp.path("kv.toml")).unwrap();
    tmp.write("kv.toml", format!("stop-status = 7\n{text}"));

    let commands = [
        "run s.toml --sut server:kv.toml --seed 1",
        "run s.toml --sut server:kv.toml --seed 1 --format json",
        "sweep s.toml --sut server:kv.toml --seeds 1..2 --verify none --out s",
        "sweep merge s --junit s.xml --summary-md s.md --format json",
    ];
    let printed = commands.map(|command| crate::sweep::run(&tmp, command).stdout);
    let saved = ["s.xml", "s.md", "s/report.html"]
        .map(|name| std::fs::read_to_string(tmp.path(name)).expect(name));
    for result in printed.iter().chain(&saved) {
        assert!(result.contains("single-node") && result.contains("stop-status = 7"), "{result}");
    }
}

#[test]
fn run_and_sweep_have_the_same_note_on_an_outage() {
    // The first start of the server freezes for a while, without any fault.
    let script = "[ -e once ] && exec \"$@\"; : > once; sync; \"$@\" & server=$!; \
                  sleep 8; kill -STOP $server; sleep 4; kill -CONT $server; wait";
    let tmp = directory("server-outage", |text| {
        let wrapper = format!("command = ['sh', '-c', '{script}', 'sh', ");
        format!("single-node = true\n{}", text.replacen("command = [", &wrapper, 1))
    });
    let scenario = "about = 'Quiet.'\ncluster = { nodes = 1, clients = 1 }\nlimits.duration = '13s'
        workload = { keys = 1, pace = { closed = { think = '300ms' } } }";
    tmp.write("s.toml", scenario);

    let outage = |command: &str| {
        let result = crate::sweep::run(&tmp, &format!("{command} --sut server:kv.toml"));
        assert_eq!(result.code, 0, "{result:?}");
        let (_, note) = result.stdout.split_once("outage").unwrap_or_else(|| panic!("{result:?}"));
        Vec::from_iter(note.split_whitespace()).join(" ")
    };
    let in_run = outage("run s.toml --seed 1");
    let in_sweep = outage("sweep s.toml --seeds 1..2 --verify none");
    let (sentence, _) = in_sweep.split_once(", although").expect(&in_sweep);
    assert!(in_run.starts_with(sentence), "{in_run}\n{in_sweep}");
}

#[test]
fn known_failure_in_a_fresh_trial_is_never_called_new() {
    let edit = |text| format!("single-node = true\ncheck.command = ['false']\n{text}");
    let tmp = directory("server-trial-known", edit);
    let sweep = |signature: &str| {
        let _ = std::fs::remove_dir_all(tmp.path(".squall"));
        let entry = format!("name = 'old'\nreason = 'Reported.'\nsignatures = ['{signature}']");
        tmp.write("known.toml", format!("[[failure]]\n{entry}"));
        let line = "sweep swarm --seeds 0 --sut server:kv.toml --known-failures known.toml";
        crate::sweep::run(&tmp, &format!("{line} --max-fail 1"))
    };

    let known = sweep("sut/assertion#check*");
    assert!(known.code == 0 && known.stderr.contains("known  old in trial-start"), "{known:?}");
    assert!(!known.stderr.contains("found  ") && !known.stderr.contains("warning"), "{known:?}");

    let new = sweep("sut/halt*");
    assert!(new.code == 100 && new.stderr.contains("found  sut/assertion#check"), "{new:?}");
}

#[test]
fn violation_that_only_the_trial_gets_to_causes_no_warning() {
    let keys = "single-node = true\nworkload.command = ['false']\ncheck.command = ['false']";
    let tmp = directory("server-trial-stopped-early", |text| format!("{keys}\n{text}"));
    let line = "sweep swarm --seeds 0 --sut server:kv.toml --set limits.stop-on-violation=true";

    let result = crate::sweep::run(&tmp, line);
    assert!(result.code == 100 && !result.stderr.contains("--max-fail"), "{result:?}");
}
