//! Labels a run with the random choices that its seed made, so that failures can be correlated with
//! them.
//!
//! A *knob* is a label such as `crash` (that swarm fault was enabled), `links loss=upper-half` or
//! `crash target=leader`. Two seeds rarely sample the same number, so a numeric value is reduced to
//! the half of its range that it falls in.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use squall_scenario::{Plan, fault_to_json};

/// The fault parameters that hold a node ID. They are left out of a run's labels, because node IDs
/// aren't comparable across runs.
const NODE_PARAMETERS: [&str; 2] = ["node", "to"];

/// Returns a label for each random choice in a run's plan, such as `crash target=leader`.
#[must_use]
pub fn enabled_knobs(plan: &Plan) -> BTreeSet<String> {
    let mut knobs = sampled_knobs(plan);
    for fault in &plan.faults {
        let Value::Object(document) = fault_to_json(fault) else { continue };
        for (kind, fields) in document.iter().filter(|(key, _)| *key != "id") {
            for (key, value) in fields.as_object().into_iter().flatten() {
                if let Some(word) = value.as_str()
                    && is_word(word)
                    && !NODE_PARAMETERS.contains(&key.as_str())
                {
                    knobs.insert(format!("{kind} {key}={word}"));
                }
            }
        }
    }
    knobs
}

/// Returns labels for the plan's random choices: the sampled scenario settings, the enabled
/// `[[swarm]]` faults, and whether each sampled number is in the lower or upper half of its range.
fn sampled_knobs(plan: &Plan) -> BTreeSet<String> {
    let sampled: BTreeMap<&str, u64> =
        plan.knobs.iter().map(|(name, value)| (name.as_str(), *value)).collect();
    let settled = plan.knobs.iter().filter(|(name, _)| name.contains('='));
    let mut knobs: BTreeSet<String> = settled.map(|(name, _)| name.clone()).collect();

    for (entry, swarm) in plan.scenario.swarm.iter().enumerate() {
        let name = plan.scenario.swarm_entry_name(entry);
        if sampled.get(&*name) != Some(&1) {
            continue;
        }

        for (strength, (min, max)) in swarm.knob_ranges() {
            let Some(value) = sampled.get(&*format!("{name}.{strength}")) else { continue };
            if min >= max {
                continue;
            }
            let half = match *value < min + (max - min).div_ceil(2) {
                true => "lower-half",
                false => "upper-half",
            };
            knobs.insert(format!("{name} {strength}={half}"));
        }
        knobs.insert(name);
    }
    knobs
}

fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a plan as if its seed had sampled the given values.
    fn plan(sampled: &[(&str, u64)]) -> Plan {
        let text = "about = 'A test.'\n[[swarm]]\nlinks = { on = 0.5, every = ['1s', '3s'], \
                    for = '100ms', loss = [0.1, 0.3] }\n[[swarm]]\nlinks = { every = '1s', \
                    for = '100ms', reorder = [0, '1ppm'] }\n[[fault]]\n\
                    crash = { at = '1s', for = '1s', target = 'leader', how = 'power' }\n";
        let scenario =
            squall_scenario::parse_scenario("test", text, &[]).expect("the scenario is valid");
        let knobs = sampled.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect();
        Plan { seed: 1, faults: scenario.faults.clone(), scenario, knobs }
    }

    fn links(sampled: &[(&str, u64)]) -> Vec<String> {
        let all = enabled_knobs(&plan(sampled));
        all.into_iter().filter(|knob| knob.starts_with("links")).collect()
    }

    #[test]
    fn sampled_range_is_labeled_by_half() {
        let sampled = [("links", 1), ("links.every", 1_999_999_999), ("links.loss", 200_000)];
        assert_eq!(links(&sampled), ["links", "links every=lower-half", "links loss=upper-half"]);
        // A constant gets no label, but even a two-value range has two halves.
        for (value, half) in [(0, "lower-half"), (1, "upper-half")] {
            let sampled =
                [("links-2", 1), ("links-2.every", 1_000_000_000), ("links-2.reorder", value)];
            assert_eq!(links(&sampled), ["links-2".to_owned(), format!("links-2 reorder={half}")]);
        }
    }

    #[test]
    fn sampled_settings_are_labeled() {
        let all = enabled_knobs(&plan(&[("cluster.nodes=3", 1), ("links", 0)]));
        assert!(all.contains("cluster.nodes=3") && !all.contains("links"), "{all:?}");
    }

    #[test]
    fn disabled_faults_have_no_label() {
        assert_eq!(links(&[("links", 0), ("links-2", 0)]), [""; 0]);
    }

    #[test]
    fn fault_parameters_are_labeled() {
        let all = enabled_knobs(&plan(&[]));
        assert!(all.contains("crash target=leader") && all.contains("crash how=power"), "{all:?}");
    }
}
