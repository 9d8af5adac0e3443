//! Runs the programs that must observe the same faults in process as they do in a server.

use squall_portable::faults::{CASES, Case, Machine, run};

use crate::script::script;

#[test]
fn faults_show_as_on_linux() {
    for Case { program, scenario, expected } in CASES {
        let case = script(async |node, log| {
            let directory = node.data_dir().to_owned();
            let log = Box::new(move |line: String| log.push(line));
            Ok(run(program, Machine { id: node.id(), directory, log }).await?)
        });
        let log = case.nodes(2).set(scenario).log();
        assert_eq!(log[..expected.len().min(log.len())], **expected, "{program}: {scenario}");
    }
}
