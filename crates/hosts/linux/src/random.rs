//! The random streams of a machine.

use squall_environment::{KeyedRng, RngStream, StreamKey};
use squall_system::Random;

/// One stream for each purpose, so that an extra draw for one doesn't shift the others.
pub(crate) struct Streams {
    /// The choice among runnable threads, among waiters and among ready descriptors.
    pub(crate) order: RngStream,
    /// The calls after which a thread is preempted.
    pub(crate) preemption: RngStream,
    /// The virtual time that each call takes.
    pub(crate) cost: RngStream,
    /// The random bytes that programs receive.
    pub(crate) entropy: RngStream,
}

impl Streams {
    pub(crate) fn new(seed: u64) -> Self {
        let random = KeyedRng::new(seed);
        Streams {
            order: random.stream(StreamKey::Other(0)),
            preemption: random.stream(StreamKey::Other(1)),
            cost: random.stream(StreamKey::Other(2)),
            entropy: random.stream(StreamKey::Other(3)),
        }
    }
}

pub(crate) fn random_bytes(random: &mut dyn Random, len: usize) -> Vec<u8> {
    std::iter::repeat_with(|| random.next_u64().to_le_bytes()).flatten().take(len).collect()
}
