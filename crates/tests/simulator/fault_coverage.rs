//! Checks that the built-in scenarios inject every fault that Squall supports.

use std::collections::BTreeSet;

use squall_scenario::{DiskFaultKind, FAULTS, Fault, Plan};
use squall_trace::EventKind;

use crate::runs::scenarios;

/// The number of seeds to try per scenario before concluding that it never injects a given fault.
const MAX_SEEDS: u64 = 500;

/// The names of the counters for faults that affect individual messages and files.
const COUNTERS: [&str; 7] = [
    "lost-dir-entries",
    "messages-lost",
    "messages-corrupted",
    "messages-refused",
    "messages-overflowed",
    "messages-duplicated",
    "messages-reordered",
];

/// Returns `kind`, followed by `"{kind} {variant}"` for each of the fault's `variants`.
fn names(kind: &str, variants: Vec<&str>) -> Vec<String> {
    let variants = variants.into_iter().map(|variant| format!("{kind} {variant}"));
    [kind.to_owned()].into_iter().chain(variants).collect()
}

/// Returns the planned fault that took effect in this event, if any.
fn fired<'a>(plan: &'a Plan, event: &EventKind) -> Option<&'a Fault> {
    let (EventKind::FaultStart { fault, .. } | EventKind::Crash { fault: Some(fault), .. }) = event
    else {
        return None;
    };
    let fault = &plan.faults.iter().find(|planned| planned.event_id() == *fault)?.fault;
    // A crash that waits for an effect can start without ever firing.
    let is_crash = matches!(fault, Fault::Crash(_) | Fault::CrashLoop(_) | Fault::Restart(_));
    (is_crash == matches!(event, EventKind::Crash { .. }) || is_graceful(fault)).then_some(fault)
}

/// Returns `true` for a graceful stop, which normally ends in an exit instead of a crash.
fn is_graceful(fault: &Fault) -> bool {
    fault.variants().contains(&"stop")
}

#[test]
fn every_fault_fires_in_a_built_in_scenario() {
    let kinds = FAULTS.iter().flat_map(|spec| names(spec.kind.name(), (spec.variants)()));
    let disk = DiskFaultKind::ALL.map(|kind| format!("disk-{}", kind.name()));
    let mut missing: BTreeSet<String> =
        kinds.chain(disk).chain(COUNTERS.map(str::to_owned)).collect();
    // No built-in scenario loops graceful stops. The tests of stops cover that combination.
    missing.remove("crash-loop stop");
    // Only servers have tasks and threads, and their tests cover them.
    missing.remove("thread-stall");
    missing.remove("task");

    let scenarios = scenarios();
    let seeds = (0..MAX_SEEDS).flat_map(|seed| scenarios.iter().map(move |one| (one, seed)));
    for (scenario, seed) in seeds {
        let plan = squall_simulator::build_plan(scenario, seed);
        // Runs are expensive, so skip those whose plan offers nothing new. `swarm` always runs,
        // because some of the counted faults come from its `[net]` and `[disk]` settings.
        let mut planned = plan.faults.iter().flat_map(|planned| match &planned.fault {
            Fault::Disk(disk) => vec![format!("disk-{}", disk.fault.kind.name())],
            fault => names(fault.kind().name(), fault.variants()),
        });
        if scenario.name != "swarm" && !planned.any(|name| missing.contains(&name)) {
            continue;
        }
        let report = squall_bugs::run(&plan, &mut |event| {
            if let Some(fault) = fired(&plan, &event.kind) {
                for name in names(fault.kind().name(), fault.variants()) {
                    missing.remove(&name);
                }
            }
        });
        for (counter, _) in report.counters.entries().into_iter().filter(|(_, count)| *count > 0) {
            missing.remove(counter);
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("these faults never fired in {MAX_SEEDS} seeds of any scenario: {missing:?}");
}
