//! Keyed randomness: one seed, and an independent stream for each purpose.
//!
//! With a single sequential generator, any change to a run shifts all later random numbers.
//! Removing one irrelevant fault from a failing run would then change every later message delay,
//! and the failure would probably disappear. That would make shrinking ineffective.
//!
//! Here, a random number is instead a pure function of the seed, a [`StreamKey`] and a position in
//! that stream. Each link, disk, node and client has its own key. Links and disks also consume a
//! fixed number of 64-bit words per operation, whatever the outcome. For example, the third message
//! from node 1 to node 2 always uses words 8 to 11 of that link's stream, even if the first two
//! were lost to a partition, and regardless of the traffic on other links.
//!
//! ```
//! use squall_environment::{KeyedRng, StreamKey};
//!
//! let rng = KeyedRng::new(7);
//! let expected = rng.stream(StreamKey::Disk(1)).next_u64();
//!
//! // Using another stream doesn't affect this one.
//! rng.stream(StreamKey::Disk(2)).next_u64();
//! assert_eq!(rng.stream(StreamKey::Disk(1)).next_u64(), expected);
//! ```
//!
//! This is a counter-based generator in the sense of Salmon et al., "Parallel Random Numbers: As
//! Easy as 1, 2, 3" (2011). It uses ChaCha8, with the seed as the cipher key, a hash of the stream
//! key as the nonce, and the position as the counter. Creating a stream and seeking in it take
//! constant time.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
pub(crate) use squall_system::options::delay::{scale_to_bound, scale_to_range};
use squall_system::{ClientId, Digest, Nanos, NodeId, Random};

/// The denominator of all probabilities, which are expressed in parts per million.
pub const MILLION: u32 = 1_000_000;

/// The source of all randomness in a run. See the [module documentation](self).
#[derive(Clone, Debug)]
pub struct KeyedRng {
    base: ChaCha8Rng,
}

/// Identifies a random stream by its purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamKey {
    /// The delay, loss, duplication and reordering of messages on a directed link.
    Link {
        /// The sending endpoint.
        from: u64,
        /// The receiving endpoint.
        to: u64,
    },
    /// The corruption of messages on a directed link.
    Corruption {
        /// The sending endpoint.
        from: u64,
        /// The receiving endpoint.
        to: u64,
    },
    /// The latencies and outcomes of operations on a node's disk.
    Disk(NodeId),
    /// A node's own random numbers during one incarnation, for example for election timeouts.
    Node {
        /// The node's ID.
        id: NodeId,
        /// The number of times the node has previously started.
        incarnation: u64,
    },
    /// The random choices of a client.
    Client(ClientId),
    /// The random choices for each occurrence of one kind of randomly injected fault. The field
    /// identifies that kind of fault within the scenario.
    Nemesis(u64),
    /// The choice of how often one kind of randomly injected fault occurs in this run. This rate is
    /// sampled before the individual faults are.
    Knob(u64),
    /// The value of one randomized scenario setting. The field is the number that identifies the
    /// setting.
    Swarm(u64),
    /// The choice of which nodes or links a fault affects. The field is the fault's number.
    Target(u64),
    /// The choice of whether the linearizability checker may try the Raft log order as a candidate
    /// linearization before it starts a full search.
    LogOrder,
    /// The choice of whether the fault phase ends with a probe.
    Probe,
    /// The decisions of one `buggify!` fault point in application code.
    FaultPoint {
        /// A hash of the fault point's name.
        point: u64,
        /// The node that evaluates the fault point. Node 0 identifies the stream that decides
        /// whether the fault point is enabled in this run.
        node: NodeId,
    },
    /// Any other purpose.
    Other(u64),
}

/// A seekable stream of random 64-bit numbers, called *words*.
#[derive(Clone, Debug)]
pub struct RngStream {
    rng: ChaCha8Rng,
}

impl KeyedRng {
    /// Creates the generator for `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        KeyedRng { base: ChaCha8Rng::seed_from_u64(seed) }
    }

    /// Returns the stream for a key, positioned at its start. Repeated calls return identical
    /// streams.
    #[must_use]
    pub fn stream(&self, name: StreamKey) -> RngStream {
        let mut rng = self.base.clone();
        rng.set_stream(name.digest());
        RngStream { rng }
    }
}

impl StreamKey {
    fn digest(self) -> u64 {
        let [kind, first, second] = match self {
            StreamKey::Link { from, to } => [1, from, to],
            StreamKey::Disk(node) => [2, node, 0],
            StreamKey::Node { id, incarnation } => [4, id, incarnation],
            StreamKey::Client(client) => [5, client, 0],
            StreamKey::Nemesis(number) => [6, number, 0],
            StreamKey::Target(number) => [7, number, 0],
            StreamKey::Other(number) => [9, number, 0],
            StreamKey::LogOrder => [40, 0, 0],
            StreamKey::Probe => [41, 0, 0],
            StreamKey::Corruption { from, to } => [20, from, to],
            StreamKey::Knob(number) => [21, number, 0],
            StreamKey::Swarm(number) => [22, number, 0],
            StreamKey::FaultPoint { point, node } => [50, point, node],
        };
        Digest::new().add_u64(kind).add_u64(first).add_u64(second).finish()
    }
}

impl RngStream {
    /// Returns the next uniformly distributed 64-bit number from the stream.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.rng.next_u64()
    }

    /// Returns a random number in `0..bound`. Consumes one word.
    ///
    /// # Panics
    ///
    /// Panics if `bound` is 0.
    #[inline]
    pub fn uniform_below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "the bound must be positive");
        let number = scale_to_bound(self.next_u64(), bound);
        debug_assert!(number < bound, "{number} is not below {bound}");
        number
    }

    /// Returns `true` with a probability of `ppm` parts per million. Consumes one word.
    ///
    /// # Panics
    ///
    /// Panics if `ppm` exceeds one million.
    #[inline]
    pub fn with_probability(&mut self, ppm: u32) -> bool {
        hits((self.next_u64() >> 32) as u32, ppm)
    }

    /// Returns a random duration in `min..=max`. Consumes one word.
    ///
    /// # Panics
    ///
    /// Panics if `min` exceeds `max`.
    #[inline]
    pub fn uniform_between(&mut self, min: Nanos, max: Nanos) -> Nanos {
        let duration = scale_to_range(self.next_u64(), min, max);
        debug_assert!((min..=max).contains(&duration), "{duration} is not in {min}..={max}");
        duration
    }

    /// Returns a random element of `from`. Consumes one word.
    ///
    /// # Panics
    ///
    /// Panics if `from` is empty.
    pub fn choose<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        assert!(!from.is_empty(), "cannot pick from an empty slice");
        &from[self.uniform_below(from.len() as u64) as usize]
    }

    /// Moves to `position`, measured in 64-bit words from the start of the stream.
    ///
    /// # Panics
    ///
    /// Panics if `position` is 2^63 or more.
    pub fn seek(&mut self, position: u64) {
        assert!(position < 1 << 63, "position {position} is beyond the end of the stream");

        // ChaCha counts positions in 32-bit words.
        let target = u128::from(position) * 2;
        match target.checked_sub(self.rng.get_word_pos()) {
            // `set_word_pos` regenerates a 64-word buffer, so skipping a few words is cheaper.
            Some(ahead @ ..=16) => (0..ahead).for_each(|_| _ = self.rng.next_u32()),
            _ => self.rng.set_word_pos(target),
        }
    }
}

impl Random for RngStream {
    fn next_u64(&mut self) -> u64 {
        RngStream::next_u64(self)
    }

    fn below(&mut self, bound: u64) -> u64 {
        RngStream::uniform_below(self, bound)
    }
}

/// Returns `true` with a probability of `ppm` parts per million, using `bits` as the source of
/// randomness.
#[inline]
pub(crate) fn hits(bits: u32, ppm: u32) -> bool {
    assert!(ppm <= MILLION, "a probability of {ppm} ppm exceeds one million");
    (u64::from(bits) * u64::from(MILLION)) >> 32 < u64::from(ppm)
}

/// The SplitMix64 mixing function (Steele, Lea and Flood, 2014). It derives further random values
/// from one word without consuming more of a stream.
#[inline]
pub(crate) fn mix(value: u64) -> u64 {
    let mut bits = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
