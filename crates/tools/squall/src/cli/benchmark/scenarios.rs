//! Chooses the scenarios in which each injected bug is benchmarked.
//!
//! Most bugs are tried in `swarm` first, and then in their dedicated scenario. A bug that only
//! slows down recovery can be detected only in a scenario with recovery bounds.

use std::collections::BTreeMap;

use crate::InjectedBug;
use squall_scenario::{RecoveryBounds, Scenario};

use super::BenchmarkArgs;
use crate::cli::find;
use crate::cli::output::{self, Color, CommandError};

/// The scenario that is tried first.
pub(super) const DEFAULT_SCENARIO: &str = "swarm";

/// The scenarios used by the benchmark, by name.
pub(super) struct BenchmarkScenarios(BTreeMap<String, Scenario>);

impl BenchmarkScenarios {
    /// Loads every scenario that the benchmark may need.
    pub(super) fn read(
        args: &BenchmarkArgs,
        bugs: &[&InjectedBug],
        color: Color,
    ) -> Result<Self, CommandError> {
        let mut names: Vec<&str> = args.scenario.iter().map(String::as_str).collect();
        if names.is_empty() {
            names.push(DEFAULT_SCENARIO);
            names.extend(bugs.iter().map(|bug| bug.scenario));
        }
        let mut scenarios = BTreeMap::new();
        for name in names {
            if !scenarios.contains_key(name) {
                let mut scenario = find::scenario(name, &args.keys.set, color)?;
                args.strategy.apply(&mut scenario);
                scenarios.insert(name.to_owned(), scenario);
            }
        }
        Ok(BenchmarkScenarios(scenarios))
    }

    pub(super) fn scenario(&self, name: &str) -> &Scenario {
        &self.0[name]
    }

    /// Returns the scenarios to try first for a bug. The list is empty if none of the requested
    /// scenarios can detect it.
    pub(super) fn first<'a>(&self, args: &'a BenchmarkArgs, bug: &InjectedBug) -> Vec<&'a str> {
        let shows = |name: &&str| {
            !bug.only_slows_recovery() || self.scenario(name).recovery != RecoveryBounds::default()
        };
        match &args.scenario[..] {
            [] if bug.only_slows_recovery() => vec![bug.scenario],
            [] => vec![DEFAULT_SCENARIO],
            named => named.iter().map(String::as_str).filter(shows).collect(),
        }
    }

    /// Removes the bugs that the requested scenarios can't detect, and prints a notice about them.
    ///
    /// # Errors
    ///
    /// Fails if such a bug was named explicitly on the command line.
    pub(super) fn detectable_bugs(
        &self,
        args: &BenchmarkArgs,
        bugs: Vec<&'static InjectedBug>,
    ) -> Result<Vec<&'static InjectedBug>, CommandError> {
        let (bugs, hidden): (Vec<&InjectedBug>, Vec<&InjectedBug>) =
            bugs.into_iter().partition(|bug| !self.first(args, bug).is_empty());
        if hidden.is_empty() {
            return Ok(bugs);
        }
        let ids: Vec<&str> = hidden.iter().map(|bug| bug.id).collect();
        let (ids, scenarios) = (ids.join(", "), args.scenario.join(", "));
        if !args.flaws.is_empty() {
            return Err(CommandError::bad_input(format!(
                "cannot detect {ids}: no `[expect] recovery` bounds in {scenarios}"
            )));
        }
        if !args.output.quiet {
            output::eprint_line(&format!(
                " skipped  {ids}: no `[expect] recovery` bounds in {scenarios}"
            ));
        }
        Ok(bugs)
    }
}
