//! Election timeouts that a run can repeat.
//!
//! The library draws its timeout from the thread's generator whenever it is reset, and reads it
//! in `tick` alone. If the library has drawn a new one, it is replaced just before the next tick
//! by one from the node's own stream. The distribution is the library's own.

use raft::{Raft, Storage};
use squall_system::Random;

/// The election timeout of a node, in ticks.
pub(crate) struct ElectionTimeout {
    random: Box<dyn Random>,
    election_ticks: u64,
    /// The timeout that was set last; 0 for none.
    timeout: usize,
}

impl ElectionTimeout {
    pub(crate) fn new(random: Box<dyn Random>, election_ticks: u32) -> Self {
        assert!(election_ticks > 0, "an election would begin with each tick");
        ElectionTimeout { random, election_ticks: u64::from(election_ticks), timeout: 0 }
    }

    /// To be called before each tick.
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
