//! Tests of the plans that the default sweep draws.

use squall_scenario::{DiskFaultKind, Fault, JoinAs, Plan, parse_scenario};
use squall_simulator::EffectivePlan;
use squall_trace::FaultKind;

use super::procedures::{CHANGES, LEARNERS, RECOVERY};
use super::*;

/// Returns a cluster with a task, a setting, a log event and the other `keys`.
fn cluster(keys: &str) -> Server {
    let text =
        description(&["proxy", "{id}"]).replace("log = {", "log = { events.saving = 'saving',");
    load(&format!("{text}settings.size = [1, 2]\ntasks.compact.request = 'PUT /{{size}}'\n{keys}"))
        .unwrap()
}

fn theme(plan: &Plan) -> &str {
    plan.scenario.theme.as_deref().unwrap()
}

fn has(plan: &Plan, text: &str) -> bool {
    format!("{:?}", plan.faults).contains(text)
}

#[test]
fn some_seeds_do_not_retry_refused_writes() {
    let plans = swarm_plans(&cluster(""), &[], 17);
    for retries in [true, false] {
        assert!(plans.iter().any(|plan| plan.scenario.workload.retry_refused == retries));
    }
}

#[test]
fn threads_are_late_in_a_short_sweep_and_in_the_test_of_snapshots() {
    let server = cluster("");
    let test = server.basic_test("install-snapshot").unwrap();
    let scripted = parse_scenario("test.toml", &test, &[]).unwrap().faults;
    let random = swarm_plans(&server, &[], 17).into_iter().flat_map(|plan| plan.faults).collect();

    for faults in [scripted, random] {
        let delays = faults.iter().filter_map(|planned| match &planned.fault {
            Fault::ThreadStall(stall) => stall.late,
            _ => None,
        });
        let longest = delays.max().expect("a thread is late");
        assert!(longest <= server.description.election_timeout / 4);
    }
}

#[test]
fn short_sweep_spreads_the_alternatives_of_settings_evenly() {
    let server = cluster("settings.mode = [1, 2, 3, 4]\nenv.MODE = '{mode}'");
    let plans = swarm_plans(&server, &[("theme", "mixed")], 100);
    let values: Vec<_> = plans.iter().map(|plan| server.setting_values(&plan.scenario)).collect();

    for sweep in values.windows(17) {
        let count = |name, value| sweep.iter().filter(|values| values[name] == value).count();
        assert!((8..=9).contains(&count("size", "2")), "{sweep:?}");
        assert!((3..=5).contains(&count("mode", "4")), "{sweep:?}");
    }
    assert_eq!(BTreeSet::from_iter(values).len(), 2 * 4);
}

#[test]
fn tasks_run_in_every_seed_and_in_a_basic_test_if_the_state_is_observed() {
    let always_has_task =
        |server| swarm_plans(server, &[], 17).iter().all(|plan| has(plan, "\"compact\""));

    let observed = ["raft-events = ['apply']", "digest.command = ['true']"].map(cluster);
    for server in &observed {
        assert!(always_has_task(server));
        let test = parse_scenario("tasks.toml", &server.basic_test("tasks").unwrap(), &[]).unwrap();
        let kinds = test.faults.iter().map(|fault| fault.fault.kind().name());
        let round = "task task task";
        assert_eq!(
            Vec::from_iter(kinds).join(" "),
            format!("{round} thread-stall {round} crash crash")
        );
        assert!(test.limits.final_power_failure);
    }

    let unobserved = cluster("");
    assert!(!always_has_task(&unobserved) && unobserved.basic_test("tasks").is_none());
}

#[test]
fn test_of_the_tasks_chooses_the_settings_that_make_snapshots_frequent() {
    for (alternatives, expected) in [
        ("[8192, 8]", "8"),
        ("[5, 20, '']", "5"),
        ("[0, 100, 10]", "10"),
        ("['', '--often', '--sometimes']", "--often"),
    ] {
        let keys = "digest.command = ['true']\nenv.SNAPSHOTS = '{snapshots}'";
        let server = cluster(&format!("{keys}\nsettings.snapshots = {alternatives}"));
        let test = parse_scenario("tasks.toml", &server.basic_test("tasks").unwrap(), &[]).unwrap();
        assert_eq!(server.setting_values(&test)["snapshots"], expected);
    }
}

#[test]
fn short_sweep_has_every_theme_that_the_description_allows() {
    let all = swarm_plans(&cluster(""), &[], 50);
    for plans in all.windows(17).chain([&all[..8]]) {
        assert_eq!(plans.iter().map(theme).collect::<BTreeSet<_>>().len(), 8);
    }
    assert!(
        [1, 3, 5].iter().all(|nodes| all.iter().any(|plan| plan.scenario.cluster.nodes == *nodes))
    );

    let plain = cluster("min-nodes = 3\nfaults = { first-start = false, damage = false }");
    for plan in swarm_plans(&plain, &[], 50) {
        assert!(plan.scenario.cluster.nodes >= 3 && !plan.scenario.allow.first_start);
        assert!(!has(&plan, "BitRot"));
    }

    let flags = [("theme".to_owned(), "damage".to_owned())];
    let mut scenario = parse_scenario("s", &plain.adapt_scenario("swarm", ""), &flags).unwrap();
    let error = plain.add_themes(&mut scenario, &flags).unwrap_err().to_string();
    assert!(error.contains("no theme `damage`; expected one of mixed, races"), "{error}");
}

/// The faults that no theme injects, each with the reason.
const OMITTED_FAULTS: &[(&str, &str)] = &[
    ("reconfigure", "`membership` makes the same changes, and chooses the nodes during the run"),
    ("transfer", "a description has no request for it, other than a task"),
    ("hold", "it delays one packet, which TCP sends again"),
    ("flap", "TCP turns short cuts into the delays that `links` and `clog` cause"),
    ("load", "a seed chooses its own load, to limit the number of operations"),
    ("tick-stall", "Squall can't tell a server's Raft timers from its other timeouts"),
    ("disk/sync-drops", "a seed spends its few failed syncs on `sync-keeps`"),
    ("disk/lying-sync", "it breaks Raft's assumption that synced data is durable"),
    ("disk/misdirect", "`bit-rot` already tests whether a server notices damaged files"),
    ("disk/unreadable", "`io-error` already fails reads"),
    ("disk/restore", "Raft doesn't allow a member to return with an older state"),
    ("admin", "it only occurs in traces"),
    ("unhealed", "it only occurs in traces"),
    ("external", "it only occurs in imported histories"),
];

#[test]
fn every_fault_is_in_a_theme_or_omitted_for_a_reason() {
    // Collect the faults of a server with every procedure, and of one that can't restart.
    let procedures = ["previous-command = ['sh']\n", CHANGES, LEARNERS, RECOVERY].concat();
    let mut injected = BTreeSet::new();
    for server in [cluster(&procedures), cluster("volatile = true")] {
        for planned in swarm_plans(&server, &[], 200).iter().flat_map(|plan| &plan.faults) {
            injected.insert(planned.fault.kind().name().to_owned());
            if let Fault::Disk(disk) = &planned.fault {
                injected.insert(format!("disk/{}", disk.fault.kind.name()));
            }
        }
    }

    let mut missing = BTreeSet::from(FaultKind::ALL.map(|kind| kind.name().to_owned()));
    missing.extend(DiskFaultKind::ALL.map(|kind| format!("disk/{}", kind.name())));
    missing.retain(|name| !injected.contains(name));

    let omitted = BTreeSet::from_iter(OMITTED_FAULTS.iter().map(|(name, _)| name.to_string()));
    assert_eq!(
        missing, omitted,
        "each fault must be either in a theme (scenarios/swarm) or in OMITTED_FAULTS"
    );
}

#[test]
fn short_sweep_has_io_errors_and_failed_syncs() {
    let all = swarm_plans(&cluster("min-nodes = 3"), &[], 100);
    for fault in ["IoError", "SyncKeeps"] {
        let have_fault: Vec<bool> = all.iter().map(|plan| has(plan, fault)).collect();
        assert!(have_fault.windows(17).all(|seeds| seeds.contains(&true)), "{fault}");
    }
}

#[test]
fn every_rotation_has_two_clusters_with_slow_links() {
    let all = swarm_plans(&cluster(""), &[], 100);
    let is_slow = |plan: &&Plan| has(plan, "delay: Some") && plan.scenario.cluster.nodes > 1;
    assert!(all.windows(17).all(|plans| plans.iter().filter(is_slow).count() >= 2));
}

#[test]
fn some_seeds_recover_under_load_and_some_without_other_changes_add_a_member() {
    let events = "raft-events = ['apply', 'snapshot_installed']";
    let all = swarm_plans(&cluster(&format!("{CHANGES}{events}")), &[], 34);
    let loaded = all.iter().filter(|plan| plan.scenario.limits.recover_under_load).count();
    assert!((1..all.len() / 2).contains(&loaded), "{loaded}");

    let joins = |plan: &&Plan| plan.scenario.limits.join != JoinAs::Never;
    let joining: Vec<&Plan> = all.iter().filter(joins).collect();
    assert!(!joining.is_empty() && !joining.iter().any(|plan| has(plan, "Membership")));
    assert!(!swarm_plans(&cluster(""), &[], 34).iter().any(|plan| joins(&plan)));
}

#[test]
fn clusters_of_one_grow() {
    let all = swarm_plans(&cluster(&format!("{CHANGES}{LEARNERS}")), &[("theme", "mixed")], 100);
    let single = all.iter().filter(|plan| plan.scenario.cluster.nodes == 1);
    let joins: Vec<JoinAs> = single.map(|plan| plan.scenario.limits.join).collect();
    assert!(joins.contains(&JoinAs::Voter) && joins.contains(&JoinAs::Learner));
    assert!(!joins.contains(&JoinAs::Never));
}

#[test]
fn seeds_with_lagging_nodes_often_delete_many_keys() {
    let deletes_often = |plan: &&Plan| {
        let workload = &plan.scenario.workload;
        workload.keys == 40 && workload.mix.delete >= 30
    };

    let all = swarm_plans(&cluster("delete = { request = 'DELETE /{key}', ok = '204' }"), &[], 100);
    assert!(all.windows(17).all(|plans| plans.iter().any(|plan| deletes_often(&plan))));
    let themes: BTreeSet<&str> = all.iter().filter(deletes_often).map(theme).collect();
    assert_eq!(Vec::from_iter(themes), ["aimed", "long-outages", "mixed"]);

    assert_eq!(swarm_plans(&cluster(""), &[], 100).iter().filter(deletes_often).count(), 0);
}

#[test]
fn every_seed_of_a_volatile_server_has_faults_and_all_of_them_apply() {
    for (keys, can_lose_node) in [("", true), (CHANGES, true), ("single-node = true", false)] {
        let server = cluster(&format!("volatile = true\n{keys}"));
        let plans = swarm_plans(&server, &[], 50);
        assert_eq!(plans.iter().any(|plan| has(plan, "Destroy")), can_lose_node);

        for plan in &plans {
            let effective = EffectivePlan::new(plan, server.contract(&plan.scenario));
            let mut numbers = 1..=plan.faults.len() as u32;
            assert_eq!(numbers.find_map(|number| effective.skip_reason(number)), None);
            assert!(!plan.faults.is_empty(), "seed {}", plan.seed);
            assert!(!(has(plan, "Destroy") && has(plan, "Membership")), "seed {}", plan.seed);
        }
    }
}

#[test]
fn selecting_a_theme_keeps_the_plans_of_its_seeds() {
    let server = cluster("");
    let dealt = swarm_plans(&server, &[], 20);
    for (dealt, selected) in dealt.iter().zip(swarm_plans(&server, &[("theme", "aimed")], 20)) {
        assert_eq!(*dealt == selected, theme(dealt) == "aimed");
    }
}

#[test]
fn every_plan_keeps_the_overrides_and_can_be_read_back() {
    let keys = ["previous-command = ['sh']\nrollback = true\n", CHANGES, LEARNERS, RECOVERY];
    let server = cluster(&keys.concat());
    for nodes in ["1", "2", "3"] {
        for plan in swarm_plans(&server, &[("cluster.nodes", nodes), ("workload.keys", "5")], 34) {
            assert_eq!(plan.scenario.cluster.nodes.to_string(), nodes);
            assert_eq!(plan.scenario.workload.keys, 5);

            let text = plan.scenario.to_json_document().to_string();
            let parsed = parse_scenario("s", &text, &[]).map_err(|errors| errors.render(false));
            assert_eq!(build_plan(&parsed.unwrap(), plan.seed).faults, plan.faults);
        }
    }
}

#[test]
fn procedures_are_combined_if_the_description_has_them() {
    let keys = ["previous-command = ['sh']\nrollback = true\n", CHANGES, LEARNERS, RECOVERY];
    let with = swarm_plans(&cluster(&keys.concat()), &[("theme", "procedures")], 100);
    let without = swarm_plans(&cluster(CHANGES), &[("theme", "procedures")], 50);

    let forced: Vec<&Plan> = with.iter().filter(|plan| has(plan, "\"members\"")).collect();
    assert!(forced.len() < with.len() / 2);
    assert!(forced.iter().all(|plan| !plan.scenario.workload.external));
    for fault in ["AddLearner", "Promote", "Wipe", "\"release\", Int(1)", "\"release\", Int(2)"] {
        assert!(forced.iter().any(|plan| has(plan, fault)), "{fault}");
        assert!(!without.iter().any(|plan| has(plan, fault)), "{fault}");
    }
}

#[test]
fn previous_release_only_matters_to_the_seeds_that_upgrade() {
    let installed = swarm_plans(&cluster("previous-command = ['sh']"), &[], 34);
    assert!(installed == swarm_plans(&cluster("previous-command = ['no-such-release']"), &[], 34));

    for (with, without) in installed.iter().zip(swarm_plans(&cluster(""), &[], 34)) {
        assert_eq!(*with == without, with.scenario.system_options.get("release").is_none());
    }
}

#[test]
fn graceful_stops_are_aimed_at_the_whole_name_of_a_log_event() {
    let plans = swarm_plans(&cluster(""), &[("theme", "aimed")], 10);
    let mut stops = plans.iter().flat_map(|plan| &plan.faults).filter(
        |planned| matches!(&planned.fault, Fault::Crash(crash) if crash.how.name() == "stop"),
    );
    assert!(stops.any(|planned| format!("{:?}", planned.when).contains("name:saving")));

    let events = "log = { events = { lead = 'never', leading = 'leading' },";
    let server = load(&description(&["rename"]).replace("log = {", events)).unwrap();
    for (name, missed) in [("lead", 1), ("leading", 0)] {
        let fault = format!(
            "fault = [{{ crash = {{ when = 'k:app.sometimes name:{name}', for = '1ms', node = 'n1' }} }}]"
        );
        assert_eq!(run(&server, 1, &fault, &[]).report.missed.len(), missed, "{name}");
    }
}
