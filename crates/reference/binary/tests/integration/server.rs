//! Tests of `--sut server:FILE`, on raftkv.

use crate::test_dir::{TestDir, example, scenarios};

/// A short run in which the leader, and then every node, loses power.
const SCENARIO: &str = "about = 'Power failures.'
cluster = { nodes = 3, clients = 2 }
workload = { keys = 2, pace = { closed = { think = '100ms' } } }
limits.duration = '1500ms'
[[fault]]
crash = { at = '1s', for = '100ms', target = 'leader' }
";

/// Returns a directory with [`SCENARIO`] and raftkv's description, to which `edit` is applied.
fn directory(name: &str, edit: impl Fn(String) -> String) -> TestDir {
    let tmp = TestDir::empty(name);
    let program = format!("{:?}, ", example("raftkv-fixture"));
    let text = include_str!("../../../raftkv/raftkv.toml").replacen("\"raftkv\", ", &program, 1);
    tmp.write("raftkv.toml", edit(text));
    tmp.write("s.toml", SCENARIO);
    tmp
}

#[test]
fn raftkv_survives_power_failures_and_replays_with_its_log() {
    let tmp = directory("server-replay", |text| text);
    let run = ["run", "s.toml", "--sut", "server:raftkv.toml", "--seed", "1", "--trace", "t.jsonl"];
    let result = tmp.run(&run);
    assert_eq!(result.code, 0, "{result:?}");
    let replay = tmp.run(&["replay", "t.jsonl"]);
    assert_eq!(replay.code, 0, "{replay:?}");
    let log = tmp.run(&["inspect", "t.jsonl", "k:log leader"]);
    assert!(log.stdout.contains("role changed"), "{log:?}");
}

#[test]
fn built_in_scenarios_adapt_to_the_server_but_overrides_do_not() {
    let tmp = directory("server-adapt", |text| text);
    let run = ["run", "swarm", "--sut", "server:raftkv.toml", "--seed", "1", "--dry-run"];
    let plan = tmp.run(&[&run[..], &["--format", "json", "--set", "limits.settle=7s"]].concat());
    let limits = &plan.json()["scenario"]["limits"];
    assert_eq!([&limits["duration"], &limits["settle"]], ["10s", "7s"], "{plan:?}");
}

#[test]
fn mistakes_in_the_setup_are_invalid_input() {
    for (from, to, expected) in [
        ("{ip}:9021", "{host}:9021", "--> raftkv.toml:7:"),
        ("--data-dir", "--data", "unexpected argument '--data'"),
    ] {
        let tmp = directory("server-mistake", |text| text.replace(from, to));
        let result = tmp.run(&["sweep", "--sut", "server:raftkv.toml"]);
        assert!(result.code == 2 && result.stderr.contains(expected), "{result:?}");
    }
}

#[test]
fn checked_in_server_schema_is_current() {
    let path = scenarios().join("../crates/tools/server/server.schema.json");
    let schema = TestDir::empty("server-schema").run(&["schema", "server"]).stdout;
    if std::env::var_os("SQUALL_RECORD").is_some() {
        std::fs::write(&path, &schema).expect("the schema is writable");
    }
    let is_current = std::fs::read_to_string(path).is_ok_and(|saved| saved == schema);
    assert!(is_current, "run with SQUALL_RECORD=1");
}
