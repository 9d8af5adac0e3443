//! Tests of the subprocesses that end after a disk error, instead of responding with `halt`.

use std::sync::Arc;

use serde_json::json;
use squall::{Simulation, SimulationReport, Sut};
use squall_subprocess::{SubprocessCommand, SubprocessConfig, SubprocessNode, SystemDescription};

/// A node that keeps appending to its log, and runs its second argument when that fails.
const SCRIPT: &str = r#"
    read -r line; case $line in *describe*) echo "$1"; exit;; esac
    echo '{"turn":0,"effects":[{"set_timer":{"name":"t","after":10000000,"periodic":true}}]}'
    turn=0
    while read -r line; do
        case $line in *disk_failed*) eval "$2";; esac
        turn=$((turn + 1))
        echo '{"turn":'$turn',"effects":[{"append":{"path":"wal","data":"AA=="}}]}'
    done"#;

/// Runs a node that responds to a full disk with a shell `command`, and lists the `declared` exits.
fn run(command: &str, declared: &[&str]) -> SimulationReport {
    let description =
        json!({ "name": "sh", "version": "1", "restart": "durable", "disk_error_exits": declared });
    let arguments = ["-c", SCRIPT, "sh", &description.to_string(), command].map(str::to_owned);
    let program = SubprocessCommand::new("sh", arguments.into());
    let description = Arc::new(SystemDescription::query(program).unwrap());
    let sut = Sut::new::<SubprocessNode>("sh", "1", move |scenario| SubprocessConfig {
        description: Arc::clone(&description),
        settings: scenario.node_settings(),
        bug: None,
    });

    let fault = "[{ disk = { at = '50ms', for = '20ms', node = 'n1', what = 'full', room = 0 } }]";
    let simulation = Simulation::new(sut, "steady").set("cluster.nodes", 1);
    simulation.set("limits.duration", "200ms").set("fault", fault).run(0).unwrap()
}

/// Returns the remarks on the node's crash, or `None` if its exit was exempt.
fn remarks(report: &SimulationReport) -> Option<&[String]> {
    let crash = report.violations().iter().find(|found| found.signature == "sut/panic");
    let mut exemptions = report.applied_exemptions().iter();
    let is_exempt = exemptions.any(|applied| applied.exemption.name() == "disk-error-exit");
    assert_ne!(crash.is_some(), is_exempt, "{report}");
    crash.map(|crash| &*crash.remarks)
}

#[test]
fn exit_that_names_the_error_is_exempt() {
    assert_eq!(remarks(&run("echo 'cannot append: ENOSPC' >&2; exit 1", &[])), None);
}

#[test]
fn other_exit_needs_the_declaration_that_its_failure_prints() {
    let command = "echo 'the log is unusable' >&2; exit 1";
    let report = run(command, &[]);
    let (_, declaration) = remarks(&report).unwrap()[0].split_once("disk_error_exits: ").unwrap();
    let declared: Vec<&str> = serde_json::from_str(declaration).unwrap();

    assert_eq!(remarks(&run(command, &declared)), None);
    assert!(remarks(&run("echo 'the vote is lost' >&2; exit 1", &declared)).is_some());
}

#[test]
fn mistake_of_the_program_always_fails() {
    for command in ["echo 'KeyError: ENOSPC' >&2; exit 1", "echo ENOSPC >&2; kill -SEGV $$"] {
        let report = run(command, &["the process ended*"]);
        assert_eq!(remarks(&report), Some(&[][..]), "{command}");
    }
}
