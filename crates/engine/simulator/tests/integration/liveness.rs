//! Tests the liveness checks, during and after the fault phase, against correct nodes and nodes
//! that drop selected messages.

use std::collections::BTreeMap;

use squall_bugs::{InjectionPoint, NodeEffect};
use squall_node::RaftNode;
use squall_scenario::Scenario;
use squall_system::{MessageKind, NodeSet, ReadPath, Refusal, Reply, Response, System};
use squall_trace::{Event, EventKind, Verdict, Violation};

/// Drops outgoing messages of the given type.
fn drop_messages(effects: &mut Vec<NodeEffect>, kind: MessageKind) {
    effects.retain(|effect| match effect {
        NodeEffect::Send { message, .. } => RaftNode::summary(message).kind != kind,
        _ => true,
    });
}

/// Drops the replies that match the predicate.
fn drop_replies(effects: &mut Vec<NodeEffect>, is_like_this: impl Fn(&Reply) -> bool) {
    effects
        .retain(|effect| !matches!(effect, NodeEffect::Reply { reply, .. } if is_like_this(reply)));
}

/// Drops successful replies that were served through one of `paths`.
fn drop_outputs(effects: &mut Vec<NodeEffect>, paths: &[ReadPath]) {
    drop_replies(effects, |reply| match reply {
        Reply::Ok { response: Response::Output(_), path, .. } => paths.contains(path),
        _ => false,
    });
}

/// Drops vote responses.
const NO_VOTES: Option<InjectionPoint> =
    Some(InjectionPoint::Effects(|_, effects| drop_messages(effects, MessageKind::VoteResponse)));

/// Drops append responses.
const NO_ACKNOWLEDGEMENTS: Option<InjectionPoint> =
    Some(InjectionPoint::Effects(|_, effects| drop_messages(effects, MessageKind::AppendResponse)));

/// Drops the message that completes a leadership transfer.
const NO_TRANSFERS: Option<InjectionPoint> =
    Some(InjectionPoint::Effects(|_, effects| drop_messages(effects, MessageKind::TimeoutNow)));

/// Drops replies to writes.
const NO_WRITES: Option<InjectionPoint> = Some(InjectionPoint::Effects(|_, effects| {
    drop_outputs(effects, &[ReadPath::Log, ReadPath::Session]);
}));

/// Drops replies to reads.
const NO_READS: Option<InjectionPoint> = Some(InjectionPoint::Effects(|_, effects| {
    drop_outputs(effects, &[ReadPath::ReadIndex, ReadPath::FollowerReadIndex]);
}));

/// Drops replies to membership changes.
const NO_CHANGES: Option<InjectionPoint> = Some(InjectionPoint::Effects(|_, effects| {
    drop_replies(effects, |reply| {
        matches!(
            reply,
            Reply::Ok { response: Response::Changed, .. }
                | Reply::Failed(Refusal::InvalidChange | Refusal::ChangePending)
        )
    });
}));

/// Drops "not leader" replies.
const NO_HINTS: Option<InjectionPoint> = Some(InjectionPoint::Effects(|_, effects| {
    drop_replies(effects, |reply| matches!(reply, Reply::Failed(Refusal::NotLeader { .. })));
}));

/// Withholds snapshots and all entries after index 20 from n3, but still sends it heartbeats.
const STARVED_N3: Option<InjectionPoint> = Some(InjectionPoint::Effects(|_, effects| {
    effects.retain_mut(|effect| {
        let NodeEffect::Send { message, .. } = effect else { return true };
        if message.to == 3 {
            let index = message.index;
            message.entries.retain(|entry| entry.index <= 20 && index < 20);
        }
        message.to != 3 || RaftNode::summary(message).kind != MessageKind::Snapshot
    });
}));

/// Leaves the node unmodified.
const NOTHING: Option<InjectionPoint> = None;

fn scenario(text: &str) -> Scenario {
    let text = format!("about = \"a test\"\n{text}");
    // The specification would report the dropped messages before the stall that they cause.
    let no_spec = ("node.check-spec".to_owned(), "false".to_owned());
    squall_scenario::parse_scenario("test.toml", &text, &[no_spec])
        .unwrap_or_else(|p| panic!("{}", p.render(false)))
}

fn run(
    bug: Option<InjectionPoint>,
    scenario: &Scenario,
    seed: u64,
    observer: &mut dyn FnMut(&Event),
) -> Verdict {
    let plan = squall_simulator::build_plan(scenario, seed);
    match bug {
        None => squall_bugs::run(&plan, observer),
        Some(bug) => squall_bugs::run_with_injection(bug, &plan, observer),
    }
    .verdict
}

fn verdict(bug: Option<InjectionPoint>, scenario: &Scenario, seed: u64) -> Verdict {
    run(bug, scenario, seed, &mut |_| {})
}

/// Returns the signature and message of the verdict's only violation.
fn found(verdict: Verdict) -> (String, String) {
    match verdict {
        Verdict::Fail(found) if found.len() == 1 => {
            (found[0].signature(), found[0].message.clone())
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn detects_missing_election_in_fault_phase() {
    let quiet = scenario("[limits]\nduration = \"8s\"");
    let (signature, message) = found(verdict(NO_VOTES, &quiet, 1));
    assert_eq!(signature, "liveness/no-progress");
    assert!(message.contains("{n1 n2 n3 n4 n5} had been up"), "{message}");
    assert!(message.contains("is a candidate in term"), "{message}");
    assert_eq!(verdict(NOTHING, &quiet, 1), Verdict::Pass);
}

#[test]
fn stall_caused_by_the_baseline_conditions_is_inconclusive() {
    let slow = "{ dist = 'fixed', value = '200ms' }";
    let regions = "[[net.link]]\ngroups = [['n1', 'n2'], ['n3', 'n4'], ['n5']]";
    for (conditions, remedy) in [
        (
            "workload = { op-timeout = '15ms', attempt-timeout = '15ms' }",
            "`workload.attempt-timeout`",
        ),
        ("workload = { sessions = false, attempt-timeout = '10ms' }", "`workload.attempt-timeout`"),
        (&format!("net.delay = {slow}"), "`node.election-ticks`"),
        (&format!("{regions}\ndelay = {slow}"), "`node.election-ticks`"),
        ("disk.sync = { dist = 'fixed', value = '500ms' }", "`node.election-ticks`"),
        ("disk.stall = 0.5", "`node.election-ticks`"),
        ("net.bandwidth = 1000", "`node.election-ticks`"),
        ("cluster.cpu-bandwidth = 1000", "`node.election-ticks`"),
        ("net.corrupt = 0.9", "`loss` or `corrupt`"),
        (&format!("{regions}\nloss = 1"), "`loss` or `corrupt`"),
        ("net.message-bytes-max = 1000\nworkload.value-bytes = 2000", "`net.message-bytes-max`"),
    ] {
        let verdict = verdict(NOTHING, &scenario(conditions), 1);
        let is_explained = matches!(&verdict, Verdict::Unknown(reason) if reason.ends_with(remedy));
        assert!(is_explained, "{conditions}: {verdict:?}");
    }
    let required = scenario(&format!("limits.require-progress = true\nnet.delay = {slow}"));
    assert_eq!(found(verdict(NOTHING, &required, 1)).0, "liveness/no-progress");
}

/// Returns a scenario in which n3 needs a snapshot at 3 s, just before the quorum starts to need n3.
fn quorum_needs_a_snapshot(duration: &str) -> Scenario {
    scenario(&format!(
        "cluster.nodes = 3
         budget.unavailable = 3
         limits.duration = '{duration}'
         limits.settle = '30s'
         node = {{ snapshot-every = 20, catch-up-entries = 0, snapshot-chunk-bytes = 256 }}
         workload = {{ keys = 60, value-bytes = 3000, mix = {{ get = 10, put = 90 }} }}
         [[fault]]
         crash = {{ at = '1ms', for = '3s', target = 'n3' }}
         [[fault]]
         crash = {{ at = '3100ms', for = '20s', target = 'n2' }}"
    ))
}

#[test]
fn slow_snapshot_transfer_is_not_a_stall() {
    let mut scenario = quorum_needs_a_snapshot("10s");
    assert_eq!(verdict(NOTHING, &scenario, 1), Verdict::Pass);
    // The outage exceeds the ordinary bound.
    scenario.limits.require_progress = true;
    let (signature, message) = found(verdict(NOTHING, &scenario, 1));
    assert!(signature.starts_with("liveness/"), "{message}");
}

#[test]
fn detects_snapshot_transfer_that_never_ends() {
    // The node acknowledges snapshot chunks with a message that is not part of Raft.
    let no_acks = InjectionPoint::Effects(|_, effects| drop_messages(effects, MessageKind::Other));
    let scenario = quorum_needs_a_snapshot("20s");
    let mut events = Vec::new();
    let verdict = run(Some(no_acks), &scenario, 1, &mut |event| events.push(event.clone()));
    let (signature, message) = found(verdict);
    assert!(signature.starts_with("liveness/no-"), "{signature}");
    assert!(message.contains("{n1 n3} had been up and connected for 12.000s"), "{message}");

    // The explanation can be verified, although no node installs a snapshot in this run.
    let explanation = squall_verifier::verify_violations(&events).unwrap().remove(0);
    let is_ignored = explanation.facts().any(|fact| fact.claim.name() == "SnapshotIgnored");
    assert!(is_ignored, "{}", explanation.render(8));
}

#[test]
fn slow_minority_does_not_excuse_a_stall() {
    let far = "[[net.link]]\ngroups = [['n1', 'n2', 'n3'], ['n4', 'n5']]\n\
               delay = { dist = 'fixed', value = '200ms' }";
    assert_eq!(found(verdict(NO_VOTES, &scenario(far), 1)).0, "liveness/no-progress");
}

#[test]
fn detects_missing_commits_in_fault_phase() {
    let quiet = scenario("[limits]\nduration = \"8s\"");
    let (signature, message) = found(verdict(NO_ACKNOWLEDGEMENTS, &quiet, 1));
    assert_eq!(signature, "liveness/no-progress");
    assert!(message.contains("(commit index 0 of"), "{message}");
}

#[test]
fn each_kind_of_operation_must_make_progress() {
    // Responses to the other class of operation must not mask the stall, with or without
    // forwarding.
    for forward in ["true", "false"] {
        let quiet = scenario(&format!(
            "[cluster]\nclients = 8\n[node]\nforward = {forward}\n[limits]\nduration = \"8s\""
        ));
        assert_eq!(verdict(NOTHING, &quiet, 1), Verdict::Pass);
        let (signature, message) = found(verdict(NO_WRITES, &quiet, 1));
        assert_eq!(signature, "liveness/no-write");
        assert!(
            message.starts_with("no write has completed since the start of the run"),
            "{message}"
        );
        assert!(message.contains("{n1 n2 n3 n4 n5} had been up"), "{message}");
        let (signature, message) = found(verdict(NO_READS, &quiet, 1));
        assert_eq!(signature, "liveness/no-read");
        assert!(message.contains("(last failure: operation c"), "{message}");
    }
}

#[test]
fn detects_stalled_admin_requests() {
    let with = |fault: &str| {
        scenario(&format!(
            "[cluster]\nspares = 1\n[[fault]]\n{fault}\noptional = true\n[limits]\nduration = \"9s\""
        ))
    };
    let change = with("reconfigure = { at = \"1s\", for = \"7s\", learner = [\"n6\"] }");
    assert_eq!(verdict(NOTHING, &change, 1), Verdict::Pass);
    let (signature, message) = found(verdict(NO_CHANGES, &change, 1));
    assert_eq!(signature, "liveness/no-member-change");
    let begins = "the request \"add learner n6\" has been pending since 1.000s";
    assert!(message.starts_with(begins), "{message}");

    let transfer = with("transfer = { at = \"1s\", for = \"7s\", to = \"n2\" }");
    assert_eq!(verdict(NOTHING, &transfer, 1), Verdict::Pass);
    let (signature, message) = found(verdict(NO_TRANSFERS, &transfer, 1));
    assert_eq!(signature, "liveness/no-transfer");
    assert!(message.contains("(last response: transfer-failed)"), "{message}");
    // A transfer to a node that is down is not required to complete.
    let away = "transfer = { at = \"1s\", for = \"7s\", to = \"n2\" }\n\
                [[fault]]\ncrash = { at = \"900ms\", for = \"8s\", node = \"n2\" }";
    assert_eq!(verdict(NO_TRANSFERS, &with(away), 1).name(), "unknown");
}

#[test]
fn final_reads_are_retried_for_the_settle_time() {
    let impatient = scenario(
        "limits = { duration = '500ms', settle = '2s' }\n\
         workload = { op-timeout = '100ms', attempt-timeout = '100ms' }",
    );
    let (mut began, mut ended) = (0, 0);
    let verdict = run(NO_READS, &impatient, 1, &mut |event| {
        ended = event.at;
        if matches!(event.kind, EventKind::Phase { name: squall_trace::Phase::FinalReads }) {
            began = event.at;
        }
    });
    assert_eq!(found(verdict).0, "liveness/no-read");
    assert!((2_000..2_200).contains(&((ended - began) / 1_000_000)), "{began} to {ended}");
}

#[test]
fn detects_failed_final_write() {
    // Disable the liveness check during the fault phase.
    let text = "[limits]\nduration = \"2s\"\navailable-within = \"0s\"";
    let silent = scenario(text);
    assert_eq!(verdict(NOTHING, &silent, 1), Verdict::Pass);
    let (signature, message) = found(verdict(NO_WRITES, &silent, 1));
    assert_eq!(signature, "liveness/no-write");
    assert!(
        message
            .starts_with("client c1 did not complete its final write (last attempt: operation c1."),
        "{message}"
    );
    assert!(message.ends_with("after all faults were healed)"), "{message}");
    // A read-only workload has no final writes.
    let readers = scenario(&format!("[workload]\nmix = {{ get = 1 }}\n{text}"));
    assert_eq!(verdict(NO_WRITES, &readers, 1), Verdict::Pass);
}

#[test]
fn detects_failed_final_read() {
    let silent = scenario("[limits]\nduration = \"2s\"\navailable-within = \"0s\"");
    let (signature, message) = found(verdict(NO_READS, &silent, 1));
    assert_eq!(signature, "liveness/no-read");
    assert!(message.ends_with("failed, although the cluster was healed"), "{message}");
}

#[test]
fn detects_unanswered_request() {
    let text = "[node]\nforward = false\n[limits]\nduration = \"2s\"\navailable-within = \"0s\"";
    let silent = scenario(text);
    assert_eq!(verdict(NOTHING, &silent, 1), Verdict::Pass);
    let (signature, message) = found(verdict(NO_HINTS, &silent, 1));
    assert_eq!(signature, "liveness/no-answer");
    assert!(
        message.ends_with("is still running, but never responded to that attempt"),
        "{message}"
    );
}

#[test]
fn violation_cites_start_of_stall() {
    let quiet = scenario("[limits]\nduration = \"4s\"");
    let mut times = Vec::new();
    let verdict = run(STARVED_N3, &quiet, 1, &mut |event| times.push(event.at));
    let Verdict::Fail(found) = verdict else { panic!("{verdict:?}") };
    let [seq] = found[0].core[..] else { panic!("{:?}", found[0]) };
    assert!(times[seq as usize] < 1_000_000_000, "{} ns", times[seq as usize]);
    assert_eq!(found[0].nodes, [3]);
}

/// Asserts that the run has a liveness violation that cites exactly one event, and returns it.
fn proven(bug: Option<InjectionPoint>, text: &str) -> Violation {
    let Verdict::Fail(found) = verdict(bug, &scenario(text), 1) else { panic!("{text}") };
    let found =
        found.into_iter().find(|found| found.check == "liveness").expect("a liveness violation");
    assert_eq!(found.core.len(), 1, "{found:?}");
    found
}

#[test]
fn violation_names_affected_nodes_and_operations() {
    let soon = "[limits]\nduration = \"2s\"\navailable-within = \"0s\"";
    assert_eq!(proven(NO_VOTES, soon).nodes, [1, 2, 3, 4, 5]);
    assert_eq!(proven(NO_WRITES, soon).ops.len(), 1);
    assert_eq!(proven(NO_READS, soon).ops.len(), 1);
    let found = proven(NO_HINTS, &format!("[node]\nforward = false\n{soon}"));
    assert_eq!((found.nodes.len(), found.ops.len()), (1, 1));
}

#[test]
fn lagging_node_is_reported_with_stall_time() {
    let quiet = scenario("[limits]\nduration = \"4s\"");
    let (signature, message) = found(verdict(STARVED_N3, &quiet, 1));
    assert_eq!(signature, "liveness/not-converged");
    // The node stalls long before the fault phase ends.
    assert!(message.starts_with("n3 has applied 20 of "), "{message}");
    assert!(message.contains(", with no progress since 0."), "{message}");
}

#[test]
fn no_progress_required_without_quorum() {
    let with = |groups: &str| {
        let fault = format!("partition = {{ at = \"0s\", for = \"8s\", groups = {groups} }}");
        scenario(&format!(
            "[cluster]\nnodes = 4\n[[fault]]\n{fault}\n[limits]\nduration = \"8s\"\n"
        ))
    };
    // Neither half has a quorum until the partition heals.
    let halves = with("[[\"n1\", \"n2\"], [\"n3\", \"n4\"]]");
    assert_eq!(verdict(NOTHING, &halves, 1), Verdict::Pass);
    let three = with("[[\"n1\", \"n2\", \"n3\"], [\"n4\"]]");
    assert_eq!(verdict(NOTHING, &three, 1), Verdict::Pass);
    let (signature, message) = found(verdict(NO_VOTES, &three, 1));
    assert_eq!(signature, "liveness/no-progress");
    assert!(message.contains("{n1 n2 n3} had been up"), "{message}");
}

#[test]
fn zero_bound_disables_fault_phase_check() {
    let none = scenario("[limits]\nduration = \"8s\"\navailable-within = \"0s\"");
    let (signature, _) = found(verdict(NO_VOTES, &none, 1));
    assert_eq!(signature, "liveness/no-leader");
}

#[test]
fn a_healed_quorum_must_elect() {
    let short = scenario("[limits]\nduration = \"1s\"\nheal = \"quorum\"");
    let (signature, message) = found(verdict(NO_VOTES, &short, 1));
    assert_eq!(signature, "liveness/no-leader");
    assert!(message.contains("were healed"), "{message}");
    assert_eq!(verdict(NOTHING, &short, 1), Verdict::Pass);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test reads scenario files")]
fn unhealed_nodes_stay_down_or_isolated() {
    let text = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../scenarios/membership-storm.toml"
    ));
    let text = text.expect("the scenario file exists");
    let heal = [("limits.heal".to_owned(), "quorum".to_owned())];
    let scenario = squall_scenario::parse_scenario("membership-storm.toml", &text, &heal)
        .expect("valid scenario");
    let (mut ever_down, mut ever_cut) = (0, 0);
    for seed in 0..20 {
        let mut broken: Option<NodeSet> = None;
        let mut up: BTreeMap<u64, bool> = BTreeMap::new();
        let report =
            squall_bugs::run(&squall_simulator::build_plan(&scenario, seed), &mut |event| {
                match &event.kind {
                    EventKind::FaultStart { name, detail, .. } if name == "unhealed" => {
                        broken = Some(detail.nodes);
                    }
                    EventKind::Start { node, .. } => {
                        up.insert(*node, true);
                        let stays = broken.is_some_and(|broken| broken.contains(*node));
                        assert!(!stays, "seed {seed}: n{node} was not healed but restarted");
                    }
                    EventKind::Crash { node, .. } | EventKind::Halt { node, .. } => {
                        up.insert(*node, false);
                    }
                    EventKind::Receive { message, .. } => {
                        let cut = broken.is_some_and(|broken| broken.contains(message.to));
                        assert!(
                            !cut,
                            "seed {seed}: n{} was not healed but received a message",
                            message.to
                        );
                    }
                    _ => {}
                }
            });
        assert_eq!(report.verdict, Verdict::Pass, "seed {seed}");
        for node in broken.unwrap_or_default().iter() {
            match up.get(&node) {
                Some(true) => ever_cut += 1,
                Some(false) => ever_down += 1,
                None => {}
            }
        }
    }
    assert!(
        ever_down > 0 && ever_cut > 0,
        "{ever_down} nodes stayed down and {ever_cut} stayed isolated"
    );
}

#[test]
fn recoveries_are_measured() {
    let crashes = "[[swarm]]\ncrash = { on = 1, every = \"1s\", for = [\"100ms\", \"300ms\"], \
                   target = \"all\" }\n[limits]\nduration = \"8s\"";
    let scenario = scenario(crashes);
    let mut all = squall_trace::Histogram::default();
    for seed in 0..5 {
        all.merge(
            &squall_bugs::run(&squall_simulator::build_plan(&scenario, seed), &mut |_| {})
                .availability
                .recoveries,
        );
    }
    // There is one recovery at startup and one after each cluster-wide crash.
    assert!(all.count() > 20, "{} recoveries", all.count());
    let median = all.quantile_upper_bound(500).expect("recoveries were recorded");
    // A recovery takes between one and a few election timeouts.
    assert!((100_000_000..2_000_000_000).contains(&median), "the median is {median} ns");
}

#[test]
fn detects_unbounded_backlog() {
    let text = "[node]\nuncommitted-bytes-max = 2048\n[cluster]\nclients = 12\n\
                [workload]\nkeys = 12\nvalue-bytes = 500\nmix = { put = 1 }\n[limits]\nduration = \"2s\"";
    let healthy = scenario(text);
    assert_eq!(verdict(NOTHING, &healthy, 1), Verdict::Pass);
    let bug = squall_bugs::find_by_id("unbounded-uncommitted").expect("the bug exists");
    let (signature, message) = found(verdict(Some(bug.injection), &healthy, 1));
    assert_eq!(signature, "liveness/backlog");
    assert!(message.contains(", but its declared limit is 2048"), "{message}");
}

/// A scenario that shrinks the cluster to two voters, one of which has already lost its disk.
const STRANDED: &str = "[budget]\nunavailable = 5\ndata-loss = 1\n\
                        [[fault]]\ndisk = { at = \"1s\", for = \"50ms\", node = \"n3\", what = \"wipe\" }\n\
                        [[fault]]\nreconfigure = { at = \"2s\", for = \"2s\", remove = [\"n1\"] }\n\
                        [[fault]]\nreconfigure = { at = \"4s\", for = \"2s\", remove = [\"n2\"] }\n\
                        [[fault]]\nreconfigure = { at = \"6s\", for = \"2s\", remove = [\"n5\"] }\n";

#[test]
fn no_progress_required_after_quorum_loss() {
    let stranded = scenario(STRANDED);
    for seed in 0..5 {
        assert_eq!(verdict(NOTHING, &stranded, seed), Verdict::Pass, "seed {seed}");
    }
    // With intact disks, the same two voters must make progress.
    let healthy = scenario(&STRANDED.replace("what = \"wipe\"", "what = \"stall\""));
    assert_eq!(verdict(NOTHING, &healthy, 1), Verdict::Pass);
    let (signature, _) = found(verdict(NO_ACKNOWLEDGEMENTS, &healthy, 1));
    assert_eq!(signature, "liveness/no-progress");
}

#[test]
fn random_changes_keep_an_intact_majority() {
    let text = "[cluster]\nspares = 1\n[budget]\ndata-loss = 1\n\
                [[fault]]\noptional = true\ndisk = { at = \"500ms\", for = \"50ms\", node = \"n3\", what = \"wipe\" }\n\
                [[swarm]]\nmembership = { on = 1, every = \"300ms\", for = \"300ms\", kind = [\"demote\", \"remove\", \"add\"], voters = [1, 6] }\n\
                [limits]\nduration = \"6s\"";
    let scenario = scenario(text);
    for seed in 0..crate::scaled(8) {
        let mut last = (0, NodeSet::EMPTY);
        let report =
            squall_bugs::run(&squall_simulator::build_plan(&scenario, seed), &mut |event| {
                match &event.kind {
                    EventKind::Raft {
                        raft_event: squall_system::RaftEvent::Conf { index, voters, .. },
                        ..
                    } if *index > last.0 => {
                        last = (*index, *voters);
                    }
                    _ => {}
                }
            });
        assert_eq!(report.verdict, Verdict::Pass, "seed {seed}");
        let fit: NodeSet = NodeSet::first_n(6).iter().filter(|&id| id != 3).collect();
        assert!(last.0 == 0 || last.1.has_majority_in(fit), "seed {seed}: {}", last.1);
    }
}
