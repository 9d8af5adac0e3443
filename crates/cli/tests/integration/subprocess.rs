//! Tests of subprocess adapters, where each node is a child process driven through pipes.

use crate::test_dir::TestDir;

const SCENARIO: &str = "about = 'a process'
[cluster]
nodes = 3
clients = 2
[workload]
keys = 2
mix = { put = 50, get = 50 }
pace = { closed = { think = '20ms' } }
[limits]
duration = '1s'
";

/// Returns the `--sut` value for the `primary` example adapter.
fn primary() -> String {
    format!("exec:{}", crate::test_dir::example("primary").display())
}

/// Writes a script that acts as a node, and that runs `command` on its first request after `boot`.
fn write_script(tmp: &TestDir, command: &str) {
    let script = r#"read line
        case $line in *describe*) echo '{"name":"sh","version":"1"}'; exit;; esac
        echo '{}'; read line"#;
    tmp.write("node.sh", format!("{script}\n{command}\nread line"));
}

#[test]
fn subprocess_adapter_is_run_and_checked() {
    let tmp = TestDir::empty("exec");
    tmp.write("s.toml", SCENARIO);
    let sut = primary();
    let run = ["run", "s.toml", "--seed", "1", "--sut", &sut, "-v"];
    let result = tmp.run(&run);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stderr.contains("  primary 1\n"), "{result:?}");
    assert_eq!(tmp.entries(), ["s.toml"], "a passing run is recorded, but saves nothing");
    let result = tmp.run(&[&run[..], &["--inject-bug", "stale"]].concat());
    assert_eq!(result.code, 100, "{result:?}");
    assert!(
        result.stdout.contains("  linearizable/") && result.stdout.contains("same hash"),
        "{result:?}"
    );
    // The trace records the adapter's command line, so it can be replayed.
    assert_eq!(tmp.run(&["replay", "latest"]).code, 100);
}

#[test]
fn failure_is_simulated_once_before_it_is_shown_and_once_to_verify_it() {
    let tmp = TestDir::empty("exec-simulations");
    tmp.write("s.toml", "about = 'One node.'\ncluster.nodes = 1\nlimits.duration = '1s'");

    // At each start, the node notes whether the failure has been printed.
    write_script(&tmp, "grep -c FAIL out.txt >> starts; exit 3");
    let line = "squall run s.toml --seed 1 --sut 'exec:sh node.sh' --stop-on-violation > out.txt";
    let status = tmp.shell(line).output().expect("cannot start the shell").status;
    assert_eq!(status.code(), Some(100));
    assert_eq!(std::fs::read_to_string(tmp.path("starts")).expect("it has started"), "0\n1\n");
    assert!(tmp.run(&["replay", "latest"]).stdout.contains("same hash"));
}

#[test]
fn verification_overrules_a_failure_that_has_been_shown() {
    let tmp = TestDir::empty("exec-nondeterministic");
    tmp.write("s.toml", "about = 'One node.'\ncluster.nodes = 1\nlimits.duration = '1s'");
    write_script(&tmp, "if [ -e odd ]; then rm odd; exit 3; fi; : > odd; echo garbage");
    let run = ["run", "s.toml", "--seed=1", "--sut=exec:sh node.sh", "--stop-on-violation"];

    let result = tmp.run(&run);
    let (failure, verdict) = result.stdout.split_once("\nNONDETERMINISTIC").expect("it differs");
    assert!(result.code == 8 && failure.starts_with("    FAIL  sut/"), "{result:?}");
    assert!(verdict.contains("the failure above did occur"), "{result:?}");

    let record = tmp.run(&[&run[..], &["--format=json"]].concat()).json();
    assert!(record["verdict"] == "nondeterministic" && record["verified"] == false, "{record}");
}

#[test]
fn built_in_scenario_is_stretched_to_a_fixed_election_timeout_but_overrides_are_not() {
    let tmp = TestDir::empty("exec-stretch");
    let description = r#"{"name":"sh","version":"1","fixed":{"election_timeout":1500000000}}"#;
    tmp.write("node.sh", format!("read line; echo '{description}'"));
    let plan = |flags: &[&str]| {
        let run = ["run", "membership", "--seed", "1", "--sut", "exec:sh node.sh", "--dry-run"];
        let result = tmp.run(&[&run, flags].concat());
        assert_eq!(result.code, 0, "{result:?}");
        result.stdout
    };

    // The first change is written for 800 ms, and lasts for a second.
    assert!(plan(&[]).contains(" 8.000s-18.000s "), "{}", plan(&[]));
    let pause = "fault=[{ pause = { at = '1s', for = '2s', node = 'n1' } }]";
    assert!(plan(&["--set", pause]).contains(" 1.000s-3.000s "));
}

#[test]
fn stderr_is_logged_once_with_its_node_and_time() {
    let tmp = TestDir::empty("exec-stderr");
    tmp.write("s.toml", SCENARIO);
    write_script(&tmp, "echo low on cheese >&2; exit 3");
    let run = ["run", "s.toml", "--seed", "1", "--sut", "exec:sh node.sh", "--stop-on-violation"];
    let records = |flags: &[&str]| {
        let result = tmp.run(&[&run, flags].concat());
        assert_eq!(result.code, 100, "{result:?}");
        let lines = result.stderr.lines().filter(|line| line.ends_with("stderr: low on cheese"));
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(records(&["--log", "warn"]), [""; 0]);
    let logged = records(&["--log", "info"]);
    assert!(
        logged.len() == 1 && logged[0].contains("s n") && logged[0].contains("INFO"),
        "{logged:?}"
    );
}

#[test]
fn crash_and_protocol_error_have_different_signatures() {
    let tmp = TestDir::empty("exec-dies");
    tmp.write("s.toml", SCENARIO);
    for (command, signature, expected) in [
        ("echo out of cheese >&2; exit 3", "sut/panic", "exit status: 3: out of cheese"),
        ("echo debugging", "sut/protocol-error", "not JSON: `debugging`"),
        (r#"echo '{"turn":0}'"#, "sut/protocol-error", "to turn 0 during turn 1"),
        ("echo {}; echo {}", "sut/protocol-error", "more than one line"),
        (
            r#"echo '{"effects":[{"reply":{"id":9,"done":true}}]}'"#,
            "sut/protocol-error",
            "request 9",
        ),
    ] {
        write_script(&tmp, command);
        let run = ["run", "s.toml", "--seed", "1", "--format", "json", "--sut", "exec:sh node.sh"];
        let result = tmp.run(&run);
        let violation = &result.json()["violations"][0];
        assert_eq!((result.code, &violation["sig"]), (100, &signature.into()), "{result:?}");
        assert!(
            violation["message"].as_str().is_some_and(|text| text.contains(expected)),
            "{result:?}"
        );
    }
}

#[test]
fn hang_limit_applies_to_adapters() {
    let tmp = TestDir::empty("exec-hangs");
    tmp.write("s.toml", SCENARIO);
    write_script(&tmp, "read line");
    let result =
        tmp.run(&["run", "s.toml", "--sut=exec:sh node.sh", "--hang-limit=1s", "--format=json"]);
    assert!(result.code == 100 && result.stdout.contains("line within 1s"), "{result:?}");
    assert_eq!(result.json()["violations"][0]["sig"], "sut/hung");
}

#[test]
fn conformance_shows_the_offending_exchange() {
    let tmp = TestDir::empty("exec-conformance");
    let result = tmp.run(&["conformance", &primary()]);
    assert!(result.code == 0 && result.stdout.contains("ok  chaos: "), "{result:?}");
    write_script(&tmp, r#"echo '{"effects":[{"send":{"to":99}}]}'"#);
    let result = tmp.run(&["conformance", "sh", "node.sh"]);
    assert_eq!(result.code, 100, "{result:?}");
    for expected in ["node 99", r#"> {"turn":1,"now":"#, r#"< {"effects":[{"send""#] {
        assert!(result.stdout.contains(expected), "{result:?}");
    }
}

#[test]
fn conformance_treats_a_missing_program_as_invalid_input() {
    let tmp = TestDir::empty("exec-conformance-missing");
    let result = tmp.run(&["conformance", "./missing"]);
    assert!(result.code == 2 && result.stderr.contains("./missing"), "{result:?}");
    assert_eq!(tmp.run(&["conformance", "true"]).code, 100);
}

#[test]
fn schema_command_prints_the_protocol_schema() {
    let schema = include_str!("../../../hosts/subprocess/protocol.schema.json");
    assert!(TestDir::empty("protocol-schema").run(&["schema", "protocol"]).stdout == schema);
}

#[test]
fn invalid_adapter_command_is_rejected() {
    let tmp = TestDir::empty("exec-bad");
    tmp.write("s.toml", SCENARIO);
    for (sut, reason) in [
        ("exec:", "missing path after `exec:`"),
        ("exec:./nowhere", "`./nowhere`: cannot start the process"),
        ("exec:/bin/true", "`/bin/true`: the process exited without responding"),
        ("exec:/bin/echo hello", "not JSON: `hello`"),
    ] {
        let result = tmp.run(&["run", "s.toml", "--sut", sut]);
        assert_eq!(result.code, 2, "{result:?}");
        assert!(result.stderr.contains(reason), "{result:?}");
    }
}

#[test]
fn sweep_never_reuses_results_of_a_changed_program() {
    let tmp = TestDir::empty("exec-stale");
    tmp.write("s.toml", SCENARIO.replace("'1s'", "'200ms'"));
    let working = format!("exec {}", crate::test_dir::example("primary").display());
    tmp.write("main.sh", ". ./node.sh");
    tmp.write("node.sh", &working);
    let sweep = |flags: &[&str]| {
        let sweep = ["sweep", "s.toml", "--seeds", "0..1", "--sut", "exec:sh main.sh"];
        tmp.run(&[&sweep, flags].concat())
    };
    let resumes = |flags| sweep(flags).stderr.contains("already complete");
    assert_eq!(sweep(&["--out", "out"]).code, 0);
    assert!(resumes(&["--out", "out", "--resume"]));

    // The manifest doesn't cover a file that the program loads. This edit keeps its description.
    let describe =
        "read line; case $line in *describe*) echo $line | (WORKING); exit;; esac; exit 3";
    tmp.write("node.sh", describe.replace("WORKING", &working));
    let result = sweep(&["--out", "out"]);
    assert!(result.code == 100 && result.stderr.contains("pass --resume"), "{result:?}");

    tmp.write("main.sh", &working);
    assert_eq!(sweep(&["--out", "out", "--resume"]).code, 2);
    for line in ["sweep merge out", "sweep --manifest out/manifest.json --out out --resume"] {
        let result = crate::sweep::run(&tmp, line);
        assert!(result.code == 2 && result.stderr.contains("main.sh has changed"), "{result:?}");
    }
}

#[test]
fn signal_to_every_process_is_not_blamed_on_the_node() {
    let tmp = TestDir::empty("subprocess-signal");
    tmp.write("s.toml", SCENARIO);
    // A job scheduler terminates the sweep, its worker and the node.
    let script = r#"read line
        case $line in *describe*) echo '{"name":"sh","version":"1"}'; exit;; esac
        mkdir sent && kill -TERM $(cut -d' ' -f4 /proc/$PPID/stat) $PPID; exit 1"#;
    tmp.write("node.sh", script);
    let result =
        tmp.run(&["sweep", "s.toml", "--sut", "exec:sh node.sh", "--seeds", "1..2", "-j1"]);

    // Whether the seed is listed as abandoned depends on which process reacts first.
    assert!(result.code == 75 && result.stdout.contains("0 failed, 0 passed"), "{result:?}");
}
