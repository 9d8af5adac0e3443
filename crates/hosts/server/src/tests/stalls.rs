//! Tests of the recovery deadline.

use super::operator::scripted;
use super::{description, load, run};
use crate::Server;

/// Loads a server that takes this many seconds to start again after the final power failure.
fn slow_server(seconds: u32, keys: &str) -> Server {
    scripted(&format!("[ -e once ] && sleep {seconds}; : > once; sync; exec FIXTURE rename"), keys)
}

#[test]
fn description_sets_the_deadline_unless_the_scenario_does() {
    let server = slow_server(6, "settle = '2s'");
    let late = run(&server, 1, "", &[]);
    assert!(late.message().contains("after 2.000s (the `settle` deadline)"), "{}", late.message());
    assert_eq!(run(&server, 1, "", &[("limits.settle", "9s")]).signature(), "Pass");

    let error = load(&format!("settle = 'soon'\n{}", description(&[]))).unwrap_err().to_string();
    assert!(error.contains("invalid recovery deadline `soon`"), "{error}");
}

#[test]
fn longer_wait_tells_a_slow_cluster_from_a_stuck_one() {
    let text = "about = 'A test.'\ncluster = { nodes = 1, clients = 0 }\nlimits.duration = '100ms'";
    let scenario = squall_scenario::parse_scenario("test.toml", text, &[]).unwrap();
    let plan = squall_simulator::build_plan(&scenario, 1);
    let examine = |seconds| slow_server(seconds, "settle = '2s'").examine_stall(&plan);

    // The conditions become ideal after 2 s, and the wait is counted from there.
    let slow = examine(6).unwrap();
    assert!(slow.contains("recovered after 5s") && slow.contains("`settle = \"10s\"`"), "{slow}");

    let stuck = examine(999).unwrap();
    assert!(stuck.contains("still stuck after 600s"), "{stuck}");
    assert_eq!(examine(0), None);
}
