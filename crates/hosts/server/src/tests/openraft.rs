//! Tests of the observer for openraft 0.9, in a real server with correct and incorrect storage.

use squall_system::{RaftEvent, RaftEventKind, RaftTerm};
use squall_trace::{EventKind, Exemption, Status, Verdict};

use super::states::{KNOWN_COUNT, assert_known_field_hides_no_other};
use super::{Run, example_path, load, run};
use crate::Server;

const DESCRIPTION: &str = include_str!("../../examples/openraft-fixture/fixture.toml");

const KNOWN_FAILURES: &str =
    include_str!("../../../../sdk/openraft/src/observer/known-failures-0.9.toml");

/// Faults that cause an election, a truncation, a snapshot from the leader and recoveries.
const FAULTS: &str = "fault = [
    { partition = { at = '500ms', for = '1500ms', shape = 'isolate-leader' } },
    { crash = { at = '2800ms', for = '100ms', target = 'all' } },
]";

const CHANGES: &str = "fault = [
    { reconfigure = { at = '500ms', for = '60m', add = ['n4'] } },
    { reconfigure = { at = '1500ms', for = '60m', remove = ['n1'] } },
    { reconfigure = { at = '2500ms', for = '60m', remove = ['n3'] } },
]";

fn server(options: &str, keys: &str) -> Server {
    let program = example_path("openraft-fixture");
    let options: String = options.split(' ').map(|option| format!(", '{option}'")).collect();
    let command = format!("command = ['{program}', '{{ip}}', '{{cluster}}'{options}]");
    let description = DESCRIPTION.lines().filter(|line| !line.starts_with("command"));
    let description = description.collect::<Vec<_>>().join("\n");
    load(&format!("{command}\n{description}\n{keys}")).unwrap_or_else(|error| panic!("{error}"))
}

fn run_cluster(options: &str, seed: u64, faults: &str) -> Run {
    let settings = [
        ("cluster.nodes", "3"),
        ("cluster.spares", "1"),
        ("cluster.clients", "2"),
        ("limits.duration", "3500ms"),
        ("workload.value-bytes", "12"),
        ("workload.pace.closed.think", "40ms"),
        ("workload.attempt-timeout", "150ms"),
        ("disk.survive", "0"),
        // The second alternative takes a snapshot every 5 entries.
        ("node.snapshot-entries", "2"),
        ("limits.recovery-deadline", "10s"),
    ];
    run(&server(options, ""), seed, faults, &settings)
}

fn raft_events(run: &Run) -> impl Iterator<Item = RaftEvent> {
    run.events.iter().filter_map(|event| match event {
        EventKind::Raft { raft_event, .. } => Some(*raft_event),
        _ => None,
    })
}

fn has_reported(run: &Run, kind: RaftEventKind) -> bool {
    raft_events(run).any(|event| event.kind() == kind)
}

fn labels(run: &Run) -> Vec<String> {
    run.report.verdict.violations().iter().map(|violation| violation.label()).collect()
}

#[test]
fn correct_storage_raises_no_alarm() {
    for option in ["plain", "durable-state"] {
        let run = run_cluster(option, 1, FAULTS);
        assert_eq!(run.report.verdict, Verdict::Pass, "{option}");
        for kind in [RaftEventKind::SnapshotInstalled, RaftEventKind::Compact] {
            assert!(has_reported(&run, kind), "{option}: {kind:?}");
        }

        let has_resumed = run.events.iter().any(|event| {
            matches!(event, EventKind::Exempt { applied } if applied.exemption == Exemption::ResumedLeader)
        });
        assert!(has_resumed, "{option}");
    }
}

#[test]
fn node_may_fall_behind_again_while_it_installs_a_snapshot() {
    let faults = "fault = [
        { partition = { at = '500ms', for = '700ms', shape = 'isolate-n1' } },
        { partition = { at = '1500ms', for = '700ms', shape = 'isolate-n1' } },
    ]";
    let run = run_cluster("slow-install", 1, faults);
    assert_eq!(run.report.verdict, Verdict::Pass);

    let is_installed = |event: &RaftEvent| event.kind() == RaftEventKind::SnapshotInstalled;
    assert!(raft_events(&run).filter(is_installed).count() >= 2);
}

#[test]
fn members_can_change() {
    let run = run_cluster("plain", 1, CHANGES);
    assert_eq!(run.report.verdict, Verdict::Pass);
    let changes = run.events.iter().filter(|event| matches!(event, EventKind::AdminDone { .. }));
    assert!(changes.count() >= 3);

    // All founders campaign in the first term, so the run has tested the order of their IDs.
    let mut first_terms = std::collections::BTreeSet::new();
    for event in raft_events(&run) {
        if let RaftEvent::Vote { term, .. } = event
            && RaftTerm(term).number() == 1
        {
            first_terms.insert(RaftTerm(term).to_string());
        }
    }
    assert_eq!(Vec::from_iter(first_terms), ["1/n1", "1/n2", "1/n3"]);
}

#[test]
#[ignore = "slow"]
fn nightly_mistakes_in_the_storage_are_found() {
    for (option, expected) in [
        ("forget-vote", "vote-persistence/forgotten"),
        ("no-sync", "log-persistence/forgotten"),
        ("forget-members", "sut/assertion#storage-contract"),
        ("purge-more", "sut/assertion#storage-contract"),
        ("discard-installed", "sut/assertion#snapshot-is-current"),
        ("keep-state", "snapshot-prefix/differs"),
    ] {
        let found = labels(&run_cluster(option, 1, FAULTS));
        assert!(found.iter().any(|label| label.contains(expected)), "{option}: {found:?}");
    }
}

#[test]
fn known_difference_in_one_field_does_not_hide_another() {
    assert_known_field_hides_no_other(|options| {
        run_cluster(options, 1, &format!("{FAULTS}{KNOWN_COUNT}"))
    });
}

#[test]
fn known_failures_cover_an_early_purge_but_not_a_lost_snapshot() {
    // The former leader needs a snapshot when it returns, and crashes while it installs that.
    let faults = format!(
        "fault = [
            {{ partition = {{ at = '500ms', for = '1500ms', shape = 'isolate-leader' }} }},
            {{ crash = {{ at = '2600ms', for = '100ms', target = 'all' }} }},
        ]\n{KNOWN_FAILURES}"
    );
    let new_violations = |options| {
        let run = run_cluster(options, 1, &faults);
        assert!(labels(&run).contains(&"snapshot-prefix/compacted-beyond".to_owned()), "{options}");
        let violations = run.report.verdict.violations().iter();
        let new = violations.filter(|violation| violation.status == Status::New);
        new.map(|violation| violation.label()).collect::<Vec<_>>()
    };

    assert_eq!(new_violations("slow-install"), [""; 0]);
    let found = new_violations("slow-install forget-snapshot");
    assert!(found.contains(&"snapshot-prefix/lost".to_owned()), "{found:?}");
}

#[test]
fn known_failures_cover_a_removal_that_blocks_elections() {
    // The leader is cut off just as it appends the configuration that it is no longer part of.
    let faults = format!(
        "fault = [
            {{ load = {{ at = '0s', for = '2s', pace = 'none' }}, optional = true }},
            {{ reconfigure = {{ at = '300ms', for = '60m', remove = ['n1'] }} }},
            {{ partition = {{ when = 'k:raft.conf index:4', for = '1s', shape = 'isolate-n1' }} }},
        ]\n{KNOWN_FAILURES}"
    );

    // The cluster needs a leader even if it has no client.
    for clients in ["1", "0"] {
        let settings = [
            ("cluster.nodes", "2"),
            ("cluster.clients", clients),
            ("limits.duration", "2s"),
            ("limits.recovery-deadline", "3s"),
        ];
        let run = run(&server("plain", ""), 1, &faults, &settings);
        let [violation] = run.report.verdict.violations() else { panic!("{:?}", labels(&run)) };
        let entry = "openraft-uncommitted-removal-blocks-elections";
        assert_eq!(violation.status.known_as(), Some(entry));
    }
}

/// Returns the signature of each violation of a run, with the known failure that it counts as.
fn judged(run: &Run) -> Vec<(String, Option<&str>)> {
    let violations = run.report.verdict.violations().iter();
    violations
        .map(|violation| (violation.signature.to_string(), violation.status.known_as()))
        .collect()
}

#[test]
fn known_failures_cover_the_exit_after_an_early_purge() {
    // The former leader has committed entries that its last snapshot lacks, and needs them to restart.
    let faults = format!(
        "fault = [
            {{ partition = {{ at = '900ms', for = '1500ms', shape = 'isolate-leader' }} }},
            {{ crash = {{ when = {{ event = 'k:log \"before a snapshot covers it\"', after = '100ms' }}, for = '100ms', target = 'subject' }} }},
        ]\n{KNOWN_FAILURES}"
    );

    // In some seeds, the leader's last snapshot happens to have all of them.
    assert!((1..=5).any(|seed| {
        let run = run_cluster("slow-install", seed, &faults);
        judged(&run).iter().any(|(_, known)| *known == Some("openraft-cannot-read-purged-entries"))
    }));
}

#[test]
fn known_failures_do_not_cover_a_stall_long_after_a_removal() {
    // The leader is deposed during its removal, but the other two carry on. After a restart,
    // they need another election.
    let faults = format!(
        "fault = [
            {{ load = {{ at = '0s', for = '4s', pace = 'none' }} }},
            {{ reconfigure = {{ at = '300ms', for = '60m', remove = ['n1'] }} }},
            {{ partition = {{ when = 'k:raft.conf index:4', for = '1s', shape = 'isolate-n1' }} }},
            {{ crash = {{ at = '2s', for = '50ms', target = 'all' }} }},
            {{ partition = {{ at = '2100ms', for = '900ms', pairs = [['n2', 'n3']] }} }},
        ]\n{KNOWN_FAILURES}"
    );
    let settings =
        [("cluster.nodes", "3"), ("limits.duration", "4s"), ("limits.recovery-deadline", "16s")];
    let run = run(&server("no-votes-after-restart", ""), 1, &faults, &settings);

    run.assert_logged(
        "squall observer: an election began before this node had applied its removal",
    );
    assert_eq!(judged(&run), [("liveness/no-leader".to_owned(), None)]);
}

#[test]
fn known_failures_cover_a_deposed_leader_that_replicates() {
    // Only n2 gets the leader's last entries. By the time that the leader tries n2 again, its
    // successor has replaced them. The leader only backs off if its connection is reset.
    let faults = format!(
        "fault = [
            {{ partition = {{ at = '800ms', for = '1600ms', groups = [['leader', 'n2'], ['rest']] }} }},
            {{ crash = {{ at = '1s', for = '1700ms', node = 'n2', how = 'kill' }} }},
        ]\n{KNOWN_FAILURES}"
    );
    let settings = [
        ("cluster.nodes", "5"),
        ("cluster.clients", "3"),
        ("limits.duration", "3500ms"),
        ("limits.recovery-deadline", "3s"),
        ("limits.final-power-failure", "false"),
        ("workload.keys", "1"),
        ("workload.mix", "{ put = 1 }"),
        ("workload.pace.closed.think", "100ms"),
        ("workload.attempt-timeout", "150ms"),
        // The last alternative leaves snapshots to the application, which takes none.
        ("node.snapshot-entries", "4"),
    ];

    // The leader has to have further entries for n2, which depends on where the clients are.
    let server = server("long-backoff passive-127.0.0.12", "");
    let known = ("log-matching/diverged".to_owned(), Some("openraft-deposed-leader-replicates"));
    assert!((1..=5).any(|seed| judged(&run(&server, seed, &faults, &settings)).contains(&known)));
}

#[test]
fn known_failures_do_not_cover_a_network_that_skips_an_entry() {
    // Without snapshots, the follower catches up with a request that has several entries.
    let fault = "fault = [{ crash = { at = '500ms', for = '300ms', target = 'follower' } }]";
    let run = run_cluster("skip-entry no-snapshots", 1, &format!("{fault}\n{KNOWN_FAILURES}"));
    assert!(judged(&run).contains(&("log-matching/gap".to_owned(), None)), "{:?}", judged(&run));
}

#[test]
fn ids_with_an_unknown_order_are_a_setup_error() {
    let error = server("reversed-ids", "").try_out(None).unwrap_err().to_string();
    assert!(error.contains("`sort_key`"), "{error}");
}

#[test]
fn snapshots_stay_off_if_the_application_has_disabled_them() {
    let run = run_cluster("no-snapshots", 1, "");
    assert!(!has_reported(&run, RaftEventKind::SnapshotTaken));
    run.assert_logged("squall observer: snapshots stay off, because `snapshot_policy` is `Never`");
}

#[test]
fn one_of_several_groups_can_be_observed() {
    for (group, has_entries) in [("values", true), ("idle", false)] {
        let server = server("two-groups", &format!("env.SQUALL_RAFT_GROUP = '{group}'"));
        let run = run(&server, 1, "", &[]);
        assert!(has_reported(&run, RaftEventKind::Recovered), "{group}");
        assert_eq!(has_reported(&run, RaftEventKind::Append), has_entries, "{group}");
    }
}
