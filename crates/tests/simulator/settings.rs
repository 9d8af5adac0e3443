//! End-to-end tests of node settings: unsupported settings, liveness bounds, shrinking and the
//! schemas.
#![allow(clippy::disallowed_methods, reason = "these tests read files in the repository")]

use std::fs;
use std::path::Path;

use squall_node::Config;
use squall_scenario::{
    Fault, Scenario, case_schema, check_settings, format_schema, parse_scenario, scenario_schema,
};
use squall_simulator::EffectivePlan;
use squall_system::options::{OptionValue, SECOND};
use squall_system::{
    BootContext, Contract, Effects, Halt, Input, Nanos, NodeStatus, RestartContract,
    SettingsSupport, Support, System,
};

fn scenario(text: &str) -> Scenario {
    parse_scenario("test.toml", &format!("about = 'A test.'\n{text}"), &[]).expect("a scenario")
}

#[test]
fn unsupported_settings_are_reported_and_removed_from_restarts() {
    let scenario = scenario(
        "node = { snapshot-every = 5, segment-bytes = 512 }\n\
         fault = [{ restart = { at = '1s', for = '1s', node = 'n1', setup = \
         { snapshot-every = 9, pre-vote = false } } }]",
    );
    let settings = SettingsSupport { pre_vote: Support::Fixed(false), ..SettingsSupport::ALL };
    let contract = Contract { settings, restart: RestartContract::Durable, ..Contract::MINIMAL };
    let plan = squall_simulator::build_plan(&scenario, 1);
    let scope = EffectivePlan::new(&plan, contract);

    let reported = scope.unsupported.keys().map(|left| left.item.as_ref());
    let reported: Vec<_> =
        reported.filter(|what| what.starts_with("node.") || what.starts_with("restart.")).collect();
    assert_eq!(reported, ["node.pre-vote", "node.segment-bytes", "restart.setup.pre-vote"]);
    let Fault::Restart(restart) = &scope.plan.faults[0].fault else { panic!("not a restart") };
    assert_eq!(restart.setup.0, [("snapshot-every".into(), OptionValue::Int(9))]);
}

#[test]
fn unknown_restart_setting_lists_only_the_settings_that_a_restart_can_change() {
    let text = "about = 'A test.'";
    let fault =
        "[{ restart = { at = '1s', for = '1s', node = 'n1', setup = { leases = false } } }]";
    let flags = [("fault".to_owned(), fault.to_owned())];
    let scenario = parse_scenario("test.toml", text, &flags).expect("a scenario");
    let contract = Contract { settings: Config::SUPPORT, ..Contract::MINIMAL };
    let scenarios = (&scenario, &scenario);
    let error =
        check_settings("test.toml", text.as_bytes(), &flags, scenarios, &contract, &|_| true);
    let help = error.unwrap_err().list[0].help.clone().expect("a list of settings");
    for (key, is_listed) in
        [("pre-vote", true), ("segment-bytes", true), ("tick", false), ("async-persist", false)]
    {
        assert_eq!(help.contains(&format!("`{key}`")), is_listed, "{key}: {help}");
    }
}

/// A system that never elects a leader, and declares the given election timeout.
struct Idle;

impl System for Idle {
    type Config = Support<Nanos>;
    type Message = ();

    fn contract(election_timeout: &Support<Nanos>) -> Contract {
        let settings =
            SettingsSupport { election_timeout: *election_timeout, ..SettingsSupport::UNKNOWN };
        Contract { settings, ..Contract::MINIMAL }
    }

    fn boot(_: &Support<Nanos>, _: BootContext, _: &Effects<()>) -> Result<Self, Halt> {
        Ok(Idle)
    }

    fn handle(&mut self, _: Nanos, _: Input<()>, _: &Effects<()>) {}

    fn status(&self) -> NodeStatus {
        NodeStatus::default()
    }
}

#[test]
fn liveness_bound_follows_the_effective_election_timeout() {
    let plan = squall_simulator::build_plan(&scenario("limits = { duration = '20s' }"), 1);
    let detected_at = |election_timeout| {
        let simulate =
            |plan: &_| squall_simulator::simulate::<Idle>(plan, &election_timeout, &mut |_| {});
        let report = squall_simulator::examine(&plan, simulate).report;
        assert!(report.verdict.signature().is_some_and(|found| found.starts_with("liveness/")));
        report.end_time / SECOND
    };
    // The probe starts after 3 s or twelve election timeouts, and lasts for 200.
    assert_eq!(detected_at(Support::Honored), 3 + 30);
    assert_eq!(detected_at(Support::Fixed(SECOND)) / 10, (12 + 200) / 10);
}

#[test]
fn shrinker_removes_irrelevant_options() {
    let scenario = scenario("node = { keep = true, irrelevant = 7 }\ncluster = { nodes = 1 }");
    let plan = squall_simulator::build_plan(&scenario, 1);
    // The failure needs one option, so the shrinker cannot reset the whole table.
    let mut run = |plan: &squall_scenario::Plan, observer: &mut dyn FnMut(&squall_trace::Event)| {
        let mut report = squall_simulator::simulate::<Idle>(plan, &Support::Honored, observer);
        if plan.scenario.system_options.get("keep").is_none() {
            report.verdict = squall_trace::Verdict::Pass;
        }
        report
    };
    let signature = run(&plan, &mut |_| {}).verdict.signature().expect("the run fails");
    let shrunk =
        squall_simulator::shrink::shrink(&plan, &signature, 50_000, &mut run, &mut |_| true);
    let options = shrunk.expect("the run fails").best.scenario.system_options;
    assert_eq!(options.iter().collect::<Vec<_>>(), [("keep", OptionValue::Flag(true))]);
}

#[test]
fn shrinker_confirms_a_stall_with_the_original_deadline() {
    let pause = "fault = [{ pause = { at = '1ms', for = '1ms', node = 'n1' } }]";
    let scenario = scenario(&format!("{pause}\ncluster = {{ nodes = 1, clients = 1 }}"));
    let plan = squall_simulator::build_plan(&scenario, 1);
    // Without the fault, the system is merely slow: it misses only a shortened deadline.
    let mut run = |candidate: &squall_scenario::Plan,
                   observer: &mut dyn FnMut(&squall_trace::Event)| {
        let mut report = squall_simulator::simulate::<Idle>(&plan, &Support::Honored, observer);
        let is_shortened = candidate.scenario.limits.recovery_deadline > 0;
        report.events = if is_shortened { 100 } else { 300 };
        if candidate.faults.is_empty() && !is_shortened {
            report.verdict = squall_trace::Verdict::Pass;
        }
        report
    };
    let signature = run(&plan, &mut |_| {}).verdict.signature().expect("the run fails");
    let shrunk =
        squall_simulator::shrink::shrink(&plan, &signature, 20_000, &mut run, &mut |_| true);
    let best = shrunk.expect("the run fails").best.scenario;
    assert!(best.limits.recovery_deadline > 0, "{signature}");
    assert_eq!(best.faults.len(), 1);
}

#[test]
fn checked_in_schemas_describe_the_built_in_node() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");

    // The case schema repeats most of the scenario schema. It can't refer to it instead, because
    // Taplo, a popular TOML language server, rejects a `$ref` to a relative path.
    let schemas = [
        ("scenarios/scenario.schema.json", scenario_schema(Config::SUPPORT.options)),
        ("traces/case.schema.json", case_schema(Config::SUPPORT.options)),
    ];
    for (name, schema) in schemas {
        let path = root.join(name);
        let expected = format_schema(&schema);
        if std::env::var_os("SQUALL_RECORD").is_some() {
            fs::write(&path, &expected).unwrap();
        }
        let found = fs::read_to_string(&path).ok();
        assert!(found == Some(expected), "{name} is outdated; rerun with SQUALL_RECORD=1");
    }
}
