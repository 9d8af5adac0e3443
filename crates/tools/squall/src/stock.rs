//! The stock scenarios: the files of the repository's `scenarios/`, which are part of the program.
//! An installed `squall run chaos` needs no file. A file of the user with the same stem goes first.
//!
//! They were written for the store of this project. What they demand of it beyond correct answers is
//! not asked of another system.

use squall_scenario::{Expect, RecoveryBounds, Scenario};

/// Stem and text of each, by stem. `build.rs` collects them, so that none is forgotten.
pub(crate) const ALL: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/stock.rs"));

/// The text of a stock scenario.
pub(crate) fn named(stem: &str) -> Option<&'static str> {
    ALL.iter().find(|(known, _)| *known == stem).map(|(_, text)| *text)
}

/// Whether a file is one of them, unchanged.
pub(crate) fn holds(bytes: &[u8]) -> bool {
    ALL.iter().any(|(_, text)| text.as_bytes() == bytes)
}

/// Removes from a stock scenario what another system need not do: reach required situations,
/// recover within bounds, and fail in time in a world that breaks its contract. Any failure in such
/// a world is expected.
pub(crate) fn demand_less(scenario: &mut Scenario) {
    scenario.require.clear();
    scenario.recovery = RecoveryBounds::default();
    if let Expect::Fail { signatures, within } = &mut scenario.expect {
        *signatures = squall_testbed::checks().map(|(check, _)| format!("{check}/*")).collect();
        *within = u32::MAX.into();
    }
}

/// What is printed where the name of its file would be.
pub(crate) fn file(stem: &str) -> String {
    format!("built-in/{stem}.toml")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_of_the_repository_is_in_the_program() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../scenarios");
        let entries = std::fs::read_dir(directory).expect("the repository has scenarios");
        let mut seen = 0;
        for path in entries.flatten().map(|entry| entry.path()) {
            let name = path.file_name().expect("a file").to_string_lossy().into_owned();
            let Some(stem) = name.strip_suffix(".toml") else { continue };
            let text = std::fs::read_to_string(&path).expect("it can be read");
            assert_eq!(named(stem), Some(text.as_str()), "{name}");
            seen += 1;
        }
        assert_eq!(ALL.len(), seen);
    }
}
