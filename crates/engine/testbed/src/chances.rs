//! The seeds of a run: its own, and that of a branch ([`crate::explore`]).

use squall_scenario::{RandomSource, Reseed};
use squall_sim::Chance;
use squall_system::Nanos;

/// What everything is drawn from: the seed of the run, and after a moment perhaps another.
pub(crate) struct Chances {
    first: Chance,
    /// The other one, once it counts.
    branch: Option<Chance>,
    reseed: Option<Reseed>,
}

impl Chances {
    pub(crate) fn new(first: Chance, reseed: Option<Reseed>) -> Self {
        Chances { first, branch: None, reseed }
    }

    /// That of the run's own seed, whatever comes later.
    pub(crate) fn first(&self) -> &Chance {
        &self.first
    }

    /// The chance that something is drawn from at present.
    pub(crate) fn of(&self, source: RandomSource) -> &Chance {
        match &self.branch {
            Some(branch) if self.changes(source) => branch,
            _ => &self.first,
        }
    }

    /// Takes the other seed if it is time for it; true if that happens now.
    #[inline]
    pub(crate) fn branches(&mut self, now: Nanos) -> bool {
        let due = self.reseed.filter(|reseed| self.branch.is_none() && now >= reseed.at);
        if let Some(reseed) = due {
            self.branch = Some(Chance::new(reseed.seed));
        }
        due.is_some()
    }

    /// Whether the other seed is for this.
    pub(crate) fn changes(&self, source: RandomSource) -> bool {
        self.reseed.is_some_and(|reseed| reseed.only.is_none_or(|only| only == source))
    }
}
