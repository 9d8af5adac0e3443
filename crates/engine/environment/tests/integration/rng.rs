//! Tests that a random number depends only on the seed, the stream key and the position.

use proptest::prelude::*;
use squall_environment::{KeyedRng, RngStream, StreamKey};

const NAMES: [StreamKey; 17] = [
    StreamKey::Link { from: 1, to: 2 },
    StreamKey::Link { from: 2, to: 1 },
    StreamKey::Link { from: 1, to: 3 },
    StreamKey::Disk(1),
    StreamKey::Disk(2),
    StreamKey::FaultPoint { point: 1, node: 2 },
    StreamKey::FaultPoint { point: 2, node: 1 },
    StreamKey::Node { id: 1, incarnation: 0 },
    StreamKey::Node { id: 1, incarnation: 1 },
    StreamKey::Client(1),
    StreamKey::Nemesis(1),
    StreamKey::Target(1),
    StreamKey::Swarm(1),
    StreamKey::Other(1),
    StreamKey::Corruption { from: 1, to: 2 },
    StreamKey::Corruption { from: 2, to: 1 },
    StreamKey::Knob(1),
];

fn words(stream: &mut RngStream, count: usize) -> Vec<u64> {
    (0..count).map(|_| stream.next_u64()).collect()
}

#[test]
fn streams_differ_by_key_and_seed() {
    let mut seen = std::collections::BTreeSet::new();
    for seed in 0..20 {
        for name in NAMES {
            assert!(
                seen.insert(words(&mut KeyedRng::new(seed).stream(name), 2)),
                "{seed} {name:?}"
            );
        }
    }
}

#[test]
fn streams_are_independent() {
    let rng = KeyedRng::new(7);
    let before = words(&mut rng.stream(NAMES[0]), 50);
    let [mut first, mut second] = [rng.stream(NAMES[0]), rng.stream(NAMES[1])];
    let mut mixed = Vec::new();
    for number in 0..50 {
        words(&mut second, number % 3);
        mixed.push(first.next_u64());
    }
    assert_eq!(mixed, before);
}

/// The random number streams must not change between releases, or saved seeds would no longer
/// reproduce their runs.
#[test]
fn stream_values_are_stable() {
    let mut stream = KeyedRng::new(42).stream(StreamKey::Link { from: 1, to: 2 });
    assert_eq!(words(&mut stream, 2), FIXED);
}
const FIXED: [u64; 2] = [7_317_308_419_300_041_517, 15_316_867_266_697_665_809];

#[test]
fn random_trait_matches_inherent_methods() {
    let mut plain = KeyedRng::new(1).stream(NAMES[7]);
    let mut boxed: Box<dyn squall_system::Random> = Box::new(plain.clone());
    for _ in 0..100 {
        assert_eq!(boxed.below(1000), plain.uniform_below(1000));
        assert_eq!(boxed.next_u64(), plain.next_u64());
    }
}

#[test]
fn chance_matches_its_probability() {
    let mut stream = KeyedRng::new(3).stream(NAMES[13]);
    for ppm in [1_000, 10_000, 250_000, 500_000, 900_000] {
        let hits = (0..1_000_000).filter(|_| stream.with_probability(ppm)).count() as u64;
        // The square of five standard deviations.
        let spread = 25 * u64::from(ppm) * (1_000_000 - u64::from(ppm)) / 1_000_000;
        assert!(
            hits.abs_diff(u64::from(ppm)).pow(2) < spread,
            "{hits} hits in a million samples at {ppm} ppm"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256 * crate::scale()))]

    #[test]
    fn seek_matches_sequential_reads(
        seed: u64,
        positions in proptest::collection::vec(0_u64..500, 1..20),
    ) {
        let rng = KeyedRng::new(seed);
        let all = words(&mut rng.stream(NAMES[3]), 500);
        let mut stream = rng.stream(NAMES[3]);
        for position in positions {
            stream.seek(position);
            prop_assert_eq!(stream.next_u64(), all[position as usize]);
        }
    }

    #[test]
    fn probabilities_zero_and_one_are_exact(seed: u64) {
        let mut stream = KeyedRng::new(seed).stream(NAMES[13]);
        for _ in 0..1000 {
            prop_assert!(!stream.with_probability(0));
            prop_assert!(stream.with_probability(1_000_000));
        }
    }

    #[test]
    fn samples_stay_within_bounds(seed: u64, min: u64, max: u64, bound in 1_u64..) {
        let mut stream = KeyedRng::new(seed).stream(NAMES[13]);
        let [min, max] = [min.min(max), min.max(max)];
        for _ in 0..20 {
            prop_assert!((min..=max).contains(&stream.uniform_between(min, max)));
            prop_assert!(stream.uniform_below(bound) < bound);
            stream.uniform_between(0, u64::MAX);
        }
    }
}
