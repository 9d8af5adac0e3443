//! Tests that a correct system passes no matter which parts of its state it reports.

use squall::scenario::ScenarioSource;
use squall_checker::{Checker, InitialMembers};
use squall_history::History;
use squall_history::linearizability::SearchLimits;
use squall_node::{Config, RaftNode};
use squall_scenario::Plan;
use squall_simulator::RunReport;
use squall_system::{
    BootContext, Contract, Effect, EntryFingerprint, Halt, Nanos, NodeSet, NodeStatus, RaftEvent,
    RaftEventKind, RaftEventKinds, System,
};
use squall_trace::account::NoteKind;
use squall_trace::{Event, EventKind, Verdict};

type Message = <RaftNode as System>::Message;
type Effects = squall_system::Effects<Message>;

/// The kinds of Raft event that no check uses, or that only matter together with another kind. The
/// tests enable or disable them as a group.
const MINOR: RaftEventKinds = RaftEventKinds::of(&[
    RaftEventKind::TornTail,
    RaftEventKind::SnapshotSent,
    RaftEventKind::Proposed,
    RaftEventKind::TransferEnded,
    RaftEventKind::LeaseRefused,
]);

const SUBSETS: u64 = 1 << 15;

/// Returns the subset of Raft event kinds that the bit mask `bits` selects.
fn subset(bits: u64) -> RaftEventKinds {
    let major =
        RaftEventKinds::ALL.difference(MINOR).iter().map(|kind| RaftEventKinds::of(&[kind]));
    let groups: Vec<_> = major.chain([MINOR]).collect();
    assert_eq!(1 << groups.len(), SUBSETS);
    let chosen = groups.into_iter().enumerate().filter(|(bit, _)| bits >> bit & 1 == 1);
    chosen.fold(RaftEventKinds::NONE, |all, (_, group)| all.union(group))
}

fn plan(name: &str, seed: u64) -> Plan {
    let loaded = ScenarioSource::from(name).load(&squall::demo::sut());
    let mut scenario = loaded.expect("the scenario is built in");
    scenario.limits.duration = scenario.limits.duration.min(4_000_000_000);
    squall_simulator::build_plan(&scenario, seed)
}

/// A passing run of the built-in node.
struct Recording {
    members: InitialMembers,
    events: Vec<Event>,
    history: History,
}

impl Recording {
    fn new(plan: &Plan) -> Recording {
        let mut events = Vec::new();
        let report = squall_bugs::run(plan, &mut |event| events.push(event.clone()));
        assert_eq!(report.verdict, Verdict::Pass);
        let cluster = &plan.scenario.cluster;
        let voters = NodeSet::first_n(cluster.nodes);
        let learners = NodeSet::first_n(cluster.nodes + cluster.learners).difference(voters);
        let history = report.history;
        Recording { members: InitialMembers { voters, learners }, events, history }
    }

    /// Checks the run as if the system had emitted only the Raft events in `kinds`, and had
    /// promised to report those in `declared`.
    fn check(&self, kinds: RaftEventKinds, declared: RaftEventKinds) -> Verdict {
        let mut checker = Checker::new(self.members);
        for event in &self.events {
            match event.kind {
                EventKind::Raft { raft_event, .. } if !kinds.contains(raft_event.kind()) => {}
                EventKind::Start { node, incarnation, .. } => {
                    let kind = EventKind::Start { node, incarnation, reports: declared };
                    checker.observe(&Event { kind, ..*event });
                }
                _ => checker.observe(event),
            }
        }
        // The history doesn't depend on Raft events, so skip the linearizability search.
        checker.finish(&self.history, SearchLimits::new(0))
    }
}

/// Tries every subset of Raft event kinds that omits exactly one kind, and a sample of the other
/// subsets. All subsets are tried if `SQUALL_TEST_SCALE` is at least 2048.
#[test]
fn correct_run_passes_with_any_subset_of_raft_events() {
    #[expect(clippy::disallowed_methods, reason = "the variable only scales the test")]
    let scale = std::env::var("SQUALL_TEST_SCALE").map_or(1, |scale| scale.parse().unwrap());
    let plans =
        ["chaos", "snapshot-storm", "membership-storm", "lease-reads"].map(|name| plan(name, 1));
    let recordings = plans.each_ref().map(Recording::new);
    let events = recordings.iter().flat_map(|recording| &recording.events);
    let seen = events.filter_map(|event| match event.kind {
        EventKind::Raft { raft_event, .. } => Some(raft_event.kind()),
        _ => None,
    });
    assert_eq!(
        RaftEventKinds::ALL.difference(seen.collect()).difference(MINOR),
        RaftEventKinds::NONE
    );

    let all_but_one = (0..SUBSETS.ilog2()).map(|bit| (SUBSETS - 1) ^ 1 << bit);
    // An odd stride visits every subset once.
    let sample = (0..SUBSETS.min(16 * scale)).map(|step| step * 20_253 % SUBSETS);
    for (number, kinds) in all_but_one.chain(sample).map(subset).enumerate() {
        for (recording, plan) in recordings.iter().zip(&plans) {
            // Declaring the kinds enables the most checks, so try without it less often.
            let undeclared = (number % 4 == 0).then_some(RaftEventKinds::NONE);
            for declared in [kinds].into_iter().chain(undeclared) {
                if let Verdict::Fail(found) = recording.check(kinds, declared) {
                    let name = &plan.scenario.name;
                    let found = &found[0];
                    panic!("{name} with {kinds:?}: {}: {}", found.signature, found.message);
                }
            }
        }
    }
}

#[test]
fn declaring_a_kind_without_reporting_it_enables_its_checks() {
    let recording = Recording::new(&plan("chaos", 1));
    let kinds = RaftEventKinds::ALL.difference(RaftEventKinds::of(&[RaftEventKind::Commit]));
    let verdict = recording.check(kinds, RaftEventKinds::ALL);
    let mut signatures = verdict.violations().iter().map(|found| found.signature.to_string());
    assert!(signatures.any(|signature| signature == "apply-order/uncommitted"), "{verdict:?}");
}

/// A wrapper around the built-in node that reports only some kinds of Raft event, without their
/// optional fields. It provides no message summaries, and provides a status only if it reports role
/// changes.
pub(crate) struct Reticent {
    node: RaftNode,
    kinds: RaftEventKinds,
}

impl Reticent {
    pub(crate) fn run(plan: &Plan, kinds: &[RaftEventKind]) -> RunReport {
        let config =
            (Config::from_settings(&plan.scenario.node_settings()), RaftEventKinds::of(kinds));
        squall_simulator::simulate::<Reticent>(plan, &config, &mut |_| {})
    }

    fn filter(&self, effects: &Effects) {
        effects.rewrite_from(0, |mut effects| {
            effects.retain_mut(|effect| {
                let Effect::RaftEvent(event) = effect else { return true };
                if let RaftEvent::Apply { term, digest, .. }
                | RaftEvent::SnapshotTaken { term, digest, .. }
                | RaftEvent::SnapshotInstalled { term, digest, .. }
                | RaftEvent::Recovered { term, snapshot_digest: digest, .. } = event
                {
                    *term = None;
                    *digest = None;
                }
                self.kinds.contains(event.kind())
            });
            effects
        });
    }
}

impl System for Reticent {
    type Config = (Config, RaftEventKinds);
    type Message = Message;

    fn contract((config, kinds): &Self::Config) -> Contract {
        Contract { raft_events: *kinds, overrides: &[], ..RaftNode::contract(config) }
    }

    fn boot(
        (config, kinds): &Self::Config,
        boot: BootContext,
        effects: &Effects,
    ) -> Result<Self, Halt> {
        let node = Reticent { node: RaftNode::boot(config, boot, effects)?, kinds: *kinds };
        node.filter(effects);
        Ok(node)
    }

    fn handle(&mut self, now: Nanos, input: squall_system::Input<Message>, effects: &Effects) {
        self.node.handle(now, input, effects);
    }

    fn flush(&mut self, now: Nanos, effects: &Effects) {
        self.node.flush(now, effects);
        self.filter(effects);
    }

    fn status(&self) -> NodeStatus {
        let reports_role = self.kinds.contains(RaftEventKind::Role);
        if reports_role { self.node.status() } else { NodeStatus::default() }
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        self.node.entry(index)
    }
}

#[test]
fn system_that_reports_only_applied_indexes_passes_across_restarts() {
    let report = Reticent::run(&plan("crashes", 0), &[RaftEventKind::Apply]);
    assert_eq!(report.verdict, Verdict::Pass);
    assert!(report.counters.power_losses + report.counters.kills > 0);
    assert_eq!(report.raft_events, RaftEventKinds::of(&[RaftEventKind::Apply]));
    assert_eq!(report.counters.elections, None);
    assert!(report.coverage.iter().all(|reached| reached.point.raft_events().is_empty()));
    assert!(report.counters.entries().iter().all(|(name, _)| *name != "elections"));
    assert!(report.undetectable.iter().any(|signature| signature == "apply-order/gap"));
    assert!(report.undetectable.iter().all(|signature| signature != "apply-order/again"));
}

#[test]
fn account_ranks_the_checks_that_lack_events() {
    let kind_of = |kinds: RaftEventKinds, text: &str| {
        let account = Reticent::run(&plan("steady", 0), &Vec::from_iter(kinds.iter())).account();
        account.notes.iter().find(|note| note.text.contains(text)).map(|note| note.kind)
    };
    let forgetful =
        RaftEventKinds::CORE.difference(RaftEventKinds::of(&[RaftEventKind::Persisted]));

    assert_eq!(kind_of(forgetful, "without `persisted`"), Some(NoteKind::CheckOff));
    assert_eq!(kind_of(forgetful, "too few Raft events"), Some(NoteKind::CheckOff));
    assert_eq!(kind_of(RaftEventKinds::CORE, "without `persisted`"), None);
    assert_eq!(kind_of(RaftEventKinds::CORE, "too few Raft events"), Some(NoteKind::Minor));
}

#[test]
fn system_that_omits_optional_fields_passes_every_check() {
    let report = Reticent::run(&plan("chaos", 1), &RaftEventKind::ALL);
    assert_eq!((report.verdict, report.undetectable), (Verdict::Pass, Vec::new()));
}

#[test]
fn check_without_its_inputs_is_not_tested() {
    use RaftEventKind::{Append, Commit, Role};

    let report = Reticent::run(&plan("crashes", 0), &[Role, Append, Commit]);
    assert_eq!(report.verdict, Verdict::Pass);
    assert!(report.tested.contains(&("election-safety", true)));
    assert!(report.tested.contains(&("log-matching", false)), "truncations are not reported");
}
