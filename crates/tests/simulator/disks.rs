//! Tests that every disk fault takes effect, that the scenario's limit on data loss is respected,
//! and that the built-in node reacts correctly.

use std::collections::BTreeSet;
use std::path::Path;

use squall_scenario::{DataLoss, DiskFaultKind, Scenario};
use squall_system::{DiskFault, EffectKind, RaftEvent};
use squall_trace::{Event, EventKind, Verdict};

#[expect(clippy::disallowed_methods, reason = "the test reads scenario files")]
fn scenario(name: &str) -> Scenario {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios");
    let text = std::fs::read_to_string(root.join(name)).expect("the scenario file exists");
    squall_scenario::parse_scenario(name, &text, &[])
        .unwrap_or_else(|p| panic!("{}", p.render(false)))
}

/// Returns a scenario with one disk fault on n2, followed by a crash of that node.
fn with_fault(fault: &str) -> Scenario {
    let text = format!(
        r#"
        name = "one"
        about = "One fault of a disk."
        cluster = {{ nodes = 3 }}
        limits = {{ duration = "4s" }}
        allow = {{ data-loss = 1 }}
        fault = [
          {{ disk = {{ at = "1s", node = "n2", {fault} }} }},
          {{ optional = true, crash = {{ at = "2s", for = "100ms", node = "n2" }} }},
        ]
        "#
    );
    squall_scenario::parse_scenario("one.toml", &text, &[])
        .unwrap_or_else(|p| panic!("{}", p.render(false)))
}

fn run(scenario: &Scenario, seed: u64) -> (squall_simulator::RunReport, Vec<Event>) {
    let mut events = Vec::new();
    let plan = squall_simulator::build_plan(scenario, seed);
    let report = squall_bugs::run(&plan, &mut |event| events.push(event.clone()));
    (report, events)
}

/// Returns the sequence of n2's starts, crashes and exit reasons.
fn lifecycle_of_n2(events: &[Event]) -> Vec<&'static str> {
    let of_n2 = |event: &Event| match &event.kind {
        EventKind::Start { node: 2, .. } => Some("start"),
        EventKind::Halt { node: 2, reason, .. } => Some(reason.name()),
        EventKind::Crash { node: 2, .. } => Some("crash"),
        _ => None,
    };
    events.iter().filter_map(of_n2).collect()
}

#[test]
fn disk_can_be_damaged_while_node_is_down() {
    for (fault, ends) in [
        ("what = \"wipe\"", vec!["start", "crash", "corrupt"]),
        ("what = \"wipe\", unnoticed = true", vec!["start", "crash", "start"]),
        ("what = \"bit-rot\", count = 1000", vec!["start", "crash", "corrupt"]),
    ] {
        let mut one = with_fault(&format!("for = \"50ms\", {fault}"));
        one.allow.silent_loss = 1;
        // Inject the disk fault between the crash and the restart.
        one.faults[0].at = 2_050_000_000;
        let (_, events) = run(&one, 1);
        let injected = events.iter().filter(|event| match &event.kind {
            EventKind::DiskFault { node: 2, what, .. } => {
                matches!(what, DiskFault::Wipe | DiskFault::BitRot)
            }
            _ => false,
        });
        let times: BTreeSet<u64> = injected.map(|event| event.at).collect();
        assert_eq!(times, BTreeSet::from([2_050_000_000]), "{fault}");
        let life = lifecycle_of_n2(&events);
        assert!(
            life.starts_with(&ends) || life == ["start", "crash", "start", "corrupt"],
            "{life:?}"
        );
    }
}

#[test]
fn slow_disk_reduces_sync_rate() {
    let (_, events) =
        run(&with_fault("for = \"1s\", what = \"slow\", times = 50, files = \"wal\""), 1);
    let syncs = |from: u64, to: u64| {
        let is_one = |event: &&Event| {
            matches!(&event.kind, EventKind::Disk { node: 2, act: EffectKind::Sync, .. })
        };
        events.iter().filter(|event| (from..to).contains(&event.at)).filter(is_one).count()
    };
    let [healthy, slow] = [syncs(500_000_000, 1_000_000_000), syncs(1_500_000_000, 2_000_000_000)];
    assert!(
        slow > 0 && 4 * slow < healthy,
        "{slow} syncs on the slow disk, {healthy} before the fault"
    );
    let is_injection = |event: &&Event| {
        matches!(event.kind, EventKind::DiskFault { node: 2, what: DiskFault::Slow, .. })
    };
    assert_eq!(events.iter().filter(is_injection).count(), 1);
}

#[test]
fn short_stall_does_not_end_a_longer_one() {
    let text = "about = 'Two stalls overlap.'
        limits.duration = '2s'
        fault = [
          { disk = { at = '1s', for = '800ms', node = 'n2', what = 'stall' } },
          { disk = { at = '1s', for = '200ms', node = 'n2', what = 'stall' } },
        ]";
    let (_, events) = run(&squall_scenario::parse_scenario("stalls.toml", text, &[]).unwrap(), 1);

    let mut later = events.iter().filter(|event| event.at > 1_100_000_000);
    let sync = later.find(|event| {
        matches!(&event.kind, EventKind::Disk { node: 2, act: EffectKind::Sync, .. })
    });
    assert_eq!(sync.expect("the stall ends").at / 100_000_000, 18);
}

#[test]
fn slow_disk_enforces_minimum_sync_time() {
    let (_, events) = run(&with_fault("for = \"1s\", what = \"slow\", sync = \"50ms\""), 1);
    let syncs = events.iter().filter(|event| {
        (1_000_000_000..2_000_000_000).contains(&event.at)
            && matches!(&event.kind, EventKind::Disk { node: 2, act: EffectKind::Sync, .. })
    });
    let times: Vec<u64> = syncs.map(|event| event.at).collect();
    assert!(
        times.len() > 10 && times.windows(2).skip(1).all(|pair| pair[1] - pair[0] >= 50_000_000)
    );
}

/// Returns n2's last log index before its crash and after its recovery.
fn logs_of_n2(events: &[Event]) -> (u64, u64) {
    let crash =
        events.iter().position(|event| matches!(event.kind, EventKind::Crash { node: 2, .. }));
    let (before, after) = events.split_at(crash.expect("n2 crashes"));
    let is_start = |event: &&Event| {
        matches!(event.kind, EventKind::Raft { node: 2, raft_event: RaftEvent::Recovered { .. } })
    };
    let start = after.iter().find(is_start).expect("n2 restarts").at;
    let last = |events: &[Event], until: u64| {
        let indexes = events.iter().filter_map(|event| match event.kind {
            EventKind::Raft { node: 2, raft_event: RaftEvent::Append { index, .. } } => {
                Some((event.at, index))
            }
            _ => None,
        });
        indexes.take_while(|(at, _)| *at <= until).last().map_or(0, |(_, index)| index)
    };
    (last(before, u64::MAX), last(after, start))
}

#[test]
fn restore_rolls_back_log() {
    let restored = |limit, source: &str| {
        let mut one = with_fault(&format!("for = \"100ms\", what = \"restore\", {source}"));
        one.allow.silent_loss = limit;
        one.faults.truncate(1);
        run(&one, 1)
    };
    // The node cannot detect the rollback, so the simulator keeps it down.
    let (report, events) = restored(0, "age = \"500ms\"");
    assert_eq!(report.verdict, Verdict::Pass);
    assert_eq!((report.counters.disks_restored, report.counters.quarantined), (1, 1));
    assert_eq!(lifecycle_of_n2(&events), ["start", "crash", "start"]);
    let (_, events) = restored(1, "age = \"500ms\"");
    let (had, has) = logs_of_n2(&events);
    assert!(0 < has && has < had, "the last index should decrease, but went from {had} to {has}");
}

#[test]
fn restore_copies_files_of_another_node() {
    let mut one = with_fault("for = \"100ms\", what = \"restore\", from = \"n1\"");
    one.allow.silent_loss = 1;
    let (_, events) = run(&one, 1);
    let vote_of = |id: u64, events: &[Event]| {
        let votes = events.iter().rev().find_map(|event| match event.kind {
            EventKind::Raft { node, raft_event: RaftEvent::Persisted { term, vote, .. } }
                if node == id =>
            {
                Some((term, vote))
            }
            _ => None,
        });
        votes.expect("the node has persisted a vote")
    };
    let at = events.iter().position(|event| {
        matches!(event.kind, EventKind::DiskFault { node: 2, what: DiskFault::Restore, .. })
    });
    let (before, after) = events.split_at(at.expect("the restore fault takes effect"));
    let recovered = after.iter().find_map(|event| match event.kind {
        EventKind::Raft {
            node: 2,
            raft_event: RaftEvent::Recovered { term: Some(term), vote, .. },
        } => Some((term, vote)),
        _ => None,
    });
    assert_eq!(recovered, Some(vote_of(1, before)));
}

#[test]
fn disk_fault_respects_file_prefix() {
    let injected = |fault: &str| {
        let mut one = with_fault(&format!("for = \"900ms\", {fault}"));
        one.node.snapshot_every = 10;
        let paths = run(&one, 1).1.into_iter().filter_map(|event| match event.kind {
            EventKind::DiskFault { node: 2, path, .. } => path.split('/').next().map(str::to_owned),
            _ => None,
        });
        paths.collect::<BTreeSet<_>>()
    };
    let rot = "what = \"bit-rot\", count = 40";
    assert_eq!(injected(rot), BTreeSet::from(["snap".to_owned(), "wal".to_owned()]));
    for what in [rot, "what = \"io-error\""] {
        for files in ["snap", "wal"] {
            let only = injected(&format!("{what}, files = \"{files}\""));
            assert_eq!(only, BTreeSet::from([files.to_owned()]), "{what}");
        }
    }
}

#[test]
fn every_disk_fault_takes_effect() {
    let chaos = scenario("disk-storm.toml");
    let faults = DiskFaultKind::ALL.map(|kind| format!("disk-{}", kind.name()));
    let outcomes = ["torn-writes", "lost-dir-entries", "torn-tails", "disk-quarantined"];
    let mut missing: BTreeSet<&str> = faults.iter().map(String::as_str).chain(outcomes).collect();
    for seed in 0..150 {
        let report = squall_bugs::examine(&squall_simulator::build_plan(&chaos, seed));
        assert_eq!(report.verdict, Verdict::Pass, "seed {seed}");
        for (name, _) in report.counters.entries().into_iter().filter(|(_, count)| *count > 0) {
            missing.remove(name);
        }
        if missing.is_empty() && seed >= crate::scaled(10) {
            return;
        }
    }
    panic!("these faults never took effect: {missing:?}");
}

#[test]
fn no_more_nodes_lose_data_than_allowed() {
    let chaos = scenario("disk-storm.toml");
    let mut reached = 0;
    for seed in 0..crate::scaled(10) {
        let mut losers = BTreeSet::new();
        for event in run(&chaos, seed).1 {
            let EventKind::DiskFault { node, what, .. } = event.kind else { continue };
            let losing =
                DiskFaultKind::ALL.into_iter().filter(|what| what.data_loss() != DataLoss::Nothing);
            if losing.map(DiskFaultKind::name).any(|name| name == what.name()) {
                losers.insert(node);
            }
        }
        assert!(losers.len() as u64 <= chaos.allow.data_loss, "seed {seed}: {losers:?}");
        reached = reached.max(losers.len());
    }
    assert_eq!(reached as u64, chaos.allow.data_loss);
}

#[test]
fn zero_limit_prevents_data_loss() {
    let mut one = with_fault("what = \"wipe\", for = \"100ms\"");
    one.allow.data_loss = 0;
    one.faults[0].optional = true;
    let (report, _) = run(&one, 1);
    assert_eq!((report.verdict, report.counters.disks_wiped), (Verdict::Pass, 0));
    assert_eq!(report.missed[0].reason, "it would have exceeded `allow.data-loss`");
}

#[test]
fn node_halts_on_io_error_and_recovers() {
    for what in ["io-error", "sync-drops", "sync-keeps", "full"] {
        let (report, events) = run(&with_fault(&format!("what = \"{what}\", for = \"1500ms\"")), 1);
        assert_eq!(report.verdict, Verdict::Pass, "{what}");
        let life = lifecycle_of_n2(&events);
        assert_eq!(life[..3], ["start", "disk-failed", "start"], "{what}: {life:?}");
        assert_eq!(life.last(), Some(&"start"), "{what}: {life:?}");
    }
}

#[test]
fn stalled_disk_blocks_node() {
    let (report, events) = run(&with_fault("what = \"stall\", for = \"700ms\""), 1);
    assert_eq!(report.verdict, Verdict::Pass);
    assert_eq!(lifecycle_of_n2(&events), ["start", "crash", "start"]);
    let stalled = events.iter().position(|event| {
        matches!(event.kind, EventKind::DiskFault { node: 2, what: DiskFault::Stall, .. })
    });
    let behind = &events[stalled.expect("the disk stalls")..];
    let next = behind.iter().find(|event| matches!(event.kind, EventKind::Disk { node: 2, .. }));
    assert!(next.expect("the disk resumes").at >= 1_700_000_000);
}

#[test]
fn node_stays_down_after_detecting_corruption() {
    for (what, reason) in
        [("bit-rot", "corrupt"), ("unreadable", "disk-failed"), ("wipe", "corrupt")]
    {
        let fault = format!("what = \"{what}\", for = \"100ms\"");
        let found = (0..20).any(|seed| {
            let (report, events) = run(&with_fault(&fault), seed);
            assert_eq!(report.verdict, Verdict::Pass, "{what}, seed {seed}");
            lifecycle_of_n2(&events).last() == Some(&reason)
        });
        assert!(found, "{what} was never detected");
    }
}

#[test]
fn node_with_silent_loss_is_kept_down() {
    for what in ["lying-sync", "misdirect"] {
        let fault = format!("what = \"{what}\", for = \"2s\", chance = 1");
        let (report, _) = run(&with_fault(&fault), 1);
        assert_eq!(report.verdict, Verdict::Pass, "{what}");
        let quarantined = report.counters.quarantined + report.counters.halts;
        assert!(quarantined > 0, "{what}: the node rejoined");
    }
}

#[test]
fn wipe_spares_last_quorum_of_shrunk_cluster() {
    // The membership change is requested either before or after the disk is wiped.
    let wiped = |change_at: &str, limit: u64| {
        let text = format!(
            r#"
            name = "shrunk"
            about = "A cluster of three becomes one of one, and its disk breaks."
            cluster = {{ nodes = 3 }}
            limits = {{ duration = "4s" }}
            allow = {{ data-loss = {limit} }}
            fault = [
              {{ reconfigure = {{ at = "{change_at}", for = "1s", remove = ["n1", "n3"] }} }},
              {{ optional = true, disk = {{ at = "2s", for = "50ms", node = "n2", what = "wipe" }} }},
            ]
            "#
        );
        let scenario = squall_scenario::parse_scenario("shrunk.toml", &text, &[]);
        let scenario = scenario.unwrap_or_else(|problems| panic!("{}", problems.render(false)));
        let (report, events) = run(&scenario, 1);
        let wipes = |event: &&Event| {
            matches!(event.kind, EventKind::DiskFault { what: DiskFault::Wipe, .. })
        };
        assert_eq!(report.verdict.violations(), []);
        events.iter().filter(wipes).count()
    };
    assert_eq!(wiped("500ms", 1), 0);
    assert_eq!(wiped("1999ms", 1), 0);
    // A scripted change is always requested, even if it depends on a wiped node.
    assert_eq!(wiped("3s", 1), 1);
    // A limit that covers a majority disables the protection.
    assert_eq!(wiped("500ms", 2), 1);
}

#[test]
fn removed_node_can_be_wiped_and_added_again() {
    let text = "allow = { data-loss = 1, silent-loss = 1, unavailable = 1 }
        fault = [
          { reconfigure = { at = '400ms', for = '500ms', remove = ['n4'] } },
          { crash = { at = '900ms', for = '200ms', target = 'follower' } },
          { disk = { at = '1s', for = '100ms', node = 'n4', what = 'wipe', unnoticed = true } },
          { reconfigure = { at = '1200ms', for = '500ms', learner = ['n4'] } },
        ]";
    let run =
        crate::scripted::Run::new(text, &[("cluster.learners", "1"), ("limits.duration", "2s")]);
    assert_eq!(run.report.verdict, Verdict::Pass);
    assert!(run.first("k:node.halt node:n4").seq < run.first("k:disk.fault node:n4").seq);
    run.first("k:raft.apply node:n4 index:2 t:>1200ms");
}

#[test]
fn wipe_is_noticed_by_node_that_has_a_durable_term_but_has_sent_nothing() {
    let kill = "node = 'n1', for = '20ms', how = 'kill', effect = 1";
    let cases = [
        // The node is killed after it persists its term, and before it sends a message.
        (format!("{kill}, of = 'send', place = 'before'"), "k:node.crash"),
        // The node is killed before it syncs its term, and recovers the term from the page cache.
        (format!("{kill}, of = 'sync', place = 'before'"), "k:raft.recovered term:1"),
    ];
    for (crash, trigger) in cases {
        let text = format!(
            "allow = {{ data-loss = 1 }}
             fault = [
               {{ crash = {{ at = '90ms', {crash} }} }},
               {{ disk = {{ when = '{trigger}', for = '20ms', node = 'n1', what = 'wipe' }} }},
             ]"
        );
        let run = crate::scripted::Run::new(&text, &[("node.pre-vote", "false")]);
        assert_eq!(run.report.verdict, Verdict::Pass, "{trigger}");
        assert_eq!(run.all("k:msg.send from:n1").len(), 0);
        assert!(run.first("k:disk.fault node:n1").seq < run.first("k:node.halt node:n1").seq);
    }
}
