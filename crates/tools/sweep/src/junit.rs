//! Renders a sweep summary as JUnit XML, for dashboards that track tests over time.
//!
//! Test cases are named after a scenario and a check, never after a seed, so that the names are
//! stable across sweeps.

use quick_junit::{NonSuccessKind, Property, Report, TestCase, TestCaseStatus, TestSuite};
use squall_scenario::RecoveryBounds;
use squall_trace::{CheckId, TestVerdict};

use crate::format::format_count;
use crate::problems::{Problem, missing_work, setup_error};
use crate::summary::{self, FailureGroup, ScenarioSummary, SweepSummary};

/// Renders the summary as JUnit XML, with one suite per scenario and one for the sweep itself.
///
/// Each name in `checks` becomes a test case, which is marked as skipped if no run tested that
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

    // XML has no way to write these two characters. The library only removes control characters.
    let xml = report.to_string().expect("serializing to a string cannot fail");
    xml.replace('\u{fffe}', r"\u{fffe}").replace('\u{ffff}', r"\u{ffff}")
}

/// Builds the suite for one scenario: its checks, recovery bound, required coverage points and
/// determinism.
fn scenario_suite(
    summary: &SweepSummary,
    scenario: &ScenarioSummary,
    checks: &[&str],
) -> TestSuite {
    let class = &scenario.name;
    let failures: Vec<&FailureGroup> = summary
        .failures()
        .filter(|signature| signature.scenarios.contains_key(&scenario.name))
        .collect();

    let mut cases = Vec::new();
    for name in check_names(scenario, checks, &failures) {
        cases.push(check_case(summary, name, scenario, &failures));
    }

    if let Some(message) = scenario.ineffective_faults_message() {
        cases.push(match scenario.supports_no_fault() {
            true => test_case("faults", class, summary::FAULTS_NOT_TESTED, &[message]),
            false => skipped_case("faults", class, &message),
        });
    }

    if scenario.fails {
        let missed = scenario.missed.as_slice();
        cases.push(test_case("expected failure", class, summary::MISSED, missed));
    }
    if scenario.bounded {
        let slow = failures.iter().filter(|group| group.sig.check_name() == RECOVERY);
        let slow = Vec::from_iter(slow.map(|group| failure_description(summary, group, scenario)));
        cases.push(test_case(RECOVERY, class, RecoveryBounds::FAILURE_SIGNATURE, &slow));
    }
    for point in &scenario.require {
        cases.push(coverage_case(summary, point, scenario));
    }

    let mut inconclusive = setup_errors(summary, scenario);
    inconclusive.extend(inconclusive_runs(summary, scenario));
    cases.push(test_case("decided", class, "inconclusive", &inconclusive));

    let diverged = summary.nondeterminism.iter().filter(|one| one.run.scenario == scenario.name);
    let diverged: Vec<String> =
        diverged.map(|one| format!("{}\n{}", one.message, one.reproduce)).collect();
    cases.push(test_case(DETERMINISM, class, DETERMINISM, &diverged));

    // Without a run, nothing has passed. An abandoned seed may still have failed a check.
    let mut suite = TestSuite::new(format!("{class} ({})", summary.system));
    for mut case in cases {
        if scenario.run == 0 && matches!(case.status, TestCaseStatus::Success { .. }) {
            case = skipped_case(&case.name, class, "the scenario has no run");
        }
        suite.add_test_case(case);
    }

    let seeds =
        if scenario.basic { crate::BASIC_SEED.to_string() } else { summary.seeds.to_string() };
    suite.add_property(Property::new("seeds", seeds));
    suite.add_property(Property::new("runs", scenario.run.to_string()));
    suite.add_property(Property::new("digest", &*scenario.digest));
    for (why, row) in &scenario.tested.not_tested {
        let what: Vec<&str> = row.keys().map(String::as_str).collect();
        suite.add_property(Property::new("not_tested", format!("{why}: {}", what.join(", "))));
    }
    suite
}

/// Builds the test case for the check `name`. It is skipped if no run tested the check.
fn check_case(
    summary: &SweepSummary,
    name: &str,
    scenario: &ScenarioSummary,
    failures: &[&FailureGroup],
) -> TestCase {
    let groups: Vec<_> = failures.iter().filter(|group| group.sig.check_name() == name).collect();
    if groups.is_empty()
        && let Some(reason) = scenario.untested_check_message(name)
    {
        return skipped_case(name, &scenario.name, &reason);
    }

    let kind = groups.first().map_or("", |group| &group.sig);
    let found: Vec<String> =
        groups.iter().map(|group| failure_description(summary, group, scenario)).collect();
    test_case(name, &scenario.name, kind, &found)
}

/// Builds the test case for a required coverage point.
fn coverage_case(summary: &SweepSummary, point: &String, scenario: &ScenarioSummary) -> TestCase {
    let name = format!("coverage {point}");
    let mut found = Vec::new();
    if scenario.unreached.contains(point) {
        let runs = format_count(scenario.run, "run", "runs");
        let needs = scenario.unreachable.get(point);
        let needs = needs.map_or(String::new(), |need| format!("; it needs {need}"));
        let message = format!("{point} was not reached in {runs}{needs}");

        // Failed or missing runs explain the gap, so the other reports don't count it either.
        if summary.verdict != TestVerdict::Untested {
            return skipped_case(&name, &scenario.name, &message);
        }
        found.push(message);
    }

    test_case(&name, &scenario.name, summary::NOT_REACHED, &found)
}

/// Returns a message for each setup error that has ended runs of `scenario`.
fn setup_errors(summary: &SweepSummary, scenario: &ScenarioSummary) -> Vec<String> {
    let mut messages = Vec::new();
    for group in &summary.setup_errors {
        if group.runs.iter().any(|run| run.scenario == scenario.name) {
            let Problem { title, message, lines, .. } = setup_error(summary, group);
            let runs = Vec::from_iter(group.runs.iter().map(ToString::to_string)).join(", ");
            messages.push(format!("{title}\n{message}\n{}\nall runs: {runs}", lines.join("\n")));
        }
    }
    messages
}

/// Returns a message for each reason why runs of `scenario` were inconclusive.
fn inconclusive_runs(summary: &SweepSummary, scenario: &ScenarioSummary) -> Vec<String> {
    let groups = summary.inconclusive_groups.iter().filter(|group| {
        scenario.inconclusive > 0 && group.examples.iter().any(|run| run.scenario == scenario.name)
    });
    let messages = groups.map(|group| {
        let runs = format_count(group.seeds, "run", "runs");
        format!("{runs}: {}\n{}", group.reason, group.reproduce)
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
    let applies = |name: &&str| {
        *name != CheckId::Assertion.name() || scenario.tested.checks.contains_key(*name)
    };
    let mut names: Vec<&str> =
        checks.iter().copied().filter(|name| *name != DETERMINISM).filter(applies).collect();

    for check in failures.iter().map(|group| group.sig.check_name()) {
        if !names.contains(&check) {
            names.push(check);
        }
    }

    // The recovery bound has a test case of its own.
    names.retain(|name| *name != RECOVERY);
    names
}

const RECOVERY: &str = CheckId::Recovery.name();

const DETERMINISM: &str = CheckId::Determinism.name();

/// Builds the JUnit suite for the sweep itself. It reports whether all planned seeds ran, and
/// whether they have tested enough.
fn sweep_suite(summary: &SweepSummary) -> TestSuite {
    let mut suite = TestSuite::new("sweep");
    for gap in crate::health::gaps(summary) {
        let message = format!("{} in {}: {}", gap.title, gap.scenario, gap.message);
        let name = format!("{} in {}", gap.signature, gap.scenario);
        suite.add_test_case(match gap.is_conclusive {
            true => test_case(&name, "sweep", gap.signature, &[message]),
            false => skipped_case(&name, "sweep", &message),
        });
    }

    let mut missing = Vec::from_iter(summary.system_error.clone());
    if let Some(Problem { title, message, lines, .. }) = missing_work(summary) {
        missing.push(format!("{title}\n{message}\n{}", lines.join("\n")));
    }
    suite.add_test_case(test_case("complete", "sweep", "incomplete", &missing));

    if let Some(reason) = crate::account::early_stop(summary) {
        suite.add_property(Property::new("stopped", reason));
    }
    for entry in &summary.known_failures {
        suite.add_property(Property::new(format!("known/{}", entry.name), entry.runs.to_string()));
    }
    for sentence in &summary.relaxed {
        suite.add_property(Property::new("relaxed", &**sentence));
    }
    for note in &summary.account.notes {
        suite.add_property(Property::new("note", note.to_string()));
    }
    for note in &summary.trial_notes {
        suite.add_property(Property::new("trial", &**note));
    }
    suite.add_property(Property::new("squall", &*summary.squall));
    suite.add_property(Property::new("build", &*summary.build));
    suite.add_property(Property::new("system", &*summary.system));
    suite.add_property(Property::new("system-version", &*summary.system_version));
    suite.add_property(Property::new("manifest", &*summary.manifest));
    suite.add_property(Property::new("digest", &*summary.digest));
    suite
}

/// Builds a test case that passes if `found` is empty, and otherwise fails with those messages.
fn test_case(name: &str, class: &str, kind: &str, found: &[String]) -> TestCase {
    let mut status = TestCaseStatus::success();
    if !found.is_empty() {
        // Many dashboards show only the message, so it has the first line of every problem.
        let headlines: Vec<&str> = found.iter().filter_map(|text| text.lines().next()).collect();
        status = TestCaseStatus::non_success(NonSuccessKind::Failure);
        status.set_type(kind);
        status.set_message(headlines.join("; "));
        status.set_description(found.join("\n\n"));
    }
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

/// Describes a signature with its number of runs in `scenario`, and the commands that show it.
fn failure_description(
    summary: &SweepSummary,
    group: &FailureGroup,
    scenario: &ScenarioSummary,
) -> String {
    let runs = format_count(group.scenarios[&scenario.name], "run", "runs");
    let mut lines = vec![format!("{} in {runs}", group.label()), group.message.clone()];
    lines.extend_from_slice(&group.remarks);
    let others = group.distinct_failures().into_iter().skip(1);
    lines.extend(others.map(|(message, run)| format!("also, in {run}: {message}")));
    lines.extend(group.after.iter().map(|head| format!("only after {head}")));
    lines.extend(group.explanation.iter().cloned());
    lines.extend(group.commands(&summary.program));
    if let Some(own) = scenario.trace.as_ref().filter(|own| group.trace.as_ref() != Some(own)) {
        lines.push(format!("this test's own run: {}", summary.inspect_command(own)));
    }
    lines.extend(group.explain.clone());
    lines.extend_from_slice(&group.longer_deadline);
    lines.join("\n")
}
