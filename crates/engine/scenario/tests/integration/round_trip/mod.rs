//! Property tests: serializing and parsing any scenario, case or fault returns the original value.

mod faults;

use bytes::Bytes;
use faults::{fault, swarm};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;
use squall_scenario::{
    Assertion, Case, CaseRecording, ClusterOptions, Delay, DiskOptions, Expectation, FaultLimits,
    HealScope, JoinAs, KeyDistribution, LargeValueOptions, Limits, NetworkOptions, OperationMix,
    Pacing, RecoveryBounds, SampledOptions, Scenario, ScriptedFault, ScriptedOp, Workload,
    fault_to_json, parse_case, parse_fault, parse_scenario,
};
use squall_system::options::OptionValue;
use squall_system::{Op, ReadMode};
use squall_system::{OptionValues, PortableSettings};
use squall_trace::CoveragePoint;

pub(crate) const NODES: u64 = 9;
pub(crate) const INT_MAX: u64 = i64::MAX as u64;

pub(crate) fn nanos() -> impl Strategy<Value = u64> {
    prop_oneof![0..1_000_000_000_u64, (1..600_u64).prop_map(|s| s * 1_000_000_000), 1..1u64 << 50]
}

pub(crate) fn positive() -> impl Strategy<Value = u64> {
    nanos().prop_map(|nanos| nanos.max(1_000_000))
}

pub(crate) fn ppm() -> impl Strategy<Value = u32> {
    0..=1_000_000_u32
}

pub(crate) fn delay() -> impl Strategy<Value = Delay> {
    let three = || {
        (nanos(), nanos(), nanos()).prop_map(|(a, b, c)| {
            let mut sorted = [a, b, c];
            sorted.sort_unstable();
            sorted
        })
    };
    prop_oneof![
        nanos().prop_map(Delay::Fixed),
        three().prop_map(|[min, _, max]| Delay::Uniform { min, max }),
        three().prop_map(|[min, median, max]| Delay::LongTail { min, median, max }),
    ]
}
fn scripted_op() -> impl Strategy<Value = ScriptedOp> {
    let bytes = || vec(any::<u8>(), 0..6).prop_map(Bytes::from);
    let op = prop_oneof![
        bytes().prop_map(|key| Op::Get { key }),
        bytes().prop_map(|key| Op::Delete { key }),
        (bytes(), bytes()).prop_map(|(key, value)| Op::Put { key, value }),
        (bytes(), bytes()).prop_map(|(key, value)| Op::Append { key, value }),
        (bytes(), option::of(bytes()), bytes()).prop_map(|(key, expect, value)| Op::Cas {
            key,
            expect,
            value
        }),
    ];
    let start = (nanos(), option::of(faults::when_once()));
    // An arbitrary start time may be too late, which the parser only accepts if it is optional.
    (1..=3_u64, start, option::of(1..=NODES), op).prop_map(|(client, (at, when), to, op)| {
        ScriptedOp { client, at, when, optional: true, to, op }
    })
}

fn assertion() -> impl Strategy<Value = Assertion> {
    let bounds = (0..3_u64, option::of(0..3_u64));
    (option::of("[a-z][a-z0-9-]{0,5}"), bounds, nanos(), option::of(positive())).prop_map(
        |(name, (min, more), after, length)| Assertion {
            name,
            at_least: if more.is_none() { min + 1 } else { min },
            at_most: more.map(|more| min + more),
            after,
            before: length.map(|length| after + length),
            ..Assertion::count("k:raft.role \"term 2\"").expect("valid filter")
        },
    )
}

fn workload() -> impl Strategy<Value = Workload> {
    let pace = prop_oneof![
        nanos().prop_map(|think| Pacing::Closed { think }),
        positive().prop_map(|every| Pacing::Open { every }),
    ];
    let distribution = prop_oneof![
        Just(KeyDistribution::Uniform),
        Just(KeyDistribution::Zipf),
        ppm().prop_map(KeyDistribution::Hot),
    ];
    let mix = (1..50_u32, 0..50_u32, 0..50_u32, 0..50_u32, 0..50_u32)
        .prop_map(|(get, put, delete, cas, append)| OperationMix { get, put, delete, cas, append });
    let read = prop_oneof![
        Just(ReadMode::ReadIndex),
        Just(ReadMode::Lease),
        Just(ReadMode::Log),
        Just(ReadMode::Local),
    ];
    let large = (ppm(), 1..1_u32 << 20)
        .prop_map(|(chance, bytes)| LargeValueOptions { probability: chance, bytes });
    let values = (1..100_u32, option::of(large), ppm());
    let first = (pace, 1..100_u64, distribution, mix, values);
    let second = (read, any::<bool>(), positive(), positive(), vec(scripted_op(), 0..4));
    (first, second)
        .prop_map(|((pace, keys, distribution, mix, values), second)| {
            let (value_bytes, large_values, roam) = values;
            let (read, sessions, attempt_timeout, op_timeout, script) = second;
            Workload {
                pace,
                keys,
                distribution,
                model: squall_system::model::built_in_models()
                    .nth(keys as usize % 8)
                    .map(Into::into),
                mix,
                readers: keys % 4,
                value_bytes,
                large_values,
                small_values: roam,
                external: roam % 2 == 0,
                external_clients: keys % 3,
                key_bytes: value_bytes,
                roam,
                read,
                sessions,
                retry_refused: keys % 2 == 0,
                attempt_timeout,
                op_timeout,
                script,
            }
        })
        .boxed()
}

fn node() -> impl Strategy<Value = (PortableSettings, OptionValues)> {
    let first = (positive(), 1..20_u32, 1..20_u32, any::<bool>(), any::<bool>(), any::<bool>());
    let second = (0..=INT_MAX, 0..=INT_MAX, 512..=INT_MAX, positive());
    (first, second).prop_map(
        |((tick, heartbeat_ticks, more, pre_vote, check_quorum, forward), s)| {
            let mut options = OptionValues::default();
            options.set("forward", OptionValue::Flag(forward));
            options.set("segment-bytes", OptionValue::Int(s.2));
            options.set("linger", OptionValue::Duration(s.3));
            let settings = PortableSettings {
                tick,
                election_ticks: heartbeat_ticks + more,
                heartbeat_ticks,
                pre_vote,
                check_quorum,
                snapshot_every: s.0,
                catch_up_entries: s.1,
            };
            (settings, options)
        },
    )
}

fn world() -> impl Strategy<Value = (NetworkOptions, DiskOptions)> {
    let more = (1..=1_000_000_u32, ppm(), any::<bool>(), option::of(1..1_u64 << 40));
    let net = (delay(), ppm(), ppm(), ppm(), nanos(), any::<bool>(), more).prop_map(
        |(delay, loss, duplicate, reorder, reorder_hold, in_order, more)| NetworkOptions {
            delay,
            loss,
            duplicate,
            reorder,
            reorder_hold,
            in_order,
            mailbox: more.0,
            corrupt: more.1,
            checksum: more.2,
            bandwidth: more.3,
            message_bytes_max: more.3.map(|bytes| 1_000 + bytes % 1_000_000),
        },
    );
    let rates = [(); 3].map(|()| ppm());
    let bandwidth = option::of(4_096..=1_u64 << 40);
    let disk = ([delay(), delay(), delay()], 512..=1_u32 << 20, rates, bandwidth).prop_map(
        |([write, sync, stall_for], sector_bytes, rates, bandwidth)| DiskOptions {
            write,
            sync,
            sector_bytes,
            survive: rates[0],
            tear: rates[1],
            stall: rates[2],
            stall_for,
            bandwidth,
        },
    );
    (net, disk).boxed()
}

fn end() -> impl Strategy<Value = (Limits, Expectation)> {
    let heal = prop_oneof![Just(HealScope::All), Just(HealScope::Quorum)];
    let numbers = (1..=INT_MAX, 1..=INT_MAX, 1..=INT_MAX, any::<bool>());
    let limits = (positive(), positive(), heal, nanos(), numbers).prop_map(
        |(fault_phase, recovery_deadline, heal, available_within, numbers)| {
            let (events_max, steps_max, check_max, stop_on_violation) = numbers;
            Limits {
                duration: fault_phase,
                recovery_deadline,
                heal,
                available_within,
                probe: (available_within % 1_000_001) as u32,
                probe_at: available_within,
                probe_under_load: available_within % 2 == 1,
                recover_under_load: steps_max % 2 == 0,
                join: JoinAs::ALL[(check_max % 3) as usize],
                idle: events_max % 2 == 0,
                final_power_failure: events_max % 2 == 0,
                rows_at: recovery_deadline,
                rows_after_kill: check_max % 2 == 0,
                events_max,
                steps_max,
                check_max,
                stop_on_violation,
            }
        },
    );
    let expect = prop_oneof![
        Just(Expectation::default()),
        (vec("[a-z-]{1,9}/([a-z-]{1,9}|\\*)", 1..3), any::<bool>(), ".{0,9}").prop_map(
            |(signatures, must_fail, message)| Expectation {
                must_fail,
                wording: (!message.is_empty()).then(|| squall_trace::Wording::of(&message)),
                signatures: signatures.iter().map(|text| text.parse().unwrap()).collect()
            }
        ),
    ];
    (limits, expect).boxed()
}

fn draw() -> impl Strategy<Value = SampledOptions> {
    let loss = ppm().prop_map(|ppm| json!(format!("{ppm}ppm")));
    let large = (1..1_u32 << 20).prop_map(|bytes| json!({ "chance": 0.25, "bytes": bytes }));
    let flag = any::<bool>().prop_map(|on| json!(on));
    let choice = (loss, flag, large).prop_map(|(loss, flag, large)| vec![loss, flag, large]);
    (vec(choice, 1..4), 1..=3_usize).prop_map(|(mut choices, keys)| {
        choices.iter_mut().for_each(|choice| choice.truncate(keys));
        let names = ["net.loss", "node.pre-vote", "workload.large-values"];
        SampledOptions {
            harsh: 1,
            keys: names[..keys].iter().map(|&name| name.to_owned()).collect(),
            choices,
        }
    })
}

fn scenario() -> impl Strategy<Value = Scenario> {
    let words = (
        r"[a-z][^\pC/\\]{0,12}",
        "[A-Z]\\PC{0,40}",
        any::<bool>(),
        vec(select(CoveragePoint::ALL), 0..3),
    );
    let faults =
        (vec(draw(), 0..3), vec(swarm(), 0..4), vec(fault(), 0..6), vec(assertion(), 0..3));
    let end = (end(), allow());
    let world = (world(), vec(faults::link_options(), 0..3));
    (words, node(), workload(), world, faults, end)
        .prop_map(
            |(
                (name, description, correct, require),
                node,
                workload,
                ((net, disk), links),
                drawn,
                end,
            )| {
                let (draws, swarm, faults, assertions) = drawn;
                let (end, allow) = end;
                let recovery = RecoveryBounds {
                    max: description.len().is_multiple_of(2).then_some(5_000_000_000),
                };
                // Arbitrary faults may be ineffective, which the parser only accepts if they are
                // optional.
                let faults = faults.into_iter().zip(1..).map(|(fault, number)| ScriptedFault {
                    id: format!("x{number}"),
                    optional: true,
                    ..fault
                });
                Scenario {
                    known_failures: Vec::new(),
                    name,
                    description,
                    sampler: None,
                    theme: correct.then(|| "theme-1".to_owned()),
                    profile: (!correct).then(|| "raftexample".to_owned()),
                    injected_bug: (require.len() == 1).then(|| "no-fsync".to_owned()),
                    sut: (require.len() == 2).then(|| "exec:./node --id 'a b'".to_owned()),
                    cluster: ClusterOptions {
                        buggify: 500_000,
                        nodes: NODES - 3,
                        learners: 1,
                        spares: 2,
                        tiers: [(squall_scenario::TierName::new("proxy").unwrap(), 2)].into(),
                        clients: 3,
                        cpu_bandwidth: Some(3_000_000),
                    },
                    node: node.0,
                    system_options: node.1,
                    workload,
                    net,
                    links,
                    disk,
                    allow,
                    sample_options: correct,
                    draws,
                    swarm,
                    faults: faults.collect(),
                    assertions,
                    required_coverage: require,
                    limits: end.0,
                    expect: end.1,
                    recovery,
                    ..Scenario::default()
                }
            },
        )
        .boxed()
}

proptest! {
    #[test]
    fn scenario_round_trips_through_json(scenario in scenario()) {
        let compact = scenario.to_json_document().to_string();
        match parse_scenario("other.json", &compact, &[]) {
            Ok(read) => prop_assert_eq!(&read, &scenario),
            Err(diagnostics) => prop_assert!(false, "{}", diagnostics.render(false)),
        }
        let pretty = serde_json::to_string_pretty(&scenario.to_json_document()).unwrap();
        prop_assert_eq!(parse_scenario("other.json", &pretty, &[]).ok(), Some(scenario));
    }

    #[test]
    fn scenario_round_trips_through_toml(scenario in scenario()) {
        let text = toml::to_string(&scenario.to_json_document()).unwrap();
        prop_assert_eq!(parse_scenario("other.toml", &text, &[]).ok(), Some(scenario));
    }

    #[test]
    fn arbitrary_case_round_trips(scenario in scenario(), seed: u64) {
        let faults = (1..).zip(&scenario.faults);
        let faults: Vec<_> =
            faults.map(|(n, fault)| ScriptedFault { id: format!("f{n}"), ..fault.clone() }).collect();
        let recorded = CaseRecording {
            squall: "0".to_owned(),
            system: "x 1".to_owned(),
            hash: "0123456789ab".to_owned(),
            events: seed >> 1,
        };
        let expect = Expectation { must_fail: false, signatures: vec!["a/b".parse().unwrap()], wording: None };
        // Add a fault that starts as the fault phase ends, as shrinking can produce.
        let last = |fault: &ScriptedFault| ScriptedFault {
            id: "last".to_owned(), at: scenario.limits.duration, optional: false, ..fault.clone()
        };
        let faults: Vec<_> = faults.iter().cloned().chain(faults.first().map(last)).collect();
        let case = Case::from_run("A \"case\".".to_owned(), expect, &scenario, (seed, &faults), recorded);
        match parse_case("other.case.toml", &case.to_toml(), &[]) {
            Ok(read) => prop_assert_eq!(read, case),
            Err(diagnostics) => prop_assert!(false, "{}", diagnostics.render(false)),
        }
    }

    #[test]
    fn fault_round_trips(fault in fault()) {
        let fault = ScriptedFault { id: "f7".to_owned(), ..fault };
        prop_assert_eq!(parse_fault(&fault_to_json(&fault)), Ok(fault));
    }
}

fn allow() -> impl Strategy<Value = FaultLimits> {
    (option::of(0..=63_u64), 0..=63_u64, 0..=63_u64).prop_map(
        |(unavailable, data_loss, silent_loss)| FaultLimits {
            first_start: data_loss % 2 == 0,
            unavailable,
            data_loss,
            silent_loss,
            duplicates: silent_loss % 2 == 0,
            clock_errors: data_loss % 2 == 0,
            swarm_share: 1_000_000 >> (data_loss % 3),
        },
    )
}
