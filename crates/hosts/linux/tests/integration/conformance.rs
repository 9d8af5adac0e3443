//! Runs the `conformance` example on the host and in the simulator, and compares its observations.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::Command;

use super::{Directory, INTERFACE, Run, example_path, load, run};

/// The accepted differences, as a Markdown table that the book includes.
const DIFFERENCES: &str = include_str!("../../examples/conformance/differences.md");

/// The observations of each case, as lines of the form `EXPRESSION => VALUE`.
type Observations = BTreeMap<String, Vec<String>>;

fn parse<'a>(lines: impl Iterator<Item = &'a str>) -> Observations {
    let mut cases = Observations::new();
    let mut current = "";
    for line in lines {
        if line == "done" {
            return cases;
        } else if let Some(name) = line.strip_prefix("case ") {
            assert!(cases.insert(name.to_owned(), Vec::new()).is_none(), "`{name}` is not unique");
            current = name;
        } else if let Some(observation) = line.strip_prefix("  ") {
            cases.get_mut(current).unwrap().push(observation.to_owned());
        }
    }
    panic!("the program ended in the case `{current}`");
}

/// Returns the cases that may differ from Linux, each with its values in the simulator.
fn accepted_differences() -> BTreeMap<&'static str, &'static str> {
    let row = |line: &'static str| {
        let cells: Vec<&str> = line.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        let ["", case, _reason, values, ""] = cells[..] else { panic!("invalid row: {line}") };
        (case, values)
    };
    DIFFERENCES.lines().skip(2).filter(|line| !line.contains("` (tokio) |")).map(row).collect()
}

fn observe_natively() -> Observations {
    let directory = Directory::new();
    let mut command = Command::new(example_path("conformance"));
    let output = command.current_dir(&directory.0).env("LC_ALL", "C").output().unwrap();
    parse(String::from_utf8(output.stdout).unwrap().lines())
}

fn simulate(seed: u64) -> Run {
    let server =
        load(&format!("command = [{:?}]{INTERFACE}", example_path("conformance"))).unwrap();
    let settings = [
        ("cluster.clients", "0"),
        ("limits.duration", "10m"),
        ("limits.available-within", "0s"),
        ("limits.stop-on-violation", "true"),
    ];
    run(&server, seed, "", &settings)
}

fn values(observations: &[String]) -> String {
    let values = observations.iter().filter_map(|line| Some(line.rsplit_once(" => ")?.1));
    values.collect::<Vec<_>>().join(" ")
}

#[test]
fn simulator_is_deterministic_and_differs_from_linux_only_as_listed() {
    let native = observe_natively();
    let accepted = accepted_differences();
    for case in accepted.keys() {
        assert!(native.contains_key(*case), "differences.md lists the unknown case `{case}`");
    }
    let mut problems = String::new();
    let first = simulate(1);
    let repeated = simulate(1);
    assert_eq!((&first.log, first.report.hash), (&repeated.log, repeated.report.hash));
    for (seed, run) in [(1, first), (2, simulate(2))] {
        let simulated = parse(run.log.iter().map(String::as_str));
        for (case, expected) in &native {
            let actual = &simulated[case];
            assert!(!expected.is_empty(), "`{case}` observes nothing");
            let is_correct = match accepted.get(case.as_str()) {
                Some(listed) => values(actual) == *listed,
                None => actual == expected,
            };
            if !is_correct {
                writeln!(problems, "\n{case}, seed {seed}: `{}`", values(actual)).unwrap();
                for (label, own, other) in
                    [("Linux ", expected, actual), ("Squall", actual, expected)]
                {
                    let lines =
                        own.iter().enumerate().filter(|(at, line)| other.get(*at) != Some(line));
                    lines.for_each(|(_, line)| writeln!(problems, "  {label}  {line}").unwrap());
                }
            }
        }
    }
    assert!(problems.is_empty(), "fix these cases, or update differences.md:\n{problems}");
}
