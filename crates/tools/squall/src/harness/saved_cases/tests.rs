use std::ops::Range;

use super::*;
use crate::demo::{Config, Node};
use crate::harness::KNOWN_FAILURES;
use crate::scenario::ScenarioSource;

/// A scenario in which about half of all seeds notice lost writes. Seed 0 does, and seed 4 doesn't.
const SCENARIO: &str = "about = 'x'\ncluster = { nodes = 1, clients = 1 }\nlimits.duration = '100ms'
    workload = { keys = 1, pace.closed.think = '20ms', mix = { get = 5, put = 1, append = 0, cas = 0, delete = 0 } }\n";

/// A temporary package with one test.
struct Package(PathBuf);

impl Package {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("squall-{name}-{}", std::process::id()));
        fs::create_dir_all(&path).unwrap();
        Package(path)
    }

    fn selection(&self, seeds: Range<u64>, variables: &[(&str, &str)]) -> Selection {
        let root = [("CARGO_MANIFEST_DIR", self.0.to_str().unwrap())];
        let variable = |name: &str| {
            let mut variables = variables.iter().chain(&root);
            variables.find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
        };
        Selection::new(seeds, Some("store::works"), variable).unwrap()
    }

    fn check(
        &self,
        simulation: Simulation,
        seeds: Range<u64>,
        variables: &[(&str, &str)],
    ) -> Result<(), String> {
        let simulation = simulation.artifact_dir(self.0.join("runs"));
        simulation.check_selection(&self.selection(seeds, variables))
    }

    fn cases(&self) -> Vec<PathBuf> {
        lookup::scenario_files_in(&self.0.join("tests/regressions/store-works"))
    }
}

impl Drop for Package {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn sut(loses_writes: bool) -> Sut {
    Sut::new::<Node>("store", "1", move |_| Config { loses_writes })
}

fn simulation(loses_writes: bool, more: &str) -> Simulation {
    Simulation::new(sut(loses_writes), ScenarioSource::toml("few", &format!("{SCENARIO}{more}")))
}

/// Makes the saved seed miss the bug, as a change to the system can.
fn disarm(case: &Path) {
    let text = fs::read_to_string(case).unwrap();
    assert!(text.contains("\nseed = 0\n"), "{text}");
    fs::write(case, text.replace("\nseed = 0\n", "\nseed = 4\n")).unwrap();
}

#[test]
fn failed_test_saves_a_case_that_finds_the_bug_again() {
    let package = Package::new("saves");
    package.check(simulation(true, ""), 4..5, &[]).expect("the test's own seed misses the bug");

    let message = package.check(simulation(true, ""), 0..1, &[]).unwrap_err();
    let (failure, saved) = message.split_once("  saved      tests/regressions/").expect(&message);
    assert!(failure.contains("failed with") && saved.contains("Commit this case"), "{message}");

    // The case exists, so neither a rerun nor a single seed saves another.
    for variables in [&[][..], &[("SQUALL_SEED", "9")]] {
        let message = package.check(simulation(true, ""), 0..1, variables).unwrap_err();
        assert!(!message.contains("  saved  "), "{message}");
    }
    let [case] = &package.cases()[..] else { panic!("{:?}", package.cases()) };

    package.check(simulation(false, ""), 0..1, &[]).unwrap();
    disarm(case);
    let message = package.check(simulation(true, ""), 4..5, &[]).unwrap_err();
    assert!(message.contains("doesn't have this bug, but seed 9 fails"), "{message}");
    assert!(message.contains("  reproduce  cargo test store::works"), "{message}");

    // A bug that the test has since declared as known no longer fails it.
    let known = "[[failure]]\nname = 'a'\nreason = 'b'\nsignatures = ['linearizable|durability/*']";
    package.check(simulation(true, known), 4..5, &[]).unwrap();
}

#[test]
fn nothing_is_saved_in_ci_or_for_a_deliberate_failure() {
    let package = Package::new("unsaved");
    let signatures = "signatures = ['linearizable|durability/*']";
    let known = format!("[[failure]]\nname = 'a'\nreason = 'b'\n{signatures}");
    let expected = format!("[expect]\nverdict = 'fail'\n{signatures}");
    let injected = Simulation::new(crate::demo::sut(), ScenarioSource::toml("few", SCENARIO));

    package.check(simulation(true, ""), 0..1, &[("CI", "true")]).unwrap_err();
    package.check(injected.inject_bug("lost-writes"), 0..1, &[]).unwrap_err();
    package.check(simulation(true, &known), 0..1, &[]).unwrap();
    package.check(simulation(true, &expected), 0..1, &[]).unwrap();
    assert!(!package.0.join("tests").exists());
}

#[test]
fn list_of_the_package_is_tolerated_but_never_hides_the_bug_of_a_saved_case() {
    let package = Package::new("list");
    let list = package.0.join(KNOWN_FAILURES);
    let known = "[[failure]]\nname = 'a'\nreason = 'b'\nsignatures = ['linearizable|durability/*']";

    fs::write(&list, known).unwrap();
    package.check(simulation(true, ""), 0..1, &[]).unwrap();

    fs::write(&list, "").unwrap();
    package.check(simulation(true, ""), 0..1, &[]).unwrap_err();
    assert_eq!(package.cases().len(), 1);

    fs::write(&list, known).unwrap();
    let message = package.check(simulation(true, ""), 4..5, &[]).unwrap_err();
    assert!(message.contains("tests/regressions/"), "{message}");
}

#[test]
fn failed_write_is_only_a_note() {
    let package = Package::new("unwritable");
    fs::write(package.0.join("tests"), "").unwrap();

    let message = package.check(simulation(true, ""), 0..1, &[]).unwrap_err();
    assert!(message.contains("failed with") && message.contains("cannot save a case"), "{message}");
}

#[test]
fn rare_bug_is_saved_with_a_warning_and_does_not_fail_after_its_fix() {
    let package = Package::new("rare");

    // One event allows one other seed, so choose a failure that is followed by a pass.
    let limit = [(MAX_EVENTS_VARIABLE, "1")];
    let seed = (1..100).find(|seed| {
        let passes = |seed| simulation(true, "").run(seed).unwrap().passed();
        !passes(*seed) && passes(seed + 1)
    });
    let seeds = seed.unwrap()..100;
    let message = package.check(simulation(true, ""), seeds.clone(), &limit).unwrap_err();
    assert!(message.contains("UNTESTED") && message.contains("SQUALL_MAX_EVENTS=1M"), "{message}");
    package.check(simulation(false, ""), seeds, &limit).unwrap();

    // A test that names the case asks for its verdict.
    let named = Simulation::new(sut(false), package.cases().remove(0));
    let message = package.check(named, 0..1, &limit).unwrap_err();
    assert!(message.contains("UNTESTED"), "{message}");
}

#[test]
fn corpus_test_runs_the_regression_tests_of_its_system() {
    let package = Package::new("corpus");
    let selection = package.selection(0..1, &[]);
    check_corpus(&sut(true), &selection).expect("there is no corpus yet");

    package.check(simulation(true, ""), 0..1, &[]).unwrap_err();
    let case = package.0.join(CORPUS_CASES).join("a.case.toml");
    fs::create_dir_all(case.parent().unwrap()).unwrap();
    fs::rename(package.cases().remove(0), &case).unwrap();

    // The list doesn't excuse the bug of a regression test.
    let known = "[[failure]]\nname = 'a'\nreason = 'b'\nsignatures = ['linearizable|durability/*']";
    fs::write(package.0.join(KNOWN_FAILURES), known).unwrap();
    let message = check_corpus(&sut(true), &selection).unwrap_err();
    assert!(message.contains("traces/regressions/a.case.toml"), "{message}");
    check_corpus(&sut(false), &selection).unwrap();
    check_corpus(&crate::demo::sut(), &selection).unwrap();
}

#[test]
fn directory_of_a_renamed_or_moved_test_is_found() {
    let package = Package::new("orphans");
    let cases = package.0.join(TEST_CASES);
    for test in ["store-works", "works", "old_name", "in_other_binary"] {
        write_new(&cases.join(test).join("a.case.toml"), "").unwrap();
    }
    fs::create_dir(cases.join("empty")).unwrap();
    let source = "// Formerly old_name.\nfn works() {}\nfn in_other_binary() {}";
    fs::write(package.0.join("tests/other.rs"), source).unwrap();

    let found = orphans::find(&package.0, &cases, || vec!["store::works".to_owned()]);
    assert_eq!(found, [cases.join("old_name"), cases.join("works")]);
}

#[test]
fn binary_lists_its_own_tests() {
    let name = std::thread::current().name().unwrap().to_owned();
    assert!(orphans::list_tests().contains(&name), "{name}");
}

#[test]
fn different_failure_is_no_reason_to_delete_a_case() {
    let package = Package::new("different");
    package.check(simulation(true, ""), 0..1, &[]).unwrap_err();
    let message = package.check(simulation(true, ""), 0..1, &[]).unwrap_err();
    assert!(message.contains("If the test itself was wrong, delete"), "{message}");

    // The case is now about a panic, and has a name that `shrink -o` might have given it.
    let case = package.cases().remove(0);
    let text = fs::read_to_string(&case).unwrap();
    let expect = text.lines().find(|line| line.starts_with("expect")).unwrap();
    let text = text.replace(expect, "expect = { verdict = 'pass', signatures = ['sut/panic'] }");
    fs::write(case.with_file_name("panic"), text).unwrap();
    fs::remove_file(case).unwrap();

    let message = package.check(simulation(true, ""), 0..1, &[]).unwrap_err();
    assert!(
        message.contains("has a different failure") && !message.contains("delete"),
        "{message}"
    );
}
