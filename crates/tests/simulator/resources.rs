//! Tests the `resources` check against nodes that do needless work.

use squall_bugs::{EffectFilter, Effects, InjectionPoint, NodeEffect, NodeInput};
use squall_history::linearizability::SearchLimits;
use squall_node::RaftNode;
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{Input, MessageKind, System};
use squall_trace::EventKind;

/// Returns the signatures of a run with an idle period, and asserts that checking its events again
/// finds the same violations.
fn signatures(bug: InjectionPoint, settings: &str) -> Vec<String> {
    let text = format!(
        "about = 'a test'\ncluster.nodes = 3\nnode.check-spec = false\n\
         limits = {{ duration = '1s', idle = true }}\n{settings}"
    );
    let scenario = squall_scenario::parse_scenario("test.toml", &text, &[]).unwrap();
    let plan = squall_simulator::build_plan(&scenario, 1);
    let mut events = Vec::new();
    let report =
        squall_bugs::run_with_injection(bug, &plan, &mut |event| events.push(event.clone()));
    assert!(report.tested.contains(&("resources", true)), "{:?}", report.verdict);
    let idle =
        events.iter().position(|event| matches!(event.kind, EventKind::Idle { .. })).unwrap();
    let next = events[idle..].iter().find(|event| matches!(event.kind, EventKind::Invoke { .. }));
    assert!(next.unwrap().at >= events[idle].at + 3 * SECOND);
    squall_verifier::verify_violations(&events).unwrap();
    let history = report.history;
    let limits = SearchLimits::new(1_000_000);
    let found = squall_simulator::check_events(&plan, &mut events.into_iter(), &history, limits);
    assert_eq!(found, report.verdict.violations());

    // Each node has a violation of its own.
    let mut signatures = Vec::from_iter(found.iter().map(|found| found.signature.to_string()));
    signatures.dedup();
    signatures
}

fn is_sent(effect: &NodeEffect, kind: MessageKind) -> bool {
    matches!(effect, NodeEffect::Send { message, .. } if RaftNode::summary(message).kind == kind)
}

#[test]
fn correct_node_may_retry_a_peer_that_is_gone() {
    let correct = InjectionPoint::Effects(|_, _| {});
    for settings in ["", "fault = [{ destroy = { at = '500ms', target = 'follower' } }]"] {
        assert_eq!(signatures(correct, settings), [""; 0]);
    }
}

/// Repeats the last message of one kind after each heartbeat: either when it is sent or, to start
/// an endless exchange, when it is answered.
struct Repeater {
    kind: MessageKind,
    is_immediate: bool,
    is_answered: bool,
    /// The time of the latest answer that was followed by a repetition.
    answered_at: u64,
    last: Option<NodeEffect>,
}

impl EffectFilter for Repeater {
    fn handle(&mut self, node: &mut RaftNode, now: u64, input: NodeInput, effects: &Effects) {
        let is_answer = matches!(&input, Input::Message { message, .. }
            if RaftNode::summary(message).kind == MessageKind::HeartbeatResponse);
        // Otherwise every real heartbeat would start another exchange, which makes the test slow.
        if is_answer && now > self.answered_at + MILLISECOND / 4 {
            self.is_answered = true;
            self.answered_at = now;
        }
        node.handle(now, input, effects);
    }

    fn rewrite(&mut self, _: &RaftNode, effects: &mut Vec<NodeEffect>) {
        let is_data = |effect: &&NodeEffect| {
            let is_empty =
                matches!(effect, NodeEffect::Send { message, .. } if message.entries.is_empty());
            is_sent(effect, self.kind) && !(self.kind == MessageKind::Append && is_empty)
        };
        self.last = effects.iter().rfind(is_data).cloned().or(self.last.take());
        let beats = effects.iter().any(|effect| is_sent(effect, MessageKind::Heartbeat));
        let is_due = if self.is_immediate { std::mem::take(&mut self.is_answered) } else { beats };
        effects.extend(self.last.clone().filter(|_| is_due));
    }
}

macro_rules! repeating {
    ($kind:ident, $is_immediate:literal) => {
        InjectionPoint::Filter(|| {
            let kind = MessageKind::$kind;
            let is_immediate = $is_immediate;
            Box::new(Repeater {
                kind,
                is_immediate,
                is_answered: false,
                answered_at: SECOND,
                last: None,
            })
        })
    };
}

#[test]
fn entries_or_snapshot_sent_again_and_again_are_found() {
    assert_eq!(signatures(repeating!(Append, false), ""), ["resources/resent"]);
    let lagging = "node.snapshot-every = 5\nnode.catch-up-entries = 0\n\
                   fault = [{ crash = { at = '400ms', for = '400ms', target = 'follower' } }]";
    assert_eq!(signatures(repeating!(Snapshot, false), lagging), ["resources/resent"]);
}

#[test]
fn message_storm_is_found_but_extra_heartbeats_are_allowed() {
    assert_eq!(signatures(repeating!(Heartbeat, true), ""), ["resources/network"]);
    assert_eq!(signatures(repeating!(Heartbeat, false), ""), [""; 0]);
}

#[test]
fn large_heartbeats_are_found() {
    let bug = InjectionPoint::Effects(|_, effects| {
        for effect in effects.iter_mut().filter(|effect| is_sent(effect, MessageKind::Heartbeat)) {
            if let NodeEffect::Send { message, .. } = effect {
                message.entries.push_default().data = vec![0; 30_000].into();
            }
        }
    });
    assert_eq!(signatures(bug, ""), ["resources/network"]);
}

#[test]
fn disk_growth_is_found_unless_it_stops() {
    struct Journal(u64);
    impl EffectFilter for Journal {
        fn handle(&mut self, node: &mut RaftNode, now: u64, input: NodeInput, effects: &Effects) {
            if matches!(input, Input::Timer { .. }) && now < self.0 {
                effects.push(NodeEffect::Append { path: "journal".into(), data: vec![0; 100] });
            }
            node.handle(now, input, effects);
        }
    }
    let forever = InjectionPoint::Filter(|| Box::new(Journal(u64::MAX)));
    assert_eq!(signatures(forever, ""), ["resources/disk"]);
    assert_eq!(signatures(InjectionPoint::Filter(|| Box::new(Journal(3 * SECOND))), ""), [""; 0]);
}

#[test]
fn segments_that_are_never_deleted_are_found() {
    let settings = "node.snapshot-every = 10\nnode.catch-up-entries = 0\nnode.segment-bytes = 512
                    workload = { value-bytes = 500, mix = { put = 1 } }
                    fault = [{ crash = { at = '300ms', for = '200ms', target = 'follower' } }]";
    let bug = squall_bugs::find_by_id("segments-kept-after-install").unwrap().injection;
    assert_eq!(signatures(bug, settings), ["resources/segments-kept"]);
    assert_eq!(signatures(InjectionPoint::Effects(|_, _| {}), settings), [""; 0]);
}

#[test]
fn restarted_snapshot_is_found_unless_its_messages_are_lost() {
    let settings = |fault: &str| {
        format!(
            "node.snapshot-every = 5\nnode.catch-up-entries = 0\nworkload.mix = {{ put = 1 }}
             fault = [
               {{ crash = {{ at = '300ms', for = '200ms', target = 'follower' }} }},
               {{ links = {{ at = '500ms', for = '450ms', kind = ['Snapshot'], {fault} }} }},
             ]"
        )
    };
    let bug = squall_bugs::find_by_id("snapshot-restarts-at-heartbeat").unwrap().injection;
    let slow = settings("delay = '400ms'");
    assert_eq!(signatures(bug, &slow), ["resources/snapshot-restarted"]);
    assert_eq!(signatures(InjectionPoint::Effects(|_, _| {}), &slow), [""; 0]);
    assert_eq!(signatures(bug, &settings("loss = 1.0")), [""; 0]);
}

#[test]
fn snapshot_may_start_over_after_a_reply_of_an_unknown_kind() {
    // The follower asks for the first chunk again whenever a later one overtakes it.
    let settings =
        "node.snapshot-every = 10\nnode.catch-up-entries = 1\nnode.snapshot-chunk-bytes = 256
                    workload = { keys = 6, value-bytes = 1000 }
                    net = { duplicate = 0.05, reorder = 0.2, reorder-hold = '50ms' }
                    fault = [{ crash = { at = '400ms', for = '300ms', target = 'follower' } }]";
    assert_eq!(signatures(InjectionPoint::Effects(|_, _| {}), settings), [""; 0]);
}
