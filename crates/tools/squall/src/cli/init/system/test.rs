//! Runs 20 seeds of the `storm` scenario. To run more, use `SQUALL_SEEDS=1000 cargo test
//! --release`.

#[test]
fn basic_scenario_passes() {
    squall::test(my_raft::sut(), "basic", 20);
}
