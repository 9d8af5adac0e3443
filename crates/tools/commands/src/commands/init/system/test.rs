//! Runs 20 seeds of the `basic` scenario. Set `SQUALL_SEEDS=1000` to run more.

#[test]
fn basic_scenario_passes() {
    squall::test(my_raft::sut(), "basic", 20);
}

/// Runs the regression tests that `corpus add` has saved.
#[test]
fn fixed_bugs_stay_fixed() {
    squall::test_corpus(my_raft::sut());
}
