//! Randomness for election timeouts and disk IDs.

use ring::rand::{SecureRandom, SystemRandom};
use squall_system::Random;

/// The operating system's random number generator.
pub(crate) struct OsRandom;

impl Random for OsRandom {
    fn next_u64(&mut self) -> u64 {
        u64::from_le_bytes(random_bytes())
    }
}

/// Returns `N` bytes from the operating system's random number generator.
pub(crate) fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the operating system's RNG is available");
    bytes
}
