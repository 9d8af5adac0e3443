//! Shrinking passes that simplify scenario options.

use serde_json::Value;
use squall_scenario::{Limits, Scenario, Workload, parse_scenario};
use squall_system::options::{Delay, MICROSECOND, MILLISECOND};

use super::{Search, ShrinkCandidate};

/// The sections whose options are reset to their defaults.
const SECTIONS: [&str; 5] = ["net", "disk", "node", "workload", "allow"];

/// Tries to reset each section of the scenario to its defaults, falling back to one option at a
/// time. Afterward, tries fixed latencies.
pub(super) fn simplify(search: &mut Search<'_>) {
    search.pass = "options";

    remove_workload(search);

    let mut defaults = Scenario::default();
    defaults.workload.external_clients = search.best.candidate.scenario.workload.external_clients;
    // Another seed may need this limit, even if the best run doesn't.
    defaults.allow.first_start = search.best.candidate.scenario.allow.first_start;
    let defaults = defaults.to_json_document();
    for section in SECTIONS {
        let whole = |document: &mut Value| document[section] = defaults[section].clone();
        if attempt(search, whole) {
            continue;
        }
        for (key, value) in defaults[section].as_object().into_iter().flatten() {
            attempt(search, |document| document[section][key] = value.clone());
        }
    }

    // A system-specific option has its default when it is absent.
    for (key, _) in search.best.candidate.scenario.system_options.clone().iter() {
        attempt(search, |document| {
            document["node"].as_object_mut().expect("[node] is a table").remove(key);
        });
    }

    let buggify = Scenario::default().cluster.buggify;
    search.attempt_change(|scenario| scenario.cluster.buggify = buggify);

    // Fixed latencies make the messages in a trace easier to follow. Those of a black box can't be
    // read, so they would only be three more keys.
    if search.contract.is_black_box {
        return;
    }

    let steady = |scenario: &mut Scenario| {
        scenario.net.delay = Delay::Fixed(5 * MILLISECOND);
        scenario.disk.sync = Delay::Fixed(MILLISECOND);
        scenario.disk.write = Delay::Fixed(20 * MICROSECOND);
    };
    search.attempt_change(steady);
}

/// Tries to leave out the system's own workload. A case that doesn't need it survives its removal.
pub(super) fn remove_workload(search: &mut Search<'_>) {
    search.attempt_change(|scenario| scenario.workload.external_clients = 0);
}

/// Resets the options of a server's scenario that have no effect on its runs.
pub(super) fn reset_unused(scenario: &mut Scenario) {
    let defaults = Scenario::default();

    // The faults have already been drawn, and a server has its own timers and snapshots.
    scenario.allow.swarm_share = defaults.allow.swarm_share;
    scenario.node = defaults.node;
    scenario.limits.events_max = Limits::default_events_max(scenario.limits.duration);
    scenario.limits.steps_max = Limits::default_steps_max(scenario.limits.duration);

    // A script replaces the generator of operations.
    if !scenario.workload.script.is_empty() {
        let Workload { pace, keys, distribution, mix, readers, roam, .. } = defaults.workload;
        let workload = scenario.workload.clone();
        scenario.workload = Workload { pace, keys, distribution, mix, readers, roam, ..workload };
    }
}

/// Applies `change` to the serialized best scenario, and tries the result if it is different and
/// still valid.
fn attempt(search: &mut Search<'_>, change: impl FnOnce(&mut Value)) -> bool {
    let best = &search.best.candidate;
    let mut document = best.scenario.to_json_document();
    let before = document.clone();
    change(&mut document);
    if document == before {
        return false;
    }

    let name = &best.scenario.name;
    let Ok(scenario) = parse_scenario(name, &document.to_string(), &[]) else { return false };
    search.attempt(ShrinkCandidate { scenario, seed: search.best.candidate.seed })
}
