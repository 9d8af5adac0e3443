use squall_scenario::{RandomSource, Reseed};
use squall_sim::Chance;
use squall_system::Nanos;

/// The run's source of randomness, which can switch to a second seed partway through (see
/// [`crate::explore`]).
pub(crate) struct Chances {
    first: Chance,
    /// The RNG for the second seed, once the switch has happened.
    branch: Option<Chance>,
    reseed: Option<Reseed>,
}

impl Chances {
    pub(crate) fn new(first: Chance, reseed: Option<Reseed>) -> Self {
        Chances { first, branch: None, reseed }
    }

    /// Returns the RNG for the run's original seed, even after a switch.
    pub(crate) fn first(&self) -> &Chance {
        &self.first
    }

    /// Returns the RNG that `source` currently uses.
    pub(crate) fn of(&self, source: RandomSource) -> &Chance {
        match &self.branch {
            Some(branch) if self.changes(source) => branch,
            _ => &self.first,
        }
    }

    /// Switches to the second seed if its time has come. Returns `true` if this call made the
    /// switch.
    #[inline]
    pub(crate) fn branches(&mut self, now: Nanos) -> bool {
        let due = self.reseed.filter(|reseed| self.branch.is_none() && now >= reseed.at);
        if let Some(reseed) = due {
            self.branch = Some(Chance::new(reseed.seed));
        }
        due.is_some()
    }

    /// Returns `true` if the switch applies to `source`.
    pub(crate) fn changes(&self, source: RandomSource) -> bool {
        self.reseed.is_some_and(|reseed| reseed.only.is_none_or(|only| only == source))
    }
}
