//! Chooses the scenarios in which each injected bug is benchmarked.
//!
//! Most bugs are tried in `swarm` first, and then in their dedicated scenario. A bug that only
//! slows down recovery can be detected only in a scenario with recovery bounds.

use std::collections::BTreeMap;

use crate::InjectedBug;
use squall_scenario::{RecoveryBounds, Scenario};

use super::GauntletArgs;
use crate::cli::find;
use crate::cli::output::{self, Color, CommandError};

/// The scenario that is tried first.
pub(super) const FIRST: &str = "swarm";

/// The scenarios used by the benchmark, by name.
pub(super) struct HuntScenarios(BTreeMap<String, Scenario>);

impl HuntScenarios {
    /// Loads every scenario that the benchmark may need.
    pub(super) fn read(
        args: &GauntletArgs,
        flaws: &[&InjectedBug],
        color: Color,
    ) -> Result<Self, CommandError> {
        let mut names: Vec<&str> = args.scenario.iter().map(String::as_str).collect();
        if names.is_empty() {
            names.push(FIRST);
            names.extend(flaws.iter().map(|flaw| flaw.scenario));
        }
        let mut scenarios = BTreeMap::new();
        for name in names {
            if !scenarios.contains_key(name) {
                let mut scenario = find::scenario(name, &args.keys.set, color)?;
                args.strategy.apply(&mut scenario);
                scenarios.insert(name.to_owned(), scenario);
            }
        }
        Ok(HuntScenarios(scenarios))
    }

    pub(super) fn scenario(&self, name: &str) -> &Scenario {
        &self.0[name]
    }

    /// Returns the scenarios to try first for a bug. The list is empty if none of the requested
    /// scenarios can detect it.
    pub(super) fn first<'a>(&self, args: &'a GauntletArgs, flaw: &InjectedBug) -> Vec<&'a str> {
        let shows = |name: &&str| {
            !flaw.only_slows_recovery() || self.scenario(name).recovery != RecoveryBounds::default()
        };
        match &args.scenario[..] {
            [] if flaw.only_slows_recovery() => vec![flaw.scenario],
            [] => vec![FIRST],
            named => named.iter().map(String::as_str).filter(shows).collect(),
        }
    }

    /// Removes the bugs that the requested scenarios can't detect, and prints a notice about them.
    ///
    /// # Errors
    ///
    /// Fails if such a bug was named explicitly on the command line.
    pub(super) fn huntable(
        &self,
        args: &GauntletArgs,
        flaws: Vec<&'static InjectedBug>,
    ) -> Result<Vec<&'static InjectedBug>, CommandError> {
        let (flaws, hidden): (Vec<&InjectedBug>, Vec<&InjectedBug>) =
            flaws.into_iter().partition(|flaw| !self.first(args, flaw).is_empty());
        if hidden.is_empty() {
            return Ok(flaws);
        }
        let ids: Vec<&str> = hidden.iter().map(|flaw| flaw.id).collect();
        let (ids, scenarios) = (ids.join(", "), args.scenario.join(", "));
        if !args.flaws.is_empty() {
            return Err(CommandError::bad_input(format!(
                "cannot detect {ids}: no `[expect] recovery` bounds in {scenarios}"
            )));
        }
        if !args.output.quiet {
            output::note(&format!(" skipped  {ids}: no `[expect] recovery` bounds in {scenarios}"));
        }
        Ok(flaws)
    }
}
