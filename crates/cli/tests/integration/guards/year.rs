//! A team's year, in which it has several regression tests and several known failures at once.
//!
//! The system is the demo node with some defects. Each strikes in a share of the seeds, and each edit
//! shuffles which seeds those are.

use squall::Sut;
use squall::demo::{Config, Node};
use squall::internal::guard::{self, Budget};
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::case_recording;
use squall::internal::verification::{CaseResult, has_bug};
use squall_scenario::{Case, Expectation, KnownFailure, Scenario};
use squall_system::{
    BootContext, Contract, Digest, Effects, Halt, HaltReason, Input, Nanos, NodeStatus, Op, Output,
    ReadPath, Reply, Request, Response, System,
};
use squall_trace::TestVerdict;

#[derive(Clone, Copy, Debug)]
enum Defect {
    /// Acknowledges the writes to this key without storing them.
    DropsWrites(&'static str),
    /// Answers the reads of this key with a value that nobody has written.
    InventsValues(&'static str),
    /// Stops at the request with this number.
    Halts(u64, HaltReason, &'static str),
    FailsAssertion(&'static str),
}

/// A defect, and the number of seeds in a thousand that it strikes.
type Bug = (Defect, u64);

use Defect::{DropsWrites, FailsAssertion, Halts, InventsValues};
use HaltReason::{Corrupt, Inconsistent, Library, ProtocolError};

/// The bugs that get a case, each with the commoner bug of the same check that was present then.
const FIXED: [(Bug, Option<Bug>); 10] = [
    ((DropsWrites("k0"), 150), Some((InventsValues("k1"), 950))),
    ((InventsValues("k0"), 150), Some((DropsWrites("k1"), 950))),
    (
        (Halts(3, Inconsistent, "the log has a gap"), 150),
        Some((Halts(5, Inconsistent, "the vote is gone"), 900)),
    ),
    ((FailsAssertion("sorted"), 200), Some((FailsAssertion("unique"), 900))),
    ((Halts(2, Inconsistent, "the term went back"), 300), None),
    ((Halts(4, Inconsistent, "the index is stale"), 600), None),
    ((FailsAssertion("balanced"), 250), None),
    ((FailsAssertion("bounded"), 500), None),
    ((FailsAssertion("fresh"), 800), None),
    ((FailsAssertion("owned"), 1000), None),
];

/// The bugs that stay open all year. Together, they end about one seed in twenty.
const OPEN: [Bug; 3] = [
    (Halts(1, Corrupt, "bad page"), 17),
    (Halts(1, Library, "closed stream"), 17),
    (Halts(1, ProtocolError, "bad frame"), 17),
];

struct Defective {
    node: Node,
    defects: Vec<Defect>,
    requests: u64,
}

impl System for Defective {
    type Config = Vec<Defect>;
    type Message = ();

    fn contract(_: &Vec<Defect>) -> Contract {
        Node::contract(&Config::default())
    }

    fn boot(defects: &Vec<Defect>, boot: BootContext, effects: &Effects<()>) -> Result<Self, Halt> {
        let node = Node::boot(&Config::default(), boot, effects)?;
        Ok(Defective { node, defects: defects.clone(), requests: 0 })
    }

    fn handle(&mut self, now: Nanos, input: Input<()>, effects: &Effects<()>) {
        let Input::Request { id, request: Request::Op { op, .. } } = &input else { return };
        self.requests += 1;

        let is_read = matches!(op, Op::Get { .. });
        let is_on = |key: &str| op.key()[..] == *key.as_bytes();
        let mut output = None;
        for defect in &self.defects {
            match *defect {
                DropsWrites(key) if is_on(key) && !is_read => output = Some(Output::Done),
                InventsValues(key) if is_on(key) && is_read => {
                    output = Some(Output::Value(Some(b"invented"[..].into())));
                }
                Halts(request, reason, detail) if request == self.requests => {
                    return effects.halt(Halt { reason, detail: detail.to_owned() });
                }
                FailsAssertion(name) if self.requests == 2 => {
                    squall_assert::violated(name, format_args!("it is false"));
                }
                _ => {}
            }
        }

        let Some(response) = output.map(Response::Output) else {
            return self.node.handle(now, input, effects);
        };
        effects.reply(*id, Reply::Ok { response, index: 0, path: ReadPath::Log });
    }

    fn status(&self) -> NodeStatus {
        self.node.status()
    }
}

/// Returns the system after the edit with this number, with the `bugs` and the open ones.
fn release(edit: u64, bugs: impl IntoIterator<Item = Bug>) -> Sut {
    let bugs = Vec::from_iter(bugs.into_iter().chain(OPEN));
    let contract = |_: &Scenario| Defective::contract(&Vec::new());
    Sut::with_runner("year", "1", contract, move |plan, observer| {
        let mut plan = plan.clone();
        plan.seed = Digest::of(&(plan.seed, edit));
        let striking = bugs.iter().filter(|(defect, share)| {
            Digest::of(&(plan.seed, format!("{defect:?}"))) % 1000 < *share
        });
        let defects = Vec::from_iter(striking.map(|(defect, _)| *defect));
        squall_simulator::simulate::<Defective>(&plan, &defects, observer)
    })
}

/// Returns a run of `scenario` with the team's list of known failures.
fn planned_run(sut: &Sut, scenario: &Scenario, seed: u64) -> PlannedRun {
    let entries = ["sut/halt#corrupt", "sut/halt#library", "sut/protocol-error"].map(|signature| {
        KnownFailure::new(signature, "It is still open.", vec![signature.parse().unwrap()])
    });
    let mut run = PlannedRun::new(sut, scenario, seed, &[]);
    run.plan.scenario.add_other_bugs(entries.into());
    run
}

/// Saves and measures a regression test for `bug`, while the `commoner` one is present too.
fn save_case(bug: Bug, commoner: Option<Bug>) -> Case {
    let text = "about = 'x'\ncluster = { nodes = 1, clients = 1 }\nlimits.duration = '100ms'
        workload = { keys = 2, pace.closed.think = '5ms', mix = { get = 1, put = 1, append = 0, cas = 0, delete = 0 } }";
    let scenario = squall_scenario::parse_scenario("year.toml", text, &[]).unwrap();
    let alone = release(0, [bug]);
    let sut = release(0, commoner.into_iter().chain([bug]));

    for seed in 0..1000 {
        // The system with only this bug says which violation to select.
        let report = planned_run(&alone, &scenario, seed).run_to_verdict();
        let Some(violation) = report.verdict.new_violations().next() else { continue };
        let expect = Expectation { must_fail: false, ..Expectation::failure(violation) };
        let recorded = case_recording(&sut, report.hash, report.events);
        let mut case = Case::from_run("x".to_owned(), expect, &scenario, (seed, &[]), recorded);

        let saved = planned_run(&sut, &case.scenario, seed);
        if has_bug(&case, &saved.clone().run_to_verdict()) {
            let budget = Budget::new(&saved, None);
            guard::measure(&mut case, &saved, budget, None, &|_| Err(String::new()), &|| true);
            return squall_scenario::parse_case("x.case.toml", &case.to_toml(), &[]).unwrap();
        }
    }
    panic!("{bug:?} was not found");
}

/// Verifies `case` with a budget that is just enough for five expected failures.
fn verify(case: &Case, sut: &Sut) -> TestVerdict {
    let rate = case.failure_rate.as_ref().unwrap();
    let events = guard::EXPECTED_FAILURES * rate.events.unwrap() / rate.failed;

    let saved = planned_run(sut, &case.scenario, case.seed);
    let result = CaseResult::new(case, &saved, saved.clone().run_to_verdict());
    let budget = Budget::new(&saved, Some(events));
    result.verify(case, &saved, budget, &|_| Err(String::new())).verdict()
}

#[test]
fn rate_of_a_rare_bug_excludes_a_commoner_one_of_the_same_check() {
    for (bug, commoner) in &FIXED[..2] {
        let rate = save_case(*bug, *commoner).failure_rate.unwrap();
        assert!(rate.failed > 0 && 3 * rate.failed < rate.seeds, "{bug:?}: {rate}");
    }
}

#[test]
#[ignore = "slow"]
fn nightly_cases_stay_right_for_a_year_beside_known_failures() {
    const EDITS: u64 = 50;

    let cases = FIXED.map(|(bug, commoner)| (bug, save_case(bug, commoner)));
    let mut red_edits = 0;
    let mut with_bug = Vec::new();
    for edit in 1..=EDITS {
        let fixed = release(edit, []);
        red_edits +=
            u64::from(cases.iter().any(|(_, case)| verify(case, &fixed) != TestVerdict::Pass));
        with_bug.extend(cases.iter().map(|(bug, case)| verify(case, &release(edit, [*bug]))));
    }

    let count = |verdict| with_bug.iter().filter(|found| **found == verdict).count();
    let failed = count(TestVerdict::Fail);
    let passed = count(TestVerdict::Pass);
    let total = with_bug.len();
    println!(
        "{red_edits} of {EDITS} edits are red; with the bug, {failed} of {total} fail and {passed} pass"
    );
    assert!(red_edits <= 1 && 10 * failed >= 9 * total && 20 * passed <= total);
}
