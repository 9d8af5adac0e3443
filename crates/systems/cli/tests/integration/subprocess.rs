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

/// Returns the `--sut` value for the `primary` example adapter, with an optional bug enabled.
fn primary(bug: &str) -> String {
    let path = crate::test_dir::example("primary-fixture");
    format!("exec:{} {bug}", path.display())
}

#[test]
fn subprocess_adapter_is_run_and_checked() {
    let tmp = TestDir::empty("exec");
    tmp.write("s.toml", SCENARIO);
    let run = |bug: &str| tmp.run(&["run", "s.toml", "--seed", "1", "--sut", &primary(bug)]);
    let result = run("");
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stderr.contains("  primary 1  "), "{result:?}");
    let result = run("stale");
    assert_eq!(result.code, 100, "{result:?}");
    assert!(
        result.stdout.contains("  linearizable/") && result.stdout.contains("same hash"),
        "{result:?}"
    );
    // The trace records the adapter's command line, so it can be replayed.
    assert_eq!(tmp.run(&["replay", "latest"]).code, 100);
}

#[test]
fn adapter_crash_or_protocol_error_is_a_failure() {
    let tmp = TestDir::empty("exec-dies");
    tmp.write("s.toml", SCENARIO);
    for (bug, expected) in [("die", "it dies of"), ("babble", "`shout`, expected one of")] {
        let result = tmp.run(&["run", "s.toml", "--seed", "1", "--sut", &primary(bug)]);
        assert_eq!(result.code, 100, "{result:?}");
        let unwrapped = result.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(unwrapped.contains("sut/panic ") && unwrapped.contains(expected), "{result:?}");
    }
}

#[test]
fn invalid_adapter_command_is_rejected() {
    let tmp = TestDir::empty("exec-bad");
    tmp.write("s.toml", SCENARIO);
    for (sut, reason) in [
        ("exec:", "missing path after `exec:`"),
        ("exec:./nowhere", "cannot start `./nowhere`"),
        ("exec:/bin/true", "`/bin/true` exited without responding"),
        ("exec:/bin/echo hello", "`/bin/echo` wrote invalid JSON"),
    ] {
        let result = tmp.run(&["run", "s.toml", "--sut", sut]);
        assert_eq!(result.code, 2, "{result:?}");
        assert!(result.stderr.contains(reason), "{result:?}");
    }
}
