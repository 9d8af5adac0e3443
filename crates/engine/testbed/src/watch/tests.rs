use squall_history::OpId;
use squall_system::{Op, Output};

use super::*;

const SECOND: Nanos = 1_000_000_000;

/// The time at which the tests query the monitor. The bound is 3 s.
const END: Nanos = 5 * SECOND;

fn record(watch: &mut Watch, at: Nanos, kind: Kind) {
    watch.observe(&Event { seq: 0, at, cause: Event::NO_CAUSE, kind });
}

fn start(watch: &mut Watch, at: Nanos, node: NodeId) {
    record(watch, at, Kind::Start { node, incarnation: 0 });
}

/// Creates a monitor for three connected voters that started at time 0.
fn three() -> Watch {
    let text = "about = \"a test\"\n[cluster]\nnodes = 3\nclients = 1\n";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).expect("valid scenario");
    let mut watch = Watch::new(
        &crate::plan(&scenario, 1),
        NodeSet::first(3),
        true,
        scenario.node.election_timeout(),
    );
    (1..=3).for_each(|node| start(&mut watch, 0, node));
    watch
}

/// Returns `true` if progress is required at [`END`]. The callback runs every 100 ms, and a client
/// sends a request whenever it returns `true`.
fn is_due(happens: impl Fn(&mut Watch, Nanos) -> bool) -> bool {
    let mut watch = three();
    for at in (0..=END).step_by(100_000_000) {
        if happens(&mut watch, at) {
            let id = OpId { client: 1, number: 1 };
            record(&mut watch, at, Kind::Attempt { id, to: 1, attempt: 1 });
        }
    }
    let voters = watch.configuration().0;
    let view = |_| View { voters, ..View::default() };
    watch.due_quorum(END, view).is_some()
}

/// Returns `true` if progress is required at [`END`], given continuous requests and one change at 3
/// s.
fn is_due_after(happens: impl Fn(&mut Watch, Nanos)) -> bool {
    is_due(|watch, at| {
        if at == 3 * SECOND {
            happens(watch, at);
        }
        true
    })
}

#[test]
fn a_quorum_has_its_time_anew_after_a_disturbance() {
    assert!(is_due_after(|_, _| {}));
    assert!(
        !is_due_after(|watch, at| watch.disturb(at, false)),
        "an invisible fault restarts the bound"
    );
    assert!(
        is_due_after(|watch, at| watch.disturb(at, true)),
        "a visible fault does not restart the bound"
    );
    let disturbs = |watch: &mut Watch, at| {
        watch.undisturbed = false;
        watch.disturb(at, true);
    };
    assert!(!is_due_after(disturbs), "without pre-vote, every fault restarts the bound");
    assert!(is_due_after(|watch, at| start(watch, at, 2)), "the other two nodes form a quorum");
    assert!(!is_due_after(|watch, at| (2..=3).for_each(|node| start(watch, at, node))));
    let heals = |lonely: NodeId| {
        is_due(|watch, at| {
            let view = |_| View { voters: NodeSet::first(3), ..View::default() };
            let is_cut =
                |from, to| at < 3 * SECOND && (from == lonely || to == lonely || from == 3);
            watch.check_links(at, 3, is_cut, view);
            true
        })
    };
    assert!(heals(3), "n1 and n2 were connected throughout");
    assert!(!heals(2), "no two nodes were connected before 3 s");
}

#[test]
fn nothing_is_demanded_of_whom_nobody_asks() {
    assert!(!is_due(|_, at| at < 4 * SECOND), "the client has stopped sending requests");
    assert!(
        !is_due(|_, at| !(3 * SECOND..4 * SECOND).contains(&at)),
        "the client paused for a second"
    );
}

#[test]
fn a_quorum_is_one_of_each_configuration_of_its_time() {
    let leaves = |count| {
        is_due_after(|watch, at| {
            let (voters, none) = (NodeSet::first(count), NodeSet::EMPTY);
            let note = Note::Conf { index: 9, voters, outgoing: none, learners: none };
            record(watch, at, Kind::Note { node: 1, note });
        })
    };
    assert!(leaves(2), "two nodes are a quorum of the old configuration");
    assert!(!leaves(1), "one node is not a quorum of the old configuration");
}

#[test]
fn an_answer_that_needs_no_quorum_is_none() {
    let answered_by = |path| {
        let mut watch = three();
        let id = OpId { client: 1, number: 1 };
        record(&mut watch, 0, Kind::Invoke { id, op: Box::new(Op::Get { key: "k".into() }) });
        let outcome = Box::new(Outcome::Ok { output: Output::Value(None), path, index: 1 });
        record(&mut watch, 4 * SECOND, Kind::Return { id, outcome, node: 1 });
        watch.has_answered(END, 3 * SECOND)
    };
    assert!(answered_by(ReadPath::ReadIndex) && answered_by(ReadPath::Log));
    assert!(!answered_by(ReadPath::Local) && !answered_by(ReadPath::Lease));
}
