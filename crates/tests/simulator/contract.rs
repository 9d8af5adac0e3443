//! Checks that the simulator respects a system's contract, and that declaring fewer capabilities
//! never causes a false alarm.
//!
//! The tests run the built-in node under various weaker contracts, while a monitor watches the
//! events for anything that the contract excludes.

mod guard;

use guard::{ContractMonitor, Declared, Restricted};
use squall_scenario::Scenario;
use squall_simulator::RunReport;
use squall_system::{Capabilities, Contract, LinkContract, ModelSupport, RestartContract};
use squall_trace::{InconclusiveCause, Verdict};

/// The full set of capabilities.
const ALL: Capabilities = Capabilities {
    delete: true,
    cas: true,
    append: true,
    calls: ModelSupport::All,
    sessions: true,
    membership: true,
    joint: true,
    learners: true,
    transfer: true,
    lease_reads: true,
    always_replies: true,
    tolerates_partial_partitions: true,
    tolerates_degraded_nodes: true,
    conserves_resources: true,
    ..Capabilities::NONE
};

const FULL: Contract = Contract {
    link: LinkContract::DATAGRAMS,
    restart: RestartContract::Durable,
    capabilities: ALL,
    settings: squall_node::Config::SUPPORT,
    ..Contract::MINIMAL
};

/// Five contracts that are each weaker than the full one.
const CONTRACTS: [(&str, Contract); 5] = [
    ("streams", Contract { link: LinkContract::STREAMS, ..FULL }),
    ("volatile", Contract { restart: RestartContract::Volatile, ..FULL }),
    (
        "put and get",
        Contract {
            capabilities: Capabilities {
                delete: false,
                cas: false,
                append: false,
                sessions: false,
                lease_reads: false,
                ..ALL
            },
            ..FULL
        },
    ),
    (
        "fixed members",
        Contract {
            capabilities: Capabilities {
                membership: false,
                joint: false,
                learners: false,
                transfer: false,
                ..ALL
            },
            ..FULL
        },
    ),
    ("the least", Contract::MINIMAL),
];

#[expect(clippy::disallowed_methods, reason = "the test reads scenario files")]
fn built_in() -> Vec<Scenario> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scenarios");
    let entries = std::fs::read_dir(directory).expect("the scenarios directory exists").flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|kind| kind == "toml"));
    paths.sort();
    let read = |path: &std::path::PathBuf| {
        let name = path.display().to_string();
        let text = std::fs::read_to_string(path).expect("the scenario file is readable");
        let scenario = squall_scenario::parse_scenario(&name, &text, &[]);
        scenario.unwrap_or_else(|problems| panic!("{}", problems.render(false)))
    };
    paths.iter().map(read).collect()
}

/// Runs the built-in node with `contract` as its declared contract. Returns the report, and a
/// description of the first event that breaches the `monitored` contract, if any.
fn run(
    scenario: &Scenario,
    contract: Contract,
    monitored: Contract,
    reports_events: bool,
    seed: u64,
) -> (RunReport, Option<String>) {
    let plan = squall_simulator::build_plan(scenario, seed);
    let mut node = squall_node::Config::from_settings(&plan.scenario.node_settings());
    // Without sessions, a duplicated forwarded write would be applied twice.
    node.forward &= contract.capabilities.sessions;
    let declared = Declared { node, contract, reports_events };
    let mut guard = ContractMonitor::new(monitored);
    let report = squall_simulator::simulate::<Restricted>(&plan, &declared, &mut |event| {
        guard.observe(event)
    });
    (report, guard.breach)
}

#[test]
fn resources_are_only_checked_for_a_system_that_asks() {
    let text = "about = 'a test'\nlimits = { duration = '500ms', idle = true }";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).unwrap();
    for conserves_resources in [true, false] {
        let capabilities = Capabilities { conserves_resources, ..ALL };
        let contract = Contract { capabilities, ..FULL };
        let (report, _) = run(&scenario, contract, contract, true, 1);

        assert_eq!(report.tested.contains(&("resources", true)), conserves_resources);
        let is_skipped = report.unsupported.keys().any(|feature| feature.item == "limits.idle");
        assert_eq!(is_skipped, !conserves_resources);
    }
}

#[test]
fn unanswered_requests_are_named_as_not_tested_unless_the_system_always_replies() {
    let text = "about = 'a test'\nlimits.duration = '500ms'";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).unwrap();
    for always_replies in [true, false] {
        let contract = Contract { capabilities: Capabilities { always_replies, ..ALL }, ..FULL };
        let (report, _) = run(&scenario, contract, contract, true, 1);

        let notes = Vec::from_iter(report.account().notes.iter().map(ToString::to_string));
        let gap =
            "not tested, because the system does not declare `always-replies`: liveness/no-answer";
        assert_eq!(notes.iter().any(|note| note == gap), !always_replies, "{notes:?}");
    }
}

/// Runs every built-in scenario under every contract, with and without Raft events. Returns all
/// failures and contract breaches.
fn failures(seeds: std::ops::Range<u64>, fault_phase: Option<u64>) -> Vec<String> {
    let mut failures = Vec::new();
    for mut scenario in built_in() {
        // Skip scenarios that are expected to fail.
        if scenario.expect.must_fail {
            continue;
        }
        if let Some(fault_phase) = fault_phase {
            scenario.limits.duration = fault_phase;
            // Triggers may not fire in the shortened run.
            scenario.faults.retain(|fault| fault.at < fault_phase && fault.when.is_none());
        }
        // A required fault that the contract excludes would make the run inconclusive.
        scenario.faults.iter_mut().for_each(|fault| fault.optional = true);
        for (name, contract) in CONTRACTS {
            for (seed, reports_events) in
                seeds.clone().flat_map(|seed| [(seed, true), (seed, false)])
            {
                let (report, breach) = run(&scenario, contract, contract, reports_events, seed);
                let index =
                    format!("{}, {name}, Raft events {reports_events}, seed {seed}", scenario.name);
                if report.verdict != Verdict::Pass {
                    failures.push(format!("{index}: {:?}", report.verdict));
                }
                failures.extend(breach.map(|event| format!("{index}: {event}")));
            }
        }
    }
    failures
}

/// By default, runs one seed with a shortened fault phase. Set `SEEDS=A..B` to run those seeds in
/// full.
#[test]
#[expect(clippy::disallowed_methods, reason = "the seed range comes from the environment")]
#[ignore = "slow"]
fn nightly_weaker_contracts_cause_no_false_alarms() {
    let number = |text: &str| text.parse().expect("SEEDS contains numbers");
    let failures = match std::env::var("SEEDS") {
        Ok(seeds) => {
            let (first, end) = seeds.split_once("..").expect("A..B");
            failures(number(first)..number(end), None)
        }
        Err(_) => failures(0..1, Some(1_500_000_000)),
    };
    assert!(failures.is_empty(), "{}: {failures:#?}", failures.len());
}

/// Regression test. n3 has been removed but is still running when other members are replaced. It must
/// not be chosen as a replacement, because it cannot restart.
#[test]
fn volatile_node_is_not_readded() {
    let text = "about = 'A removed node keeps running.'
        cluster = { nodes = 4, spares = 0, clients = 1 }
        limits.duration = '2s'
        fault = [
          { partition = { at = '400ms', for = '1s', shape = 'isolate-n3' } },
          { reconfigure = { at = '900ms', remove = ['n3'] } },
          { membership = { at = '1200ms', kind = 'replace' }, optional = true },
        ]";
    let scenario = squall_scenario::parse_scenario("s.toml", text, &[]).expect("valid scenario");
    let volatile = CONTRACTS[1].1;
    let (report, breach) = run(&scenario, volatile, volatile, true, 1);
    assert!(report.missed.iter().any(|fault| fault.id == "f3"), "{:?}", report.missed);
    assert_eq!((report.verdict, breach), (Verdict::Pass, None));
}

fn membership_scenario() -> Scenario {
    let mut all = built_in().into_iter();
    all.find(|scenario| scenario.name == "membership").expect("the `membership` scenario exists")
}

#[test]
fn unsupported_model_falls_back_to_supported_operations() {
    let text = "about = 'A queue.'\nworkload.model = 'queue'\nlimits.duration = '1s'";
    let scenario = squall_scenario::parse_scenario("queue.toml", text, &[]).unwrap();
    let capabilities =
        Capabilities { calls: ModelSupport::None, cas: false, append: false, delete: false, ..ALL };
    let get_and_put = Contract { capabilities, ..FULL };
    let (report, breach) = run(&scenario, get_and_put, get_and_put, true, 0);
    assert_eq!((report.verdict, breach), (Verdict::Pass, None));
    assert!(report.unsupported.keys().any(|skipped| &*skipped.item == "workload.mix.cas"));
}

#[test]
fn skipped_faults_are_reported() {
    let fixed = CONTRACTS[3].1;
    let (report, _) = run(&membership_scenario(), fixed, fixed, true, 1);
    assert!(matches!(report.verdict, Verdict::Inconclusive(_)), "{:?}", report.verdict);
    assert_eq!((report.counters.outside, report.counters.missed), (7, 0));
    assert!(report.missed.iter().all(|fault| fault.unsupported && !fault.optional));
    let sentence = report.missed[0].message();
    let reason = "unsupported by this system, because it does not support membership changes";
    assert!(sentence.ends_with(reason), "{sentence}");
    let left_out = report.unsupported.iter().map(|(left, times)| (left.item.as_ref(), *times));
    assert_eq!(
        left_out.collect::<Vec<_>>(),
        [("limits.join", 1), ("reconfigure", 6), ("transfer", 1)]
    );
    // Nothing is skipped under the full contract.
    let (report, _) = run(&membership_scenario(), FULL, FULL, true, 1);
    assert!(report.unsupported.is_empty() && report.counters.outside == 0);
}

#[test]
fn required_step_that_is_unsupported_or_uncheckable_is_inconclusive() {
    let put = "{ client = 1, at = '500ms', put = { key = 'x', value = '1' } }";
    for (step, cause, reason) in [
        (
            "op = [PUT, { client = 1, at = '0s', delete = { key = 'x' } OPTIONAL }]",
            InconclusiveCause::MissedStep,
            "does not support this operation",
        ),
        (
            "fault = [{ links = { at = '0s', for = '1s', delay = '1ms', loss = 0.1 } OPTIONAL }]",
            InconclusiveCause::MissedStep,
            "partly unsupported",
        ),
        (
            "assert = [{ never = 'k:raft.role candidate' }]",
            InconclusiveCause::UndecidedAssertion,
            "reported no Raft events",
        ),
    ] {
        let verdict = |optional: &str| {
            let scenario = crate::scripted::scenario(
                &step.replace("PUT", put).replace("OPTIONAL", optional),
                &[],
            );
            run(&scenario, Contract::MINIMAL, Contract::MINIMAL, false, 1).0.verdict
        };
        let required = verdict("");
        assert_eq!(required.inconclusive_cause(), Some(cause));
        assert!(
            matches!(&required, Verdict::Inconclusive(why) if why.reason.contains(reason)),
            "{required:?}"
        );
        if step.contains("OPTIONAL") {
            assert_eq!(verdict(", optional = true"), Verdict::Pass, "{step}");
        }
    }
}

/// Tests the contract monitor itself. It must report a breach when the simulator is given a
/// contract that allows more than the monitored one.
#[test]
fn monitor_detects_contract_breaches() {
    for (name, monitored) in CONTRACTS {
        let mut scenarios = built_in().into_iter();
        let breaks = |scenario: Scenario| run(&scenario, FULL, monitored, true, 1).1.is_some();
        assert!(scenarios.any(breaks), "{name}");
    }
}

#[test]
fn book_lists_the_rules_that_each_variation_turns_off() {
    let chapter = include_str!("../../book/src/design/specification.md");
    for variation in squall_system::RaftVariation::ALL {
        let start = format!("| `{}` |", variation.name());
        let row = chapter.lines().find(|line| line.starts_with(&start)).expect(&start);
        let listed = row.rsplit('|').nth(1).expect("the row has columns");
        let listed: Vec<_> = listed.split('`').skip(1).step_by(2).collect();
        assert_eq!(listed, squall_checker::rules_turned_off_by(variation).collect::<Vec<_>>());
    }
}
