//! Tests of the observer for raft-rs, in a real server with correct and incorrect `Ready` loops.

use squall_system::{RaftEvent, RaftEventKind};
use squall_trace::{CheckId, EventKind, HealthCheck, HealthResult, Verdict};

use super::basic::run_basic;
use super::states::{KNOWN_COUNT, assert_known_field_hides_no_other};
use super::{Run, example_path, load, run, simulate, swarm_plans};
use crate::Server;

const DESCRIPTION: &str = r#"
election-timeout = "100ms"
port = 80
join = ["join"]
get = { request = "GET /{key}", ok = "200 {value}", absent = "404", refused = "421" }
put = { request = "PUT /{key}/{value}", ok = "200", refused = "421" }
add = { request = "PUT /add/{ip}", ok = "200", refused = "421" }
remove = { request = "PUT /remove/{ip}", ok = "200", refused = "421" }
raft-events = [
  "recovered", "role", "vote", "append", "truncate", "persisted", "commit", "apply", "conf",
  "snapshot_installed",
]
"#;

/// Faults that cause elections, a truncation, snapshots and a recovery.
const FAULTS: &str = "fault = [
    { partition = { at = '500ms', for = '500ms', shape = 'isolate-leader' } },
    { crash = { at = '1300ms', for = '100ms', target = 'leader' } },
]";

const CHANGES: &str = "fault = [
    { reconfigure = { at = '500ms', for = '60m', add = ['n4'] } },
    { membership = { at = '1200ms', for = '60m', kind = 'remove', voters = [2, 3] } },
]";

const SETTINGS: [(&str, &str); 9] = [
    ("cluster.nodes", "3"),
    ("cluster.spares", "1"),
    ("cluster.clients", "2"),
    ("limits.duration", "2s"),
    ("workload.value-bytes", "12"),
    ("workload.pace.closed.think", "20ms"),
    ("workload.attempt-timeout", "150ms"),
    ("disk.survive", "0"),
    ("limits.recovery-deadline", "5s"),
];

/// Two tasks, of which the second recreates the row that the first deletes.
const TASKS: &str = "
tasks.delete-user.request = 'PUT /delete/user'
tasks.put-user.request = 'PUT /user/ann'
";

const SNAPSHOT_SETTING: &str = "
env.SQUALL_SNAPSHOT_ENTRIES = '{snapshot-entries}'
settings.snapshot-entries = [20, 5, 50]
";

fn server(options: &str, keys: &str) -> Server {
    load_fixture(options, &format!("{DESCRIPTION}{keys}"))
}

/// Loads the fixture without its observer, and with a `digest` instead.
fn black_box(options: &str, keys: &str) -> Server {
    let (requests, _) = DESCRIPTION.split_once("raft-events").unwrap();
    let view = "digest = { request = 'GET /digest', ok = '200 {digest}' }
                log.leader = 'leading in term {term}'";
    load_fixture(options, &format!("{requests}{view}\n{keys}"))
}

fn load_fixture(options: &str, keys: &str) -> Server {
    let options = options.replace(' ', "', '");
    let program = example_path("raft-rs-fixture");
    let command = format!("command = ['{program}', '{{ip}}', '{{cluster}}', '{options}']");
    load(&format!("{command}{keys}")).unwrap_or_else(|error| panic!("{error}"))
}

fn run_cluster(option: &str, seed: u64, faults: &str) -> Run {
    run(&server(option, ""), seed, faults, &SETTINGS)
}

fn has_reported(run: &Run, kind: RaftEventKind) -> bool {
    let is_of_kind = |event: &EventKind| match event {
        EventKind::Raft { raft_event, .. } => raft_event.kind() == kind,
        _ => false,
    };
    run.events.iter().any(is_of_kind)
}

#[test]
#[ignore = "slow"]
fn nightly_correct_loops_raise_no_alarm() {
    for option in ["plain", "async", "late-write", "slow-restore"] {
        let faulty = run_cluster(option, 1, FAULTS);
        assert_eq!(faulty.report.verdict, Verdict::Pass, "{option}");
        assert!(has_reported(&faulty, RaftEventKind::SnapshotInstalled), "{option}");

        let changed = run_cluster(option, 1, CHANGES);
        assert_eq!(changed.report.verdict, Verdict::Pass, "{option}");
        let changes =
            changed.events.iter().filter(|event| matches!(event, EventKind::AdminDone { .. }));
        assert!(changes.count() >= 2, "{option}");
    }
}

#[test]
fn two_snapshots_may_overtake_a_slow_state_machine() {
    let faults = "fault = [
        { partition = { at = '500ms', for = '400ms', shape = 'isolate-n3' } },
        { partition = { at = '1200ms', for = '400ms', shape = 'isolate-n3' } },
    ]";
    let run = run_cluster("slow-restore", 1, faults);
    assert_eq!(run.report.verdict, Verdict::Pass);

    // n3 has committed entries after the first snapshot, but only got to apply them after the second.
    let mut steps = String::new();
    for event in &run.events {
        let EventKind::Raft { node: 3, raft_event, .. } = event else { continue };
        match raft_event {
            RaftEvent::SnapshotInstalled { .. } => steps += "snapshot ",
            RaftEvent::Commit { .. } if !steps.ends_with("commit ") => steps += "commit ",
            RaftEvent::Apply { .. } => steps += "apply ",
            _ => {}
        }
    }
    assert!(steps.contains("snapshot commit snapshot"), "{steps}");
}

#[test]
fn snapshot_of_a_new_member_completes_the_join_without_compaction_events() {
    let settings = [&SETTINGS[..], &[("limits.join", "voter")]].concat();
    let joined = run(&server("plain", ""), 1, "", &settings);
    assert!(!has_reported(&joined, RaftEventKind::Compact));

    let join = joined.report.health.iter().find(|found| found.check == HealthCheck::Join);
    assert_eq!(join.map(|found| found.result), Some(HealthResult::Met));
}

#[test]
fn correct_loop_survives_the_removal_of_any_member() {
    let removals = (1..=3).map(|node| {
        format!(
            "fault = [{{ reconfigure = {{ at = '500ms', for = '60m', remove = ['n{node}'] }} }}]"
        )
    });
    for removal in removals {
        assert_eq!(run_cluster("plain", 1, &removal).report.verdict, Verdict::Pass, "{removal}");
    }
}

#[test]
#[ignore = "sweeps a real server"]
fn nightly_correct_loop_passes_a_sweep_of_procedures() {
    // The fixture sends a snapshot as one datagram, so all values together must fit in 64 KiB.
    let server = server("plain", "max-value-bytes = 500").try_out(None).unwrap();
    for plan in swarm_plans(&server, &[("theme", "procedures")], 20) {
        let result = squall_simulator::examine(&plan, |plan| simulate(&server, plan).report);
        assert_eq!(result.report.verdict, Verdict::Pass, "seed {}", plan.seed);
    }
}

#[test]
fn mistakes_in_the_loop_and_the_storage_are_found() {
    for (option, expected) in [
        ("early-send", "-quorum/not-durable"),
        ("forget-vote", "vote-persistence/forgotten"),
        ("no-sync", "log-persistence/forgotten"),
        ("drop-context", "sut/assertion#storage-contract"),
        ("keep-state", "state-machine-safety/"),
        ("skip-entry", "apply-order/gap"),
    ] {
        let mut found = Vec::new();
        let is_found = (1..=8).any(|seed| {
            let verdict = run_cluster(option, seed, FAULTS).report.verdict;
            found.extend(verdict.violations().iter().map(|violation| violation.label()));
            found.iter().any(|label| label.contains(expected))
        });
        assert!(is_found, "{option}: {found:?}");
    }
}

#[test]
fn known_difference_in_one_field_does_not_hide_another() {
    assert_known_field_hides_no_other(|options| {
        run_cluster(options, 1, &format!("{FAULTS}{KNOWN_COUNT}"))
    });
}

#[test]
fn slow_syncs_of_a_basic_test_expose_a_vote_that_is_sent_early() {
    let verdict = |option| run_basic(&server(option, ""), "power-failure").verdict;
    assert_eq!(verdict("plain"), Verdict::Pass);
    assert_eq!(verdict("early-send").signature().as_deref(), Some("election-quorum/not-durable"));
}

#[test]
#[ignore = "slow"]
fn nightly_basic_tests_read_each_change_of_the_durable_state_back() {
    let changes = [
        ("power-failure", &["forget-vote", "lose-last-entry"][..]),
        ("partition", &["keep-replaced"]),
        ("install-snapshot", &["empty-snapshot", "lose-first-entry", "empty-install"]),
        ("add-node", &["first-members"]),
    ];
    for (name, mistakes) in changes {
        let verdict = |option| run_basic(&server(option, SNAPSHOT_SETTING), name).verdict;
        assert_eq!(verdict("plain"), Verdict::Pass, "{name}");
        for mistake in mistakes {
            assert!(!verdict(mistake).violations().is_empty(), "{name} misses {mistake}");
        }
    }
}

#[test]
fn late_thread_of_a_basic_test_exposes_a_snapshot_with_later_entries() {
    // The thread is late by a quarter of the election timeout, which must be longer than a write takes.
    let keys = DESCRIPTION.replace("100ms", "200ms") + SNAPSHOT_SETTING;
    let verdict = run_basic(&load_fixture("late-snapshot", &keys), "install-snapshot").verdict;
    assert_eq!(verdict.signature().as_deref(), Some("snapshot-prefix/differs"));
}

#[test]
fn merged_snapshot_fails_a_basic_test_although_a_later_task_recreates_the_row() {
    let observed = |option| run_basic(&server(option, TASKS), "install-snapshot").verdict;
    assert_eq!(observed("plain"), Verdict::Pass);
    let merged = observed("merge-state");
    assert!(merged.violations()[0].is_from(CheckId::StateMachineSafety), "{merged:?}");

    let compared = |option| run_basic(&black_box(option, TASKS), "missed-task-delete-user").verdict;
    assert_eq!(compared("plain"), Verdict::Pass);
    assert_eq!(compared("merge-state").signature().as_deref(), Some("convergence/diverged"));
}

#[test]
fn restart_does_not_repair_a_merged_snapshot_before_the_digests_are_compared() {
    let delete = "delete = { request = 'PUT /delete/{key}', ok = '200', refused = '421' }";
    let verdict = run_basic(&black_box("merge-state", delete), "install-snapshot").verdict;
    assert_eq!(verdict.signature().as_deref(), Some("convergence/diverged"));
}

#[test]
fn log_of_snapshots_ends_the_writes_before_a_join_and_shows_its_snapshot() {
    let join = |events: &str| {
        let settings = [("cluster.nodes", "3"), ("cluster.spares", "1"), ("limits.join", "voter")];
        let report = run(&black_box("plain", events), 1, "", &settings).report;
        let join = report.health.iter().find(|found| found.check == HealthCheck::Join).unwrap();
        (join.result, report.history.operations.len())
    };
    let taking = "log.events.taking-snapshot = 'taking a snapshot'\n";
    let installing = "log.events.installing-snapshot = 'installing a snapshot'\n";

    let (unlogged, most_operations) = join("");
    let (logged, operations) = join(&[taking, installing].concat());
    assert_eq!([unlogged, logged], [HealthResult::NoSnapshot, HealthResult::Met]);
    assert!(operations + 150 < most_operations, "{operations} of {most_operations}");

    // A newcomer takes snapshots of its own, even if it has got the whole log.
    assert_eq!(join(taking).0, HealthResult::NoSnapshot);
}

#[test]
fn one_of_several_groups_can_be_observed() {
    let run_with =
        |keys: &str| run(&server("two-groups", keys), 1, "", &[("limits.duration", "1s")]);

    // Without a choice, the events of both groups are mixed.
    let mixed = run_with("");
    assert!(mixed.report.exemptions().contains_key(&squall_trace::Exemption::RaftRestart));
    assert!(mixed.message().contains("guide/several-groups.md"), "{}", mixed.message());

    for (group, has_entries) in [("values", true), ("idle", false)] {
        let run = run_with(&format!("env.SQUALL_RAFT_GROUP = '{group}'"));
        assert!(has_reported(&run, RaftEventKind::Recovered), "{group}");
        assert_eq!(has_reported(&run, RaftEventKind::Append), has_entries, "{group}");
    }
}

#[test]
fn voter_that_restarts_without_members_is_found() {
    let faults = "fault = [
        { reconfigure = { at = '500ms', for = '60m', add = ['n4'] } },
        { crash = { at = '1700ms', for = '100ms', node = 'n4' } },
    ]";
    assert_eq!(run_cluster("plain", 1, faults).report.verdict, Verdict::Pass);
    run_cluster("no-members", 1, faults).assert_fails("member-agreement/diverged");
}

#[test]
fn followers_that_miss_a_membership_change_are_found() {
    let addition = "fault = [{ reconfigure = { at = '500ms', for = '60m', add = ['n4'] } }]";
    for option in ["skip-change", "stale-members"] {
        run_cluster(option, 1, addition).assert_fails("member-agreement/diverged");
    }
}
