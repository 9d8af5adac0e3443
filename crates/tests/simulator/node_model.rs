//! Tests that the checker's model of each node matches the node's real state whenever no effects
//! are pending. The model is built only from events, and so is the state that `inspect` and reports display.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::forward::forward_to_node;
use squall_checker::{Checker, InitialMembers};
use squall_node::{Config, RaftNode};
use squall_report::StateTable;
use squall_scenario::{Plan, Scenario};
use squall_system::{
    BootContext, ConfigOverrides, Contract, DiskFault, EntryFingerprint, Halt, MessageSummary,
    Nanos, NodeId, NodeSet, NodeStatus, RaftEvent, System,
};
use squall_trace::{Event, EventKind, FaultId, FaultKind, NO_FAULT, Phase};

type Message = <RaftNode as System>::Message;
type Effects = squall_system::Effects<Message>;
type Input = squall_system::Input<Message>;

/// The number of trailing log entries to compare when a log has only been appended to.
const TAIL: u64 = 8;

/// A checker and the results of comparing its model with the real nodes.
struct ModelComparison {
    checker: Checker,
    table: StateTable,
    /// The nodes whose logs were changed by something other than an append, and must therefore be
    /// compared in full.
    changed: NodeSet,
    compared: u64,
    /// The counts of snapshot installations, truncations, recoveries, compactions and configuration
    /// changes.
    seen: [u64; 5],
    wrong: Option<String>,
}

impl ModelComparison {
    fn new(plan: &Plan) -> ModelComparison {
        let cluster = &plan.scenario.cluster;
        let nodes = cluster.nodes;
        let learners = cluster.learners;
        let voters = NodeSet::first_n(nodes - learners);
        let initial_nodes = NodeSet::first_n(nodes);
        let initial_members = InitialMembers { voters, learners: initial_nodes.difference(voters) };
        let checker = Checker::new(initial_members);
        ModelComparison {
            checker,
            table: StateTable::default(),
            changed: NodeSet::EMPTY,
            compared: 0,
            seen: [0; 5],
            wrong: None,
        }
    }

    fn observe(&mut self, event: &Event) {
        self.checker.observe(event);
        self.table.observe(event);
        let EventKind::Raft { node, raft_event } = &event.kind else { return };
        let index = match raft_event {
            RaftEvent::SnapshotInstalled { .. } => 0,
            RaftEvent::Truncate { .. } => 1,
            RaftEvent::Recovered { .. } => 2,
            RaftEvent::Compact { .. } => 3,
            RaftEvent::Conf { .. } => 4,
            _ => return,
        };
        self.seen[index] += 1;
        self.changed.insert(*node);
    }

    fn compare(&mut self, id: NodeId, node: &RaftNode) {
        if self.wrong.is_some() {
            return;
        }
        self.compared += 1;
        let mut modeled = self.checker.node_status(id);
        let view = node.raft_status();
        if modeled.digest == 0 {
            modeled.digest = view.digest;
        }
        if modeled != view {
            self.wrong =
                Some(format!("n{id} has the state {view:?}, but the model has {modeled:?}"));
            return;
        }
        let shown = self.table.node(id).expect("the node has started");
        let real = [view.term, view.commit, view.applied, view.last_index].map(Some);
        let is_true = (shown.up, shown.role, shown.leader)
            == (true, Some(view.role.name()), view.leader)
            && [shown.term, shown.commit, shown.applied, shown.last.map(|last| last.0)] == real
            && shown
                .members
                .is_none_or(|used| (used.voters, used.learners) == (view.voters, view.learners));
        if !is_true {
            self.wrong = Some(format!("n{id} has the state {view:?}, but {shown:?} is displayed"));
            return;
        }
        let mut first = view.first_index;
        if !self.changed.contains(id) {
            first = first.max(view.last_index.saturating_sub(TAIL));
        }
        self.changed.remove(id);
        // Also check one index on either side of the log, which must be absent from both.
        for index in (first - 1..=view.last_index + 1).filter(|index| *index > 0) {
            let checked = self.checker.log_entry(id, index);
            let held = node.entry(index);
            let is_outside = index < view.first_index || index > view.last_index;
            if checked != held || checked.is_none() != is_outside {
                self.wrong = Some(format!(
                    "n{id} has {held:?} at index {index}, but the model has {checked:?}"
                ));
                return;
            }
        }
    }
}

#[derive(Clone)]
struct Mirror {
    node: Config,
    pictures: Rc<RefCell<ModelComparison>>,
}

/// A node that compares itself with the checker's model before each batch of inputs.
struct Mirrored {
    id: NodeId,
    node: RaftNode,
    pictures: Rc<RefCell<ModelComparison>>,
    /// Whether the node is in the middle of a batch, with effects that have not been performed.
    is_under_way: bool,
}

impl System for Mirrored {
    type Config = Mirror;
    type Message = Message;

    fn contract(config: &Mirror) -> Contract {
        RaftNode::contract(&config.node)
    }

    fn apply_overrides(config: &Mirror, setup: &ConfigOverrides) -> Mirror {
        Mirror { node: RaftNode::apply_overrides(&config.node, setup), ..config.clone() }
    }

    fn boot(config: &Mirror, boot: BootContext, effects: &Effects) -> Result<Self, Halt> {
        let id = boot.id;
        let node = RaftNode::boot(&config.node, boot, effects)?;
        Ok(Mirrored { id, node, pictures: config.pictures.clone(), is_under_way: false })
    }

    fn handle(&mut self, now: Nanos, input: Input, effects: &Effects) {
        // After a disk failure, queued events were dropped and the node is about to exit.
        let is_end = matches!(input, Input::DiskFailed(_));
        if !self.is_under_way && !is_end {
            self.pictures.borrow_mut().compare(self.id, &self.node);
        }
        self.is_under_way = true;
        self.node.handle(now, input, effects);
    }

    fn flush(&mut self, now: Nanos, effects: &Effects) {
        self.node.flush(now, effects);
        self.is_under_way = false;
    }

    forward_to_node!();
}

#[expect(clippy::disallowed_methods, reason = "the test reads scenario files")]
fn built_in(name: &str) -> Scenario {
    let path = format!("{}/../../scenarios/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).expect("the scenario file exists");
    let scenario = squall_scenario::parse_scenario(name, &text, &[]);
    scenario.unwrap_or_else(|problems| panic!("{}", problems.render(false)))
}

/// Runs `seeds` while comparing each node with the checker's model of it. Returns how often each
/// kind of log change occurred.
fn mirror(scenario: &Scenario, seeds: impl IntoIterator<Item = u64>) -> [u64; 5] {
    let name = &scenario.name;
    let mut seen = [0; 5];
    for seed in seeds {
        let plan = squall_simulator::build_plan(scenario, seed);
        let pictures = Rc::new(RefCell::new(ModelComparison::new(&plan)));
        let node = squall_node::Config::from_settings(&plan.scenario.node_settings());
        let config = Mirror { node, pictures: pictures.clone() };
        let observer = &mut |event: &Event| pictures.borrow_mut().observe(event);
        let report = squall_simulator::simulate::<Mirrored>(&plan, &config, observer);
        let pictures = pictures.borrow();
        assert_eq!(pictures.wrong, None, "{name} seed {seed}");
        assert_eq!(report.verdict.name(), "pass", "{name} seed {seed}");
        assert!(pictures.compared > 1_000, "{name} seed {seed}: {}", pictures.compared);
        for (sum, count) in seen.iter_mut().zip(pictures.seen) {
            *sum += count;
        }
    }
    seen
}

#[test]
fn checker_model_matches_node_state() {
    let names = [
        "swarm",
        "membership-storm",
        "grow-and-shrink",
        "snapshot-storm",
        "disk-storm",
        "crashes",
        "partitions",
        "chaos",
    ];
    let mut seen = [0; 5];
    for name in names {
        for (sum, count) in seen.iter_mut().zip(mirror(&built_in(name), 0..crate::scaled(2))) {
            *sum += count;
        }
    }
    // Make sure that every kind of log change was tested.
    assert!(seen.iter().all(|&count| count >= 5), "{seen:?}");
}

/// Panics if the faults that `table` displays contradict the `event` that it has just observed.
fn check_displayed_faults(table: &StateTable, event: &Event, started: &BTreeMap<FaultId, Event>) {
    let is_up = |node| table.node(node).is_some_and(|state| state.up);
    match &event.kind {
        EventKind::Crash { fault: Some(fault), node, .. }
        | EventKind::DiskFault { fault, node, what: DiskFault::Wipe, .. }
            if *fault != NO_FAULT =>
        {
            assert!(table.faults().any(|active| active == *fault) && !is_up(*node), "{event:?}");
        }
        EventKind::Start { node, .. } => {
            // A crash of this node alone is over.
            for start in table.faults().map(|fault| &started[&fault]) {
                let EventKind::FaultStart { kind, detail, .. } = &start.kind else {
                    unreachable!()
                };
                assert!(
                    *kind != FaultKind::Crash || !detail.nodes.iter().eq([*node]),
                    "{start:?} at {event:?}"
                );
            }
        }
        EventKind::Phase { name: Phase::FinalReads } => {
            for start in table.faults().map(|fault| &started[&fault]) {
                let EventKind::FaultStart { kind, detail, .. } = &start.kind else {
                    unreachable!()
                };
                let remains = matches!(kind, FaultKind::Unhealed | FaultKind::Admin)
                    || !detail.nodes.iter().all(is_up);
                assert!(remains, "{start:?} is still displayed after healing");
            }
        }
        _ => {}
    }
}

#[test]
fn displayed_faults_are_those_in_effect() {
    for name in ["swarm", "chaos", "crashes", "disk-storm"] {
        let mut scenario = built_in(name);
        scenario.add_declared_options(&Config::SUPPORT, &[]);
        // With an `until` condition, a crash fault can outlast a restart for another reason.
        scenario.swarm.iter_mut().for_each(|generator| generator.aimed = 0);
        scenario.swarm.retain(|generator| generator.fault.kind() != FaultKind::Hold);
        for seed in 0..crate::scaled(6) {
            follow_displayed_faults(&scenario, seed);
        }
    }
}

#[test]
fn crash_that_has_missed_some_targets_is_not_displayed_after_the_faults() {
    // n3 is cut off, so it never gets to the write at which it would crash.
    let text = "fault = [
        { partition = { at = '300ms', for = '5s', shape = 'isolate-n3' } },
        { crash = { at = '700ms', for = '5s', target = 'all', effect = 1, of = 'write' } },
    ]";
    let crashes = follow_displayed_faults(&crate::scripted::scenario(text, &[]), 1);
    assert!((1..3).contains(&crashes), "{crashes} nodes crashed");
}

/// Runs a seed, and checks the displayed faults after each event. Returns the number of crashes
/// that faults have caused.
fn follow_displayed_faults(scenario: &Scenario, seed: u64) -> usize {
    let mut table = StateTable::default();
    let mut started = BTreeMap::new();
    let mut crashes = 0;
    squall_bugs::run(&squall_simulator::build_plan(scenario, seed), &mut |event| {
        match event.kind {
            EventKind::FaultStart { fault, .. } => {
                assert!(started.insert(fault, event.clone()).is_none())
            }
            EventKind::FaultEnd { fault, .. } => assert!(started.remove(&fault).is_some()),
            EventKind::Crash { fault: Some(fault), .. } if fault != NO_FAULT => crashes += 1,
            _ => {}
        }
        table.observe(event);
        check_displayed_faults(&table, event, &started);
    });
    crashes
}
