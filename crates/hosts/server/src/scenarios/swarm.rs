//! The `swarm` scenario for a server.
//!
//! A seed of a server costs seconds, so a sweep cannot wait for a rare combination of faults to occur
//! by chance. Each seed is therefore dealt a [`Theme`], which selects a few faults that belong together.
//! The cluster and the workload are drawn first and independently, and a theme only replaces the
//! choices that would defeat it. The model is TigerBeetle's `options_swarm`.

mod faults;
mod procedures;
mod seed;
mod themes;

use squall_scenario::{Sampler, Scenario, format_duration};

use crate::{Error, Server};
use seed::Seed;

/// The value of `theme` that stands for all themes.
const ANY_THEME: &str = "any";

squall_system::named! {
    /// A selection of faults.
    pub enum Theme {
        /// A random subset of all faults, at random times.
        Mixed = "mixed",
        /// Stalls of single threads.
        Races = "races",
        /// A random sequence of an operator's procedures.
        Procedures = "procedures",
        /// Faults around rare file operations and important log lines.
        Aimed = "aimed",
        /// Nodes and links that freeze in the middle of a request.
        Pauses = "pauses",
        /// Crashes while the cluster forms.
        FirstStart = "first-start",
        /// Outages that outlast leases and failure detectors.
        LongOutages = "long-outages",
        /// Flipped bits on one node.
        Damage = "damage",
    }
}

impl Theme {
    const MAX_TURNS: usize = 3;

    /// Returns the number of seeds that the theme gets in one rotation. It gets none if its faults
    /// don't apply to the server.
    fn turns(self, server: &Server) -> usize {
        let description = &server.description;
        let restarts = !description.is_volatile;
        let has_backup = restarts && !description.is_single_node;
        let has_functions = server.calibration.missing_functions.is_none();

        match self {
            Theme::Races if restarts || has_functions => Theme::MAX_TURNS,
            Theme::Procedures if restarts || description.can_change_members() => Theme::MAX_TURNS,
            Theme::Aimed if restarts || !description.log.events.is_empty() => Theme::MAX_TURNS,
            Theme::Mixed | Theme::Pauses => 2,
            Theme::LongOutages if restarts && description.has_peers() => 2,
            Theme::FirstStart if restarts && description.allows_first_start_faults => 1,
            Theme::Damage if has_backup && description.allows_damage => 1,
            Theme::Races | Theme::Procedures | Theme::Aimed => 0,
            Theme::LongOutages | Theme::FirstStart | Theme::Damage => 0,
        }
    }

    fn apply(self, seed: &mut Seed<'_>) {
        match self {
            Theme::Mixed => themes::mixed(seed),
            Theme::Races => themes::races(seed),
            Theme::Procedures => procedures::sequence(seed),
            Theme::Aimed => themes::aimed(seed),
            Theme::Pauses => themes::pauses(seed),
            Theme::FirstStart => themes::first_start(seed),
            Theme::LongOutages => themes::long_outages(seed),
            Theme::Damage => themes::damage(seed),
        }
    }
}

/// Returns the themes that have a turn in this round of the rotation. The first round has all.
fn round(server: &Server, number: usize) -> impl Iterator<Item = Theme> {
    Theme::ALL.into_iter().filter(move |theme| theme.turns(server) > number)
}

impl Server {
    /// Returns the part of `swarm` that is the same for every theme.
    pub(super) fn swarm_text(&self) -> String {
        let nodes = self.description.usual_nodes();
        let spares = u64::from(self.description.can_change_members());
        let tiers = self.description.tier_counts();
        let timeout = self.calibration.timescale;
        let duration = format_duration(self.calibration.formation + seed::USUAL_TIMEOUTS * timeout);
        let reset = format_duration(3 * timeout);

        format!(
            "about = 'Swarm testing for a server binary: few operations, and many aimed faults.'
             theme = '{ANY_THEME}'
             sample-options = true
             cluster = {{ nodes = {nodes}, spares = {spares}, tiers = {tiers} }}
             limits.duration = '{duration}'
             workload = {{ sessions = false, roam = 0.5 }}
             net.delay = {{ dist = 'uniform', min = '200us', max = '3ms' }}
             [[draw]]
             'node.reset-after' = ['0s', '{reset}']
             [[draw]]
             'disk.sync' = [{{ dist = 'uniform', min = '200us', max = '2ms' }},
                            {{ dist = 'uniform', min = '1ms', max = '15ms' }}]"
        )
    }

    /// Makes each seed of the [adapted](Self::adapt_scenario) `swarm` draw its options and faults. It
    /// doesn't draw the keys of the `overrides` with which it was parsed. Other scenarios are unchanged.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Scenario`] if `theme` is unknown, or if the description rules it out.
    pub fn add_themes(
        &self,
        scenario: &mut Scenario,
        overrides: &[(String, String)],
    ) -> Result<(), Error> {
        let (Some(name), true) = (&scenario.theme, scenario.sample_options) else { return Ok(()) };

        let mut rotation = Vec::new();
        for turn in 0..Theme::MAX_TURNS {
            rotation.extend(round(self, turn).map(|theme| (theme, turn)));
        }

        let selected = round(self, 0).find(|theme| name == theme.name());
        if selected.is_none() && name != ANY_THEME {
            let names: Vec<&str> = round(self, 0).map(Theme::name).collect();
            let problem = format!("it has no theme `{name}`; expected one of {}", names.join(", "));
            return Err(Error::Scenario { name: self.name().to_owned(), problem });
        }

        let server = self.clone();
        let fixed_keys: Vec<String> = overrides.iter().map(|(key, _)| key.clone()).collect();
        scenario.sampler = Some(Sampler::new(move |scenario, number| {
            let (dealt, turn) = rotation[(number % rotation.len() as u64) as usize];
            let theme = selected.unwrap_or(dealt);
            let mut seed = Seed::draw(&server, scenario, &fixed_keys, number, turn);
            theme.apply(&mut seed);
            themes::start_with_tasks(&mut seed);
            seed.finish(theme.name());
        }));
        Ok(())
    }
}
