//! Checks that the simulator respects a system's contract, and that declaring fewer capabilities
//! never causes a false alarm.
//!
//! The tests run the reference node under various weaker contracts, while a monitor watches the
//! events for anything that the contract excludes.

mod guard;

use guard::{Declared, Guard, Guarded};
use squall_scenario::{Expect, Scenario};
use squall_system::{Calls, Capabilities, Contract, LinkContract, RestartContract};
use squall_testbed::Report;
use squall_trace::Verdict;

/// The full set of capabilities.
const ALL: Capabilities = Capabilities {
    delete: true,
    cas: true,
    append: true,
    calls: Calls::All,
    sessions: true,
    membership: true,
    joint: true,
    learners: true,
    transfer: true,
    lease_reads: true,
    answers: true,
    undisturbed: true,
};

const WHOLE: Contract = Contract {
    link: LinkContract::DATAGRAMS,
    restart: RestartContract::Durable,
    capabilities: ALL,
    settings: squall_node::Config::SUPPORT,
    ..Contract::LEAST
};

/// Five contracts that are each weaker than the full one.
const DECLARATIONS: [(&str, Contract); 5] = [
    ("streams", Contract { link: LinkContract::STREAMS, ..WHOLE }),
    ("volatile", Contract { restart: RestartContract::Volatile, ..WHOLE }),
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
            ..WHOLE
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
            ..WHOLE
        },
    ),
    ("the least", Contract::LEAST),
];

#[expect(clippy::disallowed_methods, reason = "the test reads scenario files")]
fn stock() -> Vec<Scenario> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../scenarios");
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

/// Runs the reference node under `contract`. Returns the report, and the first event that breaches
/// `promised`.
fn run(
    scenario: &Scenario,
    contract: Contract,
    promised: Contract,
    notes: bool,
    seed: u64,
) -> (Report, Option<String>) {
    let plan = squall_testbed::plan(scenario, seed);
    let mut node = squall_node::Config::from_settings(&plan.scenario.node_settings());
    // Without sessions, a duplicated forwarded write would be applied twice.
    node.forward &= contract.capabilities.sessions;
    let declared = Declared { node, contract, notes };
    let mut guard = Guard::new(promised);
    let report =
        squall_testbed::run_system::<Guarded>(&plan, &declared, &mut |event| guard.observe(event));
    (report, guard.breach)
}

/// Runs every built-in scenario under every contract, with and without Raft events. Returns all
/// failures and contract breaches.
fn convicted(seeds: std::ops::Range<u64>, storm: Option<u64>) -> Vec<String> {
    let mut convicted = Vec::new();
    for mut scenario in stock() {
        // Skip scenarios that are expected to fail.
        if scenario.expect != Expect::Pass {
            continue;
        }
        if let Some(storm) = storm {
            scenario.limits.storm = storm;
            // Triggers may not fire in the shortened run.
            scenario.faults.retain(|fault| fault.at < storm && fault.when.is_none());
        }
        for (name, contract) in DECLARATIONS {
            for (seed, notes) in seeds.clone().flat_map(|seed| [(seed, true), (seed, false)]) {
                let (report, breach) = run(&scenario, contract, contract, notes, seed);
                let place = format!("{}, {name}, notes {notes}, seed {seed}", scenario.name);
                if report.verdict != Verdict::Pass {
                    convicted.push(format!("{place}: {:?}", report.verdict));
                }
                convicted.extend(breach.map(|event| format!("{place}: {event}")));
            }
        }
    }
    convicted
}

/// By default, runs one seed with a shortened fault phase. Set `SEEDS=A..B` to run those seeds in
/// full.
#[test]
#[expect(clippy::disallowed_methods, reason = "the seed range comes from the environment")]
fn a_system_that_declares_less_is_not_convicted_for_it() {
    let number = |text: &str| text.parse().expect("SEEDS contains numbers");
    let convicted = match std::env::var("SEEDS") {
        Ok(seeds) => {
            let (first, end) = seeds.split_once("..").expect("A..B");
            convicted(number(first)..number(end), None)
        }
        Err(_) => convicted(0..1, Some(1_500_000_000)),
    };
    assert!(convicted.is_empty(), "{}: {convicted:#?}", convicted.len());
}

/// With this seed, n3 has been removed but is still running when another member is to be replaced.
#[test]
fn a_node_that_cannot_restart_is_not_added_again() {
    let swarm = stock().into_iter().find(|scenario| scenario.name == "swarm").expect("swarm");
    let volatile = DECLARATIONS[1].1;
    let (report, breach) = run(&swarm, volatile, volatile, true, 162);
    assert_eq!((report.verdict, breach), (Verdict::Pass, None));
}

fn membership() -> Scenario {
    let mut all = stock().into_iter();
    all.find(|scenario| scenario.name == "membership").expect("the `membership` scenario exists")
}

#[test]
fn what_is_left_out_is_said() {
    let fixed = DECLARATIONS[3].1;
    let (report, _) = run(&membership(), fixed, fixed, true, 1);
    assert_eq!(report.verdict, Verdict::Pass);
    assert_eq!((report.counters.outside, report.counters.missed), (7, 0));
    assert!(report.missed.iter().all(|fault| fault.outside && !fault.optional));
    let sentence = report.missed[0].sentence();
    let why = "unsupported by this system, because it does not support membership changes";
    assert!(sentence.ends_with(why), "{sentence}");
    let left_out = report.left_out.iter().map(|(left, times)| (left.what.as_ref(), *times));
    assert_eq!(left_out.collect::<Vec<_>>(), [("reconfigure", 6), ("transfer", 1)]);
    // Nothing is skipped under the full contract.
    let (report, _) = run(&membership(), WHOLE, WHOLE, true, 1);
    assert!(report.left_out.is_empty() && report.counters.outside == 0);
}

/// Validates the monitor: it must report a breach if the simulator is given the full contract
/// instead.
#[test]
fn the_guard_sees_what_it_is_there_for() {
    for (name, promised) in DECLARATIONS {
        let mut scenarios = stock().into_iter();
        let breaks = |scenario: Scenario| run(&scenario, WHOLE, promised, true, 1).1.is_some();
        assert!(scenarios.any(breaks), "{name}");
    }
}
