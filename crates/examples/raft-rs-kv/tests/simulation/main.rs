//! Runs the application in Squall's built-in scenarios. Set `SQUALL_SEEDS=100` to run more seeds.

mod sut;

const SEEDS: u64 = 1;

#[test]
fn survives_crashes() {
    squall::test(sut::sut::<raft_rs_kv::FileBackend>(), "crashes", SEEDS);
}

#[test]
fn survives_membership_changes() {
    squall::test(sut::sut::<raft_rs_kv::FileBackend>(), "membership-storm", SEEDS);
}
