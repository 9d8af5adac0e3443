//! Tests of faults on client links, and of clogs (delaying faults) that hold messages already in
//! flight.

use squall_system::options::MILLISECOND;
use squall_trace::{EventKind, Verdict};

use crate::scripted::Run;

#[test]
fn client_can_be_cut_off_from_nodes() {
    for selection in [
        "pairs = [['c1', 'n1'], ['n3', 'c1']]",
        "from = 'c1', to = ['n1', 'n3']",
        "groups = [['c1', 'n2'], ['n1', 'n3']]",
    ] {
        let text = format!("fault = [{{ partition = {{ at = '0s', for = '1s', {selection} }} }}]");
        let run =
            Run::new(&text, &[("workload.roam", "1.0"), ("workload.attempt-timeout", "50ms")]);
        assert_eq!(run.report.verdict, Verdict::Pass, "{selection}");
        let reaches = |filter: &str| !run.all(&format!("k:op.request t:<1s {filter}")).is_empty();
        assert!(!reaches("client:c1 -node:n2"), "{selection}");
        assert!(reaches("client:c1 node:n2") && reaches("client:c2 -node:n2"), "{selection}");
        run.first("k:fault.start c1>n3");
    }
}

#[test]
fn cut_off_clients_are_not_a_liveness_failure() {
    let text = "fault = [{ partition = { at = '500ms', for = '4s', pairs = [['c1', 'all']] } }]";
    let overrides = [("cluster.nodes", "1"), ("cluster.clients", "1"), ("limits.duration", "5s")];
    let run = Run::new(text, &overrides);
    assert_eq!(run.report.verdict, Verdict::Pass);
    assert!(run.all("k:op.request t:500ms..4499ms").is_empty());
}

#[test]
fn reply_in_flight_is_dropped_by_a_partition_and_held_by_a_clog() {
    let returns_at = |kind: &str| {
        let text = format!(
            "net.delay = '20ms'
             workload.sessions = false
             op = [{{ client = 1, at = '500ms', put = {{ key = 'x', value = '1' }} }}]
             fault = [{{ {kind} = {{ at = '535ms', for = '100ms', from = 'n1', to = 'c1' }} }}]"
        );
        let run = Run::new(&text, &[("cluster.nodes", "1")]);
        assert_eq!(run.report.verdict, Verdict::Pass, "{kind}");
        run.all("k:op.ok op:c1.1").first().map(|event| event.at)
    };
    assert_eq!([returns_at("clog"), returns_at("partition")], [Some(635 * MILLISECOND), None]);
}

#[test]
fn clog_holds_messages_in_flight_and_keeps_their_order() {
    let run = |more: &str| {
        let text = format!(
            "net = {{ delay = '50ms', in-order = true }}
             node.election-ticks = 50
             [[fault]]
             clog = {{ at = '1200ms', when = {{ event = 'k:msg.send type:Append', after = '10ms' }}, \
                       for = '200ms', pairs = [['n1', 'n2']] {more} }}"
        );
        Run::new(&text, &[("cluster.nodes", "2"), ("limits.duration", "2500ms")])
    };
    let delivered_during_clog = |run: &Run| {
        let (start, end) = (run.first("k:fault.start").seq, run.first("k:fault.end").seq);
        run.all(&format!("k:msg.recv seq:{start}..{end}")).len()
    };
    let held = run("");
    assert_eq!(held.report.verdict, Verdict::Pass);
    assert_eq!(delivered_during_clog(&held), 0);
    let counters = &held.report.counters;
    assert_eq!((counters.cut, counters.reordered), (0, 0));
    assert!(delivered_during_clog(&run(", in-flight = false")) > 0);
}

#[test]
fn groups_select_distinct_nodes_by_role() {
    let text = "fault = [{ partition = { at = '700ms', for = '200ms', \
                groups = [['follower', 'rest'], ['follower', 'leader']] } }]";
    let run = Run::new(text, &[("cluster.nodes", "5")]);
    let leader = run.first("k:raft.role role:leader").kind.subject().node.expect("a node leads");
    let EventKind::FaultStart { detail, .. } = &run.first("k:fault.start").kind else { panic!() };
    let [majority, minority] = detail.groups[..] else { panic!("{detail:?}") };
    assert_eq!((majority.len(), minority.len(), minority.contains(leader)), (3, 2, true));
    assert_eq!(run.report.verdict, Verdict::Pass);
}
