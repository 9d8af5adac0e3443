//! Randomness for election timeouts and disk IDs.

use ring::rand::{SecureRandom, SystemRandom};
use squall_system::Random;

/// The operating system's random number generator.
pub(crate) struct OsRandom(SystemRandom);

impl OsRandom {
    pub(crate) fn new() -> Self {
        OsRandom(SystemRandom::new())
    }
}

impl Random for OsRandom {
    fn next_u64(&mut self) -> u64 {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes).expect("the operating system's RNG is available");
        u64::from_le_bytes(bytes)
    }
}
