//! The table of bugs and contexts on a library's route, with one context for each way to a seat.
//!
//! The victim is n3 of the built-in node. Its bug strikes at [`ONSET`], after the context has given it a
//! history. The full table, which runs servers, is in the tests of `squall-cli`.

use squall_bugs::{EffectFilter, Effects, InjectionPoint, NodeInput};
use squall_checker::{Checker, InitialMembers, Seat};
use squall_node::RaftNode;
use squall_scenario::Plan;
use squall_system::options::SECOND;
use squall_system::{BootContext, Halt, HaltReason, Input, Nanos, NodeSet, StartMode, System};

/// The time at which a bug strikes.
const ONSET: Nanos = 2 * SECOND;

/// The seats that the built-in node can't have, because it has no tiers, and its own configurations settle
/// who is a member. The full table has them, as `bug_table/seats.rs` in the tests of `squall-cli` shows.
const ONLY_FOR_SERVERS: [Seat; 3] = [Seat::Tier, Seat::MayBeAdded, Seat::InDoubt];

/// Each context has a name, the seat of n3 at the onset, the keys of its scenario, and the results of the
/// bugs `ClaimsRemoval` and `GoesDeaf`. A result is the start of a signature, or `pass` and the exemptions.
const CONTEXTS: [(&str, Seat, &str, [&str; 2]); 9] = [
    ("spare", Seat::Outside, "cluster = { nodes = 2, spares = 1 }", ["pass", "pass"]),
    (
        "its addition timed out",
        Seat::Outside,
        "cluster = { nodes = 2, spares = 1 }
         fault = [
           { pause = { at = '600ms', for = '300ms', target = 'all' } },
           { reconfigure = { at = '650ms', for = '100ms', add = ['n3'] }, optional = true },
           { crash = { at = '800ms', for = '200ms', target = 'all' } },
         ]",
        ["pass", "pass"],
    ),
    ("voter", Seat::Voter, "cluster.nodes = 3", ["sut/halt#removed", "liveness/"]),
    ("learner", Seat::Learner, "cluster = { nodes = 2, learners = 1 }", ["sut/halt#removed", "liveness/"]),
    (
        "a learner that nobody adds",
        Seat::Unlisted,
        "cluster = { nodes = 1, learners = 2 }",
        ["sut/halt#removed", "pass"],
    ),
    (
        "added",
        Seat::Voter,
        "cluster = { nodes = 2, spares = 1 }
         fault = [{ reconfigure = { at = '600ms', for = '1s', add = ['n3'] } }]",
        ["sut/halt#removed", "liveness/"],
    ),
    (
        "removed",
        Seat::Removed,
        "cluster.nodes = 3
         fault = [{ reconfigure = { at = '600ms', for = '1s', remove = ['n3'] } }]",
        ["pass", "pass"],
    ),
    (
        "its removal was refused",
        Seat::Voter,
        "cluster.nodes = 3
         fault = [{ reconfigure = { at = '600ms', remove = ['n1', 'n2', 'n3'] }, optional = true }]",
        ["sut/halt#removed", "liveness/"],
    ),
    (
        "its removal timed out",
        Seat::Voter,
        "cluster.nodes = 3
         fault = [
           { pause = { at = '600ms', for = '300ms', target = 'all' } },
           { reconfigure = { at = '650ms', for = '100ms', remove = ['n3'] }, optional = true },
           { crash = { at = '800ms', for = '200ms', target = 'all' } },
         ]",
        ["pass change-in-doubt", "liveness/"],
    ),
];

/// Gives n3 the bug `B`, in a system that only starts with its first learner, and leaves the others out.
#[derive(Default)]
struct OneLearnerAtFirst<B>(B);

impl<B: EffectFilter> EffectFilter for OneLearnerAtFirst<B> {
    fn misinform(&self, mut boot: BootContext) -> BootContext {
        if let StartMode::Bootstrap { voters, learners } = boot.start {
            let learners: NodeSet = learners.iter().take(1).collect();
            boot.start = if voters.union(learners).contains(boot.id) {
                StartMode::Bootstrap { voters, learners }
            } else {
                StartMode::Join
            };
        }
        boot
    }

    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        self.0.handle(node, now, input, effects);
    }

    fn flush(&mut self, node: &mut RaftNode, now: Nanos, effects: &Effects) {
        self.0.flush(node, now, effects);
    }
}

/// Returns the system under test, with the bug `B`.
fn system<B: EffectFilter + Default + 'static>() -> InjectionPoint {
    InjectionPoint::Filter(|| Box::new(OneLearnerAtFirst::<B>::default()))
}

#[derive(Default)]
struct NoBug;

impl EffectFilter for NoBug {}

/// Makes n3 exit at the onset, as if it had been removed.
#[derive(Default)]
struct ClaimsRemoval {
    has_run_before_onset: bool,
}

impl EffectFilter for ClaimsRemoval {
    fn flush(&mut self, node: &mut RaftNode, now: Nanos, effects: &Effects) {
        node.flush(now, effects);
        self.has_run_before_onset |= now < ONSET;
        if node.id() == 3 && self.has_run_before_onset && now >= ONSET {
            effects.halt(Halt { reason: HaltReason::Removed, detail: "planted".to_owned() });
        }
    }
}

/// Makes n3 ignore its peers from the onset on.
#[derive(Default)]
struct GoesDeaf;

impl EffectFilter for GoesDeaf {
    fn handle(&mut self, node: &mut RaftNode, now: Nanos, input: NodeInput, effects: &Effects) {
        if node.id() != 3 || now < ONSET || !matches!(input, Input::Message { .. }) {
            node.handle(now, input, effects);
        }
    }
}

fn plan(context: &str) -> Plan {
    let text = format!(
        "about = 'a cell'\nnode.check-spec = false\nworkload.pace.closed.think = '50ms'\n\
         limits = {{ duration = '3s', probe = 0, recovery-deadline = '3s' }}\n{context}"
    );
    let scenario = squall_scenario::parse_scenario("cell.toml", &text, &[])
        .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    squall_simulator::build_plan(&scenario, 1)
}

/// Returns the seat that a context has given the correct n3 by the onset.
fn seat_at_onset(context: &str) -> Seat {
    let plan = plan(context);
    let cluster = &plan.scenario.cluster;
    let voters = NodeSet::first_n(cluster.nodes);
    let learners = NodeSet::first_n(cluster.nodes + cluster.learners).difference(voters);

    let mut checker = Checker::new(InitialMembers { voters, learners });
    squall_bugs::run_with_injection(system::<NoBug>(), &plan, &mut |event| {
        if event.at < ONSET {
            checker.observe(event);
        }
    });
    checker.roster().seat(3)
}

/// Runs a cell, and returns its result.
fn result_of(context: &str, bug: InjectionPoint) -> String {
    let report = squall_bugs::run_with_injection(bug, &plan(context), &mut |_| {});

    match report.verdict.violations().first() {
        Some(violation) => violation.signature.to_string(),
        None => [vec![report.verdict.name()], crate::exemptions(&report)].concat().join(" "),
    }
}

#[test]
fn every_seat_has_a_context() {
    let mut covered = ONLY_FOR_SERVERS.to_vec();
    for (name, seat, context, _) in CONTEXTS {
        assert_eq!(seat_at_onset(context), seat, "{name}");
        covered.push(seat);
    }
    assert!(Seat::ALL.iter().all(|seat| covered.contains(seat)), "{covered:?}");
}

#[test]
fn correct_node_passes_in_every_context_without_an_exemption() {
    for (name, _, context, _) in CONTEXTS {
        assert_eq!(result_of(context, system::<NoBug>()), "pass", "{name}");
    }
}

#[test]
fn no_context_hides_a_bug_in_silence() {
    let bugs = [system::<ClaimsRemoval>(), system::<GoesDeaf>()];
    for (name, _, context, results) in CONTEXTS {
        for (bug, expected) in bugs.into_iter().zip(results) {
            let result = result_of(context, bug);
            let is_right =
                result == expected || expected.ends_with('/') && result.starts_with(expected);
            assert!(is_right, "{name}: expected {expected}, found {result}");
        }
    }
}
