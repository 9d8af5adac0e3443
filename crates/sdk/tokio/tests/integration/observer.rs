//! Tests the environment and the events file that an observer finds, with lines that are written by hand.

use std::fs::File;
use std::io::Write;
use std::sync::{Arc, Mutex};

use squall_simulator::RunReport;
use squall_system::{Contract, NodeId, Output, ReadPath, Reply, Response};
use squall_tokio::{Application, BoxError, Node, Observer, TokioNode};
use squall_trace::EventKind;

use crate::script::{millis, plan};

/// Writes its lines half a second after its first start, and records its environment at every start.
#[derive(Clone, Default)]
struct Reporter {
    observer: Option<Observer>,
    lines: Vec<String>,
    environments: Arc<Mutex<Vec<String>>>,
}

impl Application for Reporter {
    type Config = Reporter;

    fn contract(config: &Reporter) -> Contract {
        config.observer.map_or(squall_tokio::CONTRACT, |observer| observer.contract(millis(100)))
    }

    fn environment(_: &Reporter, node: NodeId) -> Vec<(String, String)> {
        vec![("NAME".to_owned(), format!("n{node}"))]
    }

    async fn run(config: Reporter, node: Node) -> Result<(), BoxError> {
        let values = ["NAME", "SQUALL_RAFT_EVENTS", "SQUALL_SNAPSHOT_ENTRIES"].map(std::env::var);
        let values = values.map(|value| value.unwrap_or("-".to_owned()));
        config.environments.lock().unwrap().push(values.join(" "));

        node.serve_clients(|_| async {
            let response = Response::Output(Output::Value(None));
            Reply::Ok { response, index: 0, path: ReadPath::Log }
        });
        tokio::time::sleep(millis(500)).await;
        for line in config.lines.iter().filter(|_| node.incarnation() == 0) {
            let mut file = File::options().append(true).open(&values[1])?;
            writeln!(file, "{}", line.replace("ID", &values[0]))?;
        }
        std::future::pending().await
    }
}

fn run(config: &Reporter, scenario: &str) -> (RunReport, Vec<EventKind>) {
    let limits = "limits = { duration = '1s', recovery-deadline = '100ms' }";
    let plan = plan(&format!("{limits}\n{scenario}"), 0);
    let mut events = Vec::new();
    let report = squall_simulator::simulate::<TokioNode<Reporter>>(&plan, config, &mut |event| {
        events.push(event.kind.clone());
    });
    (report, events)
}

fn reporting(lines: &[&str]) -> Reporter {
    let lines = lines.iter().map(|line| line.to_string()).collect();
    Reporter { observer: Some(Observer::Openraft), lines, ..Reporter::default() }
}

const ONE_NODE: &str = "cluster = { nodes = 1, clients = 0 }";
const RECOVERED: &str = r#"{"raft":{"recovered":{"id":"ID","term":0,"vote":null,"commit":0,"first_index":1,"base_term":0,"snapshot_index":0}}}"#;
const FOLLOWER: &str = r#"{"raft":{"role":{"role":"follower","term":0,"leader":null}}}"#;

#[test]
fn environment_follows_the_contract_and_the_scenario() {
    for (observer, interval, expected) in [
        (None, 7, "n1 - -"),
        (Some(Observer::Openraft), 7, "n1 /dev/raft-events 7"),
        (Some(Observer::Openraft), 0, "n1 /dev/raft-events -"),
        (Some(Observer::RaftRs), 7, "n1 /dev/raft-events -"),
    ] {
        let config = Reporter { observer, ..Reporter::default() };
        run(&config, &format!("{ONE_NODE}\nnode.snapshot-every = {interval}"));
        assert_eq!(config.environments.lock().unwrap()[0], expected);
    }
    assert_eq!(std::env::var_os("NAME").filter(|name| name == "n1"), None);
}

#[test]
fn events_arrive_although_the_disk_fails() {
    let fault = "fault = [{ disk = { at = '1ms', for = '900ms', target = 'n1', what = 'io-error', chance = 1 } }]";
    let (_, events) = run(&reporting(&[RECOVERED, FOLLOWER]), &format!("{ONE_NODE}\n{fault}"));
    assert_eq!(events.iter().filter(|event| matches!(event, EventKind::Raft { .. })).count(), 2);
    assert!(events.iter().any(|event| matches!(event, EventKind::OwnId { id, .. } if id == "n1")));
}

#[test]
fn failed_assertion_and_shared_id_are_violations() {
    let has = |report: &RunReport, signature: &str| {
        report.verdict.violations().iter().any(|violation| violation.signature == signature)
    };

    let assertion = r#"{"assertion":{"name":"storage-contract","message":"no"}}"#;
    let (report, _) = run(&reporting(&[assertion]), ONE_NODE);
    assert!(has(&report, "sut/assertion#storage-contract"));

    let two_nodes = "cluster = { nodes = 2, clients = 0 }";
    let (report, _) = run(&reporting(&[RECOVERED]), two_nodes);
    assert!(!has(&report, "sut/assertion#unique-node-id"));
    let (report, _) = run(&reporting(&[&RECOVERED.replace("ID", "same")]), two_nodes);
    assert!(has(&report, "sut/assertion#unique-node-id"));
}

#[test]
fn logged_line_is_evidence_for_a_known_failure() {
    let log = r#"{"log":{"message":"the log was purged"}}"#;
    let assertion = r#"{"assertion":{"name":"gap","message":"no"}}"#;
    let known = "[[failure]]\nname = 'a'\nreason = 'b'\nsignatures = ['sut/assertion#gap']\n\
                 events = ['k:log \"was purged\"']";

    for (evidence, known_as) in [(log, Some("a")), (FOLLOWER, None)] {
        let config = reporting(&[RECOVERED, FOLLOWER, evidence, assertion]);
        let (report, _) = run(&config, &format!("{ONE_NODE}\n{known}"));
        let violations = report.verdict.violations();
        let gap = violations.iter().find(|found| found.signature == "sut/assertion#gap");
        assert_eq!(gap.unwrap().status.known_as(), known_as, "{violations:?}");
    }
}

#[test]
fn malformed_line_is_a_setup_error() {
    let (report, _) = run(&reporting(&["hello"]), ONE_NODE);
    assert!(report.setup_error.unwrap().contains("its Raft events can't be used"));
}

#[test]
fn observer_that_never_reports_is_a_setup_error() {
    let reading = "cluster = { nodes = 1, clients = 1 }\nworkload.mix = { get = 1 }";
    for scenario in [reading, ONE_NODE] {
        let (report, _) = run(&reporting(&[]), scenario);
        assert!(report.verdict.is_setup_error(), "{:?}", report.verdict);
        assert!(report.setup_error.unwrap().contains("no node has reported an event"));
    }

    let (report, _) = run(&reporting(&[RECOVERED, FOLLOWER]), reading);
    assert_eq!(report.setup_error, None);
}
