//! Tests of graceful stops.

use std::collections::BTreeSet;

use squall_history::Outcome;
use squall_scenario::{Crash, CrashMode, CrashPoint, Fault, Plan, Scenario};
use squall_system::{EffectKind, HaltReason, RaftEvent, Role};
use squall_trace::{
    BuildInfo, CrashKind, Event, EventKind, FaultKind, LoadedTrace, Phase, Verdict,
};

const MS: u64 = 1_000_000;

fn scenario(lines: &str) -> Scenario {
    let text = format!("about = 'stopped'\n{lines}\n");
    squall_scenario::parse_scenario("stopped.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)))
}

/// Runs a plan, asserts that it passes, and returns its events and trace hash.
fn run(plan: &Plan) -> (Vec<Event>, u64) {
    let mut events = Vec::new();
    let report = squall_bugs::run(plan, &mut |event| events.push(event.clone()));
    assert_eq!(report.verdict, Verdict::Pass);
    (events, report.hash)
}

fn events(lines: &str) -> Vec<Event> {
    run(&squall_simulator::build_plan(&scenario(lines), 3)).0
}

/// Returns the time and node of each graceful exit.
fn stops(events: &[Event]) -> Vec<(u64, u64)> {
    let halts = events.iter().filter_map(|event| match event.kind {
        EventKind::Halt { node, reason: HaltReason::Stopped, .. } => Some((event.at, node)),
        _ => None,
    });
    halts.collect()
}

/// Returns the time and kind of each crash.
fn crashes(events: &[Event]) -> Vec<(u64, CrashKind)> {
    let crashes = events.iter().filter_map(|event| match event.kind {
        EventKind::Crash { how, .. } => Some((event.at, how)),
        _ => None,
    });
    crashes.collect()
}

/// Returns the times at which the given node restarted.
fn starts(events: &[Event], wanted: u64) -> Vec<u64> {
    let starts = events.iter().filter_map(|event| match event.kind {
        EventKind::Start { node, incarnation: 1.., .. } if node == wanted => Some(event.at),
        _ => None,
    });
    starts.collect()
}

/// Returns a scenario in which the leader stops receiving messages at 1 s, so that its proposals
/// stay pending. The leader is terminated 20 ms later.
fn cut_off(how: &str) -> String {
    format!(
        "[cluster]\nnodes = 3\nclients = 4\n[node]\nforward = false\n[workload]\n\
         sessions = false\nmix = {{ append = 1 }}\nattempt-timeout = '3s'\nop-timeout = '3s'\n\
         [limits]\nduration = '5s'\n\
         [[fault]]\npartition = {{ at = '1s', for = '1s', shape = 'deaf-leader' }}\n\
         [[fault]]\ncrash = {{ at = '1020ms', for = '300ms', target = 'leader', how = '{how}' }}"
    )
}

/// Counts the operations that ended with an unknown outcome within 100 ms after `moment`.
fn unknown_at(events: &[Event], moment: u64) -> usize {
    let ends = events.iter().filter(|event| match &event.kind {
        EventKind::Return { outcome, .. } => matches!(**outcome, Outcome::Unknown(_)),
        _ => false,
    });
    ends.filter(|event| (moment..moment + 100 * MS).contains(&event.at)).count()
}

#[test]
fn stopped_node_answers_pending_requests_and_restarts() {
    let stopped = events(&cut_off("stop"));
    let [(gone, node)] = stops(&stopped)[..] else { panic!("{:?}", stops(&stopped)) };
    assert_eq!(crashes(&stopped), []);
    assert!((1_020 * MS..1_030 * MS).contains(&gone), "{gone}");
    assert!(unknown_at(&stopped, gone) >= 3, "pending proposals should be answered");
    assert_eq!(starts(&stopped, node), [gone + 300 * MS]);
    let killed = events(&cut_off("kill"));
    assert_eq!(crashes(&killed), [(1_020 * MS, CrashKind::Kill)]);
    assert_eq!((stops(&killed), unknown_at(&killed, 1_020 * MS)), (Vec::new(), 0));
}

#[test]
fn stop_events_form_a_causal_chain() {
    let events = events(&cut_off("stop"));
    let find = |is: &dyn Fn(&EventKind) -> bool| {
        events.iter().find(|event| is(&event.kind)).expect("the event exists")
    };
    let fault = find(&|kind| matches!(kind, EventKind::FaultStart { kind: FaultKind::Crash, .. }));
    let halt = find(&|kind| matches!(kind, EventKind::Halt { .. }));
    let start = find(&|kind| matches!(kind, EventKind::Start { incarnation: 1, .. }));
    assert!(
        matches!(&fault.kind, EventKind::FaultStart { detail, .. } if detail.is_graceful_stop())
    );
    assert_eq!((halt.cause, start.cause), (fault.seq, halt.seq));
}

#[test]
fn stop_waits_for_sync_in_flight() {
    let text = "[disk]\nsync = '40ms'\n[limits]\nduration = '3s'\n[[fault]]\n\
                crash = { at = '1s', for = '200ms', target = 'leader', how = 'stop' }";
    let mut waited = 0;
    for seed in 0..8 {
        let (events, _) = run(&squall_simulator::build_plan(&scenario(text), seed));
        let [(gone, node)] = stops(&events)[..] else { panic!("{:?}", stops(&events)) };
        assert_eq!(crashes(&events), []);
        assert_eq!(starts(&events, node), [gone + 200 * MS]);
        // The sync in flight must complete before the node exits.
        let is_sync = |event: &&Event| {
            (1_000 * MS..=gone).contains(&event.at)
                && matches!(event.kind, EventKind::Disk { node: n, act: EffectKind::Sync, error: None, .. } if n == node)
        };
        let last = events.iter().rfind(is_sync).map(|event| event.at);
        if gone > 1_000 * MS {
            assert_eq!(
                last,
                Some(gone),
                "seed {seed}: the node should exit when the sync completes"
            );
            waited += 1;
        }
    }
    assert!(waited >= 4, "only {waited} of 8 stops arrived during a sync");
}

#[test]
fn paused_node_stops_on_resume_or_is_killed() {
    let paused = |duration: &str| {
        events(&format!(
            "[limits]\nduration = '9s'\n[[fault]]\npause = {{ at = '1s', for = '{duration}', \
             node = 'n2' }}\n[[fault]]\ncrash = {{ at = '1200ms', for = '100ms', node = 'n2', \
             how = 'stop' }}"
        ))
    };
    let short = paused("500ms");
    assert_eq!((stops(&short), crashes(&short)), (vec![(1_500 * MS, 2)], Vec::new()));
    assert_eq!(starts(&short, 2), [1_600 * MS]);
    let long = paused("7s");
    assert_eq!((stops(&long), crashes(&long)), (vec![], vec![(6_200 * MS, CrashKind::Kill)]));
    assert_eq!(starts(&long, 2), [6_300 * MS]);
}

/// Uses the clock probe, a test system that ignores stop requests and therefore has to be killed.
#[test]
fn node_ignoring_stop_during_a_fault_is_killed_after_timeout() {
    let stop = "[[fault]]\ncrash = { at = '1s', for = '100ms', node = 'n2', how = 'stop' }\n\
                [[fault]]\npause = { at = '5500ms', for = '1s', node = 'n1' }";
    let events = super::probe::watch_for("7s", stop);
    assert_eq!((stops(&events), crashes(&events)), (vec![], vec![(6_000 * MS, CrashKind::Kill)]));
    assert_eq!(starts(&events, 2), [6_100 * MS]);
    let ticks = super::probe::clock_of(&events, 2).len();
    assert!((680..=690).contains(&ticks), "{ticks} ticks: the node should run until it is killed");
}

#[test]
fn node_stopping_at_heal_restarts_immediately() {
    let events = events(
        "[limits]\nduration = '2s'\nprobe = 0\n[[fault]]\npause = { at = '1s', for = '4s', \
         node = 'n2' }\n[[fault]]\ncrash = { at = '1500ms', for = '50s', node = 'n2', \
         how = 'stop' }",
    );
    assert_eq!(stops(&events), [(2_000 * MS, 2)]);
    assert_eq!(starts(&events, 2), [2_000 * MS], "healing should cancel the 50 s downtime");
}

#[test]
fn crash_loop_supports_graceful_stops() {
    let events = events(
        "[limits]\nduration = '4s'\n[[fault]]\ncrash-loop = { at = '1s', for = '2s', node = 'n2', \
         how = 'stop', up = ['20ms', '200ms'] }",
    );
    let stops = stops(&events);
    assert!(stops.len() >= 6 && stops.iter().all(|(_, node)| *node == 2), "{stops:?}");
    assert_eq!(crashes(&events), [], "graceful stops should not be recorded as crashes");
    assert_eq!(starts(&events, 2).len(), stops.len());
}

#[test]
fn a_restart_may_begin_with_a_stop() {
    let events = events(
        "[node]\nsnapshot-every = 0\n[limits]\nduration = '3s'\n[[fault]]\nrestart = { at = '1s', \
         for = '50ms', node = 'n2', how = 'stop', setup = { snapshot-every = 20 } }",
    );
    assert_eq!(stops(&events).len(), 1);
    let took = |event: &Event| match event.kind {
        EventKind::Raft { node, raft_event: RaftEvent::SnapshotTaken { .. } } => Some(node),
        _ => None,
    };
    let snapshots: BTreeSet<u64> = events.iter().filter_map(took).collect();
    assert_eq!(snapshots.into_iter().collect::<Vec<_>>(), [2]);
}

const FAULTY: &str = "[limits]\nduration = '6s'\n[allow]\nunavailable = 2\n\
    [[swarm]]\ncrash = { every = '300ms', for = ['50ms', '400ms'], target = ['leader', 'any'], \
    how = ['stop', 'kill', 'power'], at-effect = 0.5 }\n\
    [[swarm]]\npause = { every = '500ms', for = ['50ms', '600ms'], target = 'any' }\n";

/// Randomly generated graceful stops must never be timed to interrupt a specific I/O operation.
/// Nodes that are stopping must count toward `allow.unavailable`.
#[test]
fn random_stops_respect_the_limit() {
    let plan = squall_simulator::build_plan(&scenario(FAULTY), 3);
    let points = plan.faults.iter().filter_map(|fault| match fault.fault {
        Fault::Crash(Crash { how: CrashMode::Stop, point, .. }) => Some(point),
        _ => None,
    });
    let points: Vec<CrashPoint> = points.collect();
    assert!(
        points.len() >= 3 && points.iter().all(|point| *point == CrashPoint::Now),
        "{points:?}"
    );
    let (events, _) = run(&plan);
    assert!(stops(&events).len() >= 3 && crashes(&events).len() >= 3);
    let (max, leaders) = max_unavailable(&events);
    assert!(
        max <= 2 && leaders > 0,
        "{max} nodes were down at once, and {leaders} leaders were terminated"
    );
}

/// Returns the maximum number of nodes that were down at once during the fault phase, and the
/// number of leaders terminated.
fn max_unavailable(events: &[Event]) -> (usize, u64) {
    let mut away = BTreeSet::new();
    let mut max = 0;
    let mut leaders = 0;
    let mut leads = BTreeSet::new();
    for event in events.iter().take_while(|e| e.kind != EventKind::Phase { name: Phase::Recovery })
    {
        match &event.kind {
            EventKind::Raft { node, raft_event: RaftEvent::Role { role: Role::Leader, .. } } => {
                leads.insert(*node);
            }
            EventKind::Halt { node, .. } | EventKind::Crash { node, .. } => {
                leaders += u64::from(leads.remove(node));
                away.insert(*node);
            }
            EventKind::Start { node, .. } => _ = away.remove(node),
            _ => {}
        }
        max = max.max(away.len());
    }
    (max, leaders)
}

#[test]
fn stopping_node_counts_as_unavailable() {
    let stops = "[disk]\nsync = '80ms'\n[limits]\nduration = '6s'\n[[swarm]]\ncrash = { \
                 every = '20ms', for = '200ms', target = 'any', how = 'stop' }\n";
    let max = |lines: &str| max_unavailable(&events(&format!("{lines}{stops}"))).0;
    assert!(max("") > 1, "without a limit, several nodes should be down at once");
    assert_eq!(max("[allow]\nunavailable = 1\n"), 1);
}

/// The trace header must contain everything that is needed to replay graceful stops.
#[test]
fn a_run_with_stops_is_replayed_from_its_header() {
    let plan = squall_simulator::build_plan(&scenario(FAULTY), 5);
    let (events, hash) = run(&plan);
    assert!(!stops(&events).is_empty());
    let header = plan.to_trace_header(&[], BuildInfo::default());
    let mut trace = String::new();
    header.write_json(&mut trace);
    for event in &events {
        trace.push('\n');
        squall_trace::write_line(event, &mut trace);
    }
    let read = squall_trace::open_trace(trace.as_bytes()).and_then(|mut reader| reader.read_all());
    let LoadedTrace { header, events: read, .. } = read.expect("the trace can be read back");
    assert_eq!(read, events);
    let again = Plan::from_trace_header(&header).expect("the header contains a valid plan");
    assert_eq!(again, plan);
    assert_eq!(run(&again).1, hash);
}

#[test]
fn crash_after_a_reply_lets_the_reply_leave() {
    for (place, is_acknowledged) in [("before", false), ("after", true)] {
        let events = events(&format!(
            "cluster = {{ nodes = 1, clients = 1 }}\nworkload.sessions = false\n\
             limits.duration = '2s'\n\
             op = [{{ client = 1, at = '1s', put = {{ key = 'k', value = 'v' }} }}]\n[[fault]]\n\
             crash = {{ at = '1s', for = '1ms', node = 'n1', effect = 1, of = 'reply', \
             place = '{place}' }}"
        ));
        let first = events.iter().find_map(|event| match &event.kind {
            EventKind::Return { outcome, .. } => Some((event.at, outcome)),
            _ => None,
        });
        let (returned_at, outcome) = first.expect("the write ends");
        assert!(crashes(&events)[0].0 < returned_at);
        assert_eq!(matches!(**outcome, Outcome::Ok { .. }), is_acknowledged, "{place}");
    }
}

#[test]
fn node_keeps_running_until_a_crash_inside_its_asynchronous_sync() {
    let crash_time = |place: &str, seed| {
        let scenario = scenario(&format!(
            "cluster.nodes = 3\nnode.async-persist = true\ndisk.sync = '20ms'\n\
             limits.duration = '1500ms'\n[[fault]]\n\
             crash = {{ at = '1s', for = '1ms', node = 'n1', effect = 1, of = 'sync', \
             place = '{place}' }}"
        ));
        crashes(&run(&squall_simulator::build_plan(&scenario, seed)).0)[0].0
    };
    let delays: BTreeSet<u64> =
        (1..=4).map(|seed| crash_time("inside", seed) - crash_time("before", seed)).collect();
    assert!(delays.len() == 4 && delays.iter().all(|delay| *delay < 21 * MS), "{delays:?}");
}
