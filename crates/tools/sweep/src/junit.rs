//! Renders a sweep summary as JUnit XML, for dashboards that track tests over time.
//!
//! Test cases are named after a scenario and a check, never after a seed, so that the names are
//! stable across sweeps.

use quick_junit::{NonSuccessKind, Property, Report, TestCase, TestCaseStatus, TestSuite};
use squall_scenario::RecoveryBounds;
use squall_trace::CheckId;

use crate::format::format_count;
use crate::summary::{self, FailureGroup, ScenarioSummary, SweepSummary};

/// Renders the summary as JUnit XML, with one suite per scenario and one for the sweep itself.
///
/// Each name in `checks` becomes a test case, which is marked as skipped if no run exercised that
/// check.
///
/// # Panics
///
/// Panics if XML serialization fails, which indicates a bug.
#[must_use]
pub fn render_junit(summary: &SweepSummary, checks: &[&str]) -> String {
    let mut report = Report::new("squall");
    for scenario in &summary.scenarios {
        report.add_test_suite(scenario_suite(summary, scenario, checks));
    }
    report.add_test_suite(sweep_suite(summary));
    report.to_string().expect("serializing to a string cannot fail")
}

/// Builds the suite for one scenario: its checks, recovery bounds, required coverage points and
/// determinism.
fn scenario_suite(
    summary: &SweepSummary,
    scenario: &ScenarioSummary,
    checks: &[&str],
) -> TestSuite {
    let mut suite = TestSuite::new(format!("{} ({})", scenario.name, summary.system));
    let failures: Vec<&FailureGroup> = summary
        .failures()
        .filter(|signature| signature.scenarios.contains_key(&scenario.name))
        .collect();
    for name in check_names(scenario, checks, &failures) {
        let found = failures.iter().filter(|signature| check_name(signature) == name);
        let found: Vec<String> =
            found.map(|signature| failure_description(signature, scenario)).collect();
        let kind = failures.iter().find(|signature| check_name(signature) == name);
        let kind = kind.map_or("", |signature| &signature.sig);
        let skipped = scenario.unexercised_check_message(name).filter(|_| found.is_empty());
        suite.add_test_case(match skipped {
            Some(reason) => skipped_case(name, &scenario.name, &reason),
            None => test_case(name, &scenario.name, kind, &found),
        });
    }
    if let Some(message) = scenario.ineffective_faults_message() {
        suite.add_test_case(match scenario.skipped_every_fault() {
            true => test_case("faults", &scenario.name, summary::ALL_FAULTS_SKIPPED, &[message]),
            false => skipped_case("faults", &scenario.name, &message),
        });
    }
    if scenario.fails {
        let missed: Vec<String> = scenario.missed.iter().cloned().collect();
        suite.add_test_case(test_case(
            "expected failure",
            &scenario.name,
            summary::MISSED,
            &missed,
        ));
    }
    if let Some(found) = recovery(scenario, &failures) {
        suite.add_test_case(test_case(
            RECOVERY,
            &scenario.name,
            RecoveryBounds::FAILURE_SIGNATURE,
            &found,
        ));
    }
    for name in &scenario.require {
        let missing = scenario.unreached.contains(name).then(|| {
            let needs = scenario.unreachable.get(name);
            let needs = needs.map_or(String::new(), |need| format!("; it needs {need}"));
            format!(
                "{name} was not reached in {}{needs}",
                format_count(scenario.run, "run", "runs")
            )
        });
        let found: Vec<String> = missing.into_iter().collect();
        let name = format!("coverage {name}");
        suite.add_test_case(test_case(&name, &scenario.name, summary::NOT_REACHED, &found));
    }
    let unknown = inconclusive_runs(summary, scenario);
    suite.add_test_case(test_case("decided", &scenario.name, "unknown", &unknown));
    let diverged = summary.nondeterminism.iter().filter(|one| one.run.scenario == scenario.name);
    let diverged: Vec<String> =
        diverged.map(|one| format!("{}\n{}", one.message, one.reproduce)).collect();
    suite.add_test_case(test_case(DETERMINISM, &scenario.name, DETERMINISM, &diverged));
    suite.add_property(Property::new("seeds", summary.seeds.to_string()));
    suite.add_property(Property::new("runs", scenario.run.to_string()));
    suite.add_property(Property::new("digest", &*scenario.digest));
    for (why, row) in &scenario.skipped {
        let what: Vec<&str> = row.keys().map(String::as_str).collect();
        suite.add_property(Property::new("skipped", format!("{why}: {}", what.join(", "))));
    }
    suite
}

/// Returns a message for each reason why runs of `scenario` were inconclusive.
fn inconclusive_runs(summary: &SweepSummary, scenario: &ScenarioSummary) -> Vec<String> {
    let groups = summary.unknowns.iter().filter(|group| {
        scenario.unknown > 0 && group.examples.iter().any(|run| run.scenario == scenario.name)
    });
    let messages = groups.map(|group| {
        format!(
            "{}: {}\n{}",
            format_count(group.seeds, "run", "runs"),
            group.reason,
            group.reproduce
        )
    });
    messages.collect()
}

/// Returns the names of the checks to report as JUnit test cases: every check that applies to the
/// scenario, plus any other check that failed.
fn check_names<'a>(
    scenario: &ScenarioSummary,
    checks: &[&'a str],
    failures: &[&'a FailureGroup],
) -> Vec<&'a str> {
    // Only scenarios with `[[assert]]` entries have the assertion check.
    let applies =
        |name: &&str| *name != CheckId::Assertion.name() || scenario.checks.contains_key(*name);
    let mut names: Vec<&str> =
        checks.iter().copied().filter(|name| *name != DETERMINISM).filter(applies).collect();
    for signature in failures {
        let check = check_name(signature);
        if !names.contains(&check) {
            names.push(check);
        }
    }
    names.retain(|name| *name != RECOVERY);
    names
}

/// Returns a message for each recovery time limit that was exceeded, or `None` if the scenario sets
/// no such limits.
fn recovery(scenario: &ScenarioSummary, failures: &[&FailureGroup]) -> Option<Vec<String>> {
    let rerun = scenario.rerun.clone().unwrap_or_default();
    let found = scenario.slow.iter().map(|message| format!("{message}\n{rerun}"));
    let runs = failures.iter().filter(|failure| check_name(failure) == RECOVERY);
    let runs = runs.map(|failure| failure_description(failure, scenario));
    scenario.bounded.then(|| found.chain(runs).collect())
}

const RECOVERY: &str = CheckId::Recovery.name();

const DETERMINISM: &str = CheckId::Determinism.name();

/// Builds the JUnit suite for the sweep itself. It reports whether all planned seeds ran, and
/// whether the known bug in the self-test (canary) scenario was detected.
fn sweep_suite(summary: &SweepSummary) -> TestSuite {
    let mut suite = TestSuite::new("sweep");
    let alive = summary.canary.iter().filter(|canary| !canary.caught).map(|canary| {
        format!(
            "scenario {} has a known bug, but passed all {} seeds",
            canary.scenario, canary.seeds
        )
    });
    let alive: Vec<String> = alive.collect();
    suite.add_test_case(test_case("canary", "sweep", summary::CANARY, &alive));
    let missing = summary.chunks.resume.iter().map(|resume| {
        let missing = summary.chunks.planned - summary.chunks.found;
        format!("{missing} of {} chunks are missing\n{resume}", summary.chunks.planned)
    });
    let missing: Vec<String> = missing.collect();
    suite.add_test_case(test_case("complete", "sweep", "incomplete", &missing));
    suite.add_property(Property::new("squall", &*summary.squall));
    suite.add_property(Property::new("build", &*summary.build));
    suite.add_property(Property::new("system", &*summary.system));
    suite.add_property(Property::new("system-version", &*summary.system_version));
    suite.add_property(Property::new("plan", &*summary.plan));
    suite.add_property(Property::new("digest", &*summary.digest));
    suite
}

/// Builds a test case that passes if `found` is empty, and otherwise fails with those messages.
fn test_case(name: &str, class: &str, kind: &str, found: &[String]) -> TestCase {
    let status = match found.first() {
        None => TestCaseStatus::success(),
        Some(first) => {
            let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
            status.set_type(kind);
            status.set_message(first.lines().next().unwrap_or_default());
            status.set_description(found.join("\n\n"));
            status
        }
    };
    let mut case = TestCase::new(name, status);
    case.set_classname(class);
    case
}

fn skipped_case(name: &str, class: &str, reason: &str) -> TestCase {
    let mut status = TestCaseStatus::skipped();
    status.set_message(reason);
    let mut case = TestCase::new(name, status);
    case.set_classname(class);
    case
}

fn check_name(signature: &FailureGroup) -> &str {
    signature.sig.split('/').next().unwrap_or(&signature.sig)
}

/// Formats a failure's description, ending with the command that reproduces it.
fn failure_description(signature: &FailureGroup, scenario: &ScenarioSummary) -> String {
    let seeds = signature.scenarios.get(&scenario.name).copied().unwrap_or(0);
    let count = format!("{}: {}", signature.sig, format_count(seeds, "seed", "seeds"));
    let mut lines = vec![signature.message.clone(), count];
    lines.extend(signature.explanation.iter().cloned());
    lines.push(signature.reproduce.clone());
    lines.join("\n")
}
