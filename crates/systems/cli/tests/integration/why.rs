//! Tests of the debugging workflow: following the `inspect` command that a failure prints.

use crate::test_dir::TestDir;

#[test]
fn the_failure_block_leads_to_the_cause() {
    let dir = TestDir::with_scenarios("why");
    let ran = dir.run(&["run", "raftexample", "--seed", "3", "--trace", "t.jsonl"]);
    assert_eq!(ran.code, 100, "{ran:?}");
    let line = ran.stdout.lines().find(|line| line.starts_with("  inspect"));
    let words: Vec<&str> =
        line.expect("the failure suggests an inspect command").split_whitespace().collect();
    let why = dir.run(&words[2..]);
    let sentence = why.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(why.code == 0 && sentence.contains("without asking whether"), "{why:?}");
    // Every kind of reference in the explanation is a valid `--why` target.
    let seq = why.stdout.split("seq ").nth(1).and_then(|rest| rest.split_whitespace().next());
    for target in [seq.expect("the explanation cites an event"), "n1", "n1@1", "n1>n2#1", "c1.1"] {
        let asked = dir.run(&["inspect", "t.jsonl", "--why", target]);
        assert!(asked.code == 0 && asked.stdout.contains("seq "), "{target}: {asked:?}");
    }
    let unknown = dir.run(&["inspect", "t.jsonl", "--why", "nothing"]);
    assert!(unknown.code == 2 && unknown.stderr.contains("an entry (n3@17)"), "{unknown:?}");
}

#[test]
fn lanes_stand_side_by_side() {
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
