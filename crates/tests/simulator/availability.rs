//! Tests of outage and recovery reporting, of when the cluster is required to make progress, and of
//! permanently lost nodes.

use squall_bugs::{InjectionPoint, NodeEffect};
use squall_node::RaftNode;
use squall_scenario::{Plan, parse_scenario};
use squall_simulator::RunReport;
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{Halt, HaltReason, MessageKind, Nanos, NodeId, RaftEventKind, Reply, System};
use squall_trace::{EventKind, Phase, Verdict};

use crate::partial_reports::Reticent;

/// Scenario settings for three nodes and two slow clients, which keep the runs fast.
const SMALL: &str = r#"
    about = "A test."
    cluster.nodes = 3
    cluster.clients = 2
    workload.pace = { closed = { think = "30ms" } }
"#;

/// A scenario that raises the followers' election timeout to 2 s and then crashes the leader.
const SLOW_FAILOVER: &str = r#"
    limits = { duration = "8s" }
    fault = [
        { transfer = { at = "1s", to = "n1" }, optional = true },
        { restart = { at = "1500ms", for = "10ms", node = "n2", setup = { election-ticks = 200 } } },
        { restart = { at = "2s", for = "10ms", node = "n3", setup = { election-ticks = 200 } } },
        { crash = { at = "3s", for = "5s", node = "n1", how = "kill" } },
    ]
"#;

/// Drops all vote responses after the first term, so that no failover succeeds.
const NO_FAILOVER: InjectionPoint = InjectionPoint::Effects(|_, effects| {
    effects.retain(|effect| match effect {
        NodeEffect::Send { message, .. } => {
            RaftNode::summary(message).kind != MessageKind::VoteResponse || message.term == 1
        }
        _ => true,
    });
});

fn plan(text: &str, seed: u64) -> Plan {
    let scenario = parse_scenario("test.toml", &format!("{SMALL}\n{text}"), &[]);
    squall_simulator::build_plan(
        &scenario.unwrap_or_else(|error| panic!("{}", error.render(false))),
        seed,
    )
}

fn run(text: &str, seed: u64) -> RunReport {
    squall_bugs::examine(&plan(text, seed))
}

fn run_with(bug: InjectionPoint, text: &str) -> RunReport {
    let simulate = |plan: &Plan| squall_bugs::run_with_injection(bug, plan, &mut |_| {});
    squall_simulator::examine(&plan(text, 1), simulate).report
}

fn signature(report: &RunReport) -> String {
    report.verdict.signature().map_or(format!("{:?}", report.verdict), |found| found.to_string())
}

fn outages(report: &RunReport) -> [Nanos; 2] {
    let availability = &report.availability;
    [availability.longest_read_outage, availability.longest_write_outage]
        .map(|outage| outage.expect("clients sent reads and writes").duration)
}

fn is_tested(report: &RunReport, check: &'static str) -> bool {
    report.tested.contains(&(check, true))
}

#[test]
fn failover_is_an_outage_and_a_recovery() {
    let report = run(SLOW_FAILOVER, 1);
    assert_eq!(report.verdict, Verdict::Pass);
    let longest = outages(&report).into_iter().max();
    assert!((Some(2 * SECOND)..Some(5 * SECOND)).contains(&longest), "{:?}", report.availability);
    assert!(report.availability.recoveries.max() > Some(1_500 * MILLISECOND));
}

#[test]
fn slow_recovery_fails_its_run_and_can_be_shrunk() {
    let plan = plan(&format!("expect.recovery.max = '1s'\n{SLOW_FAILOVER}"), 1);
    let mut run = squall_bugs::run;
    let small = squall_simulator::shrink::shrink(
        &plan,
        &"recovery/slow".parse().unwrap(),
        u64::MAX,
        &mut run,
        &mut |progress| progress.runs < 40,
    );
    let small = small.expect("the run exceeds the bound");
    assert!(small.size[1].events < small.size[0].events, "{:?}", small.size);
}

#[test]
fn link_faults_do_not_disable_the_recovery_bound() {
    let links = "fault = [{ links = { at = '2500ms', for = '5s', loss = 0.01 } },";
    let text = format!("expect.recovery.max = '1s'\n{}", SLOW_FAILOVER.replace("fault = [", links));
    assert_eq!(signature(&run(&text, 1)), "recovery/slow");
}

#[test]
fn dead_link_that_the_quorum_does_not_need_exempts_no_slow_recovery() {
    let dead =
        "{ links = { at = '2500ms', for = '5s', shape = { pairs = [['n1', 'n3']] }, loss = 1 } }";
    let faults = SLOW_FAILOVER.replace("fault = [", &format!("fault = [{dead},"));
    let text = format!("expect.recovery.max = '1s'\n{faults}");
    assert_eq!(signature(&run(&text, 1)), "recovery/slow");

    // The two survivors need this link to elect a leader.
    assert_eq!(signature(&run(&text.replace("['n1', 'n3']", "['n2', 'n3']"), 1)), "Pass");
}

#[test]
fn final_power_failure_counts_on_damaged_nodes_that_are_still_running() {
    let rot = |node| {
        format!("{{ disk = {{ at = '1s', for = '1ms', node = '{node}', what = 'bit-rot' }} }}")
    };
    let text = format!(
        "profile = 'raftexample'\nworkload.sessions = false\nworkload.mix = {{ put = 1 }}\n\
         limits.duration = '2s'\nallow = {{ data-loss = 2, silent-loss = 2 }}\nfault = [{}, {}]",
        rot("n1"),
        rot("n2")
    );

    let mut victims = Vec::new();
    let report = squall_bugs::run(&plan(&text, 1), &mut |event| {
        if let EventKind::Crash { node, fault: None, .. } = event.kind {
            victims.push((node, event.at));
        }
    });
    assert!(
        crate::exemptions(&report).contains(&"damaged-node"),
        "{:?}",
        report.applied_exemptions
    );

    // If the power only failed so that the disks can be read, the run would end at that instant.
    assert_eq!(victims[..3].iter().map(|(node, _)| *node).collect::<Vec<_>>(), [1, 2, 3]);
    assert!(victims[0].1 < report.end_time, "{victims:?}");
}

#[test]
fn damage_on_every_disk_only_fails_a_node_that_hides_it() {
    let text = "allow.data-loss = 3\nlimits.duration = '2s'\nfault = [\
        { disk = { at = '1s', for = '1ms', target = 'all', what = 'bit-rot' } },\
        { crash = { at = '1500ms', for = '100ms', target = 'all', how = 'kill' } }]";

    let reports = [1, 2, 3].map(|seed| run(text, seed));
    assert!(reports.iter().all(|report| report.verdict == Verdict::Pass));
    assert!(reports.iter().any(|report| !is_tested(report, "durability")));

    let buggy = format!("inject-bug = 'bitrot-as-torn-tail'\n{text}");
    assert!((1..=3).any(|seed| !run(&buggy, seed).verdict.violations().is_empty()));
}

#[test]
fn script_that_outlasts_the_duration_can_be_repeated_for_a_probe() {
    // The assertion puts the final probe into a run of its own.
    let text = "cluster.spares = 1\nlimits = { duration = '600ms', probe = 1 }\n\
        assert = [{ count = 'k:admin.ok', at-least = 1 }]\nfault = [\
        { reconfigure = { at = '500ms', for = '60m', add = ['n4'] } },\
        { destroy = { when = { event = 'k:admin.ok', after = '1s' }, node = 'n1' } }]";

    let mut simulations = 0;
    let plan = plan(text, 1);
    let examined = squall_simulator::examine(&plan, |plan| {
        simulations += 1;
        squall_bugs::run(plan, &mut |_| {})
    });
    assert_eq!((&examined.report.verdict, simulations), (&Verdict::Pass, 2));
}

#[test]
fn durability_is_not_tested_if_no_quorum_can_read_the_writes_back() {
    let text = "limits.duration = '2s'\nfault = [\
        { destroy = { at = '1s', node = 'n1' } }, { destroy = { at = '1s', node = 'n2' } }]";
    assert!(is_tested(&run(text, 1), "durability"), "the disks account for every write");
    // This profile acknowledges writes without their log index.
    let text = format!(
        "profile = 'raftexample'\nworkload.sessions = false\nworkload.mix = {{ put = 1 }}\n{text}"
    );
    let report = run(&text, 1);
    assert_eq!(report.verdict, Verdict::Pass);
    assert!(!is_tested(&report, "durability"));
}

#[test]
fn durability_is_not_tested_if_the_final_power_failure_is_off() {
    for is_on in [true, false] {
        let report =
            run(&format!("limits = {{ duration = '1s', final-power-failure = {is_on} }}"), 1);
        assert_eq!(report.verdict, Verdict::Pass);
        assert_eq!(is_tested(&report, "durability"), is_on);
    }
}

#[test]
fn waiting_without_a_quorum_is_not_an_outage() {
    for fault in [
        "crash = { at = '1s', for = '2s', target = 'all' }",
        "pause = { at = '1s', for = '2s', target = 'all' }",
        "partition = { at = '1s', for = '2s', groups = [['n1'], ['n2'], ['n3']] }",
        "clog = { at = '1s', for = '2s', groups = [['n1'], ['n2'], ['n3']] }",
        "partition = { at = '1s', for = '2s', groups = [['c1', 'c2'], ['n1', 'n2', 'n3']] }",
        "links = { at = '1s', for = '2s', loss = 1.0 }",
    ] {
        let text =
            format!("limits.duration = '4s'\nexpect.recovery.max = '1s'\n[[fault]]\n{fault}");
        let report = run(&text, 1);
        assert_eq!(report.verdict, Verdict::Pass, "{fault}");
        assert!(outages(&report).iter().all(|t| *t < SECOND), "{fault}: {:?}", outages(&report));
    }
}

#[test]
fn long_downtime_does_not_exempt_a_system_without_pre_vote() {
    let text = "node.pre-vote = false\nlimits.duration = '12s'\n\
                fault = [{ crash = { at = '1s', for = '11s', target = 'leader' } }]";
    let stuck = run_with(NO_FAILOVER, text);
    assert_eq!(signature(&stuck), "liveness/no-leader");
    assert_eq!(run(text, 1).verdict, Verdict::Pass);
}

#[test]
fn deadlines_follow_a_longer_election_timeout() {
    for (ticks, crash, duration) in [(100, "4s", "6s"), (1_500, "35s", "36s")] {
        let text = format!(
            "limits.duration = '{duration}'\nworkload.mix = {{ get = 1, put = 1 }}\nfault = [\n\
             {{ restart = {{ at = '100ms', for = '10ms', target = 'all', setup = {{ election-ticks = {ticks} }} }} }},\n\
             {{ crash = {{ at = '{crash}', for = '2s', target = 'leader', how = 'kill' }} }}]"
        );
        assert_eq!(run(&text, 1).verdict, Verdict::Pass, "{ticks} ticks");
    }
}

/// Runs a plan, and returns its report and the nodes that started after the time `after`.
fn starts_after(plan: &Plan, after: Nanos) -> (RunReport, Vec<NodeId>) {
    let mut started = Vec::new();
    let report = squall_bugs::run(plan, &mut |event| match event.kind {
        EventKind::Start { node, .. } if event.at > after => started.push(node),
        _ => {}
    });
    (report, started)
}

#[test]
fn destroyed_node_is_not_restarted() {
    let crash = "{ crash = { at = '900ms', for = '500ms', node = 'n2' } }, ";
    for earlier in ["", crash] {
        let text = format!(
            "limits.duration = '2s'\nfault = [{earlier}{{ destroy = {{ at = '1s', node = 'n2' }} }}]"
        );
        let (report, started) = starts_after(&plan(&text, 1), 0);
        assert_eq!((report.verdict, started), (Verdict::Pass, Vec::new()));
    }
}

#[test]
fn losing_the_quorum_requires_no_progress() {
    let text = "limits.duration = '2s'\nfault = [\n\
        { destroy = { at = '1s', node = 'n1' } }, { destroy = { at = '1s', node = 'n2' } }]";
    let report = run(text, 1);
    assert_eq!(report.verdict, Verdict::Pass);
    assert_eq!(crate::gaps(&report)[0], "service not tested (no-quorum)");
    assert!(!is_tested(&report, "liveness"));

    let text = "limits.duration = '2s'\nfault = [{ destroy = { at = '1s', target = 'leader' } }]";
    assert_eq!(signature(&run_with(NO_FAILOVER, text)), "liveness/no-leader");
}

#[test]
fn partial_heal_requires_no_progress_if_the_quorum_needs_a_damaged_node() {
    let text = "allow.data-loss = 1\n\
        limits = { duration = '2s', heal = 'quorum' }\nfault = [\n\
        { disk = { at = '500ms', for = '100ms', node = 'n2', what = 'unreadable' } },\n\
        { reconfigure = { at = '1s', for = '500ms', remove = ['n3'] } }]";
    let report = run(text, 1);
    assert_eq!(report.verdict, Verdict::Pass);
    assert_eq!(crate::exemptions(&report), ["damaged-node"]);
}

/// A scenario that removes n3 while it is down. It then returns with a very short election timeout.
const UNAWARE_OF_REMOVAL: &str = r#"
    limits = { duration = "3s", recovery-deadline = "3s" }
    fault = [
        { restart = { at = "500ms", for = "2s", node = "n3", setup = { election-ticks = 2, heartbeat-ticks = 1 } } },
        { reconfigure = { at = "1s", for = "1s", remove = ["n3"] } },
    ]
"#;

const UNPROTECTED: &str = "node = { pre-vote = false, check-quorum = false }";

#[test]
fn removed_node_that_disrupts_elections_is_isolated_before_the_run_fails() {
    let text = &format!("{UNPROTECTED}\n{UNAWARE_OF_REMOVAL}");
    let report = run(text, 1);
    assert_eq!(crate::exemptions(&report), ["isolated-former-member"]);
    assert_eq!(report.verdict, Verdict::Pass);

    // A stall that outlasts the isolation is still found.
    assert!(signature(&run_with(NO_FAILOVER, text)).starts_with("liveness/"));
}

#[test]
fn removed_node_that_is_still_an_outgoing_voter_is_isolated() {
    // n3 loses power in the joint configuration, and never learns that it has ended.
    let text = format!(
        "{UNPROTECTED}\nlimits = {{ duration = '3s', recovery-deadline = '3s' }}\n\
         [[fault]]\nreconfigure = {{ at = '1300ms', for = '1s', joint = true, remove = ['n3'] }}\n\
         [[fault]]\nrestart = {{ at = '1200ms', for = '1500ms', how = 'power', node = 'n3', \
         setup = {{ election-ticks = 2, heartbeat-ticks = 1 }}, \
         when = 'k:raft.conf node:n3' }}"
    );

    let mut isolated = 0;
    for seed in 0..12 {
        let report = run(&text, seed);
        assert_eq!(report.verdict, Verdict::Pass, "seed {seed}");
        isolated += usize::from(crate::exemptions(&report).contains(&"isolated-former-member"));
    }
    assert!(isolated > 0, "n3 never disrupted an election");
}

#[test]
fn removed_node_that_knows_of_its_removal_is_not_isolated() {
    let text = format!(
        "{UNPROTECTED}\nlimits = {{ duration = '3s', recovery-deadline = '3s' }}\nfault = [\n\
         {{ reconfigure = {{ at = '1s', for = '1s', remove = ['n3'] }} }},\n\
         {{ crash = {{ at = '2500ms', for = '10ms', target = 'leader' }} }}]"
    );
    let report = run_with(NO_FAILOVER, &text);
    assert!(signature(&report).starts_with("liveness/"), "{}", signature(&report));
    assert_eq!(report.applied_exemptions, []);
}

#[test]
fn removed_node_is_not_isolated_for_a_system_that_promises_to_tolerate_it() {
    let breaks_promise = InjectionPoint::Options(|options| {
        options.pre_vote = false;
        options.check_quorum = false;
    });
    let report =
        run_with(breaks_promise, &format!("node.check-spec = false\n{UNAWARE_OF_REMOVAL}"));
    assert!(signature(&report).starts_with("liveness/"), "{}", signature(&report));
    assert_eq!(report.applied_exemptions, []);
}

#[test]
fn stalled_library_keeps_its_members_and_its_clocks() {
    let text = format!(
        "{UNPROTECTED}\nlimits = {{ duration = '2s', recovery-deadline = '3s' }}\nfault = [\n\
         {{ jump = {{ at = '1s', target = 'n1', by = '900ms', direction = 'behind' }} }},\n\
         {{ crash = {{ at = '1500ms', for = '10ms', target = 'all' }} }}]"
    );
    let report = run_with(NO_FAILOVER, &text);
    assert_eq!(signature(&report), "liveness/no-leader");
    assert_eq!(report.applied_exemptions, []);
}

#[test]
fn disruptive_node_is_also_isolated_if_restarts_disabled_pre_vote() {
    let text = "limits = { duration = '6s', recovery-deadline = '3s' }\nfault = [\n\
        { restart = { at = '100ms', for = '50ms', node = 'n1', setup = { pre-vote = false, check-quorum = false } } },\n\
        { restart = { at = '200ms', for = '50ms', node = 'n2', setup = { pre-vote = false, check-quorum = false } } },\n\
        { restart = { at = '1500ms', for = '2s', node = 'n3', setup = { pre-vote = false, check-quorum = false, election-ticks = 2, heartbeat-ticks = 1 } } },\n\
        { reconfigure = { at = '2s', for = '1s', remove = ['n3'] } }]";
    assert_eq!(run(text, 1).verdict, Verdict::Pass);
}

#[test]
fn node_that_a_known_panic_has_stopped_need_not_recover() {
    let n2_panics = InjectionPoint::Effects(|_, effects| {
        for effect in effects.iter() {
            if let NodeEffect::Send { message, .. } = effect {
                assert!(message.from != 2 || message.index < 20, "no room");
            }
        }
    });
    let text = "limits.duration = '2s'\n\
                failure = [{ name = 'a', reason = 'b', signatures = ['sut/panic#*'] }]";
    let report = run_with(n2_panics, text);

    let [panic] = report.verdict.violations() else { panic!("{:?}", report.verdict) };
    assert_eq!(panic.status.known_as(), Some("a"));
    assert!(is_tested(&report, "durability"), "{:?}", report.tested);
}

#[test]
fn new_member_may_not_halt_as_removed_once_it_knows_of_its_addition() {
    let leaves_at_index_60 = InjectionPoint::Effects(|_, effects| {
        let has_reached_it = effects.iter().any(|effect| {
            matches!(effect, NodeEffect::Send { message, .. } if message.from == 4 && message.index >= 60)
        });
        if has_reached_it {
            effects.push(NodeEffect::Halt(Halt {
                reason: HaltReason::Removed,
                detail: String::new(),
            }));
        }
    });
    let text = "cluster.spares = 1\nlimits.duration = '6s'\n\
                fault = [{ reconfigure = { at = '500ms', add = ['n4'] } }]";
    assert_eq!(signature(&run_with(leaves_at_index_60, text)), "sut/halt#removed");
}

#[test]
fn forced_member_takes_over_from_the_lost_nodes() {
    let removal = "{ reconfigure = { at = '1s', remove = 'n3' } }";
    let partition = "{ partition = { at = '1s', for = '1s', shape = 'isolate-n3' } }";
    for (earlier, seed) in [(removal, 1), (removal, 2), (partition, 1), (partition, 2)] {
        let text = format!(
            "limits.duration = '4s'\nfault = [{earlier},\n\
             {{ crash = {{ at = '1900ms', for = '1s', node = 'n1' }} }},\n\
             {{ crash = {{ at = '1900ms', for = '1s', node = 'n2' }} }},\n\
             {{ restart = {{ at = '2s', for = '100ms', node = 'n3', setup = {{ members = ['n3'] }} }} }}]"
        );
        let (report, started) = starts_after(&plan(&text, seed), 0);
        assert_eq!((&report.verdict, started), (&Verdict::Pass, vec![3]), "{earlier}, seed {seed}");
        assert!(is_tested(&report, "liveness"));
        assert!(crate::exemptions(&report).contains(&"forced-membership"));
    }
}

#[test]
fn forced_membership_does_not_exempt_later_violations() {
    let text = "inject-bug = 'send-before-persist'\ndisk.sync = '20ms'\nlimits.duration = '2s'\nfault = [\n\
        { restart = { at = '1ms', for = '1ms', target = 'all', setup = { members = ['n1', 'n2'] } } }]";
    let report = run(text, 1);
    for expected in ["spec/ack-not-durable", "commit-quorum/not-durable"] {
        let mut found = report.verdict.violations().iter();
        assert!(found.any(|violation| violation.signature == expected), "{expected}");
    }
}

#[test]
fn membership_follows_requests_if_the_system_does_not_report_it() {
    let text = "cluster.spares = 2\nlimits.duration = '4s'\nfault = [\n\
        { reconfigure = { at = '1s', add = ['n4', 'n5'] } },\n\
        { reconfigure = { at = '2s', remove = ['n1', 'n2'] } }]";
    let report = Reticent::run(&plan(text, 1), &[RaftEventKind::Role]);
    assert_eq!(report.verdict, Verdict::Pass);
    assert!(is_tested(&report, "liveness") && is_tested(&report, "durability"));
}

#[test]
fn write_without_an_index_is_read_back_after_a_power_failure() {
    let hide_indexes = InjectionPoint::Effects(|_, effects| {
        for effect in effects {
            if let NodeEffect::Reply { reply: Reply::Ok { index, .. }, .. } = effect {
                *index = 0;
            }
        }
    });
    let mut phase = Phase::Faults;
    let mut reads = 0;
    let plan = plan("limits.duration = '1s'", 1);
    let report =
        squall_bugs::run_with_injection(hide_indexes, &plan, &mut |event| match event.kind {
            EventKind::Phase { name } => phase = name,
            EventKind::Invoke { .. } if phase == Phase::DurabilityCheck => reads += 1,
            _ => {}
        });
    assert_eq!(report.verdict, Verdict::Pass);
    assert!(reads > 0 && is_tested(&report, "durability"));
}
