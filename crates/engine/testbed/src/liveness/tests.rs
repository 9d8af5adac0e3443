use squall_history::OpId;
use squall_system::{Op, Output};

use super::*;

const SECOND: Nanos = 1_000_000_000;

/// The time at which the tests query the monitor. The bound is 3 s.
const END: Nanos = 5 * SECOND;

fn record(monitor: &mut LivenessMonitor, at: Nanos, kind: EventKind) {
    monitor.observe(&Event { seq: 0, at, cause: Event::NO_CAUSE, kind });
}

fn start(monitor: &mut LivenessMonitor, at: Nanos, node: NodeId) {
    record(monitor, at, EventKind::Start { node, incarnation: 0 });
}

/// Creates a monitor for three connected voters that started at time 0.
fn three() -> LivenessMonitor {
    let text = "about = \"a test\"\n[cluster]\nnodes = 3\nclients = 1\n";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).expect("valid scenario");
    let mut monitor = LivenessMonitor::new(
        &crate::plan(&scenario, 1),
        NodeSet::first_n(3),
        true,
        scenario.node.election_timeout(),
    );
    (1..=3).for_each(|node| start(&mut monitor, 0, node));
    monitor
}

/// Returns `true` if progress is required at [`END`]. The callback runs every 100 ms, and a client
/// sends a request whenever it returns `true`.
fn is_due(happens: impl Fn(&mut LivenessMonitor, Nanos) -> bool) -> bool {
    let mut monitor = three();
    for at in (0..=END).step_by(100_000_000) {
        if happens(&mut monitor, at) {
            let id = OpId { client: 1, number: 1 };
            record(&mut monitor, at, EventKind::Attempt { id, to: 1, attempt: 1 });
        }
    }
    let voters = monitor.configuration().0;
    let view = |_| NodeStatus { voters, ..NodeStatus::default() };
    monitor.due_quorum(END, view).is_some()
}

/// Returns `true` if progress is required at [`END`], given continuous requests and one change at 3
/// s.
fn is_due_after(happens: impl Fn(&mut LivenessMonitor, Nanos)) -> bool {
    is_due(|monitor, at| {
        if at == 3 * SECOND {
            happens(monitor, at);
        }
        true
    })
}

#[test]
fn disturbance_restarts_the_bound() {
    assert!(is_due_after(|_, _| {}));
    assert!(
        !is_due_after(|monitor, at| monitor.register_fault(at, false)),
        "an invisible fault restarts the bound"
    );
    assert!(
        is_due_after(|monitor, at| monitor.register_fault(at, true)),
        "a visible fault does not restart the bound"
    );
    let disturbs = |monitor: &mut LivenessMonitor, at| {
        monitor.undisturbed = false;
        monitor.register_fault(at, true);
    };
    assert!(!is_due_after(disturbs), "without pre-vote, every fault restarts the bound");
    assert!(is_due_after(|monitor, at| start(monitor, at, 2)), "the other two nodes form a quorum");
    assert!(!is_due_after(|monitor, at| (2..=3).for_each(|node| start(monitor, at, node))));
    let heals = |lonely: NodeId| {
        is_due(|monitor, at| {
            let view = |_| NodeStatus { voters: NodeSet::first_n(3), ..NodeStatus::default() };
            let is_cut =
                |from, to| at < 3 * SECOND && (from == lonely || to == lonely || from == 3);
            monitor.check_links(at, 3, is_cut, view);
            true
        })
    };
    assert!(heals(3), "n1 and n2 were connected throughout");
    assert!(!heals(2), "no two nodes were connected before 3 s");
}

#[test]
fn idle_clients_require_no_progress() {
    assert!(!is_due(|_, at| at < 4 * SECOND), "the client has stopped sending requests");
    assert!(
        !is_due(|_, at| !(3 * SECOND..4 * SECOND).contains(&at)),
        "the client paused for a second"
    );
}

#[test]
fn quorum_must_cover_recent_configurations() {
    let leaves = |count| {
        is_due_after(|monitor, at| {
            let (voters, none) = (NodeSet::first_n(count), NodeSet::EMPTY);
            let note = RaftEvent::Conf { index: 9, voters, outgoing: none, learners: none };
            record(monitor, at, EventKind::Note { node: 1, note });
        })
    };
    assert!(leaves(2), "two nodes are a quorum of the old configuration");
    assert!(!leaves(1), "one node is not a quorum of the old configuration");
}

#[test]
fn local_and_lease_reads_are_not_progress() {
    let answered_by = |path| {
        let mut monitor = three();
        let id = OpId { client: 1, number: 1 };
        record(
            &mut monitor,
            0,
            EventKind::Invoke { id, op: Box::new(Op::Get { key: "k".into() }) },
        );
        let outcome = Box::new(Outcome::Ok { output: Output::Value(None), path, index: 1 });
        record(&mut monitor, 4 * SECOND, EventKind::Return { id, outcome, node: 1 });
        monitor.has_answered(END, 3 * SECOND)
    };
    assert!(answered_by(ReadPath::ReadIndex) && answered_by(ReadPath::Log));
    assert!(!answered_by(ReadPath::Local) && !answered_by(ReadPath::Lease));
}
