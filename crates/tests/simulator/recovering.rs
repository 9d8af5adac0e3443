//! Tests of the log that a cluster must apply while it recovers, and of the writes that it gets for
//! that.

use std::cell::Cell;
use std::rc::Rc;

use squall_simulator::RunReport;
use squall_system::{
    BootContext, Contract, Effects, Halt, Input, Key, NodeId, NodeSet, NodeStatus, RaftEvent,
    ReadPath, Reply, Request, Response, Role, System, Timer,
};
use squall_trace::{EventKind, HealthResult, Phase};

#[derive(Clone)]
struct Config {
    /// Returns a node's commit index, given the number of writes. Each log starts with two entries.
    commit: fn(NodeId, u64) -> u64,
    /// Returns the number of entries that a node has added and applied after some ticks.
    growth: fn(NodeId, u64) -> u64,
    /// The numbers of voters in the committed configurations that n1 reports.
    configurations: &'static [u64],
    writes: Rc<Cell<u64>>,
}

/// One of two nodes, of which n1 is the leader. It only counts the writes.
struct Node {
    config: Config,
    id: NodeId,
    ticks: u64,
}

impl System for Node {
    type Config = Config;
    type Message = ();

    fn contract(_: &Config) -> Contract {
        Contract::MINIMAL
    }

    fn boot(config: &Config, boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        // The simulator learns the role at the end of a turn.
        effects.set_timer(Timer("tick"), 1_000_000, true);
        for (index, count) in (0..).zip(config.configurations).filter(|_| boot.id == 1) {
            let voters = NodeSet::first_n(*count);
            let none = NodeSet::EMPTY;
            let index = Some(index);
            effects.emit(RaftEvent::Conf { index, voters, outgoing: none, learners: none });
        }
        Ok(Node { config: config.clone(), id: boot.id, ticks: 0 })
    }

    fn handle(&mut self, _: u64, input: Input<()>, effects: &Effects<()>) {
        self.ticks += u64::from(matches!(input, Input::Timer(_)));
        let Input::Request { id, request: Request::Op { op, .. } } = input else { return };
        self.config.writes.update(|writes| writes + u64::from(!op.is_read()));
        let response = Response::Output(op.apply(None).1);
        effects.reply(id, Reply::Ok { response, index: 0, path: ReadPath::Log });
    }

    fn status(&self) -> NodeStatus {
        let growth = (self.config.growth)(self.id, self.ticks);
        let commit = (self.config.commit)(self.id, self.config.writes.get()) + growth;
        NodeStatus {
            role: Some(if self.id == 1 { Role::Leader } else { Role::Follower }),
            term: Some(2),
            voters: NodeSet::first_n(2),
            last_index: Some(2 + growth),
            commit: Some(commit),
            applied: Some(commit),
            ..NodeStatus::default()
        }
    }
}

/// Runs a cluster whose client stays idle in the fault phase. Returns the signature of its failure,
/// if any, and the keys that were used while it recovered.
fn recover(commit: fn(NodeId, u64) -> u64) -> (Option<String>, Vec<Key>) {
    let (report, keys) = recover_with("", commit);
    (report.verdict.signature().map(|signature| signature.to_string()), keys)
}

/// Does the same as [`recover`], with more `keys` in the scenario. Returns the whole report.
fn recover_with(keys: &str, commit: fn(NodeId, u64) -> u64) -> (RunReport, Vec<Key>) {
    run(keys, &Config { commit, growth: |_, _| 0, configurations: &[], writes: Rc::default() })
}

fn run(keys: &str, config: &Config) -> (RunReport, Vec<Key>) {
    let text = "about = 'A test.'\ncluster = { nodes = 2, clients = 1 }\n\
                limits = { duration = '10ms', recovery-deadline = '2s' }\nworkload.pace.closed.think = '1s'";
    let scenario =
        squall_scenario::parse_scenario("test.toml", &format!("{text}\n{keys}"), &[]).unwrap();
    let plan = squall_simulator::build_plan(&scenario, 1);

    let mut phase = Phase::Faults;
    let mut keys = Vec::new();
    let report =
        squall_simulator::simulate::<Node>(&plan, config, &mut |event| match &event.kind {
            EventKind::Phase { name } => phase = *name,
            EventKind::Invoke { op, .. } if phase == Phase::Recovery => keys.push(op.key().clone()),
            _ => {}
        });
    (report, keys)
}

#[test]
fn leader_may_wait_for_a_write_to_commit_inherited_entries() {
    let (failure, keys) = recover(|_, writes| if writes == 0 { 1 } else { 2 });
    assert_eq!(failure, None);
    assert_eq!(keys, ["end0"]);
}

#[test]
fn leader_that_stays_behind_despite_writes_fails() {
    let (failure, _) = recover(|_, _| 1);
    assert_eq!(failure.unwrap(), "liveness/no-commit");
}

#[test]
fn follower_that_needs_a_write_to_catch_up_fails() {
    let (failure, _) = recover(|node, writes| if node == 2 && writes == 0 { 1 } else { 2 });
    assert_eq!(failure.unwrap(), "liveness/not-converged");
}

#[test]
fn inherited_entries_may_stay_uncommitted_if_no_client_writes() {
    let read_only = "workload.mix = { get = 1 }";
    let (report, _) = recover_with(read_only, |_, _| 1);
    assert_eq!(report.verdict.signature(), None);
    assert_eq!(report.health[0].result, HealthResult::NoWrites);
    assert_eq!(recover_with(read_only, |_, _| 2).0.health[0].result, HealthResult::Met);

    let (report, _) = recover_with(read_only, |node, _| if node == 2 { 1 } else { 2 });
    assert_eq!(report.verdict.signature().unwrap(), "liveness/not-converged");
}

#[test]
fn follower_of_a_leader_that_keeps_appending_may_lag_but_must_advance() {
    let signature = |growth| {
        let (report, _) = run(
            "",
            &Config { commit: |_, _| 2, growth, configurations: &[], writes: Rc::default() },
        );
        report.verdict.signature().map(|signature| signature.to_string())
    };
    let lagging = signature(|node, ticks| if node == 1 { ticks + 5 } else { ticks });
    assert_eq!(lagging, None);

    let stuck = signature(|node, ticks| if node == 1 { ticks + 5 } else { ticks.min(100) });
    assert_eq!(stuck.unwrap(), "liveness/not-converged");
}

#[test]
fn node_that_starts_alone_must_add_the_others() {
    let signature = |configurations| {
        let writes = Rc::default();
        let config = Config { commit: |_, _| 2, growth: |_, _| 0, configurations, writes };
        let (report, _) = run("", &config);
        assert_eq!(
            report.applied_exemptions,
            [],
            "a node that was never added is no former member"
        );
        report.verdict.signature().map(|signature| signature.to_string())
    };
    assert_eq!(signature(&[1, 2]), None);
    assert_eq!(signature(&[1]).unwrap(), "liveness/not-converged");
}
