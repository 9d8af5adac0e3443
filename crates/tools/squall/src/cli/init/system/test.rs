//! Seeds of a storm, as a test. `SQUALL_SEEDS=1000 cargo test --release` runs more of them.

#[test]
fn storm() {
    squall::test(my_raft::sut(), "storm", 20);
}
