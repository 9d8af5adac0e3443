//! Runs the programs that must observe the same faults in a server as they do in process.

use squall_portable::faults::{CASES, Case};

use super::{INTERFACE, example_path, load, short_plan, simulate};

#[test]
fn faults_show_as_on_linux() {
    let path = example_path("faults-fixture");
    let settings = [("cluster.nodes", "2"), ("cluster.clients", "0"), ("limits.duration", "2s")];
    for Case { program, scenario, expected } in CASES {
        let server = load(&format!("command = ['{path}', '{program}', '{{id}}']{INTERFACE}"));
        let run = simulate(&server.unwrap(), &short_plan(1, scenario, &settings));

        // Only one of the nodes logs anything.
        let lines = run.log.iter().chain(run.other_logs.iter().map(|(_, line)| line));
        assert_eq!(Vec::from_iter(lines.take(expected.len())), *expected, "{program}: {scenario}");
    }
}
