//! Runs a simulation as a `cargo test` test, and turns a failure into a panic message.

mod orphans;
mod saved_cases;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use squall_scenario::{Case, Evidence, KnownFailure};
use squall_simulator::RunDivergence;
use squall_trace::account::{Account, ScenarioTotals};
use squall_trace::quantity::format_count;
use squall_trace::text::{escape_controls, format_log_line, shell_quote};
use squall_trace::{Question, Tally, TestVerdict};

pub use self::saved_cases::test_corpus;
use crate::internal::guard::{self, Budget};
use crate::internal::recording::{self, NOTATION, Recording, TRACE_FILE};
use crate::internal::verification::{CaseResult, Outcome};
use crate::scenario::ScenarioSource;

use crate::internal::{logging, lookup, seed};
use crate::{Error, Simulation, SimulationReport, Sut};

/// The list of known failures that `squall init` creates.
const KNOWN_FAILURES: &str = "known-failures.toml";

const SEED_VARIABLE: &str = "SQUALL_SEED";
const SEEDS_VARIABLE: &str = "SQUALL_SEEDS";
const SCENARIO_VARIABLE: &str = "SQUALL_SCENARIO";
const VERBOSE_VARIABLE: &str = "SQUALL_VERBOSE";
const MAX_EVENTS_VARIABLE: &str = "SQUALL_MAX_EVENTS";

/// Runs seeds `0..seeds` of a scenario, and panics at the first failure.
///
/// This is shorthand for `Simulation::new(sut, scenario).check(0..seeds)`. See
/// [`Simulation::check`] for the environment variables that it reads.
///
/// # Panics
///
/// Panics if a seed does not end as the scenario expects, or if the scenario is invalid.
#[track_caller]
pub fn test(sut: Sut, scenario: impl Into<ScenarioSource>, seeds: u64) {
    Simulation::new(sut, scenario).check(0..seeds);
}

impl Simulation {
    /// Runs a range of seeds, and panics at the first one that does not end as the scenario expects.
    ///
    /// The panic message explains the violation and ends with a command that reproduces it. The
    /// trace is saved in the [artifact directory](Self::artifact_dir), with an HTML report.
    ///
    /// The exemptions that have applied, and the most important gaps in the test, are printed to stderr
    /// as by `squall sweep`, even if the test passes. If the package has a `known-failures.toml`, its
    /// entries are tolerated, and those that have matched are printed too.
    ///
    /// A new violation is also saved as a case, in a subdirectory of `tests/regressions` that is named
    /// after the test. Commit that file. The test then verifies it before it runs its own seeds, with as
    /// many others as it takes to notice the bug again. Nothing is saved if `CI` is set or a bug is
    /// injected. If you rename the test, rename the directory too; the tests name a directory that
    /// belongs to none of them.
    ///
    /// If the scenario is itself a case file, it chooses its seeds, whatever seeds are requested. Every
    /// case is verified as by `squall corpus verify`.
    ///
    /// Environment variables override the test:
    ///
    /// | Variable | Effect |
    /// |---|---|
    /// | `SQUALL_SEED=17` | runs only seed 17, without the saved cases |
    /// | `SQUALL_SEEDS=1000` | runs 1,000 seeds, starting at `SQUALL_SEED` or `seeds.start` |
    /// | `SQUALL_SCENARIO=swarm` | runs a different scenario |
    /// | `SQUALL_MAX_EVENTS=5M` | allows that many events to save or verify a case, instead of 500k |
    /// | `SQUALL_VERBOSE=1` | prints all notes, and the checks that have held |
    /// | `RUST_LOG=debug` | prints the system's log records for a failing seed |
    ///
    /// # Panics
    ///
    /// Panics if a seed is inconclusive or has any violation that the scenario's `[expect]` table does
    /// not allow. Each expected failure and each coverage point in `[require]` must occur in at least
    /// one seed, except when `SQUALL_SEED` selects a single seed of a scenario. Also panics if the
    /// system supports none of the scenario's faults, if `seeds` is empty, or if the scenario or an
    /// environment variable is invalid.
    #[track_caller]
    pub fn check(&self, seeds: Range<u64>) {
        let selection = Selection::from_environment(seeds);
        if let Err(message) = selection.and_then(|selection| self.check_selection(&selection)) {
            panic!("{}", printable(&message));
        }
    }

    fn check_selection(&self, selection: &Selection) -> Result<(), String> {
        let mut simulation = self.clone();
        if let Some(name) = &selection.scenario {
            simulation.source = name.as_str().into();
        }
        let (scenario, case) = simulation.load().map_err(|error| error.to_string())?;
        if let Some(case) = case {
            let name = format!("case `{}`", scenario.name);
            let result = simulation.check_case(Case { scenario, ..case }, &name, selection);
            return result.map_err(|failure| failure.message);
        }
        simulation.check_saved_cases(&scenario, selection)?;

        let mut tolerant = scenario.clone();
        tolerant.add_other_bugs(selection.known_failures.clone());

        let Selection { first, count, .. } = *selection;
        let mut known = BTreeMap::new();
        let mut tally = Tally::default();
        let mut evidence = Evidence::default();
        let mut totals = ScenarioTotals::default();
        let mut has_skipped_fault = false;
        for seed in (0..count).map_while(|n| first.checked_add(n)) {
            let report = simulation.run_scenario(&tolerant, seed).checked();
            let report = report.map_err(|error| format!("invalid test setup: {error}"))?;
            evidence.merge(report.report.evidence());

            tally += Tally::of(report.verdict());
            if !is_as_declared(&tally) {
                let message = self.failure_message(&report, &selection.command(Some(seed)));
                let have_cases_passed = !selection.is_reproduction;
                return Err(
                    message + &self.save_case(&scenario, &report, have_cases_passed, selection)
                );
            }
            totals.add(&report.report.totals());
            count_known_failures(&report, &mut known);
            has_skipped_fault |= report.counters().outside > 0;
        }
        self.report_account(totals, &known, has_skipped_fault)?;

        // Skip the requirements when reproducing a single seed.
        if selection.is_reproduction {
            return Ok(());
        }

        let runs = match count {
            1 => format!("seed {first}"),
            _ => format!("any of the {count} seeds"),
        };
        let mut messages = Vec::new();
        for requirement in scenario.unmet_requirements(&evidence) {
            requirement.count_as_unmet(&mut tally);
            let name = &scenario.name;
            messages
                .push(format!("scenario `{name}` {requirement}, which did not occur in {runs}"));
        }

        if is_as_declared(&tally) { Ok(()) } else { Err(messages.join("\n")) }
    }

    /// Verifies a case, and prints which seeds have run besides the saved one. Each line starts with
    /// `name`.
    fn check_case(
        &self,
        mut case: Case,
        name: &str,
        selection: &Selection,
    ) -> Result<(), Box<CaseFailure>> {
        case.scenario.add_other_bugs(selection.known_failures.clone());
        let case = &case;
        let saved = self.run_scenario(&case.scenario, case.seed).checked();
        let saved =
            saved.map_err(|error| CaseFailure::invalid(format!("invalid test setup: {error}")))?;

        let has_skipped_fault = saved.counters().outside > 0;
        self.report_account(saved.report.totals(), &BTreeMap::new(), has_skipped_fault)
            .map_err(CaseFailure::invalid)?;

        let run = self.plan(&case.scenario, case.seed);
        let budget = Budget::new(&run, Some(selection.max_events));
        let result = CaseResult::new(case, &run, saved.report.clone()).verify(
            case,
            &run,
            budget,
            &|origin| {
                let source = ScenarioSource::from(origin.scenario.as_str());
                let loaded = source.load_with_overrides(&self.sut, &origin.overrides);
                loaded.map(|(scenario, _)| scenario).map_err(|error| error.to_string())
            },
        );

        let verdict = result.verdict();
        let mut text = format!("{name}: {}\n", verdict.word());
        for unmet in case.unmet_requirements(&saved.report.evidence()) {
            text += &format!("{name} {unmet}, which did not occur in seed {}\n", case.seed);
        }
        text.extend(result.headline.iter().chain(&result.notes).map(|note| format!("  {note}\n")));
        if verdict == TestVerdict::Pass {
            eprint!("{}", printable(&text));
            return Ok(());
        }

        // Explain the run that has failed or was inconclusive, or else name the next step.
        let sweep = result.sweep_command(self.sut.command().unwrap_or("squall"));
        let report = result
            .failed
            .map_or(saved, |failed| SimulationReport::from_parts(failed.run, failed.report));
        if result.outcome == Outcome::TooFewSeeds {
            text += &format!("  to run more seeds, set {MAX_EVENTS_VARIABLE}");
        } else if is_as_declared(&Tally::of(report.verdict())) {
            text.extend(sweep.map(|command| format!("  sweep      {command}")));
        } else {
            text += &self.failure_message(&report, &selection.command(None));
        }
        let outcome = Some(result.outcome);
        Err(Box::new(CaseFailure { message: text, outcome, report: Some(report) }))
    }

    /// Prints the account of the runs in `totals`, and the number of them with each `known` failure.
    ///
    /// Returns an error instead if the system has skipped a fault, and supports none of the others.
    fn report_account(
        &self,
        totals: ScenarioTotals,
        known: &BTreeMap<String, u64>,
        has_skipped_fault: bool,
    ) -> Result<(), String> {
        let system = self.sut.name();
        let scenario = totals.name.clone();
        if has_skipped_fault && totals.tested.faults.is_empty() {
            let skipped = totals.tested.not_tested.values().flat_map(|items| items.keys().cloned());
            return Err(format!(
                "{system} supports none of the faults in scenario `{scenario}`, so none was \
                 injected. It has skipped {}.\nChoose another scenario, or declare support for \
                 these faults in the system's `Contract`.",
                Vec::from_iter(skipped).join(", ")
            ));
        }

        // `cargo test` hides what a passing test prints with `eprint!`, so write to the stream itself.
        let mut lines = String::new();
        for (name, runs) in known {
            lines += &format!("   known  {name} ({})\n", format_count(*runs, "run", "runs"));
        }
        lines += &format_account(&Account::new(&[totals]));
        if !lines.is_empty() {
            let text = format!("\n{system}, scenario `{scenario}`:\n{lines}");
            let _ = io::stderr().write_all(printable(&text).as_bytes());
        }
        Ok(())
    }

    fn failure_message(&self, report: &SimulationReport, reproduce: &str) -> String {
        print_diagnostics(report);

        let mut details = String::new();
        if !report.violations().is_empty() {
            details = self.save(report, reproduce).unwrap_or_else(|error| {
                let explanation = match report.record_failure(|| Ok(io::sink())) {
                    Ok(Some(recording)) => explain(report, &recording),
                    Ok(None) | Err(_) => describe_nondeterminism(report),
                };
                let directory = self.artifact_dir.display();
                format!("{explanation}  cannot save the trace in {directory}: {error}\n")
            });
        }
        details += &format_account(&report.report.account());

        format!("{report}{}\n\n{details}  reproduce  {reproduce}", format_remarks(report))
    }

    /// Saves the trace of a failure, and its HTML report if that feature is on. Returns its
    /// explanation, followed by the paths of the files and the commands that examine them.
    fn save(&self, report: &SimulationReport, reproduce: &str) -> io::Result<String> {
        let directory =
            std::path::absolute(&self.artifact_dir)?.join(recording::run_id(report.hash()));
        let path = directory.join(TRACE_FILE);
        recording::check_own_directory()?;
        fs::create_dir_all(&directory)?;

        let Some(recording) = report.record_failure(|| recording::create_file(&path))? else {
            fs::remove_file(&path)?;
            return Ok(describe_nondeterminism(report));
        };

        let trace = shell_quote(&path.to_string_lossy());

        // Only shrinking needs the system. The stock binary reads any trace, without another build.
        let inspect = format!("squall inspect {trace}");
        let mut text = explain(report, &recording);
        text += &format!("  trace      {trace}\n");
        text += &save_html(recording, &directory, reproduce, &inspect)?;
        text += &format!("  inspect    {inspect} --why\n");
        if let Some(command) = self.sut.command() {
            text += &format!("  shrink     {command} shrink {trace}\n");
        }

        Ok(text)
    }
}

/// The result of a case that has not passed.
struct CaseFailure {
    message: String,
    /// The outcome of the verification, unless the case couldn't run.
    outcome: Option<Outcome>,
    /// The run that the verdict is based on, unless the case couldn't run.
    report: Option<SimulationReport>,
}

impl CaseFailure {
    fn invalid(message: String) -> Box<Self> {
        Box::new(CaseFailure { message, outcome: None, report: None })
    }
}

/// Adds a run to the count of each known failure that it has had.
fn count_known_failures(report: &SimulationReport, runs: &mut BTreeMap<String, u64>) {
    let names = report.violations().iter().filter_map(|found| found.status.known_as());
    for name in BTreeSet::from_iter(names) {
        *runs.entry(name.to_owned()).or_default() += 1;
    }
}

/// Reads the list of known failures in the directory of a `package`, if it has one.
fn read_known_failures(package: Option<&Path>) -> Result<Vec<KnownFailure>, String> {
    let list = package.unwrap_or(Path::new("")).join(KNOWN_FAILURES);
    if !list.is_file() {
        return Ok(Vec::new());
    }

    let bytes = lookup::read(&list).map_err(|error| error.to_string())?;
    KnownFailure::parse_list(KNOWN_FAILURES, &bytes)
        .map_err(|problems| Error::invalid_scenario(problems).to_string())
}

/// Returns whether a test with these runs passes.
fn is_as_declared(tally: &Tally) -> bool {
    tally.verdict(Question::AsDeclared) == TestVerdict::Pass
}

/// Escapes the control characters in a message, which may quote a case or the system under test.
fn printable(message: &str) -> String {
    message.split('\n').map(escape_controls).collect::<Vec<_>>().join("\n")
}

/// Returns the indented explanation of a recorded failure.
fn explain(report: &SimulationReport, recording: &Recording) -> String {
    if recording.has_diverged {
        return describe_nondeterminism(report);
    }

    let indent = |line: &String| format!("  {line}").trim_end().to_owned() + "\n";
    let lines = String::from_iter(recording.explanation().lines().iter().map(indent));
    format!("{lines}\n  notation   {NOTATION}\n")
}

/// Saves the HTML report of a failure in `directory`, and returns the line that names it.
fn save_html(
    recording: Recording,
    directory: &Path,
    reproduce: &str,
    inspect: &str,
) -> io::Result<String> {
    let commands = squall_report::SuggestedCommands {
        reproduce: reproduce.to_owned(),
        inspect: inspect.to_owned(),
    };
    let Some(input) = recording.into_report(commands) else { return Ok(String::new()) };

    let page = directory.join(recording::REPORT_FILE);
    squall_report::write_report(&input, &mut recording::create_file(&page)?)?;
    Ok(format!("  report     {}\n", shell_quote(&page.to_string_lossy())))
}

/// Formats the lines that a command would print for `account`. A test has no `-v`, so a variable takes
/// its place.
fn format_account(account: &Account) -> String {
    let is_verbose = std::env::var_os(VERBOSE_VARIABLE).is_some_and(|value| value == "1");
    let lines = account.lines(is_verbose, "SQUALL_VERBOSE=1");
    lines.iter().map(|(label, text)| format!("{label:>8}  {text}\n")).collect()
}

/// Prints the log records and the backtrace, if environment variables enable them. The test harness
/// shows them before the panic message.
fn print_diagnostics(report: &SimulationReport) {
    match logging::filter_from_env() {
        Ok(None) => {}
        Ok(Some(filter)) => {
            report.logs(&filter).iter().for_each(|record| eprintln!("{}", format_log_line(record)));
        }
        Err(error) => eprintln!("warning: {error}"),
    }
    if let Some(backtrace) = report.backtrace() {
        eprintln!("{}", logging::format_backtrace(backtrace));
    }
}

/// Returns the remarks on the first violation of a run, each on a new line.
fn format_remarks(report: &SimulationReport) -> String {
    let Some(first) = report.violations().first() else { return String::new() };
    let remarks = report.run.plan.scenario.remarks_on(first);
    String::from_iter(remarks.iter().map(|remark| format!("\n{remark}")))
}

/// Runs a seed twice more, and shows the first event at which the two runs differ.
fn describe_nondeterminism(report: &SimulationReport) -> String {
    let mut text = "  The system is nondeterministic: a second run of this seed had different \
                    events.\n  Check for real clocks, unseeded randomness, hash map iteration and \
                    global state.\n"
        .to_owned();

    if let Some(RunDivergence { first: Some(first), second: Some(second), .. }) =
        report.divergence()
    {
        let [first, second] = [first.to_json(), second.to_json()];
        let [first, second] = recording::differing_parts([&first, &second]);
        text += &format!("\n  one run    {first}\n  another    {second}\n");
    }
    text
}

/// The seeds, scenario and files of a test, after applying the environment variables.
#[derive(Debug, PartialEq, Eq)]
struct Selection {
    /// The scenario named by `SQUALL_SCENARIO`, which is run instead of the one that the test
    /// specifies.
    scenario: Option<String>,
    first: u64,
    count: u64,
    /// Whether `SQUALL_SEED` selects a single seed.
    is_reproduction: bool,
    /// The limit on the events for saving a case, and on those for verifying one.
    max_events: u64,
    /// The name of the test, unless it runs outside of the usual test harness.
    test: Option<String>,
    /// The directory of the package, if Cargo has started the test.
    package: Option<PathBuf>,
    /// Whether a failure may be saved among the package's sources.
    may_save: bool,
    /// The entries in the package's list of known failures.
    known_failures: Vec<KnownFailure>,
}

impl Selection {
    fn from_environment(seeds: Range<u64>) -> Result<Self, String> {
        // The test harness names each thread after its test.
        let thread = std::thread::current();
        let test = thread.name().filter(|name| *name != "main");
        Selection::new(seeds, test, |name| std::env::var(name).ok())
    }

    fn new(
        seeds: Range<u64>,
        test: Option<&str>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        if seeds.is_empty() {
            return Err(format!(
                "the seed range {seeds:?} is empty; a test needs at least one seed"
            ));
        }

        let scenario = variable(SCENARIO_VARIABLE).filter(|name| !name.is_empty());
        let mut first = seeds.start;
        let mut count = seeds.end - seeds.start;
        if let Some(text) = variable(SEED_VARIABLE) {
            let seed = seed::parse(&text).map_err(|error| format!("{SEED_VARIABLE}: {error}"))?;
            first = seed.value;
            count = 1;
        }
        if let Some(text) = variable(SEEDS_VARIABLE) {
            count = text.parse().ok().filter(|count| *count > 0).ok_or_else(|| {
                format!("{SEEDS_VARIABLE}: expected a positive number of seeds, found `{text}`")
            })?;
        }

        let mut max_events = guard::SLOW_BUDGET;
        if let Some(text) = variable(MAX_EVENTS_VARIABLE) {
            max_events = guard::parse_event_count(&text)
                .map_err(|error| format!("{MAX_EVENTS_VARIABLE}: {error}, found `{text}`"))?;
        }

        let package = variable("CARGO_MANIFEST_DIR").map(PathBuf::from);
        Ok(Selection {
            scenario,
            first,
            count,
            is_reproduction: count == 1 && variable(SEED_VARIABLE).is_some(),
            max_events,
            test: test.map(str::to_owned),
            may_save: package.is_some() && variable("CI").is_none(),
            known_failures: read_known_failures(package.as_deref())?,
            package,
        })
    }

    /// Returns the shell command that reruns the current test, or one `seed` of it.
    fn command(&self, seed: Option<u64>) -> String {
        let mut words = Vec::new();
        if let Some(scenario) = &self.scenario {
            words.push(format!("{SCENARIO_VARIABLE}={}", shell_quote(scenario)));
        }
        match seed {
            Some(seed) => words.push(format!("{SEED_VARIABLE}={seed}")),
            None if self.max_events == guard::SLOW_BUDGET => {}
            None => words.push(format!("{MAX_EVENTS_VARIABLE}={}", self.max_events)),
        }
        words.push("cargo test".to_owned());
        words.extend(self.test.clone());
        words.join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(variables: &[(&str, &str)]) -> Result<Selection, String> {
        Selection::new(5..25, None, |name| {
            variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn environment_overrides_seeds_and_scenario() {
        let seeds = |first, count| {
            Ok(Selection { first, count, is_reproduction: count == 1, ..select(&[]).unwrap() })
        };
        assert_eq!(select(&[]), seeds(5, 20));
        assert_eq!(select(&[(SEED_VARIABLE, "0x11")]), seeds(17, 1));
        assert_eq!(select(&[(SEEDS_VARIABLE, "3")]), seeds(5, 3));
        assert_eq!(select(&[(SEED_VARIABLE, "17"), (SEEDS_VARIABLE, "3")]), seeds(17, 3));
        let command = select(&[(SCENARIO_VARIABLE, "my file")]).unwrap().command(Some(7));
        assert!(command.starts_with("SQUALL_SCENARIO='my file' SQUALL_SEED=7 cargo test"));
    }

    #[test]
    fn invalid_variable_is_named_in_the_error() {
        for (name, value) in
            [(SEED_VARIABLE, "soon"), (SEEDS_VARIABLE, "0"), (MAX_EVENTS_VARIABLE, "x")]
        {
            let message = select(&[(name, value)]).unwrap_err();
            assert!(message.starts_with(&format!("{name}: ")), "{message}");
            assert!(message.contains(&format!("`{value}`")), "{message}");
        }
    }
}
