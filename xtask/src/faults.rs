//! Does every fault happen? Counts each over many seeds of `swarm`, and where that does not have
//! it, in the first other scenario that does; names the tests that show what it does.

use std::collections::BTreeMap;

use squall_scenario::{Fault, Plan, Scenario, ShownBy};
use squall_trace::Kind;

use crate::soak;

/// Seeds of a scenario other than `swarm` that are tried for a fault.
const OTHER_SEEDS: u64 = 10;

/// How often each fault happened, by its name.
type Counts = BTreeMap<String, u64>;

/// Every fault with the tests that show it: kinds of faults and their variants, and what strikes a
/// message or an operation of a disk.
fn faults() -> Vec<(String, &'static [ShownBy])> {
    let kinds = squall_scenario::FAULTS.iter().flat_map(|kind| {
        let variants = (kind.variants)().into_iter();
        let names: Vec<String> =
            variants.map(|variant| format!("{} {variant}", kind.name)).collect();
        let names = if names.is_empty() { vec![kind.name.to_owned()] } else { names };
        names.into_iter().map(|name| (name, kind.shown_by))
    });
    let counted = squall_testbed::Counters::FAULTS.iter();
    kinds
        .chain(counted.map(|(name, shown_by)| ((*name).to_owned(), std::slice::from_ref(shown_by))))
        .collect()
}

/// Prints the table. Fails if a fault never happens.
pub(crate) fn table(seeds: u64) -> Result<String, String> {
    let mut scenarios = Vec::new();
    for path in soak::files() {
        scenarios.push(soak::load(&path)?);
    }
    // `swarm` first; the others are asked only for what it lacks.
    scenarios.sort_by_key(|scenario| (scenario.name != "swarm", scenario.name.clone()));
    let faults = faults();
    let mut found: BTreeMap<String, (String, u64)> = BTreeMap::new();
    for scenario in &scenarios {
        if faults.iter().all(|(name, _)| found.contains_key(name)) {
            break;
        }
        let seeds = if scenario.name == "swarm" { seeds } else { OTHER_SEEDS };
        for (name, count) in count(scenario, seeds) {
            found.entry(name).or_insert((scenario.name.clone(), count));
        }
    }
    println!("{:<28} {:>9}  {:<16} shown by", "fault", "times", "scenario");
    let mut missing = Vec::new();
    for (name, shown_by) in &faults {
        let (scenario, count) = found.get(name).cloned().unwrap_or_default();
        let tests = shown_by.iter().map(|by| format!("{}: {}", by.file, by.test));
        let tests = tests.collect::<Vec<_>>().join(", ");
        println!("{name:<28} {count:>9}  {scenario:<16} {tests}");
        if count == 0 {
            missing.push(format!("{name} never happens"));
        }
    }
    match missing.is_empty() {
        true => Ok(format!("faults: all {} happen, {seeds} seeds of swarm", faults.len())),
        false => Err(format!("faults: {}", missing.join("\n        "))),
    }
}

/// What happened in the seeds from 0.
fn count(scenario: &Scenario, seeds: u64) -> Counts {
    let mut counts = Counts::new();
    for seed in 0..seeds {
        let plan = squall_testbed::plan(scenario, seed);
        let report = squall_bugs::run(&plan, &mut |event| observe(&plan, &event.kind, &mut counts));
        for (counter, count) in report.counters.each().into_iter().filter(|(_, count)| *count > 0) {
            *counts.entry(counter.to_owned()).or_default() += count;
        }
    }
    counts
}

/// A crash counts when the node is down, anything else when the nemesis reports its beginning.
fn observe(plan: &Plan, kind: &Kind, counts: &mut Counts) {
    let (number, is_crash) = match kind {
        Kind::FaultStart { fault, .. } => (*fault, false),
        Kind::Crash { fault, .. } => (*fault, true),
        _ => return,
    };
    let Some(planned) = plan.faults.get((number as usize).wrapping_sub(1)) else { return };
    let fault = &planned.fault;
    if is_crash == matches!(fault, Fault::Crash(_) | Fault::CrashLoop(_) | Fault::Restart(_)) {
        // Where a kind has variants, they are counted instead of it.
        let variants = fault.variants().into_iter();
        let names = variants.map(|variant| format!("{} {variant}", fault.kind()));
        for name in names.chain([fault.kind().to_owned()]) {
            *counts.entry(name).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process;

    #[test]
    fn every_fault_is_shown_by_tests_that_exist() {
        for ShownBy { file, test } in faults().into_iter().flat_map(|(_, shown_by)| shown_by) {
            let text = std::fs::read_to_string(process::root().join(file)).unwrap_or_default();
            assert!(text.contains(&format!("fn {test}(")), "{file} has no test {test}");
        }
    }
}
