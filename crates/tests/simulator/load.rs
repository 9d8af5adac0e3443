//! Tests of the stalls that a load hides, and of those that it causes.

use std::cell::Cell;
use std::rc::Rc;

use squall_bugs::{InjectionPoint, NodeEffect};
use squall_node::RaftNode;
use squall_scenario::Plan;
use squall_simulator::RunReport;
use squall_system::options::MILLISECOND;
use squall_system::{
    BootContext, Contract, Effects, Halt, Input, MessageKind, Nanos, NodeId, NodeSet, NodeStatus,
    ReadPath, Reply, Request, Response, Role, System, Timer,
};
use squall_trace::{EventKind, HealthCheck, HealthResult, Phase, Verdict};

fn plan(text: &str) -> Plan {
    let text =
        format!("about = 'A test.'\nlimits.recovery-deadline = '2s'\nlimits.probe = 0\n{text}");
    let scenario = squall_scenario::parse_scenario("test.toml", &text, &[]);
    squall_simulator::build_plan(&scenario.unwrap_or_else(|e| panic!("{}", e.render(false))), 1)
}

#[derive(Clone)]
struct Config {
    /// The node that is slow to apply the writes.
    slow: NodeId,
    /// The number of entries by which it lags until the writes pause, or `None` if it gets none.
    lag: Option<u64>,
    /// The number of writes, and the time of the latest.
    writes: Rc<Cell<(u64, Nanos)>>,
}

/// One of two nodes, of which n1 is the leader. It only counts the writes.
struct Node {
    config: Config,
    id: NodeId,
    applied: u64,
}

impl System for Node {
    type Config = Config;
    type Message = ();

    fn contract(_: &Config) -> Contract {
        Contract::MINIMAL
    }

    fn boot(config: &Config, boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        effects.set_timer(Timer("tick"), MILLISECOND, true);
        Ok(Node { config: config.clone(), id: boot.id, applied: 0 })
    }

    fn handle(&mut self, now: Nanos, input: Input<()>, effects: &Effects<()>) {
        if let Input::Request { id, request: Request::Op { op, .. } } = input {
            if !op.is_read() {
                self.config.writes.update(|(count, _)| (count + 1, now));
            }
            let response = Response::Output(op.apply(None).1);
            effects.reply(id, Reply::Ok { response, index: 0, path: ReadPath::Log });
        }

        let (count, latest) = self.config.writes.get();
        if self.id != self.config.slow || now > latest + 50 * MILLISECOND {
            self.applied = count;
        } else if let Some(lag) = self.config.lag {
            self.applied = self.applied.max(count.saturating_sub(lag));
        }
    }

    fn status(&self) -> NodeStatus {
        NodeStatus {
            role: Some(if self.id == 1 { Role::Leader } else { Role::Follower }),
            term: Some(1),
            voters: NodeSet::first_n(2),
            applied: Some(self.applied),
            ..NodeStatus::default()
        }
    }
}

fn recover(lag: Option<u64>, keys: &str) -> RunReport {
    recover_with_slow_node(2, lag, keys)
}

fn recover_with_slow_node(slow: NodeId, lag: Option<u64>, keys: &str) -> RunReport {
    let quiet = "cluster = { nodes = 2, clients = 1 }\nlimits.duration = '10ms'\n\
                 workload.pace.closed.think = '1s'";
    let config = Config { slow, lag, writes: Rc::default() };
    squall_simulator::simulate::<Node>(&plan(&format!("{quiet}\n{keys}")), &config, &mut |_| {})
}

const UNDER_LOAD: &str = "limits.recover-under-load = true";

#[test]
fn follower_that_gets_nothing_while_writes_continue_only_fails_under_load() {
    assert_eq!(recover(None, "").verdict, Verdict::Pass);

    let verdict = recover(None, UNDER_LOAD).verdict;
    let found = &verdict.violations()[0];
    assert_eq!(found.signature.to_string(), "liveness/not-converged");
    assert!(found.message.contains("while a client keeps writing"), "{}", found.message);
}

#[test]
fn follower_may_always_lag_behind_a_load() {
    assert_eq!(recover(Some(20), UNDER_LOAD).verdict, Verdict::Pass);
}

#[test]
fn leader_may_always_apply_later_than_its_follower() {
    assert_eq!(recover_with_slow_node(1, Some(1), UNDER_LOAD).verdict, Verdict::Pass);
}

#[test]
fn workload_without_writes_gets_no_load() {
    let report = recover(None, &format!("{UNDER_LOAD}\nworkload.mix = {{ get = 1 }}"));
    assert_eq!(report.verdict.signature(), None);
    assert!(report.history.operations.iter().all(|operation| operation.op.is_read()));

    let skipped: Vec<_> = report.unsupported.keys().map(|key| (&*key.item, key.reason)).collect();
    assert!(skipped.contains(&("limits.recover-under-load", "no client writes")), "{skipped:?}");
}

#[test]
fn load_is_not_listed_as_skipped_if_a_client_writes() {
    let report = recover(Some(20), UNDER_LOAD);
    assert!(report.unsupported.keys().all(|key| key.item != "limits.recover-under-load"));
}

/// Withholds from n4 the snapshots of the first 60 entries, as if it could not use them.
const NEEDS_LATER_SNAPSHOT: InjectionPoint = InjectionPoint::Effects(|_, effects| {
    effects.retain(|effect| {
        let NodeEffect::Send { message, .. } = effect else { return true };
        let summary = RaftNode::summary(message);
        message.to != 4 || summary.kind != MessageKind::Snapshot || summary.index > Some(60)
    });
});

/// Returns a plan for three built-in nodes and a spare, with these further `keys`.
fn plan_with_spare(snapshot_every: u64, keys: &str) -> Plan {
    plan(&format!(
        "cluster = {{ nodes = 3, spares = 1, clients = 2 }}
         node = {{ snapshot-every = {snapshot_every}, catch-up-entries = 0, check-spec = false }}
         {keys}"
    ))
}

fn join_result(report: &RunReport) -> Option<HealthResult> {
    let mut health = report.health.iter();
    health.find(|found| found.check == HealthCheck::Join).map(|found| found.result)
}

#[test]
fn member_that_needs_the_next_snapshot_only_fails_in_an_idle_cluster() {
    let run = |keys| {
        squall_bugs::run_with_injection(
            NEEDS_LATER_SNAPSHOT,
            &plan_with_spare(10, keys),
            &mut |_| {},
        )
    };

    let busy = run("limits.duration = '5s'\n\
                    fault = [{ reconfigure = { at = '400ms', for = '1s', add = ['n4'] } }]");
    assert_eq!((join_result(&busy), busy.verdict), (None, Verdict::Pass));

    for keys in [
        "limits.duration = '1ms'\nlimits.join = 'voter'",
        "limits.duration = '1ms'\nlimits.join = 'learner'",
    ] {
        let idle = run(keys);
        let found = &idle.verdict.violations()[0];
        assert_eq!(found.signature.to_string(), "liveness/not-converged", "{keys}");
        assert_eq!(found.nodes, [4]);
        assert_eq!(join_result(&idle), Some(HealthResult::Violated));
    }
}

/// Lets a spare join a correct cluster. Returns the outcome, and the number of writes that prepared it.
fn join(snapshot_every: u64, keys: &str) -> (HealthResult, usize) {
    let keys = format!("limits.duration = '1s'\nlimits.join = 'learner'\n{keys}");
    let mut phase = Phase::Faults;
    let mut writes = 0;
    let report =
        squall_bugs::run(&plan_with_spare(snapshot_every, &keys), &mut |event| match &event.kind {
            EventKind::Phase { name } => phase = *name,
            EventKind::Invoke { op, .. } if phase == Phase::FinalWrites => {
                writes += usize::from(*op.key() == "end0");
            }
            _ => {}
        });

    assert_eq!(report.verdict, Verdict::Pass);
    (join_result(&report).unwrap(), writes)
}

#[test]
fn writes_before_a_join_end_with_a_compaction_or_at_their_bound() {
    assert_eq!(join(10, ""), (HealthResult::Met, 10));
    assert_eq!(join(0, ""), (HealthResult::NoSnapshot, 200));
    assert_eq!(join(0, "workload.value-bytes = 500_000"), (HealthResult::NoSnapshot, 40));
}

#[test]
fn join_is_only_skipped_for_a_reason() {
    let fault = |fault: &str| join(10, &format!("fault = [{{ {fault} }}]")).0;

    // A node that comes back is no reason, unlike one that doesn't.
    assert_eq!(fault("crash = { at = '900ms', for = '1s', node = 'n1' }"), HealthResult::Met);
    assert_eq!(fault("destroy = { at = '900ms', node = 'n1' }"), HealthResult::LostMember);

    // Nor is the loss of a node that is no longer a member.
    let former = "fault = [{ reconfigure = { at = '400ms', for = '400ms', remove = ['n3'] } },
                           { destroy = { at = '900ms', node = 'n3' }, optional = true }]";
    assert_eq!(join(10, former).0, HealthResult::Met);

    let spent = "reconfigure = { at = '500ms', for = '500ms', add = ['n4'] }";
    assert_eq!(fault(spent), HealthResult::NoSpare);
    assert_eq!(join(10, "workload.mix = { get = 1 }"), (HealthResult::NoWrites, 0));
}

#[test]
fn random_changes_leave_one_spare_for_the_join() {
    let run = |spares: u64, join: &str| {
        let plan = plan(&format!(
            "cluster = {{ nodes = 3, spares = {spares}, clients = 2 }}
             node = {{ snapshot-every = 10, catch-up-entries = 0 }}
             limits.duration = '3s'
             limits.join = '{join}'
             swarm = [{{ membership = {{ every = '200ms', for = '1s', kind = 'add' }} }}]"
        ));
        let mut started = 0;
        let mut phase = Phase::Faults;
        let report = squall_bugs::run(&plan, &mut |event| match &event.kind {
            EventKind::Phase { name } => phase = *name,
            EventKind::Start { node, .. } if phase == Phase::Faults => started = started.max(*node),
            _ => {}
        });
        (started, join_result(&report))
    };

    assert_eq!(run(2, "voter"), (4, Some(HealthResult::Met)));
    assert_eq!(run(2, "never"), (5, None));
    assert_eq!(run(0, "voter"), (3, Some(HealthResult::NoSpare)));
}

#[test]
fn join_is_reported_as_unsupported_without_membership_changes() {
    let report = recover(Some(0), "limits.join = 'voter'");
    assert_eq!(join_result(&report), None);
    assert!(report.unsupported.keys().any(|feature| feature.item == "limits.join"));
}
