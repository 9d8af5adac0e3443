//! A fast, stable, non-cryptographic hash for log entries, state machines and event streams.
//!
//! Hashes are identical across processes, builds and machines, and cheap enough to compute for
//! every event. Like wyhash, each step multiplies two 64-bit words and XORs the halves of the
//! 128-bit product.

use std::hash::{Hash, Hasher};

/// An incremental 64-bit hash that is stable across platforms and releases.
///
/// ```
/// use squall_system::Digest;
///
/// let hash = Digest::new().add_u64(7).add_bytes(b"value").finish();
/// assert_ne!(hash, Digest::new().add_bytes(b"value").add_u64(7).finish());
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(u64);

const SEED: u64 = 0x5153_7561_6c6c_0001;
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

impl Default for Digest {
    fn default() -> Self {
        Self::new()
    }
}

impl Digest {
    /// Creates a hasher in its initial state.
    #[must_use]
    pub const fn new() -> Self {
        Digest(SEED)
    }

    /// Returns the hash of a value, such as the `BTreeMap` that holds an application's state.
    ///
    /// The result is as stable as the value's [`Hash`] implementation, which the standard library
    /// may change between Rust releases.
    ///
    /// ```
    /// use squall_system::Digest;
    ///
    /// assert_ne!(Digest::of(&("key", 1)), Digest::of(&("key", 2)));
    /// ```
    #[must_use]
    pub fn of(value: &(impl Hash + ?Sized)) -> u64 {
        struct Adapter(Digest);

        impl Hasher for Adapter {
            fn write(&mut self, bytes: &[u8]) {
                self.0 = self.0.add_bytes(bytes);
            }

            fn write_usize(&mut self, value: usize) {
                self.0 = self.0.add_u64(value as u64);
            }

            fn finish(&self) -> u64 {
                self.0.finish()
            }
        }

        let mut hasher = Adapter(Digest::new());
        value.hash(&mut hasher);
        hasher.finish()
    }

    /// Mixes an integer into the hash.
    #[inline]
    #[must_use]
    pub fn add_u64(self, value: u64) -> Self {
        // `fold` doesn't spread the lowest bit, so the upper half must not land on it unmixed.
        // Otherwise, one changed bit could cancel another in the previous word.
        let swapped = (value << 32).wrapping_add((value >> 32).wrapping_mul(MULTIPLIER));
        Digest(fold(self.0 ^ value, MULTIPLIER).wrapping_add(swapped))
    }

    /// Mixes a byte slice and its length into the hash.
    #[must_use]
    pub fn add_bytes(self, bytes: &[u8]) -> Self {
        let mut digest = self.add_u64(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks();
        for word in words {
            digest = digest.add_u64(u64::from_le_bytes(*word));
        }

        if !rest.is_empty() {
            // Zero-pad the last word. Shifting avoids the `memcpy` call of a variable-length copy.
            digest = digest.add_u64(match bytes.last_chunk() {
                Some(last) => u64::from_le_bytes(*last) >> (64 - 8 * rest.len()),
                None => rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)),
            });
        }
        digest
    }

    /// Returns the hash of the input so far.
    #[inline]
    #[must_use]
    pub fn finish(self) -> u64 {
        let mixed = fold(self.0, MULTIPLIER ^ SEED);
        mixed ^ (mixed >> 32)
    }
}

#[inline]
fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a | 1) * u128::from(b);
    let low = product as u64;
    let high = (product >> 64) as u64;
    low ^ high ^ a
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_bytes_are_zero_padded() {
        let start = Digest::new();
        assert_eq!(start.add_bytes(&[1, 2, 3]), start.add_u64(3).add_u64(0x03_0201));
        let text = start.add_u64(10).add_u64(0x0807_0605_0403_0201).add_u64(0x0a09);
        assert_eq!(start.add_bytes(&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10]), text);
    }

    #[test]
    fn hash_depends_on_content_order_and_length() {
        let hash = |bytes: &[u8]| Digest::new().add_bytes(bytes).finish();
        let inputs: [&[u8]; 8] =
            [b"", b"\0", b"\0\0", b"a", b"ab", b"ba", b"abcdefgh", b"abcdefgh\0"];
        for (i, a) in inputs.iter().enumerate() {
            for b in &inputs[..i] {
                assert_ne!(hash(a), hash(b), "{a:?} and {b:?}");
            }
        }
    }

    #[test]
    fn small_numbers_do_not_collide() {
        let mut seen = std::collections::BTreeSet::new();
        for a in 0..200 {
            for b in 0..200 {
                assert!(seen.insert(Digest::new().add_u64(a).add_u64(b).finish()), "{a} {b}");
            }
        }
    }

    #[test]
    fn inputs_that_differ_in_up_to_four_bits_do_not_collide() {
        for filler in b'0'..=b'3' {
            let mut seen = std::collections::BTreeSet::new();
            for first in 0..192 {
                for second in 0..first {
                    let mut bytes = [filler; 24];
                    bytes[first / 8] ^= 1 << (first % 8);
                    bytes[second / 8] ^= 1 << (second % 8);
                    assert!(seen.insert(Digest::new().add_bytes(&bytes).finish()), "{bytes:?}");
                }
            }
        }
    }

    /// Checks that the hash function is unchanged. Saved traces contain its output, so it must
    /// never change.
    #[test]
    fn hash_is_stable_across_releases() {
        assert_eq!(Digest::new().add_bytes(b"squall").add_u64(7).finish(), FIXED);
    }
    const FIXED: u64 = 2_571_085_584_157_602_315;
}
