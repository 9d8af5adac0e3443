//! Tests of the debugging workflow: following the `inspect` command that a failure prints.

use crate::test_dir::TestDir;

#[test]
fn suggested_inspect_command_explains_the_failure() {
    let dir = TestDir::with_scenarios("why");
    let explain = |seed: u64| {
        let seed = format!("--seed={seed}");
        let run = ["run", "raftexample", &seed, "--set=limits.duration=1s", "--trace", "t.jsonl"];
        let result = dir.run(&run);
        let line = result.stdout.lines().find(|line| line.starts_with("  inspect"))?;
        let reason = dir.run(&Vec::from_iter(line.split_whitespace().skip(2)));
        assert_eq!((result.code, reason.code), (100, 0), "{reason:?}");

        // A client's first write succeeds on a retry, because its first attempts find no leader.
        let message = reason.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        let blames_retry = message.contains(".1 as soon as it received it");
        (blames_retry && message.contains("absent (local read) from n")).then_some(reason)
    };
    let reason = (0..50).find_map(explain).expect("a read misses a client's first write");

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
