//! Interning of byte strings as consecutive integers.
//!
//! A history can contain millions of values, so this is on the hot path of the zone test.
//! `BTreeMap` is too slow for it, and the workspace avoids `HashMap` because its randomized order
//! is a source of nondeterminism. This table uses open addressing with double hashing and a fixed
//! hash function.

const EMPTY: u32 = 0;

/// Assigns IDs to `(space, value)` pairs in order of first appearance. A space is a namespace, such
/// as one key's values. A value of `None` represents an absent key.
#[derive(Debug, Default)]
pub(super) struct Interner<'a> {
    /// The hash table; its length is a power of two. An occupied slot holds `id + 1` in its low
    /// bits, and a hash tag in the remaining bits that avoids most string comparisons.
    slots: Vec<u32>,
    list: Vec<(u32, Option<&'a [u8]>)>,
    /// Whether long values are hashed by a [sample](hash_sample) of their bytes.
    samples_long_values: bool,
}

impl<'a> Interner<'a> {
    /// Creates an interner that can hold `count` values without growing.
    pub(super) fn with_capacity(count: usize) -> Self {
        let slots = vec![EMPTY; (2 * count).next_power_of_two().max(16)];
        Interner { slots, list: Vec::with_capacity(count), samples_long_values: false }
    }

    /// Creates an interner for many prefixes of the same long values, as appends produce them. Hashing
    /// all of each prefix would take quadratic time.
    pub(super) fn for_prefixes() -> Self {
        Interner { samples_long_values: true, ..Interner::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.list.len()
    }

    /// Returns the value with the given ID.
    pub(super) fn get(&self, number: u32) -> Option<&'a [u8]> {
        self.list[number as usize].1
    }

    /// Returns the ID of `value` in `space`, assigning a new one if necessary.
    pub(super) fn add(&mut self, space: u32, value: Option<&'a [u8]>) -> u32 {
        if self.list.len() * 2 >= self.slots.len() {
            self.grow();
        }

        match self.lookup(space, value) {
            Ok(number) => number,
            Err(free) => {
                let number = self.list.len() as u32;
                self.slots[free.slot] = free.tag | (number + 1);
                self.list.push((space, value));
                number
            }
        }
    }

    /// Returns the ID of `value` in `space`, if it has one.
    pub(super) fn find(&self, space: u32, value: Option<&[u8]>) -> Option<u32> {
        if self.slots.is_empty() {
            return None;
        }
        self.lookup(space, value).ok()
    }

    /// Returns the ID of `value`, or the free slot where it belongs.
    ///
    /// The first namespace to contain a value stores it under the hash of the value alone, which
    /// preserves the locality described at [`Hash::pos`]. Other namespaces mix their number into
    /// the hash.
    #[inline(always)]
    fn lookup(&self, space: u32, value: Option<&[u8]>) -> Result<u32, Free> {
        let hash = match value {
            Some(long) if self.samples_long_values && long.len() > SAMPLE_BYTES => {
                hash_sample(long)
            }
            _ => hash(value),
        };
        let first = self.probe(hash, |entry| entry.1 == value)?;
        if self.list[first as usize].0 == space {
            return Ok(first);
        }

        let hash = hash.within(space);
        self.probe(hash, |entry| entry == (space, value))
    }

    #[inline(always)]
    fn probe(
        &self,
        hash: Hash,
        matches: impl Fn((u32, Option<&[u8]>)) -> bool,
    ) -> Result<u32, Free> {
        let mask = self.slots.len() - 1;
        let tag = (hash.tag >> 32) as u32 & !(mask as u32);
        let mut slot = hash.pos as usize & mask;

        loop {
            let found = self.slots[slot];
            if found == EMPTY {
                return Err(Free { slot, tag });
            }
            let number = (found & mask as u32) - 1;
            if found & !(mask as u32) == tag && matches(self.list[number as usize]) {
                return Ok(number);
            }
            slot = slot.wrapping_add(hash.step as usize) & mask;
        }
    }

    #[cold]
    fn grow(&mut self) {
        let size = (self.slots.len() * 2).max(16);
        self.slots.clear();
        self.slots.resize(size, EMPTY);

        for number in 0..self.list.len() {
            let (space, value) = self.list[number];
            if let Err(free) = self.lookup(space, value) {
                self.slots[free.slot] = free.tag | (number as u32 + 1);
            }
        }
    }
}

/// A free slot, and the hash tag to store in it.
#[derive(Clone, Copy, Debug)]
struct Free {
    slot: usize,
    tag: u32,
}

/// The probe sequence and tag of a value.
#[derive(Clone, Copy, Debug)]
struct Hash {
    /// The first slot to probe. Values that differ only in their last two bytes get nearby slots.
    /// Workloads often write consecutive numbers, and their lookups then share cache lines.
    pos: u64,
    /// The distance between probes. It is odd, so every slot is reachable. It doesn't depend on the
    /// value's last two bytes, so similar values keep probing nearby slots.
    step: u64,
    /// The upper half of this word is the tag that is stored in the slot.
    tag: u64,
}

impl Hash {
    /// Derives the hash of the same value in another namespace.
    fn within(self, space: u32) -> Hash {
        let tag = mix(self.tag, u64::from(space));
        Hash { pos: tag >> 16, step: tag | 1, tag }
    }
}

const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

fn mix(hash: u64, word: u64) -> u64 {
    let hash = (hash ^ word).wrapping_mul(FACTOR);
    hash ^ hash >> 29
}

/// Hashes a value. The function is fast for short strings and isn't collision-resistant; collisions
/// only cost time.
#[inline(always)]
fn hash(value: Option<&[u8]>) -> Hash {
    let Some(value) = value else {
        let tag = mix(FACTOR, 1);
        return Hash { pos: tag, step: tag | 1, tag };
    };
    let (front, last) = match value.split_last_chunk::<2>() {
        Some((front, last)) => (front, last.map(u64::from)),
        None => (value, [0; 2]),
    };

    let mut hash = value.len() as u64;
    let (words, rest) = front.as_chunks::<8>();
    for word in words {
        hash = mix(hash, u64::from_le_bytes(*word));
    }
    hash = mix(hash, short_word(rest));

    // Map consecutive decimal numbers to consecutive slots.
    let near = last[0] * 10 + last[1];
    let pos = (hash.wrapping_mul(FACTOR) >> 20).wrapping_add(near);
    Hash { pos, step: hash >> 32 | 1, tag: mix(hash, last[0] << 8 | last[1]).wrapping_mul(FACTOR) }
}

/// The number of bytes that [`hash_sample`] reads.
const SAMPLE_BYTES: usize = 512;

/// Hashes a value of more than [`SAMPLE_BYTES`] in constant time, by its length, its two ends and
/// evenly spaced words between them.
#[inline(never)]
fn hash_sample(value: &[u8]) -> Hash {
    let end_bytes = SAMPLE_BYTES / 4;
    let front = hash(Some(&value[..end_bytes]));
    let back = hash(Some(&value[value.len() - end_bytes..]));

    let (words, _) = value.as_chunks::<8>();
    let stride = words.len() / (SAMPLE_BYTES / 2 / 8);
    let sample = words.iter().step_by(stride).map(|word| u64::from_le_bytes(*word));
    let tag = sample.chain([front.tag, back.tag]).fold(value.len() as u64, mix);
    Hash { pos: tag >> 16, step: tag >> 32 | 1, tag: tag.wrapping_mul(FACTOR) }
}

/// Packs fewer than eight bytes into a word.
#[inline]
fn short_word(bytes: &[u8]) -> u64 {
    let half = |bytes: &[u8; 4]| u64::from(u32::from_le_bytes(*bytes));
    match (bytes.first_chunk(), bytes.last_chunk()) {
        (Some(first), Some(last)) => half(first) << 32 | half(last),
        _ => bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_that_only_differ_outside_the_sample_have_their_own_ids() {
        let values = Vec::from_iter((0..1000).map(|position| {
            let mut value = vec![b'a'; 1000];
            value[position] = b'b';
            value
        }));

        let mut interner = Interner::for_prefixes();
        for (number, value) in (0..).zip(&values).chain((0..).zip(&values)) {
            assert_eq!(interner.add(0, Some(value)), number);
        }
    }

    #[test]
    fn equal_values_in_one_space_share_an_id() {
        let texts: Vec<String> = (0..1000).map(|n| n.to_string()).collect();
        let mut interner = Interner::default();
        for space in 0..2 {
            for (number, text) in texts.iter().enumerate() {
                assert_eq!(interner.find(space, Some(text.as_bytes())), None);
                let expected = number as u32 + 1000 * space + space;
                assert_eq!(interner.add(space, Some(text.as_bytes())), expected);
            }
            assert_eq!(interner.add(space, None), 1000 * (space + 1) + space);
        }
        assert_eq!(interner.add(1, Some(b"7")), 1008);
        assert_eq!(interner.find(0, Some(b"7")), Some(7));
        assert_eq!(interner.find(0, Some(b"")), None);
        assert_eq!(interner.get(7), Some(b"7".as_slice()));
        assert_eq!(interner.len(), 2002);
    }
}
