//! Tests of what a run may and may not learn about its host.

use super::*;

#[test]
fn calls_that_depend_on_the_host_do_not_change_a_run() {
    let hash = |seed, count| run(&fixture(&["search", count]), seed, "", &[]).report.hash;
    for seed in 1..=3 {
        assert_eq!(hash(seed, "0"), hash(seed, "7"));
    }
}
