//! Descriptions of the `replicated-fixture` example with one of its defects. The table of bugs and
//! contexts, in the tests of `squall-cli`, runs each of them.

use super::{example_path, trial_error};

const DESCRIPTION: &str = include_str!("../../examples/replicated-fixture/fixture.toml");
const PROXY: &str = include_str!("../../examples/replicated-fixture/proxy.toml");

pub(super) fn description(defect: &str) -> String {
    let proxy = if defect.starts_with("proxy-") { PROXY } else { "" };
    format!("env.DEFECTS = '{defect}'\n{DESCRIPTION}{proxy}")
        .replace("./replicated-fixture", &example_path("replicated-fixture"))
}

/// Describes a single node with a defect, whose trial is much shorter than that of a cluster.
pub(super) fn single_node_with(defect: &str) -> String {
    format!("single-node = true\n{}", description(defect))
}

#[test]
fn trial_rejects_a_task_that_always_fails() {
    let error = trial_error(&single_node_with("broken-task"));
    assert!(error.contains("[tasks.compact] did not succeed"), "{error}");
}
