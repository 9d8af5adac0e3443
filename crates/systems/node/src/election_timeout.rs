//! Deterministic election timeouts.

use raft::{Raft, Storage};
use squall_system::Random;

/// Makes the library's election timeouts deterministic.
///
/// The library picks a new timeout from the thread-local RNG on every reset, but only reads it in
/// `tick`. Before each tick, we check whether it changed, and if so replace it with one from the
/// node's own RNG, drawn from `election_ticks..2 * election_ticks`.
pub(crate) struct ElectionTimeout {
    random: Box<dyn Random>,
    election_ticks: u64,
    /// The timeout that we set last, or 0 for none.
    timeout: usize,
}

impl ElectionTimeout {
    pub(crate) fn new(random: Box<dyn Random>, election_ticks: u32) -> Self {
        assert!(election_ticks > 0, "an election would begin with each tick");
        ElectionTimeout { random, election_ticks: u64::from(election_ticks), timeout: 0 }
    }

    /// Replaces the library's timeout if it has picked a new one. Must be called before every tick.
    pub(crate) fn before_tick<S: Storage>(&mut self, raft: &mut Raft<S>) {
        if raft.randomized_election_timeout() == self.timeout {
            return;
        }
        let ticks = self.election_ticks + self.random.below(self.election_ticks);
        let shortest = self.election_ticks;
        assert!(ticks / shortest == 1, "{ticks} ticks are not in {shortest}..{}", 2 * shortest);
        self.timeout = usize::try_from(ticks).expect("ticks fit the address space");
        raft.set_randomized_election_timeout(self.timeout);
    }
}
