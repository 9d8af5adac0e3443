//! Tests that the final checks cover every key of a workload, whatever the keys are called.

use squall_bugs::{InjectionPoint, NodeEffect};
use squall_scenario::{Plan, Scenario, parse_scenario};
use squall_simulator::RunReport;
use squall_system::Op;
use squall_trace::{Event, EventKind, Phase, Verdict};

/// Hides the recovered log, so that durability has to be checked by reading the keys back.
const NO_RECOVERY_EVENTS: InjectionPoint = InjectionPoint::Effects(|_, effects| {
    effects.retain(|effect| !matches!(effect, NodeEffect::RaftEvent(_)));
});

/// A scenario in which an isolated node acknowledges writes to `$a` and `$b`, and both are lost.
const LOST_WRITES: &str = r#"
    profile = "raftexample"
    cluster = { nodes = 3, clients = 1 }
    workload = { sessions = false }
    limits = { duration = "3s" }
    op = [
        { client = 1, at = "1010ms", to = "n3", put = { key = "$a", value = "1" } },
        { client = 1, at = "1020ms", to = "n3", put = { key = "$b", value = "2" } },
    ]
    fault = [{ partition = { at = "1s", for = "2s", shape = "isolate-n3" } }]
"#;

/// A scenario in which two clients write to `$a` and `$b` while the leader crashes.
const FAILOVER: &str = r#"
    cluster = { nodes = 3, clients = 2 }
    limits = { duration = "2s" }
    op = [
        { client = 1, at = "500ms", put = { key = "$a", value = "1" } },
        { client = 2, at = "590ms", append = { key = "$b", value = "2" } },
        { client = 1, at = "700ms", get = { key = "$b" } },
    ]
    fault = [{ crash = { at = "600ms", for = "500ms", target = "leader" } }]
"#;

/// The pairs of key names to substitute for `$a` and `$b`. They include the names that random
/// workloads use, arbitrary names in both orders, and the names reserved for the writes at the end
/// of a run.
const NAMINGS: [[&str; 2]; 6] =
    [["k0", "k1"], ["k1", "k0"], ["x", "y"], ["y", "x"], ["end1", "end2"], ["end1_", "end1"]];

fn scenario(text: &str, [a, b]: [&str; 2]) -> Scenario {
    let text = format!("about = 'A test.'\n{text}").replace("$a", a).replace("$b", b);
    parse_scenario("keys.toml", &text, &[])
        .unwrap_or_else(|error| panic!("{}", error.render(false)))
}

fn run(scenario: &Scenario, seed: u64) -> RunReport {
    squall_bugs::examine(&squall_simulator::build_plan(scenario, seed))
}

/// Runs a plan with `bug` injected. Returns the verdict and the operations that were invoked during
/// `phase`.
fn operations_in(phase: Phase, bug: InjectionPoint, plan: &Plan) -> (Verdict, Vec<Op>) {
    let mut current = Phase::Faults;
    let mut operations = Vec::new();
    let report =
        squall_bugs::run_with_injection(bug, plan, &mut |event: &Event| match &event.kind {
            EventKind::Phase { name } => current = *name,
            EventKind::Invoke { op, .. } if current == phase => operations.push((**op).clone()),
            _ => {}
        });
    (report.verdict, operations)
}

fn keys(operations: &[Op]) -> Vec<String> {
    let mut keys: Vec<_> =
        operations.iter().map(|op| String::from_utf8_lossy(op.key()).into_owned()).collect();
    keys.sort();
    keys.dedup();
    keys
}

#[test]
fn lost_write_to_scripted_key_fails() {
    let scenario = scenario(LOST_WRITES, ["x", "y"]);
    let signatures: Vec<_> = (0..4).map(|seed| run(&scenario, seed).verdict.signature()).collect();
    assert!(signatures.contains(&"durability/acked-write-lost".parse().ok()), "{signatures:?}");
}

#[test]
fn renaming_keys_preserves_verdict_and_signatures() {
    for text in [LOST_WRITES, FAILOVER] {
        for seed in 0..4 {
            let outcomes = NAMINGS.map(|names| {
                let report = run(&scenario(text, names), seed);
                let violations = match &report.verdict {
                    Verdict::Fail(found) => found
                        .iter()
                        .map(|found| (found.signature.clone(), found.ops.clone()))
                        .collect(),
                    _ => Vec::new(),
                };
                (report.verdict.name(), violations)
            });
            for (names, outcome) in NAMINGS.iter().zip(&outcomes) {
                assert_eq!(*outcome, outcomes[0], "seed {seed} with the keys {names:?}");
            }
        }
    }
}

#[test]
fn read_back_covers_scripted_keys_and_final_writes_avoid_them() {
    // The injection removes events that the node's contract declares and the specification needs.
    let text = format!("node.check-spec = false\n{FAILOVER}");
    let plan = squall_simulator::build_plan(&scenario(&text, ["end1", "x"]), 1);
    let (_, writes) = operations_in(Phase::FinalWrites, NO_RECOVERY_EVENTS, &plan);
    assert_eq!(keys(&writes), ["end1_", "end2"]);
    let (verdict, reads) = operations_in(Phase::DurabilityCheck, NO_RECOVERY_EVENTS, &plan);
    let (reads, writes): (Vec<_>, Vec<_>) = reads.into_iter().partition(|op| op.is_read());
    assert_eq!(keys(&reads), ["end1", "end1_", "end2", "x"]);
    assert_eq!(keys(&writes), ["end3"]);
    assert_eq!(verdict, Verdict::Pass);
}

#[test]
fn large_key_space_is_read_where_it_was_used_and_in_any_amount_of_time() {
    let text = r#"
        cluster = { nodes = 1, clients = 1 }
        net.delay = "1ms"
        workload = { keys = 5000, mix = { put = 1 }, op-timeout = "100ms" }
        limits = { duration = "3s", recovery-deadline = "2s" }
    "#;
    let plan = squall_simulator::build_plan(&scenario(text, ["", ""]), 1);
    let keys_in = |phase| {
        let (verdict, operations) = operations_in(phase, NO_RECOVERY_EVENTS, &plan);
        assert_eq!(verdict, Verdict::Pass);
        keys(&operations)
    };
    let written = keys_in(Phase::Faults);
    let read = keys_in(Phase::DurabilityCheck);
    assert!(written.len() > 250 && written.iter().all(|key| read.contains(key)));
    // The few others are those of the final writes, and of operations that never started.
    assert!(read.len() <= written.len() + 10, "{} keys were read", read.len());
}

#[test]
fn scripted_objects_are_read_through_their_own_model() {
    let text = r#"
        cluster = { nodes = 3, clients = 1 }
        limits = { duration = "1s" }
        op = [
            { client = 1, at = "500ms", call = { key = "$a", value = "queue.enqueue 1" } },
            { client = 1, at = "600ms", call = { key = "$b", value = "counter.add 2" } },
        ]
    "#;
    let plan = squall_simulator::build_plan(&scenario(text, ["q", "c"]), 1);
    let (verdict, reads) =
        operations_in(Phase::FinalReads, InjectionPoint::Effects(|_, _| {}), &plan);
    let read = |key: &'static str, call: &'static str| Op::Call {
        key: key.into(),
        call: call.into(),
        model: Default::default(),
    };
    assert_eq!(reads, [read("q", "queue.read"), read("c", "counter.read")]);
    assert_eq!(verdict, Verdict::Pass);
}
