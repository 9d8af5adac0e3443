//! Tests of crashes, restarts, the limit on unavailable nodes, and randomized fault settings, using
//! the built-in node.

use std::collections::BTreeSet;

use squall_scenario::{Fault, Links, Scenario};
use squall_system::{EffectKind, RaftEvent};
use squall_trace::{CrashKind, Event, EventKind, FaultKind, Phase, Verdict};

const MS: u64 = 1_000_000;

fn scenario(lines: &str) -> Scenario {
    let text = format!("about = 'crashed'\n{lines}\n");
    squall_scenario::parse_scenario("crashed.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)))
}

/// Runs seed 3, asserts that it passes, and returns its events.
fn run(scenario: &Scenario) -> Vec<Event> {
    let mut events = Vec::new();
    let plan = squall_simulator::build_plan(scenario, 3);
    let report = squall_bugs::run(&plan, &mut |event| events.push(event.clone()));
    assert_eq!(report.verdict, Verdict::Pass);
    events
}

/// Returns the time, kind, interrupted effect and lost bytes of each crash.
fn crashes(events: &[Event]) -> Vec<(u64, CrashKind, Option<EffectKind>, u64)> {
    let crashes = events.iter().filter_map(|event| match event.kind {
        EventKind::Crash { how, during, lost_bytes, .. } => {
            Some((event.at, how, during, lost_bytes))
        }
        _ => None,
    });
    crashes.collect()
}

#[test]
fn kill_loses_no_data() {
    let crash = |how| {
        format!(
            "[limits]\nduration = '2s'\n[[fault]]\ncrash = {{ at = '1s', for = '100ms', \
             node = 'n1', how = '{how}', effect = 3, place = 'inside' }}"
        )
    };
    let kill = crashes(&run(&scenario(&crash("kill"))));
    assert!(matches!(kill[..], [(_, CrashKind::Kill, _, 0)]), "{kill:?}");
}

#[test]
fn crash_fires_at_specified_effect() {
    let mut during = BTreeSet::new();
    for effect in 1..=12 {
        for stage in ["before", "inside", "after"] {
            let crash = format!(
                "cluster = {{ nodes = 2, clients = 1 }}\nworkload.mix = {{ put = 1 }}\n\
                 [limits]\nduration = '1500ms'\n[[fault]]\ncrash = {{ at = '1s', for = '100ms', \
                 target = 'leader', effect = {effect}, place = '{stage}' }}"
            );
            let crashes = crashes(&run(&scenario(&crash)));
            assert_eq!(crashes.len(), 1, "effect {effect}, {stage}");
            assert_ne!(crashes[0].2, None, "the crash should interrupt an effect");
            during.insert(crashes[0].2);
        }
    }
    for effect in [EffectKind::Append, EffectKind::Sync, EffectKind::Send] {
        assert!(during.contains(&Some(effect)), "{effect:?} is not among {during:?}");
    }
}

fn kill_in_a_write(place: &str, sector_bytes: u64) -> Scenario {
    scenario(&format!(
        "cluster = {{ nodes = 1, clients = 1 }}\nworkload.mix = {{ put = 1 }}\nlimits.duration = '2s'\n\
         disk.sector-bytes = {sector_bytes}\n[[fault]]\ncrash = {{ at = '1s', for = '1ms', node = 'n1', \
         how = 'kill', effect = 1, of = 'write', place = '{place}' }}"
    ))
}

#[test]
fn tearing_crash_waits_for_a_write_that_spans_two_sectors() {
    let torn_tails = |place| {
        let mut scenario = kill_in_a_write(place, 512);
        scenario.injected_bug = Some("torn-tail-fatal".into());
        let run =
            |seed| squall_bugs::run(&squall_simulator::build_plan(&scenario, seed), &mut |_| {});
        (0..10).filter(|seed| run(*seed).verdict != Verdict::Pass).count()
    };
    assert!(torn_tails("inside") <= 5);
    assert!(torn_tails("tearing") >= 8);
}

#[test]
fn tearing_crash_strikes_even_if_no_write_can_tear() {
    let [inside, tearing] =
        ["inside", "tearing"].map(|place| crashes(&run(&kill_in_a_write(place, 1 << 20))));
    assert!(matches!((&inside[..], &tearing[..]), ([(early, ..)], [(late, ..)]) if early < late));
}

#[test]
fn crash_loop_repeats_until_fault_ends() {
    let events = run(&scenario(
        "[limits]\nduration = '3s'\n[[fault]]\ncrash-loop = { at = '1s', for = '1s', node = 'n2', \
         how = 'power', up = ['1ms', '60ms'] }",
    ));
    let crashes = crashes(&events);
    assert!(crashes.len() >= 8, "{crashes:?}");
    assert!(crashes.iter().all(|(at, ..)| (1_000 * MS..2_000 * MS).contains(at)), "{crashes:?}");
    assert!(
        crashes.iter().any(|(.., during, _)| during.is_some()),
        "some crashes should interrupt an effect"
    );
    let starts =
        events.iter().filter(|event| matches!(event.kind, EventKind::Start { node: 2, .. }));
    assert_eq!(starts.count(), crashes.len() + 1, "every crash should be followed by a restart");
}

#[test]
fn restart_applies_new_settings() {
    let events = run(&scenario(
        "[node]\nsnapshot-every = 0\n[limits]\nduration = '3s'\n[[fault]]\nrestart = { at = '1s', \
         for = '50ms', node = 'n2', setup = { snapshot-every = 20, segment-bytes = 1024 } }",
    ));
    let snapshots: Vec<u64> = events
        .iter()
        .filter_map(|event| match event.kind {
            EventKind::Raft { node, raft_event: RaftEvent::SnapshotTaken { .. } } => Some(node),
            _ => None,
        })
        .collect();
    assert!(snapshots.len() > 5 && snapshots.iter().all(|node| *node == 2), "{snapshots:?}");
    let segments = |wanted: u64| {
        let files: BTreeSet<&str> = events
            .iter()
            .filter_map(|event| match &event.kind {
                EventKind::Disk { node, act: EffectKind::Append, path, .. } if *node == wanted => {
                    Some(&**path)
                }
                _ => None,
            })
            .collect();
        files.len()
    };
    assert!(segments(2) > segments(3) + 5, "{} and {} segments", segments(2), segments(3));
}

/// Returns the maximum number of nodes that were down or paused at the same time.
fn max_unavailable(events: &[Event]) -> usize {
    let mut away = BTreeSet::new();
    let mut max = 0;
    for event in events {
        match &event.kind {
            EventKind::Phase { name: Phase::Recovery } => break,
            EventKind::Crash { node, .. } => _ = away.insert(format!("n{node}")),
            EventKind::Start { node, .. } => _ = away.remove(&format!("n{node}")),
            EventKind::FaultStart { kind: FaultKind::Pause, detail, .. } => {
                away.extend(detail.nodes.iter().map(|node| format!("n{node}")));
            }
            EventKind::FaultEnd { kind: FaultKind::Pause, .. } => away.clear(),
            _ => {}
        }
        max = max.max(away.len());
    }
    max
}

#[test]
fn allow_limits_unavailable_nodes() {
    let crashes = "[limits]\nduration = '4s'\n[[swarm]]\ncrash = { every = '50ms', \
                   for = ['100ms', '400ms'], target = ['any', 'all'] }\n";
    assert_eq!(
        max_unavailable(&run(&scenario(crashes))),
        5,
        "without a limit, all nodes should go down"
    );
    let bound = |k| run(&scenario(&format!("[allow]\nunavailable = {k}\n{crashes}")));
    assert_eq!(max_unavailable(&bound(2)), 2);
    assert_eq!(max_unavailable(&bound(1)), 1);
    assert_eq!(max_unavailable(&bound(0)), 0);
    let pauses = "[limits]\nduration = '4s'\n[allow]\nunavailable = 1\n[[swarm]]\npause = { \
                  every = '100ms', for = ['100ms', '400ms'], target = ['any', 'all'] }\n";
    assert_eq!(max_unavailable(&run(&scenario(pauses))), 1);
    let cuts = "[limits]\nduration = '4s'\n[allow]\nunavailable = 1\n[[swarm]]\npartition = { \
                every = '100ms', for = ['100ms', '400ms'], shape = ['halves', 'bridge'] }\n";
    let small = run(&scenario(cuts)).into_iter().filter_map(|event| match event.kind {
        EventKind::FaultStart { detail, .. } if detail.how != "bridge" => {
            Some(detail.groups.first().map_or(0, |side| side.len()))
        }
        _ => None,
    });
    assert_eq!(small.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>(), [1]);
}

#[test]
fn each_seed_samples_its_own_knobs() {
    let chaos = scenario(
        "[[swarm]]\nlinks = { on = 0.5, every = ['100ms', '4s'], for = '100ms', \
         loss = [0.1, 0.3] }\n[[swarm]]\nlinks = { every = '1s', for = '100ms', reorder = 0.1 }\n\
         [[swarm]]\ncrash = { on = 0.5, every = '1s', for = '100ms' }\n",
    );
    let mut losses = BTreeSet::new();
    let mut on = 0;
    for seed in 0..40 {
        let plan = squall_simulator::build_plan(&chaos, seed);
        let knob = |name: &str| plan.knobs.iter().find(|(n, _)| n == name).map(|(_, value)| *value);
        assert!(plan.knobs.is_sorted());
        assert_eq!(knob("links-2"), Some(1));
        assert_eq!(knob("links-2.reorder"), Some(100_000));
        let crashes = plan.faults.iter().filter(|f| matches!(f.fault, Fault::Crash(_))).count();
        assert_eq!(knob("crash") == Some(1), crashes > 0, "seed {seed}");
        on += knob("links").expect("the knob is listed");
        let Some(loss) = knob("links.loss") else { continue };
        assert!((100_000..=300_000).contains(&loss), "{loss}");
        losses.insert(loss);
        let is_it = |fault: &Fault| matches!(fault, Fault::Links(Links { quality: l, .. }) if l.loss == Some(loss as u32));
        assert!(
            plan.faults.iter().any(|fault| is_it(&fault.fault)) || knob("links.every").is_some()
        );
    }
    assert!((10..=30).contains(&on) && losses.len() as u64 == on, "{on} seeds, {losses:?}");
}

#[test]
fn swarm_entries_are_independent() {
    let entries = [
        "[[swarm]]\nlinks = { every = ['100ms', '4s'], for = '100ms', loss = [0.1, 0.3] }\n",
        "[[swarm]]\ndrift = { every = ['100ms', '1s'], for = '100ms', rate = [0.1, 0.3] }\n",
    ];
    let both = squall_simulator::build_plan(&scenario(&entries.concat()), 9);
    let first = squall_simulator::build_plan(&scenario(entries[0]), 9);
    let of = |plan: &squall_scenario::Plan| {
        let links = plan.faults.iter().filter(|fault| fault.fault.kind() == FaultKind::Links);
        links.map(|fault| (fault.at, fault.duration, fault.fault.clone())).collect::<Vec<_>>()
    };
    assert_eq!(of(&both), of(&first));
    assert!(both.faults.len() > first.faults.len());
}

#[test]
fn every_fault_of_a_plan_is_a_known_variant() {
    let text = include_str!("../../../../scenarios/swarm.toml");
    let everything =
        squall_scenario::parse_scenario("swarm.toml", text, &[]).expect("valid scenario");
    for seed in 0..20 {
        for planned in squall_simulator::build_plan(&everything, seed).faults {
            let kind =
                squall_scenario::FAULTS.iter().find(|spec| spec.kind == planned.fault.kind());
            let known = (kind.expect("the fault kind is declared").variants)();
            let variants = planned.fault.variants();
            assert_eq!(variants.is_empty(), known.is_empty(), "{}", planned.fault.kind());
            assert!(variants.iter().all(|variant| known.contains(variant)), "{variants:?}");
        }
    }
}
