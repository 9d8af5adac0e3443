//! Tests that a fault has one ID, in its scenario, in events and in filters.

use squall::trace::{Event, Query};
use squall::{Simulation, SimulationReport};

fn run(tables: &str) -> SimulationReport {
    let text = format!("about = 'A test.'\nlimits.duration = '4s'\ncluster.clients = 1\n{tables}");
    let scenario = squall::scenario::ScenarioSource::toml("ids", &text);
    Simulation::new(squall_bugs::built_in_node(), scenario).run(1).unwrap()
}

fn first<'a>(report: &'a SimulationReport, filter: &str) -> &'a Event {
    let query = Query::parse(filter).unwrap();
    report.events().iter().find(|event| query.matches(event)).expect(filter)
}

#[test]
fn filter_names_a_fault_as_its_file_does() {
    // The crash waits from the start of the run, so it comes first in the plan.
    for (key, id) in [("", "f2"), ("id = 'f9'", "f9"), ("id = 'cut-off-n2'", "cut-off-n2")] {
        let report = run(&format!(
            "[[fault]]
             pause = {{ at = '1s', for = '300ms', target = 'leader' }}
             [[fault]]
             {key}
             partition = {{ at = '2s', for = '1s', shape = 'isolate-n2' }}
             [[fault]]
             crash = {{ when = 'k:fault.end fault:{id}', for = '200ms', node = 'n3' }}"
        ));
        assert!(report.passed(), "{report}");
        assert_eq!(first(&report, "k:node.crash fault:f3").at, 3_000_000_000);

        let dropped = first(&report, &format!("k:msg.drop fault:{id}")).to_json();
        assert!(dropped.contains(&format!(r#""fault":"{id}""#)), "{dropped}");
    }
}

#[test]
fn repetitions_of_a_fault_have_the_ids_in_the_plan() {
    let report = run(
        "[[fault]]
         crash = { when = { event = 'k:raft.role role:leader', times = 2 }, for = '500ms', target = 'subject' }",
    );
    assert!(
        first(&report, "k:node.crash fault:f1").at < first(&report, "k:node.crash fault:f1-2").at
    );
}

#[test]
fn assertion_about_a_misspelled_fault_does_not_pass() {
    let report =
        run("fault = [{ id = 'cut', partition = { at = '1s', for = '1s', shape = 'isolate-n2' } }]
         assert = [{ never = 'k:msg.drop fault:cutt' }]");
    assert!(!report.passed() && report.to_string().contains("cutt does not exist"), "{report}");
}

#[test]
fn partition_shows_the_nodes_that_are_in_no_group() {
    let report = run("[[fault]]\npartition = { at = '1s', for = '1s', groups = [['n4', 'n5']] }");
    let start = first(&report, "k:fault.start").to_json();
    assert!(start.contains(r#""groups":[["n4","n5"],["n1"],["n2"],["n3"]]"#), "{start}");
}
