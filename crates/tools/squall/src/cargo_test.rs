//! Seeds of a scenario as one test of `cargo test`, in the crate of a system under test.
//!
//! There is no program to start again here: a failing seed is run a second time in the same process.

use std::path::PathBuf;
use std::time::Instant;

use squall_scenario::{Expect, Plan, Scenario, is_signature};
use squall_trace::Verdict;

use crate::output::{Color, CommandError};
use crate::program::{self, Program};
use crate::record::{self, Difference};
use crate::run::{RunResult, Verified};
use crate::timeline::Timeline;
use crate::{find, page, run, seed, words};

/// The variables that change what a test runs, beside `SQUALL_SEED`.
pub(crate) const NUMBER: &str = "SQUALL_SEEDS";
pub(crate) const SCENARIO: &str = "SQUALL_SCENARIO";
const SEED: &str = "SQUALL_SEED";

/// Runs the seeds 0 to `seeds` of a scenario with a system, as a test of `cargo test`.
///
/// `scenario` is what `squall run` takes: a file from the root of the package, the stem of a file in
/// its `scenarios`, or a scenario that is built in.
///
/// `SQUALL_SEED=17` runs this seed alone, `SQUALL_SEEDS=1000` so many from there, and
/// `SQUALL_SCENARIO=swarm` runs another scenario.
///
/// ```no_run
/// # fn system() -> squall::Program { squall::Program::store() }
/// squall::test(system(), "chaos", 20);
/// ```
///
/// # Panics
///
/// If a seed does not end as the scenario expects. The message is all that `squall run` prints of a
/// failure; the trace is kept in `.squall/runs` of the package. If the scenario or a variable is bad,
/// with what was expected.
#[track_caller]
pub fn test(system: Program, scenario: &str, seeds: u64) {
    program::set_of_test(system);
    let variable = |name: &str| std::env::var(name).ok();
    let done = Selection::read(&variable, scenario, seeds).and_then(|selection| selection.run());
    if let Err(stop) = done {
        panic!("{}", stop.message.trim_end());
    }
}

/// What a test runs.
#[derive(Debug, PartialEq, Eq)]
struct Selection {
    scenario: String,
    /// Whether the environment chose the scenario.
    is_other: bool,
    first: u64,
    count: u64,
}

impl Selection {
    /// What the test says, as the environment changes it.
    /// Fails if a variable is bad.
    fn read(
        variable: &dyn Fn(&str) -> Option<String>,
        scenario: &str,
        seeds: u64,
    ) -> Result<Selection, CommandError> {
        let bad =
            |name: &str, message: String| CommandError::bad_input(format!("{name}: {message}"));
        let first = variable(SEED).map(|text| seed::parse(&text)).transpose();
        let first = first.map_err(|message| bad(SEED, message))?;
        let count = variable(NUMBER).map(|text| {
            let count = text.parse().ok().filter(|count| *count > 0);
            count.ok_or_else(|| bad(NUMBER, format!("`{text}` is not a number of seeds from 1")))
        });
        let other = variable(SCENARIO).filter(|name| !name.is_empty());
        Ok(Selection {
            is_other: other.is_some(),
            scenario: other.unwrap_or_else(|| scenario.to_owned()),
            first: first.map_or(0, |seed| seed.value),
            count: count.transpose()?.unwrap_or(if first.is_some() { 1 } else { seeds }),
        })
    }

    /// Runs the seeds.
    /// Fails at the first one that does not end as the scenario expects, with all there is to know.
    fn run(&self) -> Result<(), CommandError> {
        assert!(self.count > 0, "a test runs at least one seed");
        let scenario = find::scenario(&self.scenario, &[], Color::Never)?;
        let mut missing = match &scenario.expect {
            Expect::Pass => Vec::new(),
            Expect::Fail { signatures, .. } => signatures.clone(),
        };
        for seed in (self.first..=u64::MAX).take(usize::try_from(self.count).unwrap_or(usize::MAX))
        {
            let found = self.run_seed(&scenario, seed)?;
            missing.retain(|pattern| !found.iter().any(|found| is_signature(pattern, found)));
        }
        match missing.first() {
            None => Ok(()),
            Some(signature) => Err(CommandError::bad_input(format!(
                "{} expects to fail with {signature}, and {} did not",
                scenario.name,
                words::count(self.count, "seed", "seeds")
            ))),
        }
    }

    /// Runs a seed, and returns the signatures that it was expected to have.
    fn run_seed(&self, scenario: &Scenario, seed: u64) -> Result<Vec<String>, CommandError> {
        let plan = squall_testbed::plan(scenario, seed);
        let mut timeline = Timeline::default();
        let started = Instant::now();
        let report = program::run(&plan, &mut |event| timeline.observe_short(event));
        let wall = started.elapsed();
        timeline.complete(&plan, &report.verdict);
        let mut result = RunResult {
            plan: &plan,
            overrides: &[],
            reproduce: self.command(seed),
            report: &report,
            timeline: &timeline,
            verified: Verified::No,
            trace: None,
            page: None,
            wall,
        };
        match &report.verdict {
            Verdict::Pass => return Ok(Vec::new()),
            Verdict::Fail(found) if result.is_expected() => {
                return Ok(found.iter().map(squall_history::Violation::signature).collect());
            }
            Verdict::Fail(_) => {
                result.verified = match difference(&plan) {
                    None => Verified::Repeated,
                    Some(difference) => Verified::Differs(difference),
                };
                let trace = run::keep(&plan, &record::header(&plan, &[]), &report);
                result.page = trace.as_deref().and_then(|trace| {
                    page::keep(trace, &trace.with_file_name(page::PAGE), report.events)
                });
                result.trace = trace;
            }
            Verdict::Unknown(_) => {}
        }
        // Cargo starts a test in its package, and people start cargo elsewhere.
        let whole = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
        result.trace = result.trace.map(whole);
        result.page = result.page.map(whole);
        let title = format!("{} seed {seed}", scenario.name);
        Err(CommandError {
            code: result.exit(),
            message: format!("{title}\n{}", result.human(false)),
        })
    }

    /// The command that runs a seed of this test again.
    fn command(&self, seed: u64) -> String {
        let other = match self.is_other {
            true => format!("{SCENARIO}={} ", words::quoted(&self.scenario)),
            false => String::new(),
        };
        // A test has a thread of its own, with its name, unless there is only one thread.
        let thread = std::thread::current();
        let test = thread.name().filter(|name| *name != "main");
        let test = test.map_or(String::new(), |name| format!(" {name}"));
        format!("{other}{SEED}={seed} cargo test{test}")
    }
}

/// Where two further runs of a plan differ, if they do.
fn difference(plan: &Plan) -> Option<Difference> {
    let mut lines = Vec::new();
    program::run(plan, &mut |event| {
        let mut line = String::new();
        squall_trace::write_line(event, &mut line);
        lines.push(line);
    });
    record::compared(plan, &mut lines.into_iter(), &mut |_| {}).1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<Selection, String> {
        let variable = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        Selection::read(&variable, "storm", 20).map_err(|stop| stop.message)
    }

    #[test]
    fn the_environment_changes_what_is_run() {
        let selection = |scenario: &str, is_other, first, count| {
            Ok(Selection { scenario: scenario.to_owned(), is_other, first, count })
        };
        assert_eq!(read(&[]), selection("storm", false, 0, 20));
        assert_eq!(read(&[(SEED, "0x11")]), selection("storm", false, 17, 1));
        assert_eq!(read(&[(SEED, "17"), (NUMBER, "3")]), selection("storm", false, 17, 3));
        assert_eq!(read(&[(SCENARIO, "swarm")]), selection("swarm", true, 0, 20));
    }

    #[test]
    fn a_bad_variable_is_named_with_what_was_expected() {
        for (name, value, expected) in [
            (SEED, "soon", "error: SQUALL_SEED: `soon` is not a seed: expected a number"),
            (NUMBER, "0", "error: SQUALL_SEEDS: `0` is not a number of seeds from 1"),
            (NUMBER, "many", "error: SQUALL_SEEDS: `many` is not a number of seeds from 1"),
        ] {
            let message = read(&[(name, value)]).expect_err(value);
            assert!(message.starts_with(expected), "{message}");
        }
    }

    /// A failure that the scenario expects does not fail the test; one that it expects and does not
    /// get does.
    #[test]
    fn a_scenario_may_expect_to_fail() {
        test(Program::store(), "raftexample", 10);
        let stop = Selection::read(&|_| None, "raftexample", 1).and_then(|one| one.run());
        let message = stop.expect_err("no single seed has all of its signatures").message;
        assert!(message.contains("raftexample expects to fail with "), "{message}");
    }

    #[test]
    #[should_panic(expected = "no scenario file `strom`")]
    fn a_scenario_must_exist() {
        test(Program::store(), "strom", 1);
    }
}
