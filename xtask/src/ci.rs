//! Everything that a change must pass, in the order of what fails soonest. Each step prints a line;
//! the last line is the sum, with what was skipped and why. The gauntlet in its short form is among the tests: every planted flaw is
//! found (`crates/systems/bugs/tests/flaws.rs`).

use std::process::Command;
use std::time::Instant;

use crate::{
    book, conformance, dependencies, determinism, dist, engines, fast, go, mutate, process, slurm,
    soak, tidy,
};

/// Seeds of each scenario that a change must pass.
const SOAK_SEEDS: u64 = 20;

/// Seeds of each scenario whose hashes are compared.
const DETERMINISM_SEEDS: u64 = 3;

/// Damaged histories that a change must not stumble over.
const MUTATED_FILES: u64 = 10_000;

/// Makes the archives that are published. To build them takes many minutes, and is left out.
const PACKAGE: [&str; 7] = [
    "package",
    "--quiet",
    "--workspace",
    "--no-verify",
    "--allow-dirty",
    "--no-metadata",
    "--exclude-lockfile",
];

/// A step.
type Step = fn() -> Result<Outcome, String>;

/// The result of a step that did not fail.
#[derive(Debug)]
enum Outcome {
    /// So many things are in order.
    Passed(u64),
    /// Its name, and what was missing.
    Skipped(String),
}

/// What has been counted so far.
#[derive(Debug, Default)]
struct Tally {
    passed: u64,
    failed: u64,
    skipped: Vec<String>,
}

impl Tally {
    /// Counts a step and prints its result; a step may be many tests.
    fn step(&mut self, name: &str, started: Instant, result: Result<Outcome, String>) {
        let seconds = started.elapsed().as_secs_f64();
        match result {
            Ok(Outcome::Passed(count)) => {
                self.passed += count;
                println!("ci: {name}: {count} passed in {seconds:.1}s");
            }
            Ok(Outcome::Skipped(why)) => {
                println!("ci: {name}: skipped");
                self.skipped.push(why);
            }
            Err(complaint) => {
                self.failed += 1;
                println!("{}\nci: {name}: FAILED after {seconds:.1}s", complaint.trim_end());
            }
        }
    }

    fn sum(&self) -> String {
        let Tally { passed, failed, skipped } = self;
        let skipped = match skipped.len() {
            0 => String::new(),
            number => format!(", {number} skipped ({})", skipped.join("; ")),
        };
        format!("{passed} passed, {failed} failed{skipped}")
    }
}

/// Runs all steps, even if one before has failed. Fails if a step failed; the complaints are
/// printed by then, and the sum after them.
pub(crate) fn ci() -> Result<String, String> {
    let mut tally = Tally::default();
    let steps: [(&str, Step); 18] = [
        ("format", || command(&["fmt", "--all", "--check"])),
        ("tidy", || say(tidy::tidy())),
        ("book", || say(book::book())),
        ("licences", || say(dependencies::licences())),
        ("advisories", || unless_skipped(dependencies::advisories())),
        ("clippy", || {
            command(&["clippy", "--quiet", "--workspace", "--all-targets", "--", "-D", "warnings"])
        }),
        ("package", || command(&PACKAGE)),
        ("tests", tests),
        ("expectations", expectations),
        ("dist", || {
            say(dist::dist(&dist::Options { program: Some(process::squall()?), out: None }))
        }),
        ("training", || say(fast::rehearse())),
        ("engines", || unless_skipped(engines::engines())),
        ("go", || unless_skipped(go::go())),
        ("slurm", || unless_skipped(slurm::slurm(&slurm::Options::default()))),
        ("conformance", || unless_skipped(conformance::beside())),
        ("mutate", || say(mutate::mutate(MUTATED_FILES))),
        ("determinism", || say(determinism::compare(DETERMINISM_SEEDS))),
        ("soak", || say(soak::soak(&soak::Options { seeds: SOAK_SEEDS, scenarios: Vec::new() }))),
    ];
    for (name, step) in steps {
        let started = Instant::now();
        tally.step(name, started, step());
    }
    let sum = tally.sum();
    if tally.failed == 0 {
        return Ok(sum);
    }
    // The sum is the last line of stdout in this case too.
    println!("{sum}");
    Err(String::new())
}

fn command(arguments: &[&str]) -> Result<Outcome, String> {
    process::run(&mut process::cargo(arguments)).map(|()| Outcome::Passed(1))
}

/// Prints the last line of a step that counts as one.
fn say(result: Result<String, String>) -> Result<Outcome, String> {
    result.map(|summary| {
        println!("{summary}");
        Outcome::Passed(1)
    })
}

/// As [`say`]; a step that was skipped counts for nothing.
fn unless_skipped(result: Result<String, String>) -> Result<Outcome, String> {
    match result {
        Ok(summary) => match summary.strip_prefix("SKIP ") {
            Some(why) => Ok(Outcome::Skipped(why.to_owned())),
            None => say(Ok(summary)),
        },
        Err(complaint) => Err(complaint),
    }
}

/// All tests of the workspace, optimised, and those of the docs.
fn tests() -> Result<Outcome, String> {
    let nextest = process::output(&mut process::cargo(&["nextest", "--version"]))?.0 == 0;
    let mut run = if nextest {
        process::cargo(&["nextest", "run", "--release", "--workspace", "--no-fail-fast"])
    } else {
        process::cargo(&["test", "--release", "--workspace", "--no-fail-fast"])
    };
    run.env("CARGO_TERM_COLOR", "never");
    let (code, stdout, stderr) = process::output(&mut run)?;
    let words = format!("{stdout}\n{stderr}");
    process::use_programs_of_tests();
    if code != 0 {
        return Err(words);
    }
    let counted: u64 = words.lines().filter_map(counted).sum();
    if counted == 0 {
        return Err(format!("{words}\nno test was run"));
    }
    Ok(Outcome::Passed(counted))
}

/// How many tests passed, from the line in which a test runner sums up.
fn counted(line: &str) -> Option<u64> {
    let sum = line.trim_start();
    if !sum.starts_with("test result: ok.") && !sum.starts_with("Summary [") {
        return None;
    }
    let before = sum.split(" passed").next()?;
    before.rsplit(' ').next()?.parse().ok()
}

/// Every scenario ends as it expects, and so does everything that is kept in `traces`.
fn expectations() -> Result<Outcome, String> {
    let squall = process::squall()?;
    let mut passed = 0;
    for path in soak::files() {
        soak::expected(&path)?;
        passed += 1;
    }
    let mut verify = Command::new(&squall);
    verify.args(["corpus", "verify", "--format", "json"]).current_dir(process::root());
    let (code, stdout, stderr) = process::output(&mut verify)?;
    if code != 0 {
        return Err(format!("{stdout}{stderr}{verify:?} ended with {code}"));
    }
    // The last line is the sum.
    Ok(Outcome::Passed(passed + stdout.lines().count() as u64 - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_says_what_was_skipped() {
        let mut tally = Tally::default();
        tally.step("a", Instant::now(), say(Ok("fine".to_owned())));
        assert_eq!(tally.sum(), "1 passed, 0 failed");
        tally.step("go", Instant::now(), unless_skipped(Ok("SKIP go: there is no go".to_owned())));
        assert_eq!(tally.sum(), "1 passed, 0 failed, 1 skipped (go: there is no go)");
    }

    #[test]
    fn sums_of_both_runners_are_read() {
        let test = "test result: ok. 12 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out";
        let nextest = "     Summary [   0.5s] 34 tests run: 34 passed, 0 skipped";
        let slow = "     Summary [   0.5s] 34 tests run: 34 passed (1 slow), 0 skipped";
        assert_eq!(counted(test), Some(12));
        assert_eq!(counted(nextest), Some(34));
        assert_eq!(counted(slow), Some(34));
        assert_eq!(counted("running 3 tests"), None);
    }
}
