//! The built-in scenarios, which are embedded in the binary so that `squall run chaos` works in any
//! directory. A local scenario file with the same name takes precedence.
//!
//! These scenarios were tuned for the built-in node, so their coverage and timing requirements are
//! dropped for other systems.

use squall_scenario::{KnownFailure, RecoveryBounds, Scenario, stretch_scenario};
use squall_system::{Contract, PortableSettings, Support};
use squall_trace::{CheckId, SignaturePattern};

/// The name and TOML source of each built-in scenario, sorted by name. The build script generates
/// this list.
pub const ALL: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/built_in.rs"));

/// Returns the TOML source of a built-in scenario.
pub fn source_text(stem: &str) -> Option<&'static str> {
    ALL.iter().find(|(known, _)| *known == stem).map(|(_, text)| *text)
}

/// Returns whether `bytes` is an unmodified copy of a built-in scenario.
pub fn is_built_in_source(bytes: &[u8]) -> bool {
    ALL.iter().any(|(_, text)| text.as_bytes() == bytes)
}

/// Returns whether a built-in scenario has a key with this name. Copies of these scenarios set options
/// of the built-in node, which other systems skip.
pub fn mentions_key(key: &str) -> bool {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-';
    let assignments = ALL.iter().flat_map(|(_, text)| text.split('='));
    assignments
        .filter_map(|before| before.trim_end_matches([' ', '"']).rsplit(is_separator).next())
        .any(|name| name == key)
}

/// Returns the `text` of a built-in scenario, stretched to the election timeout that a system's
/// `contract` fixes. Returns `None` if the scenario suits the system as it is.
pub fn stretched(text: &[u8], contract: &Contract) -> Option<Vec<u8>> {
    let Support::Fixed(timeout) = contract.settings.election_timeout else { return None };
    if timeout <= PortableSettings::default().election_timeout() {
        return None;
    }
    Some(stretch_scenario(&String::from_utf8_lossy(text), timeout, None).into_bytes())
}

/// Removes the requirements that only apply to the built-in node: coverage points and recovery
/// time bounds.
///
/// If the scenario expects a failure, it is changed to allow any failure but not to require one.
pub fn relax_expectations(scenario: &mut Scenario) {
    scenario.required_coverage.clear();
    scenario.recovery = RecoveryBounds::default();
    if std::mem::take(&mut scenario.expect).must_fail {
        let reason = "The scenario breaks an assumption of Raft, so any check may fail.";
        let anything = vec![SignaturePattern::any_of(CheckId::ALL)];
        scenario.add_known_failures(vec![KnownFailure::new("unsafe-scenario", reason, anything)]);
    }
}

/// Returns the file name to use for a built-in scenario in error messages.
pub fn display_file_name(stem: &str) -> String {
    format!("built-in/{stem}.toml")
}

#[cfg(test)]
mod tests {
    use squall_system::SettingsSupport;

    use super::*;
    use crate::Sut;
    use crate::scenario::ScenarioSource;

    #[test]
    fn built_in_scenarios_are_stretched_to_a_long_fixed_election_timeout() {
        let load = |source: ScenarioSource, election_timeout| {
            let settings = SettingsSupport { election_timeout, ..SettingsSupport::UNKNOWN };
            let contract = Contract { settings, ..Contract::MINIMAL };
            let sut = Sut::with_runner("fixed", "1", move |_| contract, |_, _| unreachable!());
            source.load(&sut).unwrap()
        };
        let tenfold = Support::Fixed(10 * PortableSettings::default().election_timeout());

        for (name, text) in ALL {
            let usual = load((*name).into(), Support::Honored);
            let stretched = load((*name).into(), tenfold);
            if usual.draws.is_empty() {
                assert_eq!(stretched.limits.duration, 10 * usual.limits.duration, "{name}");
                assert_eq!(stretched.workload.op_timeout, 10 * usual.workload.op_timeout, "{name}");
            }
            assert_eq!(stretched.net, usual.net, "{name}");

            // Nothing is shortened, and the user's own scenarios stay as they are.
            assert_eq!(load((*name).into(), Support::Fixed(1)).limits, usual.limits, "{name}");
            let edited = ScenarioSource::toml(name, &format!("{text}\n# Edited."));
            assert_eq!(load(edited, tenfold).limits, usual.limits, "{name}");
        }
    }

    #[test]
    fn every_scenario_file_is_embedded() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../scenarios");
        let entries = std::fs::read_dir(directory).expect("cannot read the scenarios directory");
        let mut seen = 0;
        for path in entries.flatten().map(|entry| entry.path()) {
            let name = path
                .file_name()
                .expect("a directory entry has a name")
                .to_string_lossy()
                .into_owned();
            let Some(stem) = name.strip_suffix(".toml") else { continue };
            let text = std::fs::read_to_string(&path).expect("cannot read the scenario");
            assert_eq!(source_text(stem), Some(text.as_str()), "{name}");
            seen += 1;
        }
        assert_eq!(ALL.len(), seen);
    }
}
