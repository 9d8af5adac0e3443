//! Tests the liveness checks, during and after the fault phase, against correct nodes and nodes
//! that drop selected messages.

use std::collections::BTreeMap;

use squall_bugs::{InjectionPoint, NodeEffect};
use squall_node::RaftNode;
use squall_scenario::{Plan, Scenario};
use squall_simulator::{LivenessNote, RunReport};
use squall_system::{
    Input, MessageKind, NodeSet, Op, ReadPath, Refusal, Reply, Request, Response, System,
};
use squall_trace::{Event, EventKind, Exemption, FaultKind, InconclusiveCause, Phase, Verdict};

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

/// Keeps a node from exiting at the end of its graceful stop.
const NO_EXIT: Option<InjectionPoint> = Some(InjectionPoint::Effects(|_, effects| {
    effects.retain(|effect| !matches!(effect, NodeEffect::Halt(_)));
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

fn simulate(
    bug: Option<InjectionPoint>,
    plan: &Plan,
    observer: &mut dyn FnMut(&Event),
) -> RunReport {
    match bug {
        None => squall_bugs::run(plan, observer),
        Some(bug) => squall_bugs::run_with_injection(bug, plan, observer),
    }
}

/// Examines one seed. Returns the plan that has produced the result, its report, and the number of
/// simulations that it took.
fn examine(
    bug: Option<InjectionPoint>,
    scenario: &Scenario,
    seed: u64,
) -> (Plan, RunReport, usize) {
    let plan = squall_simulator::build_plan(scenario, seed);
    let mut simulations = 0;
    let result = squall_simulator::examine(&plan, |plan| {
        simulations += 1;
        simulate(bug, plan, &mut |_| {})
    });
    (result.plan.into_owned(), result.report, simulations)
}

/// Examines one seed, and passes the events of the resulting plan to `observer`.
fn run(
    bug: Option<InjectionPoint>,
    scenario: &Scenario,
    seed: u64,
    observer: &mut dyn FnMut(&Event),
) -> RunReport {
    let (plan, report, _) = examine(bug, scenario, seed);
    assert_eq!(simulate(bug, &plan, observer).hash, report.hash);
    report
}

fn verdict(bug: Option<InjectionPoint>, scenario: &Scenario, seed: u64) -> Verdict {
    examine(bug, scenario, seed).1.verdict
}

/// Returns the signature and message of the verdict's only violation.
fn found(verdict: Verdict) -> (String, String) {
    match verdict {
        Verdict::Fail(found) if found.len() == 1 => {
            (found[0].signature.to_string(), found[0].message.clone())
        }
        other => panic!("{other:?}"),
    }
}

/// Returns the notes of a run of the correct node, which must pass.
fn notes(text: &str) -> String {
    let (_, report, _) = examine(NOTHING, &scenario(text), 1);
    assert_eq!(report.verdict, Verdict::Pass, "{text}");
    report.availability.notes.iter().map(LivenessNote::to_string).collect()
}

/// Returns the phases of a run, and asserts that its observer sees every event exactly once.
fn phases(bug: Option<InjectionPoint>, scenario: &Scenario) -> Vec<(Phase, u64)> {
    let mut phases = Vec::new();
    let mut hash = squall_trace::RunHash::new();
    let mut count = 0;
    let report = run(bug, scenario, 1, &mut |event| {
        assert_eq!(event.seq, count);
        count += 1;
        hash.update(event);
        if let EventKind::Phase { name } = event.kind {
            phases.push((name, event.at / 1_000_000_000));
        }
    });
    assert_eq!((report.events, report.hash), (count, hash.value()));
    phases
}

#[test]
fn confirmed_stall_ends_with_its_probe() {
    let quiet = scenario("");
    let (signature, message) = found(verdict(NO_VOTES, &quiet, 1));
    assert_eq!(signature, "liveness/no-leader");
    assert!(message.ends_with("without faults on {n1 n2 n3 n4 n5}"), "{message}");
    assert_eq!(phases(NO_VOTES, &quiet), [(Phase::Faults, 0), (Phase::Probe, 3)]);
    assert_eq!(notes(""), "");
}

/// Returns a scenario in which n1 is down from the start, for longer than a suspicious outage.
fn n1_returns_late(more: &str) -> Scenario {
    scenario(&format!(
        "cluster.nodes = 3\nlimits = {{ duration = '8s', recovery-deadline = '3s' }}\n{more}\n\
         [[fault]]\ncrash = {{ at = '1ms', for = '7s', node = 'n1' }}\n\
         [[fault]]\npause = {{ at = '7500ms', for = '10ms', node = 'n2' }}"
    ))
}

#[test]
fn stall_that_a_fault_ends_is_found_with_a_derived_plan() {
    let rescued = n1_returns_late("");
    let original = squall_simulator::build_plan(&rescued, 1);
    assert_eq!(simulate(NEEDS_N1, &original, &mut |_| {}).verdict, Verdict::Pass);

    let (derived, report, simulations) = examine(NEEDS_N1, &rescued, 1);
    assert_eq!((found(report.verdict).0.as_str(), simulations), ("liveness/no-leader", 2));
    assert_eq!(phases(NEEDS_N1, &rescued), [(Phase::Faults, 0), (Phase::Probe, 3)]);

    // The derived plan has no suspects of its own, and passes once the bug is fixed.
    let (_, replayed, simulations) = examine(NEEDS_N1, &derived.scenario, 1);
    assert_eq!((replayed.hash, simulations), (report.hash, 1));
    let (_, fixed, simulations) = examine(NOTHING, &derived.scenario, 1);
    assert_eq!((fixed.verdict, simulations), (Verdict::Pass, 1));
}

#[test]
fn derived_plan_is_shrunk_together_with_its_probe() {
    let (derived, report, _) = examine(NEEDS_N1, &n1_returns_late(""), 1);
    let small = squall_simulator::shrink::shrink(
        &derived,
        &report.verdict.signature().unwrap(),
        u64::MAX,
        &mut |plan, observer| simulate(NEEDS_N1, plan, observer),
        &mut |progress| progress.runs < 60,
    );

    let limits = small.unwrap().best.scenario.limits;
    assert!(limits.duration < derived.scenario.limits.probe_at, "{limits:?}");
    assert_eq!(limits.probe_at, limits.duration);
}

#[test]
fn known_failure_does_not_end_the_examination() {
    let known =
        "[[failure]]\nname = 'stall'\nreason = 'A test.'\nsignatures = ['liveness/no-leader']";

    // The outage becomes a suspect after 3 s, and again after 6 s.
    let (plan, report, simulations) = examine(NEEDS_N1, &n1_returns_late(known), 1);
    assert_eq!(report.verdict.violations()[0].status.known_as(), Some("stall"));
    assert_eq!((plan.scenario.limits.probe_at / 1_000_000_000, simulations), (3, 3));
}

#[test]
fn outage_is_only_dismissed_without_a_probe_if_it_ends_by_itself_in_time() {
    let simulations = |fault: &str| {
        let text = format!(
            "cluster.nodes = 1\nworkload.sessions = false\nfault = [{fault}]\n\
             limits = {{ duration = '7s', available-within = '2500ms' }}"
        );
        let (_, report, simulations) = examine(SLOW_START, &scenario(&text), 1);
        assert_eq!(report.verdict, Verdict::Pass);
        simulations
    };
    let links = |at| format!("{{ links = {{ at = '{at}', for = '10ms', delay = '1ms' }} }}");

    assert_eq!(simulations(""), 1);
    assert_eq!(simulations(&links("1s")), 1);
    assert_eq!(simulations(&links("6s")), 1);
    assert_eq!(simulations(&links("3s")), 2);

    // The outage ends by itself here too, but later than a probe allows.
    let impatient = "cluster.nodes = 1\nworkload.sessions = false\n\
                     limits = { duration = '7s', available-within = '1s', recovery-deadline = '1s' }";
    assert_eq!(found(verdict(SLOW_START, &scenario(impatient), 1)).0, "liveness/no-progress");
}

const SLOW_START: Option<InjectionPoint> = Some(InjectionPoint::Filter(|| Box::new(SlowStart)));

/// Refuses all requests for the first 4.5 s.
struct SlowStart;

impl squall_bugs::EffectFilter for SlowStart {
    fn handle(
        &mut self,
        node: &mut RaftNode,
        now: u64,
        input: squall_bugs::NodeInput,
        effects: &squall_bugs::Effects,
    ) {
        match input {
            Input::Request { id, .. } if now < 4_500_000_000 => {
                effects.reply(id, Reply::Failed(Refusal::Overloaded))
            }
            input => node.handle(now, input, effects),
        }
    }
}

#[test]
fn probe_after_different_events_dismisses_nothing() {
    let plan = squall_simulator::build_plan(&scenario("net.delay = '200ms'"), 1);
    let mut seed = 0;
    let result = squall_simulator::examine(&plan, |plan| {
        seed += 1;
        simulate(NOTHING, &Plan { seed, ..plan.clone() }, &mut |_| {})
    });
    assert_eq!(result.report.verdict.inconclusive_cause(), Some(InconclusiveCause::Nondeterminism));
}

#[test]
fn dismissed_probe_leaves_no_trace() {
    let slow = "net.delay = '200ms'";
    let unprobed = scenario(&format!("{slow}\nlimits.available-within = '9s'"));
    assert_eq!(phases(NOTHING, &scenario(slow))[..2], [(Phase::Faults, 0), (Phase::Recovery, 8)]);
    let hash = |scenario: &Scenario| {
        let mut hash = squall_trace::RunHash::new();
        run(NOTHING, scenario, 1, &mut |event| {
            if event.at < 8_000_000_000 {
                hash.update(event);
            }
        });
        hash.value()
    };
    assert_eq!(hash(&scenario(slow)), hash(&unprobed));
}

#[test]
fn outage_caused_by_the_baseline_conditions_is_a_slow_recovery() {
    let regions = "[[net.link]]\ngroups = [['n1', 'n2'], ['n3', 'n4'], ['n5']]";
    let patient = "workload = { attempt-timeout = '30s', op-timeout = '30s' }\n\
                   fault = [{ links = { at = '2s', for = '100ms', loss = 1 } }]";
    let far = "cluster.nodes = 3\nfault = [{ destroy = { at = '2s', target = 'leader' } }]\n\
               net.link = [{ groups = [['n1', 'n2'], ['n3']], delay = '150ms' }]";
    for (conditions, cause) in [
        (
            "workload = { op-timeout = '5ms', attempt-timeout = '5ms', pace.closed.think = '50ms' }",
            "the clients' timeouts",
        ),
        (patient, "the clients' timeouts"),
        (far, "`net.link.0` ({n1 n2}|{n3})"),
        (&format!("limits.probe = 0\n{regions}\nloss = 1"), "`net.link.0` ({n1 n2}|{n3 n4}|{n5})"),
        ("net.delay = '200ms'", "`[net]`"),
        ("net.bandwidth = 1000", "`[net]`"),
        ("net.corrupt = 0.9", "`[net]`"),
        ("disk.sync = '500ms'", "`[disk]`"),
        ("cluster.cpu-bandwidth = 1000", "`cluster.cpu-bandwidth`"),
    ] {
        let notes = notes(conditions);
        let expected = format!("were lifted, along with {cause}");
        assert!(
            notes.starts_with("slow recovery") && notes.contains(&expected),
            "{cause}: {notes}"
        );
    }
}

#[test]
fn values_above_the_message_limit_are_inconclusive() {
    let text = "net.message-bytes-max = 1000\nworkload.value-bytes = 2000";
    let verdict = verdict(NOTHING, &scenario(text), 1);
    assert!(
        matches!(&verdict, Verdict::Inconclusive(why) if why.cause == InconclusiveCause::UnsuitableScenario && why.reason.contains("not fit")),
        "{verdict:?}"
    );
}

#[test]
fn message_limit_that_the_values_fit_exempts_no_stall() {
    let text = "net.message-bytes-max = 1000\nworkload.value-bytes = 500\nlimits.duration = '1s'";
    assert_eq!(found(verdict(NO_VOTES, &scenario(text), 1)).0, "liveness/no-leader");
}

#[test]
fn clients_without_latency_or_pauses_let_time_advance() {
    let text = "net.delay = '0s'\ndisk = { sync = '0s', write = '0s' }\nlimits.duration = '500ms'\n\
                workload.pace = { closed = { think = '0s' } }";
    assert_eq!(notes(text), "");
}

/// Lets only n1 win an election.
const NEEDS_N1: Option<InjectionPoint> = Some(InjectionPoint::Effects(|_, effects| {
    effects.retain(|effect| match effect {
        NodeEffect::Send { message, .. } => {
            RaftNode::summary(message).kind != MessageKind::PreVoteResponse || message.to == 1
        }
        _ => true,
    });
}));

#[test]
fn healing_does_not_rescue_a_cluster_that_needs_one_node() {
    for fault in [
        "crash = { at = '1500ms', for = '1s', node = 'n1' }",
        "pause = { at = '1500ms', for = '1s', node = 'n1' }",
        "partition = { at = '1500ms', for = '1s', shape = 'isolate-n1' }",
        "clog = { at = '1500ms', for = '1s', shape = 'isolate-n1' }",
        "disk = { at = '1500ms', for = '1s', node = 'n1', what = 'stall' }",
    ] {
        // No write is in flight at the fault, because n1 could never win again if it missed one.
        let with = |probe| {
            scenario(&format!(
                "limits = {{ duration = '2s', probe = {probe} }}\n[[fault]]\n{fault}\n\
                 [[fault]]\nload = {{ at = '1300ms', for = '300ms', pace = 'none' }}"
            ))
        };
        assert_eq!(verdict(NEEDS_N1, &with(0), 1), Verdict::Pass, "{fault}");
        assert_eq!(found(verdict(NEEDS_N1, &with(1), 1)).0, "liveness/no-leader", "{fault}");
        let report = run(NOTHING, &with(1), 1, &mut |_| {});
        assert_eq!((report.verdict, report.counters.probed), (Verdict::Pass, 1), "{fault}");
    }
}

#[test]
fn scenario_with_assertions_is_probed() {
    let asserting = scenario(
        "limits = { duration = '2s', probe = 1 }\nassert = [{ eventually = 'k:node.crash' }]\n\
         fault = [{ crash = { at = '1500ms', for = '1s', node = 'n1' } }]",
    );
    assert_eq!(found(verdict(NEEDS_N1, &asserting, 1)).0, "liveness/no-leader");
    assert_eq!(verdict(NOTHING, &asserting, 1), Verdict::Pass);
    assert!(phases(NOTHING, &asserting).iter().all(|(phase, _)| *phase != Phase::Probe));
}

/// Returns a scenario in which `fault` hits the leader for the rest of the fault phase.
fn faulty_leader(settings: &str, fault: &str) -> Scenario {
    scenario(&format!(
        "cluster.nodes = 3\nlimits = {{ duration = '2s', probe = 1 }}\n{settings}\n[[fault]]\n{fault}"
    ))
}

#[test]
fn deaf_leader_that_never_steps_down_is_a_partial_partition() {
    let deaf = "partition = { at = '1s', for = '1s', shape = 'deaf-leader' }";
    let no_check_quorum = InjectionPoint::Options(|options| options.check_quorum = false);
    let (signature, message) = found(verdict(Some(no_check_quorum), &faulty_leader("", deaf), 1));
    assert_eq!(signature, "liveness/partial-partition", "{message}");
    // With this setting, the contract makes no promise.
    let report = run(NOTHING, &faulty_leader("node.check-quorum = false", deaf), 1, &mut |_| {});
    assert_eq!(report.verdict, Verdict::Pass);
    assert_eq!(report.applied_exemptions, []);
}

#[test]
fn leader_that_cannot_commit_over_slow_links_is_a_degraded_node() {
    let slow = "links = { at = '1s', for = '1s', shape = 'deaf-leader', delay = '100s' }";
    let no_check_quorum = InjectionPoint::Options(|options| options.check_quorum = false);
    let (signature, message) = found(verdict(Some(no_check_quorum), &faulty_leader("", slow), 1));
    assert_eq!(signature, "liveness/degraded-node");
    assert!(message.contains(" has slow or lossy links: "), "{message}");
    assert_eq!(verdict(NOTHING, &faulty_leader("", slow), 1), Verdict::Pass);
}

/// Ignores the operations for which a function returns `true`, given the operation and the
/// time since the node's previous request.
macro_rules! ignoring {
    ($ignores:expr) => {{
        struct Filter(u64);
        impl squall_bugs::EffectFilter for Filter {
            fn handle(
                &mut self,
                node: &mut RaftNode,
                now: u64,
                input: squall_bugs::NodeInput,
                effects: &squall_bugs::Effects,
            ) {
                let ignores: fn(&Op, u64) -> bool = $ignores;
                match &input {
                    Input::Request { request: Request::Op { op, .. }, .. }
                        if ignores(op, now - std::mem::replace(&mut self.0, now)) => {}
                    _ => node.handle(now, input, effects),
                }
            }
        }
        Some(InjectionPoint::Filter(|| Box::new(Filter(0))))
    }};
}

#[test]
fn stall_of_one_key_or_one_kind_of_operation_is_found() {
    let short = scenario("limits.duration = '3s'\nnet.loss = '1ppm'\nworkload.sessions = false");
    for bug in [
        ignoring!(|op, _| !op.is_read() && *op.key() == "k1"),
        ignoring!(|op, _| matches!(op, Op::Cas { .. })),
    ] {
        assert_eq!(found(verdict(bug, &short, 1)).0, "liveness/no-write");
    }
}

#[test]
fn stall_that_ends_with_the_workload_is_found_under_any_conditions() {
    let bug = ignoring!(|op, idle| !op.is_read() && idle < 100_000_000);
    for conditions in ["", "net.loss = '1ppm'"] {
        let text = format!(
            "cluster = {{ nodes = 1, clients = 8 }}\nlimits.duration = '32s'\n{conditions}\n\
             workload = {{ mix = {{ get = 1, put = 9 }}, readers = 1, sessions = false }}"
        );
        let (signature, message) = found(verdict(bug, &scenario(&text), 1));
        assert_eq!(signature, "liveness/no-write");
        assert!(message.starts_with("no write of the workload has succeeded"), "{message}");
    }
    // The correct node recovers as soon as the conditions are ideal.
    let notes = notes("cluster.nodes = 3\nnet.delay = '2s'\nlimits.duration = '32s'");
    assert!(notes.starts_with("slow recovery"), "{notes}");
}

/// Returns a scenario in which n3 needs a snapshot at 3 s, just before the quorum starts to need n3.
fn quorum_needs_a_snapshot(duration: &str) -> Scenario {
    scenario(&format!(
        "cluster.nodes = 3
         allow.unavailable = 3
         limits.duration = '{duration}'
         limits.recovery-deadline = '3s'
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
    // The transfer takes longer than `limits.recovery-deadline`.
    let report = run(NOTHING, &quorum_needs_a_snapshot("10s"), 1, &mut |_| {});
    assert_eq!((report.verdict, report.counters.slow_recoveries), (Verdict::Pass, 1));
}

#[test]
fn detects_snapshot_transfer_that_never_ends() {
    // The node acknowledges snapshot chunks with a message that is not part of Raft.
    let no_acks = InjectionPoint::Effects(|_, effects| drop_messages(effects, MessageKind::Other));
    let scenario = quorum_needs_a_snapshot("20s");
    let mut events = Vec::new();
    let verdict = run(Some(no_acks), &scenario, 1, &mut |event| events.push(event.clone()));
    let (signature, message) = found(verdict.verdict);
    assert!(signature.starts_with("liveness/no-"), "{signature}");
    assert!(message.ends_with("without faults on {n1 n3}"), "{message}");

    // The explanation can be verified, although no node installs a snapshot in this run.
    let explanation = squall_verifier::verify_violations(&events).unwrap().remove(0);
    let summary = explanation.summary(200, 12);
    let repeats_snapshot =
        |line: &str| line.contains("sends MsgSnapshot to n3") && line.contains("(last of ");
    assert!(summary.lines().any(repeats_snapshot), "{summary}");
}

#[test]
fn slow_minority_does_not_exempt_a_stall() {
    let far = "[[net.link]]\ngroups = [['n1', 'n2', 'n3'], ['n4', 'n5']]\n\
               delay = { dist = 'fixed', value = '200ms' }";
    assert_eq!(found(verdict(NO_VOTES, &scenario(far), 1)).0, "liveness/no-leader");
}

#[test]
fn each_kind_of_operation_must_make_progress() {
    // The stall is found in the fault phase or, without probes, after it.
    for limits in ["", "limits = { duration = '2s', available-within = '0s' }"] {
        let quiet = scenario(&format!("cluster.clients = 8\n{limits}"));
        for (bug, signature) in [(NO_WRITES, "liveness/no-write"), (NO_READS, "liveness/no-read")] {
            let Verdict::Fail(found) = verdict(bug, &quiet, 1) else { panic!("{signature}") };
            assert_eq!((&*found[0].signature, found[0].ops.len()), (signature, 1));
        }
    }
    let readers = scenario("workload.mix = { get = 1 }\nlimits.duration = '2s'");
    assert_eq!(verdict(NO_WRITES, &readers, 1), Verdict::Pass);
    let unchecked = scenario("node.check-quorum = false");
    assert_eq!(found(verdict(NO_ACKNOWLEDGEMENTS, &unchecked, 1)).0, "liveness/no-progress");
}

#[test]
fn required_change_that_times_out_is_probed() {
    let change = "cluster.spares = 1\nlimits.duration = '2s'\n\
                  fault = [{ reconfigure = { at = '1s', for = '500ms', learner = ['n6'] } }]";
    assert_eq!(found(verdict(NO_CHANGES, &scenario(change), 1)).0, "liveness/no-member-change");
}

#[test]
fn transfer_is_not_required_of_an_unhealed_leader_that_cannot_reach_its_target() {
    // The probe heals n2 and one end of the broken link. If that is the target, the leader keeps its
    // majority and can't hand over.
    let mut excused = 0;
    for (leader, target) in [(1, 3), (3, 1)] {
        let scenario = scenario(&format!(
            "cluster = {{ nodes = 3, clients = 1 }}\n\
             limits = {{ duration = '2s', probe-at = '2s' }}\nfault = [\n\
             {{ transfer = {{ at = '700ms', to = 'n{leader}' }}, optional = true }},\n\
             {{ partition = {{ at = '1s', for = '5s', pairs = [['n1', 'n3']] }} }},\n\
             {{ transfer = {{ at = '1500ms', for = '5s', to = 'n{target}' }}, optional = true }}]"
        ));
        let report = run(NOTHING, &scenario, 1, &mut |event| {
            if let EventKind::Probe { healthy, .. } = event.kind {
                excused += usize::from(!healthy.contains(leader));
            }
        });
        assert_eq!(report.verdict, Verdict::Pass);
    }
    assert!(excused > 0, "every probe healed the leader");
}

#[test]
fn change_may_be_declined_only_while_a_member_is_unreachable() {
    struct Declines;
    impl squall_bugs::EffectFilter for Declines {
        fn handle(
            &mut self,
            node: &mut RaftNode,
            now: u64,
            input: squall_bugs::NodeInput,
            effects: &squall_bugs::Effects,
        ) {
            match input {
                Input::Request { id, request: Request::Admin(_) } => {
                    effects.reply(id, Reply::Failed(Refusal::Overloaded))
                }
                input => node.handle(now, input, effects),
            }
        }
    }
    let bug = Some(InjectionPoint::Filter(|| Box::new(Declines)));
    let change = "cluster.spares = 1\nlimits.duration = '5s'\n[[fault]]\noptional = true\n\
                  reconfigure = { at = '1s', for = '4s', learner = ['n6'] }";
    assert_eq!(found(verdict(bug, &scenario(change), 1)).0, "liveness/no-member-change");
    let down = format!("{change}\n[[fault]]\ncrash = {{ at = '500ms', for = '5s', node = 'n1' }}");
    assert_eq!(verdict(bug, &scenario(&down), 1), Verdict::Pass);
}

#[test]
fn unrecognized_error_for_a_repeated_change_is_not_a_stall_but_a_timeout_is() {
    struct Replies(Reply);
    impl squall_bugs::EffectFilter for Replies {
        fn handle(
            &mut self,
            node: &mut RaftNode,
            now: u64,
            input: squall_bugs::NodeInput,
            effects: &squall_bugs::Effects,
        ) {
            match input {
                Input::Request { id, request: Request::Admin(_) } => {
                    effects.reply(id, self.0.clone())
                }
                input => node.handle(now, input, effects),
            }
        }
    }
    let change = scenario(
        "cluster.spares = 1\nlimits.duration = '5s'\n[[fault]]\noptional = true\n\
         reconfigure = { at = '1s', for = '4s', learner = ['n6'] }\n\
         [[fault]]\npause = { at = '500ms', for = '10ms', node = 'n1' }",
    );
    let error = InjectionPoint::Filter(|| Box::new(Replies(squall_simulator::UNRECOGNIZED_ERROR)));
    assert_eq!(verdict(Some(error), &change, 1), Verdict::Pass);
    let timeout = InjectionPoint::Filter(|| Box::new(Replies(Reply::Unknown("timeout"))));
    assert_eq!(found(verdict(Some(timeout), &change, 1)).0, "liveness/no-member-change");
}

#[test]
fn detects_stalled_admin_requests() {
    // n2 misses the first election, so that a transfer to it has something to do.
    let with = |fault: &str| {
        scenario(&format!(
            "[cluster]\nspares = 1\n[[fault]]\npause = {{ at = '0s', for = '700ms', node = 'n2' }}\n\
             [[fault]]\n{fault}\noptional = true\n[limits]\nduration = \"9s\""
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
    assert!(message.contains("(last response: "), "{message}");
    // A transfer to a node that is down is not required to complete.
    let away = "transfer = { at = \"1s\", for = \"7s\", to = \"n2\" }\n\
                [[fault]]\ncrash = { at = \"900ms\", for = \"8s\", node = \"n2\" }";
    assert_eq!(verdict(NO_TRANSFERS, &with(away), 1).name(), "inconclusive");
}

#[test]
fn detects_unanswered_request() {
    let text = "[node]\nforward = false\n[limits]\nduration = \"2s\"\navailable-within = \"0s\"";
    let silent = scenario(text);
    assert_eq!(verdict(NOTHING, &silent, 1), Verdict::Pass);
    let (signature, message) = found(verdict(NO_HINTS, &silent, 1));
    assert_eq!(signature, "liveness/no-answer");
    assert!(message.contains("is still running, but has not responded"), "{message}");
}

/// Returns a scenario that asks n2 to stop after one second.
fn stop_of_n2(limits: &str, other_faults: &str) -> Scenario {
    scenario(&format!(
        "cluster.nodes = 3\nlimits = {{ probe = 0, {limits} }}\n{other_faults}\n\
         [[fault]]\ncrash = {{ at = '1s', for = '100ms', node = 'n2', how = 'stop' }}"
    ))
}

#[test]
fn detects_stop_that_hangs_in_a_healed_cluster() {
    for limits in
        ["duration = '2s'", "duration = '2s', recover-under-load = true", "duration = '7s'"]
    {
        let scenario = stop_of_n2(limits, "");
        assert_eq!(verdict(NOTHING, &scenario, 1), Verdict::Pass);

        let (signature, message) = found(verdict(NO_EXIT, &scenario, 1));
        assert_eq!(signature, "liveness/no-exit", "{limits}");
        assert!(message.starts_with("n2 was asked to stop at 1"), "{message}");
    }
}

#[test]
fn slow_stop_is_exempt_while_a_fault_may_hold_it_up() {
    let partition = "[[fault]]\npartition = { at = '5s', for = '1500ms', shape = 'isolate-n3' }";
    let during_faults = stop_of_n2("duration = '7s'", partition);
    let after_loss =
        stop_of_n2("duration = '2s'", "[[fault]]\ndestroy = { at = '500ms', target = 'n3' }");

    for scenario in [during_faults, after_loss] {
        let report = examine(NO_EXIT, &scenario, 1).1;
        assert_eq!(report.verdict, Verdict::Pass);
        assert!(report.exemptions().contains_key(&Exemption::SlowStop));
    }
}

#[test]
fn lagging_node_is_named() {
    let Verdict::Fail(found) = verdict(STARVED_N3, &scenario("limits.duration = '4s'"), 1) else {
        panic!("n3 should never catch up");
    };
    assert_eq!((&*found[0].signature, &found[0].nodes[..]), ("liveness/not-converged", &[3][..]));
    assert!(found[0].message.starts_with("n3 has applied 20 of "), "{}", found[0].message);
}

#[test]
fn damage_only_exempts_a_node_that_has_it_and_stays_down() {
    let with = |damaged: &str, restarted: &str| {
        let text = format!(
            "cluster.nodes = 5\nallow.data-loss = 1\nlimits.duration = '2s'\nfault = [\n\
             {{ disk = {{ at = '1s', for = '100ms', node = '{damaged}', what = 'unreadable' }} }},\n\
             {{ crash = {{ at = '1500ms', for = '10ms', node = '{restarted}' }} }}]"
        );
        run(STARVED_N3, &scenario(&text), 1, &mut |_| {})
    };

    let exempt = with("n3", "n3");
    assert_eq!(exempt.verdict, Verdict::Pass);
    assert!(
        crate::exemptions(&exempt).contains(&"damaged-node"),
        "{:?}",
        exempt.applied_exemptions
    );

    for damaged in ["n2", "n3"] {
        let (signature, message) = found(with(damaged, "n2").verdict);
        assert_eq!(signature, "liveness/not-converged");
        assert!(message.starts_with("n3 "), "{message}");
    }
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
    assert_eq!(signature, "liveness/no-leader");
    assert!(message.ends_with("without faults on {n1 n2 n3}"), "{message}");
}

#[test]
fn zero_bound_disables_fault_phase_check() {
    let none = scenario("[limits]\nduration = \"8s\"\navailable-within = \"0s\"");
    assert_eq!(phases(NO_VOTES, &none), [(Phase::Faults, 0), (Phase::Recovery, 8)]);
}

#[test]
fn a_healed_quorum_must_elect() {
    let short = scenario("[limits]\nduration = \"1s\"\nheal = \"quorum\"");
    let (signature, message) = found(verdict(NO_VOTES, &short, 1));
    assert_eq!(signature, "liveness/no-leader");
    assert_eq!(message.matches(" n").count(), 3, "three nodes are healed: {message}");
    assert_eq!(verdict(NOTHING, &short, 1), Verdict::Pass);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test reads scenario files")]
fn unhealed_nodes_stay_down_or_isolated() {
    let text = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../scenarios/membership-storm.toml"
    ));
    let text = text.expect("the scenario file exists");
    let heal = [("limits.heal".to_owned(), "quorum".to_owned())];
    let scenario = squall_scenario::parse_scenario("membership-storm.toml", &text, &heal)
        .expect("valid scenario");
    let mut ever_down = 0;
    let mut ever_cut = 0;
    for seed in 0..20 {
        let mut broken: Option<NodeSet> = None;
        let mut up: BTreeMap<u64, bool> = BTreeMap::new();
        let report =
            squall_bugs::run(&squall_simulator::build_plan(&scenario, seed), &mut |event| {
                match &event.kind {
                    EventKind::FaultStart { kind: FaultKind::Unhealed, detail, .. } => {
                        broken = Some(detail.nodes);
                    }
                    EventKind::Phase { name: Phase::Recovery } => broken = None,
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
            &squall_bugs::examine(&squall_simulator::build_plan(&scenario, seed))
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
const STRANDED: &str = "[allow]\nunavailable = 5\ndata-loss = 1\n\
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
    assert!(signature.starts_with("liveness/no-"), "{signature}");
}

#[test]
fn random_changes_keep_an_intact_majority() {
    let text = "[cluster]\nspares = 1\n[allow]\ndata-loss = 1\n\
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
                        raft_event:
                            squall_system::RaftEvent::Conf { index: Some(index), voters, .. },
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

/// Returns a scenario in which the leader of two nodes removes itself, and is switched off for
/// `downtime` before the other node has heard of the commit.
fn removed_leader_is_switched_off(downtime: &str) -> String {
    format!(
        "cluster = {{ nodes = 2, clients = 1 }}
         limits = {{ duration = '7s', recovery-deadline = '2s' }}
         workload.pace = {{ closed = {{ think = '50ms' }} }}
         fault = [
           {{ transfer = {{ at = '600ms', to = 'n1' }}, optional = true }},
           {{ reconfigure = {{ at = '1s', remove = 'n1' }} }},
           {{ partition = {{ at = '1s', when = 'k:raft.conf node:n1', for = '100ms', from = 'n1', to = 'n2' }} }},
           {{ crash = {{ at = '1100ms', for = '{downtime}', node = 'n1', how = 'stop' }} }},
         ]"
    )
}

#[test]
fn cluster_that_needs_a_removed_node_has_stalled() {
    let forever = scenario(&removed_leader_is_switched_off("60m"));
    let (signature, message) = found(verdict(NOTHING, &forever, 1));
    assert_eq!(signature, "liveness/needs-removed-node");
    assert!(message.ends_with("restarting {n1} ended the stall"), "{message}");
}

#[test]
fn slow_recovery_names_the_removed_node_that_ends_it() {
    let note = notes(&removed_leader_is_switched_off("5s"));
    assert!(note.contains("ended after {n1}, which had been removed, was restarted"), "{note}");
}

#[test]
fn leader_with_an_entry_of_its_own_term_gets_no_write_while_it_recovers() {
    let scenario = scenario(
        "cluster.nodes = 3\nlimits = { duration = '1s', recovery-deadline = '2s', probe = 0 }",
    );
    let mut is_recovering = false;
    let report = run(NO_ACKNOWLEDGEMENTS, &scenario, 1, &mut |event| {
        is_recovering |= event.kind == EventKind::Phase { name: Phase::Recovery };
        assert!(!(is_recovering && matches!(event.kind, EventKind::Invoke { .. })), "{event:?}");
    });
    assert_eq!(found(report.verdict).0, "liveness/no-commit");
}
