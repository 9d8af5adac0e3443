use squall_system::Nanos;

use super::Key;

/// Each wheel bucket spans 2^16 ns (about 66 µs), so the wheel covers about 60 ms.
const BUCKET_BITS: u32 = 16;
const WORDS: usize = 16;
const BUCKETS: usize = 64 * WORDS;

/// A timing wheel for events that are due soon (Varghese and Lauck, "Hashed and Hierarchical Timing
/// Wheels", 1987).
///
/// Each bucket is a linked list of ascending keys. The wheel only appends to these lists, and
/// rejects keys that would need sorting. It also leaves 64 buckets unused, so that a word of `used`
/// never mixes two revolutions, and its lowest set bit is always its earliest bucket.
#[derive(Clone, Debug)]
pub(super) struct Wheel {
    /// A bitmap of the non-empty buckets.
    used: [u64; WORDS],
    /// The first and last key of each non-empty bucket.
    buckets: Box<[(Key, Key); BUCKETS]>,
    /// The next key in the same bucket, indexed by a key's slot.
    next: Vec<Key>,
    len: usize,
}

impl Default for Wheel {
    fn default() -> Self {
        let buckets = Box::new([(Key(0), Key(0)); BUCKETS]);
        Wheel { used: [0; WORDS], buckets, next: Vec::new(), len: 0 }
    }
}

impl Wheel {
    /// Appends `key` to its bucket. Returns `false` if it is too far in the future or precedes the
    /// bucket's last key.
    #[inline(always)]
    pub(super) fn push(&mut self, now: Nanos, key: Key) -> bool {
        if (key.at() >> BUCKET_BITS) - (now >> BUCKET_BITS) >= BUCKETS as u64 - 64 {
            return false;
        }
        let bucket = bucket(key.at());
        let (word, bit) = (&mut self.used[bucket / 64], 1 << (bucket % 64));
        let (first, last) = &mut self.buckets[bucket];
        if *word & bit == 0 {
            *word |= bit;
            *first = key;
        } else if *last < key {
            self.next[last.slot() as usize] = key;
        } else {
            return false;
        }
        *last = key;
        self.len += 1;
        true
    }

    /// Grows the link table to match a new slot in the slab.
    pub(super) fn add_slot(&mut self) {
        self.next.push(Key(0));
    }

    /// Returns the smallest key. No key may be earlier than `now`.
    #[inline(always)]
    pub(super) fn first(&self, now: Nanos) -> Option<Key> {
        if self.len == 0 {
            return None;
        }
        let mut word = bucket(now) / 64;
        while self.used[word] == 0 {
            word = (word + 1) % WORDS;
        }
        Some(self.buckets[64 * word + self.used[word].trailing_zeros() as usize].0)
    }

    /// Removes `key`, which must be the result of [`Wheel::first`].
    #[inline(always)]
    pub(super) fn remove(&mut self, key: Key) {
        let bucket = bucket(key.at());
        let (first, last) = &mut self.buckets[bucket];
        assert!(first.slot() == key.slot(), "only the first key of a bucket can be removed");
        if last.slot() == key.slot() {
            self.used[bucket / 64] &= !(1 << (bucket % 64));
        } else {
            *first = self.next[key.slot() as usize];
        }
        self.len -= 1;
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }
}

#[inline]
fn bucket(at: Nanos) -> usize {
    ((at >> BUCKET_BITS) % BUCKETS as u64) as usize
}
