//! Tests of complete simulation runs. They form one binary, because linking takes longer than most
//! of them.

mod application_macros;
mod assertions;
mod async_persist;
mod availability;
mod calls;
mod conditions;
mod contract;
mod custom_system;
mod disks;
mod fault_coverage;
mod fault_ids;
mod faults;
mod final_keys;
mod forward;
mod hostile;
mod links;
mod livelock;
mod liveness;
mod load;
mod missed;
mod node_model;
mod partial_reports;
mod partial_service;
mod random_scenarios;
mod recovering;
mod replica;
mod reported;
mod resources;
mod retries;
mod routes;
mod runs;
mod scripted;
mod seats;
mod settings;
mod shrink;
mod subprocess_exits;
mod swarm;
mod tested;
mod timers;

/// Multiplies the size of a randomized test by `SQUALL_TEST_SCALE`, which defaults to 1.
#[expect(clippy::disallowed_methods, reason = "the variable is read outside the simulation")]
fn scaled(size: u64) -> u64 {
    let Ok(scale) = std::env::var("SQUALL_TEST_SCALE") else { return size };
    size * scale.parse::<u64>().expect("SQUALL_TEST_SCALE must be a positive integer")
}

/// Returns the names of the exemptions that have applied in a run.
fn exemptions(report: &squall_simulator::RunReport) -> Vec<&'static str> {
    report.exemptions().into_keys().map(squall_trace::Exemption::name).collect()
}

/// Describes the health checks that a run could not test.
fn gaps(report: &squall_simulator::RunReport) -> Vec<String> {
    let gaps = report.health.iter().filter(|assessment| assessment.result.is_gap());
    gaps.map(ToString::to_string).collect()
}
