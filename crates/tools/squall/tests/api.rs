//! Tests of the public library API.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};

use squall::demo::{self, Config, Node};
use squall::scenario::{Assertion, MILLISECOND, ScenarioSource};
use squall::system::{CallKind, Model, Random};
use squall::trace::Outcome;
use squall::{Error, Scenario, Simulation, Sut};

const SHORT: &str = "about = 'A short run.'\nlimits.duration = '300ms'\n";

fn short(sut: Sut) -> Simulation {
    Simulation::new(sut, ScenarioSource::toml("short", SHORT))
}

fn panic_message(simulation: &Simulation) -> String {
    let payload = catch_unwind(AssertUnwindSafe(|| simulation.check(0..3))).unwrap_err();
    *payload.downcast().expect("the panic has a formatted message")
}

/// A model whose only call adds a fixed amount to a number and returns the sum.
struct Adder(u64);

impl Model for Adder {
    fn name(&self) -> &'static str {
        "adder"
    }

    fn description(&self) -> &'static str {
        "a number that grows in fixed steps"
    }

    fn calls(&self) -> &'static [CallKind] {
        const { &[CallKind::with_result("add")] }
    }

    fn step(&self, state: &str, _: &str, _: &str) -> (String, String) {
        let sum = (state.parse().unwrap_or(0) + self.0).to_string();
        (sum.clone(), sum)
    }

    fn generate(&self, _: &mut dyn Random, _: u64, _: u64) -> String {
        "add".to_owned()
    }
}

#[test]
fn systems_with_different_models_of_the_same_name_run_in_parallel() {
    let barrier = Barrier::new(2);
    let run = |name: &str, model: &'static Adder| {
        let sut = Sut::new::<Node>(name, "1", |_| Config::default()).with_models(&[model]);
        let simulation = short(sut).set("workload.model", "adder").set("workload.keys", 1);
        barrier.wait();
        for report in simulation.run_seeds(0..3).unwrap() {
            assert!(report.passed(), "{report}");
            let operations = &report.history().operations;
            let call =
                operations[0].op.as_model_call().expect("the operation is bound to its model");
            assert_eq!(call.model.step("", "add", "").1, model.0.to_string());
            // The final reads also ask the followers, which refuse them.
            let mut writes = operations.iter().filter(|operation| !operation.op.is_read());
            assert!(writes.all(|write| matches!(write.outcome, Outcome::Ok { .. })));
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| run("twos", &Adder(2)));
        scope.spawn(|| run("threes", &Adder(3)));
    });
    let error = short(demo::sut()).set("workload.model", "adder").run(0).unwrap_err();
    assert!(matches!(error, Error::UnknownModel { .. }), "{error}");
}

#[test]
fn custom_model_detects_a_bug() {
    let simulation = short(demo::sut().with_models(&[&Adder(1)])).set("workload.model", "adder");
    let report = simulation.inject_bug("lost-writes").run(0).unwrap();
    assert_eq!(report.violations()[0].signature.check_name(), "linearizable");
}

#[test]
fn invalid_input_returns_a_typed_error() {
    let error = |simulation: Simulation| simulation.run(0).unwrap_err();
    let not_found = error(Simulation::new(demo::sut(), "stedy"));
    assert!(matches!(not_found, Error::ScenarioNotFound { .. }));
    assert!(not_found.to_string().contains("`steady`"), "{not_found}");
    let unreadable = error(Simulation::new(demo::sut(), Path::new("missing.toml")));
    assert!(matches!(unreadable, Error::ScenarioFileNotFound { .. }));
    assert!(matches!(error(short(demo::sut()).inject_bug("x")), Error::UnknownBug { .. }));
    // The second key is valid, but the demo system does not support it.
    for key in ["cluster.noodles", "node.snapshot-every"] {
        let invalid = error(short(demo::sut()).set(key, 3));
        assert!(matches!(invalid, Error::InvalidScenario { .. }), "{invalid}");
    }
}

#[test]
fn scenario_built_in_rust_is_validated_and_matches_toml() {
    let mut scenario = Scenario::default();
    scenario.limits.duration = 300 * MILLISECOND;
    let report = Simulation::new(demo::sut(), scenario.clone()).run(1).unwrap();
    assert_eq!(report.hash(), short(demo::sut()).run(1).unwrap().hash());
    scenario.cluster.nodes = 0;
    let error = Simulation::new(demo::sut(), scenario).run(1).unwrap_err();
    assert!(matches!(error, Error::InvalidScenario { .. }), "{error}");
    assert!(error.to_string().contains("<scenario built in Rust>"), "{error}");
}

#[test]
fn override_that_the_run_would_ignore_is_an_error() {
    let script = "[{ client = 1, at = '0s', get = { key = 'x' } }]";
    for overrides in [
        &[("net.loss", "0.1")][..],
        &[("net.reorder", "0.1")],
        &[("net", "{ duplicate = 0.1 }")],
        &[("disk.stall", "0.1")],
        &[("cluster.learners", "1")],
        &[("op", script), ("workload.keys", "2")],
    ] {
        let set = |simulation: Simulation, &(key, value): &(&str, &str)| simulation.set(key, value);
        let message =
            overrides.iter().fold(short(demo::sut()), set).run(0).unwrap_err().to_string();
        assert!(message.contains("S033") && message.contains("Simulation::set"), "{message}");
        assert!(!message.contains(" --s") && !message.contains("`squall "), "{message}");
    }
    assert!(short(demo::sut()).set("net.loss", 0).set("disk.sync", "1ms").run(0).unwrap().passed());
}

#[test]
fn workload_key_that_a_script_replaces_is_an_error() {
    let script = "op = [{ client = 1, at = '9ms', put = { key = 'x', value = '1' } }]";
    let run = |workload: &str| {
        let text = format!("{SHORT}{workload}\n{script}");
        Simulation::new(demo::sut(), ScenarioSource::toml("script", &text)).run(0)
    };
    assert!(run("workload.op-timeout = '1s'").is_ok());
    let steady = Simulation::new(demo::sut(), "steady").set("limits.duration", "300ms");
    assert!(steady.set("op", &script["op = ".len()..]).run(0).is_ok());
    let message = run("workload.keys = 50").expect_err("the key is unused").to_string();
    assert!(message.contains("`workload.keys` would have no effect"), "{message}");
}

#[test]
fn assertions_can_be_added_in_rust() {
    let with = |assertion| short(demo::sut()).assert(assertion).run(0);
    let never = Assertion::never("k:op.ok").unwrap().named("idle");
    assert_eq!(with(never).unwrap().violations()[0].signature, "assertion/too-many#idle");
    assert!(with(Assertion::eventually("k:op.ok").unwrap()).unwrap().passed());
    let unbounded = with(Assertion::count("k:op.ok").unwrap()).unwrap_err();
    assert!(unbounded.to_string().contains("can never fail"), "{unbounded}");
}

#[test]
fn check_fails_if_every_fault_was_skipped() {
    let crashes = short(demo::sut()).set("swarm", "[{ crash = { every = '50ms', for = '10ms' } }]");
    let message = panic_message(&crashes);
    assert!(message.contains("supports none of the faults"), "{message}");
}

#[test]
fn report_exposes_events_and_what_was_not_tested() {
    let lossy = ScenarioSource::toml("lossy", &format!("net.loss = 0.1\n{SHORT}"));
    let report = Simulation::new(demo::sut(), lossy).run(0).unwrap();
    assert_eq!(report.events().len() as u64, report.event_count());
    assert!(report.not_tested().any(|(setting, _)| setting == "net.loss"));
    assert!(report.untested_checks().any(|check| check == "vote-persistence"));
    assert_eq!(report.explain(), None);
}

#[test]
fn failure_message_has_saved_files_and_a_reproduction_command() {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("failure-message");
    let sut = demo::sut().with_command("cargo run --");
    let message = panic_message(&short(sut).inject_bug("lost-writes").artifact_dir(&directory));
    let prefix = "scenario `short`, seed 0: failed with linearizable/";
    assert!(message.starts_with(prefix), "{message}");
    for label in ["  trace      ", "  report     "] {
        let path = message.lines().find_map(|line| line.strip_prefix(label)).expect(&message);
        assert!(Path::new(path.trim_matches('\'')).is_file(), "{message}");
    }
    assert!(message.contains("  shrink     cargo run -- shrink "), "{message}");
    assert!(message.contains("  reproduce  SQUALL_SEED=0 cargo test"), "{message}");
    std::fs::remove_dir_all(directory).unwrap();
}

#[test]
fn nondeterministic_failure_is_reported_as_such() {
    static FAULTY: AtomicBool = AtomicBool::new(true);
    let sut = Sut::new::<Node>("flaky", "1", |_| Config::default()).with_injected_bugs::<Node, _>(
        [squall::InjectedBug::new("flaky", "loses writes in every other run", ())],
        |(), _| Config { loses_writes: FAULTY.fetch_not(Ordering::Relaxed) },
    );
    let message = panic_message(&short(sut).inject_bug("flaky"));
    assert!(message.contains("nondeterministic") && message.contains("one run"), "{message}");
}

#[test]
fn check_requires_the_failure_that_a_scenario_expects() {
    let text = format!("{SHORT}[expect]\nverdict = 'fail'\nsignatures = ['linearizable/*']\n");
    let simulation = Simulation::new(demo::sut(), ScenarioSource::toml("faulty", &text));
    simulation.clone().inject_bug("lost-writes").check(0..2);
    let message = panic_message(&simulation);
    assert!(message.contains("expects a failure with linearizable/*"), "{message}");
}

#[test]
fn built_in_expected_failure_is_optional_for_other_systems() {
    Simulation::new(demo::sut(), "raftexample").set("limits.duration", "1s").check(0..1);
}

#[test]
fn check_requires_the_coverage_points_that_a_scenario_lists() {
    let text = format!("{SHORT}require.coverage = ['two-leaders-at-once']\n");
    let message = panic_message(&Simulation::new(demo::sut(), ScenarioSource::toml("two", &text)));
    assert!(message.contains("requires the coverage point `two-leaders-at-once`"), "{message}");
}

#[test]
fn case_file_runs_its_own_seed_and_must_test_its_checks() {
    let case = |checks: &str| {
        let text = format!(
            "squall-case = '1.1'\ntitle = 'A case.'\nname = 'case'\nseed = 41\n\
             expect = {{ verdict = 'pass', checks = ['{checks}'] }}\n{SHORT}"
        );
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("case");
        Simulation::new(demo::sut(), ScenarioSource::toml("saved.case", &text))
            .artifact_dir(directory)
    };
    case("linearizable").check(0..3);
    let message = panic_message(&case("linearizable").inject_bug("lost-writes"));
    assert!(message.contains("seed 41: failed"), "{message}");
    let message = panic_message(&case("lease"));
    assert!(message.contains("the check `lease`") && message.contains("seed 41"), "{message}");
}

#[test]
fn case_file_finds_a_bug_that_moved_to_another_seed() {
    // Seed 4 has no write, so it passes even if writes are lost.
    let case = |verdict: &str| {
        let text = format!(
            "squall-case = '1.7'\ntitle = 'Writes are lost.'\nseed = 4\n\
             expect = {{ verdict = '{verdict}', signatures = ['linearizable/lost-update'] }}\n\
             failure-rate = {{ failed = 10, seeds = 20 }}\n\
             cluster = {{ nodes = 1, clients = 1 }}\nlimits.duration = '100ms'\n\
             [workload]\nkeys = 1\npace.closed.think = '20ms'\n\
             mix = {{ get = 5, put = 1, append = 0, cas = 0, delete = 0 }}"
        );
        Simulation::new(demo::sut(), ScenarioSource::toml("moved.case", &text))
            .artifact_dir(Path::new(env!("CARGO_TARGET_TMPDIR")).join("moved"))
    };

    let message = panic_message(&case("pass").inject_bug("lost-writes"));
    assert!(message.contains("seed 9: failed with durability/"), "{message}");
    case("fail").inject_bug("lost-writes").check(0..1);

    case("pass").check(0..1);
    let message = panic_message(&case("fail"));
    assert!(message.contains("10 other seeds; it would have caused 5.0 failures"), "{message}");
    assert!(message.contains("squall sweep swarm"), "{message}");
}

#[test]
fn case_file_runs_its_origin_if_no_seed_reaches_its_faults() {
    let text =
        "squall-case = '1.2'\ntitle = 'x'\nseed = 4\nexpect = { verdict = 'pass', signatures = ['sut/*'] }
        origin = { scenario = 'steady', set = ['limits.duration=100ms'] }
        cluster = { nodes = 1, clients = 0 }\nlimits.duration = '10ms'
        fault = [{ pause = { when = 'k:node.halt', for = '1ms', node = 'n1' } }]";
    let case = Simulation::new(demo::sut(), ScenarioSource::toml("origin.case", text))
        .artifact_dir(Path::new(env!("CARGO_TARGET_TMPDIR")).join("origin"));

    case.check(0..1);
    let message = panic_message(&case.inject_bug("lost-writes"));
    assert!(message.contains("seed 5 of `steady` has a different failure"), "{message}");
}

#[test]
fn scenario_for_another_system_is_an_error() {
    assert!(short(demo::sut()).set("sut", demo::sut().name()).run(0).is_ok());
    let result = short(demo::sut()).set("sut", "other").run(0);
    assert!(matches!(result, Err(Error::WrongSystem { .. })));
}

#[test]
fn misspelled_profile_is_an_error_and_another_systems_profile_is_skipped() {
    let run = |profile: &str| {
        let text = format!("profile = '{profile}'\n{SHORT}");
        Simulation::new(demo::sut(), ScenarioSource::toml("profile", &text)).run(0)
    };
    let message = run("corect").expect_err("the profile is misspelled").to_string();
    assert!(message.contains("there is a profile named `correct`"), "{message}");
    assert!(run("legacy").unwrap().not_tested().any(|(item, _)| item == "profile"));
}

#[test]
fn inconclusive_seed_fails_a_test() {
    let fault = "crash = { when = 'k:node.panic', for = '100ms', node = 'n1', how = 'kill' }";
    let text = format!("{SHORT}[[fault]]\n{fault}");
    let message =
        panic_message(&Simulation::new(demo::sut(), ScenarioSource::toml("missed", &text)));
    assert!(message.contains("SQUALL_SEED=0 cargo test"), "{message}");
}

#[test]
fn missing_expected_failure_fails_a_test() {
    let text = format!("{SHORT}expect = {{ verdict = 'fail', signatures = ['sut/halt'] }}");
    let message = panic_message(&Simulation::new(demo::sut(), ScenarioSource::toml("fine", &text)));
    assert!(message.contains("expects a failure with sut/halt, which did not occur"), "{message}");
}
