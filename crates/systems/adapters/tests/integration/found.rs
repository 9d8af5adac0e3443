//! End-to-end tests of the adapters binary: the saved library bugs still reproduce, and fixed
//! adapter bugs stay fixed.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "these tests start a real process"
)]

use std::fs;
use std::process::Command;

const KNOWN_BUGS: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../../traces/known-bugs/adapters");

/// Runs the binary, asserts that it exits with `code`, and returns its stdout.
pub(crate) fn run_adapters(code: i32, arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_squall-adapters"));
    let output = command.args(arguments).current_dir(env!("CARGO_TARGET_TMPDIR")).output();
    let output = output.expect("cannot start the binary");
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns the path of a regression case for a bug that was fixed in an adapter or in Squall.
fn case(name: &str) -> String {
    format!("{}/tests/cases/{name}.case.toml", env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn every_known_bug_reproduces_and_has_a_report() {
    let stdout = run_adapters(0, &["corpus", "verify", "--dir", KNOWN_BUGS]);
    for file in fs::read_dir(KNOWN_BUGS).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let Some(name) = name.strip_suffix(".case.toml") else { continue };
        assert!(stdout.contains(name), "{stdout}");
        let report = fs::read_to_string(format!("{KNOWN_BUGS}/{name}.md")).expect(name);
        for part in ["Versions", "Schedule", "Expected", "Observed", "Minimal code"] {
            assert!(
                report.contains(&format!("**{part}")),
                "the report for {name} has no {part} section"
            );
        }
    }
}

#[test]
fn explanation_cites_the_stale_vote() {
    let case = format!("{KNOWN_BUGS}/little-raft-0.2-counts-an-old-vote.case.toml");
    let why = run_adapters(0, &["inspect", &case, "--why"]);
    assert!(why.contains("by counting a vote that"), "{why}");
}

#[test]
fn cluster_grows_to_the_minimum_voter_count() {
    let run = ["run", "single-node", "--seed", "0", "--sut", "omnipaxos-0.2"];
    let stdout = run_adapters(0, &[&run[..], &["--trace", "two-voters.jsonl"]].concat());
    assert!(stdout.contains("it requires more voters"), "{stdout}");
    run_adapters(0, &["check", "two-voters.jsonl"]);
    run_adapters(0, &["replay", "two-voters.jsonl"]);
}

#[test]
fn sole_voter_may_commit_alone() {
    run_adapters(0, &["replay", &case("sole-voter-commits-alone")]);
}

#[test]
fn joining_node_can_vote_before_first_snapshot() {
    run_adapters(0, &["replay", &case("joining-node-votes")]);
}

#[test]
fn removed_nodes_do_not_cause_a_redirect_loop() {
    run_adapters(0, &["replay", &case("stale-leader-hints")]);
}

#[test]
fn leader_deposed_within_one_step_replies_to_clients() {
    run_adapters(0, &["replay", &case("short-lived-leader")]);
}

#[test]
fn persisting_commit_index_prevents_deadlock() {
    run_adapters(100, &["run", &case("saved-commit"), "--sut", "raft-0.7-no-saved-commit"]);
    run_adapters(0, &["replay", &case("saved-commit")]);
}
