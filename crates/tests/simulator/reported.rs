//! Checks that the scenario language can reproduce the conditions of publicly reported incidents.
//!
//! Each scenario file starts with `# shows:` and `# never:` comments, which hold event filters that
//! its run must and must not match.
#![allow(clippy::disallowed_methods, reason = "this test reads scenarios")]

use std::fs;
use std::path::Path;

use squall_scenario::parse_scenario;
use squall_trace::{Query, text};

/// Parses the event filters on the lines that start with `mark`.
fn filters(file: &str, mark: &str) -> Vec<Query> {
    let lines = file.lines().filter_map(|line| line.strip_prefix(mark));
    lines
        .map(|line| Query::parse(line.trim()).unwrap_or_else(|problem| panic!("{problem}")))
        .collect()
}

/// Runs a scenario and returns its unmet expectations.
fn problems(name: &str, file: &str) -> Vec<String> {
    let scenario = match parse_scenario(name, file, &[]) {
        Ok(scenario) => scenario,
        Err(problems) => return vec![problems.render(false)],
    };
    let [mut wanted, never] = ["# shows:", "# never:"].map(|mark| filters(file, mark));
    let mut problems = Vec::new();
    if wanted.is_empty() {
        problems.push(format!("{name} has no `# shows:` line"));
    }
    let report = squall_bugs::run(&squall_simulator::build_plan(&scenario, 1), &mut |event| {
        wanted.retain(|query| !query.matches(event));
        for query in never.iter().filter(|query| query.matches(event)) {
            problems.push(format!(
                "{name}: the event {} matches the forbidden filter {}",
                text::format_event_line(event),
                query.as_str()
            ));
        }
    });
    problems
        .extend(wanted.iter().map(|query| format!("{name}: no event matches {}", query.as_str())));
    let missed = report.missed.iter().filter(|fault| !fault.optional);
    problems.extend(missed.map(|fault| format!("{name}: {}", fault.message())));
    problems
}

#[test]
fn reported_incidents_can_be_reproduced() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("simulator/reported");
    let files = fs::read_dir(directory).expect("the directory exists");
    let mut paths: Vec<_> =
        files.map(|file| file.expect("the directory is readable").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    paths.sort();
    assert!(paths.len() > 15, "{} scenarios", paths.len());
    let found = paths.iter().flat_map(|path| {
        let name = path.file_name().expect("a file has a name").to_string_lossy();
        problems(&name, &fs::read_to_string(path).expect("the scenario file is readable"))
    });
    let found: Vec<String> = found.collect();
    assert!(found.is_empty(), "{}", found.join("\n"));
}
