use squall_scenario::{RandomSource, Reseed};
use squall_sim::KeyedRng;
use squall_system::Nanos;

/// The run's source of randomness, which can switch to a second seed partway through (see
/// [`crate::explore`]).
pub(crate) struct RunRng {
    original: KeyedRng,
    /// The RNG for the second seed, once the switch has happened.
    branch: Option<KeyedRng>,
    reseed: Option<Reseed>,
}

impl RunRng {
    pub(crate) fn new(first: KeyedRng, reseed: Option<Reseed>) -> Self {
        RunRng { original: first, branch: None, reseed }
    }

    /// Returns the RNG for the run's original seed, even after a switch.
    pub(crate) fn original(&self) -> &KeyedRng {
        &self.original
    }

    /// Returns the RNG that `source` currently uses.
    pub(crate) fn for_source(&self, source: RandomSource) -> &KeyedRng {
        match &self.branch {
            Some(branch) if self.reseeds(source) => branch,
            _ => &self.original,
        }
    }

    /// Switches to the second seed if its time has come. Returns `true` if this call made the
    /// switch.
    #[inline]
    pub(crate) fn switch_if_due(&mut self, now: Nanos) -> bool {
        let event = self.reseed.filter(|reseed| self.branch.is_none() && now >= reseed.at);
        if let Some(reseed) = event {
            self.branch = Some(KeyedRng::new(reseed.seed));
        }
        event.is_some()
    }

    /// Returns `true` if the switch applies to `source`.
    pub(crate) fn reseeds(&self, source: RandomSource) -> bool {
        self.reseed.is_some_and(|reseed| reseed.only.is_none_or(|only| only == source))
    }
}
