//! End-to-end tests of the adapters binary: the saved library bugs still reproduce, and fixed
//! adapter bugs stay fixed.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "these tests start a real process"
)]

use std::fs;
use std::process::Command;

const FOUND: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../traces/known-bugs/zoo");

/// Runs the binary, asserts that it exits with `code`, and returns its stdout.
pub(crate) fn zoo(code: i32, arguments: &[&str]) -> String {
    let mut zoo = Command::new(env!("CARGO_BIN_EXE_zoo"));
    let output = zoo.args(arguments).current_dir(env!("CARGO_TARGET_TMPDIR")).output();
    let output = output.expect("cannot start the binary");
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns the path of a regression case for a bug that was fixed in an adapter or in Squall.
fn case(name: &str) -> String {
    format!("{}/tests/cases/{name}.case.toml", env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn every_case_fails_as_it_did_and_has_a_report() {
    let said = zoo(0, &["corpus", "verify", "--dir", FOUND]);
    for file in fs::read_dir(FOUND).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let Some(name) = name.strip_suffix(".case.toml") else { continue };
        assert!(said.contains(name), "{said}");
        let report = fs::read_to_string(format!("{FOUND}/{name}.md")).expect(name);
        for part in ["Versions", "Schedule", "Expected", "Observed", "Minimal code"] {
            assert!(
                report.contains(&format!("**{part}")),
                "the report for {name} has no {part} section"
            );
        }
    }
}

#[test]
fn a_vote_of_an_earlier_term_is_named_as_the_reason() {
    let case = format!("{FOUND}/little-raft-0.2-counts-an-old-vote.case.toml");
    let why = zoo(0, &["inspect", &case, "--why"]);
    assert!(why.contains("by a vote that"), "{why}");
}

#[test]
fn a_library_that_needs_two_voters_gets_them() {
    let run = ["run", "single-node", "--seed", "0", "--sut", "omnipaxos-0.2"];
    let said = zoo(0, &[&run[..], &["--trace", "two-voters.jsonl"]].concat());
    assert!(said.contains("it requires more voters"), "{said}");
    zoo(0, &["check", "two-voters.jsonl"]);
    zoo(0, &["replay", "two-voters.jsonl"]);
}

#[test]
fn a_leader_may_commit_alone_once_it_is_the_only_voter() {
    zoo(0, &["replay", &case("sole-voter-commits-alone")]);
}

#[test]
fn a_node_that_joins_can_vote_before_it_has_a_snapshot() {
    zoo(0, &["replay", &case("joining-node-votes")]);
}

#[test]
fn removed_nodes_cannot_send_a_client_round_in_a_circle() {
    zoo(0, &["replay", &case("stale-leader-hints")]);
}

#[test]
fn a_node_that_leads_only_within_one_turn_answers_its_clients() {
    zoo(0, &["replay", &case("short-lived-leader")]);
}

#[test]
fn a_saved_commit_keeps_a_cluster_alive() {
    zoo(100, &["run", &case("saved-commit"), "--sut", "raft-0.7-no-saved-commit"]);
    zoo(0, &["replay", &case("saved-commit")]);
}
