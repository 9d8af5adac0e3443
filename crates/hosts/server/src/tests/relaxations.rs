//! Tests of the keys that relax the test of a server.

use super::{description, load};
use crate::RelaxingKey;

const DELETE: &str = "delete = { request = 'DELETE /{key}', ok = '204' }\n";
const APPEND: &str = "append = { request = 'POST /{key}/{value}', ok = '204' }\n";

/// Returns a line that sets `key` so that it relaxes the test, and one that doesn't.
fn examples(key: RelaxingKey) -> (&'static str, &'static str) {
    match key {
        RelaxingKey::MinNodes => ("min-nodes = 3", "min-nodes = 1"),
        RelaxingKey::MaxNodes => ("max-nodes = 3", ""),
        RelaxingKey::MaxUnavailable => ("max-unavailable = 3", ""),
        RelaxingKey::SingleNode => ("single-node = true", "single-node = false"),
        RelaxingKey::Volatile => ("volatile = true", "volatile = false"),
        RelaxingKey::SkipsSync => ("skips-sync = true", "skips-sync = false"),
        RelaxingKey::HalfQuorumCommits => {
            ("half-quorum-commits = true", "half-quorum-commits = false")
        }
        RelaxingKey::UnsyncedFiles => ("unsynced-files = ['uploads']", "unsynced-files = []"),
        RelaxingKey::MaxValueBytes => ("max-value-bytes = 100", ""),
        RelaxingKey::FirstStartFaults => {
            ("faults.first-start = false", "faults.first-start = true")
        }
        RelaxingKey::DamageFaults => ("faults.damage = false", "faults.damage = true"),
        RelaxingKey::TimerSlack => ("timer-slack = '5ms'", ""),
        RelaxingKey::RecoveryDeadline => ("recovery-deadline = '61s'", "recovery-deadline = '60s'"),
        RelaxingKey::MaxPause => ("max-pause = '10m'", "max-pause = '60m'"),
        RelaxingKey::AlwaysReplies => ("always-replies = false", "always-replies = true"),
        RelaxingKey::StaleReads => ("stale-reads = true", "stale-reads = false"),
        RelaxingKey::AutoJoin => ("auto-join = true", "auto-join = false"),
        RelaxingKey::ExpectedExits => ("expected-exits = ['lease expired']", ""),
        RelaxingKey::DiskErrorExits => ("disk-error-exits = ['no sync']", "disk-error-exits = []"),
        RelaxingKey::StopStatus => ("stop-status = 1", ""),
        RelaxingKey::RemovedLine => ("log.removed = 'removed'", ""),
        RelaxingKey::RestartAfterDiskError => {
            ("restart-after-disk-error = true", "restart-after-disk-error = false")
        }
    }
}

/// Returns the fixture's description with one more `line`.
fn with_line(line: &str) -> crate::Server {
    let text = description(&[]).replace("log = { leader = \"leading in term {term}\" }", "");
    load(&format!("{text}log.leader = 'leading'\n{line}")).unwrap()
}

/// Returns the notes on the description of `server`, one on each line.
fn notes(server: &crate::Server) -> String {
    server.describe_relaxations().iter().map(|note| format!("{note}\n")).collect()
}

#[test]
fn key_is_reported_only_if_its_value_relaxes_the_test() {
    for key in RelaxingKey::ALL {
        let (relaxing, strict) = examples(key);
        assert_eq!(with_line(strict).relaxing_keys(), [], "{strict}");

        let server = with_line(relaxing);
        let [(found, text)] = &server.relaxing_keys()[..] else { panic!("{relaxing}") };
        assert!(*found == key && text.contains(key.name()), "{relaxing}: {text}");
        assert!(notes(&server).contains(text));
    }
}

#[test]
fn missing_events_are_reported_unless_the_server_does_not_replicate() {
    let lacks_events = |line| notes(&with_line(line)).contains("`raft-events`");
    assert!(lacks_events(""));
    assert!(!lacks_events("single-node = true"));
    assert!(lacks_events("raft-events = ['commit']"));

    let with_events = |more: &str| {
        let events = format!(
            "raft-events = ['recovered', 'role', 'vote', 'append', 'truncate', 'commit', 'apply', \
             'snapshot_installed', 'snapshot_taken', 'compact', 'conf', {more}]"
        );
        notes(&with_line(&[DELETE, APPEND, &events].concat()))
    };
    assert_eq!(with_events("'persisted'"), "");
    for check in ["events for: election-quorum", "spec/sync-skipped", "term-monotonic"] {
        assert!(with_events("").contains(check), "{check}");
    }
}

#[test]
fn cluster_has_five_voters_if_it_learns_its_size_and_is_reported_otherwise() {
    for (size, is_fixed) in [("3", true), ("{nodes}", false)] {
        let server = load(&description(&[]).replace("{cluster}", size)).unwrap();
        let sentence = notes(&server);
        assert_eq!(sentence.contains("no run has five voters"), is_fixed, "{sentence}");
        assert_eq!(server.description.can_start_with(5), !is_fixed);
    }
}

#[test]
fn missing_delete_and_append_are_reported() {
    for (lines, expected) in [
        ("", "without `delete` and `append`,"),
        (APPEND, "without `delete`,"),
        (DELETE, "without `append`,"),
    ] {
        let sentence = notes(&with_line(lines));
        assert!(sentence.contains(expected), "{sentence}");
    }
}
