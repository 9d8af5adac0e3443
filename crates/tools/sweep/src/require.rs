//! Coverage requirements. They are tracked per scenario, because a coverage point that is routine
//! in one scenario can be unreachable in another.

use squall_trace::CoveragePoint;

use crate::summary::{ScenarioSummary, SweepSummary};

impl SweepSummary {
    /// Requires additional coverage points in every scenario that can reach them, and updates the
    /// conclusion.
    ///
    /// # Errors
    ///
    /// Fails if no scenario can reach one of them. The message names the missing prerequisite.
    pub fn require_coverage(&mut self, additional: &[CoveragePoint]) -> Result<(), String> {
        for point in additional {
            let name = point.name();
            let is_possible =
                |scenario: &&mut ScenarioSummary| !scenario.impossible.contains_key(name);
            let mut found = false;
            for scenario in self.scenarios.iter_mut().filter(is_possible) {
                found = true;
                if !scenario.require.iter().any(|known| known == name) {
                    scenario.require.push(name.to_owned());
                }
            }
            if !found {
                let need = self.scenarios.iter().find_map(|scenario| scenario.impossible.get(name));
                let need = need.map_or("a scenario", String::as_str);
                return Err(format!(
                    "no scenario in this sweep can reach the coverage point `{name}`: it \
                         needs {need}"
                ));
            }
        }
        self.conclusion = self.conclude();
        Ok(())
    }

    /// Removes all coverage requirements and updates the conclusion.
    pub fn clear_required_coverage(&mut self) {
        self.scenarios.iter_mut().for_each(|scenario| scenario.require.clear());
        self.conclusion = self.conclude();
    }

    /// Returns each required coverage point that wasn't reached, with the scenario that requires
    /// it.
    #[must_use]
    pub fn missed_coverage(&self) -> Vec<(&ScenarioSummary, &str)> {
        let scenarios = self.scenarios.iter();
        scenarios
            .flat_map(|scenario| {
                let missing = scenario.require.iter().map(String::as_str);
                missing
                    .filter(|name| !scenario.situations.contains_key(*name))
                    .map(move |name| (scenario, name))
            })
            .collect()
    }
}
