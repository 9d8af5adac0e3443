//! The cases that tests run without being asked: those that a failed test has saved, and the
//! regression tests of the corpus.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Once;

use squall_scenario::{Case, CaseOrigin, Expectation};
use squall_trace::Violation;

use super::{MAX_EVENTS_VARIABLE, Selection, orphans, printable};
use crate::internal::guard::{self, Budget};
use crate::internal::planned_run::PlannedRun;
use crate::internal::verification::{Outcome, has_bug, may_be_moved_panic};
use crate::internal::{lookup, recording};
use crate::{Error, Scenario, Simulation, SimulationReport, Sut};

/// The directory that has a subdirectory for each test with saved cases.
const TEST_CASES: &str = "tests/regressions";

/// The directory in which `squall corpus add` saves regression tests.
const CORPUS_CASES: &str = "traces/regressions";

/// Verifies the regression tests that `squall corpus add` has saved in `traces/regressions`.
///
/// Each case is verified as by `squall corpus verify`, with the entries of `known-failures.toml` if the
/// package has that file, and within the limit that [`Simulation::check`] describes. A case that needs
/// more seeds than that, or whose guard can no longer show its bug, is reported as `UNTESTED` on stderr. The cases of other systems are skipped.
///
/// # Examples
///
/// ```
/// // In a #[test] function. It passes as long as there are no cases.
/// squall::test_corpus(squall::demo::sut());
/// ```
///
/// # Panics
///
/// Panics if a case fails, is inconclusive or is invalid, or if none of its seeds could have shown its bug.
#[track_caller]
pub fn test_corpus(sut: Sut) {
    let selection = Selection::from_environment(0..1);
    if let Err(message) = selection.and_then(|selection| check_corpus(&sut, &selection)) {
        panic!("{}", printable(&message));
    }
}

fn check_corpus(sut: &Sut, selection: &Selection) -> Result<(), String> {
    let directory = selection.root().join(CORPUS_CASES);
    for (path, case) in load_cases(sut, &directory, |warning| eprintln!("{}", printable(warning)))?
    {
        let runs = selection.root().join(recording::RUNS_DIRECTORY);
        let simulation = Simulation::new(sut.clone(), path.as_path()).artifact_dir(runs);
        let Err(failure) = simulation.check_case(case, &selection.name_of(&path), selection) else {
            continue;
        };
        match failure.outcome {
            Some(outcome) if outcome.has_weak_guard() => announce(&failure.message),
            _ => return Err(failure.message),
        }
    }
    Ok(())
}

impl Simulation {
    /// Verifies the cases that the current test has saved. `scenario` is the test's own.
    ///
    /// Only a violation fails the test. A case that shows too little is announced instead, because a
    /// test must not turn red for good just because it has once found a rare bug.
    pub(super) fn check_saved_cases(
        &self,
        scenario: &Scenario,
        selection: &Selection,
    ) -> Result<(), String> {
        let Some(directory) = selection.case_directory() else { return Ok(()) };
        if scenario.injected_bug.is_some() || selection.is_reproduction {
            return Ok(());
        }

        static ORPHANS: Once = Once::new();
        ORPHANS.call_once(|| announce_orphans(selection));

        for (path, mut case) in load_cases(&self.sut, &directory, announce)? {
            case.scenario.add_known_failures(scenario.known_failures.clone());
            let name = selection.name_of(&path);
            let simulation =
                Simulation::new(self.sut.clone(), path.as_path()).artifact_dir(&self.artifact_dir);
            let Err(failure) = simulation.check_case(case, &name, selection) else { continue };
            if !matches!(failure.outcome, Some(Outcome::Regressed | Outcome::OtherFailure(_))) {
                announce(&failure.message);
                continue;
            }

            // The case's seeds may have found another bug, which needs a case of its own.
            let mut message = failure.message;
            if let Some(report) = failure.report {
                message += &self.save_case(scenario, &report, false, selection);
            }
            if failure.outcome == Some(Outcome::Regressed) {
                message += &format!("\n\nIf the test itself was wrong, delete {name}.");
            }
            return Err(message);
        }
        Ok(())
    }

    /// Saves a case for the first new violation in `report`, unless there is a reason not to. Returns
    /// the lines to append to the failure's message.
    ///
    /// Different bugs can have one identity. If the saved cases `have_passed`, the failure is therefore
    /// new, and otherwise only if the run has none of their bugs.
    pub(super) fn save_case(
        &self,
        scenario: &Scenario,
        report: &SimulationReport,
        have_passed: bool,
        selection: &Selection,
    ) -> String {
        let violation = report.verdict().new_violations().next();
        let (Some(violation), Some(directory)) = (violation, selection.case_directory()) else {
            return String::new();
        };
        if !selection.may_save || scenario.injected_bug.is_some() {
            return String::new();
        }

        let mut saved = load_cases(&self.sut, &directory, |_| {}).unwrap_or_default();
        saved.retain(|(_, case)| {
            has_bug(case, &report.report) || may_be_moved_panic(case, violation)
        });
        let has_same_seed = saved.iter().any(|(_, case)| case.seed == report.seed());
        if has_same_seed || !saved.is_empty() && !have_passed {
            return String::new();
        }

        let stem = format!("{}-{}-{}", scenario.name, violation.signature.kind(), report.seed());
        let mut paths = lookup::case_paths(&directory, file_name(&stem));
        let path = paths.find(|path| !path.exists()).expect("there are enough numbers");

        // The measurement takes a while, and another seed may even hang.
        let test = selection.test.as_deref().unwrap_or_default();
        announce(&format!("test {test}: {report}\nsaving this failure as a case"));

        let name = selection.name_of(&path);
        let written = self
            .new_case(scenario, report, violation, selection)
            .and_then(|(case, worth)| write_new(&path, &case.to_toml()).map(|()| worth));
        match written {
            Ok(worth) => format!(
                "\n  saved      {name}\n             Commit this case. From now on, the test runs it \
                 first.\n             {worth}"
            ),
            Err(error) => format!("\n  note       cannot save a case as {name}: {error}"),
        }
    }

    /// Creates and measures the case for a `violation`. Also returns a sentence about its guard.
    fn new_case(
        &self,
        scenario: &Scenario,
        report: &SimulationReport,
        violation: &Violation,
        selection: &Selection,
    ) -> io::Result<(Case, String)> {
        let expect = Expectation { must_fail: false, ..Expectation::failure(violation) };
        let title = Case::title_from(&violation.message);

        // The test passes its current known failures to the case, so the file has none.
        let aim = |scenario: &Scenario| {
            let scenario = Scenario { known_failures: Vec::new(), ..scenario.clone() };
            Scenario { sut: Some(self.sut.name().to_owned()), ..guard::aim(scenario, &expect) }
        };
        let plan = &report.run.plan;
        let recorded = recording::case_recording(&self.sut, report.hash(), report.event_count());
        let run = (plan.seed, plan.faults.as_slice());
        let mut case = Case::from_run(title, expect.clone(), &aim(&plan.scenario), run, recorded);
        case.origin = Some(CaseOrigin::new(&scenario.name, &report.run.overrides));
        case.origin_copy = Some(aim(scenario));

        // Measure the case as a later test will read it.
        let read = squall_scenario::parse_case("the new case", &case.to_toml(), &[]);
        let mut case =
            read.map_err(|problems| io::Error::other(Error::invalid_scenario(problems)))?;
        let mut saved = PlannedRun::new(&self.sut, &case.scenario, case.seed, &[]);
        saved.plan.scenario.add_known_failures(scenario.known_failures.clone());
        saved.plan.scenario.add_other_bugs(selection.known_failures.clone());
        if !has_bug(&case, &saved.clone().run_to_verdict()) {
            return Err(io::Error::other("the failure doesn't repeat"));
        }

        let budget = Budget::new(&saved, Some(selection.max_events));
        guard::measure(&mut case, &saved, budget, None, &|_| Err(String::new()), &|| true);
        let Some(rate) = &case.failure_rate else { return Ok((case, String::new())) };
        let worth = match budget.needed_for(rate).map(guard::format_event_count) {
            Some(events) => format!(
                "It may be UNTESTED, because the bug only occurs with {rate}. To measure for longer, \
                 delete it and rerun with {MAX_EVENTS_VARIABLE}={events}."
            ),
            None => format!("The bug also occurs with {rate}."),
        };
        Ok((case, worth))
    }
}

impl Selection {
    /// Returns the directory of the package that is being tested.
    fn root(&self) -> &Path {
        self.package.as_deref().unwrap_or(Path::new(""))
    }

    /// Returns the directory of the current test's cases, if the test has a name.
    fn case_directory(&self) -> Option<PathBuf> {
        Some(self.root().join(TEST_CASES).join(directory_name(self.test.as_ref()?)))
    }

    /// Returns a path in the package as messages show it.
    fn name_of(&self, path: &Path) -> String {
        path.strip_prefix(self.root()).unwrap_or(path).display().to_string()
    }
}

/// Names the directories whose cases no test runs.
fn announce_orphans(selection: &Selection) {
    let Some(package) = &selection.package else { return };
    for directory in orphans::find(package, &package.join(TEST_CASES), orphans::list_tests) {
        announce(&format!(
            "warning: no test runs the cases in {}; if you have renamed the test, rename that \
             directory too",
            selection.name_of(&directory)
        ));
    }
}

/// Reads the cases in `directory` that belong to `sut`, in the order of their names. Passes a
/// warning about each of the others to `warn`.
fn load_cases(sut: &Sut, directory: &Path, warn: fn(&str)) -> Result<Vec<(PathBuf, Case)>, String> {
    let mut cases = Vec::new();
    for path in
        lookup::entries_of(directory).into_iter().filter(|path| lookup::is_stored_case(path))
    {
        match Simulation::new(sut.clone(), path.as_path()).load() {
            Ok((scenario, case)) => {
                cases.extend(case.map(|case| (path, Case { scenario, ..case })))
            }
            Err(error @ Error::WrongSystem { .. }) => {
                warn(&format!("warning: skipping {}: {error}", path.display()));
            }
            Err(error) => return Err(format!("cannot run {}: {error}", path.display())),
        }
    }
    Ok(cases)
}

/// Writes a file that doesn't exist yet. A partial one is removed, since it would fail the next test.
fn write_new(path: &Path, text: &str) -> io::Result<()> {
    fs::create_dir_all(path.parent().expect("a case is in a directory"))?;
    File::create_new(path)?.write_all(text.as_bytes()).inspect_err(|_| {
        let _ = fs::remove_file(path);
    })
}

/// Returns the name of the directory for the cases of a `test`, such as `store::works`.
pub(super) fn directory_name(test: &str) -> String {
    file_name(&test.replace("::", "-"))
}

fn file_name(text: &str) -> String {
    text.replace(|c: char| !c.is_alphanumeric() && c != '_', "-")
}

/// Prints a message at once. Unlike with `eprintln!`, the test harness doesn't hold it back, or hide it
/// if the test passes.
fn announce(message: &str) {
    let _ = writeln!(io::stderr(), "{}", printable(message.trim_end()));
}

#[cfg(test)]
mod tests;
