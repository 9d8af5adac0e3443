//! Runs the `conformance` example on the host and in the simulator, and compares its observations.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use squall_server::Server;
use squall_simulator::{RunReport, build_plan};
use squall_trace::EventKind;

/// The accepted differences, as a Markdown table that the book includes.
const DIFFERENCES: &str = include_str!("../../examples/conformance/differences.md");

/// The description of the program as a server, apart from its command.
const INTERFACE: &str = r#"
election-timeout = "100ms"
port = 80
get = { request = "GET /{key}", ok = "200 {value}", absent = "404" }
put = { request = "PUT /{key}/{value}", ok = "204" }
"#;

const SCENARIO: &str = "
about = 'Runs one program to its end.'
cluster = { nodes = 1, clients = 0 }
limits = { duration = '10m', probe = 0, available-within = '0s', stop-on-violation = true }
";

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
    DIFFERENCES.lines().skip(2).map(row).collect()
}

fn program() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let mut paths = test.ancestors().map(|directory| directory.join("examples/conformance"));
    paths.find(|path| path.is_file()).expect("`cargo test` builds the example")
}

fn observe_natively() -> Observations {
    let directory = tempfile::tempdir().unwrap();
    let output =
        Command::new(program()).current_dir(&directory).env("LC_ALL", "C").output().unwrap();
    parse(String::from_utf8(output.stdout).unwrap().lines())
}

struct Run {
    report: RunReport,
    log: Vec<String>,
}

fn simulate(directory: &Path, seed: u64) -> Run {
    let path = directory.join("conformance.toml");
    fs::write(&path, format!("command = [{:?}]{INTERFACE}", program())).unwrap();
    let server = Server::load(&path).unwrap();
    let scenario = squall_scenario::parse_scenario("test.toml", SCENARIO, &[])
        .unwrap_or_else(|error| panic!("{}", error.render(false)));

    let mut log = Vec::new();
    let report = server.run(&build_plan(&scenario, seed), None, &mut |event| {
        if let EventKind::Log { node: 1, text, .. } = &event.kind {
            log.push(text.to_string());
        }
    });
    Run { report, log }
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
    let directory = tempfile::tempdir().unwrap();
    let first = simulate(directory.path(), 1);
    let repeated = simulate(directory.path(), 1);
    assert_eq!((&first.log, first.report.hash), (&repeated.log, repeated.report.hash));
    for (seed, run) in [(1, first), (2, simulate(directory.path(), 2))] {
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
                for (label, shown, other) in
                    [("Linux ", expected, actual), ("Squall", actual, expected)]
                {
                    let lines =
                        shown.iter().enumerate().filter(|(at, line)| other.get(*at) != Some(line));
                    lines.for_each(|(_, line)| writeln!(problems, "  {label}  {line}").unwrap());
                }
            }
        }
    }
    assert!(problems.is_empty(), "fix these cases, or update differences.md:\n{problems}");
}
