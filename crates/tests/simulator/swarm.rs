//! Tests that the `swarm` scenario varies every option, and combines every fault with every event.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use squall::scenario::ScenarioSource;
use squall_scenario::{FAULTS, Scenario, Trigger, scenario_schema};
use squall_system::options::MILLISECOND;
use squall_system::{MessageKind, Sampling};
use squall_trace::{CoveragePoint, EventKind, FaultKind, Verdict};

use crate::scripted::Run;

/// The options that `swarm` doesn't draw, with the reasons. A system excludes its own options in
/// their declarations.
const EXCLUDED: &[(&str, &str)] = &[
    ("cluster.spares", "membership changes vary the number of spares during the run"),
    ("cluster.tiers", "only a server has tiers, and its description sets their sizes"),
    ("cluster.buggify", "each seed already enables a random subset of the fault points"),
    ("workload.external", "the system's own workload should run in every seed"),
    ("workload.external-clients", "the system's own workload determines it"),
    ("workload.model", "it changes the state machine, which the `data-types` scenario tests"),
    ("net.checksum", "Raft does not tolerate undetected corruption"),
    ("net.message-bytes-max", "a snapshot above the limit can never be delivered"),
    ("net.link", "`links` faults vary the conditions of individual links"),
    ("disk.stall", DISK_FAULT),
    ("disk.stall-for", DISK_FAULT),
];

const DISK_FAULT: &str = "it would never heal, so a `disk` fault injects it instead";

fn swarm() -> Scenario {
    ScenarioSource::from("swarm").load(&squall_bugs::built_in_node()).expect("valid scenario")
}

#[test]
fn every_option_is_drawn_or_excluded() {
    let scenario = swarm();
    let options = squall_node::Config::SUPPORT.options;
    let schema = scenario_schema(options);
    let mut undrawn = BTreeSet::new();
    for section in ["cluster", "node", "workload", "net", "disk"] {
        let keys = schema["properties"][section]["properties"].as_object().expect("a table").keys();
        let paths = keys.map(|key| format!("{section}.{key}"));
        undrawn.extend(paths.filter(|path| !scenario.draws.iter().any(|d| d.affects_key(path))));
    }
    let excluded_options =
        options.iter().filter(|option| matches!(option.sampling, Sampling::Excluded(_)));
    let option_paths = excluded_options.map(|option| format!("node.{}", option.key));
    let excluded = EXCLUDED.iter().map(|(path, _)| (*path).to_owned()).chain(option_paths);
    assert_eq!(undrawn, excluded.collect());
}

#[test]
fn two_thousand_seeds_cover_every_pair_of_values() {
    // Faults don't affect the draws, and would make planning slower.
    let scenario = Scenario { swarm: Vec::new(), ..swarm() };
    // The values of one `[[draw]]` entry depend on each other, so only pairs of entries count.
    let mut values: Vec<(usize, String)> = Vec::new();
    for (entry, draw) in scenario.draws.iter().enumerate() {
        let labels: BTreeSet<_> =
            (0..draw.choices.len()).flat_map(|choice| draw.describe_choice(choice)).collect();
        assert!(labels.len() > draw.keys.len(), "{:?} has only one value", draw.keys);
        values.extend(labels.into_iter().map(|label| (entry, label)));
    }
    // For each value, a bit mask of the seeds that use it.
    let mut seeds: BTreeMap<String, [u128; 16]> = BTreeMap::new();
    let keys: usize = scenario.draws.iter().map(|draw| draw.keys.len()).sum();
    for seed in 0..2_000 {
        let knobs = squall_simulator::build_plan(&scenario, seed as u64).knobs;
        assert_eq!(knobs.len(), keys, "seed {seed} drew an invalid combination");
        for (label, _) in knobs {
            seeds.entry(label).or_default()[seed / 128] |= 1 << (seed % 128);
        }
    }
    for (entry, first) in &values {
        for (_, second) in values.iter().filter(|(other, _)| other > entry) {
            let is_covered = seeds[first].iter().zip(&seeds[second]).any(|(a, b)| a & b != 0);
            assert!(is_covered, "no seed combines {first} with {second}");
        }
    }
}

#[test]
fn hard_settings_meet_in_about_half_of_the_seeds() {
    let scenario = Scenario { swarm: Vec::new(), ..swarm() };
    let harsh = (0..200).filter(|seed| {
        let drawn = squall_simulator::build_plan(&scenario, *seed).scenario;
        (2..=20).contains(&drawn.node.snapshot_every)
            && drawn.net.reorder >= 50_000
            && drawn.disk.sync.longest() >= 6 * MILLISECOND
            && drawn.allow.swarm_share == 1_000_000
    });
    assert!((80..=120).contains(&harsh.count()));

    // A system's own limits take part, but not its other numbers.
    let harsh_choices = ["node.append-bytes-max", "node.format"]
        .map(|key| scenario.draws.iter().find(|draw| draw.affects_key(key)).unwrap().harsh);
    assert_eq!(harsh_choices, [3, 0]);
}

#[test]
fn seeds_without_sessions_duplicate_no_message() {
    let scenario = swarm();
    let plans = (0..100).map(|seed| squall_simulator::build_plan(&scenario, seed));
    let plans = Vec::from_iter(plans.filter(|plan| !plan.scenario.workload.sessions));
    for plan in &plans[..4] {
        squall_bugs::run(plan, &mut |event| assert_ne!(event.kind.name(), "msg.dup"));
    }
}

#[test]
fn sampled_limits_do_not_starve_the_largest_writes() {
    let draws = swarm().draws;
    let labels: Vec<_> = draws
        .iter()
        .flat_map(|draw| (0..draw.choices.len()).flat_map(|choice| draw.describe_choice(choice)))
        .collect();
    let drawn = |key: &'static str| {
        let values = labels.iter().filter_map(move |label| label.strip_prefix(key));
        values.map(|value| value.trim_start_matches('=').parse::<u64>().expect("an integer"))
    };
    // Reads through the log keep a slow leader's uncommitted entries from ever dropping to zero.
    let text = format!(
        "about = 'A few large writes compete with many small reads'
         cluster = {{ nodes = 3, clients = 16 }}
         limits.duration = '5s'
         [node]
         uncommitted-bytes-max = {}
         ready-on-tick = true
         [workload]
         value-bytes = {}
         keys = 1
         mix = {{ get = 90, cas = 10 }}
         pace = {{ closed = {{ think = '5ms' }} }}
         read = 'log'
         readers = 12
         op-timeout = '4s'",
        drawn("node.uncommitted-bytes-max").min().expect("the limit is sampled"),
        drawn("workload.value-bytes").max().expect("the size is drawn"),
    );
    let scenario = ScenarioSource::toml("starvation", &text);
    let scenario = scenario.load(&squall_bugs::built_in_node()).expect("valid scenario");
    for seed in 0..4 {
        let report = squall_bugs::examine(&squall_simulator::build_plan(&scenario, seed));
        assert_eq!(report.verdict, Verdict::Pass, "seed {seed}");
    }
}

#[test]
fn every_kind_of_fault_is_aimed_at_every_event() {
    let scenario = Scenario { draws: Vec::new(), ..swarm() };
    let mut triggers: BTreeMap<FaultKind, BTreeSet<String>> = BTreeMap::new();
    for seed in 0..1_500 {
        for planned in squall_simulator::build_plan(&scenario, seed).faults {
            let Some(when) = planned.when else { continue };
            let name = match &when.trigger {
                Trigger::Event(query) => query.as_str(),
                Trigger::Coverage(point) => point.name(),
                Trigger::Call(method) => method,
            };
            let known = triggers.entry(planned.fault.kind()).or_default();
            if !known.contains(name) {
                known.insert(name.to_owned());
            }
        }
    }
    // A destroyed node never returns, which the `lost-nodes` scenario tests. Only servers have
    // tasks and threads.
    let kinds = FAULTS.iter().filter(|spec| spec.supports_swarm).map(|spec| spec.kind);
    let kinds = kinds.filter(|kind| {
        ![FaultKind::Destroy, FaultKind::Task, FaultKind::ThreadStall].contains(kind)
    });
    let all = &triggers[&FaultKind::Crash];
    assert!(CoveragePoint::ALL.iter().all(|point| all.contains(point.name())));
    assert!(all.contains("k:raft.transfer") && all.contains("k:raft.role role:candidate"));
    for kind in kinds {
        let expected = if kind == FaultKind::Hold { MessageKind::ALL.len() } else { all.len() };
        // The faults that are rarely aimed need more seeds to reach every event.
        assert!(triggers[&kind].len() * 100 >= expected * 50, "{kind}");
    }
}

#[test]
fn swarm_share_scales_the_number_of_enabled_entries() {
    let enabled = |share| {
        let mut scenario = Scenario { draws: Vec::new(), ..swarm() };
        scenario.allow.swarm_share = share;
        let knobs = (0..20).flat_map(|seed| squall_simulator::build_plan(&scenario, seed).knobs);
        knobs.filter(|(name, _)| name.ends_with(".every")).count()
    };
    let all = enabled(1_000_000);
    let quarter = enabled(250_000);
    assert!((all / 6..all / 3).contains(&quarter), "{quarter} of {all}");
}

#[test]
fn given_values_are_not_sampled() {
    let sut = squall_bugs::built_in_node();
    let text = include_str!("../../../scenarios/swarm.toml");
    let source = ScenarioSource::toml("s", &format!("{text}\n[node]\nasync-persist = true"));
    let scenario = source.load(&sut).expect("valid scenario");
    for seed in 0..10 {
        let document = squall_simulator::build_plan(&scenario, seed).scenario.to_json_document();
        assert_eq!(document["node"]["async-persist"], true);
        assert_ne!(document["node"]["segment-bytes"], Value::Null, "a plan pins sampled values");
    }
}

#[test]
fn subject_and_peer_are_the_nodes_of_the_event() {
    let run = Run::new(
        "fault = [
           { pause = { when = 'k:msg.recv type:Append to:n2', for = '5ms', target = 'subject' } },
           { clog = { when = 'k:msg.send type:AppendResp', at = '600ms', for = '60ms', from = 'subject', to = 'peer' } },
         ]",
        &[("limits.duration", "900ms")],
    );
    let detail = |filter| match &run.first(filter).kind {
        EventKind::FaultStart { detail, .. } => detail,
        other => panic!("{other:?}"),
    };
    assert_eq!(detail("k:fault.start pause").nodes.iter().collect::<Vec<_>>(), [2]);
    let response = run.first("k:msg.send type:AppendResp t:>=600ms").kind.subject().message;
    let response = response.expect("a send has a message");
    assert_eq!(detail("k:fault.start clog").links, [(response.from, response.to)]);
}

#[test]
fn non_voter_selects_the_learner() {
    let run = Run::new(
        "fault = [{ partition = { at = '500ms', for = '100ms', shape = 'deaf-non-voter' } }]",
        &[("cluster.nodes", "5"), ("cluster.learners", "1"), ("limits.duration", "700ms")],
    );
    assert_eq!(run.all("k:fault.start node:n6").len(), 1);
}

#[test]
fn hold_delays_one_message_or_its_copy() {
    for copy in [false, true] {
        let text = format!(
            "[[fault]]
             hold = {{ when = 'k:msg.send type:VoteResp', until = 'k:node.crash', copy = {copy} }}
             [[fault]]
             crash = {{ at = '700ms', for = '10ms', target = 'follower' }}"
        );
        let run = Run::new(&text, &[("limits.duration", "900ms")]);
        assert_eq!(run.report.verdict, Verdict::Pass);
        let held = run.first("k:msg.send type:VoteResp").kind.subject().message.expect("a message");
        let arrivals = run.all(&format!("k:msg -k:msg.send -k:msg.dup msg:{held}"));
        let are_late: Vec<_> = arrivals.iter().map(|event| event.at == 700 * MILLISECOND).collect();
        assert_eq!(are_late, if copy { vec![false, true] } else { vec![true] });
        let next = format!("k:msg.recv from:n{} to:n{} t:<700ms -msg:{held}", held.from, held.to);
        assert!(!run.all(&next).is_empty(), "other messages on the link are not held");
    }
}

#[test]
fn other_faults_do_not_exempt_a_stall() {
    for fault in [
        "hold = { at = '900ms', for = '8s' }",
        "hold = { at = '900ms', when = 'k:msg.send type:HeartbeatResp', for = '8s' }",
        "drift = { at = '900ms', for = '8s', rate = 0.1, target = 'any' }",
        "tick-stall = { at = '900ms', for = '8s', target = 'n4' }",
    ] {
        let text = format!(
            "inject-bug = 'no-prevote-no-checkquorum'
             node.check-spec = false
             cluster.spares = 1
             allow.clock-errors = false
             [[fault]]
             optional = true
             {fault}
             [[fault]]
             partition = {{ at = '1s', for = '8s', shape = 'deaf-leader' }}"
        );
        let run = Run::new(&text, &[("limits.duration", "10s")]);
        assert!(!run.all("k:check.violation partial-partition").is_empty(), "{fault}");
    }
}

#[test]
fn allow_rules_out_clock_errors() {
    let text = "swarm = [{ jump = { every = '100ms', by = '1ms' } },
                         { drift = { every = '100ms', for = '10ms', rate = 0.1 } }]";
    for (allowed, is_injected) in [("true", true), ("false", false)] {
        let run = Run::new(text, &[("allow.clock-errors", allowed), ("limits.duration", "400ms")]);
        assert_eq!(!run.all("k:fault.start").is_empty(), is_injected);
    }
}

#[test]
fn every_storage_method_gets_the_same_entries() {
    let text = include_str!("../../../scenarios/swarm.toml");
    let mut scenario = squall_scenario::parse_scenario("swarm.toml", text, &[]).unwrap();
    scenario.add_declared_options(&squall_node::Config::SUPPORT, &["append", "install"]);

    let added = &scenario.swarm[swarm().swarm.len()..];
    for method in ["append", "install"] {
        let entries = added.iter().filter(|entry| entry.when[0].trigger.matches_call(method));
        let kinds = Vec::from_iter(entries.map(|entry| entry.fault.kind()));
        assert_eq!(kinds, [FaultKind::Crash, FaultKind::Crash, FaultKind::Disk]);
    }
}
