//! Where is each flaw hunted? Most first in `swarm`, which must find them, and then in the scenario
//! that fits. A flaw that only makes recovery slower is found only where recovery has bounds.

use std::collections::BTreeMap;

use crate::InjectedBug;
use squall_scenario::{RecoveryBounds, Scenario};

use super::GauntletArgs;
use crate::cli::find;
use crate::cli::output::{self, Color, CommandError};

/// Where flaws are hunted first.
pub(super) const FIRST: &str = "swarm";

/// Scenarios by name, as they are hunted in.
pub(super) struct HuntScenarios(BTreeMap<String, Scenario>);

impl HuntScenarios {
    /// Reads every scenario that may be needed.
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

    /// A scenario that was read.
    pub(super) fn scenario(&self, name: &str) -> &Scenario {
        &self.0[name]
    }

    /// The names of the scenarios in which a flaw is hunted first; none if it can show in none of
    /// those that were asked for.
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

    /// The flaws that can show in the scenarios that were asked for. Others are left out with a
    /// note.
    /// Fails if flaws were asked for by name, and one of them cannot show.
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
                "no `[expect] recovery` in {scenarios}, and nothing else finds {ids}"
            )));
        }
        if !args.output.quiet {
            output::note(&format!("left out  {ids}: no `[expect] recovery` in {scenarios}"));
        }
        Ok(flaws)
    }
}
