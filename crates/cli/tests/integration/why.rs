//! Tests of the debugging workflow: following the `inspect` command that a failure prints.

use crate::test_dir::TestDir;

#[test]
fn suggested_inspect_command_explains_the_failure() {
    let dir = TestDir::with_scenarios("why");
    let result = dir.run(&[
        "run",
        "raftexample",
        "--seed=3",
        "--set=limits.duration=1s",
        "--trace",
        "t.jsonl",
    ]);
    assert_eq!(result.code, 100, "{result:?}");
    let line = result.stdout.lines().find(|line| line.starts_with("  inspect"));
    let words: Vec<&str> =
        line.expect("the failure suggests an inspect command").split_whitespace().collect();
    let reason = dir.run(&words[2..]);
    let message = reason.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        reason.code == 0 && message.contains("op c1.2 returns ok -> absent (local read) from n4"),
        "{reason:?}"
    );
    // The write succeeded on a retry, after the first attempts found no leader.
    assert!(message.contains("n3 acknowledged op c4.1 as soon as"), "{reason:?}");
    // Every kind of reference in the explanation is a valid `--why` target.
    let seq = reason.stdout.split("seq ").nth(1).and_then(|rest| rest.split_whitespace().next());
    for target in [seq.expect("the explanation cites an event"), "n1", "n1@1", "n1>n2#1", "c1.1"] {
        let asked = dir.run(&["inspect", "t.jsonl", "--why", target]);
        assert!(asked.code == 0 && asked.stdout.contains("seq "), "{target}: {asked:?}");
    }
    let flag_first = dir.run(&["inspect", "--why", "t.jsonl"]);
    assert_eq!(flag_first.stdout, dir.run(&["inspect", "t.jsonl", "--why"]).stdout);
    assert!(dir.run(&["inspect", "--why"]).stderr.contains("missing <TARGET>"));
    let unknown = dir.run(&["inspect", "t.jsonl", "--why", "nothing"]);
    assert!(unknown.code == 2 && unknown.stderr.contains("an entry (n3@17)"), "{unknown:?}");
}

#[test]
fn lanes_show_one_column_per_node() {
    let dir = TestDir::with_scenarios("lanes");
    dir.run(&["run", "steady", "--seed", "4", "--trace", "t.jsonl"]);
    let lanes = dir.run(&["inspect", "t.jsonl", "--lanes"]);
    assert!(
        lanes.stdout.contains("n1     n2     n3") && lanes.stdout.contains(" L1 "),
        "{lanes:?}"
    );
    let messages = dir.run(&["inspect", "t.jsonl", "type:Vote k:msg.send", "--lanes"]);
    assert!(messages.stdout.contains("o--"), "{messages:?}");
}
