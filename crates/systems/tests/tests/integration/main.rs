//! Tests of complete simulation runs. They form one binary, because linking takes longer than most
//! of them.

mod async_persist;
mod calls;
mod certify;
mod contract;
mod disks;
mod engine;
mod exercised;
mod explore;
mod fault_coverage;
mod final_keys;
mod forward;
#[path = "../../../../systems/cli/examples/keeper/keeper.rs"]
mod keeper;
mod livelock;
mod liveness;
mod long;
mod missed;
mod pictures;
mod releases;
mod reported;
mod runs;
mod settings;
mod shelf;
mod shrink;
mod storm;
mod stranger;
mod walogs;
