//! Tests that the case of an injected bug never passes while the bug is present, whichever event or
//! capability the system stops declaring.

use squall::internal::guard::{self, Budget};
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::case_recording;
use squall::internal::verification::{Blindness, CaseResult, Outcome};
use squall::scenario::ScenarioSource;
use squall::{InjectedBug, Sut};
use squall_bugs::{BuggyConfig, BuggyNode, Effects, InjectionPoint, NodeInput};
use squall_scenario::{CASE_VERSION, Case, Expectation, Needs, Scenario};
use squall_system::{
    BootContext, ConfigOverrides, Contract, DecodeError, Effect, EntryFingerprint, Halt,
    MemoryUsage, MessageSummary, ModelSupport, Nanos, NodeStatus, RaftEventKinds, RaftVariation,
    RestartContract, System,
};
use squall_trace::TestVerdict;

type Message = <BuggyNode as System>::Message;

/// A part of its contract that a system stops declaring.
#[derive(Clone, Copy)]
enum Loss {
    Nothing,
    Events(RaftEventKinds),
    Capability(&'static str, fn(&mut Contract)),
}

const CAPABILITIES: [Loss; 21] = [
    Loss::Capability("restart", |contract| contract.restart = RestartContract::Volatile),
    Loss::Capability("loss", |contract| contract.link.loss = false),
    Loss::Capability("duplicates", |contract| contract.link.duplicates = false),
    Loss::Capability("reordering", |contract| contract.link.reordering = false),
    Loss::Capability("rejoining", |contract| contract.allows_rejoining = false),
    Loss::Capability("spec", |contract| contract.disabled_rules = &["spec/*"]),
    Loss::Capability("strict-raft", |contract| contract.variations = &RaftVariation::ALL),
    Loss::Capability("delete", |contract| contract.capabilities.delete = false),
    Loss::Capability("cas", |contract| contract.capabilities.cas = false),
    Loss::Capability("append", |contract| contract.capabilities.append = false),
    Loss::Capability("calls", |contract| contract.capabilities.calls = ModelSupport::None),
    Loss::Capability("sessions", |contract| contract.capabilities.sessions = false),
    Loss::Capability("membership", |contract| contract.capabilities.membership = false),
    Loss::Capability("joint", |contract| contract.capabilities.joint = false),
    Loss::Capability("learners", |contract| contract.capabilities.learners = false),
    Loss::Capability("transfer", |contract| contract.capabilities.transfer = false),
    Loss::Capability("lease-reads", |contract| contract.capabilities.lease_reads = false),
    Loss::Capability("always-replies", |contract| contract.capabilities.always_replies = false),
    Loss::Capability("partial-partitions", |contract| {
        contract.capabilities.tolerates_partial_partitions = false;
    }),
    Loss::Capability("degraded-nodes", |contract| {
        contract.capabilities.tolerates_degraded_nodes = false;
    }),
    Loss::Capability("resources", |contract| contract.capabilities.conserves_resources = false),
];

impl Loss {
    fn all() -> impl Iterator<Item = Loss> {
        let events = RaftEventKinds::ALL.iter().map(|kind| RaftEventKinds::of(&[kind]));
        events.map(Loss::Events).chain(CAPABILITIES)
    }

    fn name(self) -> &'static str {
        match self {
            Loss::Nothing => "nothing",
            Loss::Events(kinds) => kinds.iter().next().unwrap().name(),
            Loss::Capability(name, _) => name,
        }
    }

    /// Removes the events that the system no longer reports.
    fn hide(self, effects: &Effects) {
        let Loss::Events(kinds) = self else { return };
        effects.rewrite_from(0, |mut list| {
            list.retain(|effect| !matches!(effect, Effect::RaftEvent(event) if kinds.contains(event.kind())));
            list
        });
    }
}

/// The built-in node with an injected bug, after a [`Loss`].
struct Reduced {
    node: BuggyNode,
    loss: Loss,
}

impl System for Reduced {
    type Config = (BuggyConfig, Loss);
    type Message = Message;

    fn contract((config, loss): &Self::Config) -> Contract {
        let mut contract = BuggyNode::contract(config);
        match loss {
            Loss::Nothing => {}
            Loss::Events(kinds) => contract.raft_events = contract.raft_events.difference(*kinds),
            Loss::Capability(_, remove) => remove(&mut contract),
        }
        contract
    }

    fn apply_overrides((config, loss): &Self::Config, setup: &ConfigOverrides) -> Self::Config {
        (BuggyNode::apply_overrides(config, setup), *loss)
    }

    fn boot(
        (config, loss): &Self::Config,
        boot: BootContext,
        effects: &Effects,
    ) -> Result<Self, Halt> {
        let node = BuggyNode::boot(config, boot, effects);
        loss.hide(effects);
        Ok(Reduced { node: node?, loss: *loss })
    }

    fn handle(&mut self, now: Nanos, input: NodeInput, effects: &Effects) {
        self.node.handle(now, input, effects);
        self.loss.hide(effects);
    }

    fn flush(&mut self, now: Nanos, effects: &Effects) {
        self.node.flush(now, effects);
        self.loss.hide(effects);
    }

    fn status(&self) -> NodeStatus {
        self.node.status()
    }

    fn entry(&self, index: u64) -> Option<EntryFingerprint> {
        self.node.entry(index)
    }

    fn memory_usage(&self) -> Vec<MemoryUsage> {
        self.node.memory_usage()
    }

    fn summary(message: &Message) -> MessageSummary {
        BuggyNode::summary(message)
    }

    fn encode(message: &Message, out: &mut Vec<u8>) {
        BuggyNode::encode(message, out);
    }

    fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
        BuggyNode::decode(bytes)
    }
}

fn sut(injection: InjectionPoint, loss: Loss) -> Sut {
    let contract = move |scenario: &Scenario| {
        Reduced::contract(&(squall_bugs::inject(injection, &mut scenario.clone()), loss))
    };
    Sut::with_runner("reduced", "1", contract, move |plan, observer| {
        let mut plan = plan.clone();
        let config = (squall_bugs::inject(injection, &mut plan.scenario), loss);
        squall_simulator::simulate::<Reduced>(&plan, &config, observer)
    })
}

/// Saves and measures a regression test for the first failure of `bug`, as a failed test does.
fn saved_case(bug: &InjectedBug<InjectionPoint>, max_events: u64) -> Case {
    let sut = sut(bug.injection, Loss::Nothing);
    let mut failures = [bug.scenario, "swarm"].into_iter().flat_map(|name| {
        let mut scenario = ScenarioSource::from(name).load(&squall_bugs::built_in_node()).unwrap();
        scenario.limits.stop_on_violation = true;
        (0..bug.max_seeds).map(move |seed| (scenario.clone(), seed))
    });
    let found = failures.find_map(|(scenario, seed)| {
        let mut run = PlannedRun::new(&sut, &scenario, seed, &[]);
        let report = run.run_to_verdict();
        report.verdict.has_new_violation().then_some((scenario, run, report))
    });
    let (origin, PlannedRun { plan, .. }, report) = found.expect("the bug is detected");

    let failure = Expectation::failure(&report.verdict.violations()[0]);
    let expect = Expectation { must_fail: false, ..failure };
    let recorded = case_recording(&sut, report.hash, report.events);
    let run = (plan.seed, plan.faults.as_slice());
    let mut case = Case::from_run(bug.id.to_owned(), expect, &plan.scenario, run, recorded);
    case.origin_copy = Some(origin);

    let saved = PlannedRun::new(&sut, &case.scenario, case.seed, &[]);
    let budget = Budget::new(&saved, Some(max_events));
    guard::measure(&mut case, &saved, budget, None, &|_| Err(String::new()), &|| true);
    case
}

fn verify(case: &Case, sut: &Sut, max_events: u64) -> CaseResult {
    let saved = PlannedRun::new(sut, &case.scenario, case.seed, &[]);
    let result = CaseResult::new(case, &saved, saved.clone().run_to_verdict());
    result.verify(case, &saved, Budget::new(&saved, Some(max_events)), &|_| Err(String::new()))
}

fn is_blind(result: &CaseResult) -> bool {
    matches!(result.outcome, Outcome::BlindGuard(_) | Outcome::NoEvidence(_))
}

/// The injection that stands for a fix.
const FIX: InjectionPoint = InjectionPoint::Options(|_| {});

/// Checks that the case of the bug `id` no longer passes once its system has the loss `lost`.
fn check_loss(id: &str, lost: &str) {
    const MAX_EVENTS: u64 = 100_000;

    let bug = squall_bugs::find_by_id(id).unwrap();
    let case = saved_case(bug, 4 * MAX_EVENTS);
    let loss = Loss::all().find(|loss| loss.name() == lost).unwrap();

    // No other check can stand in for the lost one if the bug is gone, so these seeds just pass.
    let fixed = verify(&case, &sut(FIX, Loss::Nothing), 8 * MAX_EVENTS);
    assert_eq!(fixed.outcome, Outcome::Fixed, "{id}");
    assert!(is_blind(&verify(&case, &sut(FIX, loss), MAX_EVENTS)), "{id} without {lost}");

    let verdict = verify(&case, &sut(bug.injection, loss), MAX_EVENTS).verdict();
    assert!(matches!(verdict, TestVerdict::Fail | TestVerdict::Untested), "{id} without {lost}");
}

#[test]
fn case_is_untested_once_the_system_lacks_what_revealed_its_bug() {
    check_loss("vote-not-persisted", "restart");
    check_loss("send-before-persist", "raft.persisted");
}

#[test]
#[ignore = "slow"]
fn nightly_case_is_untested_after_each_other_kind_of_loss() {
    check_loss("snapshot-keeps-tail", "loss");
    check_loss("no-prevote-no-checkquorum", "strict-raft");
    check_loss("vote-not-persisted", "raft.vote");
    check_loss("send-before-persist", "spec");
}

#[test]
fn older_case_is_untested_without_an_event_that_its_rule_may_have_used() {
    // A format before 1.4 has no record of what the system supported.
    let mut case = saved_case(squall_bugs::find_by_id("no-fsync").unwrap(), 20_000);
    case.scenario.expect.signatures = vec!["spec/sync-skipped".parse().unwrap()];
    case.needs = Needs::default();
    let text = case.to_toml().replacen(CASE_VERSION, "1.3", 1);
    let case = squall_scenario::parse_case("old.case.toml", &text, &[]).unwrap();

    for (lost, is_needed) in [("raft.vote", true), ("raft.read", false)] {
        let loss = Loss::all().find(|loss| loss.name() == lost).unwrap();
        assert_eq!(is_blind(&verify(&case, &sut(FIX, loss), 20_000)), is_needed, "{lost}");
    }
}

#[test]
#[ignore = "slow"]
fn nightly_no_loss_lets_the_case_of_any_bug_pass() {
    const MAX_EVENTS: u64 = 200_000;

    let mut problems = Vec::new();
    for bug in squall_bugs::all() {
        let earlier_problems = problems.len();
        let case = saved_case(bug, MAX_EVENTS);
        let fixed = verify(&case, &sut(FIX, Loss::Nothing), MAX_EVENTS);

        // A case with a fault that makes any node fail in the same way can't show the fix.
        let is_excused = matches!(fixed.outcome, Outcome::BlindGuard(Blindness::Exempt(_)));
        if is_blind(&fixed) && !is_excused {
            problems.push(format!("{} after its fix: {:?}", bug.id, fixed.outcome));
        }

        let mut untested = Vec::new();
        for loss in Loss::all() {
            let result = verify(&case, &sut(bug.injection, loss), MAX_EVENTS);
            match result.verdict() {
                TestVerdict::Fail => {}
                TestVerdict::Untested => untested.push(loss.name()),
                _ => problems.push(format!(
                    "{} without {}: {:?}",
                    bug.id,
                    loss.name(),
                    result.outcome
                )),
            }
        }
        let signatures = &case.scenario.expect.signatures;
        println!(
            "{} {signatures:?}: {:?} if fixed; untested without {untested:?}",
            bug.id, fixed.outcome
        );
        for problem in &problems[earlier_problems..] {
            println!("  problem: {problem}");
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
}
